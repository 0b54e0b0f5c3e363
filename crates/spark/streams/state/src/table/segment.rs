//! Rows of one bucket in the order in which they were written, in memory or in the spill file.
//!
//! The bytes of a row never change. Its status is two bits in the description of its page, which is always in memory.

use std::borrow::Cow;
use std::ops::Range;

use andiron_values::SparkError;

use super::row::{NEVER, Row};
use crate::errors;

/// A page ends after this many rows, or after the row that brings it to this size.
const PAGE_ROWS: u32 = u32::BITS;
const PAGE_BYTES: usize = 4096;

/// The result of a function that is called for each row. An error ends the visit.
pub(crate) type Visited = Result<(), SparkError>;

/// How a row relates to the table and to the last version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Status {
    Unchanged,
    Put,
    /// The next version has to record the removal of the key.
    Removed,
    /// Replaced, or removed in an earlier version.
    Obsolete,
}

/// The position of a row in its segment.
#[derive(Debug, Clone, Copy)]
pub(super) struct RowId(u32);

impl RowId {
    pub(super) fn page(self) -> u32 {
        self.0 / PAGE_ROWS
    }

    fn bit(self) -> u32 {
        1 << (self.0 % PAGE_ROWS)
    }
}

#[derive(Debug)]
struct Page {
    /// No live row of the page expires earlier.
    expiry_min: i64,
    start: u32,
    /// A bit for each row that is unchanged or put.
    live: u32,
    /// A bit for each row that is put or removed.
    changed: u32,
    rows: u8,
    is_in_changed_pages: bool,
}

/// Where the bytes of a segment are.
pub(super) trait Content {
    fn length(&self) -> usize;

    fn read(&self, range: Range<usize>) -> Result<Cow<'_, [u8]>, SparkError>;
}

impl Content for Vec<u8> {
    fn length(&self) -> usize {
        self.len()
    }

    fn read(&self, range: Range<usize>) -> Result<Cow<'_, [u8]>, SparkError> {
        Ok(Cow::Borrowed(&self[range]))
    }
}

#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Sizes {
    pub live_rows: usize,
    pub live_bytes: usize,
    removed_bytes: usize,
    obsolete_bytes: usize,
}

impl Sizes {
    /// The bytes of the rows that are not obsolete.
    pub(super) fn needed_bytes(self) -> usize {
        self.live_bytes + self.removed_bytes
    }

    pub(super) fn is_mostly_obsolete(self) -> bool {
        self.obsolete_bytes > self.needed_bytes()
    }
}

#[derive(Debug)]
pub(super) struct Segment<C: ?Sized = dyn Content> {
    pages: Vec<Page>,
    changed_pages: Vec<u32>,
    /// No live row expires earlier.
    pub(super) expiry_min: i64,
    pub sizes: Sizes,
    pub content: C,
}

impl Default for Segment<Vec<u8>> {
    fn default() -> Self {
        let (pages, changed_pages, content) = Default::default();
        Self { pages, changed_pages, expiry_min: NEVER, sizes: Sizes::default(), content }
    }
}

impl Segment<Vec<u8>> {
    /// Returns the row's id and its offset in the content.
    #[inline]
    pub(super) fn push(&mut self, row: Row<'_>, status: Status) -> Result<(RowId, u32), SparkError> {
        let length = self.content.len();
        let start = u32::try_from(length).map_err(|_| errors::bucket_too_large())?;
        if self.content.capacity() - length < row.bytes() {
            // Doubling would leave up to half of the memory unused.
            self.content.reserve_exact(row.bytes() + length / 4);
        }
        row.write(&mut self.content);

        let has_room = |page: &Page| u32::from(page.rows) < PAGE_ROWS && length - (page.start as usize) < PAGE_BYTES;
        if !self.pages.last().is_some_and(has_room) {
            self.pages.push(Page {
                expiry_min: NEVER,
                start,
                live: 0,
                changed: 0,
                rows: 0,
                is_in_changed_pages: false,
            });
        }
        let number = self.pages.len() - 1;
        let page = &mut self.pages[number];
        let id = RowId(number as u32 * PAGE_ROWS + u32::from(page.rows));
        page.rows += 1;

        if status != Status::Removed {
            page.expiry_min = page.expiry_min.min(row.expiry);
            self.expiry_min = self.expiry_min.min(row.expiry);
        }
        self.set_status(id, row.bytes(), status);
        Ok((id, start))
    }

    #[inline]
    pub(super) fn row_at(&self, offset: u32) -> Option<Row<'_>> {
        Row::read(&mut self.content.get(offset as usize..)?)
    }

    /// The same segment with its bytes in another place.
    pub(super) fn moved_to<C>(self, content: C) -> Segment<C> {
        let Self { mut pages, changed_pages, expiry_min, sizes, content: _ } = self;
        pages.shrink_to_fit();
        Segment { pages, changed_pages, expiry_min, sizes, content }
    }
}

impl<C: Content + ?Sized> Segment<C> {
    pub(super) fn page_count(&self) -> usize {
        self.pages.len()
    }

    /// The memory apart from the content.
    pub(super) fn page_bytes(&self) -> usize {
        self.pages.capacity() * (size_of::<Page>() + size_of::<u32>())
    }

    pub(super) fn is_live(&self, id: RowId) -> bool {
        self.pages[id.page() as usize].live & id.bit() != 0
    }

    fn status(&self, id: RowId) -> Status {
        match (self.is_live(id), self.pages[id.page() as usize].changed & id.bit() != 0) {
            (true, false) => Status::Unchanged,
            (true, true) => Status::Put,
            (false, true) => Status::Removed,
            (false, false) => Status::Obsolete,
        }
    }

