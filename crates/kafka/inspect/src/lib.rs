//! What the shell tools and the console share to look at records: their keys and values as JSON, and dead letters.

pub mod dead_letters;
pub mod serdes;
