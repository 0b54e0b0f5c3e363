//! Parquet files as a table: DataFusion reads them, with the partition columns of their folders.

mod adapter;
mod binary_text;
pub mod conversion;
mod counted;
pub mod field_ids;
pub mod footer;
mod intervals;
mod legacy_types;
pub mod listed;
mod merge;
mod reader;
pub mod scan;
mod skipping;
mod stores;
mod times;
mod variants;
pub mod write;

use std::sync::Arc;

use andiron_operators::table_scan::{Planned, table_scan};
use andiron_plan::spec::StructType;
use andiron_plan::types::schema_from_json;
use andiron_values::conf::Conf;
use andiron_values::{Options, SparkError, settings, types};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::{Session as PlanSession, TableProvider};
use datafusion::common::Result as DataFusionResult;
use datafusion::datasource::TableType;
use datafusion::datasource::table_schema::TableSchema;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use futures::StreamExt;
use parquet::file::metadata::PageIndexPolicy;

use self::legacy_types::LegacyTypes;
use self::scan::ParquetScan;
pub use self::stores::forget_footer;
use self::stores::{object, store_of};
pub use self::times::arrow_schema;
use super::format::{Encoder, FileFormat};
use super::ignored::IgnoredFiles;
use super::legacy_calendar::{RebaseModes, SPARK_VERSION_KEY};
use super::listing::{InferenceFiles, Listing, no_schema};
use super::options::parquet_read;
use super::paths::FoundFile;
use super::scan::{TableFile, may_pass};
use andiron_connector_api::connector::{ConnectorSession, FileProperty, Pending};

/// Footers that are read at the same time.
const FOOTERS_AT_ONCE: usize = 32;

/// The key in a file's metadata under which Spark stores the schema as JSON.
const SPARK_SCHEMA_KEY: &str = "org.apache.spark.sql.parquet.row.metadata";

/// Apache Parquet.
#[derive(Debug)]
pub struct Parquet;

impl FileFormat for Parquet {
    fn name(&self) -> &'static str {
        "parquet"
    }

    fn title(&self) -> &'static str {
        "Parquet"
    }

    fn stores_udts(&self) -> bool {
        true
    }

    fn table<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        options: &'a Options,
        mut listing: Listing,
    ) -> Pending<'a, Arc<dyn TableProvider>> {
        Box::pin(async move {
            options.check("reading parquet", parquet_read::TABLE)?;
            let rebase = RebaseModes::of_parquet(session.conf(), options)?;
            let merge = options.value(parquet_read::MERGE_SCHEMA)?;
            let merge = merge.unwrap_or_else(|| session.conf().value(settings::PARQUET_MERGE_SCHEMA));
            let (columns, stored_schema) = match listing.schema.take() {
                Some(columns) => (columns, None),
                None => infer_schema(session, listing.for_inference(session), merge).await?,
            };

            // A partition column hides a column of its name in the files.
            let columns = types::arrow_schema(&types::nullable_schema(&columns))?;
            let is_partition =
                |name: &str| listing.partitions.fields.iter().any(|field| field.name.eq_ignore_ascii_case(name));
            let columns: Vec<_> =
                columns.fields().iter().filter(|field| !is_partition(field.name())).cloned().collect();

            let columns = Schema::new(columns);
            let case_sensitive = listing.case_sensitive;
            let ignored = listing.ignored;
            let (partitions, files) = listing.into_files(&columns)?;
            Ok(Arc::new(ParquetTable {
                stored_schema,
                ignored,
                ..ParquetTable::new(&columns, partitions, files, case_sensitive, rebase)
            }) as _)
        })
    }

    fn encoder(&self, conf: &Conf, options: &Options, columns: &StructType) -> Result<Arc<dyn Encoder>, SparkError> {
        Ok(Arc::new(write::ParquetEncoder::new(conf, options, columns)?))
    }
}

/// Parquet files, whose fields are matched with those of the table by name.
#[derive(Debug)]
pub struct ParquetTable {
    table: TableSchema,
    case_sensitive: bool,
    ignored: IgnoredFiles,
    partitions: SchemaRef,
    pub(super) files: Vec<TableFile>,
    pub(super) stored_schema: Option<StructType>,
    rebase: RebaseModes,
}

