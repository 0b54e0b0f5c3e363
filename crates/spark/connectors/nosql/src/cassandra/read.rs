//! Batch reads: the partitions that the filters name, or else ranges of tokens in parallel.

use std::fmt;
use std::sync::Arc;

use andiron_operators::table_scan::{Planned, table_scan};
use andiron_plan::spec::{StructField, StructType};
use andiron_values::{Exception, SparkError, types};
use arrow::array::{RecordBatch, RecordBatchOptions};
use arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{Result as DataFusionResult, project_schema};
use datafusion::datasource::TableType;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use futures::{StreamExt as _, TryStreamExt as _};
use scylla::client::pager::TypedRowStream;
use scylla::statement::prepared::PreparedStatement;
use scylla::value::Row;

use super::decode;
use super::encode::Cells;
use super::filters::Selection;
use super::options::{TableOptions, cassandra};
use super::table::{Role, Table, quoted};
use crate::destination::failure;
use crate::settings::Settings as _;
use crate::value::joined;

#[derive(Debug)]
pub(super) struct Reader {
    options: TableOptions,
    schema: SchemaRef,
    parallelism: usize,
}

impl Reader {
    pub(super) async fn open(
        options: TableOptions,
        given: Option<&StructType>,
        parallelism: usize,
    ) -> Result<Self, SparkError> {
        let adds_column =
            |key: &str| ["ttl.", "writetime."].iter().any(|prefix| key.to_lowercase().starts_with(prefix));
        if let Some((key, _)) = options.settings.iter().find(|(key, _)| adds_column(key)) {
            return Err(SparkError::unsupported(format!("the option `{key}` for reading Cassandra")));
        }
        if given.is_some() {
            return Err(SparkError::plain(
                Exception::Unsupported,
                "DefaultSource source does not support user-specified schema.",
            ));
        }

        let mut fields = Vec::new();
        for column in Table::open(&options).await?.columns {
            fields.push(StructField::new(
                column.name,
                decode::spark_type(&column.cql_type)?,
                column.role != Role::PartitionKey,
            ));
        }
        Ok(Self { options, schema: types::arrow_schema(&StructType::new(fields))?, parallelism: parallelism.max(1) })
    }

    fn planned<'a>(
        &'a self,
        _state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        limit: Option<usize>,
    ) -> Planned<'a> {
        Box::pin(async move {
            let schema = project_schema(&self.schema, projection)?;
            let partitions = self.partitions(&schema, filters).await.map_err(SparkError::into_datafusion)?;
            Ok(Arc::new(StreamingTableExec::try_new(schema, partitions, None, [], false, limit)?) as _)
        })
    }

    async fn partitions(
        &self,
        schema: &SchemaRef,
        filters: &[Expr],
    ) -> Result<Vec<Arc<dyn PartitionStream>>, SparkError> {
        let table = Table::open(&self.options).await?;
        let settings = &self.options.settings;
        let filters = if settings.value(cassandra::PUSHDOWN)? { filters } else { &[] };
        let Selection { conditions, values } = match Selection::of_keys(&table, filters) {
            Some(selection) => selection,
            None if has_murmur3_tokens(&table).await == Some(true) => {
                Selection::of_token_ranges(&table, self.parallelism)
            }
            None => Selection::all(),
        };

        // A count needs no column, but CQL does.
        let fields = if schema.fields().is_empty() { &self.schema.fields()[..1] } else { &schema.fields()[..] };
        let columns = joined(fields.iter().map(|field| quoted(field.name())), ", ");
        let clause = if conditions.is_empty() { String::new() } else { format!(" WHERE {}", conditions.join(" AND ")) };
        let mut select = table.prepare(&format!("SELECT {columns} FROM {}{clause}", table.cql_name)).await?;
        select.set_consistency(self.options.consistency(cassandra::INPUT_CONSISTENCY_LEVEL)?);
        select.set_page_size(settings.count(cassandra::FETCH_ROWS, 1)? as i32);
        select.set_is_idempotent(true);

        let scan = Arc::new(Scan { table, select, schema: Arc::clone(schema) });
        let shares = values.chunks(values.len().div_ceil(self.parallelism).max(1));
        Ok(shares.map(|values| Arc::new(Partition { scan: Arc::clone(&scan), values: values.to_vec() }) as _).collect())
    }
}

async fn has_murmur3_tokens(table: &Table) -> Option<bool> {
    let found = table.session.query_unpaged("SELECT partitioner FROM system.local", ()).await.ok()?;
    Some(found.into_rows_result().ok()?.first_row::<(&str,)>().ok()?.0.ends_with(".Murmur3Partitioner"))
}

impl TableProvider for Reader {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> DataFusionResult<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    table_scan!(planned);
}

struct Scan {
    table: Table,
    select: PreparedStatement,
    schema: SchemaRef,
}

impl Scan {
    async fn rows(self: Arc<Self>, values: Cells) -> Result<TypedRowStream<Row>, String> {
        let pages = self.table.session.execute_iter(self.select.clone(), values).await;
        pages.map_err(|error| error.to_string())?.rows_stream().map_err(|error| error.to_string())
    }

    fn batch(&self, rows: &[Row]) -> Result<RecordBatch, SparkError> {
        let columns = self.schema.fields().iter().enumerate().map(|(index, field)| {
            let values: Vec<_> = rows.iter().map(|row| row.columns.get(index)?.as_ref()).collect();
            decode::column(&values, field.data_type())
        });
        let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
        Ok(RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns.collect::<Result<_, _>>()?, &options)?)
    }
}

struct Partition {
    scan: Arc<Scan>,
    values: Vec<Cells>,
}

impl fmt::Debug for Partition {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.scan.select.get_statement())
    }
}

impl PartitionStream for Partition {
    fn schema(&self) -> &SchemaRef {
        &self.scan.schema
    }

    fn execute(&self, context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let scan = Arc::clone(&self.scan);
        let results = futures::stream::iter(self.values.clone()).then(move |values| Arc::clone(&scan).rows(values));
        let rows = results.map_ok(|rows| rows.map_err(|error| error.to_string())).try_flatten();

        let scan = Arc::clone(&self.scan);
        let batch_rows = context.session_config().batch_size().min(scan.select.get_page_size() as usize);
        let batches = rows.try_chunks(batch_rows).map(move |rows| match rows {
            Ok(rows) => scan.batch(&rows),
            Err(error) => {
                Err(failure(format!("Exception during execution of {}: {}", scan.select.get_statement(), error.1)))
            }
        });
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(self.schema()), batches.map_err(SparkError::into_datafusion)))
    }
}
