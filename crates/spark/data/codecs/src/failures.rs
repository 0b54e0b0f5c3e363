//! The records of a column that a decoder rejects, for dead letters.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use andiron_registry_client::dead_letter::Reason;
use andiron_values::SparkError;
use arrow::array::{ArrayRef, StringViewArray};

use crate::columns::Decoded;
use crate::input::records;

pub(crate) const NOT_UTF8: &str = "the record has text that is not UTF-8";

/// A message may quote the record, which has any length.
const MESSAGE_CHARS_MAX: usize = 500;

/// By row: the name of the reason, a space, and the decoder's message.
#[derive(Debug, Default)]
pub struct Failures(BTreeMap<usize, String>);

impl Failures {
    /// The texts in which a cast has replaced bytes that are not UTF-8. `origins` are the bytes that they were computed from.
    pub fn of_replaced_bytes(texts: &ArrayRef, origins: &[ArrayRef]) -> Result<Self, SparkError> {
        let (texts, mut failures) = (records(texts)?, Self::default());
        let has_replacement = |text| memchr::memmem::find(text, "\u{fffd}".as_bytes()).is_some();
        for origin in origins {
            for (row, (text, bytes)) in texts.iter().zip(&records(origin)?).enumerate() {
                if bytes.is_some_and(|bytes| str::from_utf8(bytes).is_err()) && text.is_some_and(has_replacement) {
                    failures.add(row, Reason::Malformed, NOT_UTF8);
                }
            }
        }
        Ok(failures)
    }

    /// The records that a binary decoder rejects, or that have a string which is not UTF-8. A decoder notices such strings
    /// only for a whole column, so the column is halved until they are found.
    pub(crate) fn of_decoder(
        records: &ArrayRef,
        decode: impl Fn(&ArrayRef, &mut Self) -> Result<Decoded, SparkError>,
    ) -> Result<Self, SparkError> {
        let (mut failures, mut suspects) = (Self::default(), Vec::new());
        if decode(records, &mut failures)?.has_invalid_text {
            suspects.push(0..records.len());
        }
        while let Some(rows) = suspects.pop() {
            if rows.len() == 1 {
                failures.add(rows.start, Reason::Malformed, NOT_UTF8);
                continue;
            }
            let middle = rows.start.midpoint(rows.end);
            for half in [rows.start..middle, middle..rows.end] {
                if decode(&records.slice(half.start, half.len()), &mut Self::default())?.has_invalid_text {
                    suspects.push(half);
                }
            }
        }
        Ok(failures)
    }

    /// A row keeps its first failure.
    #[cold]
    pub(crate) fn add(&mut self, row: usize, reason: Reason, message: impl Display) {
        self.0.entry(row).or_insert_with(|| format!("{} {:.MESSAGE_CHARS_MAX$}", reason.name(), message.to_string()));
    }

    /// Adds those of some rows. `row` gives the place of each among all.
    pub(crate) fn add_all(&mut self, part: Self, row: impl Fn(usize) -> usize) {
        for (at, text) in part.0 {
            self.0.entry(row(at)).or_insert(text);
        }
    }

    /// The message of the first.
    pub(crate) fn first(&self) -> Option<&str> {
        Some(self.0.values().next()?.split_once(' ')?.1)
    }

    /// The texts, with null for each record that was decoded.
    pub fn to_column(&self, rows: usize) -> ArrayRef {
        Arc::new((0..rows).map(|row| self.0.get(&row)).collect::<StringViewArray>())
    }
}
