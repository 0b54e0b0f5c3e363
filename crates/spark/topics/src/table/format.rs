//! Chooses how keys and values are decoded: by an option, by their subject in the registry, or by a sample.

use andiron_client::ConsumerRecord;
use andiron_codecs::json::{InferRules, Inference, JsonReadOptions};
use andiron_codecs::parse_mode::ParseMode;
use andiron_codecs::protobuf;
use andiron_codecs::registry::{self, RegistryClients, SchemaRegistry};
use andiron_plan::spec::{CastMode, DataType, Expr, Literal, StructField};
use andiron_plan::types::to_json;
use andiron_values::conf::Conf;
use andiron_values::{Exception, Options, SparkError};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Key,
    Value,
}

/// The keys or the values of a topic.
struct Column<'a> {
    name: &'static str,
    sample: Vec<&'a [u8]>,
    subject: String,
    /// The columns of JSON, if the user has given them.
    schema: Option<&'a str>,
    /// Those of the function that decodes it.
    options: Options,
}

/// The expression that decodes a column of the Kafka source.
pub(super) fn decoded(
    part: Part,
    topic: &str,
    sample: &[ConsumerRecord],
    options: &Options,
    conf: &Conf,
) -> Result<Expr, SparkError> {
    let column = Column::new(part, topic, sample, options);
    let Column { name, subject, .. } = &column;
    let format = options.get(&format!("{name}Format")).map(str::to_lowercase);
    let format = format.as_deref().or(column.schema.and(Some("json")));
    match format {
        Some("binary") => return Ok(column.bytes()),
        Some("string") => return Ok(column.text()),
        None | Some("avro" | "protobuf" | "json") => {}
        Some(other) => {
            let message = format!("the option `{name}Format` is avro, protobuf, json, string or binary, not {other}");
            return Err(SparkError::illegal_argument(message));
        }
    }
    if let Some(call) = column.registered(format)? {
        return Ok(call);
    }

    let missing = |message| SparkError::plain(Exception::Analysis, message);
    if matches!(format, Some("avro" | "protobuf")) || options.get(&format!("{name}Subject")).is_some() {
        return Err(missing(format!(
            "The schema registry has no subject {subject} for the {name}s of the topic {topic}."
        )));
    }
    if format.is_some() {
        let message =
            format!("The sampled {name}s of the topic {topic} have no JSON fields; set the option `{name}Schema`.");
        return column.json(conf)?.ok_or_else(|| missing(message));
    }
    if part == Part::Value
        && (column.is_mostly_objects() || options.get("schemaHints").is_some())
        && let Some(call) = column.json(conf)?
    {
        return Ok(call);
    }
    // Serialized numbers are often valid UTF-8, but have zero bytes.
    let is_text = column.sample.iter().all(|bytes| !bytes.contains(&0) && str::from_utf8(bytes).is_ok());
    Ok(if is_text { column.text() } else { column.bytes() })
}

impl<'a> Column<'a> {
    fn new(part: Part, topic: &str, sample: &'a [ConsumerRecord], options: &'a Options) -> Self {
        let (name, sample) = match part {
            Part::Key => ("key", sample.iter().filter_map(|record| record.key.as_deref()).collect()),
            Part::Value => ("value", sample.iter().filter_map(|record| record.value.as_deref()).collect()),
        };
        let of_function = registry::option(options, "subject").filter(|_| part == Part::Value);
        let subject = options.get(&format!("{name}Subject")).or(of_function);
        let subject = subject.map_or_else(|| format!("{topic}-{name}"), str::to_owned);
        let schema = options.get(&format!("{name}Schema"));

        let applies = |key: &str| part == Part::Value || !key.eq_ignore_ascii_case("avroSchema");
        let mut options = Options::new(options.iter().filter(|(key, _)| applies(key)));
        options.set("schema.registry.subject", &subject);
        Self { name, sample, subject, schema, options }
    }

    fn bytes(&self) -> Expr {
        Expr::attribute([self.name])
    }

    fn text(&self) -> Expr {
        Expr::Cast { expr: Box::new(self.bytes()), data_type: DataType::String, mode: CastMode::Session }
    }

