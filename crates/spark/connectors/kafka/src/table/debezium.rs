//! The option `debezium`: the table has the columns of the database table whose changes are in the topic.

use std::sync::Arc;

use andiron_client::ConsumerRecord;
use andiron_client::dead_letter::REPLAYED_FROM;
use andiron_codecs::debezium::{self, Columns, OWN_COLUMNS};
use andiron_codecs::options::{avro_read, parsing, registry_options};
use andiron_connector_api::connector::{BoundedRows, ConnectorSession};
use andiron_plan::spec::{DataType, Expr, Relation, RelationNode, StructField, StructType};
use andiron_plan::sql::expression;
use andiron_plan::types::{struct_from_text, to_json};
use andiron_streaming::kafka::options::kafka_source;
use andiron_tables::debezium::{
    Flag, RunParts, captured_columns, check_hints, current_rows, has_source, key_of_insert, retyped,
};
use andiron_tables::widening::{Growth, grown, grown_fields};
use andiron_values::{Options, SparkError};
use arrow::array::AsArray as _;
use futures::TryStreamExt as _;

use super::column::{Column, Part, call, with_registry_note};
use super::options::topic_table;

pub const OPTION: &str = topic_table::DEBEZIUM.key;

/// The option with the columns that the batches of a mirror have had.
pub const SEEN_COLUMNS: &str = "andiron.debezium.columns";

/// The records of a sample that decide whether a topic is Debezium's.
const DETECTION_RECORDS: usize = 16;

/// The fields of an envelope, with or without its schema.
const ENVELOPE: [&str; 6] = ["before", "after", "source", "op", "schema", "payload"];

/// The field or header with the operation of an unwrapped row, if Connect is told to add it.
const ADDED_OP: &str = "__op";

/// The transform TimescaleDb moves the name of a chunk into this header, and puts that of its hypertable in its place.
const CHUNK: &str = "__debezium_timescaledb_chunk_table";

/// The expression of the column `_source`.
fn source_column(options: &Options, row: &StructType, has_several_origins: bool) -> Result<String, SparkError> {
    let header = |name: &str| format!("CAST(get(filter(headers, it -> it.key = '{name}'), 0).value AS STRING)");
    let place = header(REPLAYED_FROM);
    let added_op =
        if row.field(ADDED_OP).is_some() { format!("CAST(change.{ADDED_OP} AS STRING)") } else { header(ADDED_OP) };
    let is_single_origin = options.value(topic_table::SINGLE_ORIGIN)?;
    let is_of_chunk = format!("NOT {is_single_origin} AND change._op = 't' AND {} IS NOT NULL", header(CHUNK));
    let run = RunParts {
        id: &header("__debezium.context.runId"),
        origin: if is_single_origin { "''" } else { "change._source.origin" },
        log: "change._source.log",
        key_form: "if(id IS NULL, '#', id.form)",
        flags: &[
            (Flag::Incremental, "change._source.is_incremental"),
            (Flag::SharedPosition, "change._source.is_position_shared"),
            (Flag::SeveralOrigins, &has_several_origins.to_string()),
            (Flag::WholeSnapshots, &options.value(topic_table::WHOLE_SNAPSHOTS)?.to_string()),
            (Flag::NewKey, "exists(headers, it -> it.key = '__debezium.oldkey')"),
            (Flag::UnwrappedInsert, &format!("change._op = 'u' AND {added_op} = 'c'")),
            (Flag::UnsureNulls, "change._source.has_unsure_nulls"),
            (Flag::TruncatedChunk, &is_of_chunk),
        ],
        replayed_offset: &format!("if(startswith({place}, `partition` || ':'), split_part({place}, ':', 2), NULL)"),
        key_columns: "id.columns",
    }
    .joined();
    Ok(format!(
        "named_struct('position', change._source.position, 'committed_at', change._source.committed_at,
            'captured_ns', change._source.captured_ns, 'snapshot', change._op <=> 'r', 'key_change',
            if(exists(headers, it -> it.key IN ('__debezium.newkey', '__debezium.oldkey')), change._source.position, NULL),
            'run', {run}, 'partition', `partition`, 'offset', `offset`, 'timestamp', `timestamp`) AS _source"
    ))
}

