//! The security settings of Kafka's Java clients: key stores, TLS, SCRAM, and secrets that are never printed.
//!
//! The caller opens connections and sends the SASL requests.

mod der;
mod jks;
pub mod limits;
mod pbe;
mod pem;
mod pkcs12;
pub mod scram;
pub mod secret;
pub mod signer;
mod store;
#[cfg(test)]
mod tests;
pub mod tls;
pub mod verifier;
mod x509;
