//! The Kafka listener: reads request frames and writes responses. One task reads a connection and one writes it;
//! requests are handed to the broker in the order they came, and answers leave in that order whenever they are ready.
//! An invalid request ends only its own connection.

mod local;
mod login;
mod send;
#[cfg(target_os = "linux")]
mod sendfile;
mod transport;

pub use local::LocalListener;

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use andiron_broker::config::{BrokerConfig, Listener};
use andiron_broker::metrics::Authentication;
use andiron_broker::{Admission, ListenerType, Node, Principal, Reply, ResponseFrame, Session};
use andiron_protocol::frame;
use andiron_protocol::messages::ApiKey;
use andiron_security::limits::LOGIN_TIME_MAX;

use crate::limits::{JOIN_WAIT_MAX, READ_STEP_BYTES, REQUESTS_IN_FLIGHT_MAX, RESPONSE_PARTS_AT_ONCE, ROOM_CHECK_MS};
use crate::security::{ListenerSecurity, NodeSecurity};
use crate::status::StatusWatch;
use crate::{clock, descriptors};
use login::Login;
use transport::{Reader, Writer};

/// What every connection of a listener shares.
#[derive(Clone)]
pub struct Context {
    pub node: Arc<Node>,
    status: StatusWatch,
    pub listener: Arc<str>,
    pub listener_type: ListenerType,
    pub security: Arc<ListenerSecurity>,
    pub users: Arc<NodeSecurity>,
    request_bytes_max: usize,
    /// Sizes of a socket's buffers; none leaves it to the system.
    send_buffer_bytes: Option<usize>,
    receive_buffer_bytes: Option<usize>,
    /// `connections.max.idle.ms`; never where it is negative.
    idle_max: Option<Duration>,
    /// Notified when a connection of this listener type closes, so that a waiting one can be admitted.
    connection_closed: Arc<Notify>,
    /// Turns true when the node drains: readers stop, what is answered is still sent.
    draining: watch::Receiver<bool>,
}

/// Starts a task that accepts connections for each socket of the Kafka listeners. Also returns the context of each listener.
pub fn accept_all(
    node: &Arc<Node>,
    users: &Arc<NodeSecurity>,
    endpoints: Vec<(ListenerSecurity, Listener, Vec<std::net::TcpListener>)>,
    status: &StatusWatch,
    draining: &watch::Receiver<bool>,
) -> io::Result<(Vec<Context>, Vec<JoinHandle<()>>)> {
    let config = node.config();
    let (mut contexts, mut accepting) = (Vec::new(), Vec::new());
    let connection_closed = [Arc::new(Notify::new()), Arc::new(Notify::new())];
    for (security, listener, sockets) in endpoints {
        let is_controller = config.is_controller_listener(&listener.name);
        let context = Context {
            node: Arc::clone(node),
            status: status.clone(),
            listener: Arc::from(listener.name.as_str()),
            listener_type: if is_controller { ListenerType::Controller } else { ListenerType::Broker },
            security: Arc::new(security),
            users: Arc::clone(users),
            request_bytes_max: config.socket_request_max_bytes,
            send_buffer_bytes: config.send_buffer_bytes(),
            receive_buffer_bytes: config.receive_buffer_bytes(),
            idle_max: idle_max(config),
            connection_closed: Arc::clone(&connection_closed[usize::from(is_controller)]),
            draining: draining.clone(),
        };
        for socket in sockets {
            let socket = TcpListener::from_std(socket)?;
            accepting.push(tokio::spawn(accept(socket, context.clone())));
        }
        contexts.push(context);
    }
    Ok((contexts, accepting))
}

/// How long a connection may be idle; none for ever.
fn idle_max(config: &BrokerConfig) -> Option<Duration> {
    u64::try_from(config.settings.long("connections.max.idle.ms")).ok().map(Duration::from_millis)
}

/// Accepts connections until the node drains.
async fn accept(listener: TcpListener, context: Context) {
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

    let mut session = Session::new(peer, &context.listener, context.listener_type);
    let serves = context.listener_type == ListenerType::Controller
        || tokio::time::timeout(JOIN_WAIT_MAX, context.status.serves()).await == Ok(true);
    let ended = if serves { serve(stream, &mut session, &context).await } else { CloseReason::NotJoined };

    log_close(ended, peer, &context);
    context.node.disconnected(&session);
    context.connection_closed.notify_waiters();
}

