//! The JSON form of a publish, what is made of it, and how readers get it.

use std::collections::BTreeMap;

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use halley_shard::{Content, Event, Offset, Publication, Revision, Time};
use halley_wire::{
    Code,
    framing::{Framing, Json, Ndjson, Sse},
    limits::Limits,
    publish::{PublishForm, channels_named, check, parse_json},
};
use serde_json::value::RawValue;

use super::{event_source::interpret, refused, subscribe::name_holds};

pub(super) const REFUSALS: [Code; 5] = [
    Code::ChannelInvalid,
    Code::BodyInvalid,
    Code::PayloadTooLarge,
    Code::Unsupported,
    Code::ParameterInvalid,
];
/// The one cursor that frames are filled with here.
pub(super) const CURSOR: &str = "k3.0-9";
const PAYLOAD_BYTES_MAX: usize = 2_048;
const LIMITS: Limits = Limits {
    payload_bytes: PAYLOAD_BYTES_MAX,
    ..Limits::CONTRACT
};

/// Input: the body. What is accepted is within the limits and can be told by every framing as it was meant.
pub fn publish(input: &[u8]) {
    let body = Bytes::copy_from_slice(input);
    let (items, array) = match parse_json(&body, &Limits::CONTRACT) {
        Ok(parsed) => parsed,
        Err(rejection) => return refused(&rejection, &REFUSALS),
    };
    assert!((1..=512).contains(&items.len()) && (array || items.len() == 1));
    let named = channels_named(&body);
    assert_eq!(named.len(), if array { items.len() } else { 0 });
    for (index, item) in items.into_iter().enumerate() {
        match item {
            Ok(form) => {
                assert!(!array || named[index] == form.channel, "{named:?}");
                form_holds(&form);
            }
            Err(rejection) => refused(&rejection, &REFUSALS),
        }
    }
}

/// A form is refused with a reason, or becomes a publication that holds.
pub(super) fn form_holds(form: &PublishForm) {
    let publication = match check(form.clone(), &LIMITS) {
        Ok(publication) => publication,
        Err(rejection) => return refused(&rejection, &REFUSALS),
    };
    let content = &publication.content;
    assert_eq!(publication.channel.as_str(), form.channel);
    name_holds(&form.channel, false);
    let kept = if is_json(content) {
        without_space(&form.data)
    } else {
        form.data.to_vec()
    };
    assert_eq!(content.data, kept, "{content:?}");
    assert!(content.data.len() <= PAYLOAD_BYTES_MAX);
    lines_hold(content);
    let again = check(written(&publication), &LIMITS);
    assert_eq!(again.as_ref(), Ok(&publication));
    framings_hold(&event(&publication));
}

/// The publication at some place.
pub(super) fn event(publication: &Publication) -> Event {
    let (offset, revision, time) = (Offset::new(17), Revision::new(9), Time::new(1_000));
    let channel = publication.channel.clone();
    Event::new(channel, offset, revision, time, false, &publication.content)
}

/// Whatever may become a line of its own is one, and within its bounds.
fn lines_hold(content: &Content) {
    let names: Vec<&str> = content.headers.iter().map(|(name, _)| &name[..]).collect();
    let values = content.headers.iter().map(|(_, value)| &value[..]);
    let texts = [&content.event_type, &content.id].into_iter().flatten();
    for text in texts {
        assert!((1..=64).contains(&text.len()), "{text:?}");
    }
    let bytes: usize = names
        .iter()
        .copied()
        .chain(values.clone())
        .map(str::len)
        .sum();
    assert!(names.len() <= 8 && bytes <= 1_024, "{names:?}");
    for (index, name) in names.iter().enumerate() {
        assert!(!names[..index].contains(name), "{names:?}");
        assert!(!name.contains(|c: char| c.is_ascii_uppercase() || ": \r\n".contains(c)));
    }
    let own = [
        &content.event_type,
        &content.id,
        &Some(content.content_type.clone()),
    ];
    let own = own.into_iter().flatten().map(String::as_str);
    for line in own.chain(names.iter().copied()).chain(values) {
        assert!(!line.contains(char::is_control), "{line:?}");
    }
}

/// The publication as a client would send it once more.
fn written(publication: &Publication) -> PublishForm {
    let Publication {
        channel,
        content,
        key,
    } = publication.clone();
    PublishForm {
        channel: channel.to_string(),
        data: content.data,
        content_type: Some(content.content_type),
        event_type: content.event_type,
        id: content.id,
        headers: content.headers,
        key: key.as_ref().map(|key| format!("\"{}\"", key.key)),
        producer: key.map(|key| key.scope).filter(|scope| !scope.is_empty()),
        subject: None,
    }
}

/// What readers of envelopes and of event streams get is what was published.
fn framings_hold(event: &Event) {
    let envelope = Json.event(event).fill(CURSOR);
    assert!(!envelope.contains(&b'\n') && !envelope.contains(&b'\r'));
    let members: BTreeMap<String, &RawValue> =
        serde_json::from_slice(&envelope).expect("an envelope is an object");
    let text = |name: &str| {
        let member = members.get(name)?;
        Some(serde_json::from_str::<String>(member.get()).expect("a string"))
    };
    assert_eq!(text("channel").as_deref(), Some(event.channel().as_str()));
    assert_eq!(text("type").as_deref(), event.event_type());
    assert_eq!(text("id").as_deref(), event.id());

    let line = Ndjson.event(event).fill(CURSOR);
    assert_eq!(line.strip_suffix(b"\n"), Some(&envelope[..]));

    let payload = members["data"].get();
    let alone = match event.content_type() {
        json if json_type(json) => {
            assert_eq!(payload.as_bytes(), event.data());
            payload.to_owned()
        }
        other if other.trim_start().to_ascii_lowercase().starts_with("text/") => {
            let text = text("data").expect("a text");
            assert_eq!(text.as_bytes(), event.data());
            text.replace("\r\n", "\n").replace('\r', "\n")
        }
        _ => {
            let coded = STANDARD.encode(event.data());
            assert_eq!(payload, format!("{{\"base64\":\"{coded}\"}}"));
            coded
        }
    };
    let whole = std::str::from_utf8(&envelope).expect("JSON is UTF-8");
    for (data_only, data) in [(false, whole), (true, &alone)] {
        let stream = interpret(&Sse { data_only }.event(event).fill(CURSOR));
        let [message] = &stream.messages[..] else {
            panic!("not one message: {stream:?}");
        };
        assert_eq!(message.data, data);
        assert_eq!(message.name, event.event_type().unwrap_or("message"));
        assert_eq!(message.last_event_id, CURSOR);
    }
}

fn is_json(content: &Content) -> bool {
    json_type(&content.content_type)
}

fn json_type(content_type: &str) -> bool {
    let lower = content_type.to_ascii_lowercase();
    let essence = lower.split(';').next().unwrap_or_default().trim();
    essence == "application/json" || essence.ends_with("+json")
}

/// JSON without the white space outside of its strings.
fn without_space(text: &[u8]) -> Vec<u8> {
    let (mut inside, mut escaped) = (false, false);
    let mut kept = text.to_vec();
    kept.retain(|byte| {
        let space = !inside && byte.is_ascii_whitespace();
        if *byte == b'"' && !escaped {
            inside = !inside;
        }
        escaped = inside && !escaped && *byte == b'\\';
        !space
    });
    kept
}
