//! SCRAM key derivation (RFC 5802, RFC 7677): the client's salted password and the two keys that the broker stores.

use std::num::NonZeroU32;

use ring::{digest, hmac, pbkdf2};

/// The least iteration count of either mechanism.
pub const ITERATIONS_MIN: i32 = 4_096;

/// The greatest iteration count, as in Kafka.
pub const ITERATIONS_MAX: i32 = 16_384;

/// The default iteration count, as in Kafka's tools.
pub const ITERATIONS_DEFAULT: i32 = 4_096;

/// A mechanism (`ScramMechanism`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mechanism {
    /// `SCRAM-SHA-256`.
    Sha256,
    /// `SCRAM-SHA-512`.
    Sha512,
}

/// What the broker stores of a password. The salted password cannot be recovered from either key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Keys {
    /// `StoredKey`: verifies a client's proof.
    pub stored: Vec<u8>,
    /// `ServerKey`: proves to the client that the broker knows the credential.
    pub server: Vec<u8>,
}

impl Mechanism {
    /// All of them, by number.
    pub const ALL: [Mechanism; 2] = [Mechanism::Sha256, Mechanism::Sha512];

    /// The mechanism of this number, as requests and records have it.
    pub fn of_number(number: i8) -> Option<Mechanism> {
        Mechanism::ALL.into_iter().find(|mechanism| mechanism.number() == number)
    }

    /// The mechanism of this name.
    pub fn of_name(name: &str) -> Option<Mechanism> {
        Mechanism::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }

    /// Its number.
    pub fn number(self) -> i8 {
        match self {
            Mechanism::Sha256 => 1,
            Mechanism::Sha512 => 2,
        }
    }

    /// Its name among SASL's mechanisms.
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Sha256 => "SCRAM-SHA-256",
            Mechanism::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// `SaltedPassword`. Like Kafka, without SASLprep: the password is its UTF-8 bytes. There is at least one
    /// iteration.
    pub fn salted_password(self, password: &[u8], salt: &[u8], iterations: i32) -> Vec<u8> {
        let algorithm = match self {
            Mechanism::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Mechanism::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let iterations = u32::try_from(iterations).ok().and_then(NonZeroU32::new).unwrap_or(NonZeroU32::MIN);

        let mut salted = vec![0; self.hmac().digest_algorithm().output_len()];
        pbkdf2::derive(algorithm, iterations, salt, password, &mut salted);
        salted
    }

    /// `ClientKey`, which only the client knows.
    pub fn client_key(self, salted_password: &[u8]) -> Vec<u8> {
        self.sign(salted_password, b"Client Key")
    }

    /// The keys that the broker stores.
    pub fn keys(self, salted_password: &[u8]) -> Keys {
        let stored = digest::digest(self.hmac().digest_algorithm(), &self.client_key(salted_password));
        Keys { stored: stored.as_ref().to_vec(), server: self.sign(salted_password, b"Server Key") }
    }

    /// The HMAC of a message.
    pub fn sign(self, key: &[u8], message: &[u8]) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.hmac(), key), message).as_ref().to_vec()
    }

    /// Checks the HMAC of a message in constant time.
    pub fn verify(self, key: &[u8], message: &[u8], signature: &[u8]) -> bool {
        hmac::verify(&hmac::Key::new(self.hmac(), key), message, signature).is_ok()
    }

    fn hmac(self) -> hmac::Algorithm {
        match self {
            Mechanism::Sha256 => hmac::HMAC_SHA256,
            Mechanism::Sha512 => hmac::HMAC_SHA512,
        }
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    /// The exchange that RFC 7677 shows for user `user` with password `pencil`.
    #[test]
    fn the_proofs_of_rfc_7677_follow_from_the_keys() {
        let salt = STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap_or_default();
        let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let auth_message =
            format!("n=user,r=rOprNGfwEbeRWgbNEkqO,r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096,c=biws,r={nonce}");
        let salted = Mechanism::Sha256.salted_password(b"pencil", &salt, 4096);
        let keys = Mechanism::Sha256.keys(&salted);
        let signature = Mechanism::Sha256.sign(&keys.server, auth_message.as_bytes());
        assert_eq!(STANDARD.encode(signature), "6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
        let proof = STANDARD.decode("dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=").unwrap_or_default();
        let signature = Mechanism::Sha256.sign(&keys.stored, auth_message.as_bytes());
        let client_key: Vec<u8> = proof.iter().zip(signature).map(|(proof, byte)| proof ^ byte).collect();
        assert_eq!(client_key, Mechanism::Sha256.client_key(&salted));
    }

    /// The expected key was computed with Python's `hashlib`.
    #[test]
    fn sha_512_derives_the_stored_key() {
        let keys = Mechanism::Sha512.keys(&Mechanism::Sha512.salted_password(b"pencil", b"salt", 4096));
        let expected = "/0HobAjy5SWocoXto9Y01mm66KtsLls+Ca0AFKaR+rnrJlVwYv+XjuAR2bI+a4dDffNmz3zUyHR9+Sd9Bn/TMA==";
        assert_eq!(STANDARD.encode(keys.stored), expected);
    }

    #[test]
    fn mechanisms_are_known_by_number_and_by_name() {
        for mechanism in Mechanism::ALL {
            assert_eq!(Mechanism::of_number(mechanism.number()), Some(mechanism));
            assert_eq!(Mechanism::of_name(mechanism.name()), Some(mechanism));
        }
        assert_eq!(Mechanism::of_number(0), None);
        assert_eq!(Mechanism::of_name("scram-sha-256"), None);
    }
}
