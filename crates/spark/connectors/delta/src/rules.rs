//! Enforces a table's rules for rows: NOT NULL, CHAR and VARCHAR lengths, CHECK constraints, generated columns,
//! identity columns and defaults. The log only stores them.

use std::sync::Arc;

use andiron_connector_api::connector::ConnectorSession;
use andiron_files::parquet::write::{truncated_to_millis, writes_millis};
use andiron_functions::scalar::cast::CastRules;
use andiron_operators::codec::{Blob, Decoder, Encoder};
use andiron_plan::spec::{DataType as SparkType, Expr, StructField, StructType, walk};
use andiron_plan::types::{schema_from_json, to_json};
use andiron_planner::Resolved;
use andiron_tables::relations::{is_volatile, projected};
use andiron_values::datetime::Zone;
use andiron_values::lengths::{Lengths, note};
use andiron_values::print::Printer;
use andiron_values::{Exception, SparkError};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch, RecordBatchOptions};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::nullif;
use arrow::datatypes::{DataType, SchemaRef};
use datafusion::common::{Result as DataFusionResult, not_impl_err};
use datafusion::datasource::MemTable;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_expr::PhysicalExpr;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::commit::TableState;
use super::identity::{Generator, UsedValues};
use super::schema::{declared, generated, same_name};

const INVARIANT: &str = "delta.invariants";
pub const CONSTRAINTS: &str = "delta.constraints.";

/// A condition that must be true for every row.
struct Check {
    name: String,
    sql: String,
    condition: Arc<dyn PhysicalExpr>,
}

/// The rules of a table, compiled for rows with a given set of columns.
pub struct Rules {
    /// The table's columns.
    columns: Vec<StructField>,
    /// The columns that the rows omit, with the expressions that compute them.
    computed: Vec<(usize, Arc<dyn PhysicalExpr>)>,
    /// The identity columns that the rows omit.
    identities: Vec<(usize, Generator)>,
    /// For each column, its declared lengths if it contains CHAR or VARCHAR.
    lengths: Vec<Option<Lengths>>,
    /// The partition columns in which an empty value is stored as null.
    partition_texts: Vec<usize>,
    /// The columns that are NOT NULL or have a nested part that is.
    not_null: Vec<usize>,
    checks: Vec<Check>,
    /// The schema under which the conditions see a batch.
    scope: SchemaRef,
    zone: Zone,
    /// Whether timestamps are rounded down to milliseconds.
    writes_millis: bool,
    has_legacy_assignment: bool,
}

/// [`Rules`] for a worker.
#[derive(Serialize, Deserialize)]
pub struct RulesSpec {
    /// As JSON.
    columns: String,
    computed: Vec<(usize, Blob)>,
    #[serde(default)]
    partition_texts: Vec<usize>,
    checks: Vec<(String, String, Blob)>,
    scope: Blob,
    zone: Zone,
    writes_millis: bool,
    has_legacy_assignment: bool,
}

impl RulesSpec {
    pub fn of(rules: &Rules, encoder: &Encoder<'_>) -> DataFusionResult<Self> {
        if !rules.identities.is_empty() {
            return not_impl_err!("the values of identity columns are generated in the driver");
        }
        let computed = rules.computed.iter().map(|(column, value)| Ok((*column, encoder.expr(value)?)));
        let check = |check: &Check| Ok((check.name.clone(), check.sql.clone(), encoder.expr(&check.condition)?));
        Ok(Self {
            columns: to_json(&SparkType::Struct(StructType::new(rules.columns.clone()))),
            computed: computed.collect::<DataFusionResult<_>>()?,
            partition_texts: rules.partition_texts.clone(),
            checks: rules.checks.iter().map(check).collect::<DataFusionResult<_>>()?,
            scope: encoder.schema(&rules.scope)?,
            zone: rules.zone,
            writes_millis: rules.writes_millis,
            has_legacy_assignment: rules.has_legacy_assignment,
        })
    }

    pub fn decode(self, decoder: &Decoder<'_>) -> Result<Rules, SparkError> {
        let mut rules =
            Rules::of_types(schema_from_json(&self.columns)?.fields, decoder.schema(self.scope)?, self.zone);
        rules.writes_millis = self.writes_millis;
        rules.has_legacy_assignment = self.has_legacy_assignment;
        rules.partition_texts = self.partition_texts;
        for (column, value) in self.computed {
            rules.computed.push((column, decoder.expr(value, &rules.scope)?));
        }
        for (name, sql, condition) in self.checks {
            rules.checks.push(Check { name, sql, condition: decoder.expr(condition, &rules.scope)? });
        }
        Ok(rules)
    }
}

