//! Finds the row groups and pages of a file that can have rows which pass a filter.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use datafusion_common::Result;
use datafusion_datasource::PartitionedFile;
use datafusion_datasource_parquet::{
    BloomFilterStatistics, PagePruningAccessPlanFilter, ParquetAccessPlan, ParquetFileMetrics, ParquetRowSelection,
    RowGroupAccessPlanFilter,
};
use datafusion_physical_expr::utils::collect_columns;
use datafusion_pruning::{PruningPredicate, PruningPredicateBuilder};
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions};
use parquet::arrow::async_reader::AsyncFileReader;
use parquet::arrow::{ParquetRecordBatchStreamBuilder, parquet_column};
use parquet::file::metadata::{ColumnChunkMetaData, PageIndexPolicy, ParquetMetaData};

use super::Expression;

pub(super) type Reader = Box<dyn AsyncFileReader>;

/// The rows of a file that belong to a task and have not been deleted.
pub(super) fn assigned_rows(file: &PartitionedFile, footer: &ParquetMetaData) -> Result<ParquetAccessPlan> {
    let groups = footer.row_groups();
    let mut rows = RowGroupAccessPlanFilter::new(match file.extension::<ParquetRowSelection>() {
        Some(rows) => ParquetAccessPlan::try_new_from_overall_row_selection(rows.selection().clone(), groups)?,
        None => ParquetAccessPlan::new_all(groups.len()),
    });
    if let Some(range) = &file.range {
        rows.prune_by_range(groups, range);
    }
    Ok(rows.build())
}

pub(super) struct Pruner {
    /// Over the file's `schema`.
    pub(super) filter: Expression,
    pub(super) schema: SchemaRef,
    pub(super) metadata: ArrowReaderMetadata,
    pub(super) metrics: ParquetFileMetrics,
    pub(super) in_list_size_max: usize,
}

impl Pruner {
    fn predicate(&self) -> Option<Arc<PruningPredicate>> {
        let builder = PruningPredicateBuilder::new().with_file_schema(Arc::clone(&self.schema));
        builder.with_max_in_list_size(self.in_list_size_max).build(Arc::clone(&self.filter))
    }

    fn by_bounds(&self, predicate: &PruningPredicate, rows: ParquetAccessPlan) -> RowGroupAccessPlanFilter {
        let mut rows = RowGroupAccessPlanFilter::new(rows);
        let groups = self.metadata.metadata().row_groups();
        rows.prune_by_statistics(&self.schema, self.metadata.parquet_schema(), groups, predicate, &self.metrics);
        rows
    }

    /// Whether the filter as it is now rules out a row group.
    pub(super) fn excludes(&self, group: usize) -> bool {
        let mut rows = ParquetAccessPlan::new_none(self.metadata.metadata().num_row_groups());
        rows.scan(group);
        self.predicate().is_some_and(|predicate| self.by_bounds(&predicate, rows).remaining_row_group_count() == 0)
    }

    /// The leaf of a column, if one of its chunks passes a test.
    fn leaf_with(&self, name: &str, test: fn(&ColumnChunkMetaData) -> bool) -> Option<usize> {
        let (leaf, _) = parquet_column(self.metadata.parquet_schema(), &self.schema, name)?;
        self.metadata.metadata().row_groups().iter().any(|group| test(group.column(leaf))).then_some(leaf)
    }

    /// Removes row groups by their bounds and Bloom filters.
    pub(super) async fn row_groups(&self, rows: ParquetAccessPlan, reader: Reader) -> ParquetAccessPlan {
        let Some(predicate) = self.predicate() else { return rows };
        let mut rows = self.by_bounds(&predicate, rows);

        let mut file = ParquetRecordBatchStreamBuilder::new_with_metadata(reader, self.metadata.clone());
        let mut filters = Vec::new();
        for name in predicate.literal_columns() {
            let Some(leaf) = self.leaf_with(&name, |chunk| chunk.bloom_filter_offset().is_some()) else { continue };
            let column = self.metadata.parquet_schema().column(leaf);
            filters.resize_with(self.metadata.metadata().num_row_groups(), BloomFilterStatistics::new);
            for group in Vec::from_iter(rows.row_group_indexes()) {
                // Without its filter, a row group is read.
                if let Ok(Some(filter)) = file.get_row_group_column_bloom_filter(group, leaf).await {
                    filters[group].insert(&name, filter, column.physical_type(), column.type_length());
                }
            }
        }
        if !filters.is_empty() {
            rows.prune_by_bloom_filters(&predicate, &self.metrics, &filters);
        }
        rows.build()
    }

    /// Removes rows by the bounds of their pages.
    pub(super) async fn pages(&self, rows: ParquetAccessPlan, reader: &mut Reader) -> Result<ParquetAccessPlan> {
        let is_indexed = |name: &str| self.leaf_with(name, |chunk| chunk.column_index_offset().is_some()).is_some();
        let has_rows = rows.row_group_index_iter().next().is_some();
        if !has_rows || !collect_columns(&self.filter).iter().any(|column| is_indexed(column.name())) {
            return Ok(rows);
        }
        let pages = PagePruningAccessPlanFilter::new(&self.filter, Arc::clone(&self.schema));
        if pages.filter_number() == 0 {
            return Ok(rows);
        }
        let options = ArrowReaderOptions::new().with_page_index_policy(PageIndexPolicy::Optional);
        let footer = reader.get_metadata(Some(&options)).await?;
        Ok(pages.prune_plan_with_page_index(rows, &self.schema, self.metadata.parquet_schema(), &footer, &self.metrics))
    }
}
