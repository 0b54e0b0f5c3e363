//! Leaf relations: data sources, local relations, inline tables and ranges.

use std::sync::Arc;

use andiron_catalog::bindings::{self, BoundTable};
use andiron_catalog::cache::Source;
use andiron_catalog::tables::TableEntry;
use andiron_catalog::{PlannedTable, plugins};
use andiron_connector_api::connector::{Capability, SourceRead};
use andiron_connector_api::options::feed_read;
use andiron_functions::scalar::cast::cast_array;
use andiron_operators::MemoryTable;
use andiron_plan::spec::{self, LocalRelation, ReadSource};
use andiron_plan::sql::name_parts;
use andiron_planner::Resolved;
use andiron_planner::resolved::{OutputColumn, StreamingSource, StreamingTable, udt_of};
use andiron_values::options::location::PATH;
use andiron_values::{Options, SparkError, settings, types};
use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use arrow::ipc::reader::StreamReader;
use datafusion::catalog::TableProvider;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::logical_expr::{EmptyRelation, Expr, LogicalPlan, LogicalPlanBuilder, Projection, TableScanBuilder};

use super::items::Item;
use super::scope::Typed;
use super::{Names, Resolver};
use crate::rewrites::decorrelate;
use crate::strings::tables::{Reading, scanned};

/// The table functions for the change feed of a Delta table, by its name and by its path.
pub(super) const TABLE_CHANGES: [&str; 2] = ["table_changes", "table_changes_by_path"];

