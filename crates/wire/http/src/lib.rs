//! A small HTTP/1.1 client with Kafka's `ssl.*` settings, and the tokens and credentials that clients fetch with it.
#![warn(missing_docs)]

pub mod connection;
pub mod limits;
pub mod oauth;
pub mod reason;
pub mod renewal;
mod server;

pub use server::{Credentials, HttpServer};
