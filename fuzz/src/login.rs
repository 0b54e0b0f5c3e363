//! The SASL login of a listener. The first byte of an input chooses a mechanism, whose messages follow, separated by the
//! byte 0xfe; or it chooses whole requests. A message that begins with `{` is sent as a token: a line of header, a line of
//! claims, and the signature.

use std::sync::Arc;

use andiron_protocol::scram;
use andiron_security::jwt::{KeySet, Trust, Validator};
use andiron_security::sasl::{Authenticator, Mechanism, Method, Now, ScramCredential, ScramUsers, Step};
use andiron_security::secret::Secret;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::memory::{Allowance, within};

const NAMES: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "OAUTHBEARER"];
const KEYS: &[u8] = br#"{"keys": [{"kty": "RSA", "kid": "r", "n": "AAEC", "e": "AQAB"}, {"kty": "EC", "crv": "P-256", "x": "AQ", "y": "Ag"}]}"#;

/// `alice`, with a key of which no password is known.
struct Users;

impl ScramUsers for Users {
    fn credential(&self, mechanism: scram::Mechanism, user: &str) -> Option<ScramCredential> {
        self.sample(mechanism).filter(|_| user == "alice")
    }

    fn sample(&self, _: scram::Mechanism) -> Option<ScramCredential> {
        let keys = scram::Keys { stored: vec![1; 32], server: vec![2; 32] };
        Some(ScramCredential { salt: b"salt".to_vec(), iterations: 4_096, keys })
    }

    fn salt_seed(&self) -> Vec<u8> {
        Vec::new()
    }
}

/// Runs one connection.
pub fn login(data: &[u8]) {
    let bytes = (64 << 10) + 256 * data.len();
    within(Allowance { single: bytes, total: 4 * bytes }, || run(data));
}

fn mechanisms() -> [Mechanism; 3] {
    let password = if cfg!(feature = "planted") { "guess" } else { "secret" };
    let keys = Arc::new(KeySet::parse(KEYS).unwrap_or_default().into());
    let trust = Trust::Signed { keys, issuer: None, audiences: Some(vec!["kafka".to_owned()]) };
    let methods = [
        Method::Plain([("alice".to_owned(), Secret::new(password))].into()),
        Method::Scram(scram::Mechanism::Sha256),
        Method::OauthBearer(Validator { subject_claim: "sub".to_owned(), clock_skew_ms: 0, trust }),
    ];
    methods.map(|method| Mechanism { method, session_ms_max: Some(2_000) })
}

fn message(bytes: &[u8]) -> Vec<u8> {
    if !bytes.starts_with(b"{") {
        return bytes.to_vec();
    }
    let parts: Vec<_> = bytes.splitn(3, |byte| *byte == b'\n').map(|part| URL_SAFE_NO_PAD.encode(part)).collect();
    format!("n,,\x01auth=Bearer {}\x01\x01", parts.join(".")).into_bytes()
}

fn run(data: &[u8]) -> Option<()> {
    let (choice, data) = data.split_first()?;
    let name = NAMES.get(usize::from(choice % 4));
    let handshake = name.map(|name| [&[0, 17, 0, 0, 0, 0, 0, 0, 0, 0, 0, name.len() as u8], name.as_bytes()].concat());
    let frames = handshake.into_iter().chain(data.split(|byte| *byte == 0xfe).map(message));

    let mechanisms = mechanisms();
    let mut authenticator = Authenticator::new(&mechanisms, &Users);
    let mut session_end = 0;
    for (now, frame) in (0..).step_by(600).zip(frames.map(bytes::Bytes::from)) {
        let mut step = || authenticator.step(&frame, Now { monotonic: now, since_1970: now });
        match step().and_then(|first| if first == Step::FetchKeys { step() } else { Ok(first) }) {
            Ok(Step::LoggedIn { user, .. }) => {
                assert!(
                    user == "alice" && String::from_utf8_lossy(&frame).contains("\0alice\0secret"),
                    "{user} is logged in"
                );
                session_end = now + 2_000;
            }
            Ok(Step::Pass) => assert!(now < session_end || frame.starts_with(&[0, 18]), "a request without a session"),
            Ok(step) => assert_ne!(step, Step::FetchKeys),
            Err(failure) => {
                assert!(!failure.reason.contains('\n'), "{}", failure.reason);
                break;
            }
        }
    }
    Some(())
}
