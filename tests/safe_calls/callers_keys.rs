//! A key that came in with a server's request permits no retry.

use http::Request;
use mainstay::retry::RetryLayer;

use crate::backend::Step::{Hangs, Refuses, Resets, Responds};
use crate::backend::{Backend, Call, READ, Step, WRITE};
use crate::clients::{http_stack, reads};
use crate::ways_in::{
    Caller, Way, client_with_keys, http_client, http_retry, inside_idempotency_layer,
    retried_route, tonic_client, tonic_client_with_keys,
};

const WITH_KEY: [Caller; 2] = [Caller::RemoteWithKey, Caller::RemoteOfBareAxum];

type Server = fn(&Backend) -> Way;

/// Servers that forward the request, or that retry their own handler.
const SERVERS: [Server; 3] = [
    |to| http_client(http_stack(), to),
    |to| retried_route(http_retry(), to).into(),
    |to| inside_idempotency_layer(retried_route(http_retry(), to)).into(),
];

async fn attempts(server: Server, caller: Caller, call: Call, step: Step) -> usize {
    let backend = Backend::new(&[step]);
    server(&backend).called_by(caller).send(call).await;
    backend.attempts().len()
}

/// Asserts the attempts of a write with a caller's key, after each fault that follows its run.
async fn assert_attempts(server: Server, expected: usize) {
    for caller in WITH_KEY {
        for step in [Resets, Hangs, Responds(503)] {
            let attempts = attempts(server, caller, WRITE, step).await;
            assert_eq!(attempts, expected, "{caller:?}, {step:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn callers_key_permits_no_retry() {
    for server in SERVERS {
        assert_attempts(server, 1).await;
    }
    assert_attempts(|to| tonic_client(reads(), to), 1).await;
}

#[tokio::test(start_paused = true)]
async fn write_that_did_not_run_is_still_retried() {
    for server in SERVERS {
        for caller in WITH_KEY {
            assert_eq!(attempts(server, caller, WRITE, Refuses).await, 3);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn read_with_a_callers_key_is_still_retried() {
    for server in SERVERS {
        for caller in WITH_KEY {
            assert_eq!(attempts(server, caller, READ, Resets).await, 3);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn trust_keys_lets_a_callers_key_permit_retries() {
    let gateway: Server = |to| http_client(http_stack().map_retry(RetryLayer::trust_keys), to);
    assert_attempts(gateway, 3).await;
    assert_attempts(|to| retried_route(http_retry().trust_keys(), to).into(), 3).await;

    let caller = Caller::RemoteWithoutKey;
    assert_eq!(attempts(gateway, caller, WRITE, Resets).await, 1);
}

#[tokio::test(start_paused = true)]
async fn client_that_adds_keys_trusts_a_callers_key() {
    for server in [client_with_keys, tonic_client_with_keys] {
        for caller in WITH_KEY {
            assert_eq!(attempts(server, caller, WRITE, Resets).await, 3);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn ignore_keys_takes_precedence_over_trust_keys() {
    let server: Server = |to| retried_route(http_retry().ignore_keys().trust_keys(), to).into();
    assert_attempts(server, 1).await;
}

#[tokio::test(start_paused = true)]
async fn key_of_the_handler_permits_retries() {
    fn with_own_key(mut request: Request<String>) -> Request<String> {
        let key = "own".parse().unwrap();
        request.headers_mut().insert("idempotency-key", key);
        request
    }
    let server: Server = |to| http_client(http_stack(), to).after(with_own_key);
    for caller in [Caller::RemoteWithoutKey, Caller::RemoteWithKey] {
        assert_eq!(attempts(server, caller, WRITE, Resets).await, 3);
    }
}
