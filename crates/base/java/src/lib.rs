//! The parts of Java's standard library whose exact results Kafka, Spark and the schema registry expose.

pub mod base64;
pub mod date;
pub mod hash;
pub mod number;
pub mod random;
pub mod regex;
