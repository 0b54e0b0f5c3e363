//! A connection's login by SASL, and the next one over the same connection before the broker takes the first for expired
//! (KIP-368).

use std::sync::Arc;
use std::time::Duration;

use andiron_backoff::random_u32;
use andiron_http::oauth::TokenError;
use andiron_protocol::error::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use andiron_security::jaas::LoginModule;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::RwLock;
use tokio::time::Instant;

use crate::error::AuthenticationError;
use crate::sasl::Sasl;
use crate::transport::{Connection, PendingResponse, RequestFrame};
use crate::wire::{BrokerConnection, CallError, error_code};

/// The part of a session after which the client logs in again: between these two, so that many clients do not at once.
const RENEWED_AFTER: (f64, f64) = (0.85, 0.95);

/// Who the broker takes this client for.
pub(crate) struct Login {
    sasl: Arc<Sasl>,
    renewed_at: Mutex<Option<Instant>>,
    /// Requests are sent side by side, but none between the messages of a login.
    turn: RwLock<()>,
}

impl Login {
    /// Logs in over a fresh connection.
    pub(crate) async fn new(broker: &BrokerConnection, sasl: Arc<Sasl>) -> Result<Login, CallError> {
        let session = authenticate(broker, &sasl).await?;
        Ok(Login { sasl, renewed_at: Mutex::new(renewal(session)), turn: RwLock::new(()) })
    }

    /// Sends a request, after another login if it is time.
    pub(crate) async fn send(
        &self,
        broker: &BrokerConnection,
        frame: RequestFrame,
    ) -> Result<PendingResponse, CallError> {
        if self.is_due() {
            let _alone = self.turn.write().await;
            // Another request may have been first.
            if self.is_due() {
                let session = authenticate(broker, &self.sasl).await.inspect_err(|_| broker.close())?;
                *self.renewed_at.lock() = renewal(session);
            }
        }
        let _beside_others = self.turn.read().await;
        broker.hand_over(frame).await
    }

    fn is_due(&self) -> bool {
        self.renewed_at.lock().is_some_and(|at| at <= Instant::now())
    }
}

/// The login of a node at other nodes, over connections that the caller opens and keeps.
#[derive(Debug)]
pub struct NodeLogin(Sasl);

impl NodeLogin {
    /// `property` gives the settings `sasl.*`.
    pub fn new(
        mechanism: &str,
        module: LoginModule,
        mut property: impl FnMut(&'static str) -> Option<String>,
    ) -> Result<NodeLogin, String> {
        Sasl::new(mechanism, Ok(module), &mut property).map(NodeLogin)
    }

    /// Logs in over a fresh connection. If the session expires, returns the time until which it can be used.
    pub async fn log_in(&self, connection: Arc<dyn Connection>, timeout: Duration) -> Result<Option<Instant>, String> {
        let session = async {
            authenticate(&BrokerConnection::negotiate(connection, "node", timeout, None).await?, &self.0).await
        };
        session.await.map(renewal).map_err(|error| error.to_string())
    }
}

fn renewal(session: Option<Duration>) -> Option<Instant> {
    let (least, most) = RENEWED_AFTER;
    let part = least + (most - least) * f64::from(random_u32()) / f64::from(u32::MAX);
    session.map(|session| Instant::now() + session.mul_f64(part))
}

/// One exchange of messages; how long the broker then believes this client, if not for good.
async fn authenticate(broker: &BrokerConnection, sasl: &Sasl) -> Result<Option<Duration>, CallError> {
    let (mut message, mut exchange) = sasl.begin().await.map_err(|failure| match failure {
        TokenError::Fatal(reason) => CallError::Authentication(AuthenticationError::Sasl(reason)),
        TokenError::Retriable(reason) => CallError::Protocol(reason),
    })?;
    let mechanism = StrBytes::from_static_str(sasl.mechanism());
    let handshake = broker.call_before_login(&SaslHandshakeRequest::default().with_mechanism(mechanism)).await?;
    let enabled = handshake.mechanisms.iter().map(StrBytes::as_str).collect::<Vec<_>>().join(", ");
    let name = sasl.mechanism();
    match error_code(handshake.error_code) {
        ErrorCode::None => {}
        ErrorCode::UnsupportedSaslMechanism => {
            return Err(AuthenticationError::UnsupportedMechanism(format!(
                "Client SASL mechanism '{name}' not enabled in the server, enabled mechanisms are [{enabled}]"
            ))
            .into());
        }
        ErrorCode::IllegalSaslState => {
            return Err(AuthenticationError::IllegalState(format!(
                "Unexpected handshake request with client mechanism {name}, enabled mechanisms are [{enabled}]"
            ))
            .into());
        }
        code => return Err(CallError::Protocol(format!("SaslHandshake: {code}"))),
    }
    loop {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(Bytes::from(message));
        let answer = broker.call_before_login(&request).await?;
        match error_code(answer.error_code) {
            ErrorCode::None => {}
            code if code.is_retriable() => return Err(CallError::Protocol(format!("SaslAuthenticate: {code}"))),
            code => {
                sasl.refused().await;
                let reason = answer.error_message.map_or_else(|| code.to_string(), |message| message.to_string());
                return Err(AuthenticationError::Sasl(reason).into());
            }
        }
        match exchange.answer(&answer.auth_bytes).map_err(AuthenticationError::Sasl)? {
            Some(next) => message = next,
            None => {
                let session = u64::try_from(answer.session_lifetime_ms).ok().filter(|ms| *ms > 0);
                return Ok(session.map(Duration::from_millis));
            }
        }
    }
}
