//! What standard input has for many publishes: lines of data, or events as other commands printed them.

use std::{
    fs::File,
    io::{self, BufRead},
    os::fd::AsFd as _,
};

use halley_client::Publish;
use tokio::sync::mpsc;

use super::{
    input::{Line, Lines},
    saved::Events,
};

/// What is read, and what becomes of it.
#[derive(Clone, Debug)]
pub(super) enum Source {
    /// Each line is the data of such an event.
    Lines {
        event: Publish,
        /// Lines of nothing but spaces are empty too.
        skips_blank: bool,
    },
    /// Saved events, without the first ones.
    Events {
        /// Where to, if not each to its own channel.
        channel: Option<String>,
        skip: u64,
    },
}

/// An event to publish.
pub(super) struct Item {
    /// Counted from 1, whatever is left out included.
    pub(super) number: u64,
    /// Where it stands, for people.
    pub(super) place: String,
    pub(super) event: Publish,
}

/// What the thread that reads has found.
pub(super) enum Read {
    Item(Box<Item>),
    Broken(Broken),
    /// How many empty lines there were.
    End(u64),
}

/// Why there can be no more.
#[derive(Debug)]
pub(super) struct Broken {
    pub(super) why: String,
    /// How to go on behind what is wrong, where that takes another way than behind the last that was sent.
    pub(super) go_on: Option<String>,
}

impl Source {
    /// Reads standard input by a thread of its own: it may not end with the command.
    pub(super) fn read(&self) -> mpsc::Receiver<Read> {
        let (to, items) = mpsc::channel(64);
        let source = self.clone();
        tokio::task::spawn_blocking(move || source.read_all(io::stdin().lock(), &to));
        items
    }

    fn read_all(self, from: impl BufRead, to: &mpsc::Sender<Read>) {
        match self {
            Self::Lines { event, skips_blank } => {
                let mut lines = Lines::new(from, skips_blank);
                hand_over(to, || match lines.next() {
                    Ok(Some(line)) => Read::Item(Box::new(of_line(line, &event))),
                    Ok(None) => Read::End(lines.empty()),
                    Err(why) => Read::Broken(Broken {
                        why,
                        go_on: lines.too_long().map(|number| go_on_with_line(number + 1)),
                    }),
                });
            }
            Self::Events { channel, skip } => {
                let mut events = Events::new(from, channel, skip);
                hand_over(to, || match events.next() {
                    Ok(Some(item)) => Read::Item(Box::new(item)),
                    Ok(None) => Read::End(0),
                    Err(why) => Read::Broken(Broken {
                        why,
                        go_on: events.no_json().map(|line| {
                            format!(
                                "go on behind line {line} with `tail -n +{}`, and without --skip",
                                line + 1
                            )
                        }),
                    }),
                });
            }
        }
    }

    /// What it has many of.
    pub(super) fn unit(&self) -> &'static str {
        match self {
            Self::Lines { .. } => "line",
            Self::Events { .. } => "event",
        }
    }

    /// How to go on with the one of this number.
    pub(super) fn go_on_with(&self, number: u64) -> String {
        match self {
            Self::Lines { .. } => go_on_with_line(number),
            Self::Events { .. } => {
                let before = number.saturating_sub(1);
                format!("go on with --skip {before}")
            }
        }
    }

    /// How to go on where nobody knows whether the one of this number is stored, and those after it.
    pub(super) fn go_on_in_doubt(&self, number: u64) -> String {
        match self {
            // They are stored in order: the last one that is tells of all before it.
            Self::Lines { event, .. } => format!(
                "go on behind the last one that is, which `halley history {} --since last:1 --consistency linearizable` shows",
                event.channel
            ),
            Self::Events { .. } => {
                let go_on = self.go_on_with(number);
                // The cluster knows for ten minutes what it has stored, of which an answer may take nine.
                format!("{go_on} within a minute, and none is stored twice")
            }
        }
    }

    /// How to go on where some of the ones that are `missing`, the `first` before others that are stored, have to come again
    /// before what lies `behind`.
    pub(super) fn go_on_around(&self, first: u64, missing: &str, behind: &str) -> String {
        match self {
            Self::Lines { .. } => {
                let lines = if missing.contains(' ') {
                    "lines"
                } else {
                    "line"
                };
                format!("publish what is missing of {lines} {missing} by itself, and {behind}")
            }
            Self::Events { .. } => self.go_on_in_doubt(first),
        }
    }
}

/// Whether standard input is a file. A pipe or a terminal may never end by itself.
pub(super) fn is_a_file() -> bool {
    let input = io::stdin().as_fd().try_clone_to_owned().map(File::from);
    let about = input.and_then(|input| input.metadata());
    about.is_ok_and(|about| about.is_file())
}

fn go_on_with_line(number: u64) -> String {
    format!("go on with line {number} (`tail -n +{number}`)")
}

fn hand_over(to: &mpsc::Sender<Read>, mut next: impl FnMut() -> Read) {
    loop {
        let read = next();
        let is_last = !matches!(read, Read::Item(_));
        if to.blocking_send(read).is_err() || is_last {
            return;
        }
    }
}

fn of_line(Line { number, data }: Line, event: &Publish) -> Item {
    Item {
        number,
        place: format!("line {number}"),
        event: Publish {
            data: data.into(),
            ..event.clone()
        },
    }
}
