//! A set of strings, each with its position in the list that it was made from.

use std::sync::OnceLock;

use hashbrown::HashMap;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub(crate) struct Dictionary {
    pub words: Vec<String>,
    #[serde(skip)]
    positions: OnceLock<HashMap<Box<str>, u32>>,
}

impl Dictionary {
    pub fn new(words: Vec<String>) -> Self {
        Self { words, positions: OnceLock::new() }
    }

    /// The last position of each word.
    pub fn positions(&self) -> &HashMap<Box<str>, u32> {
        self.positions.get_or_init(|| self.words.iter().map(|word| word.as_str().into()).zip(0..).collect())
    }
}
