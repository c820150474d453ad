use std::time::Duration;

use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::coordination::protocol::{
    Accept, Accepted, Ballot, Live, Message, Nack, Prepare, Promise, Release, Reply,
};
use crate::coordination::{AcceptorId, FencingToken, NodeId, Owner, TimingConfig};

fn ballot(counter: u64, incarnation: u128) -> Ballot {
    let owner = Owner {
        node: NodeId(2),
        incarnation: Incarnation(incarnation),
    };
    Ballot { counter, owner }
}

fn token(number: u64) -> FencingToken {
    FencingToken::from_number(number).unwrap()
}

const OWNER: &str = r#"{"node":2,"incarnation":"000000000000000000000000000005ee"}"#;
const BALLOT: &str =
    r#"{"counter":7,"owner":{"node":2,"incarnation":"000000000000000000000000000005ee"}}"#;

/// Checks that `value` is written as `text`, and read back from it.
fn assert_wire_format<T>(value: &T, text: &str)
where
    T: Serialize + for<'de> Deserialize<'de> + PartialEq + fmt::Debug,
{
    let text = text.replace("BALLOT", BALLOT);
    assert_eq!(serde_json::to_string(value).unwrap(), text);
    assert_eq!(&serde_json::from_str::<T>(&text).unwrap(), value);
}

#[test]
fn format_of_proposer_messages_is_stable() {
    let ballot = ballot(7, 0x5ee);
    assert_wire_format(&ballot.owner, OWNER);
    assert_wire_format(&ballot, BALLOT);
    assert_wire_format(
        &Message::Prepare(Prepare { ballot }),
        r#"{"prepare":{"ballot":BALLOT}}"#,
    );
    let accept = Accept {
        ballot,
        token: token(u64::MAX),
        ttl: Duration::from_millis(2500),
    };
    assert_wire_format(
        &Message::Accept(accept),
        r#"{"accept":{"ballot":BALLOT,"token":18446744073709551615,"ttl":{"secs":2,"nanos":500000000}}}"#,
    );
    assert_wire_format(
        &Message::Release(Release { ballot }),
        r#"{"release":{"ballot":BALLOT}}"#,
    );
}

#[test]
fn format_of_acceptor_replies_is_stable() {
    let ballot = ballot(7, 0x5ee);
    let from = AcceptorId(u32::MAX);
    let live = Live {
        ballot,
        remaining: Duration::from_secs(1),
    };
    let promise = Promise {
        ballot,
        from,
        live: Some(live),
        high: None,
    };
    assert_wire_format(
        &Reply::Promise(promise),
        r#"{"promise":{"ballot":BALLOT,"from":4294967295,"live":{"ballot":BALLOT,"remaining":{"secs":1,"nanos":0}},"high":null}}"#,
    );
    assert_wire_format(
        &Reply::Accepted(Accepted { ballot, from }),
        r#"{"accepted":{"ballot":BALLOT,"from":4294967295}}"#,
    );
    let nack = Nack {
        ballot,
        from,
        promised: Some(ballot),
        live: None,
        high: Some(FencingToken::FIRST),
    };
    assert_wire_format(
        &Reply::Nack(nack),
        r#"{"nack":{"ballot":BALLOT,"from":4294967295,"promised":BALLOT,"live":null,"high":1}}"#,
    );
}

#[test]
fn timing_settings_are_read_and_written_as_text() {
    let config = TimingConfig::default().ttl(Duration::from_millis(2500));
    let text = json!({ "ttl": "2s 500ms", "drift": 0.1, "tick": "1ms", "margin": "200ms" });
    assert_eq!(serde_json::to_value(config).unwrap(), text);
    let old = json!({ "ttl": { "secs": 2, "nanos": 500_000_000 } });
    for form in [text, old] {
        assert_eq!(
            serde_json::from_value::<TimingConfig>(form).unwrap(),
            config
        );
    }
}

fn is_rejected<T: for<'de> Deserialize<'de>>(value: &Value) -> bool {
    serde_json::from_value::<T>(value.clone()).is_err()
}

#[test]
fn only_integers_from_1_are_tokens() {
    assert_eq!(serde_json::from_str::<FencingToken>("1").unwrap(), token(1));
    for text in [
        "0",
        "-1",
        "1.0",
        "1e3",
        "\"1\"",
        "null",
        "[1]",
        "18446744073709551616",
        "01",
        "true",
    ] {
        assert!(
            serde_json::from_str::<FencingToken>(text).is_err(),
            "{text}"
        );
    }
}

#[test]
fn incarnation_is_parsed_only_from_its_canonical_text() {
    for number in [0, 1, u128::from(u64::MAX), u128::MAX] {
        let text = format!("\"{number:032x}\"");
        assert_wire_format(&Incarnation(number), &text);
    }
    let long = format!("{:033x}", 5);
    for invalid in [
        json!(5),
        json!(null),
        json!(""),
        json!("5ee"),
        json!(long),
        json!("0000000000000000000000000000 5ee"),
        json!("+00000000000000000000000000005ee"),
        json!("000000000000000000000000000005EE"),
        json!("0x0000000000000000000000000005ee"),
        json!("é00000000000000000000000000005e"),
    ] {
        assert!(is_rejected::<Incarnation>(&invalid), "{invalid}");
    }
    let error = serde_json::from_value::<Incarnation>(json!("x".repeat(1 << 20))).unwrap_err();
    assert!(
        error.to_string().len() < 200,
        "the error does not repeat the value"
    );
}

