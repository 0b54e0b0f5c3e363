//! TLS and SASL for clients and servers: key stores, principals, JAAS, the mechanisms, and secrets that are never printed.
//!
//! The caller opens connections, carries the SASL requests and tells the time.

mod der;
pub mod jaas;
mod jks;
pub mod jwt;
pub mod limits;
mod pbe;
mod pem;
mod pkcs12;
pub mod principal;
pub mod property;
pub mod sasl;
pub mod scram;
pub mod signer;
mod store;
#[cfg(test)]
mod tests;
pub mod tls;
pub mod verifier;
mod x509;

pub use andiron_secret as secret;
pub use verifier::can_issue;
