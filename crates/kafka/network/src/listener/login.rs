//! Runs the SASL authenticator of a connection.

use bytes::Bytes;

use andiron_broker::metrics::Authentication;
use andiron_broker::{Principal, Reply, ResponseFrame, Session};
use andiron_security::sasl::{Authenticator, Now, Step};

use super::{CloseReason, Context};
use crate::security::SaslListener;

pub(super) struct Login<'a> {
    context: &'a Context,
    listener: &'a SaslListener,
    authenticator: Authenticator<'a>,
    /// Whether the first login has succeeded.
    pub(super) has_user: bool,
}

impl<'a> Login<'a> {
    /// `None` on a listener without SASL.
    pub(super) fn new(context: &'a Context) -> Option<Login<'a>> {
        let listener = context.security.sasl.as_ref()?;
        Some(Login {
            context,
            listener,
            authenticator: Authenticator::new(&listener.mechanisms, &*context.users),
            has_user: false,
        })
    }

    fn failure(&self, reason: String) -> CloseReason {
        let outcome = if self.has_user { Authentication::RenewalFailed } else { Authentication::Failed };
        CloseReason::Unauthenticated(outcome, reason)
    }

    /// The length of the next frame, if it is part of a login. It may be shorter than any request.
    pub(super) fn frame_length(&self, prefix: [u8; 4]) -> Option<Result<usize, CloseReason>> {
        let (length, max) = (u32::from_be_bytes(prefix) as usize, self.listener.frame_bytes_max);
        self.authenticator.is_logging_in().then(|| match prefix {
            _ if length <= max => Ok(length),
            [0x16, 0x03, ..] => Err(self.failure("the client speaks TLS (security.protocol)".to_owned())),
            _ => Err(self.failure(format!("a frame of {length} bytes exceeds sasl.server.max.receive.size={max}"))),
        })
    }

    /// Answers a frame of a login. Returns the reply if the frame is for the broker.
    pub(super) async fn intercept(
        &mut self,
        frame: &Bytes,
        reply: Reply,
        session: &mut Session,
        now: i64,
    ) -> Result<Option<Reply>, CloseReason> {
        let keys = self.listener.keys.as_ref().filter(|_| self.authenticator.awaits_token());
        if let Some(keys) = keys
            && !Box::pin(keys.has_keys()).await
        {
            // A client tries again after a closed connection, and gives up after a refused token.
            return Err(self.failure("the keys of OAUTHBEARER are not available".to_owned()));
        }

        let node = &self.context.node;
        let now = Now { monotonic: now, since_1970: now + node.wall_clock().offset() };
        let response = loop {
            match self.authenticator.step(frame, now) {
                Ok(Step::Pass) => return Ok(Some(reply)),
                Ok(Step::Respond(response)) => break response,
                Ok(Step::FetchKeys) => {
                    if let Some(keys) = keys {
                        Box::pin(keys.fetch()).await;
                    }
                }
                Ok(Step::LoggedIn { user, response }) => {
                    let outcome = if self.has_user { Authentication::Renewed } else { Authentication::Succeeded };
                    node.metrics().record_authentication(&session.listener, outcome);
                    if !std::mem::replace(&mut self.has_user, true) {
                        session.principal = Principal::user(&user);
                    }
                    break response;
                }
                Err(failure) => {
                    tokio::time::sleep(self.context.security.failure_delay).await;
                    reply.send(failure.response.map_or(ResponseFrame::Silent, ResponseFrame::bytes));
                    return Err(match failure.has_expired {
                        true => CloseReason::Unauthenticated(Authentication::Expired, failure.reason),
                        false => self.failure(failure.reason),
                    });
                }
            }
        };
        reply.send(ResponseFrame::bytes(response));
        Ok(None)
    }
}
