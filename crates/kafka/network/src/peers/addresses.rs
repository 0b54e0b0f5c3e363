//! The addresses of another node. Its name is resolved again in the background, because a connection that was opened while
//! the name led to a third node would otherwise stay in use.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::Instant;

use andiron_broker::Endpoint;

use crate::limits::PEER_RESOLVE_INTERVAL;
use crate::threads::run_blocking;

pub(super) struct Addresses {
    /// None if the host is an IP address.
    name: Option<(Arc<str>, u16)>,
    known: Mutex<Known>,
}

struct Known {
    addresses: Arc<[SocketAddr]>,
    /// When to resolve the name again; none until the lookup that is under way has ended.
    due: Option<Instant>,
}

impl Addresses {
    pub(super) fn new(Endpoint { host, port, .. }: &Endpoint) -> Addresses {
        let fixed = host.parse::<IpAddr>().ok().map(|ip| SocketAddr::new(ip, *port));
        let name = fixed.is_none().then(|| (Arc::clone(host), *port));
        Addresses { name, known: Mutex::new(Known { addresses: fixed.into_iter().collect(), due: None }) }
    }

    /// A failure leaves the known addresses as they are.
    pub(super) async fn resolve(&self) -> io::Result<Arc<[SocketAddr]>> {
        let Some((host, port)) = self.name.clone() else { return Ok(Arc::clone(&self.known.lock().addresses)) };
        let found = run_blocking(move || (&*host, port).to_socket_addrs().map(Iterator::collect)).await;
        let mut known = self.known.lock();
        known.due = Some(Instant::now() + PEER_RESOLVE_INTERVAL);
        known.addresses = found??;
        Ok(Arc::clone(&known.addresses))
    }

    /// The result of the last lookup. Starts another if that is old.
    pub(super) fn current(self: &Arc<Self>, now: Instant) -> Arc<[SocketAddr]> {
        let mut known = self.known.lock();
        if known.due.take_if(|due| *due <= now).is_some() {
            let this = Arc::clone(self);
            tokio::spawn(async move { drop(this.resolve().await) });
        }
        Arc::clone(&known.addresses)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_old_answer_is_used_until_the_lookup_in_the_background_replaces_it() {
        let addresses = Arc::new(Addresses::new(&Endpoint::new("localhost", 1)));
        let right = addresses.resolve().await.unwrap();
        let stale: Arc<[SocketAddr]> = Arc::new(["127.0.0.9:1".parse().unwrap()]);
        addresses.known.lock().addresses = Arc::clone(&stale);

        assert_eq!(addresses.current(Instant::now() + PEER_RESOLVE_INTERVAL), stale);
        while addresses.known.lock().due.is_none() {
            tokio::task::yield_now().await;
        }
        assert_eq!(addresses.current(Instant::now()), right);
    }
}
