//! A resolved relation: a DataFusion plan whose columns have internal names, and the names that the user sees. Spark
//! allows duplicate column names and any characters in them; DataFusion does not, so the user's names never enter a
//! plan.

pub mod batch_time;
pub mod seeds;

use std::any::Any;
use std::hash::{BuildHasher as _, RandomState};
use std::pin::Pin;
use std::sync::Arc;

use andiron_plan::spec::{DataType as SparkType, StructField, StructType};
use andiron_traversal::{Traverse as _, TraversePlan as _};
use andiron_values::options::location::PATH;
use andiron_values::{Options, SparkError, types};
use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use async_trait::async_trait;
use datafusion::catalog::{Session as DataFusionSession, TableProvider};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result as DataFusionResult, ScalarValue};
use datafusion::datasource::{DefaultTableSource, TableType};
use datafusion::logical_expr::{Expr, ExprSchemable as _, LogicalPlan};
use datafusion::physical_plan::ExecutionPlan;
use futures::Stream;

use crate::file_property::FileProperty;
use crate::identity::Identity;

/// Batches of rows, under the names the user sees.
pub type BatchStream = Pin<Box<dyn Stream<Item = Result<RecordBatch, SparkError>> + Send>>;

/// A column of a resolved relation.
#[derive(Debug, Clone, PartialEq)]
pub struct OutputColumn {
    /// The name the user sees.
    pub name: String,
    /// The name in the plan.
    pub internal: String,
    /// The relation names that can qualify it: `t` in `t.a`. The full name of its table is one of them, with its parts
    /// joined by a character that no name has.
    pub qualifiers: Vec<String>,
    pub identity: Identity,
    /// Spark's field metadata. It is shared, because that of a vector may describe each of its features.
    pub metadata: Arc<andiron_plan::types::Metadata>,
    /// The fields of an interval, which its Arrow type does not hold.
    pub interval_fields: Option<types::IntervalFields>,
    /// The column's type, if that is or contains a type that Arrow lacks: see [`SparkType::is_refinement`].
    pub udt: Option<Arc<SparkType>>,
}

const NAME_SEPARATOR: &str = "\0";

impl OutputColumn {
    /// Makes it a column of the table or view with this name, which may include the catalog and the database.
    pub fn qualify(&mut self, table: &[String]) {
        let full_name = (table.len() > 1).then(|| table.join(NAME_SEPARATOR));
        self.qualifiers = table.last().cloned().into_iter().chain(full_name).collect();
    }

    /// The longest name of its relation.
    pub fn relation_name(&self) -> Vec<&str> {
        let full_name = self.qualifiers.iter().find(|name| name.contains(NAME_SEPARATOR));
        full_name.or(self.qualifiers.first()).iter().flat_map(|name| name.split(NAME_SEPARATOR)).collect()
    }

    /// Whether a name of its relation ends with these parts. True for no parts.
    pub fn has_qualifier(&self, parts: &[String], is_same: impl Fn(&str, &str) -> bool) -> bool {
        let has_parts = |name: &String| {
            let mut known = name.rsplit(NAME_SEPARATOR);
            parts.iter().rev().all(|part| known.next().is_some_and(|known| is_same(known, part)))
        };
        parts.is_empty() || self.qualifiers.iter().any(has_parts)
    }

    /// As in Spark, it is no longer a column of the DataFrames below, even if the name is the same.
    pub fn rename(&mut self, name: &str) {
        self.identity = Identity::default();
        name.clone_into(&mut self.name);
    }

    /// The type as Spark shows it, given the column's field in the plan.
    pub fn spark_type(&self, field: &Field) -> Result<SparkType, SparkError> {
        let data_type = types::with_interval_fields(types::from_arrow(field)?, self.interval_fields);
        Ok(match &self.udt {
            Some(declared) => data_type.with_udts_of(declared),
            None => data_type,
        })
    }
}

/// The value of [`OutputColumn::udt`] for a column of this type.
pub fn udt_of(data_type: &SparkType) -> Option<Arc<SparkType>> {
    data_type.has_refinement().then(|| Arc::new(data_type.clone()))
}

/// A relation that can be run, or whose streaming sources can be bounded and then run.
#[derive(Debug, Clone)]
pub struct Resolved {
    /// The plan, its columns under internal names.
    pub plan: LogicalPlan,
    /// The columns in order; as many as the plan has.
    pub columns: Vec<OutputColumn>,
}

impl Resolved {
    /// The schema as Spark shows it.
    pub fn schema(&self) -> Result<StructType, SparkError> {
        let fields = self.plan.schema().fields().iter().zip(&self.columns).map(|(field, column)| {
            Ok(StructField {
                name: column.name.clone(),
                data_type: column.spark_type(field)?,
                nullable: field.is_nullable(),
                metadata: column.metadata.as_ref().clone(),
            })
        });
        Ok(StructType { fields: fields.collect::<Result<_, SparkError>>()? })
    }