/// Infers the schema from the first Parquet file, or from all files if `merge` is set. Also returns the first schema
/// that Spark has stored in them.
async fn infer_schema(
    session: &dyn ConnectorSession,
    InferenceFiles { files, ignored, .. }: InferenceFiles,
    merge: bool,
) -> Result<(StructType, Option<StructType>), SparkError> {
    let runtime = session.context().runtime_env();
    let files = if merge { &files[..] } else { &files[..files.len().min(1)] };
    let located = |file: &FoundFile| Ok((store_of(&file.location, &runtime)?, object(file)?));
    let objects = files.iter().map(located).collect::<DataFusionResult<Vec<_>>>()?;

    let cache = runtime.cache_manager.get_file_metadata_cache();
    let reads: Vec<_> = objects
        .iter()
        .map(|(store, object)| footer::cached(&**store, object, &*cache, PageIndexPolicy::Optional, None))
        .collect();
    let mut footers =
        futures::stream::iter(reads).buffered(FOOTERS_AT_ONCE).zip(futures::stream::iter(&objects)).boxed();
    let mut merged = None;
    let case_sensitive = session.conf().case_sensitive();
    let mut stored = None;
    while let Some((footer, (store, object))) = footers.next().await {
        let (schema, footer) = match footer.and_then(|footer| Ok((times::arrow_schema(&footer)?, footer))) {
            Ok(read) => read,
            Err(error) => {
                skipping::skip(ignored, &**store, object, error).await?;
                continue;
            }
        };
        let of_spark = schema.metadata().get(SPARK_SCHEMA_KEY).and_then(|json| schema_from_json(json).ok());
        let fields = footer::hints::with_fine_durations(&schema.fields);
        let is_of_spark = of_spark.is_some() || schema.metadata().contains_key(SPARK_VERSION_KEY);
        let fields = LegacyTypes::new(session.conf(), is_of_spark).apply(&fields);
        let mut columns = types::nullable_schema(&types::struct_from_arrow(&fields)?);
        if schema.flattened_fields().iter().any(|field| variants::has_variant_fields(field.data_type())) {
            let leaves = variants::annotated_leaves(footer.file_metadata().schema());
            variants::restore(&mut columns, of_spark.as_ref(), &mut leaves.as_slice());
        }
        if let Some(declared) = &of_spark {
            intervals::restore_fields(&mut columns, declared);
        }
        stored = stored.or(of_spark);
        merged = Some(merge::merge_schemas(&merged.unwrap_or_default(), &columns, case_sensitive)?);
    }
    Ok((merged.ok_or_else(|| no_schema(&Parquet))?, stored))
}

impl ParquetTable {
    /// The table has `columns`, which must be nullable at every depth, followed by the partition columns.
    fn new(
        columns: &Schema,
        partitions: SchemaRef,
        files: Vec<TableFile>,
        case_sensitive: bool,
        rebase: RebaseModes,
    ) -> Self {
        let table = TableSchema::builder(Arc::new(columns.clone()))
            .with_table_partition_cols(partitions.fields().clone())
            .build();
        Self { table, case_sensitive, ignored: IgnoredFiles::default(), partitions, files, stored_schema: None, rebase }
    }

    pub(crate) fn with_property(&self, property: FileProperty, name: &str) -> Self {
        let partitions = property.appended_to_schema(&self.partitions, name);
        let table = TableSchema::builder(Arc::clone(self.table.file_schema()))
            .with_table_partition_cols(partitions.fields().clone())
            .build();
        let files = self.files.iter().map(|file| file.with_property(property)).collect();
        Self {
            table,
            case_sensitive: self.case_sensitive,
            ignored: self.ignored,
            partitions,
            files,
            stored_schema: None,
            rebase: self.rebase,
        }
    }
}

impl TableProvider for ParquetTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(self.table.table_schema())
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> DataFusionResult<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    table_scan!(plan_scan);
}

impl ParquetTable {
    fn plan_scan<'a>(
        &'a self,
        state: &'a dyn PlanSession,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        limit: Option<usize>,
    ) -> Planned<'a> {
        Box::pin(async move {
            let mut scan = ParquetScan::new(self.table.clone(), self.case_sensitive);
            scan.rebase = Some(self.rebase);
            scan.ignored = self.ignored;
            for file in &self.files {
                if file.file.size == 0 || !may_pass(state, filters, &self.partitions, &file.values)? {
                    continue;
                }
                scan.add(file, None, state)?;
            }

            let limit = if filters.is_empty() { limit } else { None };
            scan.plan(projection.cloned(), limit, state)
        })
    }
}
