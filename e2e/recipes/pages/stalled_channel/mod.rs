//! Runs every tonic client of the guide, and each optional layer, on a channel that cannot connect.

mod clients;

use std::io;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use hyper_util::rt::TokioIo;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Endpoint, Server};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tower::{BoxError, service_fn};

use crate::ms;
use clients::{Client, OF_THE_GUIDE, OPTIONAL_LAYERS, Wrap};

/// The size of the channel's buffer. The calls must fill it before a breaker opens.
const BUFFER: usize = 4;
const HOUR: Duration = Duration::from_hours(1);

/// The calls that fill the channel's buffer.
#[derive(Clone, Copy, Debug)]
enum Filler {
    CallsThatTimeOut,
    CallersThatLeave,
    AnotherClient,
}

/// Returns a channel that connects once its switch is on.
fn channel() -> (Channel, watch::Sender<bool>) {
    let (switch, is_up) = watch::channel(false);
    let connect = service_fn(move |_| {
        let mut is_up = is_up.clone();
        async move {
            is_up.wait_for(|is_up| *is_up).await?;
            let (_, health) = tonic_health::server::health_reporter();
            let (near, far) = tokio::io::duplex(64 * 1024);
            let incoming = stream::iter([io::Result::Ok(far)]).chain(stream::pending());
            tokio::spawn(Server::builder().serve_with_incoming(health, incoming));
            Ok::<_, BoxError>(TokioIo::new(near))
        }
    });
    let endpoint = Endpoint::from_static("http://stock").buffer_size(BUFFER);
    (endpoint.connect_with_connector_lazy(connect), switch)
}

/// Returns true if the reply is the server's, and not a fallback's.
async fn is_served(mut client: Client) -> bool {
    let reply = client.check(HealthCheckRequest::default()).await;
    reply.is_ok_and(|reply| reply.get_ref().status() == ServingStatus::Serving)
}

async fn stall_and_recover(wrap: Wrap, filler: Filler) -> Result<(), BoxError> {
    let (channel, switch) = channel();
    let client = wrap(channel.clone())?;
    for _ in 0..2 * BUFFER {
        match filler {
            Filler::CallsThatTimeOut => drop(tokio::spawn(is_served(client.clone()))),
            Filler::CallersThatLeave => _ = timeout(ms(10), is_served(client.clone())).await,
            Filler::AnotherClient => {
                let mut other = HealthClient::new(channel.clone());
                drop(timeout(ms(10), other.check(HealthCheckRequest::default())).await);
            }
        }
    }
    let mut calls = Vec::new();
    for _ in 0..40 {
        calls.push(tokio::spawn(is_served(client.clone())));
        sleep(ms(500)).await;
    }
    sleep(HOUR).await;
    if !calls.iter().all(JoinHandle::is_finished) {
        return Err("calls hang".into());
    }
    for call in calls {
        assert!(!call.await?, "the channel has not stalled");
    }

    switch.send_replace(true);
    for _ in 0..4 * BUFFER {
        if !timeout(HOUR, is_served(client.clone())).await? {
            return Err("a call fails after the stall".into());
        }
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn all_calls_end_and_each_client_recovers() {
    let mut faults = Vec::new();
    for (name, wrap) in OF_THE_GUIDE.iter().chain(OPTIONAL_LAYERS) {
        for filler in [
            Filler::CallsThatTimeOut,
            Filler::CallersThatLeave,
            Filler::AnotherClient,
        ] {
            if let Err(fault) = stall_and_recover(*wrap, filler).await {
                faults.push(format!("{name}, {filler:?}: {fault}"));
            }
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
}
