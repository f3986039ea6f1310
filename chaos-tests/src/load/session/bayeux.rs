//! `/bayeux`, as CometD's clients with the extension by which they confirm: each request for events is a session of the
//! history, and their number is the cursor.
//!
//! Invariant: the session is opened once. Whatever node is asked next goes on with it.

use halley_checker::history::End;
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};

use super::{Stay, poll, refused};
use crate::{
    dice::Dice,
    load::{
        envelope::{GapForm, problem},
        figures::add,
        http::Request,
        scene::Phase,
    },
};

/// A message: the answer to one of ours, or an event, or a gap.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Told<'a> {
    channel: String,
    successful: Option<bool>,
    error: Option<String>,
    client_id: Option<String>,
    ext: Option<Ext>,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
}

#[derive(Debug, Deserialize)]
struct Ext {
    /// A number, or whether the server can do it.
    ack: Option<Value>,
}

/// Where gaps are told.
const GAPS: &str = "/service/halley/gap";

/// Asks once for events; before the first time it opens its session and subscribes.
pub(super) async fn run(stay: &mut Stay<'_>, dice: &mut Dice) -> End {
    match events(stay, dice).await {
        Ok(()) => End::Left,
        Err(end) => end,
    }
}

async fn events(stay: &mut Stay<'_>, dice: &mut Dice) -> Result<(), End> {
    let client = match stay.place.client.clone() {
        Some(client) => client,
        None => open(stay).await?,
    };
    let number: i64 = (stay.place.cursor.as_ref()).map_or(0, |cursor| cursor.parse().unwrap_or(0));
    let mut connect = json!({
        "channel": "/meta/connect", "clientId": client, "connectionType": "long-polling", "ext": {"ack": number},
    });
    if stay.began == Phase::Hop || !stay.place.came_back {
        connect["advice"] = json!({"timeout": dice.below(4_000)});
    }
    let body = ask(stay, &connect).await?;
    let told: Vec<Told<'_>> = serde_json::from_slice(&body).map_err(|_| End::Broken)?;
    let (answer, events) = told.split_last().ok_or(End::Broken)?;
    if answer.successful != Some(true) {
        return Err(match answer.error.as_deref() {
            Some("402::session_unknown") => End::CursorRefused,
            _ => End::Ended,
        });
    }
    let before = number.to_string();
    stay.placed();
    for told in events {
        let data = told.data.ok_or(End::Broken)?.get();
        if told.channel == GAPS {
            let gap: GapForm<'_> = serde_json::from_str(data).map_err(|_| End::Broken)?;
            stay.gap(gap.gap().ok_or(End::Broken)?, &before);
            continue;
        }
        let (offset, data) = numbered(data).ok_or(End::Broken)?;
        stay.event(&told.channel, offset, data.as_bytes(), &before);
    }
    let number = answer
        .ext
        .as_ref()
        .and_then(|ext| ext.ack.as_ref()?.as_i64());
    let number = number.ok_or(End::Broken)?;
    stay.named(&number.to_string());
    Ok(())
}

/// Opens the session; who fails to hear that it has its subscriptions, begins anew.
async fn open(stay: &mut Stay<'_>) -> Result<String, End> {
    let handshake = json!({
        "channel": "/meta/handshake", "version": "1.0", "minimumVersion": "1.0",
        "supportedConnectionTypes": ["long-polling"], "ext": {"ack": true, "replay": true},
    });
    let client = answered(&ask(stay, &handshake).await?)?.client_id;
    let client = client.ok_or(End::Broken)?;
    let subscribe = json!({
        "channel": "/meta/subscribe", "clientId": client, "subscription": stay.place.selection,
    });
    answered(&ask(stay, &subscribe).await?)?;
    stay.placed();
    stay.place.client = Some(client.clone());
    stay.place.cursor = Some("0".to_owned());
    Ok(client)
}

fn answered(body: &[u8]) -> Result<Told<'_>, End> {
    let told: Vec<Told<'_>> = serde_json::from_slice(body).map_err(|_| End::Broken)?;
    let told = told.into_iter().next().ok_or(End::Broken)?;
    match told.successful {
        Some(true) => Ok(told),
        _ => Err(End::Ended),
    }
}

async fn ask(stay: &mut Stay<'_>, message: &Value) -> Result<Vec<u8>, End> {
    let mut target = "/bayeux".to_owned();
    if let Some(token) = &stay.token {
        target.push_str("?token=");
        target.push_str(token);
    }
    let body = message.to_string();
    let request = Request {
        method: "POST",
        target: &target,
        headers: &[("Content-Type", "application/json")],
        body: body.as_bytes(),
    };
    let address = stay.target.door.http.clone();
    let asked = poll::ask(&address, &request, stay.manner.break_after);
    let answered = tokio::select! {
        answered = asked => answered,
        () = stay.leave() => return Err(End::Left),
    };
    match answered {
        Ok((200, body)) => Ok(body),
        Ok((status, body)) => Err(refused(status, problem(&body).as_deref())),
        Err(poll::Torn::Own) => {
            add(&stay.scene.counts.torn);
            Err(End::Left)
        }
        Err(poll::Torn::Theirs) => Err(End::Broken),
    }
}

/// The offset that stands in an event's data, and the data as they were published.
fn numbered(data: &str) -> Option<(u64, String)> {
    let rest = data.strip_prefix("{\"event\":{\"replayId\":")?;
    let (offset, rest) = rest.split_once("},")?;
    Some((offset.parse().ok()?, format!("{{{rest}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_are_as_they_were_published() {
        let (offset, data) = numbered(r#"{"event":{"replayId":41},"message":7,"a":{}}"#).unwrap();
        assert_eq!((offset, &*data), (41, r#"{"message":7,"a":{}}"#));
        assert!(numbered(r#"{"message":7}"#).is_none());
    }
}
