//! How the program ends: the exit codes of the public contract, and what is said on standard error.
//!
//! Invariant: no end waits for whoever reads that.

use std::{
    backtrace::{Backtrace, BacktraceStatus},
    io,
    panic::PanicHookInfo,
    process::ExitCode,
};

use serde_json::json;
use thiserror::Error;

use crate::{cli::Output, lines};

/// Why a command did not do what it was asked. The variant is the exit code.
#[derive(Debug, Error)]
pub(crate) enum Failure {
    /// The server refused. Exit code 1.
    #[error("{detail} [{code}]")]
    Refused {
        /// Code of the public contract.
        code: String,
        /// What was wrong, and what would be right.
        detail: String,
    },
    /// The command cannot be meant like this. Exit code 2.
    #[error("{0}")]
    Usage(String),
    /// Nobody answers. Exit code 3.
    #[error("{0}")]
    Unreachable(String),
    /// It is not the user's mistake; starting again may help. Exit code 70 (EX_SOFTWARE).
    #[error("{0}")]
    Internal(String),
    /// A signal has ended it before its work was done. Exit code 130.
    #[error("{0}")]
    Interrupted(String),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Internal(error.to_string())
    }
}

impl Failure {
    /// The exit code.
    pub(crate) fn code(&self) -> u8 {
        match self {
            Self::Refused { .. } => 1,
            Self::Usage(_) => 2,
            Self::Unreachable(_) => 3,
            Self::Internal(_) => INTERNAL,
            Self::Interrupted(_) => INTERRUPTED,
        }
    }

    /// The same end in other words.
    pub(crate) fn reworded(mut self, reword: impl FnOnce(&str) -> String) -> Self {
        let (Self::Refused { detail, .. }
        | Self::Usage(detail)
        | Self::Unreachable(detail)
        | Self::Internal(detail)
        | Self::Interrupted(detail)) = &mut self;
        *detail = reword(detail);
        self
    }

    /// Says it on standard error, in the form asked for.
    pub(crate) fn report(&self, output: Output) -> ExitCode {
        let line = match output {
            Output::Text => format!("halley: {self}"),
            Output::Json => {
                let (code, detail) = match self {
                    Self::Refused { code, detail } => (code.as_str(), detail.as_str()),
                    Self::Usage(detail) => ("usage", detail.as_str()),
                    Self::Unreachable(detail) => ("unreachable", detail.as_str()),
                    Self::Internal(detail) => ("internal", detail.as_str()),
                    Self::Interrupted(detail) => ("interrupted", detail.as_str()),
                };
                json!({"error": {"code": code, "detail": detail}}).to_string()
            }
        };
        crate::output::error_line(&line);
        ExitCode::from(self.code())
    }
}

/// Exit code of an error inside: a supervisor starts the program again.
pub(crate) const INTERNAL: u8 = 70;
/// The code that shells give to what Ctrl-C has ended.
const INTERRUPTED: u8 = 130;

/// Ends the process now, as asked, with whatever is still under way.
pub(crate) fn at_once() -> ! {
    lines::finish();
    std::process::exit(0)
}

/// The same of a command that owes its result.
pub(crate) fn interrupted() -> ! {
    lines::finish();
    std::process::exit(i32::from(INTERRUPTED))
}

/// From now on panics are told like everything else that goes to standard error: Rust's own way waits for the reader.
pub(crate) fn tell_panics() {
    std::panic::set_hook(Box::new(tell_panic));
}

fn tell_panic(panic: &PanicHookInfo<'_>) {
    let thread = std::thread::current();
    let name = thread.name().unwrap_or("<unnamed>");
    let backtrace = Backtrace::capture();
    let mut text = format!("thread '{name}' {panic}");
    if backtrace.status() == BacktraceStatus::Captured {
        text.push_str(&format!("\nstack backtrace:\n{backtrace}"));
    }
    crate::output::error_line(&text);
}

/// From now on a panic of any task ends the process, after `last`: a node with a dead part must not look alive.
pub(crate) fn on_panic(last: impl Fn() + Send + Sync + 'static) {
    std::panic::set_hook(Box::new(move |panic| {
        tell_panic(panic);
        // A damaged catalogue is made anew.
        if halley_store::Catalogue::catches_panics() {
            return;
        }
        last();
        lines::finish();
        std::process::exit(i32::from(INTERNAL));
    }));
}
