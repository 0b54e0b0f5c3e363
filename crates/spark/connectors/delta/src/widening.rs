//! Type widening: a column gets a wider type, and its older files keep the narrower one.

use std::convert::Infallible;

use andiron_connector_api::connector::ConnectorSession;
use andiron_plan::spec::{DataType, StructField, StructType};
use andiron_plan::types::{from_ddl, simple_string, to_json};
use andiron_tables::schema_merge::{Leaves, SchemaMerge};
use andiron_values::lengths::as_strings;
use andiron_values::{Exception, SparkError, settings};
use serde_json::{Value, json};

use super::commit::TableState;
use super::schema::{self, any_field, for_each_field};
use super::{features, rules};

pub const FEATURE: &str = "typeWidening";
pub const TYPE_CHANGES: &str = "delta.typeChanges";

pub fn is_enabled(state: &TableState) -> bool {
    features::has(&state.protocol, FEATURE) && features::is_on(&state.configuration(), "delta.enableTypeWidening")
}

/// The changes of type that a statement may make.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Widening {
    Never,
    /// Integers become neither doubles nor decimals.
    SameFamily,
    /// All that the protocol lists.
    Always,
}

impl Widening {
    /// For a write with schema evolution.
    pub fn automatic(session: &dyn ConnectorSession, state: &TableState) -> Self {
        if !is_enabled(state) {
            return Self::Never;
        }
        match session.conf().value(settings::DELTA_AUTOMATIC_WIDENING).to_ascii_uppercase().as_str() {
            "ALWAYS" => Self::Always,
            "SAME_FAMILY_TYPE" => Self::SameFamily,
            _ => Self::Never,
        }
    }

    pub fn allows(self, from: &DataType, to: &DataType) -> bool {
        use DataType::{Byte, Date, Decimal, Double, Float, Integer, Long, Short, TimestampNtz};
        match (from, to) {
            _ if self == Self::Never => false,
            (Byte, Short) | (Byte | Short, Integer) | (Byte | Short | Integer, Long) => true,
            (Float, Double) | (Date, TimestampNtz) => true,
            (Decimal { .. }, Decimal { .. }) => super::Assignment::Lossless.allows(from, to),
            _ if self == Self::SameFamily => false,
            (Byte | Short | Integer, Double) => true,
            (Byte | Short | Integer, Decimal { .. }) => self.allows(&Decimal { precision: 10, scale: 0 }, to),
            (Long, Decimal { .. }) => self.allows(&Decimal { precision: 20, scale: 0 }, to),
            _ => false,
        }
    }

    /// A column whose values writers generate keeps its type.
    pub fn of_column(self, column: &StructField) -> Self {
        if rules::generated(column).is_some() || column.is_identity() { Self::Never } else { self }
    }

    /// Widens a type for the values of an INSERT, which matches fields by position.
    pub fn by_position(self, held: &mut DataType, incoming: &DataType) {
        match (held, incoming) {
            (DataType::Struct(held), DataType::Struct(incoming)) => {
                for (held, incoming) in held.fields.iter_mut().zip(&incoming.fields) {
                    self.by_position(&mut held.data_type, &incoming.data_type);
                }
            }
            (DataType::Array { element, .. }, DataType::Array { element: new, .. }) => self.by_position(element, new),
            (DataType::Map { key, value, .. }, DataType::Map { key: new_key, value: new_value, .. }) => {
                self.by_position(key, new_key);
                self.by_position(value, new_value);
            }
            (held, incoming) if self.allows(held, incoming) => held.clone_from(incoming),
            _ => {}
        }
    }
}

/// The change of a type that is not nested.
pub struct TypeChange {
    /// The names of the column and of the fields that lead to it.
    pub names: Vec<String>,
    pub from: DataType,
    pub to: DataType,
}

/// Checks and records the changes of type that schema evolution makes to `old`, the schema of a table.
pub fn evolved(state: &TableState, old: &StructType, mut new: StructType) -> Result<StructType, SparkError> {
    check_unreferenced(&record(old, &mut new), state, "DATA_TYPE_MISMATCH")?;
    Ok(new)
}

/// Records in the fields of `new` how their types differ from those in `old`, and returns the differences.
pub fn record(old: &StructType, new: &mut StructType) -> Vec<TypeChange> {
    let mut all = Vec::new();
    for field in &mut new.fields {
        let Some(old) = old.field(&field.name).filter(|old| old.data_type != field.data_type) else { continue };
        let mut entries = recorded(field).to_vec();
        let mut changes = record_within(&old.data_type, &mut field.data_type, &[], &mut entries);
        if !entries.is_empty() {
            field.metadata.insert(TYPE_CHANGES.to_owned(), entries.into());
        }
        if !changes.is_empty() {
            renew_declared_type(field);
        }
        changes.iter_mut().for_each(|change| change.names.insert(0, field.name.clone()));
        all.extend(changes);
    }
    all
}

