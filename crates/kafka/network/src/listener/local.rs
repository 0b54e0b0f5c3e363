//! Connections to a Kafka listener from within this process. They log in and are authorized like those over TCP, but have
//! no TLS, count against no limit of connections, and state the address of the client for which they are made.

use std::net::SocketAddr;

use tokio::io::DuplexStream;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use andiron_broker::Session;
use andiron_security::limits::LOGIN_TIME_MAX;

use super::transport::{Reader, Writer};
use super::{Context, exchange, log_close};
use crate::limits::COPY_STEP_BYTES;

/// Holds neither the node nor its signal to drain, so it does not delay a shutdown.
#[derive(Clone)]
pub struct LocalListener(mpsc::Sender<(DuplexStream, SocketAddr)>);

impl LocalListener {
    /// The task accepts connections until the node drains.
    pub fn open(context: Context) -> (LocalListener, JoinHandle<()>) {
        let (sender, mut connections) = mpsc::channel(1);
        let accept = async move {
            let mut draining = context.draining.clone();
            loop {
                tokio::select! {
                    Some((stream, peer)) = connections.recv() => tokio::spawn(serve(stream, peer, context.clone())),
                    _ = draining.wait_for(|draining| *draining) => return,
                };
            }
        };
        (LocalListener(sender), tokio::spawn(accept))
    }

    /// The stream is closed if the node drains.
    pub async fn connect(&self, peer: SocketAddr) -> DuplexStream {
        let (client, server) = tokio::io::duplex(COPY_STEP_BYTES);
        let _ = self.0.send((server, peer)).await;
        client
    }
}

async fn serve(stream: DuplexStream, peer: SocketAddr, context: Context) {
    let mut session = Session::new(peer, &context.listener, context.listener_type);
    let (reader, writer) = tokio::io::split(stream);
    let halves = (Reader::Local(reader), Writer::Local(writer));
    log_close(exchange(halves, &mut session, &context, Instant::now() + LOGIN_TIME_MAX).await, peer, &context);
}