impl Resolver<'_> {
    /// Scans a table and gives its columns internal names.
    pub(super) fn table_rows(&self, table: Arc<dyn TableProvider>) -> Result<Resolved, SparkError> {
        let name = self.ids.table();
        let schema = table.schema();
        self.ids.skip(schema.fields());
        let scan = TableScanBuilder::new(name.clone(), provider_as_source(table)).build()?;

        let mut columns = Vec::with_capacity(schema.fields().len());
        let mut exprs = Vec::with_capacity(schema.fields().len());
        for field in schema.fields() {
            let internal = self.ids.column();
            let value = Expr::Column(datafusion::common::Column::new(Some(name.clone()), field.name()));
            exprs.push(to_engine_type(value, field.data_type()).alias(&internal));
            columns.push(OutputColumn {
                name: field.name().clone(),
                internal,
                qualifiers: Vec::new(),
                identity: Default::default(),
                metadata: Arc::new(field_metadata(field)),
                interval_fields: None,
                udt: None,
            });
        }

        let plan = LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(LogicalPlan::TableScan(scan)))?);
        Ok(Resolved { plan, columns })
    }

    /// A relation over in-memory batches.
    pub(super) fn rows(&self, schema: SchemaRef, batches: Vec<RecordBatch>) -> Result<Resolved, SparkError> {
        self.table_rows(Arc::new(MemoryTable::new(schema, vec![batches])))
    }

    /// The columns of a table that does not exist in this form yet.
    pub(super) fn planned_rows(
        &self,
        mut table: PlannedTable,
        options: &spec::Options,
        is_streaming: bool,
    ) -> Result<Resolved, SparkError> {
        let options = Options::new(options.iter().cloned());
        if let Some(format) = self.session.connectors().table_format(table.provider) {
            table.columns.fields.extend(format.added_columns(&options)?);
        }
        let schema = types::arrow_schema(&types::nullable_schema(&andiron_values::lengths::stored(&table.columns)))?;
        if !is_streaming {
            return self.rows(schema, Vec::new());
        }
        let read = SourceRead {
            format: table.provider.to_owned(),
            options: Options::default(),
            schema: None,
            paths: vec![table.location],
            predicates: Vec::new(),
            source_name: None,
        };
        self.table_rows(Arc::new(StreamingTable { source: Arc::new(StreamingSource::new(read, schema)) }))
    }

    /// Splits a local relation into the partitions that Spark would use. `None` if the plan is more than projections of
    /// one.
    pub(super) fn in_local_partitions(&self, plan: &LogicalPlan) -> Option<LogicalPlan> {
        let mut plan = plan.clone();
        match &mut plan {
            LogicalPlan::Projection(projection) => {
                projection.input = Arc::new(self.in_local_partitions(&projection.input)?)
            }
            LogicalPlan::TableScan(scan) => {
                let table = source_as_provider(&scan.source).ok()?;
                let table = (&*table as &dyn std::any::Any).downcast_ref::<MemoryTable>()?;
                scan.source = provider_as_source(Arc::new(table.sliced(self.state.config().target_partitions())?));
            }
            _ => return None,
        }
        Some(plan)
    }

    pub(super) fn one_row(&self) -> Result<Resolved, SparkError> {
        let plan =
            LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: true, schema: Arc::new(DFSchema::empty()) });
        Ok(Resolved { plan, columns: Vec::new() })
    }

    /// A relation of one row with one string column.
    pub(super) fn text_row(&self, name: &str, text: &str) -> Result<Resolved, SparkError> {
        let plan = self.one_row()?.plan;
        self.projection(plan, vec![Item::new(name, Typed::text(text))])
    }

    pub(super) async fn read_source(&self, read: &ReadSource, names: &Names) -> Result<Resolved, SparkError> {
        let format =
            read.format.clone().filter(|f| !f.is_empty()).unwrap_or_else(|| self.session.conf().default_format());
        let mut request = SourceRead {
            format,
            options: Options::new(read.options.iter().cloned()),
            schema: read.schema.clone(),
            paths: read.paths.clone(),
            predicates: read.predicates.clone(),
            source_name: read.source_name.clone(),
        };
        // A single path replaces the option.
        if request.paths.len() > 1 && self.session.conf().value(settings::LEGACY_PATH_OPTION) {
            request.paths.extend(request.options.value(PATH).map(str::to_owned));
        }
        if plugins::is_format(self.session, &request.format) {
            plugins::complete_options(self.session, &request.format, &mut request.options)?;
            request.paths =
                read.paths.iter().map(|path| plugins::completed(self.session, path)).collect::<Result<_, _>>()?;
        }
        self.read(request, None, read.is_streaming, names).await
    }

    /// Reads a data source. `entry` is its catalog entry, if it is read by name.
    pub(super) async fn read(
        &self,
        mut read: SourceRead,
        entry: Option<TableEntry>,
        is_streaming: bool,
        names: &Names,
    ) -> Result<Resolved, SparkError> {
        let connector = self.session.connector(&read.format, Capability::Read)?;
        self.session.conf().check(&format!("reading {}", connector.name()))?;
        names.sources.add(read.all_paths().iter().map(|path| Source::path(path, self.session.conf())));
        let declared = read.schema.take();
        read.schema = declared.as_ref().map(|declared| declared.without_udts().without_collations());
        let reading = match entry.is_some() || connector.table_format().is_some() {
            true if self.session.conf().value(andiron_values::settings::READ_SIDE_CHAR_PADDING) => Reading::Pads,
            true => Reading::Notes,
            false => Reading::Ignores,
        };

        let table: Arc<dyn TableProvider> = if is_streaming {
            let schema = connector.stream_schema(self.session, &read).await?;
            Arc::new(StreamingTable { source: Arc::new(StreamingSource::new(read, schema)) })
        } else if names.is_stored {
            BoundTable::open(self.session, connector, read, entry).await?
        } else {
            connector.table(self.session, &read).await?
        };

        let declared = declared.or_else(|| connector.stored_schema(&*bindings::opened(&table)));
        let Some(declared) = declared else { return self.table_rows(table) };
        let mut rows = scanned(self.table_rows(table)?, &declared, reading)?;
        for field in declared.fields.iter().filter(|field| !field.metadata.is_empty()) {
            let Some(column) = rows.columns.iter_mut().find(|column| column.name == field.name) else { continue };
            for (key, value) in &field.metadata {
                // Arrow has the metadata only as text.
                if ["comment", andiron_values::linalg::ATTRIBUTES_KEY].contains(&key.as_str())
                    || column.metadata.contains_key(key)
                {
                    Arc::make_mut(&mut column.metadata).insert(key.clone(), value.clone());
                }
            }
        }
        if declared.fields.iter().any(|field| field.data_type.has_refinement()) {
            for column in &mut rows.columns {
                column.udt = declared.field(&column.name).and_then(|field| udt_of(&field.data_type));
                column.interval_fields = column.udt.as_deref().and_then(types::interval_fields);
            }
        }
        Ok(rows)
    }

    /// Decodes the rows that the client sent and casts them to its declared schema.
    pub(super) fn local(&self, local: &LocalRelation) -> Result<Resolved, SparkError> {
        let mut batches = Vec::new();
        let mut ipc_schema: Option<SchemaRef> = None;
        if let Some(data) = &local.data {
            let reader = StreamReader::try_new(std::io::Cursor::new(data.as_ref()), None)?;
            ipc_schema = Some(reader.schema());
            for batch in reader {
                batches.push(batch?);
            }
        }

        let target = match (&local.schema, &ipc_schema) {
            (Some(schema), _) => types::arrow_schema(schema)?,
            (None, Some(ipc_schema)) => {
                let fields = ipc_schema.fields().iter().map(|f| {
                    let spark = types::from_arrow(f)?;
                    Ok(Field::new(f.name(), types::to_arrow(&spark)?, f.is_nullable()))
                });
                Arc::new(Schema::new(fields.collect::<Result<Vec<_>, SparkError>>()?))
            }
            (None, None) => Arc::new(Schema::empty()),
        };

        let mut cast = Vec::with_capacity(batches.len());
        for batch in batches {
            if batch.num_columns() != target.fields().len() {
                return Err(SparkError::plain(
                    andiron_values::Exception::InvalidPlan,
                    format!(
                        "A local relation has {} columns and its schema {}.",
                        batch.num_columns(),
                        target.fields().len()
                    ),
                ));
            }
            let columns = batch.columns().iter().zip(target.fields());
            let columns =
                columns.map(|(c, f)| cast_array(c, f.data_type(), self.rules)).collect::<Result<Vec<ArrayRef>, _>>()?;
            let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
            cast.push(RecordBatch::try_new_with_options(Arc::clone(&target), columns, &options)?);
        }

        // Columns may have duplicate names, which a table provider must not, so they are numbered in the scan.
        let numbered: Vec<Field> = target
            .fields()
            .iter()
            .enumerate()
            .map(|(i, f)| Field::new(format!("c{i}"), f.data_type().clone(), f.is_nullable()))
            .collect();
        let numbered = Arc::new(Schema::new(numbered));
        let renamed = cast.iter().map(|b| types::under_names(b, &numbered)).collect::<Result<Vec<_>, _>>()?;
        let mut rows = self.rows(numbered, renamed)?;

        for (i, c) in rows.columns.iter_mut().enumerate() {
            c.name.clone_from(target.field(i).name());
            if let Some(field) = local.schema.as_ref().and_then(|s| s.fields.get(i)) {
                c.metadata = Arc::new(field.metadata.clone());
                c.interval_fields = types::interval_fields(&field.data_type);
                c.udt = udt_of(&field.data_type);
            }
        }
        Ok(rows)
    }

    pub(super) fn values(&self, rows: &[Vec<spec::Expr>]) -> Result<Resolved, SparkError> {
        let empty = DFSchema::empty();
        let scope = self.scope_of(&[], &empty);
        let width = rows.first().map_or(0, Vec::len);
        let mut by_column: Vec<Vec<Typed>> = vec![Vec::new(); width];
        for row in rows {
            if row.len() != width {
                return Err(SparkError::analysis(
                    "INVALID_INLINE_TABLE.NUM_COLUMNS_MISMATCH",
                    "42000",
                    format!(
                        "Invalid inline table. Inline table expected {width} columns but found {} columns.",
                        row.len()
                    ),
                ));
            }
            for (column, value) in by_column.iter_mut().zip(row) {
                let resolved = (!super::aggregates::has_aggregate(value)).then(|| scope.expr(value)).transpose()?;
                let Some(resolved) = resolved.filter(|it| !decorrelate::arguments::has_subquery(&it.expr)) else {
                    let message =
                        format!("Invalid inline table. Cannot evaluate the expression \"{}\".", super::pretty(value));
                    let class = "INVALID_INLINE_TABLE.CANNOT_EVALUATE_EXPRESSION_IN_INLINE_TABLE";
                    return Err(SparkError::analysis(class, "42000", message));
                };
                column.push(resolved);
            }
        }

        let by_column = by_column.into_iter().map(|c| scope.unify(c, "inline table")).collect::<Result<Vec<_>, _>>();
        let by_column = by_column.map_err(|error| {
            SparkError::analysis("INVALID_INLINE_TABLE.INCOMPATIBLE_TYPES_IN_INLINE_TABLE", "42000", error.message())
        })?;

        let mut arrays = Vec::with_capacity(width);
        for (i, column) in by_column.iter().enumerate() {
            let values =
                column.iter().map(|value| scope.constant_value(&value.expr)).collect::<Result<Option<Vec<_>>, _>>();
            let values = values.map_err(|error| {
                let message = format!("Invalid inline table. Failed to evaluate an expression: {}", error.message());
                SparkError::analysis("INVALID_INLINE_TABLE.FAILED_SQL_EXPRESSION_EVALUATION", "42000", message)
            })?;
            let Some(values) = values else { break };
            let array = ScalarValue::iter_to_array(values)?;
            let nullable = array.logical_null_count() > 0 || column.iter().any(|value| scope.may_be_null(value));
            arrays.push((format!("col{}", i + 1), array, nullable));
        }

        if arrays.len() == width {
            let batch = RecordBatch::try_from_iter_with_nullable(arrays)?;
            let mut table = self.rows(batch.schema(), vec![batch])?;
            for (index, column) in table.columns.iter_mut().enumerate() {
                let declared =
                    scope.with_interval_fields(rows.iter().map(|row| &row[index]), &by_column[index][0].data_type);
                column.interval_fields = declared.as_ref().and_then(types::interval_fields);
                column.udt = declared.filter(|_| column.interval_fields.is_none()).map(Arc::new);
            }
            return Ok(table);
        }

        // Some value, such as the current time, is known only when the query runs.
        let rows =
            (0..rows.len()).map(|r| by_column.iter().map(|c| c[r].expr.clone()).collect()).collect::<Vec<Vec<Expr>>>();
        let values = LogicalPlanBuilder::values(rows)?.build()?;
        let mut items = Vec::new();
        for (i, field) in values.schema().fields().iter().enumerate() {
            let value = Expr::Column(datafusion::common::Column::new_unqualified(field.name()));
            items.push(Item::new(format!("col{}", i + 1), Typed { expr: value, data_type: field.data_type().clone() }));
        }
        self.projection(values.clone(), items)
    }

    /// A range split into Spark's partitions, which `spark_partition_id` and `rand` make visible.
    pub(super) fn partitioned_range(
        &self,
        start: i64,
        end: i64,
        step: i64,
        parts: i32,
    ) -> Result<Resolved, SparkError> {
        let (first, stride) = (i128::from(start), i128::from(step));
        let count = ((i128::from(end) - first + stride - stride.signum()) / stride).max(0);
        let bound =
            |part: i32| i64::try_from(first + count * i128::from(part) / i128::from(parts) * stride).unwrap_or(end);
        (1..parts).try_fold(self.range(start, bound(1), step)?, |rows, part| {
            let next = self.range(bound(part), bound(part + 1), step)?;
            self.set_operation(rows, next, spec::SetOperationKind::Union, true, false, false)
        })
    }

    pub(super) fn range(&self, start: i64, end: i64, step: i64) -> Result<Resolved, SparkError> {
        if step == 0 {
            return Err(SparkError::illegal_argument("requirement failed: step (0) cannot be 0"));
        }
        let Some(function) = self.state.table_functions().get("range").cloned() else {
            return Err(SparkError::unsupported("range"));
        };

        let number = |v: i64| Expr::Literal(ScalarValue::Int64(Some(v)), None);
        let empty = (step > 0 && start >= end) || (step < 0 && start <= end);
        let (start, end) = if empty { (0, 0) } else { (start, end) };
        let step = if empty { 1 } else { step };
        let args = [number(start), number(end), number(step)];
        // `call` without a session is an error in this DataFusion's range.
        let state: &datafusion::execution::SessionState = &self.state;
        let args = datafusion::catalog::TableFunctionArgs::new(&args, state);
        let table = function.create_table_provider_with_args(args)?;
        let mut rows = self.table_rows(table)?;
        for c in &mut rows.columns {
            "id".clone_into(&mut c.name);
        }
        Ok(rows)
    }

    /// A call of one of [`TABLE_CHANGES`]. Each of its bounds is a version if it is an integer, and otherwise a time.
    pub(super) async fn table_changes(
        &self,
        function: &str,
        arguments: &[spec::Expr],
        names: &Names,
        depth: usize,
    ) -> Result<Resolved, SparkError> {
        andiron_catalog::restriction::require_unconfined(self.session, &format!("The function {function}"))?;
        crate::coercion::check_arity(function, 2, 3, arguments.len())?;
        let mut options =
            vec![(feed_read::READ_CHANGE_FEED.key.into(), "true".into()), (TABLE_CHANGES[0].into(), function.into())];
        let table = {
            let empty = DFSchema::empty();
            let scope = self.scope_of(&[], &empty);
            let sides = [
                ("starting", feed_read::STARTING_VERSION, feed_read::STARTING_TIMESTAMP),
                ("ending", feed_read::ENDING_VERSION, feed_read::ENDING_TIMESTAMP),
            ];
            for ((side, by_version, by_time), argument) in sides.into_iter().zip(&arguments[1..]) {
                let bound = scope.expr(argument)?;
                let option = if bound.data_type.is_integer() { by_version } else { by_time };
                let mut text = scope.cast(bound, &DataType::Utf8View)?;
                // A bound may refer to the current time.
                let row = self.projection(self.one_row()?.plan, vec![Item::new(side, text.clone())])?;
                text.expr = row.at_time(andiron_values::datetime::now_ms())?.plan.expressions().remove(0).unalias();
                options.push((
                    option.key.to_owned(),
                    scope.foldable(&text, side, function)?.as_text().unwrap_or("NULL").to_owned(),
                ));
            }
            let table = scope.cast(scope.expr(&arguments[0])?, &DataType::Utf8View)?;
            scope.foldable(&table, "table", function)?.as_text().unwrap_or_default().to_owned()
        };
        let name = if function == TABLE_CHANGES[0] { name_parts(&table)? } else { vec!["delta".to_owned(), table] };
        self.read_table(&name, &options, false, names, depth).await
    }

    fn keywords(&self) -> Result<Resolved, SparkError> {
        let conf = self.session.conf();
        let is_enforced = conf.ansi() && conf.value(andiron_values::settings::ENFORCE_RESERVED_KEYWORDS);
        let all = andiron_plan::sql::keywords(conf.version().major >= 4);
        let words = arrow::array::StringViewArray::from_iter_values(all.iter().map(|(word, _)| word));
        let reserved = arrow::array::BooleanArray::from_iter(all.iter().map(|(_, reserved)| *reserved && is_enforced));
        let columns: [(_, ArrayRef, _); 2] =
            [("keyword", Arc::new(words), false), ("reserved", Arc::new(reserved), false)];
        let batch = RecordBatch::try_from_iter_with_nullable(columns)?;
        self.rows(batch.schema(), vec![batch])
    }

    pub(super) fn table_function(&self, name: &str, arguments: &[spec::Expr]) -> Result<Resolved, SparkError> {
        if let Some(call) = self.generator_call(name, arguments) {
            return self.lateral_view(self.one_row()?, &call, false, None, &[]);
        }
        if name == "collations" {
            crate::coercion::check_arity(name, 0, 0, arguments.len())?;
            let batch = crate::strings::tables::collations()?;
            return self.rows(batch.schema(), vec![batch]);
        }
        if matches!(name, "python_worker_logs" | "variant_explode" | "variant_explode_outer") {
            return Err(SparkError::unsupported(format!("the table function {name}")));
        }
        if name == "sql_keywords" {
            crate::coercion::check_arity(name, 0, 0, arguments.len())?;
            return self.keywords();
        }
        if name != "range" {
            let message = format!("Could not resolve `{name}` to a table-valued function.");
            return Err(SparkError::analysis("UNRESOLVABLE_TABLE_VALUED_FUNCTION", "42883", message));
        }

        crate::coercion::check_arity(name, 1, 4, arguments.len())?;
        let schema = DFSchema::empty();
        let scope = self.scope_of(&[], &schema);
        let numbers = arguments
            .iter()
            .map(|a| {
                let wrong = |class: &str, expected: &str| {
                    SparkError::analysis(class, "42K09", format!("The arguments of `range` must be {expected}."))
                };
                let wrong_type = || wrong("UNEXPECTED_INPUT_TYPE", "of the type \"BIGINT\"");
                let value = scope.cast(scope.expr(a)?, &DataType::Int64).map_err(|_| wrong_type())?;
                let value =
                    scope.constant_value(&value.expr)?.ok_or_else(|| wrong("NON_FOLDABLE_ARGUMENT", "foldable"))?;
                Typed::literal(value).as_integer().ok_or_else(wrong_type)
            })
            .collect::<Result<Vec<_>, _>>()?;

        match numbers.as_slice() {
            [end] => self.range(0, *end, 1),
            [start, end] => self.range(*start, *end, 1),
            [_, _, 0, ..] => {
                let message = "Failed preparing of the function `range` for call: its step cannot be 0.";
                Err(SparkError::analysis("FAILED_FUNCTION_CALL", "38000", message))
            }
            [start, end, step, parts @ 2..=64] => self.partitioned_range(*start, *end, *step, *parts as i32),
            [start, end, step, ..] => self.range(*start, *end, *step),
            [] => Err(SparkError::wrong_num_args("range", "1 to 4", 0)),
        }
    }
}

