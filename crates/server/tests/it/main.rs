//! Tests over real sockets: malformed requests, ports in use, shutdown with clients connected.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

#[cfg(feature = "spark")]
mod connect;
#[cfg(feature = "spark")]
mod connect_client;
mod hostile;
mod lifecycle;
mod wire;
