//! The command line, as it is typed. What the words mean is each command's own business.

mod bench;
mod events;
mod local;
mod operators;
mod server;
mod tokens;

use clap::{Parser, Subcommand, ValueEnum};

pub(crate) use bench::{
    Bench, BenchCommand, BenchConnect, BenchLatency, BenchLoad, BenchPaper, BenchPublish,
    BenchSubscribe, By, Transport, Way,
};
pub(crate) use events::{Channels, ChannelsCommand, Consistency, History, Publish, Subscribe};
pub(crate) use local::{Completions, Config, ConfigCheck, ConfigCommand, Dev, Man, Serve, Sleep};
pub(crate) use operators::{
    Check, Cluster, ClusterCommand, ClusterForm, ClusterReplace, ClusterSet, ClusterShown, Ops,
    RoundTrip, What,
};
pub(crate) use server::{Server, ServerTls, Shown, USUAL_SERVER};
pub(crate) use tokens::{
    Inspect, Key, KeyCommand, KeyKind, Mint, Revoke, Secret, Token, TokenCommand, secret,
};

/// A message broker whose clients are browsers
#[derive(Debug, Parser)]
#[command(name = "halley", version, after_help = AFTER)]
#[command(
    propagate_version = true,
    subcommand_required = true,
    arg_required_else_help = true
)]
pub(crate) struct Cli {
    /// Form of what is printed: `text` for people, `json` for programs (one object a line; standard error then has only errors)
    #[arg(
        long,
        global = true,
        value_name = "FORM",
        default_value = "text",
        ignore_case = true
    )]
    pub(crate) output: Output,
    #[command(subcommand)]
    pub(crate) command: Command,
}

const AFTER: &str = "\
Try it, each in a terminal of its own:
  halley dev
  halley subscribe /chat/lobby
  halley publish /chat/lobby '{\"text\": \"hello\"}'

Exit codes: 0 done, 1 refused by the server, 2 usage, 3 unreachable, 70 internal, 130 interrupted.";

/// Form of what is printed. Values without a text of their own keep every help short.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    Text,
    Json,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a whole cluster on this machine, with demos; nothing to configure
    Dev(Dev),
    /// Run one node
    Serve(Box<Serve>),
    /// Publish an event, or one for every line of standard input
    Publish(Publish),
    /// Print events as they come
    Subscribe(Subscribe),
    /// Print the events that a channel still has
    History(History),
    /// List channels, show one, or delete its events
    Channels(Channels),
    /// Show the cluster, change its settings, replace a node
    Cluster(Cluster),
    /// Make tokens, look at them, revoke them: who may do what
    Token(Token),
    /// Make a key that tokens are signed with
    Key(Key),
    /// Ask a node whether it is alive, ready, or passes events on
    Check(Check),
    /// Load a cluster, and measure what it does
    Bench(Box<Bench>),
    /// Check a settings file without starting anything
    Config(Config),
    /// Print what a shell needs to complete halley's commands
    Completions(Completions),
    /// Print the manual page, or write those of all commands into a directory
    Man(Man),
    /// Do nothing for some seconds (for containers without a shell)
    Sleep(Sleep),
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn a_node_may_be_named_before_delete_and_behind_it() {
        let words = "halley channels --server a:1 delete /a --wait 2";
        let given = Cli::try_parse_from(words.split(' ')).expect("it can be meant");
        let Command::Channels(given) = given.command else {
            panic!("{given:?}");
        };
        assert_eq!(
            (given.server.server, given.server.wait),
            (vec!["a:1".into()], 2.0)
        );
        assert!(given.command.is_some() && given.pattern.is_empty());
    }

    #[test]
    fn a_token_goes_before_its_file() {
        let shown = |words: &str| {
            let given = Cli::try_parse_from(words.split(' ')).expect("it can be meant");
            let Command::Channels(given) = given.command else {
                panic!("{given:?}");
            };
            given.server.token
        };
        let file = shown("halley channels --token-file t delete /a");
        assert!(matches!(file, Shown::File(_)), "{file}");
        let token = shown("halley channels --token a.b.c delete /a --token-file t");
        assert!(matches!(token, Shown::Token(Some(_))), "{token}");
    }

    #[test]
    fn switches_are_read_as_people_write_them() {
        let dev = |switch: &[&str]| {
            let words = [&["halley", "dev"], switch].concat();
            match Cli::try_parse_from(words).map(|cli| cli.command) {
                Ok(Command::Dev(dev)) => Some(dev.no_stocks),
                _ => None,
            }
        };
        assert_eq!(dev(&[]), Some(false));
        assert_eq!(dev(&["--no-stocks"]), Some(true));
        assert_eq!(dev(&["--no-stocks", "Off"]), Some(false));
        assert_eq!(dev(&["--no-stocks=yes"]), Some(true));
        assert_eq!(dev(&["--no-stocks=maybe"]), None);
    }
}
