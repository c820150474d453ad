//! A service that records its calls, and the layers.

use std::fmt;
use std::sync::{Arc, Mutex};

use mainstay::deadline::{
    DeadlineClientConfig, DeadlineClientLayer, DeadlineServerConfig, DeadlineServerLayer, Format,
};
use mainstay::test_util::{Failed, Probe, Stepper, Token, Watch};
use mainstay::{Deadline, Error, error};
use test_support::Message;
use tower::{Service, ServiceBuilder, ServiceExt};

/// One call of the innermost service.
#[derive(Clone, Debug)]
pub(crate) struct Seen {
    pub(crate) message: Message,
    pub(crate) current: Option<Deadline>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct CallLog(Arc<Mutex<Vec<Seen>>>);

impl CallLog {
    pub(crate) fn write(&self, message: &Message) {
        let seen = Seen {
            message: message.clone(),
            current: Deadline::current(),
        };
        self.0.lock().unwrap().push(seen);
    }

    pub(crate) fn all(&self) -> Vec<Seen> {
        self.0.lock().unwrap().clone()
    }

    pub(crate) fn last(&self) -> Seen {
        self.all().pop().expect("the service was called")
    }
}

/// Returns a probe that records its calls.
pub(crate) fn recording_probe() -> (
    impl Service<Message, Response = Token, Error = Error<Failed>, Future: Send> + Clone + Send,
    Watch,
    CallLog,
) {
    let probe = Probe::<Message>::default();
    let (watch, log) = (probe.watch(), CallLog::default());
    let recorder = log.clone();
    let service = ServiceBuilder::new()
        .map_request(move |message: Message| {
            recorder.write(&message);
            message
        })
        .layer(error::layer())
        .service(probe);
    (service, watch, log)
}

pub(crate) fn server(config: DeadlineServerConfig) -> DeadlineServerLayer {
    DeadlineServerLayer::new("api", config).expect("the settings are valid")
}

pub(crate) fn client(config: DeadlineClientConfig) -> DeadlineClientLayer {
    DeadlineClientLayer::new("db", config).expect("the settings are valid")
}

pub(crate) fn millis(value: impl fmt::Display) -> Message {
    Message::default().with(Format::MILLIS.field().name(), value.to_string())
}

pub(crate) fn grpc(value: &str) -> Message {
    Message::default().with(Format::GRPC_TIMEOUT.field().name(), value)
}

/// Panics if the call would hang.
pub(crate) async fn call<S, T, E>(service: &S, message: Message) -> Result<T, E>
where
    S: Service<Message, Response = T, Error = E> + Clone,
{
    Stepper::new(service.clone().oneshot(message))
        .finish()
        .await
}
