//! The users of HTTP basic authentication, from a password file of Jetty: `name: password,role,...`.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use md5::{Digest as _, Md5};

/// Why an entry of the password file is refused. The message names neither user nor password: on a malformed line, one may stand
/// in the place of the other.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("entry {number}: {reason}")]
pub struct InvalidEntry {
    number: usize,
    reason: &'static str,
}

/// Users by their names.
pub struct Users(BTreeMap<String, User>);

struct User {
    /// Every password is kept in the form of `MD5:`, so that each comparison takes the same time.
    digest: u128,
    roles: Vec<String>,
}

impl Users {
    /// Takes the file's properties, decoded as ISO 8859-1, in which Jetty reads both the file and the header.
    pub fn parse(entries: Vec<(String, String)>) -> Result<Users, InvalidEntry> {
        let user = |((name, value), number): ((String, String), usize)| {
            let mut fields = value.split(',').map(str::trim_ascii);
            let digest =
                stored_digest(fields.next().unwrap_or_default()).map_err(|reason| InvalidEntry { number, reason })?;
            Ok((name, User { digest, roles: fields.map(str::to_owned).collect() }))
        };
        entries.into_iter().zip(1..).map(user).collect::<Result<_, _>>().map(Users)
    }

    /// Returns the name and roles of the user whose password is in the value of an `Authorization` header.
    pub fn authenticate(&self, authorization: &str) -> Option<(&str, &[String])> {
        let (_, encoded) = authorization.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"))?;
        self.log_in(&BASE64_STANDARD.decode(encoded.trim()).ok()?)
    }

    /// The same for `NAME:PASSWORD`.
    pub fn log_in(&self, credentials: &[u8]) -> Option<(&str, &[String])> {
        let credentials = andiron_text::decode_latin1(credentials);
        let (name, password) = credentials.split_once(':')?;

        let presented = digest(password)?;
        let (name, user) = self.0.get_key_value(name)?;
        (user.digest == presented).then_some((name, &user.roles))
    }

    /// The roles of each user.
    pub fn roles(&self) -> impl Iterator<Item = &[String]> {
        self.0.values().map(|user| &user.roles[..])
    }
}

fn digest(password: &str) -> Option<u128> {
    let bytes: Vec<u8> = password.chars().map(|c| u8::try_from(c).ok()).collect::<Option<_>>()?;
    Some(u128::from_be_bytes(Md5::digest(bytes).into()))
}

fn stored_digest(stored: &str) -> Result<u128, &'static str> {
    let password = match stored.split_once(':') {
        Some(("MD5", hex)) => {
            let digest = u128::from_str_radix(hex, 16).ok().filter(|_| hex.len() == 32);
            return digest.ok_or("expected 32 hexadecimal digits after MD5:");
        }
        Some(("CRYPT" | "MD", _)) => return Err("CRYPT: and MD: are not supported; use plain text, OBF: or MD5:"),
        Some(("OBF", obfuscated)) => deobfuscate(obfuscated).ok_or("invalid text after OBF:")?,
        _ => stored.to_owned(),
    };

    if password.is_empty() {
        return Err("the password is empty");
    }
    digest(&password).ok_or("the password has characters outside ISO 8859-1")
}

/// Each byte is a number of four digits in base 36. After `U`, the byte is its upper half; otherwise the mean of both halves,
/// less 127.
fn deobfuscate(mut text: &str) -> Option<String> {
    let mut bytes = Vec::new();
    while !text.is_empty() {
        let marked = text.strip_prefix('U');
        let (digits, rest) = marked.unwrap_or(text).split_at_checked(4)?;
        let number = u32::from_str_radix(digits, 36).ok()?;

        let (upper, lower) = (number / 256, number % 256);
        let byte = if marked.is_some() { upper } else { upper.midpoint(lower).checked_sub(127)? };
        bytes.push(u8::try_from(byte).ok()?);
        text = rest;
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn users(value: &str) -> Result<Users, InvalidEntry> {
        Users::parse(vec![("bob".to_owned(), value.to_owned())])
    }

    #[test]
    fn passwords_that_jetty_has_encoded_are_accepted() {
        for (stored, password) in [
            ("a:b", &b"a:b"[..]),
            ("OBF:1vfx1v2h1v1r1hl51vv11vu91ho51v2n1v1x1vgx", b"bob-secret"),
            ("MD5:523f2b4bB9288aC7A1CcBcE2Ce8eAaC5", b"bob-secret"),
            ("OBF:U0kgvU0mo3U12nwU11abU12luU0vhj", b"gr\xfc\xdf"),
            ("MD5:55D086900158719a10E96fDa0eD54a3d", b"gr\xfc\xdf"),
        ] {
            let users = users(&format!("{stored} , a,b")).unwrap();
            let login = |user: &[u8], password| {
                let header = format!("basic {}", BASE64_STANDARD.encode([user, b":", password].concat()));
                users.authenticate(&header).map(|(_, roles)| roles.join("+"))
            };
            assert_eq!(login(b"bob", password).as_deref(), Some("a+b"), "{stored}");
            assert_eq!((login(b"bob", &password[1..]), login(b"Bob", password)), (None, None), "{stored}");
        }
    }

    #[test]
    fn malformed_and_unsupported_passwords_are_refused() {
        for stored in ["", ",admin", "OBF:", "OBF:1vf", "OBF:0000", "OBF:zzzz", "OBF:123é", "MD5:52", "CRYPT:ab", "€"]
        {
            assert!(users(stored).is_err(), "{stored}");
        }
    }
}
