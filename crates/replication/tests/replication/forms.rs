//! The wire formats. The samples of a released version never change.

use std::assert_matches;

use mainstay::Rng;
use mainstay_replication::clock::{HybridStamp, LamportStamp, VectorStamp};
use mainstay_replication::replica::{
    Ask, MAX_MESSAGE_BYTES, Node, ReplicaRequest, ReplicaResponse, Reply,
};
use tower::ServiceExt as _;

use crate::fixtures::{Cluster, assert_fails, empty, request};

const STAMPS: &str = include_str!("samples/stamps-1.json");
/// Requests with their responses. The hash was computed with the package `xxhash` for Python.
const MESSAGES: &str = include_str!("samples/messages-1.jsonl");

type Stamps = (LamportStamp, HybridStamp, VectorStamp);
type Exchange = (ReplicaRequest, ReplicaResponse);

#[test]
fn stamps_of_version_1_are_read_and_written() {
    let stamps: Stamps = serde_json::from_str(STAMPS).unwrap();
    assert_eq!(stamps.0.number(), 42);
    assert_eq!(stamps.1.number(), (1_766_707_200_000 << 16) + 3);
    assert_eq!((stamps.2.get("berlin"), stamps.2.get("rome")), (3, 0));
    assert_eq!(serde_json::to_string(&stamps).unwrap(), STAMPS.trim());
    assert_eq!("vector1-a=0".parse(), Ok(VectorStamp::default()));
}

#[test]
fn malformed_stamps_are_rejected() {
    let long = "9".repeat(1_000_000);
    for number in [
        "",
        "-1",
        "+1",
        "1.0",
        "1 2",
        "9223372036854775808",
        "٣",
        &long,
    ] {
        assert!(
            format!("lamport1-{number}")
                .parse::<LamportStamp>()
                .is_err()
        );
        assert!(
            format!("hybrid1-{number}-0")
                .parse::<HybridStamp>()
                .is_err()
        );
        assert!(
            format!("vector1-a={number}")
                .parse::<VectorStamp>()
                .is_err()
        );
    }
    for text in [
        "hybrid2-1-1",
        "lamport1-1",
        "hybrid1-1-65536",
        "hybrid1-140737488355328-0",
    ] {
        assert_fails(text.parse::<HybridStamp>(), "expected `hybrid1-`");
    }
    for list in [
        "a=1,a=2",
        "a=0,a=1",
        "=1",
        "a",
        ",",
        "a\n=1",
        &format!("{long}=1"),
    ] {
        assert!(format!("vector1-{list}").parse::<VectorStamp>().is_err());
    }
}

#[tokio::test]
async fn messages_of_version_1_get_the_same_responses() {
    let replica = empty(0);
    for line in MESSAGES.lines() {
        let (request, _): Exchange = serde_json::from_str(line).unwrap();
        let mut response = replica.clone().oneshot(request.clone()).await.unwrap();
        response.incarnation = 0;
        assert_eq!(serde_json::to_string(&(request, response)).unwrap(), line);
    }
}

#[tokio::test]
async fn invalid_messages_name_their_fault() {
    let large = "A".repeat(87_384);
    let changes = [
        (r#""version":1"#, r#""version":2"#, "version is 2"),
        (r#","value":"NDI=""#, "", "missing field `value`"),
        (r#""to":0"#, r#""to":0,"more":1"#, "unknown field `more`"),
        ("NDI=", &large, "value is 65538 bytes long"),
        ("NDI=", "!", "value is not base64"),
        ("\"7-", "\"-", "tag is malformed"),
        ("limit", "", "key is 0 bytes long"),
        ("flags", "a/b", "register is \"a/b\""),
        ("2 of", "\\n", "layout is malformed"),
        (
            r#""hashes":[0,32768]"#,
            r#""hashes":[1,8]"#,
            "node is [1, 8]",
        ),
        (
            r#""hashes":[0,32768]"#,
            r#""hashes":[0,0]"#,
            "node is [0, 0]",
        ),
    ];
    for (from, to, message) in changes {
        let line = MESSAGES.lines().find(|line| line.contains(from)).unwrap();
        let sent = async {
            let (request, _): Exchange = serde_json::from_str(&line.replacen(from, to, 1))?;
            Ok::<_, tower::BoxError>(empty(0).oneshot(request).await?)
        };
        assert_fails(sent.await, message);
    }
}

#[tokio::test]
async fn corrupted_messages_never_panic() {
    let (rng, replica, mut handled) = (Rng::seeded(3), empty(0), 0);
    for line in MESSAGES.lines().cycle().take(5000) {
        let mut bytes = line.as_bytes().to_vec();
        let at = usize::try_from(rng.bits() % bytes.len() as u64).unwrap();
        bytes[at] = b"0189-,\"[f"[(rng.bits() % 9) as usize];
        if let Ok((request, _)) = serde_json::from_slice::<Exchange>(&bytes) {
            handled += usize::from(replica.clone().oneshot(request).await.is_ok());
        }
    }
    assert!(handled > 100, "{handled}");
}

#[tokio::test]
async fn largest_page_fits_the_limit_for_messages() {
    let cluster = Cluster::new();
    for key in 0..300 {
        // JSON needs six bytes for each of these characters.
        cluster
            .put(0, &format!("{key:\u{1}>256}"), 1 << 57, "")
            .await;
    }
    let replica = cluster.link(0).replica.clone();
    let response = replica
        .oneshot(request(0, Ask::Tags(Node::ROOT, None)))
        .await
        .unwrap();
    assert_matches!(&response.reply, Reply::Tags(page) if page.len() == 256);
    assert!(serde_json::to_vec(&response).unwrap().len() <= MAX_MESSAGE_BYTES);
}
