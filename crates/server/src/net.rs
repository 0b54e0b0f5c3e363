//! The Kafka listener: reads request frames and writes responses. One task reads a connection and one writes it;
//! requests are handed to the broker in the order they came, and answers leave in that order whenever they are ready.
//! Whatever a stranger sends, only that stranger's connection ends.

mod listen;
mod send;
#[cfg(target_os = "linux")]
mod sendfile;

pub(crate) use listen::{ListenerSockets, bind};

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::Interest;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc, oneshot, watch};

use andiron_broker::{Admission, ListenerType, Node, Reply, ResponseFrame, Session};
use andiron_protocol::frame;
use andiron_protocol::messages::ApiKey;

use crate::limits::{JOIN_WAIT_MAX, READ_STEP_BYTES, REQUESTS_IN_FLIGHT_MAX, ROOM_CHECK_MS};
use crate::status::StatusWatch;
use crate::{clock, descriptors};

/// What every connection of a listener shares.
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) node: Arc<Node>,
    pub(crate) status: StatusWatch,
    pub(crate) listener: Arc<str>,
    pub(crate) listener_type: ListenerType,
    pub(crate) request_bytes_max: usize,
    /// Sizes of a socket's buffers; none leaves it to the system.
    pub(crate) send_buffer_bytes: Option<usize>,
    pub(crate) receive_buffer_bytes: Option<usize>,
    /// `connections.max.idle.ms`; never where it is negative.
    pub(crate) idle_max: Option<Duration>,
    /// Notified when a connection of this listener type closes, so that a waiting one can be admitted.
    pub(crate) connection_closed: Arc<Notify>,
    /// Turns true when the node drains: readers stop, what is answered is still sent.
    pub(crate) draining: watch::Receiver<bool>,
}

/// Accepts connections until the node drains.
pub(crate) async fn accept(listener: TcpListener, context: Context) {
    let mut draining = context.draining.clone();
    let is_internal = context.listener_type == ListenerType::Controller
        || context.node.config().protected_listener().as_deref() == Some(&*context.listener);
    loop {
        let next = async {
            let (stream, peer, permit) = descriptors::accept(&listener, &context.listener, is_internal).await;
            (stream, peer, permit, admit(peer, &context).await)
        };
        let (stream, peer, permit, close_after) = tokio::select! {
            next = next => next,
            _ = draining.wait_for(|draining| *draining) => return,
        };

        let context = context.clone();
        tokio::spawn(async move {
            match close_after {
                None => connection(stream, peer, context).await,
                Some(after) => close_later(stream, after, context.draining).await,
            }
            drop(permit);
        });
    }
}

/// Waits until there is room for another connection; or says that it is to be closed, and after how long.
async fn admit(peer: SocketAddr, context: &Context) -> Option<Duration> {
    let ip = peer.ip().to_canonical();
    let (node, listener) = (&context.node, &context.listener);
    let wait = u64::try_from(node.arrives(context.listener_type, listener, crate::now_ms())).unwrap_or(0);
    if wait > 0 {
        tokio::time::sleep(Duration::from_millis(wait)).await;
    }
    loop {
        let connection_closed = context.connection_closed.notified();
        tokio::pin!(connection_closed);
        // Register before checking the limit, so that a connection that closes in between is not missed.
        connection_closed.as_mut().enable();
        match node.admit(context.listener_type, listener, ip, crate::now_ms()) {
            Admission::Admitted => return None,
            Admission::Refused { after_ms, reason } => {
                tracing::info!(%listener, "{reason}");
                return Some(Duration::from_millis(after_ms));
            }
            Admission::Full => {
                tracing::debug!(%listener, %peer, "connection limit reached; accept paused");
                let look_again = tokio::time::sleep(Duration::from_millis(ROOM_CHECK_MS));
                tokio::select! { () = connection_closed => {}, () = look_again => {} }
            }
        }
    }
}

/// Delays closing a connection from an address that exceeds its connection rate.
async fn close_later(stream: TcpStream, after: Duration, mut draining: watch::Receiver<bool>) {
    tokio::select! {
        () = tokio::time::sleep(after) => {}
        _ = draining.wait_for(|draining| *draining) => {}
    }
    drop(stream);
}

type Slot = oneshot::Receiver<ResponseFrame>;

async fn connection(stream: TcpStream, peer: SocketAddr, context: Context) {
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%peer, %error, "cannot turn off Nagle's algorithm");
    }
    if let Err(error) = size_buffers(&stream, &context) {
        tracing::debug!(%peer, %error, "cannot size the socket's buffers");
    }
    let stream = Arc::new(stream);
    let (slots, waiting) = mpsc::channel::<Slot>(REQUESTS_IN_FLIGHT_MAX);
    let used = Arc::new(AtomicI64::new(crate::now_ms()));
    let writer = tokio::spawn(write(Arc::clone(&stream), waiting, Arc::clone(&used)));
    let session = Session::new(peer, &context.listener, context.listener_type);
    let serves = context.listener_type == ListenerType::Controller
        || tokio::time::timeout(JOIN_WAIT_MAX, context.status.serves()).await == Ok(true);
    let ended = if serves { read(&stream, &session, &context, &slots, &used).await } else { CloseReason::NotJoined };
    drop(slots);
    match ended {
        // What was asked before the end is still answered; the writer ends with the last of it.
        CloseReason::Draining => {
            let _ = writer.await;
        }
        CloseReason::ByPeer | CloseReason::NotJoined => writer.abort(),
        CloseReason::Idle => {
            tracing::debug!(%peer, listener = %context.listener, "closing an idle connection");
            writer.abort();
        }
        CloseReason::Broken(reason) => {
            tracing::warn!(%peer, listener = %context.listener, "closing the connection: {reason}");
            writer.abort();
        }
    }
    context.node.disconnected(&session);
    context.connection_closed.notify_waiters();
}

