//! Chooses how keys and values are decoded: by an option, by their subject in the registry, or by a sample.

use andiron_codecs::json::WHOLE_OBJECTS;
use andiron_codecs::options::{avro_read, parsing};
use andiron_plan::spec::{DataType, Expr};
use andiron_plan::types::to_json;
use andiron_values::conf::Conf;
use andiron_values::{Exception, Options, SparkError};

use super::column::{Column, call, with_registry_note};
use super::target::Target;

/// The expression that decodes a column of the Kafka source.
pub(super) fn decoded(column: &Column<'_>, target: Option<&Target>, conf: &Conf) -> Result<Expr, SparkError> {
    let Column { part, name, topic, subject, options, .. } = column;
    let format = options.value(part.options().format).map(str::to_lowercase);
    let format = format.as_deref().or(column.schema.and(Some("json")));
    let text = || target.map_or_else(|| column.text(), |target| target.text(column));
    match format {
        Some("binary") => return Ok(column.bytes()),
        Some("string") => return Ok(text()),
        None | Some("avro" | "protobuf" | "json") => {}
        Some(other) => {
            let message = format!("the option `{name}Format` is avro, protobuf, json, string or binary, not {other}");
            return Err(SparkError::illegal_argument(message));
        }
    }
    if let Some(target) = target
        && !options.has(avro_read::AVRO_SCHEMA)
        && let Some(call) = target.decoded(column, format, conf)?
    {
        return Ok(call);
    }
    if let Some(call) = registered(column, format)? {
        return Ok(call);
    }

    let missing = |message| SparkError::plain(Exception::Analysis, message);
    if matches!(format, Some("avro" | "protobuf")) || options.has(part.options().subject) {
        return Err(missing(format!(
            "The schema registry has no subject {subject} for the {name}s of the topic {topic}."
        )));
    }
    if format.is_some() {
        let message =
            format!("The sampled {name}s of the topic {topic} have no JSON fields; set the option `{name}Schema`.");
        return json(column, conf)?.ok_or_else(|| missing(message));
    }
    if column.looks_like_json()
        && let Some(call) = json(column, conf)?
    {
        return Ok(call);
    }
    Ok(if column.looks_like_text() { text() } else { column.bytes() })
}

/// Decodes by the subject's latest schema. None if there is none, or if JSON is wanted and it is of another type.
fn registered(column: &Column<'_>, format: Option<&str>) -> Result<Option<Expr>, SparkError> {
    let Some(registry) = column.registry()? else { return Ok(None) };
    let kind = registry.latest_kind(&column.subject).map_err(with_registry_note)?;
    let Some(kind) = kind.map(|kind| kind.to_lowercase()) else { return Ok(None) };
    let format = format.unwrap_or(&kind);
    let argument = match format {
        "json" if kind != "json" => return Ok(None),
        "json" => column.schema.map(str::to_owned),
        "protobuf" if let Some(call) = super::target::if_narrowed(column)? => return Ok(Some(call)),
        "protobuf" => column.message_name(&registry)?,
        _ => None,
    };
    let mut options = column.options.clone();
    if format == "json" && column.schema.is_none() {
        make_strict(&mut options, "FAILFAST");
    }
    Ok(Some(call(&format!("from_{format}"), column.bytes(), &argument.unwrap_or_default(), options.iter())))
}

/// Unless the user has asked for nulls, a value of another type fails the query, and so does text after an object.
fn make_strict(options: &mut Options, default_mode: &str) {
    let mode = options.get(parsing::MODE.key).map(str::to_uppercase);
    if mode.is_none() {
        options.set(parsing::MODE.key, default_mode);
    }
    if mode.is_none_or(|mode| mode == "FAILFAST") {
        options.set(WHOLE_OBJECTS.key, "true");
    }
}

/// Decodes JSON without a registry. None if no field is known.
fn json(column: &Column<'_>, conf: &Conf) -> Result<Option<Expr>, SparkError> {
    let mut options = column.options_without_registry();
    if let Some(given) = column.schema {
        return Ok(Some(call("from_json", column.text(), given, options.iter())));
    }
    let Some(inferred) = column.inferred(conf)? else { return Ok(None) };
    let shows_malformed = inferred.schema.field(&inferred.corrupt_column).is_some();
    make_strict(&mut options, if shows_malformed { "PERMISSIVE" } else { "FAILFAST" });
    options.set(parsing::CORRUPT_COLUMN.key, inferred.corrupt_column);
    Ok(Some(call("from_json", column.text(), &to_json(&DataType::Struct(inferred.schema)), options.iter())))
}
