//! The records of a column that a decoder rejects, for dead letters.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use andiron_client::dead_letter::Reason;
use arrow::array::{ArrayRef, StringViewArray};

/// A message may quote the record, which has any length.
const MESSAGE_CHARS_MAX: usize = 500;

/// By row: the name of the reason, a space, and the decoder's message.
#[derive(Debug, Default)]
pub struct Failures(BTreeMap<usize, String>);

impl Failures {
    /// A row keeps its first failure.
    #[cold]
    pub(crate) fn add(&mut self, row: usize, reason: Reason, message: impl Display) {
        self.0.entry(row).or_insert_with(|| format!("{} {:.MESSAGE_CHARS_MAX$}", reason.name(), message.to_string()));
    }

    /// The texts, with null for each record that was decoded.
    pub fn to_column(&self, rows: usize) -> ArrayRef {
        Arc::new((0..rows).map(|row| self.0.get(&row)).collect::<StringViewArray>())
    }
}
