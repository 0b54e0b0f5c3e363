//! The readiness notification of a systemd service with `Type=notify`.

use std::os::unix::net::UnixDatagram;

/// Lets `systemctl start` return. Does nothing outside such a service.
pub(super) fn notify_ready() {
    let Some(path) = std::env::var_os("NOTIFY_SOCKET") else { return };
    if let Err(error) = UnixDatagram::unbound().and_then(|socket| socket.send_to(b"READY=1", path)) {
        tracing::warn!(%error, "cannot notify systemd of the start");
    }
}