/// `parts` lead from the nearest field, which gets the `entries`, through its arrays and maps.
fn record_within(old: &DataType, new: &mut DataType, parts: &[&str], entries: &mut Vec<Value>) -> Vec<TypeChange> {
    let mut below =
        |old: &DataType, new: &mut DataType, part: &str| record_within(old, new, &[parts, &[part]].concat(), entries);
    match (old, new) {
        (DataType::Struct(old), DataType::Struct(new)) => record(old, new),
        (DataType::Array { element: old, .. }, DataType::Array { element, .. }) => below(old, element, "element"),
        (DataType::Map { key: old_key, value: old_value, .. }, DataType::Map { key, value, .. }) => {
            below(old_key, key, "key").into_iter().chain(below(old_value, value, "value")).collect()
        }
        (old, new) if old == new => Vec::new(),
        (old, new) => {
            let name = |data_type: &DataType| to_json(data_type).replace('"', "");
            let mut entry = json!({"fromType": name(old), "toType": name(new)});
            if !parts.is_empty() {
                entry["fieldPath"] = parts.join(".").into();
            }
            entries.push(entry);
            vec![TypeChange { names: Vec::new(), from: old.clone(), to: new.clone() }]
        }
    }
}

/// A column that contains CHAR or VARCHAR has its whole type a second time in its metadata.
fn renew_declared_type(field: &mut StructField) {
    let Some(data_type) = schema::declared(field) else { return };
    let leaf = |Leaves { held, incoming, .. }: Leaves<'_>| {
        Ok::<_, Infallible>(if *held == DataType::String { incoming } else { held }.clone())
    };
    let declared = StructType::new([StructField { data_type, ..field.clone() }]);
    let Ok(renewed) = SchemaMerge { leaf: &leaf, add: &|_, _| {} }.fields(&StructType::new([field.clone()]), &declared);
    field.metadata = schema::stored(&renewed).fields.remove(0).metadata;
}

fn recorded(field: &StructField) -> &[Value] {
    field.metadata.get(TYPE_CHANGES).and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default()
}

/// Gives new changes the version of their commit, which readers of the feature's preview require.
pub fn set_version(schema: &mut StructType, version: u64) {
    for_each_field(schema, &mut |field| {
        let entries = field.metadata.get_mut(TYPE_CHANGES).and_then(Value::as_array_mut);
        for entry in entries.into_iter().flatten().filter_map(Value::as_object_mut) {
            entry.entry("tableVersion").or_insert(version.into());
        }
    });
}

/// Whether some files may have a FLOAT where the table has a DOUBLE.
pub fn had_floats(schema: &StructType) -> bool {
    any_field(schema, &|field| recorded(field).iter().any(|entry| entry["fromType"] == "float"))
}

/// Whether one of these columns is a DECIMAL that had another type.
pub fn has_widened_decimal(schema: &StructType, names: &[String]) -> bool {
    let mut columns = names.iter().filter_map(|name| schema.field(name));
    columns.any(|column| matches!(column.data_type, DataType::Decimal { .. }) && !recorded(column).is_empty())
}

/// Refuses a table that records a change which the protocol does not list.
pub fn check_recorded(protocol: &Value, schema: &StructType) -> Result<(), SparkError> {
    if !features::has(protocol, FEATURE) {
        return Ok(());
    }
    let is_known = |entry: &Value| {
        let parsed = |key: &str| Some(as_strings(&from_ddl(entry[key].as_str()?).ok()?));
        let types = parsed("fromType").zip(parsed("toType"));
        types.is_some_and(|(from, to)| from == to || Widening::Always.allows(&from, &to))
    };
    let mut result = Ok(());
    for_each_field(&mut schema.clone(), &mut |field| {
        if let Some(entry) = recorded(field).iter().find(|entry| !is_known(entry)) {
            let message = format!(
                "The field {} was changed from {} to {}, which is not supported.",
                field.name, entry["fromType"], entry["toType"]
            );
            result =
                Err(SparkError::new(Exception::Spark, "DELTA_UNSUPPORTED_TYPE_CHANGE_IN_SCHEMA", "0AKDC", message));
        }
    });
    result
}

/// Fails if a constraint or a generated column uses a changed field, because its value may depend on the type.
/// `class_suffix` ends the class of the error.
pub fn check_unreferenced(changes: &[TypeChange], state: &TableState, class_suffix: &str) -> Result<(), SparkError> {
    for TypeChange { names, from, to } in changes {
        if let Some((kind, sql)) = rules::dependent(&state.schema()?, &state.configuration(), names)? {
            let message = format!(
                "Cannot change column {} from {} to {} because of the expression {sql}",
                names.join("."),
                simple_string(from),
                simple_string(to)
            );
            return Err(SparkError::analysis(&format!("DELTA_{kind}_{class_suffix}"), "42K09", message));
        }
    }
    Ok(())
}
