//! Integration tests of the protocol crate.

mod compat;
