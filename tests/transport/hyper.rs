//! hyper's connections, without a pool.

use std::io::{Read, Write};
use std::net;
use std::pin::Pin;
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex};

use futures::{FutureExt, poll};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use mainstay::{Executed, Failure, Outcome, transport};
use tokio::net::TcpStream;

use crate::fixtures::{Upload, get};
use crate::server::{frame, serve, serve_http2, wait_for_delivery};

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Stores the tasks that hyper spawns, so that a test decides when they are polled.
#[derive(Clone, Default)]
struct Tasks(Arc<Mutex<Vec<Task>>>);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Tasks {
    fn execute(&self, task: F) {
        self.0.lock().unwrap().push(Box::pin(task));
    }
}

impl Tasks {
    /// Polls the sockets, then each task once.
    async fn poll_all(&self) {
        tokio::task::yield_now().await;
        let tasks = std::mem::take(&mut *self.0.lock().unwrap());
        for mut task in tasks {
            if poll!(&mut task).is_pending() {
                self.0.lock().unwrap().push(task);
            }
        }
    }
}

fn address(url: &str) -> String {
    let address = url.trim_start_matches("http://");
    address.trim_end_matches('/').to_owned()
}

/// A server that allows one request at a time. It responds to the first request after a signal. It
/// runs the second one, and names it as the last one in a graceful `GOAWAY`.
fn run_two_requests(
    stream: &mut net::TcpStream,
    may_respond: &Receiver<()>,
    has_run: &Sender<()>,
) -> std::io::Result<()> {
    const ONE_STREAM: &[u8] = &[0, 3, 0, 0, 0, 1];
    const LAST_IS_THREE: &[u8] = &[0, 0, 0, 3, 0, 0, 0, 0];
    stream.read_exact(&mut [0; 24])?;
    stream.write_all(&frame(4, 0, 0, ONE_STREAM))?;
    loop {
        let mut head = [0; 9];
        stream.read_exact(&mut head)?;
        let [a, b, c, kind, flags, id @ ..] = head;
        let length = u32::from_be_bytes([0, a, b, c]) as usize;
        stream.read_exact(&mut vec![0; length])?;
        match (kind, flags, u32::from_be_bytes(id)) {
            (4, 0, _) => stream.write_all(&frame(4, 1, 0, &[]))?,
            (1, _, 1) => {
                may_respond.recv().unwrap();
                stream.write_all(&frame(1, 5, 1, b"\x88"))?;
            }
            (1, _, 3) => {
                stream.write_all(&frame(7, 0, 0, LAST_IS_THREE))?;
                has_run.send(()).unwrap();
            }
            _ => {}
        }
    }
}

#[tokio::test]
async fn request_that_cannot_be_written_is_ignored() {
    let address = address(&serve_http2([]));
    let io = TokioIo::new(TcpStream::connect(address).await.unwrap());
    let handshake = http2::handshake::<_, _, Upload>(TokioExecutor::new(), io);
    let (mut client, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    let mut request = get("/orders/7");
    *request.version_mut() = http::Version::HTTP_2;
    let error = client.send_request(request).await.unwrap_err();
    assert_eq!(transport::outcome(&error), Outcome::Ignored, "{error:?}");
}

#[tokio::test]
async fn cancelled_request_may_have_run() {
    let (allow_response, may_respond) = mpsc::channel();
    let (ran, has_run) = mpsc::channel();
    let server = Mutex::new((may_respond, ran));
    let url = serve(move |mut stream| {
        let server = server.lock().unwrap();
        // An error means that the connection has ended.
        let _ = run_two_requests(&mut stream, &server.0, &server.1);
    });
    let io = TokioIo::new(TcpStream::connect(address(&url)).await.unwrap());
    let tasks = Tasks::default();
    let handshake = http2::handshake::<_, _, Upload>(tasks.clone(), io);
    let (mut client, requests) = handshake.await.unwrap();
    let mut requests = Box::pin(requests);
    while requests.current_max_send_streams() != 1 {
        assert!(poll!(&mut requests).is_pending());
        tasks.poll_all().await;
    }

    let mut first = Box::pin(client.send_request(get(&url)).fuse());
    let mut second = Box::pin(client.send_request(get(&url)));
    assert!(poll!(&mut first).is_pending() && poll!(&mut second).is_pending());
    // The first request gets its own task when it is sent. The second one then waits for its
    // stream.
    while tasks.0.lock().unwrap().len() < 2 {
        assert!(poll!(&mut requests).is_pending());
        tasks.poll_all().await;
    }
    allow_response.send(()).unwrap();
    // On a busy runtime, the task of the requests may wait while the connection's task continues.
    while has_run.try_recv().is_err() {
        tasks.poll_all().await;
        let _ = poll!(&mut first);
    }
    wait_for_delivery();
    // The `GOAWAY` has arrived. One of these polls reads it.
    for _ in 0..10 {
        tasks.poll_all().await;
    }
    assert!(poll!(&mut requests).is_ready());

    let error = second.await.unwrap_err();
    assert!(error.is_canceled(), "{error:?}");
    let expected = Failure::transient().with_counted(false);
    assert_eq!(expected.was_executed(), Executed::Unknown);
    assert_eq!(transport::outcome(&error), Outcome::Failure(expected));
}