/// A constraint as the table's metadata stores it.
pub struct Constraint {
    pub name: String,
    pub sql: String,
}

/// The CHECK constraints, sorted by name, followed by the column invariants.
pub fn constraints(schema: &StructType, configuration: &serde_json::Map<String, Value>) -> Vec<Constraint> {
    let mut all = Vec::new();
    for (key, value) in configuration {
        if let (Some(name), Some(sql)) = (constraint_name(key), value.as_str()) {
            all.push(Constraint { name: name.to_owned(), sql: sql.to_owned() });
        }
    }
    all.sort_by(|a, b| a.name.cmp(&b.name));
    collect_invariants(schema, &mut all);
    all
}

/// As in Delta, the prefix of the property may have any case.
fn constraint_name(key: &str) -> Option<&str> {
    let (prefix, name) = key.split_at_checked(CONSTRAINTS.len())?;
    prefix.eq_ignore_ascii_case(CONSTRAINTS).then_some(name)
}

/// Those of the fields of structs count too, but not within arrays and maps.
fn collect_invariants(schema: &StructType, all: &mut Vec<Constraint>) {
    for field in &schema.fields {
        let invariant = field.metadata.get(INVARIANT).and_then(Value::as_str);
        let invariant = invariant.and_then(|text| serde_json::from_str::<Value>(text).ok());
        if let Some(sql) = invariant.as_ref().and_then(|v| v["expression"]["expression"].as_str()) {
            all.push(Constraint { name: "EXPRESSION".to_owned(), sql: sql.to_owned() });
        }
        if let SparkType::Struct(fields) = &field.data_type {
            collect_invariants(fields, all);
        }
    }
}

/// The kind and the text of a constraint or generated column that depends on the type of the field with these names.
pub fn dependent(
    schema: &StructType,
    configuration: &serde_json::Map<String, Value>,
    names: &[String],
) -> Result<Option<(&'static str, String)>, SparkError> {
    let own = names.first().and_then(|name| generated(schema.field(name)?));
    let checks = constraints(schema, configuration).into_iter().map(|constraint| ("CONSTRAINT", constraint.sql));
    let columns = schema.fields.iter().filter_map(generated).map(|sql| ("GENERATED_COLUMNS", sql.to_owned()));
    for (kind, sql) in checks.chain(columns) {
        let expression = andiron_plan::sql::expression(&sql)?;
        if own == Some(&sql) || uses(&expression, names) {
            return Ok(Some((kind, sql)));
        }
    }
    Ok(None)
}

/// Whether an expression uses a field, a part of it or a struct that contains it.
fn uses(expression: &Expr, names: &[String]) -> bool {
    match expression {
        Expr::Attribute { name, .. } => name.iter().zip(names).all(|(used, name)| same_name(used, name)),
        other => walk::parts(other).into_iter().any(|part| uses(part, names)),
    }
}

pub fn default(field: &StructField) -> Option<&str> {
    field.metadata.get(StructField::DEFAULT).and_then(Value::as_str)
}

/// Whether writers compute the column when rows omit it.
pub fn is_computed(field: &StructField) -> bool {
    generated(field).is_some() || default(field).is_some() || field.is_identity()
}

pub fn forbids_null(field: &StructField) -> bool {
    fn within(data_type: &SparkType) -> bool {
        match data_type {
            SparkType::Struct(fields) => fields.fields.iter().any(forbids_null),
            SparkType::Array { element, contains_null } => !contains_null || within(element),
            SparkType::Map { value, value_contains_null, .. } => !value_contains_null || within(value),
            _ => false,
        }
    }
    !field.nullable || within(&field.data_type)
}

/// Fails if one of the columns to compute uses a generated one that has no value yet. Delta refuses such a table.
fn check_order(schema: &StructType, computed: &[usize]) -> Result<(), SparkError> {
    let columns =
        Vec::from_iter(computed.iter().filter_map(|&i| Some((&schema.fields[i].name, generated(&schema.fields[i])?))));
    for (position, (name, sql)) in columns.iter().enumerate() {
        let expression = andiron_plan::sql::expression(sql)?;
        if let Some((used, _)) =
            columns[position..].iter().find(|(later, _)| uses(&expression, std::slice::from_ref(later)))
        {
            let message = format!("The generated column {name} cannot use the generated column {used}.");
            return Err(SparkError::analysis("DELTA_INVALID_GENERATED_COLUMN_REFERENCES", "42621", message));
        }
    }
    Ok(())
}

