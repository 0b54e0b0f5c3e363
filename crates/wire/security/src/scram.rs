//! The client's side of SCRAM (RFC 5802) as Kafka has it: without channel binding and without SASLprep.

use andiron_protocol::scram::{ITERATIONS_MIN, Mechanism};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::limits::SCRAM_ITERATIONS_MAX;
use crate::secret::Secret;

/// `n,,` in base 64: no channel binding.
const HEADER: &str = "biws";

/// One exchange with a broker.
pub struct Exchange {
    mechanism: Mechanism,
    password: Secret,
    nonce: String,
    /// The first message without its header.
    first: String,
    /// `ServerKey` and `AuthMessage`, by which the broker's final message is verified.
    proof: Option<(Vec<u8>, String)>,
}

impl Exchange {
    /// Begins an exchange. With `token` the user is a delegation token.
    pub fn new(mechanism: Mechanism, user: &str, password: Secret, token: bool, nonce: String) -> Exchange {
        let user = user.replace('=', "=3D").replace(',', "=2C");
        let extensions = if token { ",tokenauth=true" } else { "" };
        let first = format!("n={user},r={nonce}{extensions}");
        Exchange { mechanism, password, nonce, first, proof: None }
    }

    /// `client-first-message`.
    pub fn first_message(&self) -> Vec<u8> {
        format!("n,,{}", self.first).into_bytes()
    }

    /// The response to the broker's message; `None` once the broker has proved that it knows the password.
    pub fn answer(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, String> {
        let message = std::str::from_utf8(message).map_err(|_| "Invalid SCRAM message format".to_owned())?;
        let Some((server_key, signed)) = self.proof.take() else { return self.final_message(message).map(Some) };

        if let Some(error) = field(message, "e") {
            return Err(format!("Sasl authentication using {} failed with error: {error}", self.mechanism.name()));
        }
        let signature = field(message, "v").and_then(|v| STANDARD.decode(v).ok()).unwrap_or_default();
        if !self.mechanism.verify(&server_key, signed.as_bytes(), &signature) {
            return Err("Invalid server signature in server final message".to_owned());
        }
        Ok(None)
    }

    fn final_message(&mut self, message: &str) -> Result<Vec<u8>, String> {
        let invalid = || "Invalid SCRAM server first message format".to_owned();
        let nonce = field(message, "r").ok_or_else(invalid)?;
        let salt = field(message, "s").and_then(|salt| STANDARD.decode(salt).ok()).ok_or_else(invalid)?;
        let iterations: u32 = field(message, "i").and_then(|i| i.parse().ok()).ok_or_else(invalid)?;

        if !nonce.starts_with(&self.nonce) {
            return Err("Invalid server nonce: does not start with client nonce".to_owned());
        }
        let (mechanism, name) = (self.mechanism, self.mechanism.name());
        if iterations < ITERATIONS_MIN.cast_unsigned() {
            return Err(format!(
                "Requested iterations {iterations} is less than the minimum {ITERATIONS_MIN} for {name}"
            ));
        }
        if iterations > SCRAM_ITERATIONS_MAX {
            return Err(format!(
                "Requested iterations {iterations} is more than the maximum {SCRAM_ITERATIONS_MAX} for {name}"
            ));
        }

        let salted = mechanism.salted_password(self.password.expose().as_bytes(), &salt, iterations.cast_signed());
        let keys = mechanism.keys(&salted);
        let without_proof = format!("c={HEADER},r={nonce}");
        let signed = format!("{},{message},{without_proof}", self.first);
        let signature = mechanism.sign(&keys.stored, signed.as_bytes());
        let proof: Vec<u8> =
            mechanism.client_key(&salted).iter().zip(signature).map(|(key, sign)| key ^ sign).collect();

        self.proof = Some((keys.server, signed));
        Ok(format!("{without_proof},p={}", STANDARD.encode(proof)).into_bytes())
    }
}

fn field<'a>(message: &'a str, name: &str) -> Option<&'a str> {
    message.split(',').find_map(|part| part.strip_prefix(name)?.strip_prefix('='))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exchange() -> Exchange {
        Exchange::new(Mechanism::Sha256, "user", Secret::new("pencil"), false, "rOprNGfwEbeRWgbNEkqO".to_owned())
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
        let exchange = Exchange::new(Mechanism::Sha512, "a=b,c", Secret::new("x"), true, "n".to_owned());
        assert_eq!(exchange.first_message(), b"n,,n=a=3Db=2Cc,r=n,tokenauth=true");
    }
}
