use jsonrpsee_core::{client::ClientT, rpc_params};
use jsonrpsee_server::RpcModule;
use mainstay::trace::TraceContext;
use mainstay_frameworks::jsonrpsee::{client, serve};
use tokio::net::TcpListener;

#[tokio::test]
async fn refused_call_is_retried_and_passes_the_servers_stack() {
    let free = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = free.local_addr().unwrap().to_string();
    drop(free);
    let mut methods = RpcModule::new(());
    let has_trace = async |_, _, _| TraceContext::current().is_some();
    methods
        .register_async_method("has_trace", has_trace)
        .unwrap();

    let client = client(&format!("http://{address}")).unwrap();
    // The first attempt begins before the server listens.
    let start_late = async {
        tokio::task::yield_now().await;
        serve(&address, methods).await
    };
    tokio::select! {
        biased;
        reply = client.request::<bool, _>("has_trace", rpc_params![]) => assert!(reply.unwrap()),
        ended = start_late => panic!("{ended:?}"),
    }
}
