//! The server's side of SASL: the states of one connection, from its first frame through re-authentication (KIP-368).

mod oauth;
mod plain;
mod scram;

use std::collections::BTreeMap;

use bytes::Bytes;

use andiron_protocol::ErrorCode;
use andiron_protocol::frame::{self, Header};
use andiron_protocol::kafka::protocol::{Encodable, HeaderVersion, Message as _, Request, StrBytes};
use andiron_protocol::messages::{
    ApiKey, ApiVersionsRequest, ApiVersionsResponse, SaslAuthenticateRequest, SaslAuthenticateResponse,
    SaslHandshakeRequest, SaslHandshakeResponse,
};

use crate::jwt::Validator;
use crate::limits::{LOGGED_NAME_CHARS_MAX, LOGIN_FRAMES_MAX, REAUTHENTICATION_INTERVAL_MS_MIN};
use crate::secret::Secret;

pub use scram::{ScramCredential, ScramUsers};

/// A mechanism that a listener offers.
#[derive(Debug)]
pub struct Mechanism {
    pub method: Method,
    /// `connections.max.reauth.ms`
    pub session_ms_max: Option<i64>,
}

/// How credentials are checked.
#[derive(Debug)]
pub enum Method {
    /// By these passwords of users.
    Plain(BTreeMap<String, Secret>),
    Scram(andiron_protocol::scram::Mechanism),
    OauthBearer(Validator),
}

impl Mechanism {
    fn name(&self) -> &'static str {
        match &self.method {
            Method::Plain(_) => "PLAIN",
            Method::Scram(mechanism) => mechanism.name(),
            Method::OauthBearer(_) => "OAUTHBEARER",
        }
    }
}

/// The time in milliseconds, by both clocks.
#[derive(Debug, Clone, Copy)]
pub struct Now {
    pub monotonic: i64,
    pub since_1970: i64,
}

/// What the caller does with a frame. Responses have their size prefix.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Gives it to the broker.
    Pass,
    Respond(Bytes),
    /// Responds, and takes further requests as this user's.
    LoggedIn {
        user: String,
        response: Bytes,
    },
    /// Fetches the key set of OAUTHBEARER and gives the same frame again.
    FetchKeys,
}

/// The connection is to be closed.
#[derive(Debug, PartialEq, Eq)]
pub struct Failure {
    pub response: Option<Bytes>,
    /// For the log.
    pub reason: String,
    /// The client has sent a request after the end of its session.
    pub has_expired: bool,
}

impl From<String> for Failure {
    fn from(reason: String) -> Self {
        Failure { response: None, reason, has_expired: false }
    }
}

/// What a mechanism makes of a client's message.
enum Progress {
    Challenge(Vec<u8>),
    Done { user: String, message: Vec<u8>, expiry: Option<i64> },
    FetchKeys,
}

/// Why a mechanism refuses a client.
struct Rejection {
    /// For the client. Without one it is told that its credentials are invalid.
    message: Option<String>,
    /// For the log.
    reason: String,
}

impl Rejection {
    fn told(message: &str) -> Rejection {
        Rejection { message: Some(message.to_owned()), reason: message.to_owned() }
    }

    fn malformed() -> Rejection {
        Rejection { message: None, reason: "malformed message".to_owned() }
    }

    fn wrong_password(user: &str) -> Rejection {
        Rejection { message: None, reason: format!("unknown user {} or wrong password", shown(user)) }
    }
}

/// No client acts for another user.
fn check_authorization_id(id: &str, user: &str) -> Result<(), Rejection> {
    if id.is_empty() || id == user {
        return Ok(());
    }
    Err(Rejection::told("Authentication failed: Client requested an authorization id that is different from username"))
}

/// Splits `n,[a=ID],REST` (RFC 5801). There is no channel binding.
fn split_gs2_header(message: &[u8]) -> Option<(&str, &str)> {
    let text = std::str::from_utf8(message).ok().filter(|text| text.is_ascii() && !text.contains('\0'))?;
    match text.strip_prefix("n,")?.split_once(',')? {
        ("", rest) => Some(("", rest)),
        (id, rest) => Some((id.strip_prefix("a=").filter(|id| !id.is_empty())?, rest)),
    }
}

/// Splits `key=value`.
fn split_attribute(text: &str) -> Option<(&str, &str)> {
    let (key, value) = text.split_once('=')?;
    (!key.is_empty() && !value.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphabetic())).then_some((key, value))
}

/// A client's text for one line of the log.
fn shown(name: &str) -> String {
    format!("{:?}", name.chars().take(LOGGED_NAME_CHARS_MAX).collect::<String>())
}

