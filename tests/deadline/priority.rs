//! The priority of a call, from service to service.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use mainstay::deadline::{DeadlineClientConfig, DeadlineServerConfig};
use mainstay::{Error, Priority, error};
use test_support::Message;
use tower::{Layer as _, Service, ServiceBuilder};

use crate::fixtures::{call, client, server};

const FIELD: &str = "x-request-priority";

/// The priorities in a handler: of the task, attached to the request, and in the field.
type Seen = (Option<Priority>, Option<Priority>, Option<String>);

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<Seen>>>);

impl Log {
    fn handler(
        &self,
    ) -> impl Service<Message, Response = (), Error = Error<Infallible>, Future: Send> + Clone + Send
    {
        let log = Arc::clone(&self.0);
        let handler = tower::service_fn(move |message: Message| {
            let log = Arc::clone(&log);
            async move {
                tokio::task::yield_now().await;
                let fields = message.fields();
                let field = fields.iter().find(|(name, _)| *name == FIELD);
                let field = field.map(|(_, value)| (*value).to_owned());
                let attached = message.attached().copied();
                log.lock()
                    .unwrap()
                    .push((Priority::current(), attached, field));
                Ok::<_, Infallible>(())
            }
        });
        ServiceBuilder::new().layer(error::layer()).service(handler)
    }

    fn last(&self) -> Seen {
        let seen = self.0.lock().unwrap().pop();
        seen.expect("the handler was called")
    }
}

fn with(value: &str) -> Message {
    Message::default().with(FIELD, value)
}

#[tokio::test(start_paused = true)]
async fn server_reads_the_priority_only_if_it_trusts_callers() {
    let log = Log::default();
    let closed = server(DeadlineServerConfig::default()).layer(log.handler());
    let open = server(DeadlineServerConfig::default().trust_priority(true));
    let unattached = open.clone().attach(false).layer(log.handler());
    let open = open.layer(log.handler());

    call(&closed, with("critical")).await.unwrap();
    assert_eq!(log.last(), (None, None, None));

    let critical = Some(Priority::Critical);
    call(&open, with("critical")).await.unwrap();
    assert_eq!(log.last(), (critical, critical, Some("critical".into())));
    call(&unattached, with("critical")).await.unwrap();
    assert_eq!(log.last(), (critical, None, Some("critical".into())));

    let normal = Some(Priority::Normal);
    call(&open, with("urgent")).await.unwrap();
    assert_eq!(log.last(), (normal, normal, Some("urgent".into())));
    call(&open, with("critical").with(FIELD, "critical"))
        .await
        .unwrap();
    assert_eq!(log.last().0, normal, "two values");
    call(&open, Message::default()).await.unwrap();
    assert_eq!(log.last(), (None, None, None));
}

#[tokio::test(start_paused = true)]
async fn client_replaces_the_priority_of_a_forwarded_request() {
    let log = Log::default();
    let quiet = client(DeadlineClientConfig::default()).layer(log.handler());
    let sends = client(DeadlineClientConfig::default().send_priority(true)).layer(log.handler());

    call(&quiet, with("low")).await.unwrap();
    assert_eq!(log.last().2.as_deref(), Some("low"), "off by default");

    call(&sends, with("critical")).await.unwrap();
    assert_eq!(log.last().2, None);
    Priority::Low
        .scope(call(&sends, with("critical")))
        .await
        .unwrap();
    assert_eq!(log.last().2.as_deref(), Some("low"));
    let mut attached = Message::default();
    mainstay::context::Carrier::attach(&mut attached, Priority::Background);
    Priority::Low.scope(call(&sends, attached)).await.unwrap();
    assert_eq!(log.last().2.as_deref(), Some("background"));
}

#[tokio::test(start_paused = true)]
async fn priority_travels_through_a_service_in_between() {
    let log = Log::default();
    let next = client(DeadlineClientConfig::default().send_priority(true)).layer(log.handler());
    let forward = tower::service_fn(move |_: Message| {
        let next = next.clone();
        async move { call(&next, Message::default()).await }
    });
    let middle = server(DeadlineServerConfig::default().trust_priority(true)).layer(forward);
    call(&middle, with("critical")).await.unwrap();
    assert_eq!(log.last().2.as_deref(), Some("critical"));
    call(&middle, Message::default()).await.unwrap();
    assert_eq!(log.last().2, None);
}

#[tokio::test(start_paused = true)]
async fn gateway_does_not_forward_an_untrusted_priority() {
    let log = Log::default();
    for sends in [false, true] {
        let next = client(DeadlineClientConfig::default().send_priority(sends));
        let gateway = server(DeadlineServerConfig::default()).layer(next.layer(log.handler()));
        for claim in [with("critical"), with("low").with(FIELD, "critical")] {
            call(&gateway, claim).await.unwrap();
            assert_eq!(log.last(), (None, None, None));
        }
    }
}