    /// The Arrow schema of the plan's output, with the names that the user sees.
    pub fn arrow_schema(&self) -> SchemaRef {
        let fields = self
            .plan
            .schema()
            .fields()
            .iter()
            .zip(&self.columns)
            .map(|(field, column)| Field::new(&column.name, field.data_type().clone(), field.is_nullable()));
        Arc::new(Schema::new(fields.collect::<Vec<_>>()))
    }

    /// The distinct streaming sources in plan order. A source's index here is its number in the checkpoint.
    pub fn streaming_sources(&self) -> Vec<Arc<StreamingSource>> {
        let mut found: Vec<Arc<StreamingSource>> = Vec::new();
        // The visitor cannot fail.
        let _ = self.plan.apply_into_subqueries(|node| {
            if let Some(source) = streaming_scan(node)
                && !found.iter().any(|known| known.id == source.id)
            {
                found.push(source);
            }
            Ok(TreeNodeRecursion::Continue)
        });
        found
    }

    /// Whether the relation reads a stream, so that only `writeStream` can run it.
    pub fn is_streaming(&self) -> bool {
        !self.streaming_sources().is_empty()
    }

    /// Gives the relation the time and the seeds of one micro-batch.
    ///
    /// `now_ms` is the value of `current_timestamp()` in milliseconds since the epoch. A batch that runs again has the
    /// time that its offsets were written with (Spark's `batchTimestampMs`). In a stream it has the marks of
    /// [`batch_time`].
    pub fn in_micro_batch(self, now_ms: i64) -> Result<Self, SparkError> {
        let plan = if self.is_streaming() { batch_time::marked(self.plan)? } else { self.plan };
        Ok(Self { plan: with_replaced(plan, |expr| bind_to_batch(expr, now_ms))?.data, columns: self.columns })
    }

    /// Fixes the value of `current_timestamp()`, for a statement that runs several queries.
    pub fn at_time(self, now_ms: i64) -> Result<Self, SparkError> {
        Ok(Self { plan: batch_time::at(self.plan, now_ms)?, columns: self.columns })
    }

    /// Gives each random function without a seed one of its own. The same plan and `seeds` give the same values again.
    /// In a stream only the samples of static tables get one, because other values must differ between batches.
    pub fn with_seeds(self, seeds: &RandomState) -> Result<Self, SparkError> {
        let is_streaming = self.is_streaming();
        let mut count = 0;
        let seeded = |mut expr: Expr| {
            if let Some(seed) = seeds::missing(&mut expr, is_streaming) {
                count += 1;
                *seed = Some(seeds.hash_one(count).cast_signed());
                return Ok(Transformed::yes(expr));
            }
            Ok(Transformed::no(expr))
        };
        Ok(Self { plan: with_replaced(self.plan, seeded)?.data, columns: self.columns })
    }

    /// Completes the seeds of a stream's samples for one micro-batch. Without this they draw new ones for each run.
    pub fn with_batch_id(self, batch_id: i64) -> Result<Self, SparkError> {
        let plan = with_replaced(self.plan, |expr| Ok(seeds::in_batch(expr, batch_id)))?.data;
        Ok(Self { plan, columns: self.columns })
    }
}