/// The messages between a handshake and its outcome.
struct Exchange<'a> {
    mechanism: &'a Mechanism,
    /// After SaslHandshake 0 messages come without a request around them.
    is_raw: bool,
    scram: Option<scram::Challenge>,
    oauth: oauth::Exchange,
}

struct Login {
    user: String,
    mechanism: &'static str,
    /// By the monotonic clock.
    expiry: Option<i64>,
}

/// Sees every frame of a connection before the broker does. It must not be used after a [`Failure`].
pub struct Authenticator<'a> {
    mechanisms: &'a [Mechanism],
    users: &'a dyn ScramUsers,
    login: Option<Login>,
    exchange: Option<Box<Exchange<'a>>>,
    has_versions: bool,
    /// Frames of the login in progress.
    frames: usize,
    next_reauthentication: i64,
}

impl<'a> Authenticator<'a> {
    pub fn new(mechanisms: &'a [Mechanism], users: &'a dyn ScramUsers) -> Self {
        Self {
            mechanisms,
            users,
            login: None,
            exchange: None,
            has_versions: false,
            frames: 0,
            next_reauthentication: i64::MIN,
        }
    }

    /// Whether the next frame is part of a login.
    pub fn is_logging_in(&self) -> bool {
        self.login.is_none() || self.exchange.is_some()
    }

    /// Whether the next frame has a token of OAUTHBEARER.
    pub fn awaits_token(&self) -> bool {
        self.exchange.as_ref().is_some_and(|exchange| matches!(exchange.mechanism.method, Method::OauthBearer(_)))
    }

    /// Takes a frame without its size prefix.
    pub fn step(&mut self, frame: &Bytes, now: Now) -> Result<Step, Failure> {
        if let (Some(login), None) = (&self.login, &self.exchange) {
            let is_handshake = frame.starts_with(&SaslHandshakeRequest::KEY.to_be_bytes());
            match login.expiry {
                Some(_) if is_handshake && now.monotonic >= self.next_reauthentication => {
                    self.next_reauthentication = now.monotonic + REAUTHENTICATION_INTERVAL_MS_MIN;
                    self.frames = 0;
                }
                Some(expiry) if now.monotonic >= expiry => {
                    let reason = format!("the session of {} has expired", shown(&login.user));
                    return Err(Failure { has_expired: true, ..reason.into() });
                }
                _ => return Ok(Step::Pass),
            }
        }

        self.frames += 1;
        if self.frames > LOGIN_FRAMES_MAX {
            return Err(format!("no login after {LOGIN_FRAMES_MAX} requests").into());
        }
        match self.exchange.take() {
            Some(exchange) => self.authenticate(exchange, frame, now),
            None => self.handshake(frame),
        }
    }

    fn handshake(&mut self, frame: &Bytes) -> Result<Step, Failure> {
        let (header, body) = frame::read(frame.clone()).map_err(|error| error.to_string())?;
        if header.key == ApiVersionsRequest::KEY && !self.has_versions {
            self.has_versions = (0..=ApiVersionsRequest::VERSIONS.max).contains(&header.version);
            return Ok(Step::Pass);
        }
        let request: SaslHandshakeRequest = expect(&header, body, "handshake")?;

        let names = self.mechanisms.iter().map(|mechanism| StrBytes::from_static_str(mechanism.name()));
        let response = SaslHandshakeResponse::default().with_mechanisms(names.collect());
        let Some(mechanism) = self.mechanisms.iter().find(|mechanism| mechanism.name() == &*request.mechanism) else {
            let response = encode(&header, &response.with_error_code(ErrorCode::UnsupportedSaslMechanism.code())).ok();
            let reason = format!("Unsupported SASL mechanism {}", shown(&request.mechanism));
            return Err(Failure { response, ..reason.into() });
        };

        let exchange =
            Exchange { mechanism, is_raw: header.version == 0, scram: None, oauth: oauth::Exchange::default() };
        self.exchange = Some(Box::new(exchange));
        Ok(Step::Respond(encode(&header, &response)?))
    }

