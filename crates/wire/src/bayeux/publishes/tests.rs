//! Which events are published again, and how.

use super::*;

/// A code, and what is said with it.
type Refused = Option<(Code, &'static str)>;

fn results(codes: &[Refused]) -> Vec<ResultForm> {
    let refused = |(code, detail)| Err(Rejection::new(code, detail));
    let result = |code: &Refused| ResultForm {
        channel: String::new(),
        outcome: code.map_or(Ok(Default::default()), refused),
    };
    codes.iter().map(result).collect()
}

/// Three events of one channel, each with a key, that were refused so.
fn refused_by(codes: [Refused; 3]) -> Publishes {
    let form = |data: &'static str| {
        Ok(PublishForm {
            channel: "/a".into(),
            data: data.into(),
            key: Some(data.into()),
            ..PublishForm::default()
        })
    };
    Publishes::new(["1", "2", "3"].map(form).into(), results(&codes))
}

/// The data of those that go again, with a `+` for a key.
fn again(publishes: &mut Publishes) -> Option<String> {
    let word = |form: PublishForm| {
        let key = if form.key.is_some() { "+" } else { "" };
        format!("{}{key}", String::from_utf8_lossy(&form.data))
    };
    Some(publishes.again()?.into_iter().flatten().map(word).collect())
}

#[test]
fn what_was_left_out_goes_again_unless_it_would_overtake() {
    let aborted = Some((Code::Aborted, ""));
    for (first, expected) in [
        ((Code::PayloadTooLarge, ""), Some("3+")),
        (
            (Code::Overloaded, "bytes of idempotency keys: 9 of 8 in use"),
            Some("23"),
        ),
        (
            (Code::Overloaded, "bytes of proposals: 9 of 8 in use"),
            None,
        ),
        ((Code::NoLeader, ""), None),
    ] {
        let mut publishes = refused_by([None, Some(first), aborted]);
        assert_eq!(again(&mut publishes).as_deref(), expected, "{first:?}");
        publishes.note(results(&[None, None]));
        assert_eq!(again(&mut publishes), None);
        let stored = publishes.outcomes().filter(Result::is_ok).count();
        assert_eq!(
            stored,
            1 + expected.unwrap_or("").matches(char::is_numeric).count()
        );
    }
    let mut endless = refused_by([Some((Code::PayloadTooLarge, "")), aborted, aborted]);
    assert_eq!(std::iter::from_fn(|| endless.again()).count(), ROUNDS_MAX);
}
