//! The [recovery tests](mainstay_store_tests::comeback) for PostgreSQL, Redis and etcd, and a test
//! of [a busy pool without a fault](busy_day).

mod busy_day;
mod case;
mod drivers;
mod etcd;
mod etcd_cluster;
mod postgres;
mod redis;
mod redis_cluster;
mod store_uses;
mod tenants;

use mainstay_store_tests::comeback::{self, Report};

use case::{Case, ClusterCase, Engine};

/// The number of scenarios that run at the same time. They mostly wait.
const SIDE_BY_SIDE: usize = 5;

#[test]
fn every_part_comes_back_after_a_fault() {
    comeback::check(SIDE_BY_SIDE, SIDE_BY_SIDE, run);
}

#[test]
fn every_part_comes_back_in_a_cluster() {
    let cases = ClusterCase::ALL.len();
    comeback::check(cases, cases, run_in_cluster);
}

async fn run(seed: u64) -> (String, Report) {
    let Case {
        engine,
        uses,
        scenario,
    } = &Case::draw(seed);
    let report = match engine {
        Engine::Deadpool => postgres::run::<deadpool_postgres::Pool>(scenario, uses).await,
        Engine::Sqlx => postgres::run::<sqlx::PgPool>(scenario, uses).await,
        Engine::Redis => redis::run(scenario).await,
        Engine::Etcd => Box::pin(etcd::run(scenario)).await,
    };
    (format!("{engine:?}, {scenario}"), report)
}

async fn run_in_cluster(seed: u64) -> (String, Report) {
    let (case, scenario) = ClusterCase::draw(seed);
    let report = match case {
        ClusterCase::Etcd(member) => Box::pin(etcd_cluster::run(&scenario, member)).await,
        ClusterCase::Redis(rejected) => Box::pin(redis_cluster::run(&scenario, rejected)).await,
    };
    (format!("{case:?}, {scenario}"), report)
}