/// The columns whose types the options give. A hint comes before the schema's type of the same column.
fn hinted(value: &Column<'_>, options: &Options) -> Result<StructType, SparkError> {
    let given = schema_option(options, topic_table::VALUE_SCHEMA.key)?;
    Ok(StructType::new(value.hints()?.fields.into_iter().chain(given.fields)))
}

/// Checks the user's types, and tells them to the decoder. It must precede the hints that stand for the kept types of a pipeline.
pub(super) fn name_hinted_columns(topic: &str, options: &mut Options) -> Result<(), SparkError> {
    let columns = hinted(&Column::new(Part::Value, topic, &[], options), options)?;
    check_hints(&target(options)?, &columns)?;
    options.set(debezium::HINTED_COLUMNS, to_json(&DataType::Struct(columns)));
    Ok(())
}

/// The columns of a mirror's table, without the names that it cannot have.
fn target(options: &Options) -> Result<StructType, SparkError> {
    let columns = schema_option(options, super::TARGET_SCHEMA)?.fields.into_iter();
    Ok(StructType::new(columns.filter(|column| column.data_type != DataType::Null)))
}

fn schema_option(options: &Options, name: &str) -> Result<StructType, SparkError> {
    Ok(options.get(name).filter(|text| !text.is_empty()).map(struct_from_text).transpose()?.unwrap_or_default())
}

/// The first option that asks for the records as they are.
fn conflict(options: &Options) -> Option<&'static str> {
    let allowed: [(&str, &[&str]); 4] = [
        (topic_table::INCLUDE_RAW.key, &["false"]),
        (parsing::MODE.key, &["failfast"]),
        (topic_table::VALUE_FORMAT.key, &["json", "avro"]),
        (avro_read::AVRO_SCHEMA.key, &[]),
    ];
    let is_other =
        |name, values: &[&str]| options.get(name).is_some_and(|it| !values.contains(&it.to_lowercase().as_str()));
    allowed.into_iter().find(|(name, values)| is_other(name, values)).map(|(name, _)| name)
}

/// Whether the table has the changes as rows. With `auto` a mirror's table decides, or else the sample.
pub(super) fn is_wanted(topic: &str, sample: &[ConsumerRecord], options: &Options) -> Result<bool, SparkError> {
    let is_auto = options.get(OPTION).is_some_and(|value| value.eq_ignore_ascii_case("auto"));
    if !is_auto && !options.value(topic_table::DEBEZIUM)? {
        return Ok(false);
    }
    let target = target(options)?;
    let is_other_table = !target.fields.is_empty() && !has_source(&target);
    match (is_auto, conflict(options)) {
        (true, _) if !target.fields.is_empty() => return Ok(!is_other_table),
        (true, Some(_)) => return Ok(false),
        (true, None) => {}
        (false, Some(name)) => {
            return Err(SparkError::unsupported(format!("this value of `{name}` with the option `{OPTION}`")));
        }
        (false, None) if is_other_table => {
            return Err(SparkError::illegal_argument(format!("the table was created without the option `{OPTION}`")));
        }
        (false, None) => return Ok(true),
    }

    let column = Column::new(Part::Value, topic, &[], options);
    let registry = column.registry()?;
    let kind = registry.as_ref().map(|it| it.latest_kind(&column.subject)).transpose().map_err(with_registry_note)?;
    let is_readable = kind.flatten().is_some_and(|kind| kind == "AVRO" || kind == "JSON");
    let mut columns = Columns::new(if is_readable { registry } else { None });
    let mut found = StructType::default();
    let mut balance = 0;
    for record in sample.iter().step_by(sample.len().div_ceil(DETECTION_RECORDS).max(1)) {
        match columns.of(record.value.as_deref().unwrap_or_default()) {
            Ok(Some(of)) => (found, balance) = (united(&found, &of), balance + 1),
            // The plain table reports a schema that cannot be used.
            Ok(None) | Err(_) => balance -= 1,
        }
    }
    // A schema that is no struct, or that describes the envelope, is one for the plain table.
    let given =
        [topic_table::VALUE_SCHEMA.key, topic_table::SCHEMA_HINTS.key].map(|name| schema_option(options, name).ok());
    let is_of_envelope = |it: &StructField| ENVELOPE.contains(&it.name.as_str()) && found.field(&it.name).is_none();
    let is_of_rows = given.iter().all(|given| given.as_ref().is_some_and(|it| !it.fields.iter().any(is_of_envelope)));
    Ok(!sample.is_empty() && balance >= 0 && is_of_rows)
}

