//! This binary has only one test, because a fork would copy the locks that other tests hold.

use std::convert::Infallible;
use std::{fs, future, process};

use fork::Fork;
use http::Response;
use kube::Client;
use mainstay_kubernetes::{KubernetesConfig, KubernetesLease};
use tower::service_fn;

#[tokio::test]
async fn forked_process_has_its_own_identity() {
    let no_server = service_fn(|_| future::pending::<Result<Response<String>, Infallible>>());
    let client = Client::new(no_server, "default");
    let identity = || {
        let lease = KubernetesLease::new("job", client.clone(), KubernetesConfig::default());
        lease.unwrap().identity().to_owned()
    };
    let file = tempfile::NamedTempFile::new().unwrap();
    // Seeds the generator, so that the child inherits it.
    mainstay::Rng::thread().bits();
    match fork::fork().unwrap() {
        Fork::Child => process::exit(fs::write(&file, identity()).is_err().into()),
        Fork::Parent(child) => assert_eq!(fork::waitpid(child).unwrap(), 0),
    }
    assert_ne!(identity(), fs::read_to_string(&file).unwrap());
}
