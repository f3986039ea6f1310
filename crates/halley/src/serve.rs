//! `halley serve`: one node, from its settings to its drain.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use halley_auth::Access;
use halley_env::{Disk, Env, SystemDisk};
use halley_log::Role;
use halley_replica::StartError;

use crate::{
    allocator, cli,
    compose::{ComposeError, Node},
    descriptors::Shares,
    exit::{self, Failure},
    exits::Exits,
    lines,
    settings::{self, Settings, SettingsError},
    signals::{Signals, Told},
    telemetry::{self, Level},
};

/// What calls over gRPC and the ending of the rooms may take beyond `drain.max_seconds`.
const GRACE: Duration = Duration::from_secs(15);

/// Runs a node until a signal.
///
/// # Errors
/// [`Failure`]
pub(crate) async fn run(serve: &cli::Serve) -> Result<(), Failure> {
    let settings = load(serve).map_err(|error| Failure::Usage(error.to_string()))?;
    let level = telemetry::start(&settings)?;
    let shares = Shares::take(&settings);
    let env = Env::system();
    let disk: Arc<dyn Disk> = Arc::new(SystemDisk);
    let data = settings
        .replica
        .as_ref()
        .map(|replica| replica.data.as_path());
    let giving_back = allocator::give_back(Arc::clone(&env.clock), allocator::OFTEN);
    let _giving_back = env.spawn.spawn("memory", Box::pin(giving_back));
    let exits = Exits::open(data, Arc::clone(&disk), Arc::clone(&env.clock));
    watch_over(Arc::clone(&exits));
    let mut signals = signals(serve.exit_with_parent)?;
    let metrics = halley_ops::install_metrics();
    lines::count_from_now_on();
    let starting = Box::pin(Node::start(&settings, shares, exits, disk, metrics, &env));
    let node = tokio::select! {
        node = starting => node.map_err(|error| refused(&error))?,
        signal = signals.end() => {
            tracing::info!(signal, "ending before it serves");
            exit::at_once()
        }
    };
    announce(&settings, node.listeners());

    let signal = loop {
        match signals.next().await {
            Told::End(signal) => break signal,
            Told::ReadAgain => read_again(serve, &settings, &level, &node),
        }
    };
    tracing::info!(
        signal,
        max_seconds = settings.drain_max.as_secs(),
        "draining"
    );
    tokio::select! {
        drained = tokio::time::timeout(settings.drain_max + GRACE, node.drain(settings.drain_max)) => {
            match drained {
                Ok(()) => tracing::info!("drained"),
                Err(_) => {
                    tracing::warn!("the time for draining is over; cutting off what is left");
                    exit::at_once()
                }
            }
        }
        signal = signals.end() => {
            tracing::warn!(signal, "ending without draining");
            exit::at_once()
        }
    }
    Ok(())
}

fn load(serve: &cli::Serve) -> Result<Settings, SettingsError> {
    settings::load(serve.config.as_deref(), settings::variables(), &serve.flags)
}

/// Reads the settings again and goes by what of them counts for a node that runs. Settings that cannot be change nothing.
fn read_again(serve: &cli::Serve, first: &Settings, level: &Level, node: &Node) {
    let unchanged = "settings are not read again";
    let settings = match load(serve) {
        Ok(settings) => settings,
        Err(error) => return tracing::error!(%error, "{unchanged}"),
    };
    if let Err(error) = level.set(&settings) {
        return tracing::error!(error, "{unchanged}");
    }
    node.read_again(&settings);
    tracing::info!("settings and certificates read again");
    let later = first.not_read_again(&settings);
    if !later.is_empty() {
        let settings = later.join(", ");
        tracing::warn!(settings, "changed, and without effect while this node runs");
    }
}

/// Notes panics among the ends, and raises the alarm over those of before.
fn watch_over(exits: Arc<Exits>) {
    let check = exits.check();
    if !check.ok {
        tracing::error!(reason = check.detail, "this node stays unready");
    }
    exit::on_panic(move || exits.note());
}

fn signals(with_parent: bool) -> Result<Signals, Failure> {
    let failed = |error| Failure::Internal(format!("signals cannot be received: {error}"));
    let signals = Signals::listen().map_err(failed)?;
    if with_parent {
        return signals.and_parent().map_err(|error| {
            Failure::Usage(format!(
                "--exit-with-parent: standard input is no pipe: {error}"
            ))
        });
    }
    Ok(signals)
}

/// A taken port or directory may be free again at the next start: that is for a supervisor, exit code 70. A disk that
/// belongs to another node or release stays what it is.
fn refused(error: &ComposeError) -> Failure {
    match error {
        ComposeError::Listener { .. }
        | ComposeError::Threads(_)
        | ComposeError::Replica(StartError::InUse(_) | StartError::Io(_)) => {
            Failure::Internal(error.to_string())
        }
        ComposeError::Replica(StartError::Identity(_))
        | ComposeError::Upstream { .. }
        | ComposeError::Tls { .. }
        | ComposeError::TlsFile(_)
        | ComposeError::Keys(_) => Failure::Usage(error.to_string()),
    }
}

fn announce(settings: &Settings, listeners: &[(&'static str, SocketAddr)]) {
    let role = match settings.role {
        Role::Replica => "replica",
        Role::Edge => "edge",
    };
    for (listener, address) in listeners {
        tracing::info!(node = settings.name, listener, %address, "listening");
    }
    if let (None, Some(warning)) = (&settings.auth, Access::default().notice()) {
        tracing::warn!("{warning}");
    }
    tracing::info!(
        node = settings.name,
        role,
        version = env!("CARGO_PKG_VERSION"),
        "serving"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn systemd_waits_for_the_longest_drain() {
        let unit = include_str!("../../../deploy/systemd/etc/systemd/system/halley.service");
        let mut lines = unit.lines();
        let waits = lines.find_map(|line| line.strip_prefix("TimeoutStopSec="));
        let waits: u64 = waits.expect("it says so").parse().expect("seconds");
        assert!(waits > settings::DRAIN_SECONDS_MAX + GRACE.as_secs());
    }
}
