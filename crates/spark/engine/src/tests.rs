//! Tests of the lower layers that need a session.

mod optimizer;
mod physical;
