//! The nodes named on the command line, as a command talks to them.
//!
//! Invariant: a command never waits for longer than a moment without saying for what; programs that read JSON are told only
//! how it ends.

use std::time::Duration;

use halley_client::{Client, ClientConfig, ClientError};
use halley_env::{Clock as _, Env, SystemClock};

use super::{advice, tls, token::text_of};
use crate::{
    cli::{Output, Secret, Server, Shown, secret},
    exit::Failure,
    output,
};

/// How long nothing is said of waiting.
const MOMENT: Duration = Duration::from_millis(700);
/// How often it is said again.
const REMIND_EVERY: Duration = Duration::from_secs(10);

/// A client, and what its user was told to expect.
pub(crate) struct Nodes<'a> {
    pub(crate) client: Client,
    /// What it shows them.
    pub(crate) token: Option<Secret>,
    server: &'a Server,
    form: Output,
}

impl<'a> Nodes<'a> {
    /// The nodes of `server`. A cluster that was reached is waited for as long as `patience`, or `--wait` if that is more,
    /// and long enough for an attempt at each node.
    ///
    /// # Errors
    /// [`Failure::Usage`] for what can be no address, and for TLS that cannot be meant.
    pub(crate) fn new(
        server: &'a Server,
        patience: Duration,
        form: Output,
    ) -> Result<Self, Failure> {
        let wait = Duration::from_secs_f64(server.wait);
        let names = u32::try_from(server.server.len()).unwrap_or(u32::MAX);
        let round = ClientConfig::default().attempt.saturating_mul(names);
        Self::waiting(server, patience.max(wait).max(round), wait, form)
    }

    /// The same, where nobody may be reachable for as long as `alone`.
    ///
    /// # Errors
    /// As [`Nodes::new`].
    pub(crate) fn waiting(
        server: &'a Server,
        patience: Duration,
        alone: Duration,
        form: Output,
    ) -> Result<Self, Failure> {
        let config = ClientConfig {
            deadline: patience,
            tls: tls::read(&server.tls)?,
            ..ClientConfig::default()
        };
        let names = server.server.iter().map(|name| name.trim());
        let names = names.filter(|name| !name.is_empty());
        let client = Client::impatient(names, config, alone, Env::system()).map_err(|error| {
            let tls = tls::named(&server.tls);
            Failure::Usage(format!("--server{tls}: {error}"))
        })?;
        let token = token(&server.token)?;
        let client = match &token {
            Some(Secret(text)) => client
                .with_token(text)
                .map_err(|error| Failure::Usage(format!("{}: {}", server.token, error.detail())))?,
            None => client,
        };
        Ok(Self {
            client,
            token,
            server,
            form,
        })
    }

    /// How other clients reach the same nodes: through the same TLS.
    ///
    /// # Errors
    /// As [`Nodes::new`].
    pub(crate) fn config(&self) -> Result<ClientConfig, Failure> {
        Ok(ClientConfig {
            tls: tls::read(&self.server.tls)?,
            ..ClientConfig::default()
        })
    }

    /// Waits for `answer`, and says so when it takes more than a moment.
    ///
    /// # Errors
    /// [`Failure`]: a client's error as the end of a command.
    pub(crate) async fn ask<T>(
        &self,
        answer: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, Failure> {
        tokio::select! {
            answer = answer => answer.map_err(|error| self.failed(error)),
            never = self.say_what_it_waits_for() => match never {},
        }
    }

    async fn say_what_it_waits_for(&self) -> std::convert::Infallible {
        let clock = SystemClock::new();
        clock.sleep(MOMENT).await;
        loop {
            self.say(&self.waits());
            clock.sleep(REMIND_EVERY).await;
        }
    }

    /// For whom a command waits, and why.
    pub(crate) fn waits(&self) -> String {
        let unusable = self.client.unusable();
        if unusable.is_empty() {
            return format!("waiting for {} to answer", self.server.server.join(", "));
        }
        let each = unusable
            .iter()
            .map(|one| format!("{} ({})", one.endpoint, one.detail));
        format!("still trying {}", each.collect::<Vec<_>>().join(", "))
    }

    /// Tells people something on standard error.
    pub(crate) fn say(&self, text: &str) {
        if self.form == Output::Text {
            output::error_line(&format!("halley: {text}"));
        }
    }

    /// A client's error as the end of a command.
    pub(crate) fn failed(&self, error: ClientError) -> Failure {
        match error {
            ClientError::Refused { code, detail, .. } => Failure::Refused { code, detail },
            ClientError::Unreachable { detail } => {
                let unusable = self.client.unusable();
                Failure::Unreachable(advice::unreachable(self.server, &unusable, &detail))
            }
            ClientError::NoAnswer { detail } => Failure::Unreachable(format!(
                "{} did not answer, and may have done what it was asked: {detail}",
                self.server.server.join(", ")
            )),
            ClientError::Endpoint { .. } => Failure::Usage(format!("--server: {error}")),
        }
    }
}

/// The token to show, as its file has it now: whoever renews it writes it there.
fn token(shown: &Shown) -> Result<Option<Secret>, Failure> {
    let file = match shown {
        Shown::Token(token) => return Ok(token.clone()),
        Shown::File(file) => file,
    };
    let text = text_of(file);
    let text = text.map_err(|failure| failure.reworded(|why| format!("--token-file: {why}")))?;
    secret(&text).map(Some).map_err(Failure::Usage)
}
