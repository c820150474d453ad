//! Connections for the tests.

use std::net::SocketAddr;
use std::time::Duration;

use redis::aio::{ConnectionManager, ConnectionManagerConfig};
use redis::io::tcp::TcpSettings;
use redis::{Client, IntoConnectionInfo as _};

/// Returns a connection of the crate `redis`, as a user may pass one. It has no response timeout
/// and keeps reconnecting, so that a busy machine causes no error.
pub(crate) async fn connect(address: SocketAddr) -> ConnectionManager {
    let server = format!("redis://{address}/")
        .into_connection_info()
        .unwrap();
    let server = server.set_tcp_settings(TcpSettings::default().set_nodelay(true));
    let config = ConnectionManagerConfig::new()
        .set_max_delay(Duration::from_millis(500))
        .set_number_of_retries(usize::MAX)
        .set_response_timeout(None);
    let client = Client::open(server).unwrap();
    let connecting = client.get_connection_manager_with_config(config);
    let connected = tokio::time::timeout(Duration::from_secs(60), connecting).await;
    connected.expect("the server runs").unwrap()
}