    fn authenticate(&mut self, mut exchange: Box<Exchange<'a>>, frame: &Bytes, now: Now) -> Result<Step, Failure> {
        let mechanism = exchange.mechanism;
        if let Some(login) = self.login.as_ref().filter(|login| login.mechanism != mechanism.name()) {
            return Err(
                format!("re-authentication with {} after a login with {}", mechanism.name(), login.mechanism).into()
            );
        }
        let (header, message) = if exchange.is_raw { (None, frame.clone()) } else { unwrap_message(frame)? };
        let respond = |message: Vec<u8>, session_ms: Option<i64>| match &header {
            None => Ok([&(message.len() as u32).to_be_bytes()[..], &message].concat().into()),
            Some(header) => {
                let response = SaslAuthenticateResponse::default().with_auth_bytes(message.into());
                encode(
                    header,
                    &response.with_session_lifetime_ms(session_ms.filter(|_| header.version > 0).unwrap_or(0)),
                )
            }
        };

        let progress = self.evaluate(&mut exchange, &message, now);
        let step = match progress.map_err(|rejection| self.failure(rejection, mechanism, header.as_ref()))? {
            Progress::FetchKeys => Step::FetchKeys,
            Progress::Challenge(message) => Step::Respond(respond(message, None)?),
            Progress::Done { user, message, expiry } => {
                let lifetime = expiry.map(|expiry| expiry.saturating_sub(now.since_1970).max(0));
                let session_ms = lifetime.into_iter().chain(mechanism.session_ms_max).min();
                let expiry = session_ms.map(|ms| now.monotonic.saturating_add(ms));
                self.login = Some(Login { user: user.clone(), mechanism: mechanism.name(), expiry });
                return Ok(Step::LoggedIn { user, response: respond(message, session_ms)? });
            }
        };
        self.exchange = Some(exchange);
        Ok(step)
    }

    fn evaluate(&self, exchange: &mut Exchange<'_>, message: &[u8], now: Now) -> Result<Progress, Rejection> {
        let progress = match &exchange.mechanism.method {
            Method::Plain(passwords) => plain::evaluate(passwords, message),
            Method::Scram(mechanism) => scram::evaluate(&mut exchange.scram, *mechanism, self.users, message),
            Method::OauthBearer(validator) => exchange.oauth.evaluate(validator, message, now.since_1970),
        }?;
        match (&progress, &self.login) {
            (Progress::Done { user, .. }, Some(Login { user: before, .. })) if user != before => Err(Rejection {
                message: Some(format!(
                    "Cannot change principals during re-authentication from User.{before}: User.{user}"
                )),
                reason: format!("re-authentication of {} as {}", shown(before), shown(user)),
            }),
            _ => Ok(progress),
        }
    }

    fn failure(&self, rejection: Rejection, mechanism: &Mechanism, header: Option<&Header>) -> Failure {
        let (again, name) = (if self.login.is_some() { "re-" } else { "" }, mechanism.name());
        let message = rejection.message.unwrap_or_else(|| {
            format!("Authentication failed during {again}authentication due to invalid credentials with SASL mechanism {name}")
        });
        let response = SaslAuthenticateResponse::default()
            .with_error_code(ErrorCode::SaslAuthenticationFailed.code())
            .with_error_message(Some(StrBytes::from_string(message)));
        Failure {
            response: header.and_then(|header| encode(header, &response).ok()),
            ..format!("{name}: {}", rejection.reason).into()
        }
    }
}

/// The message of a SaslAuthenticate request.
fn unwrap_message(frame: &Bytes) -> Result<(Option<Header>, Bytes), Failure> {
    let (header, body) = frame::read(frame.clone()).map_err(|error| error.to_string())?;
    let request: SaslAuthenticateRequest = expect(&header, body, "authentication").map_err(|reason| {
        let code = ErrorCode::IllegalSaslState.code();
        let response = match ApiKey::try_from(header.key) {
            Ok(ApiKey::SaslHandshake) => encode(&header, &SaslHandshakeResponse::default().with_error_code(code)).ok(),
            Ok(ApiKey::ApiVersions) => encode(&header, &ApiVersionsResponse::default().with_error_code(code)).ok(),
            _ => None,
        };
        Failure { response, ..reason.into() }
    })?;
    Ok((Some(header), request.auth_bytes))
}

/// Decodes the one request that may come now. Others are not parsed.
fn expect<R: Request>(header: &Header, body: Bytes, phase: &str) -> Result<R, String> {
    if header.key != R::KEY || !(R::VERSIONS.min..=R::VERSIONS.max).contains(&header.version) {
        let name = ApiKey::try_from(header.key).map_or_else(|()| header.key.to_string(), |key| format!("{key:?}"));
        return Err(format!("Unexpected Kafka request of type {name} during SASL {phase}"));
    }
    frame::decode(header.version, body).map_err(|error| error.to_string())
}

fn encode<A: Encodable + HeaderVersion>(header: &Header, response: &A) -> Result<Bytes, String> {
    frame::encode(header.correlation_id, header.version, response).map_err(|error| error.to_string())
}
