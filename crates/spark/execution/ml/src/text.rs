//! The stages that turn text into words, and words into vectors.

pub(crate) mod counts;
pub(crate) mod stop_words;
pub(crate) mod tokens;
