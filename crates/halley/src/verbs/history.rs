//! `halley history CHANNEL`: what is retained.

use halley_client::{Consistency, HistoryPage, Since};
use serde::Serialize;

use super::{
    Nodes, PATIENCE,
    form::{self, Envelope, GapLine},
};
use crate::{cli, cli::Output, exit::Failure, output};

/// The answer, in the form of docs/protocols/poll.md.
#[derive(Serialize)]
struct Answer<'a> {
    cursor: &'a str,
    events: Vec<Envelope<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    gaps: Vec<GapLine<'a>>,
}

/// Events printed where nothing is said of how many.
const USUAL: u32 = 100;
/// Events asked for at a time: as many as every node gives, whatever its settings.
const PART: u32 = 100;

/// Prints gaps and events.
///
/// # Errors
/// [`Failure`]
pub(crate) async fn run(given: cli::History, form: Output) -> Result<(), Failure> {
    let nodes = Nodes::new(&given.server, PATIENCE, form)?;
    let past = Past::new(&nodes, &given);
    match form {
        Output::Json => past.print_whole().await,
        Output::Text => past.print_lines().await,
    }
}

/// What is asked for, part by part.
struct Past<'a> {
    nodes: &'a Nodes<'a>,
    channel: &'a str,
    consistency: Consistency,
    /// Where the next part begins.
    since: Since,
    /// Events that may still come.
    left: u32,
    /// They are the newest: nothing but new events can follow.
    is_newest: bool,
    is_over: bool,
}

impl<'a> Past<'a> {
    fn new(nodes: &'a Nodes<'a>, given: &'a cli::History) -> Self {
        let since = Since::from(given.since.as_str());
        let newest = match since {
            Since::Last(count) => Some(u32::from(count)),
            Since::Latest | Since::Earliest | Since::Cursor(_) => None,
        };
        let left = given.limit.into_iter().chain(newest).min();
        Self {
            nodes,
            channel: &given.channel,
            consistency: match given.consistency {
                cli::Consistency::Local => Consistency::Local,
                cli::Consistency::Linearizable => Consistency::Linearizable,
            },
            since,
            left: left.unwrap_or(USUAL),
            is_newest: newest.is_some() && left == newest,
            is_over: false,
        }
    }

    async fn ask(&self, limit: u32) -> Result<HistoryPage, Failure> {
        let client = &self.nodes.client;
        let page = client.history(self.channel, self.since.clone(), limit, self.consistency);
        self.nodes.ask(page).await
    }

    /// The next part.
    async fn next(&mut self) -> Result<HistoryPage, Failure> {
        let page = self.ask(self.left.clamp(1, PART)).await?;
        let count = u32::try_from(page.events.len()).unwrap_or(u32::MAX);
        self.left = self.left.saturating_sub(count);
        self.is_over = self.left == 0 || (count == 0 && page.gaps.is_empty());
        self.since = Since::Cursor(page.cursor.clone());
        Ok(page)
    }

    /// Prints one answer. Gaps stand before its events, so that it ends where one comes after them.
    async fn print_whole(mut self) -> Result<(), Failure> {
        let mut whole = self.next().await?;
        let mut outcome = Ok(());
        while !self.is_over {
            let page = match self.next().await {
                Ok(page) => page,
                // What has come is printed all the same.
                Err(failure) => {
                    let cursor = &whole.cursor;
                    outcome =
                        Err(failure.reworded(|why| format!("{why}; go on with --since {cursor}")));
                    break;
                }
            };
            if !page.gaps.is_empty() && !whole.events.is_empty() {
                break;
            }
            whole.cursor = page.cursor;
            whole.gaps.extend(page.gaps);
            whole.events.extend(page.events);
        }
        let answer = Answer {
            cursor: &whole.cursor,
            events: whole.events.iter().map(Envelope::of).collect(),
            gaps: whole.gaps.iter().map(GapLine::of).collect(),
        };
        output::line(&form::json(&answer))?;
        outcome
    }

    /// Prints a line for each, and says where to go on if there is more.
    async fn print_lines(mut self) -> Result<(), Failure> {
        while !self.is_over {
            let page = self.next().await?;
            let gaps = page.gaps.iter().map(form::gap_text);
            for line in gaps.chain(page.events.iter().map(form::event_text)) {
                if !output::line(&line)? {
                    return Ok(());
                }
            }
        }
        if self.left == 0 && !self.is_newest {
            let more = self.ask(1).await;
            if more.is_ok_and(|more| !more.events.is_empty() || !more.gaps.is_empty()) {
                let since = &self.since;
                self.nodes
                    .say(&format!("there is more; go on with --since {since}"));
            }
        }
        Ok(())
    }
}
