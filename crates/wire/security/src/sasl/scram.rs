//! The server's side of SCRAM (RFC 5802). An unknown user gets a challenge too, and fails as a wrong password does.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::digest;
use ring::rand::SystemRandom;

use andiron_protocol::scram::{ITERATIONS_DEFAULT, Keys, Mechanism};

use super::{Progress, Rejection, check_authorization_id, split_attribute, split_gs2_header};
use crate::secret::are_equal;

/// The length of nonces and salts that Kafka makes: 130 bits in base 36.
const RANDOM_CHARS: usize = 25;

/// What a cluster stores of a password.
#[derive(Clone)]
pub struct ScramCredential {
    pub salt: Vec<u8>,
    pub iterations: i32,
    pub keys: Keys,
}

/// The SCRAM users of a cluster.
pub trait ScramUsers: Sync {
    fn credential(&self, mechanism: Mechanism, user: &str) -> Option<ScramCredential>;

    /// One credential, the same on all nodes. The challenges of unknown users get its form.
    fn sample(&self, mechanism: Mechanism) -> Option<ScramCredential>;

    /// A value that all nodes share and that a client cannot read before its login. The salts of unknown users follow
    /// from it, so it must not depend on a password.
    fn salt_seed(&self) -> Vec<u8>;
}

/// The state between the client's two messages.
pub(super) struct Challenge {
    user: String,
    keys: Keys,
    nonce: String,
    /// The first message of each side, which both sign.
    transcript: String,
}

pub(super) fn evaluate(
    state: &mut Option<Challenge>,
    mechanism: Mechanism,
    users: &dyn ScramUsers,
    message: &[u8],
) -> Result<Progress, Rejection> {
    if let Some(challenge) = state.take() {
        return challenge.verify(mechanism, message);
    }

    let (id, first) = split_gs2_header(message).ok_or_else(Rejection::malformed)?;
    let (user, client_nonce) = parse_first(first).ok_or_else(Rejection::malformed)?;
    if first.split(',').any(|attribute| attribute.eq_ignore_ascii_case("tokenauth=true")) {
        return Err(Rejection { message: None, reason: "delegation tokens are not supported".to_owned() });
    }
    check_authorization_id(id, &user)?;

    let made_up = made_up_credential(mechanism, users, &user);
    let ScramCredential { salt, iterations, keys } = users.credential(mechanism, &user).unwrap_or(made_up);
    let random = ring::rand::generate::<[u8; 32]>(&SystemRandom::new());
    let random =
        random.map_err(|_| Rejection::told("Authentication failed: the broker has no random numbers"))?.expose();
    let nonce: String =
        client_nonce.chars().chain(random[..RANDOM_CHARS].iter().map(|byte| base36(*byte).into())).collect();

    let reply = format!("r={nonce},s={},i={iterations}", STANDARD.encode(salt));
    *state = Some(Challenge { user, keys, nonce, transcript: format!("{first},{reply}") });
    Ok(Progress::Challenge(reply.into_bytes()))
}

impl Challenge {
    fn verify(self, mechanism: Mechanism, message: &[u8]) -> Result<Progress, Rejection> {
        let (without_proof, nonce, proof) = parse_final(message).ok_or_else(Rejection::malformed)?;
        // librdkafka before 2.6.1 repeats its own part in front.
        if !nonce.ends_with(&self.nonce) {
            return Err(Rejection::malformed());
        }

        let signed = format!("{},{without_proof}", self.transcript);
        let signature = mechanism.sign(&self.keys.stored, signed.as_bytes());
        let client_key: Vec<u8> = proof.iter().zip(&signature).map(|(proof, signature)| proof ^ signature).collect();
        let hash = if mechanism == Mechanism::Sha256 { &digest::SHA256 } else { &digest::SHA512 };
        if proof.len() != signature.len() || !are_equal(digest::digest(hash, &client_key).as_ref(), &self.keys.stored) {
            return Err(Rejection::wrong_password(&self.user));
        }

        let message = format!("v={}", STANDARD.encode(mechanism.sign(&self.keys.server, signed.as_bytes())));
        Ok(Progress::Done { user: self.user, message: message.into_bytes(), expiry: None })
    }
}

/// A credential that no proof matches, because no hash is empty.
fn made_up_credential(mechanism: Mechanism, users: &dyn ScramUsers, user: &str) -> ScramCredential {
    let sample = users.sample(mechanism);
    let mut salt = Mechanism::Sha512.sign(&users.salt_seed(), format!("{},{user}", mechanism.name()).as_bytes());
    salt.truncate(sample.as_ref().map_or(RANDOM_CHARS, |sample| sample.salt.len()));
    if sample.as_ref().is_none_or(|sample| sample.salt.is_ascii()) {
        salt = salt.into_iter().map(base36).collect();
    }
    let iterations = sample.map_or(ITERATIONS_DEFAULT, |sample| sample.iterations);
    ScramCredential { salt, iterations, keys: Keys { stored: Vec::new(), server: Vec::new() } }
}

fn base36(byte: u8) -> u8 {
    b"0123456789abcdefghijklmnopqrstuvwxyz"[usize::from(byte % 36)]
}

/// The user and the nonce of `client-first-message-bare`.
fn parse_first(message: &str) -> Option<(String, &str)> {
    let mut attributes = message.split(',').map(split_attribute).skip(usize::from(message.starts_with("m=")));
    let (("n", name), ("r", nonce)) = (attributes.next()??, attributes.next()??) else { return None };
    let is_escaped = name.split('=').skip(1).all(|rest| rest.starts_with("2C") || rest.starts_with("3D"));
    let is_valid =
        is_escaped && nonce.bytes().all(|byte| byte.is_ascii_graphic()) && attributes.all(|other| other.is_some());
    is_valid.then(|| (name.replace("=2C", ",").replace("=3D", "="), nonce))
}

/// The signed part, the nonce and the proof of `client-final-message`.
fn parse_final(message: &[u8]) -> Option<(&str, &str, Vec<u8>)> {
    let (without_proof, proof) = std::str::from_utf8(message).ok()?.rsplit_once(",p=")?;
    let nonce = without_proof.strip_prefix("c=")?.split(',').nth(1)?.strip_prefix("r=")?;
    Some((without_proof, nonce, STANDARD.decode(proof).ok()?))
}