/// Casts a scanned column to a type of the engine: microsecond timestamps, no unsigned integers, no dictionaries.
fn to_engine_type(expr: Expr, data_type: &DataType) -> Expr {
    use arrow::datatypes::TimeUnit;
    let target = match data_type {
        DataType::Timestamp(unit, Some(zone)) if *unit != TimeUnit::Microsecond || &**zone != types::UTC => {
            DataType::Timestamp(TimeUnit::Microsecond, Some(types::UTC.into()))
        }
        DataType::Timestamp(unit, None) if *unit != TimeUnit::Microsecond => {
            DataType::Timestamp(TimeUnit::Microsecond, None)
        }
        DataType::Dictionary(_, value) => (**value).clone(),
        DataType::UInt8 => DataType::Int16,
        DataType::UInt16 => DataType::Int32,
        DataType::UInt32 => DataType::Int64,
        DataType::UInt64 => DataType::Decimal128(20, 0),
        DataType::Date64 => DataType::Date32,
        DataType::Float16 => DataType::Float32,
        _ => return expr,
    };
    Expr::Cast(datafusion::logical_expr::Cast::new(Box::new(expr), target))
}

fn field_metadata(field: &Field) -> andiron_plan::types::Metadata {
    let pairs = field
        .metadata()
        .iter()
        .filter(|(key, _)| !["PARQUET:", "ARROW:", "delta."].iter().any(|own| key.starts_with(own)));
    pairs.map(|(key, value)| (key.clone(), serde_json::Value::String(value.clone()))).collect()
}
