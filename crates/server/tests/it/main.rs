//! Tests over real sockets: malformed requests, ports in use, shutdown with clients connected.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod hostile;
mod lifecycle;
mod wire;