    fn is_mostly_objects(&self) -> bool {
        2 * self.sample.iter().filter(|bytes| bytes.trim_ascii_start().starts_with(b"{")).count() >= self.sample.len()
    }

    /// Decodes by the subject's latest schema. None if there is none, or if JSON is wanted and it is of another type.
    fn registered(&self, format: Option<&str>) -> Result<Option<Expr>, SparkError> {
        let Some(registry) = SchemaRegistry::of(&RegistryClients::default(), &self.options)? else { return Ok(None) };
        let note = "The table of a topic is read without a registry if the option `schema.registry.url` is empty.";
        let kind = registry.latest_kind(&self.subject).map_err(|error| error.with_note(note))?;
        let Some(kind) = kind.map(|kind| kind.to_lowercase()) else { return Ok(None) };
        let format = format.unwrap_or(&kind);
        let argument = match format {
            "json" if kind != "json" => return Ok(None),
            "json" => self.schema.map(str::to_owned),
            // A file can have several messages, and only the records say which one they are.
            "protobuf" => {
                let name = |record: &&[u8]| protobuf::message_name(&registry, record).transpose();
                self.sample.iter().rev().find_map(name).transpose()?
            }
            _ => None,
        };
        Ok(Some(call(&format!("from_{format}"), self.bytes(), &argument.unwrap_or_default(), self.options.iter())))
    }

    /// Decodes JSON without a registry. None if no field is known.
    fn json(&self, conf: &Conf) -> Result<Option<Expr>, SparkError> {
        let options = self.options.iter().filter(|(key, _)| !key.to_lowercase().contains("schema.registry."));
        if let Some(given) = self.schema {
            return Ok(Some(call("from_json", self.text(), given, options)));
        }
        let Some((schema, mode)) = self.inferred(conf)? else { return Ok(None) };
        let mode = self.options.get("mode").is_none().then_some(("mode", mode));
        Ok(Some(call("from_json", self.text(), &schema, options.chain(mode))))
    }

    /// The schema, and the default of `mode`: without a column that shows them, values of other types must not become null.
    fn inferred(&self, conf: &Conf) -> Result<Option<(String, &'static str)>, SparkError> {
        let mut read = JsonReadOptions::parse(&self.options, conf.time_settings()?)?;
        if self.options.get("columnNameOfCorruptRecord").is_none()
            && let Some(name) = conf.get("spark.sql.columnNameOfCorruptRecord")
        {
            read.corrupt_record_column = name;
        }
        let mut rules = InferRules::parse(&self.options, read)?;
        // The query may not read the malformed records of the sample.
        if rules.mode == ParseMode::FailFast || self.options.get(crate::dead_letters::OPTION).is_some() {
            rules.mode = ParseMode::DropMalformed;
        }
        let mut inference = Inference::new(&rules);
        self.sample.iter().try_for_each(|record| inference.see(record))?;
        let mut schema = inference.finish();
        if let Some(hints) = self.options.get("schemaHints").filter(|_| self.name == "value") {
            let DataType::Struct(mut hinted) = andiron_plan::types::schema_from_text(hints)? else {
                return Err(SparkError::illegal_argument(
                    "the option `schemaHints` is a list of columns with their types",
                ));
            };
            schema.fields.retain(|field| hinted.field(&field.name).is_none());
            hinted.fields.append(&mut schema.fields);
            schema = hinted;
        }
        let has_fields = schema.fields.iter().any(|field| field.name != rules.options.corrupt_record_column);
        if let Some(name) = rules.options.rescued_record_column.as_ref().filter(|_| self.name == "value") {
            schema.fields.retain(|field| field.name != *name);
            schema.fields.push(StructField::new(name, DataType::String, true));
        }
        let mode = if schema.field(&rules.options.corrupt_record_column).is_some() { "PERMISSIVE" } else { "FAILFAST" };
        Ok(has_fields.then(|| (to_json(&DataType::Struct(schema)), mode)))
    }
}

fn call<'a>(function: &str, input: Expr, schema: &str, options: impl Iterator<Item = (&'a str, &'a str)>) -> Expr {
    let text = |value: &str| Expr::Literal(Literal::String(value.to_owned()));
    let options = Expr::function("map", options.flat_map(|(key, value)| [text(key), text(value)]).collect());
    Expr::function(function, vec![input, text(schema), options])
}
