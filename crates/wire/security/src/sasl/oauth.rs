//! OAUTHBEARER (RFC 7628).

use super::{Progress, Rejection, split_attribute, split_gs2_header};
use crate::jwt::{TokenError, Validator};

const SEPARATOR: char = '\u{1}';

#[derive(Default)]
pub(super) struct Exchange {
    /// A client is told of an invalid token in a challenge, and fails when it acknowledges that.
    rejection: Option<Rejection>,
    has_fetched_keys: bool,
}

impl Exchange {
    pub(super) fn evaluate(&mut self, validator: &Validator, message: &[u8], now: i64) -> Result<Progress, Rejection> {
        if let Some(rejection) = self.rejection.take().filter(|_| message == [SEPARATOR as u8]) {
            return Err(rejection);
        }

        let (id, token) = parse(message).ok_or_else(Rejection::malformed)?;
        match validator.validate(token, now) {
            Ok((user, _)) if !id.is_empty() && id != user => Err(Rejection {
                message: Some(format!(
                    "Authentication failed: Client requested an authorization id ({id}) that is different from the token's principal name ({user})"
                )),
                reason: "the authorization id is not the token's user".to_owned(),
            }),
            Ok((user, expiry)) => Ok(Progress::Done { user, message: Vec::new(), expiry: Some(expiry) }),
            Err(TokenError::UnknownKey) if !std::mem::replace(&mut self.has_fetched_keys, true) => {
                Ok(Progress::FetchKeys)
            }
            Err(error) => {
                let status = match &error {
                    TokenError::Scope(scopes) => format!(r#"{{"status":"insufficient_scope", "scope":"{scopes}"}}"#),
                    _ => r#"{"status":"invalid_token"}"#.to_owned(),
                };
                self.rejection = Some(Rejection { message: Some(status.clone()), reason: error.to_string() });
                Ok(Progress::Challenge(status.into_bytes()))
            }
        }
    }
}

/// The authorization id and the token. Extensions are ignored.
fn parse(message: &[u8]) -> Option<(&str, &str)> {
    let (id, rest) = split_gs2_header(message)?;
    let mut auth = None;
    for pair in rest.strip_prefix(SEPARATOR)?.strip_suffix("\u{1}\u{1}")?.split(SEPARATOR) {
        if let ("auth", value) = split_attribute(pair)? {
            auth = Some(value);
        }
    }

    let (scheme, token) = auth?.split_once(' ')?;
    let token = token.trim_start_matches(' ');
    let is_token =
        !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_~+/.=".contains(&byte));
    (scheme.eq_ignore_ascii_case("bearer") && is_token).then_some((id, token))
}
