//! Logging in and out.

use std::net::SocketAddr;

use andiron_client::Secret;
use hyper::HeaderMap;
use hyper::header::SET_COOKIE;
use serde::Deserialize;

use crate::call::{Call, SparkAccess};
use crate::host::Credentials;
use crate::reply::{Outcome, object};
use crate::sessions::Session;
use crate::{ApiError, Code, Console};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Login {
    user: String,
    password: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SparkLogin {
    token: String,
}

pub(super) fn describe(console: &Console, session: &Session, peer: SocketAddr) -> Outcome {
    object! {
        "version": env!("CARGO_PKG_VERSION"),
        "loginRequired": console.options.needs_login,
        "user": session.credentials.as_ref().map(|credentials| &credentials.user),
        "readOnly": console.options.is_read_only,
        "spark": SparkAccess::of(console, session),
        // A broker that is starting cannot tell. Each request is checked in any case.
        "jobs": SparkAccess::to_jobs(console, session, || {
            console.broker.connect(session.credentials.as_ref(), peer).ok().is_none_or(|access| access.rights.is_unrestricted)
        }),
    }
}

pub(super) async fn log_in(
    console: &Console,
    headers: &HeaderMap,
    peer: SocketAddr,
    Login { user, password }: Login,
) -> Outcome {
    if !console.options.needs_login {
        return Err(ApiError::invalid("this console has no login"));
    }

    let credentials = Some(Credentials { user, password: Secret::new(&password) });
    let call = Call::authenticate(console, Session { credentials, ..Session::default() }, peer).await?;
    tracing::info!(user = call.user(), %peer, "console login");
    replace(console, headers, peer, Some(call.session))
}

pub(super) fn present_token(call: &Call<'_>, headers: &HeaderMap, SparkLogin { token }: SparkLogin) -> Outcome {
    let Some(engine) = call.console.engine.as_ref().filter(|engine| engine.accepts(token.trim())) else {
        tracing::info!(user = call.user(), "console login failed: invalid token of Spark Connect");
        return Err(Code::LoginFailed.with("invalid token of Spark Connect"));
    };
    let session = Session { has_spark_token: true, token_holder: engine.holder(token.trim()), ..call.session.clone() };
    replace(call.console, headers, call.peer, Some(session))
}

pub(super) fn replace(console: &Console, headers: &HeaderMap, peer: SocketAddr, next: Option<Session>) -> Outcome {
    let mut reply = describe(console, &next.clone().unwrap_or_default(), peer)?;
    let cookie = console.sessions.replace(headers, next);
    reply.headers_mut().insert(SET_COOKIE, cookie.parse().map_err(ApiError::unavailable)?);
    Ok(reply)
}
