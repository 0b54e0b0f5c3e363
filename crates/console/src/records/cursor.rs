//! Where a scan goes on, as a text for URLs: `f` or `b` for the direction, then `.PARTITION-OFFSET` for each partition.

use std::collections::{BTreeMap, VecDeque};

use parking_lot::Mutex;

use crate::ApiError;
use crate::limits::{CURSOR_BYTES_MAX, STORED_CURSORS_MAX};

pub(crate) struct Cursor {
    pub(super) is_backwards: bool,
    /// The first unread offset, or backwards the one after the last. It is 0 for a missing partition.
    pub(super) offsets: BTreeMap<i32, i64>,
}

/// The latest long cursors, each under a random name.
#[derive(Default)]
pub(crate) struct Cursors(Mutex<VecDeque<(String, String)>>);

impl Cursors {
    pub(crate) fn write(&self, cursor: &Cursor) -> String {
        let mut text = String::from(if cursor.is_backwards { "b" } else { "f" });
        let offsets = cursor.offsets.iter().filter(|(_, offset)| **offset > 0);
        text.extend(offsets.map(|(partition, offset)| format!(".{partition}-{offset}")));
        if text.len() <= CURSOR_BYTES_MAX {
            return text;
        }

        let (name, mut stored) = (uuid::Uuid::new_v4().to_string(), self.0.lock());
        stored.push_front((name.clone(), text));
        stored.truncate(STORED_CURSORS_MAX);
        name
    }

    pub(crate) fn read(&self, text: &str) -> Result<Cursor, ApiError> {
        let stored = self.0.lock();
        let text = stored.iter().find(|(name, _)| name == text).map_or(text, |(_, text)| text);
        parse(text).ok_or_else(|| ApiError::invalid("the cursor is invalid or has expired; start again without it"))
    }
}

fn parse(text: &str) -> Option<Cursor> {
    let mut parts = text.split('.');
    let direction = parts.next().filter(|direction| matches!(*direction, "f" | "b"))?;
    let offsets = parts.map(|part| {
        let (partition, offset) = part.split_once('-')?;
        Some((partition.parse().ok()?, offset.parse().ok()?))
    });
    Some(Cursor { is_backwards: direction == "b", offsets: offsets.collect::<Option<_>>()? })
}
