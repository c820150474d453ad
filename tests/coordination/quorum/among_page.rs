use axum::{Json, Router, http::StatusCode, routing::post};
use mainstay::coordination::{LeaderElection, LeaseRequest, LeaseResponse};
use tower::{BoxError, ServiceExt};

/// Returns this node's election, and the route on which it votes for the other nodes.
fn join(
    nodes: [&str; 3],
    me: &str,
    folder: &str,
) -> Result<(LeaderElection, Router), BoxError> {
    let client = reqwest::Client::builder().no_proxy().build()?;
    let send = move |node: String, request: LeaseRequest| {
        let call = client.post(format!("http://{node}/lease"));
        let call = call.header("content-type", "application/json");
        async move {
            let response = call.body(serde_json::to_vec(&request)?).send().await?;
            let json = response.error_for_status()?.bytes().await?;
            Ok::<LeaseResponse, BoxError>(serde_json::from_slice(&json)?)
        }
    };
    let (election, acceptor) = LeaderElection::among("billing", nodes, me, folder, send)?;
    let vote = async move |Json(request): Json<LeaseRequest>| {
        let response = acceptor.oneshot(request).await;
        response.map(Json).map_err(|_| StatusCode::SERVICE_UNAVAILABLE)
    };
    Ok((election, Router::new().route("/lease", post(vote))))
}
