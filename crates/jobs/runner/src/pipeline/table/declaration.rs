//! What the declaration of a table says beyond the names and types of its columns.

use andiron_plan::spec::{DataType, NamedExpr, Relation, StructField, StructType};
use andiron_plan::sql::expression;
use andiron_plan::types::{catalog_string, quoted};
use andiron_tables::auto_cdc::{END_AT, METADATA, START_AT};
use andiron_tables::same_name;
use andiron_values::SparkError;
use serde_json::Value;

use super::{Table, with_columns};

pub(super) const OTHER_DECLARATION: &str = "PIPELINE_COLUMN_DEFINITION_MISMATCH";

impl Table<'_> {
    /// Fails if a stored Delta table would not compute or check a column as declared. A refresh that `overwrites_schema` leaves
    /// only plain columns.
    pub(super) fn check_declaration(&self, existing: &StructType, overwrites_schema: bool) -> Result<(), SparkError> {
        for declared in self.create.schema.iter().flat_map(|columns| &columns.fields) {
            let held = field(existing, &declared.name).filter(|_| !overwrites_schema);
            let is_computed_alike = computation(declared) == held.map(computation).unwrap_or_default();
            let fits = if self.is_materialized {
                is_computed_alike && declared.nullable == held.is_none_or(|held| held.nullable)
            } else {
                (is_computed_alike || !declared.is_computed())
                    && default_of(declared) == held.map(default_of).unwrap_or_default()
                    && checks_nulls(declared, held)
            };
            if !fits {
                return Err(other_declaration(declared));
            }
        }
        Ok(())
    }

    /// The same for a table in a catalog, whose statement can give a column only NOT NULL.
    pub(super) fn check_declaration_in_catalog(&self, existing: &StructType) -> Result<(), SparkError> {
        for declared in self.create.schema.iter().flat_map(|columns| &columns.fields) {
            let is_plain = computation(declared).iter().all(String::is_empty);
            if !is_plain || !checks_nulls(declared, field(existing, &declared.name)) {
                return Err(other_declaration(declared));
            }
        }
        Ok(())
    }

    /// Gives events the strings that Delta will store, so that they compare equal to its rows. It fits their final blanks to a
    /// CHAR or VARCHAR, and has null for an empty partition value. A string that is too long stays as it is, since a delete or an
    /// outdated event is never written.
    pub(super) fn as_stored(
        &self,
        events: Relation,
        of_flow: &StructType,
        table: &StructType,
    ) -> Result<Relation, SparkError> {
        let mut columns = Vec::new();
        for StructField { name, data_type, .. } in of_flow.fields.iter().filter(|_| self.is_delta()) {
            let column = quoted(name);
            let fitted = field(table, name).and_then(|held| with_stored_blanks(&column, data_type, &held.data_type));
            let mut text = fitted.unwrap_or_else(|| column.clone());
            let is_partition = self.create.partitioning.iter().any(|partition| same_name(partition, name));
            if is_partition && *data_type == DataType::String {
                text = format!("nullif({text}, '')");
            }
            if text != column {
                columns.push(NamedExpr { name: name.clone(), expr: expression(&text)?, metadata: None });
            }
        }
        Ok(with_columns(events, columns))
    }
}

/// The expression that fits the final blanks of a value's strings, at any depth, to the type `held`. None if that has no
/// CHAR or VARCHAR for them.
fn with_stored_blanks(value: &str, given: &DataType, held: &DataType) -> Option<String> {
    /// The variable of a lambda. That of an inner one hides it.
    const PART: &str = "__andiron_part";

    match (given, held) {
        (DataType::String, DataType::Char(length)) => {
            Some(format!("rpad({value}, greatest({length}, length(rtrim({value}))))"))
        }
        (DataType::String, DataType::VarChar(length)) => {
            Some(format!("substr({value}, 1, greatest({length}, length(rtrim({value}))))"))
        }
        (DataType::Array { element, .. }, DataType::Array { element: held, .. }) => {
            let element = with_stored_blanks(PART, element, held)?;
            Some(format!("transform({value}, {PART} -> {element})"))
        }
        (DataType::Map { key, value: values, .. }, DataType::Map { key: held_key, value: held_values, .. }) => {
            let keys = with_stored_blanks(PART, key, held_key);
            let with_keys = keys.map(|key| format!("transform_keys({value}, ({PART}, {PART}_value) -> {key})"));
            let Some(values) = with_stored_blanks(PART, values, held_values) else { return with_keys };
            let map = with_keys.as_deref().unwrap_or(value);
            Some(format!("transform_values({map}, ({PART}_key, {PART}) -> {values})"))
        }
        (DataType::Struct(given), DataType::Struct(held)) => struct_with_stored_blanks(value, given, held),
        _ => None,
    }
}