/// The changes, or with `is_latest` the rows that they leave.
pub(super) async fn table(
    session: &dyn ConnectorSession,
    records: Relation,
    topic: &str,
    sample: &[ConsumerRecord],
    options: &Options,
    is_latest: bool,
) -> Result<Relation, SparkError> {
    let [key, value] = [Part::Key, Part::Value].map(|part| Column::new(part, topic, &[], options));
    let is_mirror = options.has(topic_table::TARGET_SCHEMA);
    let RowType { columns: row, has_several_origins, has_partial_rows } = row_type(&value, sample, options, is_mirror)?;
    let decoder = |column: &Column<'_>, input, part: debezium::Part| {
        let mut options = column.options.clone();
        let url = andiron_codecs::registry::option(&options, registry_options::URL).unwrap_or_default().to_owned();
        options.set(registry_options::URL.key, url);
        options.set(debezium::OPTION, part.name());
        call("from_json", input, &to_json(&DataType::Struct(row.clone())), options.iter())
    };
    let project = |input, expressions| Relation::from(RelationNode::Project { input: Box::new(input), expressions });
    let with = |input, added: Vec<Expr>| Ok::<_, SparkError>(project(input, [vec![expression("*")?], added].concat()));

    let part = if is_mirror && value.schema.is_none() { debezium::Part::WholeRow } else { debezium::Part::Row };
    let has_text_keys = options.value(topic_table::KEY_FORMAT).is_some_and(|it| it.eq_ignore_ascii_case("string"));
    let key_part = if has_text_keys { debezium::Part::TextKey } else { debezium::Part::Key };
    let decoded = [(decoder(&value, value.bytes(), part), "change"), (decoder(&key, key.bytes(), key_part), "id")];
    let records = with(records, decoded.map(|(call, name)| call.alias(name)).into())?;
    let keyless = decoder(&value, expression("if(id IS NULL, value, NULL)")?, debezium::Part::Keyless);
    let mut records = with(records, vec![keyless.alias("keyless")])?;
    if let Some(from_ms) = options.value(topic_table::SKIP_SNAPSHOTS_FROM)? {
        let is_skipped =
            format!("id IS NULL AND change._op = 'r' AND unix_millis(change._source.committed_at) >= {from_ms}L");
        let condition = expression(&format!("NOT coalesce({is_skipped}, false)"))?;
        records = RelationNode::Filter { input: Box::new(records), condition }.into();
    }

    let mut columns = Vec::from_iter(row.fields.iter().map(|it| Expr::attribute(["change", &it.name]).alias(&it.name)));
    for own in [
        "if(value IS NULL, 'tombstone', change._op) AS _op",
        &format!("coalesce(id.text, {}) AS _key", key_of_insert("keyless")),
        &source_column(options, &row, has_several_origins)?,
        "change._unavailable AS _unavailable",
    ] {
        columns.push(expression(own)?);
    }
    let changes = project(records, columns);
    if !is_latest {
        return Ok(changes);
    }
    let columns = session.resolve(&changes).await?.schema()?;
    current_rows(changes, &columns, has_partial_rows)
}

pub(super) struct RowType {
    pub(super) columns: StructType,
    /// Whether the sample has the rows of more than one table.
    has_several_origins: bool,
    has_partial_rows: bool,
}

/// The columns that the table has, and those that are given or in the records.
pub(super) fn row_type(
    value: &Column<'_>,
    sample: &[ConsumerRecord],
    options: &Options,
    is_mirror: bool,
) -> Result<RowType, SparkError> {
    let mut found = schema_option(options, SEEN_COLUMNS)?;
    let mut sampled = Columns::new(value.registry()?);
    for record in sample.iter().filter_map(|record| record.value.as_deref()) {
        if let Some(of) = sampled.of(record).map_err(with_registry_note)? {
            found = united(&found, &of);
        }
    }
    if value.schema.is_some() {
        found = schema_option(options, topic_table::VALUE_SCHEMA.key)?;
    }
    for hint in value.hints()?.fields {
        match found.fields.iter_mut().find(|column| column.name.eq_ignore_ascii_case(&hint.name)) {
            Some(column) => column.data_type = hint.data_type,
            None => found.fields.push(hint),
        }
    }
    if let Some(own) = found.fields.iter().find(|it| OWN_COLUMNS.iter().any(|own| own.eq_ignore_ascii_case(&it.name))) {
        return Err(SparkError::illegal_argument(format!(
            "the column {0} of the database is named value_{0}",
            own.name
        )));
    }

    let found = found.fields.iter().filter(|column| !column.name.is_empty());
    let found = found.filter_map(|it| Some(StructField::new(&it.name, settled(&it.data_type, is_mirror)?, true)));
    let target = retyped(&target(options)?, &hinted(value, options)?);
    let held = captured_columns(&target).map(|column| StructField::new(&column.name, column.data_type.clone(), true));
    let columns = grown_fields(&StructType::new(held), &StructType::new(found), Growth::FieldsAndNumbers);
    Ok(RowType {
        columns,
        has_several_origins: sampled.has_several_origins(),
        has_partial_rows: sampled.has_partial_rows(),
    })
}

