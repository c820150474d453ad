use axum::{body::Body, routing::get};
use mainstay::stack::PerKeyLayer;
use tokio::time::Instant;
use tower::ServiceExt as _;

use super::*;

#[tokio::test(start_paused = true)]
async fn each_route_ends_at_its_own_limit() {
    let hangs = get(std::future::pending::<()>);
    let app = Router::new()
        .route("/exports/{id}", hangs.clone())
        .route("/search", hangs.clone())
        .route("/orders", hangs);
    let app = protect(app, CorsLayer::new()).unwrap();
    let seconds_until_504 = async |request: http::request::Builder| {
        let began = Instant::now();
        let request = request.body(Body::empty()).unwrap();
        assert_eq!(app.clone().oneshot(request).await.unwrap().status(), 504);
        began.elapsed().as_secs_f64().round().to_string()
    };
    assert_eq!(seconds_until_504(Request::get("/exports/7")).await, "120");
    assert_eq!(seconds_until_504(Request::get("/search")).await, "1");
    assert_eq!(seconds_until_504(Request::get("/orders")).await, "10");
    let hurried = Request::get("/exports/7").header("x-request-timeout-ms", "9000");
    assert_eq!(seconds_until_504(hurried).await, "120");
}

#[tokio::test(start_paused = true)]
async fn export_gets_its_time_only_with_one_stack() {
    let routes = Router::new().route("/exports/{id}", get(std::future::pending::<()>));
    let seconds_until_504 = async |app: Router| {
        let began = Instant::now();
        let request = Request::get("/exports/7").body(Body::empty()).unwrap();
        assert_eq!(app.oneshot(request).await.unwrap().status(), 504);
        began.elapsed().as_secs()
    };
    let second = Stack::server("second").build().unwrap();
    let two_stacks = protect(routes.clone(), CorsLayer::new())
        .unwrap()
        .layer(second);
    assert_eq!(seconds_until_504(two_stacks).await, 30);

    let plan_of = |_: &Request| "free".to_owned();
    let plans = PerKeyLayer::new("api", plan_of, 1, |plan| {
        Stack::server(plan)
            .timeout(Duration::from_secs(5))
            .map_timeout(|timeout| timeout.limit_by(limit_of))
            .build()
    });
    assert_eq!(seconds_until_504(routes.layer(plans.unwrap())).await, 120);
}