fn log_close(ended: CloseReason, peer: SocketAddr, context: &Context) {
    let listener = &context.listener;
    match ended {
        CloseReason::ByPeer | CloseReason::NotJoined | CloseReason::Draining => {}
        CloseReason::Idle => tracing::debug!(%peer, %listener, "closing an idle connection"),
        CloseReason::Broken(reason) => tracing::warn!(%peer, %listener, "closing the connection: {reason}"),
        CloseReason::Unauthenticated(outcome, reason) => {
            context.node.metrics().record_authentication(listener, outcome);
            tracing::info!(%peer, %listener, "failed authentication: {reason}");
        }
    }
}

async fn serve(stream: TcpStream, session: &mut Session, context: &Context) -> CloseReason {
    let login_deadline = Instant::now() + LOGIN_TIME_MAX;
    match Box::pin(handshake(stream, session, context, login_deadline)).await {
        Ok(halves) => exchange(halves, session, context, login_deadline).await,
        Err(reason) => reason,
    }
}

/// Reads requests and writes responses until the connection ends.
async fn exchange(
    (reader, writer): (Reader, Writer),
    session: &mut Session,
    context: &Context,
    login_deadline: Instant,
) -> CloseReason {
    let (slots, waiting) = mpsc::channel::<Slot>(REQUESTS_IN_FLIGHT_MAX);
    let used = Arc::new(AtomicI64::new(crate::now_ms()));
    let mut writer = tokio::spawn(write(writer, waiting, Arc::clone(&used)));

    let (login, draining) = (Login::new(context), context.draining.clone());
    let requests = Requests { context, session, login, slots, pending_fetch: None, draining };
    let Err(ended) = requests.read(reader, &used, login_deadline).await;

    // What was asked before the end is still answered; the writer ends with the last of it.
    match ended {
        CloseReason::Draining => _ = (&mut writer).await,
        CloseReason::Unauthenticated(..) => _ = tokio::time::timeout(LOGIN_TIME_MAX, &mut writer).await,
        _ => {}
    }
    writer.abort();
    ended
}

async fn handshake(
    stream: TcpStream,
    session: &mut Session,
    context: &Context,
    deadline: Instant,
) -> Result<(Reader, Writer), CloseReason> {
    let (security, mut draining) = (&context.security, context.draining.clone());
    let opened = tokio::select! {
        biased;
        opened = transport::open(stream, security) => opened,
        () = tokio::time::sleep_until(deadline) => return Err(CloseReason::login_timeout()),
        _ = draining.wait_for(|draining| *draining) => return Err(CloseReason::Draining),
    };
    let (reader, writer, user) = opened.map_err(|error| match error.kind() {
        io::ErrorKind::InvalidData => CloseReason::failed_login(format!(
            "SSL handshake failed: {}",
            andiron_security::tls::describe_refusal(&error)
        )),
        _ => CloseReason::ByPeer,
    })?;

    if let Some(user) = user {
        session.principal = Principal::user(&user);
    }
    if security.tls.is_some() && security.sasl.is_none() {
        context.node.metrics().record_authentication(&session.listener, Authentication::Succeeded);
    }
    Ok((reader, writer))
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
    Unauthenticated(Authentication, String),
}

impl CloseReason {
    fn failed_login(reason: String) -> CloseReason {
        CloseReason::Unauthenticated(Authentication::Failed, reason)
    }

    fn login_timeout() -> CloseReason {
        CloseReason::failed_login(format!("no login within {} seconds", LOGIN_TIME_MAX.as_secs()))
    }
}

/// The reading side of a connection.
struct Requests<'a> {
    context: &'a Context,
    session: &'a mut Session,
    login: Option<Login<'a>>,
    slots: mpsc::Sender<Slot>,
    pending_fetch: Option<oneshot::Receiver<()>>,
    draining: watch::Receiver<bool>,
}