/// The columns of both. A type that [`Columns`] has left open gives way to any other.
///
/// This infers a type from records, whereas `SchemaMerge` grows that of a table. Unlike there, names of `incoming` that differ
/// only in case become one column, on which [`settled`] relies, and only numbers grow inside a map.
fn united(held: &StructType, incoming: &StructType) -> StructType {
    let mut all = held.clone();
    for (at, new) in incoming.fields.iter().enumerate() {
        let in_place = all.fields.get(at).is_some_and(|own| own.name == new.name).then_some(at);
        match in_place.or_else(|| all.fields.iter().position(|own| own.name.to_lowercase() == new.name.to_lowercase()))
        {
            Some(at) => all.fields[at].data_type = united_type(&all.fields[at].data_type, &new.data_type),
            None => all.fields.push(new.clone()),
        }
    }
    all
}

fn united_type(held: &DataType, incoming: &DataType) -> DataType {
    match (held, incoming) {
        (_, DataType::Null) => held.clone(),
        (DataType::Null | DataType::Char(_), _) => incoming.clone(),
        // Only text holds a fraction of a microsecond.
        (DataType::Timestamp | DataType::TimestampNtz, DataType::String) => DataType::String,
        (DataType::Struct(held), DataType::Struct(incoming)) => DataType::Struct(united(held, incoming)),
        (DataType::Array { element, .. }, DataType::Array { element: incoming, .. }) => {
            DataType::array(united_type(element, incoming), true)
        }
        _ => grown(held, incoming, Growth::Numbers),
    }
}

/// Decides the types that are still open. A mirror adds a column that has had only nulls with its first value.
fn settled(of: &DataType, is_mirror: bool) -> Option<DataType> {
    Some(match of {
        DataType::Null if is_mirror => return None,
        DataType::Null | DataType::Char(_) | DataType::VarChar(_) => DataType::String,
        DataType::Array { element, .. } => DataType::array(settled(element, false)?, true),
        DataType::Struct(of) => {
            let field = |it: &StructField| Some(StructField::new(&it.name, settled(&it.data_type, false)?, true));
            DataType::structure(united(&StructType::default(), of).fields.iter().filter_map(field))
        }
        other => other.clone(),
    })
}

/// The value of [`SEEN_COLUMNS`] after a batch of the source with these options, if the batch changes it.
pub async fn columns_after(
    session: &dyn ConnectorSession,
    options: &Options,
    rows: &BoundedRows,
) -> Result<Option<String>, SparkError> {
    let value = Column::new(Part::Value, options.value(kafka_source::SUBSCRIBE).unwrap_or_default(), &[], options);
    if value.schema.is_some() || rows.rows_max == Some(0) {
        return Ok(None);
    }
    let only_values = |input| RelationNode::Project { input: Box::new(input), expressions: vec![value.bytes()] }.into();
    let values = session.resolved_over(session.table(Arc::clone(&rows.table), &[])?, only_values).await?;

    let before = schema_option(options, SEEN_COLUMNS)?;
    let mut batches = session.run(&values).await?;
    let mut columns = Columns::new(value.registry()?);
    let mut seen = before.clone();
    while let Some(batch) = batches.try_next().await? {
        for record in batch.column(0).as_binary_view().iter().flatten() {
            if let Some(of) = columns.of(record)?.filter(|of| !of.fields.is_empty() && *of != seen) {
                seen = united(&seen, &of);
            }
        }
    }
    Ok((seen != before).then(|| to_json(&DataType::Struct(seen))))
}
