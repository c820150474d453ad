//! Users keep their switches and their endpoints through an upgrade. The sample was computed with
//! the reference implementation of XXH3, for the users `user-0` to `user-59`.

use std::io;

use http::{Request, Response};
use mainstay::Ratio;
use mainstay::balance::{Balance, BalanceConfig, Endpoint};
use mainstay::switch::Switch;
use serde_json::Value;
use tower::{ServiceExt as _, service_fn};

fn cases(name: &str) -> Vec<Value> {
    let sample: Value = serde_json::from_str(include_str!("samples/hashes-fa59e563.json")).unwrap();
    sample[name].as_array().unwrap().clone()
}

fn users() -> impl Iterator<Item = String> {
    (0..60).map(|number| format!("user-{number}"))
}

#[test]
fn switch_is_on_for_the_released_users() {
    for case in cases("switches") {
        let share = Ratio::new(case["percent"].as_f64().unwrap() / 100.0).unwrap();
        let switch = Switch::new(case["name"].as_str().unwrap().to_owned(), share);
        let digit = |user| if switch.is_on_for(user) { '1' } else { '0' };
        assert_eq!(users().map(digit).collect::<String>(), case["on"]);
    }
}

#[tokio::test(start_paused = true)]
async fn sticky_key_goes_to_the_released_endpoint() {
    for case in cases("sticky") {
        let weights = case["weights"].as_array().unwrap().iter().enumerate();
        let endpoints = weights.map(|(number, weight)| {
            let respond = move |_: Request<String>| async move {
                Ok::<_, io::Error>(Response::new(number.to_string()))
            };
            Endpoint::new(format!("10.0.0.{number}:8080"), service_fn(respond))
                .weight(weight.as_u64().unwrap().try_into().unwrap())
        });
        let pool = Balance::http("stock", endpoints, BalanceConfig::default()).unwrap();
        let pool = pool.by_key(|request: &Request<String>| Some(request.body().clone()));
        let mut owners = String::new();
        for user in users() {
            let response = pool.clone().oneshot(Request::new(user)).await.unwrap();
            owners += response.body();
        }
        assert_eq!(owners, case["owners"]);
    }
}
