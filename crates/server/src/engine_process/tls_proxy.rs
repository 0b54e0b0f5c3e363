//! Terminates TLS for Spark Connect in the server, so that the private key stays out of the process that runs clients' code.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::io;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_rustls::server::TlsStream;

use crate::SPARK_CONNECT;
use crate::limits::ENGINE_CONNECTIONS_SILENT_MAX;
use crate::ports::PortTls;
use andiron_network::descriptors;

/// Forwards the connections of `listener` to the port `plain`.
pub(super) async fn accept(listener: TcpListener, tls: PortTls, plain: SocketAddr) {
    let handshakes = Arc::new(Semaphore::new(ENGINE_CONNECTIONS_SILENT_MAX));
    let mut connections = JoinSet::new();
    loop {
        let handshake = Arc::clone(&handshakes).acquire_owned().await;
        let (stream, peer, permit) = descriptors::accept(&listener, SPARK_CONNECT, false).await;
        while connections.try_join_next().is_some() {}

        let tls = tls.clone();
        connections.spawn(async move {
            let _ = stream.set_nodelay(true);
            let Some(client) = tls.accept(stream).await else { return };
            drop(handshake);

            if let Err(error) = forward(client, plain).await {
                tracing::debug!(listener = SPARK_CONNECT, %peer, %error, "a connection ended badly");
            }
            drop(permit);
        });
    }
}

/// Ends with either direction, so that a client cannot keep a connection that the engine has closed.
async fn forward(client: TlsStream<TcpStream>, plain: SocketAddr) -> io::Result<()> {
    let _permit = descriptors::for_forwarding().ok_or_else(|| io::Error::other("too many open files"))?;
    let mut engine = TcpStream::connect(plain).await?;
    engine.set_nodelay(true)?;

    let ((mut requests, mut to_client), (mut responses, mut to_engine)) = (io::split(client), engine.split());
    tokio::select! {
        copied = io::copy(&mut requests, &mut to_engine) => copied.map(drop),
        copied = io::copy(&mut responses, &mut to_client) => copied.map(drop),
    }
}