/// Rejects a new generated column whose value does not follow from its row, since no writer could check it.
pub async fn check_generated(
    session: &dyn ConnectorSession,
    schema: &StructType,
    arrow: &SchemaRef,
) -> Result<(), SparkError> {
    for field in &schema.fields {
        let Some(sql) = generated(field) else { continue };
        let expression = andiron_plan::sql::expression(sql)?;
        let values = resolve(session, schema, arrow, vec![expression]).await?;
        if is_volatile(&values)? {
            let class = "DELTA_NON_DETERMINISTIC_EXPRESSION_IN_GENERATED_COLUMN";
            let message = format!("Found {sql}. A generated column cannot use a non deterministic expression.");
            return Err(SparkError::analysis(class, "42621", message).with("expr", sql));
        }
    }
    Ok(())
}

fn partition_texts(schema: &StructType, partition_by: &[String]) -> Vec<usize> {
    let is_text = |i: &usize| matches!(schema.fields[*i].data_type, SparkType::String | SparkType::Binary);
    let position = |name: &String| schema.fields.iter().position(|field| same_name(&field.name, name));
    partition_by.iter().filter_map(position).filter(is_text).collect()
}

impl Rules {
    /// Compiles the rules of a table for rows that have the `provided` columns. `write_conditions` apply to this write
    /// only.
    pub async fn new(
        session: &dyn ConnectorSession,
        schema: &StructType,
        arrow: &SchemaRef,
        state: &TableState,
        provided: &[String],
        write_conditions: Vec<(String, Expr)>,
    ) -> Result<Self, SparkError> {
        let (mut targets, mut names, mut expressions) = (Vec::new(), Vec::new(), Vec::new());
        for (i, field) in schema.fields.iter().enumerate() {
            let is_provided = provided.iter().any(|name| same_name(name, &field.name));
            let column = || Expr::attribute([field.name.clone()]);
            let cast = |sql: &str| -> Result<Expr, SparkError> {
                let expr = Box::new(andiron_plan::sql::expression(sql)?);
                let mode = andiron_plan::spec::CastMode::Ansi;
                Ok(Expr::Cast { expr, data_type: field.data_type.clone(), mode })
            };
            match (generated(field), default(field)) {
                (Some(sql), _) if is_provided => {
                    let same = Expr::function("<=>", vec![column(), cast(sql)?]);
                    names.push((String::from("Generated Column"), format!("({} <=> {sql})", field.name)));
                    expressions.push(same);
                }
                (Some(sql), _) | (None, Some(sql)) if !is_provided => {
                    targets.push(i);
                    expressions.insert(targets.len() - 1, cast(sql)?);
                }
                _ => {}
            }
        }

        check_order(schema, &targets)?;
        for Constraint { name, sql } in constraints(schema, &state.configuration()) {
            expressions.push(andiron_plan::sql::expression(&sql)?);
            names.push((name, format!("({sql})")));
        }
        for (sql, expression) in write_conditions {
            expressions.push(expression);
            names.push((String::new(), sql));
        }

        let (compiled, scope) = compile(session, schema, arrow, expressions).await?;
        let mut compiled = compiled.into_iter();
        let mut computed = Vec::from_iter(targets.into_iter().zip(&mut compiled));
        // A generated column may use a default.
        computed.sort_by_key(|(i, _)| generated(&schema.fields[*i]).is_some());
        let checks = names.into_iter().zip(compiled);
        let checks = checks.map(|((name, sql), condition)| Check { name, sql, condition }).collect();
        let zone = Zone::of_session(&session.conf().time_zone_name())?;
        let writes_millis = writes_millis(session.conf());
        let partition_texts = partition_texts(schema, &state.partition_by());
        Ok(Self {
            computed,
            partition_texts,
            checks,
            writes_millis,
            has_legacy_assignment: session.conf().has_legacy_assignment(),
            ..Self::of_types(schema.fields.clone(), scope, zone)
        })
    }

    /// Generates the identity columns that new rows with the `provided` columns omit.
    pub fn generate_identities(&mut self, provided: &[String], used: &UsedValues) -> Result<(), SparkError> {
        for (i, column) in self.columns.iter().enumerate() {
            let is_provided = provided.iter().any(|name| same_name(name, &column.name));
            self.identities.extend(used.generator(column, is_provided)?.map(|generator| (i, generator)));
        }
        Ok(())
    }

