//! A bench while it runs: what its user is told meanwhile, and how Ctrl-C ends it.
//!
//! Invariant: the first signal ends it with what was measured so far, the second one at once and without a result.

use std::{
    io::{self, IsTerminal as _, Write as _},
    sync::Arc,
    thread,
    time::Duration,
};

use halley_load::{Moment, Progress};

use crate::{cli::Output, exit, exit::Failure, signals::Signals};

/// How soon the end of a load is noticed.
const NOTICE: Duration = Duration::from_millis(20);
/// How often it is looked how far a load is.
const TELL_EVERY: Duration = Duration::from_secs(1);
/// How often a file is told, which keeps every line; a terminal is told each time.
const WRITE_EVERY: Duration = Duration::from_secs(10);

/// Runs `load` on a thread where it may wait. It looks at `progress`, which a signal ends.
///
/// # Errors
/// Its own, and [`Failure::Internal`].
pub(super) async fn run<T: Send + 'static>(
    progress: &Arc<Progress>,
    load: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let signals = Signals::listen();
    let mut signals = signals
        .map_err(|error| Failure::Internal(format!("signals cannot be received: {error}")))?;
    let mut running = tokio::task::spawn_blocking(load);
    let mut was_told = false;
    loop {
        tokio::select! {
            ended = &mut running => {
                return ended.unwrap_or_else(|error| Err(Failure::Internal(error.to_string())));
            }
            _signal = signals.end() => {
                if std::mem::replace(&mut was_told, true) {
                    exit::interrupted();
                }
                progress.end();
            }
        }
    }
}

/// The line that says how far a bench is.
#[derive(Debug)]
pub(super) struct Line {
    every: Duration,
    /// When it is written next.
    next: Moment,
    is_terminal: bool,
    is_silent: bool,
}

impl Line {
    /// For people only: programs read the result.
    pub(super) fn new(form: Output) -> Self {
        let is_terminal = io::stderr().is_terminal();
        let every = if is_terminal {
            Duration::ZERO
        } else {
            WRITE_EVERY
        };
        Self {
            every,
            next: Moment::now(),
            is_terminal,
            is_silent: form == Output::Json,
        }
    }

    /// Runs `work` beside, asks `now` once a second until it ends, and says what that says. An error of `now` is the end of
    /// `progress`, and so of `work`.
    ///
    /// # Errors
    /// Of `work`, or else of `now`.
    pub(super) fn until<T: Send>(
        &mut self,
        progress: &Progress,
        work: impl FnOnce() -> io::Result<T> + Send,
        mut now: impl FnMut() -> io::Result<String>,
    ) -> io::Result<T> {
        thread::scope(|scope| {
            let working = scope.spawn(work);
            let mut wrong = None;
            let mut asked = Moment::now();
            while !working.is_finished() {
                Moment::now().after(NOTICE).wait()?;
                if wrong.is_none() && asked.elapsed() >= TELL_EVERY {
                    asked = Moment::now();
                    match now() {
                        Ok(text) => self.say(&text),
                        Err(error) => {
                            progress.end();
                            wrong = Some(error);
                        }
                    }
                }
            }
            let done = working.join();
            let done = done.unwrap_or_else(|_| Err(io::Error::other("a thread panicked")))?;
            wrong.map_or(Ok(done), Err)
        })
    }

    fn say(&mut self, text: &str) {
        let now = Moment::now();
        if self.is_silent || now < self.next {
            return;
        }
        self.next = now.after(self.every);
        let line = match self.is_terminal {
            true => format!("\r\x1b[K{text}"),
            false => format!("{text}\n"),
        };
        let _nobody_reads = io::stderr().lock().write_all(line.as_bytes());
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        if self.is_terminal && !self.is_silent {
            let _nobody_reads = io::stderr().lock().write_all(b"\r\x1b[K");
        }
    }
}
