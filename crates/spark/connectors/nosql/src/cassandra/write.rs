//! Writes: one prepared statement for each row, sent in unlogged batches of rows with the same partition key.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use andiron_connector_api::connector::{DataWriter, Pending, WriteTask};
use andiron_plan::spec::SaveMode;
use andiron_planner::resolved::BatchStream;
use andiron_values::options::{OptionalInteger, OptionalText};
use andiron_values::{Exception, Options, SparkError};
use arrow::array::RecordBatch;
use arrow::datatypes::Schema;
use futures::TryStreamExt as _;
use futures::stream::FuturesUnordered;
use indexmap::IndexMap;
use scylla::errors::{DbError, ExecutionError, RequestAttemptError};
use scylla::frame::response::result::{ColumnType, NativeType};
use scylla::statement::Consistency;
use scylla::statement::batch::{Batch, BatchType};
use scylla::statement::prepared::PreparedStatement;
use tokio::time::Instant;

use super::encode::{Cells, type_name};
use super::options::{TableOptions, cassandra};
use super::table::{Column, Role, Table, quoted};
use crate::destination::{Destination, excerpt, failure};
use crate::limits::RETRY_PAUSE;
use crate::settings::{Settings as _, invalid};
use crate::value::{Row, Rows, joined};

/// The value of TTL or TIMESTAMP in a USING clause.
enum Using {
    Default,
    Constant(i64),
    Column(String),
}

impl Using {
    fn new(settings: &Options, option: OptionalText, setting: OptionalInteger) -> Result<Self, SparkError> {
        Ok(match (settings.value(option), settings.value(setting)?) {
            (Some(text), _) => text.parse().map_or_else(|_| Self::Column(text.to_owned()), Self::Constant),
            (None, None | Some(0)) => Self::Default,
            (None, Some(constant)) => Self::Constant(constant),
        })
    }

    fn is_column(&self, name: &str) -> bool {
        matches!(self, Self::Column(own) if own == name)
    }
}

pub(super) struct Output {
    options: TableOptions,
    consistency: Consistency,
    ttl: Using,
    timestamp: Using,
    if_not_exists: bool,
    ignores_nulls: bool,
    batch_rows_max: usize,
    batch_bytes_max: usize,
    concurrency: usize,
    retries: usize,
    bytes_per_second: Option<f64>,
}

impl Output {
    pub(super) fn new(options: TableOptions, mode: SaveMode) -> Result<Self, SparkError> {
        let settings = &options.settings;
        if mode == SaveMode::Overwrite && !settings.value(cassandra::CONFIRM_TRUNCATE)? {
            let message = "You are attempting to use overwrite mode which will truncate this table prior to inserting data. \
                Set the option \"confirm.truncate\" to true, or use the mode \"Append\" to change existing rows.";
            return Err(SparkError::plain(Exception::Unsupported, message));
        }

        let if_not_exists = settings.value(cassandra::OUTPUT_IF_NOT_EXISTS)?;
        let batch_rows = if settings.get(cassandra::BATCH_ROWS.key) == Some("auto") {
            None
        } else {
            settings.optional_count(cassandra::BATCH_ROWS, 1)?
        };
        let batch_bytes = settings.count(cassandra::BATCH_BYTES, 1)?;
        let throughput = settings.value(cassandra::THROUGHPUT).map(|text| {
            text.parse::<f64>()
                .ok()
                .filter(|mb| *mb >= 1e-6)
                .ok_or_else(|| invalid(cassandra::THROUGHPUT.key, text, "a positive number"))
        });
        Ok(Self {
            consistency: options.consistency(cassandra::OUTPUT_CONSISTENCY_LEVEL)?,
            ttl: Using::new(settings, cassandra::TTL, cassandra::OUTPUT_TTL)?,
            timestamp: Using::new(settings, cassandra::WRITETIME, cassandra::OUTPUT_TIMESTAMP)?,
            if_not_exists,
            ignores_nulls: settings.value(cassandra::OUTPUT_IGNORE_NULLS)?,
            // One row that exists would make Cassandra skip its whole batch.
            batch_rows_max: if if_not_exists { 1 } else { batch_rows.unwrap_or(usize::MAX).min(u16::MAX.into()) },
            batch_bytes_max: if batch_rows.is_some() { usize::MAX } else { batch_bytes },
            concurrency: settings.count(cassandra::OUTPUT_CONCURRENT_WRITES, 1)?,
            retries: options.retries()?,
            bytes_per_second: throughput.transpose()?.map(|mb| mb * f64::from(1 << 20)),
            options,
        })
    }

    fn name(&self) -> String {
        format!("{}.{}", self.options.keyspace, self.options.table)
    }

