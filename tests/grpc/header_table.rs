//! The headers that differ in each call stay out of the header table of HTTP/2.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http::{HeaderMap, Request};
use mainstay::grpc::IdempotentMethods;
use mainstay::stack::Stack;
use test_support::SECOND;
use test_support::connection::connection;
use test_support::tonic_fixtures::{Kit, KitClient, one};
use tonic::body::Body;
use tonic::transport::Server;
use tonic::{Code, Status};
use tower::ServiceExt as _;

const GET: &str = "/kit.Kit/Get";

#[tokio::test(start_paused = true)]
async fn unique_headers_are_sensitive_and_arrive_unchanged() {
    let [sent, received] = [(); 2].map(|()| Arc::new(Mutex::new(Vec::<HeaderMap>::new())));
    let record = Arc::clone(&received);
    let kit = Kit::new(move |_, request| {
        let mut received = record.lock().unwrap();
        received.push(request.metadata().clone().into_headers());
        let is_first = received.len() == 1;
        async move {
            if is_first {
                return Err(Status::new(Code::Unavailable, "retry"));
            }
            Ok(one("done"))
        }
    });
    let (channel, incoming) = connection();
    let router = Server::builder().add_service(kit);
    tokio::spawn(router.serve_with_incoming(incoming));
    let record = Arc::clone(&sent);
    let channel = channel.map_request(move |request: Request<Body>| {
        record.lock().unwrap().push(request.headers().clone());
        request
    });
    let stack = Stack::tonic_client("kit", IdempotentMethods::new([GET]).unwrap());
    let stack = stack.trace().deadline(SECOND).build().unwrap();
    let mut client = KitClient::new(stack.boxed(channel));
    client.unary(GET, Bytes::new()).await.unwrap();

    let (sent, received) = (sent.lock().unwrap(), received.lock().unwrap());
    assert_eq!((sent.len(), received.len()), (2, 2));
    for (sent, received) in sent.iter().zip(&*received) {
        let sensitive = sent.iter().filter(|(_, value)| value.is_sensitive());
        let mut names: Vec<_> = sensitive.map(|(name, _)| name.as_str()).collect();
        names.sort_unstable();
        assert_eq!(names, ["grpc-timeout", "traceparent"]);
        assert!(names.iter().all(|name| sent[*name] == received[*name]));
    }
}
