//! The read set of a transaction, and whether a file of another writer belongs to it.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use andiron_connector_api::connector::ConnectorSession;
use andiron_functions::scalar::cast::{CastRules, cast_array};
use andiron_plan::spec;
use andiron_planner::read_set::{RecordedScan, TableVersion};
use andiron_tables::relations::projected;
use andiron_values::SparkError;
use andiron_values::datetime::Zone;
use arrow::array::{ArrayRef, AsArray, RecordBatch, RecordBatchOptions, StringViewArray};
use arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::common::DFSchema;
use datafusion::datasource::MemTable;
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::{Expr, LogicalPlan};

use super::log::Table;
use super::mapping::physical_name;
use super::partition_values::{PartitionText, partition_key};
use super::plan::WritePlan;
use super::schema::{self, same_name};

/// The rows that a read selected.
#[derive(Debug, Clone)]
pub(super) enum Predicate {
    All,
    /// A statement's condition, which may refer to the table by an alias and may also refer to other tables.
    Condition {
        alias: Option<String>,
        condition: spec::Expr,
    },
    /// The filters of a scan, over its columns.
    Filters {
        schema: SchemaRef,
        filters: Vec<Expr>,
    },
    Partitions(HashSet<PartitionText>),
}

/// The files whose removal by another writer invalidates a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadFiles {
    /// All in the partitions that the predicate selects.
    Selected,
    /// The files that the transaction removes, which are all files with a row that the predicate selects.
    Removed,
    /// No file was opened.
    None,
}

/// One read of a table.
#[derive(Debug, Clone)]
pub(super) struct Read {
    pub(super) predicate: Predicate,
    pub(super) files: ReadFiles,
    /// The version that was read, if it may be older than the transaction's.
    pub(super) version: Option<u64>,
}

/// The table's URL, with one spelling for the schemes that name the same store.
pub(super) fn url_of(table: &Table) -> String {
    let (scheme, rest) = table.table_url().as_str().split_once(':').unwrap_or_default();
    match scheme {
        "s3a" => format!("s3:{rest}"),
        "abfss" | "wasb" | "wasbs" => format!("abfs:{}", rest.replacen(".blob.", ".dfs.", 1)),
        _ => format!("{scheme}:{rest}"),
    }
}

pub(super) fn version_of(table: &Table) -> TableVersion {
    TableVersion { url: url_of(table), version: table.version() }
}

/// The scans of a table by the session's statement.
pub(super) fn scans_of(session: &dyn ConnectorSession, table: &Table) -> Vec<Read> {
    let read = |RecordedScan { table, schema, filters }| Read {
        predicate: Predicate::Filters { schema, filters },
        files: ReadFiles::Selected,
        version: table.version,
    };
    session.statement().reads().scans_of(&url_of(table)).into_iter().map(read).collect()
}

/// A file that another writer has added or removed.
#[derive(Debug)]
pub(super) struct LoggedFile {
    pub(super) path: String,
    /// Old writers leave them out of `remove`.
    pub(super) partition_values: Option<HashMap<String, Option<String>>>,
}

/// A deterministic condition over the partition columns, which the schema has in the table's order.
struct PartitionFilter {
    schema: DFSchema,
    /// The condition at different values of `now()`; it holds if one of them does.
    variants: Vec<Expr>,
}

/// Decides which files a read covers. Like Delta, it uses only partition values. If in doubt, a file is covered.
pub(super) struct PartitionMatcher<'a> {
    session: &'a dyn ConnectorSession,
    plan: &'a WritePlan,
    zone: Zone,
    /// The partition columns.
    schema: SchemaRef,
    /// When the transaction began.
    start_ms: i64,
}

impl<'a> PartitionMatcher<'a> {
    pub(super) fn new(
        session: &'a dyn ConnectorSession,
        plan: &'a WritePlan,
        start_ms: i64,
    ) -> Result<Self, SparkError> {
        let zone = Zone::of_session(&session.conf().time_zone_name())?;
        let schema = Arc::new(partition_columns(&*plan.arrow_schema()?, &plan.partition_by));
        Ok(Self { session, plan, zone, schema, start_ms })
    }

