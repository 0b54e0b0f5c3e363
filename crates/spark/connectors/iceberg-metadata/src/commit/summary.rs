//! The counts in the summary of a snapshot, under Iceberg's keys.

use std::collections::{BTreeMap, HashSet};

use crate::Properties;
use crate::manifest::{Content, DataFile};
use crate::partition::Partition;
use crate::snapshot::Snapshot;

/// The word for the removed ones, the unit, and whether the summary has a total.
type Measure = (&'static str, &'static str, bool);

const DATA_FILES: Measure = ("deleted", "data-files", true);
const RECORDS: Measure = ("deleted", "records", true);
const SIZE: Measure = ("removed", "files-size", true);
const DELETE_FILES: Measure = ("removed", "delete-files", true);
const POSITION_DELETES: Measure = ("removed", "position-deletes", true);
const EQUALITY_DELETES: Measure = ("removed", "equality-deletes", true);
const POSITION_FILES: Measure = ("removed", "position-delete-files", false);
const VECTORS: Measure = ("removed", "dvs", false);
const EQUALITY_FILES: Measure = ("removed", "equality-delete-files", false);

#[derive(Default)]
pub(super) struct Counts {
    /// How much is added, and how much is removed.
    changes: BTreeMap<Measure, [i64; 2]>,
    partitions: HashSet<(i32, Partition)>,
}

impl Counts {
    pub(super) fn count(&mut self, file: &DataFile, is_removed: bool) {
        let size = file.content_size.unwrap_or(file.size).cast_signed();
        let records = file.record_count.cast_signed();
        let amounts: &[_] = match file.content {
            Content::Data => &[(DATA_FILES, 1), (RECORDS, records)],
            _ if file.is_deletion_vector() => &[(DELETE_FILES, 1), (VECTORS, 1), (POSITION_DELETES, records)],
            Content::PositionDeletes => &[(DELETE_FILES, 1), (POSITION_FILES, 1), (POSITION_DELETES, records)],
            Content::EqualityDeletes => &[(DELETE_FILES, 1), (EQUALITY_FILES, 1), (EQUALITY_DELETES, records)],
        };
        for (measure, amount) in amounts.iter().chain(&[(SIZE, size)]) {
            let sum = &mut self.changes.entry(*measure).or_default()[usize::from(is_removed)];
            *sum = sum.saturating_add(*amount);
        }
        self.partitions.insert((file.spec_id, file.partition.clone()));
    }

    /// A total that the parent lacks stays unknown.
    pub(super) fn add_to(mut self, summary: &mut Properties, parent: Option<&Snapshot>) {
        for measure in [DATA_FILES, RECORDS, SIZE, DELETE_FILES, POSITION_DELETES, EQUALITY_DELETES] {
            self.changes.entry(measure).or_default();
        }
        for ((removal, unit, has_total), [added, removed]) in self.changes {
            for (verb, amount) in [("added", added), (removal, removed)].into_iter().filter(|(_, it)| *it > 0) {
                summary.insert(format!("{verb}-{unit}"), amount.to_string());
            }
            let key = format!("total-{unit}");
            let total = parent.map_or(Some(0), |parent| parent.count(&key)?.checked_sub(removed)).filter(|_| has_total);
            if let Some(total @ 0..) = total.and_then(|total| total.checked_add(added)) {
                summary.insert(key, total.to_string());
            }
        }
        summary.insert("changed-partition-count".to_owned(), self.partitions.len().to_string());
    }
}
