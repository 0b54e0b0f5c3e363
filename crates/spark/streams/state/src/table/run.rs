//! A segment in the spill file, with an index in memory of four bytes for each row.

use std::borrow::Cow;

use andiron_values::SparkError;

use super::Entry;
use super::hash::KeyHash;
use super::segment::{RowId, Segment};
use super::spill_file::{Extent, SpillFile};
use crate::resources::Resources;

#[derive(Debug)]
pub(super) struct Run {
    pub segment: Segment<Extent>,
    /// Sorted. An entry has the number of a row's page in the bits of `page_mask`, and its fingerprint in the others.
    index: Box<[u32]>,
    page_mask: u32,
}

impl Run {
    /// Writes the rows of these segments that are not obsolete; none if there are no such rows.
    pub(super) fn write(
        segments: &[&Segment],
        file: &mut SpillFile,
        resources: &dyn Resources,
    ) -> Result<Option<Self>, SparkError> {
        let mut merged = Segment::default();
        merged.content.reserve_exact(segments.iter().map(|segment| segment.sizes.needed_bytes()).sum());
        for segment in segments {
            segment.visit_needed(|row, status| merged.push(row, status).map(drop))?;
        }
        if merged.content.is_empty() {
            return Ok(None);
        }

        let page_mask = merged.page_count().next_power_of_two() as u32 - 1;
        let mut index = Vec::with_capacity(merged.sizes.live_rows);
        merged.visit_live(|id, row| {
            index.push(KeyHash::of(row.key).fingerprint() & !page_mask | id.page());
            Ok(())
        })?;
        index.sort_unstable();

        let extent = file.write(&merged.content, resources)?;
        Ok(Some(Self { segment: merged.moved_to(extent), index: index.into(), page_mask }))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of::<Self>() + size_of_val(&*self.index) + self.segment.page_bytes()
    }

    /// Reads a page only if it has a row with the key's fingerprint.
    pub(super) fn find(&self, hash: KeyHash, key: &[u8]) -> Result<Option<(RowId, Entry<'static>)>, SparkError> {
        let mut found = None;
        for page in self.pages_of(hash) {
            self.segment.visit_live_in(&[page], |id, row| {
                if row.key == key {
                    found = Some((id, Entry { value: Cow::Owned(row.value.to_vec()), expiry: row.expiry }));
                }
                Ok(())
            })?;
        }
        Ok(found)
    }

    fn pages_of(&self, hash: KeyHash) -> impl Iterator<Item = u32> {
        let lowest = hash.fingerprint() & !self.page_mask;

        // Fingerprints are evenly distributed, so a scan from this guess has fewer cache misses than a binary search.
        let guess = ((u64::from(lowest) * self.index.len() as u64) >> u32::BITS) as usize;
        let first = self.index[..guess].iter().rposition(|entry| *entry < lowest).map_or(0, |before| before + 1);
        let entries = self.index[first..].iter().skip_while(move |entry| **entry < lowest);
        entries.take_while(move |entry| **entry & !self.page_mask == lowest).map(|entry| entry & self.page_mask)
    }
}
