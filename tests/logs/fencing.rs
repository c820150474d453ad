//! The line of a fencing layer whose token store fails.

use std::error::Error as _;
use std::io;

use mainstay::coordination::{
    FencingGate, FencingLayer, FencingToken, StoreError, TokenRecord, TokenStore,
};
use mainstay::{Name, StackError as _};
use test_support::Events;
use tower::{Layer as _, ServiceExt as _};

use crate::fixtures::{get, lines, name, work};

const NOT_WRITTEN: &str = "could not be recorded: the token store could not be read or written";

#[derive(Debug)]
struct Failing(StoreError);

impl TokenStore for Failing {
    fn load(&self) -> Option<TokenRecord> {
        None
    }

    fn record(&self, _: TokenRecord) -> Result<(), StoreError> {
        Err(self.0.clone())
    }
}

/// Returns the layer's line, after a check that the caller gets the whole error.
async fn line_of(name: Name, error: StoreError) -> String {
    let events = Events::capture();
    let whole_error = format!("{error:?}");
    let layer = FencingLayer::new(name, FencingGate::durable(Failing(error)));
    let mut request = get();
    FencingToken::FIRST.write(&mut request);
    let error = layer.layer(work()).oneshot(request).await.unwrap_err();
    let source = error.rejection().unwrap().source().unwrap();
    assert_eq!(format!("{source:?}"), whole_error);
    let mut lines = lines(&events);
    assert_eq!(lines.len(), 1, "{lines:#?}");
    lines.remove(0)
}

#[tokio::test]
async fn texts_of_a_token_store_are_left_out() {
    const ROW: &str = "Key (email)=(ann@example.com) already exists";
    let denied = io::Error::new(io::ErrorKind::PermissionDenied, "password=hunter2");
    let nested = io::Error::other(StoreError::from(io::Error::other(ROW)));
    let other = format!("{NOT_WRITTEN}: an I/O error: {}", io::ErrorKind::Other);
    for (error, end) in [
        (io::Error::other(ROW).into(), other.clone()),
        (nested.into(), other),
        (
            denied.into(),
            format!("{NOT_WRITTEN}: an I/O error: permission denied"),
        ),
        (
            StoreError::Corrupt(ROW),
            "could not be recorded: the token store is damaged".to_owned(),
        ),
    ] {
        let line = line_of(name(), error).await;
        assert!(line.ends_with(&end), "{line}");
    }
}

#[tokio::test]
async fn errors_of_a_token_file_are_quoted() {
    let full_disk = || io::Error::from_raw_os_error(28);
    // A filter for secrets would remove the text after this name.
    let line = line_of("api-token".into(), full_disk().into()).await;
    let end = format!("{NOT_WRITTEN}: {}", full_disk());
    assert!(line.ends_with(&end), "{line}");

    let line = line_of(name(), StoreError::Failed).await;
    assert!(line.ends_with("open the store again"), "{line}");
}