    /// The table's columns that the rows have, in the table's order.
    fn written_columns(&self, table: &Table, input: &Schema) -> Result<Vec<Column>, SparkError> {
        let is_given = |column: &&Column| input.column_with_name(&column.name).is_some();
        let missing = table.columns.iter().filter(|column| column.role != Role::Regular && !is_given(column));
        let missing = joined(missing.map(|column| column.name.clone()), ",");
        if !missing.is_empty() {
            let message = format!("Attempting to write to C* Table but missing primary key columns: [{missing}]");
            return Err(SparkError::illegal_argument(message));
        }

        let is_option = |name: &str| self.ttl.is_column(name) || self.timestamp.is_column(name);
        let names = input.fields().iter().map(|field| field.name());
        let unknown = names.filter(|name| !is_option(name) && table.columns.iter().all(|column| column.name != **name));
        let unknown = joined(unknown.cloned(), ", ");
        if !unknown.is_empty() {
            return Err(failure(format!("Columns not found in table {}: {unknown}", self.name())));
        }
        Ok(table.columns.iter().filter(is_given).cloned().collect())
    }

    /// Whether each row gets a write time of its own. Of two rows with one key, the later then replaces the earlier,
    /// in whatever order they arrive.
    fn assigns_write_times(&self) -> bool {
        matches!(self.timestamp, Using::Default) && !self.if_not_exists
    }

    /// Appends the columns of the USING clause to `columns`.
    fn insert(&self, table: &Table, columns: &mut Vec<Column>) -> String {
        let names = joined(columns.iter().map(|column| quoted(&column.name)), ", ");
        let markers = vec!["?"; columns.len()].join(", ");

        let mut using = Vec::new();
        for (word, value, cql_type) in
            [("TTL", &self.ttl, NativeType::Int), ("TIMESTAMP", &self.timestamp, NativeType::BigInt)]
        {
            match value {
                Using::Default => {}
                Using::Constant(constant) => using.push(format!("{word} {constant}")),
                Using::Column(name) => {
                    using.push(format!("{word} ?"));
                    columns.push(Column {
                        name: name.clone(),
                        role: Role::Regular,
                        cql_type: ColumnType::Native(cql_type),
                    });
                }
            }
        }
        using.extend(self.assigns_write_times().then(|| "TIMESTAMP ?".to_owned()));

        let condition = if self.if_not_exists { " IF NOT EXISTS" } else { "" };
        let using = if using.is_empty() { String::new() } else { format!(" USING {}", using.join(" AND ")) };
        format!("INSERT INTO {} ({names}) VALUES ({markers}){condition}{using}", table.cql_name)
    }
}

/// Sorts `columns` as the statement binds them.
fn counter_update(table: &Table, columns: &mut [Column]) -> String {
    columns.sort_by_key(|column| column.role != Role::Regular);
    let (counters, key) = columns.split_at(columns.partition_point(|column| column.role == Role::Regular));
    let additions = joined(counters.iter().map(|column| format!("{0} = {0} + ?", quoted(&column.name))), ", ");
    let conditions = joined(key.iter().map(|column| format!("{} = ?", quoted(&column.name))), " AND ");
    format!("UPDATE {} SET {additions} WHERE {conditions}", table.cql_name)
}

impl Destination for Output {
    type Writer = Writer;

    fn description(&self) -> String {
        format!("CassandraTable({})", self.name())
    }

    fn table(&self) -> Option<String> {
        Some(self.name())
    }

    fn begin<'a>(self: Arc<Self>, input: &'a Schema, mode: SaveMode) -> Pending<'a, Option<Arc<Writer>>> {
        Box::pin(async move {
            let table = Table::open(&self.options).await?;
            let mut columns = self.written_columns(&table, input)?;
            let has_counters =
                table.columns.iter().any(|column| column.cql_type == ColumnType::Native(NativeType::Counter));
            let text =
                if has_counters { counter_update(&table, &mut columns) } else { self.insert(&table, &mut columns) };
            let mut statement = table.prepare(&text).await?;
            statement.set_consistency(self.consistency);
            statement.set_is_idempotent(!has_counters);

            let mut bound = Vec::new();
            for column in columns {
                let mut found = input.fields().iter().enumerate().filter(|(_, field)| *field.name() == column.name);
                let (Some((index, _)), None) = (found.next(), found.next()) else {
                    let message =
                        format!("The rows for {} must have exactly one column `{}`", self.name(), column.name);
                    return Err(SparkError::illegal_argument(message));
                };
                bound.push((index, column));
            }

            if mode == SaveMode::Overwrite {
                let truncated = table.session.query_unpaged(format!("TRUNCATE {}", table.cql_name), ()).await;
                truncated.map_err(|error| failure(format!("Failed to truncate {}: {error}", self.name())))?;
            }
            Ok(Some(Arc::new(Writer { output: self, table, statement, bound, has_counters })))
        })
    }
}

/// Returns the first of `count` consecutive write times, in microseconds, that are later than all before.
fn reserve_write_times(count: usize) -> i64 {
    static NEXT: AtomicI64 = AtomicI64::new(0);
    NEXT.fetch_max(chrono::Utc::now().timestamp_micros(), Ordering::Relaxed);
    NEXT.fetch_add(count as i64, Ordering::Relaxed)
}

