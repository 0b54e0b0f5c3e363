//! The types that samples have given the keys and values of a topic. A pipeline keeps them, so that its columns do not
//! depend on the records that the topic has at a restart. They are a struct with the fields `key` and `value`, without a
//! field whose type is given by an option or by the registry. The columns of Debezium's changes are in the field `row`.

use andiron_connector_api::connector::{ConnectorSession, NamedRead};
use andiron_plan::spec::{DataType, Expr, Literal, StructField, StructType};
use andiron_plan::types::{schema_from_text, struct_from_text, to_json};
use andiron_tables::widening::{Growth, grown};
use andiron_values::conf::Conf;
use andiron_values::{Options, SparkError};

use super::column::{Column, Part};
use super::options::{PartOptions, topic_table};
use super::{connect, debezium, find_topic, format, sample, table_options};

const ROW: &str = "row";

fn setting(table: &str) -> String {
    format!("spark.andiron.kafka.sampled.{table}")
}

/// Makes the session's reads of a table keep these types. Their own samples can still add fields.
pub fn keep(conf: &Conf, table: &str, types: &StructType) {
    conf.insert(setting(table), to_json(&DataType::Struct(types.clone())));
}

fn awaited_setting(table: &str) -> String {
    format!("spark.andiron.kafka.awaited.{table}")
}

/// Notes that the session has waited for the first record of a table.
pub fn note_awaited(conf: &Conf, table: &str) {
    conf.insert(awaited_setting(table), "true");
}

/// A stream that has waited for the first record begins before it, also with `startingOffsets=latest`.
pub(super) fn apply_awaited(conf: &Conf, table: &str, options: &mut Options) {
    let is_latest = options.value(topic_table::STARTING_OFFSETS).trim().eq_ignore_ascii_case("latest");
    if is_latest && conf.get(&awaited_setting(table)).is_some() {
        options.set(topic_table::STARTING_OFFSETS.key, "earliest");
    }
}

/// Adds the options that stand for the kept types. Those of the user take precedence.
pub(super) fn apply(conf: &Conf, table: &str, options: &mut Options) -> Result<(), SparkError> {
    let Some(types) = conf.get(&setting(table)) else { return Ok(()) };
    for StructField { name, data_type, .. } in struct_from_text(&types)?.fields {
        let part = if name == "key" { Part::Key } else { Part::Value };
        let PartOptions { format, schema, subject } = part.options();
        let is_given = options.has(format) || options.has(schema) || options.has(subject);
        match data_type {
            _ if name == ROW => {}
            DataType::Struct(kept) => add_hints(table, kept, options)?,
            _ if is_given || part == Part::Value && options.has(topic_table::SCHEMA_HINTS) => {}
            DataType::Binary => options.set(format.key, "binary"),
            _ => options.set(format.key, "string"),
        }
    }
    Ok(())
}

/// [`apply`] for a table with the option `debezium`.
pub(super) fn apply_to_changes(conf: &Conf, table: &str, options: &mut Options) -> Result<(), SparkError> {
    if options.has(topic_table::VALUE_SCHEMA) {
        return Ok(());
    }
    let Some(types) = conf.get(&setting(table)) else { return Ok(()) };
    match struct_from_text(&types)?.field(ROW).map(|row| &row.data_type) {
        Some(DataType::Struct(kept)) => add_hints(table, kept.clone(), options),
        _ => Ok(()),
    }
}

fn add_hints(table: &str, mut kept: StructType, options: &mut Options) -> Result<(), SparkError> {
    let hints = Column::new(Part::Value, table, &[], options).hints()?;
    kept.fields.retain(|field| !has_field(&hints, field));
    options
        .set(topic_table::SCHEMA_HINTS.key, to_json(&DataType::structure(hints.fields.into_iter().chain(kept.fields))));
    Ok(())
}

fn has_field(of: &StructType, field: &StructField) -> bool {
    of.fields.iter().any(|it| it.name.eq_ignore_ascii_case(&field.name))
}

/// The `earlier` types with the fields of a new sample. None if only a first record can tell the type of the values.
pub async fn types(
    session: &dyn ConnectorSession,
    of_server: &Options,
    read: NamedRead<'_>,
    earlier: &StructType,
) -> Result<Option<StructType>, SparkError> {
    let options = table_options(session, of_server, &read.options);
    let topic = find_topic(&*connect(session, &options).await?, read.table).await?;
    let sample = sample(session, &topic, &options).await?;
    let lacks_values =
        options.value(topic_table::SAMPLE_SIZE)? != 0 && sample.iter().all(|record| record.value.is_none());
    if debezium::is_wanted(&topic, &sample, &options)? {
        let value = Column::new(Part::Value, &topic, &[], &options);
        let held = earlier.field(ROW);
        if value.schema.is_some() {
            return Ok(Some(StructType::default()));
        }
        let mut found = debezium::row_type(&value, &sample, &options, false)?.columns;
        let hints = value.hints()?;
        found.fields.retain(|field| !has_field(&hints, field));
        let found = DataType::Struct(found);
        let row = held.map(|held| grown(&held.data_type, &found, Growth::Fields)).or((!lacks_values).then_some(found));
        return Ok(row.map(|row| StructType::new([StructField::new(ROW, row, true)])));
    }

    let mut types = StructType::default();
    for part in [Part::Value, Part::Key] {
        let column = Column::new(part, &topic, &sample, &options);
        let is_value = part == Part::Value;
        let format = options.value(part.options().format);
        let is_json =
            is_value && format.map_or(options.has(topic_table::SCHEMA_HINTS), |it| it.eq_ignore_ascii_case("json"));
        if column.schema.is_some() || format.is_some() && !is_json {
            continue;
        }
        let found = match format::decoded(&column, None, session.conf()) {
            Err(_) if is_json && lacks_values && format.is_some() => None,
            Err(error) => return Err(error),
            Ok(decoded) if decoded == column.text() => (!(is_value && lacks_values)).then_some(DataType::String),
            Ok(decoded) if decoded == column.bytes() => Some(DataType::Binary),
            Ok(ref decoded) if is_value && let Some(schema) = json_schema(decoded, &column) => {
                Some(schema_from_text(schema)?)
            }
            Ok(_) => continue,
        };
        let held = earlier.field(column.name).map(|field| &field.data_type);
        let data_type = match (held.filter(|held| !is_json || matches!(held, DataType::Struct(_))), found) {
            (Some(held), Some(found)) => grown(held, &found, Growth::Fields),
            (Some(held), None) => held.clone(),
            (None, Some(found)) => found,
            (None, None) => return Ok(None),
        };
        types.fields.push(StructField::new(column.name, data_type, true));
    }
    Ok(Some(types))
}

/// The schema in a call that reads the column as JSON without a registry.
fn json_schema<'a>(decoded: &'a Expr, column: &Column<'_>) -> Option<&'a str> {
    let Expr::Function(call) = decoded else { return None };
    match &call.arguments[..] {
        [input, Expr::Literal(Literal::String(schema)), _] if *input == column.text() => Some(schema),
        _ => None,
    }
}
