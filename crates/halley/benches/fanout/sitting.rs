//! Servers that are measured as one, and all who read and publish there.

use std::{io, thread, time::Duration};

use halley_load::{Cpu, CpuTime, Moment, Process, Published, Report};

use crate::crowd::Crowd;

/// A server, or several that serve together, with their crowds.
pub(crate) struct Sitting {
    pub(crate) servers: Vec<Process>,
    pub(crate) crowds: Vec<Crowd>,
}

/// What one turn of a sitting brought.
pub(crate) struct Turn {
    /// Processor time of all servers.
    pub(crate) cpu: CpuTime,
    /// … and of all readers.
    pub(crate) readers: CpuTime,
    /// From the first publish until everybody had everything.
    pub(crate) took: Duration,
    /// What each crowd published, and what came of it.
    pub(crate) crowds: Vec<(Published, Report)>,
}

impl Sitting {
    /// Runs `publish` for every crowd at once, and takes everything into account that comes of it.
    pub(crate) fn turn(
        &mut self,
        publish: impl Fn(usize, &mut Crowd) -> io::Result<Published> + Sync,
    ) -> io::Result<Turn> {
        for crowd in &mut self.crowds {
            crowd.report()?;
        }
        let servers = Meter::start(self.servers.iter().copied())?;
        let readers = Meter::start(self.crowds.iter().flat_map(Crowd::processes))?;
        let begin = Moment::now();
        let published: Vec<io::Result<Published>> = thread::scope(|scope| {
            let publish = &publish;
            let running: Vec<_> = (self.crowds.iter_mut().enumerate())
                .map(|(number, crowd)| scope.spawn(move || publish(number, crowd)))
                .collect();
            let ended = running.into_iter().map(|crowd| crowd.join());
            ended
                .map(|crowd| crowd.expect("it does not panic"))
                .collect()
        });
        let took = begin.elapsed();
        let (cpu, readers) = (servers.spent()?, readers.spent()?);
        let crowds = (self.crowds.iter_mut().zip(published))
            .map(|(crowd, published)| Ok((published?, crowd.report()?)))
            .collect::<io::Result<_>>()?;
        Ok(Turn {
            cpu,
            readers,
            took,
            crowds,
        })
    }
}

/// Processor time of several processes from a moment on.
pub(crate) struct Meter(Vec<(Process, Cpu)>);

impl Meter {
    pub(crate) fn start(processes: impl Iterator<Item = Process>) -> io::Result<Self> {
        let read = |process: Process| Ok((process, process.cpu()?));
        Ok(Self(processes.map(read).collect::<io::Result<_>>()?))
    }

    pub(crate) fn spent(&self) -> io::Result<CpuTime> {
        let mut all = CpuTime::default();
        for (process, before) in &self.0 {
            let spent = process.cpu()?.since(before);
            all.total += spent.total;
            all.user += spent.user;
        }
        Ok(all)
    }
}

impl Turn {
    fn all(&self, figure: impl Fn(&Report) -> u64) -> f64 {
        self.crowds
            .iter()
            .map(|(_, report)| figure(report))
            .sum::<u64>() as f64
    }

    fn each(&self, time: Duration) -> f64 {
        time.as_secs_f64() * 1e6 / self.all(|report| report.deliveries)
    }

    /// Processor time of the servers in µs a delivery.
    pub(crate) fn cost(&self) -> f64 {
        self.each(self.cpu.total)
    }

    /// The part of it outside of the kernel.
    pub(crate) fn user(&self) -> f64 {
        self.each(self.cpu.user)
    }

    /// Processor time of the readers in µs a delivery.
    pub(crate) fn reading(&self) -> f64 {
        self.each(self.readers.total)
    }

    /// Of one core, taken by the servers.
    pub(crate) fn share(&self) -> f64 {
        self.cpu.total.as_secs_f64() / self.took.as_secs_f64()
    }

    /// Deliveries a second.
    pub(crate) fn rate(&self) -> f64 {
        self.all(|report| report.deliveries) / self.took.as_secs_f64()
    }

    /// Messages that a reader gets with one read.
    pub(crate) fn together(&self) -> f64 {
        self.all(|report| report.deliveries) / self.all(|report| report.reads)
    }
}

/// One figure of all turns, by side and round.
pub(crate) fn figures(turns: &[Vec<Turn>], figure: impl Fn(&Turn) -> f64) -> Vec<Vec<f64>> {
    let side = |turns: &Vec<Turn>| turns.iter().map(&figure).collect();
    turns.iter().map(side).collect()
}
