//! Keys, leases and a shared limit on one connection to Redis, and their faults.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::TryFutureExt as _;
use mainstay::coordination::{ElectionConfig, LeaderElection, NodeId};
use mainstay::rate::{Rate, RateLayer, Sharing};
use mainstay_redis::{Connection, RedisConfig, RedisConnection, RedisLease, RedisStore};
use mainstay_store_tests::comeback::{self, Fault, Part, Report, SetUp, Situation, until};
use mainstay_store_tests::{Engine, Route};
use tokio::time::sleep;
use tower::{BoxError, Layer as _, ServiceExt as _, service_fn};

use crate::store_uses;

pub(crate) async fn run(scenario: &Situation) -> Report {
    let password = if scenario.has_password { "secret" } else { "" };
    let url = |address| url(address, password);
    // A busy disk would slow the server down. A killed process loses nothing by this.
    let settings = [
        "--requirepass",
        password,
        "--masterauth",
        password,
        "--appendfsync",
        "no",
    ];
    let mut primary = mainstay_store_tests::redis(&settings).await;
    // For a restore, the spare stays empty, like a backup from before the load.
    let spare = mainstay_store_tests::redis(&settings).await;
    let command = async |engine: &Engine, words: &[&str]| {
        let client = redis::Client::open(url(engine.server.address()))?;
        let mut connection = client.get_multiplexed_async_connection().await?;
        redis::cmd(words[0])
            .arg(&words[1..])
            .exec_async(&mut connection)
            .await
    };
    if scenario.fault == Fault::Failover {
        let port = primary.server.address().port().to_string();
        command(&spare, &["REPLICAOF", "127.0.0.1", &port])
            .await
            .unwrap();
    }

    let route = Route::new(primary.server.address(), scenario.distance).await;
    let connection = RedisConnection::open(url(route.address())).await.unwrap();
    let store = RedisStore::new(connection.clone(), RedisConfig::default());
    let configs = [1, 2].map(|node| RedisConfig::default().node(NodeId(node)));
    let key_operations = Arc::default();
    let set_up = SetUp {
        parts: vec![
            store_uses::keys(store.clone(), &key_operations),
            Part::leases(configs.map(|config| election(connection.clone(), config))),
            shared_limit(store, scenario),
        ],
        route: &route,
        key_operations: &key_operations,
        places: None,
    };
    let fault = async {
        comeback::begin(scenario, &mut primary.server, &route);
        sleep(scenario.length).await;
        let is_replaced = matches!(scenario.fault, Fault::Failover | Fault::Restore);
        if is_replaced {
            command(&spare, &["REPLICAOF", "NO", "ONE"]).await.unwrap();
            route.redirect(spare.server.address());
        }
        comeback::end(scenario, &mut primary.server, &route).await;
        let serving = if is_replaced { &spare } else { &primary };
        until(async || command(serving, &["PING"]).await.is_ok()).await;
    };
    set_up.endure(scenario, fault).await
}

pub(crate) fn url(address: SocketAddr, password: &str) -> String {
    match password {
        "" => format!("redis://{address}/"),
        _ => format!("redis://:{password}@{address}/"),
    }
}

pub(crate) fn election(connection: impl Connection, config: RedisConfig) -> LeaderElection {
    let lease = RedisLease::new("job", connection, config).unwrap();
    LeaderElection::new("job", lease, ElectionConfig::default()).unwrap()
}

/// The calls are within the limit, and ten times the share of this process. So they are admitted
/// only while the layer uses its store.
pub(crate) fn shared_limit(store: RedisStore<impl Connection>, scenario: &Situation) -> Part {
    let timeout = Duration::from_millis(50) + 2 * scenario.distance.round_trip;
    let sharing = Sharing::new(store, 100).timeout(timeout);
    let layer = RateLayer::shared("api", Rate::per_second(200), sharing).unwrap();
    let api = layer.layer(service_fn(async |()| Ok::<_, BoxError>(())));
    let part = Part::new("shared limit", move |_| {
        let call = api.clone().oneshot(());
        call.map_err(|error| error.to_string())
    });
    part.watched_every(Duration::from_millis(50))
}
