//! Checks that the present crate reads the files and records that releases have written.
//! The program that wrote the first samples is `write.rs`, in this folder of commit `f69fb66f`.
#![cfg(feature = "full")]

mod exchanges;
mod hashes;
mod jobs;
mod prefixes;
mod rejections;
#[cfg(unix)]
mod token_files;
#[cfg(unix)]
mod tokens;
mod toml;
mod values;

use std::fmt::Debug;

use http::{HeaderMap, Response};
use http_body_util::BodyExt as _;
use mainstay::idempotency::{Fingerprint, StoreKey, Stored, Tombstone};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use exchanges::{Body, Entry, RecordingStore, Reply};
use values::Visit;

/// Compares each value with its sample.
struct Reader {
    samples: Map<String, Value>,
    /// True if the present crate must write each value exactly as the released one did.
    compares_output: bool,
}

impl Reader {
    fn new(samples: &str) -> Self {
        Self {
            samples: serde_json::from_str(samples).unwrap(),
            compares_output: false,
        }
    }
}

impl Visit for Reader {
    fn visit<T>(&mut self, name: &'static str, value: T)
    where
        T: Serialize + DeserializeOwned + PartialEq + Debug,
    {
        let sample = self.samples.remove(name).expect(name);
        if self.compares_output {
            assert_eq!(serde_json::to_value(&value).unwrap(), sample, "{name}");
        }
        let read: T = serde_json::from_value(sample).expect(name);
        assert_eq!(read, value, "{name}");
    }
}

#[test]
fn released_settings_are_read() {
    let mut reader = Reader::new(include_str!("samples/settings.json"));
    values::settings(&mut reader);
    values::choices(&mut reader);
    values::edges(&mut reader);
    assert!(reader.samples.is_empty(), "{:?}", reader.samples);
}

/// During an upgrade, a cluster has members of both versions. So the messages must also be written
/// as before.
#[test]
fn lease_messages_are_read_and_written_as_released() {
    let mut reader = Reader::new(include_str!("samples/messages.json"));
    reader.compares_output = true;
    values::messages(&mut reader);
    assert!(reader.samples.is_empty(), "{:?}", reader.samples);
}

#[tokio::test(start_paused = true)]
async fn released_responses_are_replayed_under_their_keys() {
    let mut claims = claims();
    for name in exchanges::NAMES {
        let released = claims.remove(name).expect(name);
        let store = RecordingStore::holding(&released);
        let reply = exchanges::send(name, store.clone()).await;
        assert_claimed(name, &store, &released);
        let original = match name {
            "grpc" => exchanges::grpc_response(),
            _ => exchanges::response(),
        };
        assert_replays(name, reply, original).await;
    }
    let released = claims.remove("message").unwrap();
    let store = RecordingStore::holding(&released);
    exchanges::consume(store.clone()).await;
    assert_claimed("message", &store, &released);
    assert!(claims.is_empty(), "{claims:?}");
}

fn claims() -> Map<String, Value> {
    serde_json::from_str(include_str!("samples/claims.json")).unwrap()
}

impl RecordingStore {
    /// Creates a store with the result from a sample.
    fn holding(released: &Value) -> Self {
        let key = StoreKey::from_bytes(bytes(&released["key"]).try_into().unwrap());
        let fingerprint = bytes(&released["fingerprint"]).try_into().unwrap();
        let record = Stored::Record(bytes(&released["record"]).into());
        let record = (Fingerprint::from_bytes(fingerprint), record);
        let store = Self::default();
        store.results.lock().unwrap().insert(key, record);
        store
    }
}

fn bytes(hex: &Value) -> Vec<u8> {
    let (digits, _) = hex.as_str().unwrap().as_bytes().as_chunks();
    let byte = |pair: &[u8; 2]| u8::from_str_radix(str::from_utf8(pair).unwrap(), 16).unwrap();
    digits.iter().map(byte).collect()
}

/// Checks the key and the fingerprint of the last claim. With a different key, a request would run
/// again. With a different fingerprint, it would be rejected. The layer may first ask with a newer
/// fingerprint.
fn assert_claimed(name: &str, store: &RecordingStore, released: &Value) {
    let claims = store.claims.lock().unwrap();
    let Some(Entry {
        key, fingerprint, ..
    }) = claims.last()
    else {
        panic!("{name} claimed nothing");
    };
    let seen = [
        exchanges::hex(key.as_bytes()),
        exchanges::hex(fingerprint.as_bytes()),
    ];
    assert_eq!(seen[0], released["key"], "the key of {name}");
    assert_eq!(
        seen[1], released["fingerprint"],
        "the fingerprint of {name}"
    );
}

async fn assert_replays(name: &str, reply: Reply, original: Response<Body>) {
    assert_eq!(reply.headers()["idempotency-replayed"], "true", "{name}");
    assert_eq!(reply.status(), original.status(), "{name}");
    for header in original.headers().keys() {
        let values = |headers: &HeaderMap| -> Vec<_> {
            let values = headers.get_all(header).into_iter();
            let marked = values.map(|value| (value.clone(), value.is_sensitive()));
            marked.collect()
        };
        assert_eq!(
            values(reply.headers()),
            values(original.headers()),
            "{name}"
        );
    }
    let reply = reply.into_body().collect().await.unwrap();
    let original = original.into_body().collect().await.unwrap();
    assert_eq!(reply.trailers(), original.trailers(), "{name}");
    assert_eq!(reply.to_bytes(), original.to_bytes(), "{name}");
}

/// Stores written by users save these texts.
#[test]
fn labels_of_tombstones_are_read() {
    for (label, tombstone) in [
        ("too_large", Tombstone::TooLarge),
        ("streaming", Tombstone::Streaming),
        ("demoted", Tombstone::Demoted),
        ("unrecordable", Tombstone::Unrecordable),
        ("by_handler", Tombstone::ByHandler),
    ] {
        assert_eq!(Tombstone::of_label(label), tombstone);
    }
}