fn struct_with_stored_blanks(value: &str, given: &StructType, held: &StructType) -> Option<String> {
    let (mut items, mut is_changed) = (Vec::new(), false);
    for StructField { name, data_type, .. } in &given.fields {
        let member = format!("{value}.{}", quoted(name));
        let fitted = field(held, name).and_then(|held| with_stored_blanks(&member, data_type, &held.data_type));
        is_changed |= fitted.is_some();
        items.push(format!("{} AS {}", fitted.unwrap_or(member), quoted(name)));
    }
    is_changed.then(|| format!("if({value} IS NULL, NULL, struct({}))", items.join(", ")))
}

/// These columns need no declaration. In one that they have, the order of a sequence's fields counts too.
pub(super) fn add_columns_of_auto_cdc(declared: &mut StructType, of_flow: &StructType) -> Result<(), SparkError> {
    if of_flow.field(METADATA).is_none() {
        return Ok(());
    }
    for added in [START_AT, END_AT, METADATA].into_iter().filter_map(|name| of_flow.field(name)) {
        let needed = catalog_string(&added.data_type);
        match field(declared, &added.name) {
            None => declared.fields.push(added.clone()),
            Some(own) if catalog_string(&own.data_type).eq_ignore_ascii_case(&needed) => {}
            Some(own) => {
                let message = format!("The column `{}` needs the type {needed}.", own.name);
                return Err(SparkError::analysis(
                    "USER_SPECIFIED_AND_INFERRED_SCHEMA_NOT_COMPATIBLE",
                    "42000",
                    message,
                ));
            }
        }
    }
    Ok(())
}

fn field<'a>(columns: &'a StructType, name: &str) -> Option<&'a StructField> {
    columns.fields.iter().find(|field| same_name(&field.name, name))
}

fn other_declaration(declared: &StructField) -> SparkError {
    let message = format!(
        "The table cannot have the column `{}` as declared while it has rows. It needs a full refresh first, or ALTER TABLE.",
        declared.name
    );
    SparkError::analysis(OTHER_DECLARATION, "42000", message)
}

/// Whether the table's column, or a new one, is NOT NULL wherever the declared one is.
fn checks_nulls(declared: &StructField, held: Option<&StructField>) -> bool {
    if !declared.nullable && held.is_none_or(|held| held.nullable) {
        return false;
    }
    let DataType::Struct(parts) = &declared.data_type else { return true };
    let held_part = |name: &str| match &held?.data_type {
        DataType::Struct(held_parts) => field(held_parts, name),
        _ => None,
    };
    parts.fields.iter().all(|part| checks_nulls(part, held_part(&part.name)))
}

/// Empty for a column without a DEFAULT.
fn default_of(column: &StructField) -> String {
    let [_, default, ..] = computation(column);
    default
}

/// What gives a column its values if a query does not. Blanks and case count only if it has a string.
fn computation(column: &StructField) -> [String; 4] {
    [StructField::GENERATED, StructField::DEFAULT, StructField::IDENTITY_START, StructField::IDENTITY_STEP].map(|key| {
        match column.metadata.get(key) {
            Some(Value::String(text)) if !text.contains(['\'', '"']) => {
                text.to_lowercase().split_whitespace().collect()
            }
            other => other.map(Value::to_string).unwrap_or_default(),
        }
    })
}
