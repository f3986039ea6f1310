//! A batch with retries: what failed for the moment is sent again, in order, and nothing else.

use crate::{
    ClientError, Published,
    error::Harm,
    message,
    proto::v1,
    retry::{Attempts, Shared},
};

/// An event of the batch, whether its key is the caller's, and its answer so far.
struct Item {
    request: v1::PublishRequest,
    own_key: bool,
    answer: Option<Result<Published, ClientError>>,
    /// An attempt left open whether it was stored.
    unknown: bool,
}

impl Item {
    fn new((request, own_key): (v1::PublishRequest, bool)) -> Self {
        Self {
            request,
            own_key,
            answer: None,
            unknown: false,
        }
    }

    fn answered(&mut self, outcome: v1::PublishOutcome) {
        let answer = message::outcome(Some(outcome), self.own_key);
        self.unknown |= answer.as_ref().is_err_and(ClientError::is_unknown);
        self.answer = Some(answer);
    }

    /// The answer, or `otherwise`, as far as it is the whole truth.
    fn last(self, otherwise: &ClientError, is_forgotten: bool) -> Result<Published, ClientError> {
        let answer = self.answer.unwrap_or_else(|| Err(otherwise.clone()));
        if !self.unknown {
            return answer;
        }
        answer.map_err(|error| {
            error.after_unknown(Harm::of_publish(self.own_key).given(is_forgotten))
        })
    }
}

/// Publishes `requests`, which all have keys; answers in their order.
pub(crate) async fn publish(
    shared: &Shared,
    requests: Vec<(v1::PublishRequest, bool)>,
) -> Result<Vec<Result<Published, ClientError>>, ClientError> {
    let mut items: Vec<Item> = requests.into_iter().map(Item::new).collect();
    let all_keyed = items.iter().all(|item| item.own_key);
    let mut attempts = shared.attempts(Harm::of_publish(all_keyed));
    loop {
        let open: Vec<usize> = (0..items.len())
            .filter(|index| is_open(&items, *index))
            .collect();
        if open.is_empty() {
            return Ok(all(items, &none(), &attempts));
        }
        let (route, _) = shared.endpoints.current();
        let why = match send(&attempts, &items, &open).await {
            Ok(outcomes) => {
                for (index, outcome) in open.into_iter().zip(outcomes) {
                    items[index].answered(outcome);
                }
                if items.iter().any(|item| item.unknown) {
                    attempts.note_unknown();
                }
                let Some(why) = most_urgent(&items) else {
                    return Ok(all(items, &none(), &attempts));
                };
                if why.is_of_this_endpoint() {
                    shared.move_on(route);
                }
                why
            }
            Err(error) => {
                for index in open {
                    items[index].unknown |= error.is_unknown();
                }
                error
            }
        };
        if let Err(error) = attempts.after(why).await {
            let unanswered = items.iter().all(|item| item.answer.is_none());
            if unanswered {
                return Err(error);
            }
            return Ok(all(items, &error, &attempts));
        }
    }
}

fn all(
    items: Vec<Item>,
    otherwise: &ClientError,
    attempts: &Attempts<'_>,
) -> Vec<Result<Published, ClientError>> {
    items
        .into_iter()
        .map(|item| item.last(otherwise, attempts.is_forgotten))
        .collect()
}

fn none() -> ClientError {
    ClientError::no_answer("none for this event")
}

async fn send(
    attempts: &Attempts<'_>,
    items: &[Item],
    open: &[usize],
) -> Result<Vec<v1::PublishOutcome>, ClientError> {
    let events = open
        .iter()
        .map(|index| items[*index].request.clone())
        .collect();
    let message = v1::PublishBatchRequest { events };
    let call = |mut client: crate::endpoints::Broker, request| async move {
        client.publish_batch(request).await
    };
    let results = attempts.once(message, call).await?.results;
    if results.len() == open.len() {
        Ok(results)
    } else {
        Err(ClientError::no_answer(format!(
            "{} results for {} events",
            results.len(),
            open.len()
        )))
    }
}

/// Whether an event is to be sent (again): it has no answer, a passing one, or was `aborted` behind passing ones alone.
fn is_open(items: &[Item], index: usize) -> bool {
    match &items[index].answer {
        None => true,
        Some(answer) if message::is_passing(answer) => true,
        Some(Err(error)) if is_aborted(error) => {
            let channel = &items[index].request.channel;
            let is_cause = |item: &&Item| {
                item.request.channel == *channel
                    && matches!(&item.answer, Some(Err(error)) if !is_aborted(error))
            };
            let mut causes = items[..index].iter().filter(is_cause).peekable();
            causes.peek().is_some()
                && causes.all(|item| item.answer.as_ref().is_some_and(message::is_passing))
        }
        Some(_) => false,
    }
}

fn is_aborted(error: &ClientError) -> bool {
    error.code() == halley_wire::Code::Aborted.as_str()
}

/// The refusal that decides where and when the rest is sent again. A wait for a quota does not hold up the others.
fn most_urgent(items: &[Item]) -> Option<ClientError> {
    let refusals = items.iter().filter_map(passing);
    refusals.min_by_key(|why| (!why.is_of_this_endpoint(), why.retry()))
}

fn passing(item: &Item) -> Option<ClientError> {
    match &item.answer {
        Some(answer @ Err(error)) if message::is_passing(answer) => Some(error.clone()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn item(channel: &str, code: Option<&str>) -> Item {
        let request = v1::PublishRequest {
            channel: channel.to_owned(),
            ..Default::default()
        };
        let answer = code.map(|code| match code {
            "ok" => Ok(Published {
                channel: channel.to_owned(),
                offset: 1,
                cursor: String::new(),
                duplicate: false,
            }),
            code => Err(ClientError::Refused {
                code: code.to_owned(),
                detail: String::new(),
                retry: (code == "rate_limited").then_some(std::time::Duration::from_secs(1)),
            }),
        });
        Item {
            request,
            own_key: false,
            answer,
            unknown: false,
        }
    }

    #[test]
    fn another_node_comes_before_a_pause_and_that_before_a_quota() {
        let codes = ["ok", "rate_limited", "overloaded", "no_leader"];
        let items = codes.map(|code| item("/a", Some(code)));
        assert_eq!(most_urgent(&items[..1]), None);
        for (last, code) in codes.into_iter().enumerate().skip(1) {
            let why = most_urgent(&items[..=last]).expect("a refusal");
            assert_eq!(why.code(), code);
        }
    }

    #[test]
    fn what_was_aborted_goes_again_unless_one_before_it_is_refused_for_good() {
        let items = [
            item("/a", Some("ok")),
            item("/a", Some("overloaded")),
            item("/b", Some("payload_too_large")),
            item("/a", Some("aborted")),
            item("/b", Some("aborted")),
            item("/c", None),
            item("/a", Some("aborted")),
            item("/a", Some("body_invalid")),
            item("/a", Some("aborted")),
        ];
        let open: Vec<_> = (0..items.len())
            .filter(|index| is_open(&items, *index))
            .collect();
        assert_eq!(open, [1, 3, 5, 6]);
    }
}