pub(super) struct Writer {
    output: Arc<Output>,
    table: Table,
    statement: PreparedStatement,
    /// The statement's variables, each with its position in the rows.
    bound: Vec<(usize, Column)>,
    has_counters: bool,
}

/// Rows of one partition key that are sent together.
#[derive(Default)]
struct Group {
    rows: Vec<Cells>,
    bytes: usize,
}

impl Writer {
    /// Returns the partition key and all values.
    fn bind(&self, row: Row<'_>, write_time: i64) -> Result<(Vec<u8>, Cells), SparkError> {
        let mut key = Vec::new();
        let mut cells = Cells::with_capacity(self.bound.len() + 1);
        for (index, Column { name, role, cql_type }) in &self.bound {
            let value = row.at(*index);
            let start = cells.bytes.len();
            if value.is_null() && *role != Role::Regular {
                return Err(failure(format!("Invalid null value for key column {name} of {}", self.output.name())));
            }
            if value.is_null() && self.output.ignores_nulls {
                cells.push_unset();
            } else if cells.push(value, cql_type).is_none() {
                let value = value.java_text();
                let cql_type = type_name(cql_type);
                let table = self.output.name();
                return Err(failure(format!(
                    "Cannot convert object {} to {cql_type} for the column {name} of {table}",
                    excerpt(&value)
                )));
            }
            if *role == Role::PartitionKey {
                key.extend(&cells.bytes[start..]);
            }
        }
        if self.output.assigns_write_times() && !self.has_counters {
            cells.push_bytes(&write_time.to_be_bytes());
        }
        Ok((key, cells))
    }

    fn groups(&self, batch: &RecordBatch) -> Result<Vec<Group>, SparkError> {
        let mut full = Vec::new();
        let mut open = IndexMap::<Vec<u8>, Group>::new();
        for (row, write_time) in Rows::new(batch)?.iter().zip(reserve_write_times(batch.num_rows())..) {
            let (key, cells) = self.bind(row, write_time)?;
            let group = open.entry(key).or_default();
            let is_full = group.rows.len() >= self.output.batch_rows_max
                || group.bytes + cells.bytes.len() > self.output.batch_bytes_max;
            if is_full && !group.rows.is_empty() {
                full.push(std::mem::take(group));
            }
            group.bytes += cells.bytes.len();
            group.rows.push(cells);
        }
        full.extend(open.into_values());
        Ok(full)
    }

    #[expect(clippy::result_large_err, reason = "the driver's error")]
    async fn execute(&self, rows: &[Cells]) -> Result<(), ExecutionError> {
        if let [row] = rows {
            return self.table.session.execute_unpaged(&self.statement, row).await.map(drop);
        }
        let kind = if self.has_counters { BatchType::Counter } else { BatchType::Unlogged };
        let mut batch = Batch::new_with_statements(kind, vec![self.statement.clone().into(); rows.len()]);
        batch.set_consistency(self.output.consistency);
        batch.set_is_idempotent(!self.has_counters);
        self.table.session.batch(&batch, rows).await.map(drop)
    }

    async fn send(&self, rows: Vec<Cells>, not_before: Option<Instant>) -> Result<(), SparkError> {
        if let Some(instant) = not_before {
            tokio::time::sleep_until(instant).await;
        }
        // A counter update that timed out may have been applied.
        let mut retries = if self.has_counters { 0 } else { self.output.retries };
        while let Err(error) = self.execute(&rows).await {
            let is_busy = matches!(
                error,
                ExecutionError::LastAttemptError(RequestAttemptError::DbError(
                    DbError::WriteTimeout { .. } | DbError::Overloaded,
                    _
                ))
            );
            if !is_busy || retries == 0 {
                return Err(failure(format!(
                    "Failed to write statements to {}. The latest exception was {error}",
                    self.output.name()
                )));
            }
            retries -= 1;
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }
}

impl DataWriter for Writer {
    type Message = i64;

    fn write(&self, _: WriteTask, mut rows: BatchStream) -> Pending<'_, i64> {
        Box::pin(async move {
            let began = Instant::now();
            let mut count = 0;
            let mut bytes = 0;
            while let Some(batch) = rows.try_next().await? {
                let mut pending = FuturesUnordered::new();
                for group in self.groups(&batch)? {
                    if pending.len() >= self.output.concurrency {
                        pending.try_next().await?;
                    }
                    let due =
                        self.output.bytes_per_second.map(|rate| began + Duration::from_secs_f64(bytes as f64 / rate));
                    bytes += group.bytes;
                    pending.push(self.send(group.rows, due));
                }
                pending.try_collect::<()>().await?;
                count += batch.num_rows() as i64;
            }
            Ok(count)
        })
    }
}