    /// The rules that follow from the types of the columns.
    fn of_types(columns: Vec<StructField>, scope: SchemaRef, zone: Zone) -> Self {
        let lengths = columns.iter().map(|field| declared(field).as_ref().map(Lengths::of)).collect();
        let not_null = (0..columns.len()).filter(|&i| forbids_null(&columns[i])).collect();
        Self {
            columns,
            computed: Vec::new(),
            identities: Vec::new(),
            lengths,
            partition_texts: Vec::new(),
            not_null,
            checks: Vec::new(),
            scope,
            zone,
            writes_millis: false,
            has_legacy_assignment: false,
        }
    }

    /// No rules: for rows that are in the table already.
    pub fn none(scope: &SchemaRef) -> Self {
        Self::of_types(Vec::new(), Arc::clone(scope), Zone::UTC)
    }

    /// The rules for casts to the table's types. They follow the store assignment policy, and not ANSI mode.
    pub fn casts(&self) -> CastRules {
        CastRules { ansi: !self.has_legacy_assignment, zone: self.zone }
    }

    /// Fills in the computed columns of a batch that has the table's schema. Fails if a row violates a rule.
    pub fn apply(&self, batch: RecordBatch) -> Result<RecordBatch, SparkError> {
        if batch.num_rows() == 0 {
            return Ok(batch);
        }

        let batch = self.completed(batch)?;
        for &i in &self.not_null {
            let field = &self.columns[i];
            if let Some(path) = forbidden_null(batch.column(i), &field.data_type, field.nullable, None) {
                return Err(not_null_violation(&format!("{}{path}", field.name)));
            }
        }

        if !self.checks.is_empty() {
            let scope = self.scoped(&batch)?;
            self.checks.iter().try_for_each(|check| self.check(check, &scope))?;
        }
        if self.writes_millis { truncated_to_millis(&batch) } else { Ok(batch) }
    }

    /// The rows as readers will see them. Each computed column is made from the stored values of the others.
    fn completed(&self, batch: RecordBatch) -> Result<RecordBatch, SparkError> {
        let (schema, given, count) = batch.into_parts();
        let stored = given.into_iter().enumerate().map(|(i, values)| self.stored(i, values));
        let mut columns = stored.collect::<Result<Vec<_>, _>>()?;
        for (i, generator) in &self.identities {
            columns[*i] = generator.take(count)?;
        }
        for (i, expression) in &self.computed {
            let scope = RecordBatch::try_new(Arc::clone(&self.scope), columns.clone())?;
            let values = expression.evaluate(&scope)?.into_array(count)?;
            columns[*i] = self.stored(*i, arrow::compute::cast(&values, columns[*i].data_type())?)?;
        }
        Ok(RecordBatch::try_new(schema, columns)?)
    }

    /// Applies the length of a column, and makes an empty partition value null.
    fn stored(&self, column: usize, mut values: ArrayRef) -> Result<ArrayRef, SparkError> {
        if let Some(Some(declared)) = self.lengths.get(column) {
            values = declared.apply(&values, Some(length_exceeded))?;
        }
        if self.partition_texts.contains(&column) {
            let bytes = arrow::compute::cast(&values, &DataType::BinaryView)?;
            values = nullif(&values, &BooleanArray::from_unary(bytes.as_binary_view(), <[u8]>::is_empty))?;
        }
        Ok(values)
    }

    fn scoped(&self, batch: &RecordBatch) -> Result<RecordBatch, SparkError> {
        let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        Ok(RecordBatch::try_new_with_options(Arc::clone(&self.scope), batch.columns().to_vec(), &options)?)
    }

    fn check(&self, check: &Check, scope: &RecordBatch) -> Result<(), SparkError> {
        let satisfied = check.condition.evaluate(scope)?.into_array(scope.num_rows())?;
        let satisfied = arrow::compute::cast(&satisfied, &DataType::Boolean)?;
        let satisfied = satisfied.as_boolean();
        let Some(row) = (0..satisfied.len()).find(|&row| satisfied.is_null(row) || !satisfied.value(row)) else {
            return Ok(());
        };

        if check.name.is_empty() {
            return Err(SparkError::analysis(
                "DELTA_REPLACE_WHERE_MISMATCH",
                "44000",
                format!(
                    "Written data does not conform to partial table overwrite condition or constraint '{}'.",
                    check.sql
                ),
            )
            .with("replaceWhere", &check.sql));
        }

        let mut values = Vec::new();
        for (field, column) in self.columns.iter().zip(scope.columns()) {
            if check.sql.to_lowercase().contains(&field.name.to_lowercase()) {
                let mut text = format!(" - {} : ", field.name);
                Printer::new(column, self.zone, false)?.write_or_null(row, &mut text);
                values.push(text);
            }
        }
        values.sort();

        Err(SparkError::new(
            Exception::Spark,
            "DELTA_VIOLATE_CONSTRAINT_WITH_VALUES",
            "23001",
            format!(
                "CHECK constraint {} {} violated by row with values:\n{}",
                check.name,
                check.sql,
                values.join("\n")
            ),
        )
        .with("constraintName", &check.name)
        .with("expression", &check.sql))
    }
}

