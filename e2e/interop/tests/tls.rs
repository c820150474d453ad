//! A balancer with addresses from DNS checks a certificate against the name, not the address.

use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;

use axum::http::{Request, Response};
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo};
use mainstay::balance::{Balance, BalanceConfig, Dns, Endpoint};
use mainstay::grpc::IdempotentMethods;
use mainstay::stack::Stack;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::{self, CryptoProvider};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};
use tonic::transport::{Certificate, ClientTlsConfig};
use tower::{BoxError, ServiceExt, service_fn};

const NAME: &str = "stock.test";

#[expect(
    deprecated,
    reason = "it builds in seconds, and this test needs no post-quantum keys"
)]
fn ring() -> Arc<CryptoProvider> {
    Arc::new(crypto::ring::default_provider())
}

/// An HTTP/2 server with a new certificate. Its responses have the host that the request was for.
struct Replica {
    address: SocketAddr,
    certificate: String,
}

impl Replica {
    async fn start(name: &str) -> Result<Self, BoxError> {
        let arguments = format!(
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -keyout - \
             -subj /CN={name} -addext subjectAltName=DNS:{name} -addext basicConstraints=CA:FALSE"
        );
        let pem = Command::new("openssl")
            .args(arguments.split(' '))
            .output()?
            .stdout;
        let chain = vec![CertificateDer::from_pem_slice(&pem)?];
        let config = ServerConfig::builder_with_provider(ring())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth();
        let mut config = config.with_single_cert(chain, PrivateKeyDer::from_pem_slice(&pem)?)?;
        config.alpn_protocols = vec![b"h2".to_vec()];
        let (tls, listener) = (
            TlsAcceptor::from(Arc::new(config)),
            TcpListener::bind("127.0.0.1:0").await?,
        );
        let address = listener.local_addr()?;
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                if let Ok(stream) = tls.accept(stream).await {
                    let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
                    let respond = hyper::service::service_fn(|request: Request<_>| async move {
                        let head = Response::builder().header("grpc-status", "0");
                        head.header("for", request.uri().host().unwrap())
                            .body(String::new())
                    });
                    tokio::spawn(server.serve_connection(TokioIo::new(stream), respond));
                }
            }
        });
        let certificate = String::from_utf8(pem)?;
        Ok(Self {
            address,
            certificate,
        })
    }
}

/// Returns a balancer's source with two replicas. The client trusts both certificates, but that of
/// the first tier is for another name. `client` gets an address and the certificates.
async fn replicas<S>(
    client: impl Fn(SocketAddr, &str) -> Result<Endpoint<S>, BoxError> + Send + 'static,
) -> Result<Dns<S>, BoxError> {
    let (wrong, right) = (
        Replica::start("other.test").await?,
        Replica::start(NAME).await?,
    );
    let (addresses, trusted) = (
        [wrong.address, right.address],
        wrong.certificate + &right.certificate,
    );
    let dns = Dns::new(format!("{NAME}:443"), move |address| {
        Ok(client(address, &trusted)?.tier((address == addresses[1]).into()))
    });
    Ok(dns.resolver(move |_| std::future::ready(Ok(addresses.to_vec()))))
}

/// Returns the calls and the failures of each endpoint, sorted.
fn results<S, K, F, X>(pool: &Balance<S, K, F, X>) -> Vec<(u64, u64)> {
    let all = pool.handle().snapshot().into_iter();
    let mut results: Vec<_> = all.map(|it| (it.calls(), it.failures())).collect();
    results.sort_unstable();
    results
}

#[tokio::test]
async fn hyper_checks_the_name_at_each_address() -> Result<(), BoxError> {
    // An address in the URL is the mistake that this guards against: no certificate has it.
    for has_name in [true, false] {
        let dns = replicas(move |address, trusted| {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(
                CertificateDer::pem_slice_iter(trusted.as_bytes()).flatten(),
            );
            let tls = ClientConfig::builder_with_provider(ring())
                .with_safe_default_protocol_versions()?
                .with_root_certificates(roots)
                .with_no_client_auth();
            let fixed = service_fn(move |_| {
                std::future::ready(Ok::<_, BoxError>(std::iter::once(address)))
            });
            let mut tcp = HttpConnector::new_with_resolver(fixed);
            tcp.enforce_http(false);
            let https = HttpsConnectorBuilder::new()
                .with_tls_config(tls)
                .https_only();
            let client = Client::builder(TokioExecutor::new())
                .build(https.enable_http2().wrap_connector(tcp));
            let host = if has_name {
                NAME.to_owned()
            } else {
                address.ip().to_string()
            };
            Ok(Endpoint::url(format!("https://{host}:{}", address.port()))?.via(client))
        });
        let pool = Balance::http("stock", dns.await?, BalanceConfig::default())?;
        let client = Stack::client("stock")
            .retry(2)
            .build()?
            .service(pool.clone());
        let result = client.oneshot(Request::new(String::new())).await;
        if has_name {
            assert_eq!(result?.headers()["for"], NAME);
            assert_eq!(results(&pool), [(1, 0), (1, 1)]);
        } else {
            let error = format!("{:?}", result.err());
            assert!(error.contains("NotValidForName"), "{error}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn tonic_checks_the_name_at_each_address() -> Result<(), BoxError> {
    let dns = replicas(|address, trusted| {
        let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(trusted));
        let channel = tonic::transport::Endpoint::from_shared(format!("https://{address}"))?
            .origin(format!("https://{NAME}").parse()?)
            .tls_config(tls.domain_name(NAME))?;
        Ok(Endpoint::new(NAME, channel.connect_lazy()))
    });
    let pool = Balance::grpc("stock", dns.await?, BalanceConfig::default())?;
    let stack = Stack::tonic_client("stock", IdempotentMethods::new(["/shop.Stock/Get"])?);
    let request = Request::post("/shop.Stock/Get").body(tonic::body::Body::empty())?;
    let response = stack.build()?.service(pool.clone()).oneshot(request).await;
    assert_eq!(response.unwrap().headers()["for"], NAME);
    assert_eq!(results(&pool), [(1, 0), (1, 1)]);
    Ok(())
}
