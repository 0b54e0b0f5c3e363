//! Corrects where column chunks start and end.

use std::collections::BTreeSet;

use parquet::errors::Result;
use parquet::file::metadata::{ColumnChunkMetaData, RowGroupMetaData};

use super::writer::Writer;

const DICTIONARY_HEADER_BYTES_MAX: i64 = 100;

pub(super) fn correct(groups: &mut [RowGroupMetaData], writer: &Writer<'_>, footer_start: u64) -> Result<()> {
    for chunk in groups.iter_mut().flat_map(|group| group.columns_mut()) {
        // Some writers store 0 for a page that is absent. A dictionary is always the first page.
        let is_wrong = |offset: i64| offset <= 0 || (1..offset).contains(&chunk.data_page_offset());
        if chunk.dictionary_page_offset().is_some_and(is_wrong) {
            *chunk = chunk.clone().into_builder().set_dictionary_page_offset(None).build()?;
        }
    }
    if writer.omits_dictionary_header_from_size() {
        extend_to_next_chunk(groups, footer_start.cast_signed())?;
    }
    Ok(())
}

fn start(chunk: &ColumnChunkMetaData) -> i64 {
    chunk.dictionary_page_offset().unwrap_or(chunk.data_page_offset())
}

fn extend_to_next_chunk(groups: &mut [RowGroupMetaData], footer_start: i64) -> Result<()> {
    let starts: BTreeSet<_> = groups.iter().flat_map(|group| group.columns()).map(start).collect();
    for chunk in groups.iter_mut().flat_map(|group| group.columns_mut()) {
        let end = start(chunk).saturating_add(chunk.compressed_size());
        let gap = starts.range(end..).next().unwrap_or(&footer_start).saturating_sub(end);
        if (1..=DICTIONARY_HEADER_BYTES_MAX).contains(&gap) {
            let size = chunk.compressed_size().saturating_add(gap);
            *chunk = chunk.clone().into_builder().set_total_compressed_size(size).build()?;
        }
    }
    Ok(())
}
