//! Bootstrap servers that cannot be reached.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use andiron_client::{Address, Client, ClientConfig, Connection, MetadataError, Transport, TransportError};

/// Refuses every connection, and resolves only the name `known`.
struct Refusing;

#[async_trait::async_trait]
impl Transport for Refusing {
    async fn connect(&self, address: &Address) -> Result<Arc<dyn Connection>, TransportError> {
        Err(TransportError::Connect { address: address.clone(), reason: "refused".into() })
    }

    async fn resolve(&self, address: &Address) -> Option<SocketAddr> {
        (address.host == "known").then(|| SocketAddr::from(([127, 0, 0, 1], address.port)))
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_bootstrap_server_without_an_address_is_unresolved() {
    for (servers, expected) in [("known:1", None), ("unknown:2,known:1", Some("unknown:2"))] {
        let client = Client::with_transport(ClientConfig::for_bootstrap(servers).unwrap(), Arc::new(Refusing));
        assert_eq!(client.unresolved_bootstrap_server(), None);

        let reached = client.reach(Duration::from_secs(1)).await;
        assert!(matches!(reached, Err(MetadataError::TimedOut { .. })), "{reached:?}");
        assert_eq!(client.unresolved_bootstrap_server().map(|address| address.to_string()).as_deref(), expected);
    }
}
