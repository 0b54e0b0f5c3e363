//! PLAIN (RFC 4616).

use std::collections::BTreeMap;

use super::{Progress, Rejection, check_authorization_id};
use crate::secret::Secret;

pub(super) fn evaluate(passwords: &BTreeMap<String, Secret>, message: &[u8]) -> Result<Progress, Rejection> {
    let message = String::from_utf8_lossy(message);
    let tokens: Vec<&str> = message.splitn(4, '\0').collect();
    let (id, user, password) = match tokens[..] {
        [_, "", _] => return Err(Rejection::told("Authentication failed: username not specified")),
        [_, _, ""] => return Err(Rejection::told("Authentication failed: password not specified")),
        [id, user, password] => (id, user, password),
        _ => {
            return Err(Rejection::told(&format!(
                "Invalid SASL/PLAIN response: expected 3 tokens, got {}",
                tokens.len()
            )));
        }
    };

    // An unknown user takes as long: its password, which is not empty, is compared with the empty one.
    if !passwords.get(user).unwrap_or(&Secret::new("")).matches(password) {
        let message = Some("Authentication failed: Invalid username or password".to_owned());
        return Err(Rejection { message, ..Rejection::wrong_password(user) });
    }
    check_authorization_id(id, user)?;
    Ok(Progress::Done { user: user.to_owned(), message: Vec::new(), expiry: None })
}
