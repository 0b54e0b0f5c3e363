//! The sink of a mirror.

pub mod upserts;