impl Requests<'_> {
    async fn read(
        mut self,
        mut reader: Reader,
        used: &AtomicI64,
        login_deadline: Instant,
    ) -> Result<Infallible, CloseReason> {
        let idle_max = self.context.idle_max;
        // The timer is reset only when it fires, so that it costs a busy connection nothing.
        let mut idle = pin!(tokio::time::sleep(idle_max.unwrap_or_default()));
        let mut login_timeout = pin!(tokio::time::sleep_until(login_deadline));
        let mut buffer = BytesMut::new();
        loop {
            while let Some(frame) = self.next_frame(&mut buffer)? {
                self.handle(frame).await?;
            }

            tokio::select! {
                is_open = reader.fill(&mut buffer) => match is_open {
                    true => used.store(crate::now_ms(), Ordering::Relaxed),
                    false => return Err(CloseReason::ByPeer),
                },
                _ = self.slots.closed() => return Err(CloseReason::ByPeer),
                () = &mut login_timeout, if self.login.as_ref().is_some_and(|login| !login.has_user) => {
                    return Err(CloseReason::login_timeout());
                }
                () = &mut idle, if idle_max.is_some() => {
                    let since = u64::try_from(crate::now_ms() - used.load(Ordering::Relaxed)).unwrap_or(0);
                    let left = idle_max.unwrap_or_default().saturating_sub(Duration::from_millis(since));
                    if left.is_zero() {
                        return Err(CloseReason::Idle);
                    }
                    idle.as_mut().reset(Instant::now() + left);
                }
                _ = self.draining.wait_for(|draining| *draining) => return Err(CloseReason::Draining),
            }
        }
    }

    /// Takes a whole frame from the buffer, without its size prefix.
    fn next_frame(&self, buffer: &mut BytesMut) -> Result<Option<Bytes>, CloseReason> {
        let Some(&prefix) = buffer.first_chunk::<4>() else { return Ok(None) };
        let length = self.login.as_ref().and_then(|login| login.frame_length(prefix)).unwrap_or_else(|| {
            frame::length(prefix, self.context.request_bytes_max)
                .map_err(|error| CloseReason::Broken(error.to_string()))
        })?;
        if buffer.len() < 4 + length {
            // Grows by what has come, not by what was promised.
            buffer.reserve((4 + length - buffer.len()).min(READ_STEP_BYTES.max(buffer.len())));
            return Ok(None);
        }
        buffer.advance(4);
        Ok(Some(buffer.split_to(length).freeze()))
    }

    async fn handle(&mut self, frame: Bytes) -> Result<(), CloseReason> {
        let node = &self.context.node;
        let mut reply = tokio::select! {
            biased;
            reply = reserve_reply(&frame, &self.slots, &mut self.pending_fetch) => reply.ok_or(CloseReason::ByPeer)?,
            _ = self.draining.wait_for(|draining| *draining) => return Err(CloseReason::Draining),
        };
        let now = clock::synchronize(node.wall_clock());
        if let Some(login) = &mut self.login {
            let Some(passed) = login.intercept(&frame, reply, self.session, now).await? else { return Ok(()) };
            reply = passed;
        }
        node.handle(self.session, frame, now, reply).map_err(|refused| CloseReason::Broken(refused.to_string()))?;

        let muted = u64::try_from(self.session.muted_until() - crate::now_ms()).unwrap_or(0);
        if muted > 0 {
            // What was asked is answered meanwhile; nothing more is taken.
            tokio::select! {
                () = tokio::time::sleep(Duration::from_millis(muted)) => {}
                _ = self.slots.closed() => return Err(CloseReason::ByPeer),
                _ = self.draining.wait_for(|draining| *draining) => return Err(CloseReason::Draining),
            }
        }
        Ok(())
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
    let is_fetch =
        [ApiKey::Fetch, ApiKey::ShareFetch].iter().any(|key| request.starts_with(&(*key as i16).to_be_bytes()));
    let (unanswered, answered) = is_fetch.then(oneshot::channel).unzip();
    *pending_fetch = answered;
    Some(Reply::new(move |answer| {
        let _ = send.send(answer);
        drop(unanswered);
    }))
}

/// Sends the responses in the order of their requests. Those that are ready together, as after a sync, share a system call.
async fn write(mut writer: Writer, mut waiting: mpsc::Receiver<Slot>, used: Arc<AtomicI64>) {
    let (mut next, mut parts) = (waiting.recv().await, Vec::new());
    while let Some(slot) = next {
        let response = slot.await.unwrap_or(ResponseFrame::Close);
        let is_last = matches!(response, ResponseFrame::Close);
        if let ResponseFrame::Frame(frame) = response {
            parts.extend(frame);
        }

        next = waiting.try_recv().ok();
        let is_next_ready = next.as_ref().is_some_and(|slot| !slot.is_empty());
        if !parts.is_empty() && (is_last || !is_next_ready || parts.len() >= RESPONSE_PARTS_AT_ONCE) {
            if let Err(error) = writer.send(&std::mem::take(&mut parts)).await {
                return tracing::debug!(%error, "cannot send an answer");
            }
            used.store(crate::now_ms(), Ordering::Relaxed);
        }

        if is_last {
            return;
        }
        if next.is_none() {
            next = waiting.recv().await;
        }
    }
    writer.close().await;
}
