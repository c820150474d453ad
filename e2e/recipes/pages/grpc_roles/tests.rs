use tonic::{Code, Request};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use super::routes;

fn request(token: &str) -> Request<HealthCheckRequest> {
    let mut request = Request::new(HealthCheckRequest::default());
    request
        .metadata_mut()
        .insert("authorization", token.parse().unwrap());
    request
}

#[tokio::test(start_paused = true)]
async fn replay_needs_the_token_and_the_role() {
    let mut client = HealthClient::new(routes().unwrap());
    for (token, is_replay) in [
        ("Bearer acme-token", Err(Code::PermissionDenied)),
        ("Bearer acme-admin", Ok(false)),
        ("Bearer acme-admin", Ok(true)),
        ("Bearer acme-token", Err(Code::PermissionDenied)),
        ("", Err(Code::Unauthenticated)),
    ] {
        let mut request = request(token);
        request.metadata_mut().insert("idempotency-key", 7.into());
        let result = client.check(request).await.map_err(|status| status.code());
        let result = result.map(|reply| reply.metadata().contains_key("idempotency-replayed"));
        assert_eq!(result, is_replay, "{token}");
    }
}

#[tokio::test(start_paused = true)]
async fn other_method_needs_no_role() {
    let mut client = HealthClient::new(routes().unwrap());
    client.watch(request("Bearer acme-token")).await.unwrap();
}
