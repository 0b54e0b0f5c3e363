//! Workaround: DataFusion takes a missing count of nulls for 0 when it skips row groups.
//! <https://github.com/apache/datafusion/issues/25239>

use std::sync::Arc;

use parquet::errors::Result;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData};

fn lacks_count(chunk: &ColumnChunkMetaData) -> bool {
    let is_nullable = chunk.column_descr().max_def_level() > 0;
    is_nullable && chunk.statistics().is_some_and(|statistics| statistics.null_count_opt().is_none())
}

/// Removes the statistics that do not say whether their column has nulls.
pub(super) fn without_incomplete_statistics(footer: Arc<ParquetMetaData>) -> Result<Arc<ParquetMetaData>> {
    if !footer.row_groups().iter().any(|group| group.columns().iter().any(lacks_count)) {
        return Ok(footer);
    }

    let mut footer = Arc::unwrap_or_clone(footer).into_builder();
    let mut groups = footer.take_row_groups();
    for chunk in groups.iter_mut().flat_map(|group| group.columns_mut()).filter(|chunk| lacks_count(chunk)) {
        *chunk = chunk.clone().into_builder().clear_statistics().build()?;
    }
    Ok(Arc::new(footer.set_row_groups(groups).build()))
}