    /// The first file that may have rows for which the predicate is true.
    pub(super) async fn first<'f>(&self, predicate: &Predicate, files: &'f [LoggedFile]) -> Option<&'f LoggedFile> {
        if files.is_empty() || self.plan.partition_by.is_empty() {
            return files.first();
        }
        let key = |file: &LoggedFile| {
            // The file may be of a version with other partition columns.
            let values = file.partition_values.as_ref().filter(|values| self.has_all_columns(values))?;
            Some(partition_key(&file.path, values, &self.plan.schema, &self.plan.partition_by, self.zone))
        };
        let Some(keys) = files.iter().map(key).collect::<Option<Vec<_>>>() else { return files.first() };

        let filters = match predicate {
            Predicate::All => Vec::new(),
            Predicate::Partitions(read) => {
                return keys.iter().position(|key| read.contains(key)).map(|index| &files[index]);
            }
            Predicate::Filters { schema, filters } => self.scan_filters(schema, filters),
            Predicate::Condition { alias, condition } => self.condition_filters(alias.as_deref(), condition).await,
        };
        // A filter that cannot be evaluated, because it needs other columns or fails, excludes nothing.
        let results: Vec<Vec<bool>> = filters.iter().filter_map(|filter| self.evaluate(filter, &keys).ok()).collect();
        (0..files.len()).find(|&index| results.iter().all(|holds| holds[index])).map(|index| &files[index])
    }

    /// Whether a condition on partition columns alone is true for each of the partitions.
    pub(super) async fn holds(&self, condition: &spec::Expr, keys: &[PartitionText]) -> Result<Vec<bool>, SparkError> {
        self.evaluate(&self.resolve(None, condition).await?, keys)
    }

    fn has_all_columns(&self, values: &HashMap<String, Option<String>>) -> bool {
        let fields = self.plan.partition_by.iter().filter_map(|name| schema::field(&self.plan.schema, name));
        fields.map(physical_name).all(|name| values.contains_key(name))
    }

    fn scan_filters(&self, schema: &Schema, filters: &[Expr]) -> Vec<PartitionFilter> {
        let Ok(schema) = DFSchema::try_from(partition_columns(schema, &self.plan.partition_by)) else {
            return Vec::new();
        };
        let filter =
            |filter: &Expr| PartitionFilter { schema: schema.clone(), variants: vec![unnormalize_col(filter.clone())] };
        filters.iter().map(filter).collect()
    }

    async fn condition_filters(&self, alias: Option<&str>, condition: &spec::Expr) -> Vec<PartitionFilter> {
        let mut pending = vec![condition];
        let mut filters = Vec::new();
        while let Some(next) = pending.pop() {
            match next {
                spec::Expr::Function(call) if call.name == "and" => pending.extend(&call.arguments),
                conjunct => filters.extend(self.resolve(alias, conjunct).await.ok()),
            }
        }
        filters
    }

    /// Fails if the conjunct needs more than the partition columns.
    async fn resolve(&self, alias: Option<&str>, conjunct: &spec::Expr) -> Result<PartitionFilter, SparkError> {
        let empty = Arc::new(MemTable::try_new(Arc::clone(&self.schema), vec![Vec::new()])?);
        let mut input = self.session.table(empty, &[])?;
        input.columns.iter_mut().for_each(|column| column.qualifiers = alias.map(str::to_owned).into_iter().collect());
        let project = |input| projected(input, vec![conjunct.clone()]);
        let resolved = self.session.resolved_over(input, project).await?;

        let mut filter = PartitionFilter { schema: DFSchema::empty(), variants: Vec::new() };
        // The statement has evaluated `current_date()` at some time between these two.
        for now_ms in [self.start_ms, andiron_values::datetime::now_ms()] {
            let LogicalPlan::Projection(projection) = resolved.clone().in_micro_batch(now_ms)?.plan else {
                return Err(not_a_filter());
            };
            filter.schema = projection.input.schema().as_ref().clone();
            filter.variants.push(projection.expr.first().ok_or_else(not_a_filter)?.clone().unalias());
        }
        Ok(filter)
    }

    /// Whether the filter is true for each partition.
    fn evaluate(&self, filter: &PartitionFilter, keys: &[PartitionText]) -> Result<Vec<bool>, SparkError> {
        let fields = filter.schema.fields();
        if fields.len() != self.plan.partition_by.len() || filter.variants.iter().any(Expr::is_volatile) {
            return Err(not_a_filter());
        }
        let columns = fields.iter().enumerate().map(|(index, field)| self.values(keys, index, field.data_type()));
        let columns: Vec<ArrayRef> = columns.collect::<Result<_, _>>()?;
        let rows = RecordBatchOptions::new().with_row_count(Some(keys.len()));
        let batch = RecordBatch::try_new_with_options(Arc::new(filter.schema.as_arrow().clone()), columns, &rows)?;

        let mut holds = vec![false; keys.len()];
        for variant in &filter.variants {
            let physical = andiron_functions::scalar::compiled::physical_expr(variant.clone(), &filter.schema)?;
            let result = physical.evaluate(&batch)?.into_array(keys.len())?;
            let result = result.as_boolean_opt().ok_or_else(not_a_filter)?;
            holds.iter_mut().zip(result).for_each(|(holds, value)| *holds |= value == Some(true));
        }
        Ok(holds)
    }

    /// The values of one partition column.
    fn values(&self, keys: &[PartitionText], column: usize, to: &DataType) -> Result<ArrayRef, SparkError> {
        let texts: ArrayRef = Arc::new(keys.iter().map(|key| key[column].as_deref()).collect::<StringViewArray>());
        let column_type = self.schema.field(column).data_type();
        // A partition key holds timestamps as microseconds.
        let parsed = if matches!(column_type, DataType::Timestamp(..)) { &DataType::Int64 } else { column_type };
        let values = cast_array(&texts, parsed, CastRules { ansi: true, zone: self.zone })?;
        let strict = arrow::compute::CastOptions { safe: false, ..Default::default() };
        Ok(arrow::compute::cast_with_options(&arrow::compute::cast(&values, column_type)?, to, &strict)?)
    }
}

fn not_a_filter() -> SparkError {
    SparkError::unsupported("a partition filter that is not a deterministic condition on partition columns")
}

fn partition_columns(schema: &Schema, partition_by: &[String]) -> Schema {
    let field = |name: &String| schema.fields().iter().find(|field| same_name(field.name(), name)).cloned();
    Schema::new(partition_by.iter().filter_map(field).collect::<Vec<_>>())
}