/// Resolves expressions over a table without rows.
async fn resolve(
    session: &dyn ConnectorSession,
    columns: &StructType,
    schema: &SchemaRef,
    expressions: Vec<Expr>,
) -> Result<Resolved, SparkError> {
    let empty = Arc::new(MemTable::try_new(Arc::clone(schema), vec![Vec::new()])?);
    let mut input = session.table(empty, &[])?;
    // A comparison with a CHAR column pads its other side.
    for (column, field) in input.columns.iter_mut().zip(&columns.fields) {
        Arc::make_mut(&mut column.metadata).extend(declared(field).iter().flat_map(note));
    }
    session.resolved_over(input, |input| projected(input, expressions)).await
}

/// Compiles expressions over a schema. Also returns the schema that their input must have.
async fn compile(
    session: &dyn ConnectorSession,
    columns: &StructType,
    schema: &SchemaRef,
    expressions: Vec<Expr>,
) -> Result<(Vec<Arc<dyn PhysicalExpr>>, SchemaRef), SparkError> {
    if expressions.is_empty() {
        return Ok((Vec::new(), Arc::clone(schema)));
    }

    let rows = resolve(&*session.for_stored_text(), columns, schema, expressions).await?;
    let LogicalPlan::Projection(projection) = &rows.plan else {
        return Err(SparkError::unsupported("a constraint or generated column over more than one row"));
    };

    let input = projection.input.schema();
    let expressions = projection
        .expr
        .iter()
        .map(|expr| andiron_functions::scalar::compiled::physical_expr(expr.clone().unalias(), input));
    Ok((expressions.collect::<Result<_, _>>()?, Arc::new(input.as_arrow().clone())))
}

fn not_null_violation(column: &str) -> SparkError {
    SparkError::new(
        Exception::Spark,
        "DELTA_NOT_NULL_CONSTRAINT_VIOLATED",
        "23502",
        format!("NOT NULL constraint violated for column: {column}."),
    )
    .with("columnName", column)
}

/// The path of a null that the type forbids within a column. `present` marks the rows whose parent is not null.
fn forbidden_null(
    array: &ArrayRef,
    data_type: &SparkType,
    nullable: bool,
    present: Option<&NullBuffer>,
) -> Option<String> {
    let is_present = |row: usize| present.is_none_or(|present| present.is_valid(row));
    if !nullable && array.null_count() > 0 && (0..array.len()).any(|row| array.is_null(row) && is_present(row)) {
        return Some(String::new());
    }

    let valid = NullBuffer::union(present, array.nulls());
    // Marks the elements of non-null lists. Other elements belong to no row.
    let referenced = |offsets: &[i32], length: usize| {
        let mut used = vec![false; length];
        for (row, range) in offsets.windows(2).enumerate() {
            if valid.as_ref().is_none_or(|valid| valid.is_valid(row)) {
                let offset = |i: i32| usize::try_from(i).unwrap_or(0);
                used[offset(range[0])..offset(range[1])].fill(true);
            }
        }
        NullBuffer::new(BooleanBuffer::from(used))
    };

    match data_type {
        SparkType::Struct(fields) => {
            fields.fields.iter().zip(array.as_struct_opt()?.columns()).find_map(|(f, column)| {
                let path = forbidden_null(column, &f.data_type, f.nullable, valid.as_ref())?;
                Some(format!(".{}{path}", f.name))
            })
        }
        SparkType::Array { element, contains_null } => {
            let list = array.as_list_opt::<i32>()?;
            let used = referenced(list.value_offsets(), list.values().len());
            let path = forbidden_null(list.values(), element, *contains_null, Some(&used))?;
            Some(format!(".element{path}"))
        }
        SparkType::Map { value, value_contains_null, .. } => {
            let map = array.as_map_opt()?;
            let used = referenced(map.value_offsets(), map.values().len());
            let path = forbidden_null(map.values(), value, *value_contains_null, Some(&used))?;
            Some(format!(".value{path}"))
        }
        _ => None,
    }
}

fn length_exceeded(value: &str, length: usize) -> SparkError {
    let message = format!("Value \"{value}\" exceeds char/varchar type length limitation. Failed check: {length}.");
    SparkError::new(Exception::Spark, "DELTA_EXCEED_CHAR_VARCHAR_LIMIT", "22001", message).with("value", value)
}