/// Whether the micro-batches of a plan differ in more than the rows of its streams: in time, seeds or static tables.
pub fn varies_by_batch(plan: &LogicalPlan) -> Result<bool, SparkError> {
    let mut reads_table = false;
    plan.apply_into_subqueries(|node| {
        reads_table |= matches!(node, LogicalPlan::TableScan(_)) && streaming_scan(node).is_none();
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(reads_table || with_replaced(plan.clone(), |expr| bind_to_batch(expr, 0))?.transformed)
}

/// Whether a plan has a random function, which gets a new seed in each micro-batch.
pub fn has_seeds(plan: &LogicalPlan) -> Result<bool, SparkError> {
    Ok(with_replaced(plan.clone(), reseeded)?.transformed)
}

fn reseeded(expr: Expr) -> DataFusionResult<Transformed<Expr>> {
    if is_now(&expr) { Ok(Transformed::no(expr)) } else { bind_to_batch(expr, 0) }
}

/// Applies `replace` to every part of a plan's expressions.
fn with_replaced(
    plan: LogicalPlan,
    mut replace: impl FnMut(Expr) -> DataFusionResult<Transformed<Expr>>,
) -> DataFusionResult<Transformed<LogicalPlan>> {
    plan.transform_up_into_subqueries(|node| node.map_exprs(|expr| expr.transform_up(&mut replace)))
}

pub fn is_now(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.name() == "now" && call.args.is_empty())
}

fn time_value(now_ms: i64, of_now: &DataType) -> DataFusionResult<ScalarValue> {
    ScalarValue::TimestampNanosecond(Some(now_ms.saturating_mul(1_000_000)), None).cast_to(of_now)
}

/// Replaces `now()` with a literal, and gives a random function a new seed. Other expressions are unchanged.
fn bind_to_batch(expression: Expr, now_ms: i64) -> DataFusionResult<Transformed<Expr>> {
    match &expression {
        now if is_now(now) => {
            let value = time_value(now_ms, &expression.get_type(&DFSchema::empty())?)?;
            Ok(Transformed::yes(Expr::Literal(value, None)))
        }
        Expr::ScalarFunction(call) if andiron_functions::scalar::udf::is_random(call.name()) => {
            andiron_functions::scalar::random::in_micro_batch(call.clone())
                .map(Transformed::yes)
                .map_err(SparkError::into_datafusion)
        }
        _ => Ok(Transformed::no(expression)),
    }
}

/// A batch or streaming read.
#[derive(Debug, Clone)]
pub struct SourceRead {
    /// The format's name as the user wrote it.
    pub format: String,
    pub options: Options,
    /// The schema the user gave.
    pub schema: Option<StructType>,
    /// `load(paths)`; the option `path` is not in here.
    pub paths: Vec<String>,
    /// The conditions of `read.jdbc(predicates=..)`, one for each partition.
    pub predicates: Vec<String>,
    /// The name of the source in the checkpoint.
    pub source_name: Option<String>,
}

impl SourceRead {
    /// The paths to read: `load`'s, else the option `path`.
    pub fn all_paths(&self) -> Vec<String> {
        if self.paths.is_empty() {
            self.options.value(PATH).map(str::to_owned).into_iter().collect()
        } else {
            self.paths.clone()
        }
    }
}

/// A streaming read as the user wrote it. Its leaf in a plan has no rows until a batch bounds it.
#[derive(Debug, Clone)]
pub struct StreamingSource {
    /// Distinguishes the reads of one plan.
    pub id: u64,
    pub read: SourceRead,
    pub schema: SchemaRef,
    /// What the last columns of the schema hold.
    pub file_properties: Vec<FileProperty>,
    /// The work that its connector has taken out of the query, in a type of that connector.
    pub pushed: Option<Arc<dyn Any + Send + Sync>>,
}

impl StreamingSource {
    /// The id is random instead of a per-plan counter, because a plan may join the streams of several views.
    pub fn new(read: SourceRead, schema: SchemaRef) -> Self {
        Self { id: uuid::Uuid::new_v4().as_u64_pair().1, read, schema, file_properties: Vec::new(), pushed: None }
    }

    /// Another source, whose last column is a property of each row's file.
    pub fn with_property(&self, property: FileProperty, name: &str) -> Self {
        let file_properties = [&self.file_properties[..], &[property]].concat();
        Self { file_properties, ..Self::new(self.read.clone(), property.appended_to_schema(&self.schema, name)) }
    }

    /// The columns without those of the file properties.
    pub fn stored_fields(&self) -> &[FieldRef] {
        &self.schema.fields()[..self.schema.fields().len() - self.file_properties.len()]
    }

    /// The file properties with the names of their columns.
    pub fn property_columns(&self) -> impl Iterator<Item = (FileProperty, &str)> {
        let names = self.schema.fields()[self.stored_fields().len()..].iter().map(|field| field.name().as_str());
        self.file_properties.iter().copied().zip(names)
    }
}

/// The leaf that stands for a streaming source until a batch bounds it.
#[derive(Debug)]
pub struct StreamingTable {
    pub source: Arc<StreamingSource>,
}

#[async_trait]
impl TableProvider for StreamingTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.source.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    async fn scan(
        &self,
        _state: &dyn DataFusionSession,
        _projection: Option<&Vec<usize>>,
        _filters: &[Expr],
        _limit: Option<usize>,
    ) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
        Err(streaming_must_be_started(&self.source.read.format).into_datafusion())
    }
}

/// Spark's error for collecting or showing a stream.
pub fn streaming_must_be_started(format: &str) -> SparkError {
    SparkError::analysis(
        "STREAMING_FROM_BATCH",
        "0A000",
        format!("Queries with streaming sources must be executed with writeStream.start();\n{format}"),
    )
}

pub fn streaming_scan(node: &LogicalPlan) -> Option<Arc<StreamingSource>> {
    let LogicalPlan::TableScan(scan) = node else { return None };
    let provider = (scan.source.as_ref() as &dyn Any).downcast_ref::<DefaultTableSource>()?;
    let table = (provider.table_provider.as_ref() as &dyn Any).downcast_ref::<StreamingTable>()?;
    Some(Arc::clone(&table.source))
}

/// Refuses to write a streaming relation as a batch.
pub fn refuse_streaming(rows: &Resolved) -> Result<(), SparkError> {
    if rows.is_streaming() {
        return Err(SparkError::analysis(
            "CALL_ON_STREAMING_DATASET_UNSUPPORTED",
            "42KDE",
            "The method `write` can not be called on streaming Dataset/DataFrame.",
        )
        .with("methodName", "`write`"));
    }
    Ok(())
}