    /// Makes a live row of this size removed or obsolete.
    #[inline]
    pub(super) fn retire(&mut self, id: RowId, bytes: usize, status: Status) {
        let page = &mut self.pages[id.page() as usize];
        page.live &= !id.bit();
        page.changed &= !id.bit();
        self.sizes.live_rows -= 1;
        self.sizes.live_bytes -= bytes;
        self.set_status(id, bytes, status);
    }

    /// Sets the bits of a row that has none, and counts it.
    #[inline]
    fn set_status(&mut self, id: RowId, bytes: usize, status: Status) {
        let page = &mut self.pages[id.page() as usize];
        match status {
            Status::Unchanged | Status::Put => {
                page.live |= id.bit();
                self.sizes.live_rows += 1;
                self.sizes.live_bytes += bytes;
            }
            Status::Removed => self.sizes.removed_bytes += bytes,
            Status::Obsolete => self.sizes.obsolete_bytes += bytes,
        }

        if matches!(status, Status::Put | Status::Removed) {
            page.changed |= id.bit();
            if !std::mem::replace(&mut page.is_in_changed_pages, true) {
                self.changed_pages.push(id.page());
            }
        }
    }

    /// Makes the present rows the last version.
    pub(super) fn forget_changes(&mut self) {
        for number in std::mem::take(&mut self.changed_pages) {
            let page = &mut self.pages[number as usize];
            (page.changed, page.is_in_changed_pages) = (0, false);
        }
        self.sizes.obsolete_bytes += std::mem::take(&mut self.sizes.removed_bytes);
    }

    /// Visits the rows whose expiry is at most `up_to`, which is below [`NEVER`], and removes those that `evicts` selects.
    /// It reads only their pages, and once a page whose earliest row was replaced or removed.
    pub(super) fn expire(&mut self, up_to: i64, mut evicts: impl FnMut(Row<'_>) -> bool) -> Result<(), SparkError> {
        if self.expiry_min > up_to {
            return Ok(());
        }

        let due = self.pages_with(|page| page.expiry_min <= up_to);
        let mut rows = Vec::with_capacity(due.len() * PAGE_ROWS as usize);
        self.visit_live_in(&due, |id, row| {
            rows.push((id, row.expiry, row.bytes(), row.expiry <= up_to && evicts(row)));
            Ok(())
        })?;

        due.into_iter().for_each(|number| self.pages[number as usize].expiry_min = NEVER);
        for (id, expiry, bytes, is_evicted) in rows {
            if is_evicted {
                self.retire(id, bytes, Status::Removed);
            } else {
                let page = &mut self.pages[id.page() as usize];
                page.expiry_min = page.expiry_min.min(expiry);
            }
        }
        self.expiry_min = self.pages.iter().map(|page| page.expiry_min).min().unwrap_or(NEVER);
        Ok(())
    }

    pub(super) fn visit_live(&self, visitor: impl FnMut(RowId, Row<'_>) -> Visited) -> Visited {
        self.visit_live_in(&self.pages_with(|page| page.live != 0), visitor)
    }

    pub(super) fn visit_live_in(&self, pages: &[u32], visitor: impl FnMut(RowId, Row<'_>) -> Visited) -> Visited {
        self.visit(pages, |page| page.live, visitor)
    }

    /// Visits the rows that are not obsolete.
    pub(super) fn visit_needed(&self, mut visitor: impl FnMut(Row<'_>, Status) -> Visited) -> Visited {
        let needed = |page: &Page| page.live | page.changed;
        self.visit(&self.pages_with(|page| needed(page) != 0), needed, |id, row| visitor(row, self.status(id)))
    }

    /// Visits the rows that are put, or those that are removed.
    pub(super) fn visit_changed(&self, status: Status, visitor: impl FnMut(RowId, Row<'_>) -> Visited) -> Visited {
        let selected = |page: &Page| page.changed & if status == Status::Put { page.live } else { !page.live };
        let mut pages = self.changed_pages.clone();
        pages.retain(|number| selected(&self.pages[*number as usize]) != 0);
        pages.sort_unstable();
        self.visit(&pages, selected, visitor)
    }

    fn pages_with(&self, is_wanted: impl Fn(&Page) -> bool) -> Vec<u32> {
        (0..).zip(&self.pages).filter(|(_, page)| is_wanted(page)).map(|(number, _)| number).collect()
    }

    /// Visits the rows of some pages whose bits are selected. Consecutive pages are read together.
    fn visit(
        &self,
        pages: &[u32],
        select: impl Fn(&Page) -> u32,
        mut visitor: impl FnMut(RowId, Row<'_>) -> Visited,
    ) -> Visited {
        let start = |number: u32| self.pages.get(number as usize).map_or(self.content.length(), |p| p.start as usize);

        for consecutive in pages.chunk_by(|before, after| before + 1 == *after) {
            let first = start(consecutive[0]);
            let bytes = self.content.read(first..start(consecutive[0] + consecutive.len() as u32))?;

            for &number in consecutive {
                let selected = select(&self.pages[number as usize]);
                let mut rest = &bytes[start(number) - first..];
                for position in 0..PAGE_ROWS - selected.leading_zeros() {
                    let row = Row::read(&mut rest).ok_or_else(errors::damaged_spill)?;
                    if selected & 1 << position != 0 {
                        visitor(RowId(number * PAGE_ROWS + position), row)?;
                    }
                }
            }
        }
        Ok(())
    }
}