/// Collects the path of every object in a message.
fn objects(value: &Value, path: &str, found: &mut Vec<String>) {
    if let Value::Object(members) = value {
        found.push(path.to_owned());
        for (name, member) in members {
            objects(member, &format!("{path}/{name}"), found);
        }
    }
}

#[test]
fn unknown_and_missing_fields_are_rejected_at_every_level() {
    let live = Live {
        ballot: ballot(7, 1),
        remaining: Duration::from_secs(1),
    };
    let nack = Nack {
        ballot: ballot(8, 1),
        from: AcceptorId(1),
        promised: Some(ballot(9, 2)),
        live: Some(live),
        high: Some(token(4)),
    };
    let whole = serde_json::to_value(Reply::Nack(nack)).unwrap();
    assert!(!is_rejected::<Reply>(&whole));
    let mut paths = Vec::new();
    objects(&whole, "", &mut paths);
    assert_eq!(paths.len(), 10, "{paths:?}");
    for path in &paths {
        let mut more = whole.clone();
        let object = more.pointer_mut(path).unwrap().as_object_mut().unwrap();
        object.insert("more".to_owned(), json!(1));
        assert!(is_rejected::<Reply>(&more), "{path}: {more}");

        let object = whole.pointer(path).unwrap().as_object().unwrap();
        for member in object.keys() {
            let mut less = whole.clone();
            let object = less.pointer_mut(path).unwrap().as_object_mut().unwrap();
            object.remove(member);
            assert!(
                is_rejected::<Reply>(&less),
                "{path} without {member}: {less}"
            );
        }
    }
}

#[test]
fn unknown_or_multiple_message_kinds_are_rejected() {
    let ballot = serde_json::to_value(ballot(1, 1)).unwrap();
    let prepare = json!({ "ballot": ballot });
    assert!(!is_rejected::<Message>(&json!({ "prepare": prepare })));
    for invalid in [
        json!({}),
        json!("prepare"),
        json!({ "Prepare": prepare }),
        json!({ "promise": prepare }),
        json!({ "prepare": prepare, "release": prepare }),
        json!({ "prepare": { "ballot": ballot, "token": 1 } }),
        json!({ "accept": { "ballot": ballot, "token": 0, "ttl": { "secs": 1, "nanos": 0 } } }),
        json!({ "accept": { "ballot": ballot, "token": 1, "ttl": 1 } }),
        json!({ "accept": { "ballot": ballot, "token": 1, "ttl": { "secs": u64::MAX, "nanos": u32::MAX } } }),
    ] {
        assert!(is_rejected::<Message>(&invalid), "{invalid}");
    }
    let twice = r#"{"counter":1,"counter":2,"owner":{"node":2,"incarnation":"000000000000000000000000000005ee"}}"#;
    assert!(serde_json::from_str::<Ballot>(twice).is_err());
}

fn ballots() -> impl Strategy<Value = Ballot> {
    (any::<u64>(), any::<u32>(), any::<u128>()).prop_map(|(counter, node, incarnation)| Ballot {
        counter,
        owner: Owner {
            node: NodeId(node),
            incarnation: Incarnation(incarnation),
        },
    })
}

fn replies() -> impl Strategy<Value = Reply> {
    let token = (1..=u64::MAX).prop_map(token);
    let live =
        (ballots(), any::<Duration>()).prop_map(|(ballot, remaining)| Live { ballot, remaining });
    let (live, high) = (prop::option::of(live), prop::option::of(token));
    let fields = (
        0..3,
        ballots(),
        any::<u32>().prop_map(AcceptorId),
        live,
        high,
        prop::option::of(ballots()),
    );
    fields.prop_map(|(which, ballot, from, live, high, promised)| match which {
        0 => Reply::Accepted(Accepted { ballot, from }),
        1 => Reply::Promise(Promise {
            ballot,
            from,
            live,
            high,
        }),
        _ => Reply::Nack(Nack {
            ballot,
            from,
            promised,
            live,
            high,
        }),
    })
}

fn round_trip<T: Serialize + for<'de> Deserialize<'de>>(value: &T) -> T {
    serde_json::from_str(&serde_json::to_string(value).unwrap()).unwrap()
}

proptest! {
    #[test]
    fn replies_round_trip(reply in replies()) {
        prop_assert_eq!(round_trip(&reply), reply);
    }

    #[test]
    fn messages_round_trip(
        ballot in ballots(), number in 1..=u64::MAX, ttl in any::<Duration>()
    ) {
        let token = token(number);
        for message in [
            Message::Prepare(Prepare { ballot }),
            Message::Accept(Accept { ballot, token, ttl }),
            Message::Release(Release { ballot }),
        ] {
            prop_assert_eq!(round_trip(&message), message);
        }
    }
}
