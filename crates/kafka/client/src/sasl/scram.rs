//! SCRAM (RFC 5802) as Kafka has it: without channel binding, passwords as they are.

use std::num::NonZeroU32;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::{digest, hmac, pbkdf2};

use crate::limits::SCRAM_ITERATIONS_MAX;
use crate::secret::Secret;

/// RFC 7677 and Kafka ask for no fewer.
const ITERATIONS_MIN: u32 = 4096;
/// `n,,` in base 64: no channel binding.
const HEADER: &str = "biws";

/// The hash of the mechanism.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hash {
    Sha256,
    Sha512,
}

impl Hash {
    pub(super) fn mechanism(self) -> &'static str {
        match self {
            Hash::Sha256 => "SCRAM-SHA-256",
            Hash::Sha512 => "SCRAM-SHA-512",
        }
    }

    fn key(self, key: &[u8]) -> hmac::Key {
        let algorithm = match self {
            Hash::Sha256 => hmac::HMAC_SHA256,
            Hash::Sha512 => hmac::HMAC_SHA512,
        };
        hmac::Key::new(algorithm, key)
    }

    fn sign(self, key: &[u8], text: &[u8]) -> hmac::Tag {
        hmac::sign(&self.key(key), text)
    }
}

/// One exchange with a broker.
pub(crate) struct Exchange {
    hash: Hash,
    password: Secret,
    nonce: String,
    /// The first message without its header.
    first: String,
    /// With this key the broker must sign this text in the end, to prove that it knows the password too.
    proof: Option<(hmac::Key, String)>,
}

impl Exchange {
    /// Begins an exchange. With `token` the user is a delegation token.
    pub(super) fn new(hash: Hash, user: &str, password: Secret, token: bool, nonce: String) -> Exchange {
        let user = user.replace('=', "=3D").replace(',', "=2C");
        let extensions = if token { ",tokenauth=true" } else { "" };
        let first = format!("n={user},r={nonce}{extensions}");
        Exchange { hash, password, nonce, first, proof: None }
    }

    pub(super) fn first_message(&self) -> Vec<u8> {
        format!("n,,{}", self.first).into_bytes()
    }

    /// The answer to the broker's message; `None` once it has proved itself.
    pub(super) fn answer(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, String> {
        let message = std::str::from_utf8(message).map_err(|_| "Invalid SCRAM message format".to_owned())?;
        match self.proof.take() {
            None => self.final_message(message).map(Some),
            Some((key, signed)) => {
                let mechanism = self.hash.mechanism();
                if let Some(error) = field(message, "e") {
                    return Err(format!("Sasl authentication using {mechanism} failed with error: {error}"));
                }
                let signature = field(message, "v").and_then(|v| STANDARD.decode(v).ok()).unwrap_or_default();
                hmac::verify(&key, signed.as_bytes(), &signature)
                    .map(|()| None)
                    .map_err(|_| "Invalid server signature in server final message".to_owned())
            }
        }
    }

    fn final_message(&mut self, message: &str) -> Result<Vec<u8>, String> {
        let invalid = || "Invalid SCRAM server first message format".to_owned();
        let nonce = field(message, "r").ok_or_else(invalid)?;
        let salt = field(message, "s").and_then(|salt| STANDARD.decode(salt).ok()).ok_or_else(invalid)?;
        let iterations: u32 = field(message, "i").and_then(|i| i.parse().ok()).ok_or_else(invalid)?;
        if !nonce.starts_with(&self.nonce) {
            return Err("Invalid server nonce: does not start with client nonce".to_owned());
        }
        let mechanism = self.hash.mechanism();
        if iterations < ITERATIONS_MIN {
            return Err(format!(
                "Requested iterations {iterations} is less than the minimum {ITERATIONS_MIN} for {mechanism}"
            ));
        }
        let iterations = NonZeroU32::new(iterations).filter(|i| i.get() <= SCRAM_ITERATIONS_MAX).ok_or_else(|| {
            format!("Requested iterations {iterations} is more than the maximum {SCRAM_ITERATIONS_MAX} for {mechanism}")
        })?;
        let (derivation, digest, length) = match self.hash {
            Hash::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, &digest::SHA256, 32),
            Hash::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, &digest::SHA512, 64),
        };
        let mut salted = vec![0; length];
        pbkdf2::derive(derivation, iterations, &salt, self.password.expose().as_bytes(), &mut salted);
        let without_proof = format!("c={HEADER},r={nonce}");
        let signed = format!("{},{message},{without_proof}", self.first);
        let client_key = self.hash.sign(&salted, b"Client Key");
        let stored_key = digest::digest(digest, client_key.as_ref());
        let signature = self.hash.sign(stored_key.as_ref(), signed.as_bytes());
        let proof: Vec<u8> = client_key.as_ref().iter().zip(signature.as_ref()).map(|(key, sign)| key ^ sign).collect();
        let server_key = self.hash.sign(&salted, b"Server Key");
        self.proof = Some((self.hash.key(server_key.as_ref()), signed));
        Ok(format!("{without_proof},p={}", STANDARD.encode(proof)).into_bytes())
    }
}

fn field<'a>(message: &'a str, name: &str) -> Option<&'a str> {
    message.split(',').find_map(|part| part.strip_prefix(name)?.strip_prefix('='))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn exchange() -> Exchange {
        Exchange::new(Hash::Sha256, "user", Secret::new("pencil"), false, "rOprNGfwEbeRWgbNEkqO".to_owned())
    }

    /// The example of RFC 7677.
    #[test]
    fn the_messages_are_those_of_the_standard() {
        let mut exchange = exchange();
        assert_eq!(exchange.first_message(), b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let server = b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
        let answer = exchange.answer(server).unwrap().unwrap();
        let expected = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        assert_eq!(String::from_utf8(answer).unwrap(), expected);
        assert_eq!(exchange.answer(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=").unwrap(), None);
    }

    #[test]
    fn a_broker_that_does_not_know_the_password_is_refused() {
        let mut exchange = exchange();
        exchange.answer(b"r=rOprNGfwEbeRWgbNEkqOx,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096").unwrap();
        assert_eq!(exchange.answer(b"v=AAAA").unwrap_err(), "Invalid server signature in server final message");
        for (message, error) in [
            ("r=other,s=AAAA,i=4096", "Invalid server nonce: does not start with client nonce"),
            (
                "r=rOprNGfwEbeRWgbNEkqO1,s=AAAA,i=1",
                "Requested iterations 1 is less than the minimum 4096 for SCRAM-SHA-256",
            ),
            ("r=rOprNGfwEbeRWgbNEkqO1,s=AAAA,i=4000000000", "is more than the maximum"),
            ("e=other-error", "Invalid SCRAM server first message format"),
        ] {
            assert!(super::tests::exchange().answer(message.as_bytes()).unwrap_err().contains(error), "{message}");
        }
    }

    #[test]
    fn names_are_escaped_and_tokens_are_told_apart() {
        let exchange = Exchange::new(Hash::Sha512, "a=b,c", Secret::new("x"), true, "n".to_owned());
        assert_eq!(exchange.first_message(), b"n,,n=a=3Db=2Cc,r=n,tokenauth=true");
    }
}