fn size_buffers(stream: &TcpStream, context: &Context) -> rustix::io::Result<()> {
    if let Some(bytes) = context.send_buffer_bytes {
        rustix::net::sockopt::set_socket_send_buffer_size(stream, bytes)?;
    }
    if let Some(bytes) = context.receive_buffer_bytes {
        rustix::net::sockopt::set_socket_recv_buffer_size(stream, bytes)?;
    }
    Ok(())
}

enum CloseReason {
    ByPeer,
    NotJoined,
    Idle,
    Draining,
    Broken(String),
}

async fn read(
    stream: &TcpStream,
    session: &Session,
    context: &Context,
    slots: &mpsc::Sender<Slot>,
    used: &AtomicI64,
) -> CloseReason {
    let mut draining = context.draining.clone();
    // The timer is reset only when it fires, so that it costs a busy connection nothing.
    let idle = tokio::time::sleep(context.idle_max.unwrap_or_default());
    tokio::pin!(idle);
    let mut buffer = BytesMut::new();
    let mut pending_fetch = None;
    loop {
        while let Some(prefix) = buffer.first_chunk::<4>() {
            let length = match frame::length(*prefix, context.request_bytes_max) {
                Ok(length) => length,
                Err(error) => return CloseReason::Broken(error.to_string()),
            };
            if buffer.len() < 4 + length {
                // Grows by what has come, not by what was promised.
                buffer.reserve((4 + length - buffer.len()).min(READ_STEP_BYTES.max(buffer.len())));
                break;
            }
            let mut whole = buffer.split_to(4 + length).freeze();
            let _ = whole.split_to(4);
            let reply = tokio::select! {
                biased;
                reply = reserve_reply(&whole, slots, &mut pending_fetch) => reply,
                _ = draining.wait_for(|draining| *draining) => return CloseReason::Draining,
            };
            let Some(reply) = reply else { return CloseReason::ByPeer };
            let now = clock::synchronize(context.node.wall_clock());
            if let Err(refused) = context.node.handle(session, whole, now, reply) {
                return CloseReason::Broken(refused.to_string());
            }
            let muted = u64::try_from(session.muted_until() - crate::now_ms()).unwrap_or(0);
            if muted > 0 {
                // What was asked is answered meanwhile; nothing more is taken.
                tokio::select! {
                    () = tokio::time::sleep(Duration::from_millis(muted)) => {}
                    _ = slots.closed() => return CloseReason::ByPeer,
                    _ = draining.wait_for(|draining| *draining) => return CloseReason::Draining,
                }
            }
        }
        if buffer.is_empty() {
            // An idle connection holds no buffer.
            buffer = BytesMut::new();
        }
        tokio::select! {
            ready = stream.ready(Interest::READABLE) => if ready.is_err() { return CloseReason::ByPeer },
            _ = slots.closed() => return CloseReason::ByPeer,
            () = &mut idle, if context.idle_max.is_some() => {
                let since = u64::try_from(crate::now_ms() - used.load(Ordering::Relaxed)).unwrap_or(0);
                let left = context.idle_max.unwrap_or_default().saturating_sub(Duration::from_millis(since));
                if left.is_zero() {
                    return CloseReason::Idle;
                }
                idle.as_mut().reset(tokio::time::Instant::now() + left);
                continue;
            }
            _ = draining.wait_for(|draining| *draining) => return CloseReason::Draining,
        }
        if buffer.capacity() == buffer.len() {
            buffer.reserve(READ_STEP_BYTES);
        }
        match stream.try_read_buf(&mut buffer) {
            Ok(0) => return CloseReason::ByPeer,
            Ok(_) => used.store(crate::now_ms(), Ordering::Relaxed),
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
            Err(_) => return CloseReason::ByPeer,
        }
    }
}

/// Reserves the place of a request's response; `None` if the writer has ended. A request that follows a Fetch first waits
/// for its response, as in Apache Kafka, so that a delayed Fetch does not see the effects of later requests.
async fn reserve_reply(
    request: &[u8],
    slots: &mpsc::Sender<Slot>,
    pending_fetch: &mut Option<oneshot::Receiver<()>>,
) -> Option<Reply> {
    if let Some(answered) = pending_fetch.take() {
        let _ = answered.await;
    }
    let (send, slot) = oneshot::channel();
    slots.send(slot).await.ok()?;
    let is_fetch = request.starts_with(&(ApiKey::Fetch as i16).to_be_bytes());
    let (unanswered, answered) = is_fetch.then(oneshot::channel).unzip();
    *pending_fetch = answered;
    Some(Reply::new(move |answer| {
        let _ = send.send(answer);
        drop(unanswered);
    }))
}

/// Sends the answers in the order of their requests.
async fn write(stream: Arc<TcpStream>, mut waiting: mpsc::Receiver<Slot>, used: Arc<AtomicI64>) {
    while let Some(slot) = waiting.recv().await {
        match slot.await {
            Ok(ResponseFrame::Frame(parts)) => {
                if let Err(error) = send::parts(&stream, parts).await {
                    tracing::debug!(%error, "cannot send an answer");
                    return;
                }
                used.store(crate::now_ms(), Ordering::Relaxed);
            }
            Ok(ResponseFrame::Silent) => {}
            Ok(ResponseFrame::Close) | Err(_) => return,
        }
    }
}
