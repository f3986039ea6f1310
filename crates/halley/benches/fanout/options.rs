//! What a run is asked for.

use std::time::Duration;

/// Arguments with their defaults, which keep each row to a few minutes.
pub(crate) struct Options {
    rows: Vec<String>,
    /// How often servers take turns.
    pub(crate) pairs: usize,
    /// How long a turn is.
    pub(crate) time: Duration,
    /// Readers of the one channel.
    pub(crate) readers: u32,
    /// A row that has targets fails where it misses one.
    pub(crate) targets: bool,
}

impl Options {
    pub(crate) fn read(names: impl Iterator<Item = &'static str>) -> Result<Self, String> {
        let names: Vec<_> = names.collect();
        let usage = || {
            format!(
                "usage: [ROW…] [--pairs 15] [--seconds 1] [--readers 10000] [--targets]; rows are {}",
                names.join(", ")
            )
        };
        let mut options = Self {
            rows: Vec::new(),
            pairs: 15,
            time: Duration::from_secs(1),
            readers: 10_000,
            targets: false,
        };
        let mut arguments = std::env::args().skip(1);
        while let Some(argument) = arguments.next() {
            let mut number = || arguments.next().and_then(|text| text.parse::<f64>().ok());
            match argument.as_str() {
                // Cargo's own.
                "--bench" => {}
                "--targets" => options.targets = true,
                "--pairs" => options.pairs = number().ok_or_else(usage)? as usize,
                "--readers" => options.readers = number().ok_or_else(usage)? as u32,
                "--seconds" => {
                    let seconds = number().ok_or_else(usage)?;
                    options.time = Duration::try_from_secs_f64(seconds).map_err(|_| usage())?;
                }
                name if names.contains(&name) => options.rows.push(argument),
                _ => return Err(usage()),
            }
        }
        Ok(options)
    }

    /// Rounds of what needs no more than a median: three at least, unless fewer were asked for.
    pub(crate) fn few(&self) -> usize {
        self.pairs.div_ceil(5).max(3).min(self.pairs)
    }

    /// Whether the row `name` was asked for; without a name, all are.
    pub(crate) fn wants(&self, name: &str) -> bool {
        self.rows.is_empty() || self.rows.iter().any(|row| row == name)
    }
}
