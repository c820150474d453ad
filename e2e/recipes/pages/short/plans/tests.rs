use axum::{body::Body, routing::get};
use tower::ServiceExt as _;

use super::*;

async fn admitted(app: &Router, customer: Option<Customer>) -> u32 {
    let mut admitted = 0;
    for _ in 0..2000 {
        let mut request = Request::new(Body::empty());
        if let Some(customer) = customer.clone() {
            request.extensions_mut().insert(customer);
        }
        let response = app.clone().oneshot(request).await.unwrap();
        admitted += u32::from(response.status() == 200);
    }
    admitted
}

fn app(registry: &Registry) -> Router {
    limit_by_plan(Router::new().route("/", get(())), registry).unwrap()
}

#[tokio::test(start_paused = true)]
async fn each_customer_gets_the_limit_of_the_plan() {
    let app = app(&Registry::new());
    let customers = [
        (1, "free", 60),
        (2, "free", 60),
        (3, "pro", 600),
        (4, "old", 60),
    ];
    for (id, plan, limit) in customers {
        assert_eq!(admitted(&app, Some(Customer { id, plan })).await, limit);
    }
    assert_eq!(admitted(&app, None).await, 60);
    assert_eq!(admitted(&app, None).await, 0);
}

#[tokio::test(start_paused = true)]
async fn settings_of_the_page_change_one_plan() {
    let page = include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/limits.md"));
    let (_, section) = page.split_once("# Limits by plan").unwrap();
    let (_, rest) = section.split_once("```toml").unwrap();
    let (settings, _) = rest.split_once("```").unwrap();
    let registry = Registry::new();
    let app = app(&registry);
    let file = concat!(env!("CARGO_TARGET_TMPDIR"), "/plans.toml");
    std::fs::write(file, settings).unwrap();
    registry.load(file).unwrap();
    for (id, plan, limit) in [(1, "free", 60), (2, "pro", 1200)] {
        assert_eq!(admitted(&app, Some(Customer { id, plan })).await, limit);
    }
}

#[tokio::test(start_paused = true)]
async fn burst_of_free_customers_leaves_room_for_paying_ones() {
    let routes = Router::new()
        .route("/", get(()))
        .route("/hangs", get(std::future::pending::<()>));
    let app = limit_by_plan(routes, &Registry::new()).unwrap();
    let app = app.with_state(());
    let call = |path, id, plan| {
        let request = Request::get(path).extension(Customer { id, plan });
        app.clone().oneshot(request.body(Body::empty()).unwrap())
    };
    for id in 0..1100 {
        tokio::spawn(call("/hangs", id, "free"));
    }
    tokio::time::sleep(crate::ms(10)).await;
    assert_eq!(call("/", 2000, "free").await.unwrap().status(), 503);
    assert_eq!(call("/", 2001, "pro").await.unwrap().status(), 200);
}
