//! Functions of binary records: `from_avro`, `to_avro`, `from_protobuf`, `to_protobuf`, and `from_json` and `to_json` with a
//! schema registry.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use andiron_plan::spec;
use andiron_plan::types::sql_string;
use andiron_schemas::json_schema::DataSchema;
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, ExprSchemable};

use super::super::coerce::sql_name;
use super::super::names::pretty;
use super::super::scope::{Scope, Typed, is_bytes};
use crate::avro::{self, Nulls, Origin, Reader, Shape, ToAvro};
use crate::functions::job::Keyed;
use crate::json::{JsonReadOptions, JsonReader};
use crate::protobuf::{self, Choices, ToProtobuf};
use crate::records::Mode;
use crate::registry::{SchemaRegistry, Subject, option};
use crate::{Options, SparkError, json_schema, types};

impl Scope<'_> {
    /// The functions of this file, which look at their arguments before these become values.
    pub(super) fn record_call(
        &self,
        name: &str,
        arguments: &[spec::Expr],
        whole: &spec::Expr,
    ) -> Result<Option<Typed>, SparkError> {
        Ok(Some(match (name, arguments) {
            ("from_avro", [value, schema, options @ ..]) => self.read_avro(value, schema, options, whole)?,
            ("to_avro", [value, options @ ..]) => self.write_avro(value, options)?,
            ("schema_of_avro", [schema, options @ ..]) => {
                let options = self.option_map(options)?;
                Typed::text(&sql_string(&avro::type_of(&self.constant_text(schema)?, Shape::parse(&options)?)?))
            }
            ("from_protobuf", [value, message, rest @ ..]) => self.read_protobuf(value, message, rest, whole)?,
            ("to_protobuf", [value, message, rest @ ..]) => self.write_protobuf(value, message, rest)?,
            ("from_json", [value, schema, options @ ..]) if self.names_registry(options) => {
                self.read_framed_json(value, schema, options, whole)?
            }
            ("to_json", [value, options @ ..]) if self.names_registry(options) => {
                let options = self.option_map(options)?;
                let (Some(texts), Some(subject)) = (
                    self.format_call(name, arguments, whole)?,
                    Subject::of(self.session.registry_clients(), &options, name)?,
                ) else {
                    return Ok(None);
                };
                let framer = json_schema::Framer::new(
                    subject,
                    &types::from_arrow_type(&self.expr(value)?.data_type)?,
                    &options,
                )?;
                let returns = DataType::BinaryView;
                Typed { expr: Keyed::call(Arc::new(framer), returns.clone(), vec![texts.expr]), data_type: returns }
            }
            _ => return Ok(None),
        }))
    }

    fn names_registry(&self, options: &[spec::Expr]) -> bool {
        let keys = ["schema.registry.url", "confluent.schema.registry.url"];
        self.option_map(options).is_ok_and(|options| keys.iter().any(|key| options.get(key).is_some()))
    }

    fn read_framed_json(
        &self,
        value: &spec::Expr,
        schema: &spec::Expr,
        options: &[spec::Expr],
        whole: &spec::Expr,
    ) -> Result<Typed, SparkError> {
        // A cast to text, as is usual before `from_json`, would damage the id.
        let uncast = match value {
            spec::Expr::Cast { expr, .. } => self.bytes_argument(expr, whole).ok(),
            _ => None,
        };
        let value = uncast.map_or_else(|| self.bytes_argument(value, whole), Ok)?;
        let (text, mut options) = (self.constant_text(schema)?, self.option_map(options)?);
        let registry = SchemaRegistry::of(self.session.registry_clients(), &options)?
            .ok_or_else(|| SparkError::illegal_argument("the option `schema.registry.url` is empty"))?;
        let schema = match option(&options, "subject") {
            _ if !text.is_empty() => andiron_plan::types::schema_from_text(&text)?,
            Some(subject) => {
                let (_, latest) = registry.latest::<DataSchema>(subject)?;
                json_schema::spark_type(&latest.shape().map_err(SparkError::illegal_argument)?)
            }
            None => {
                return Err(SparkError::illegal_argument(
                    "from_json with `schema.registry.url` needs a schema or the option `schema.registry.subject`",
                ));
            }
        };
        if let Some(name) = self.session.conf().get("spark.sql.columnNameOfCorruptRecord")
            && options.get("columnNameOfCorruptRecord").is_none()
        {
            options.set("columnNameOfCorruptRecord", name);
        }
        let read = JsonReadOptions::parse(&options, self.session.conf().time_settings()?)?;
        let (mode, json) = (read.mode, JsonReader::new(&schema, read)?);
        let (returns, key) = (json.arrow_type()?, format!("{} {json:?}", registry.key()));
        let reader = json_schema::Reader { json, mode, registry, key };
        Ok(Typed { expr: Keyed::call(Arc::new(reader), returns.clone(), vec![value.expr]), data_type: returns })
    }

    /// A column of bytes.
    pub(super) fn bytes_argument(&self, value: &spec::Expr, whole: &spec::Expr) -> Result<Typed, SparkError> {
        let value = self.expr(value)?;
        if is_bytes(&value.data_type) || value.data_type == DataType::Null {
            return Ok(value);
        }
        let (sql, shown) = (pretty(whole), sql_name(&value.data_type));
        Err(SparkError::unexpected_input_type(&sql, "first", "\"BINARY\"", &sql, &shown))
    }

    fn read_avro(
        &self,
        value: &spec::Expr,
        schema: &spec::Expr,
        options: &[spec::Expr],
        whole: &spec::Expr,
    ) -> Result<Typed, SparkError> {
        let value = self.bytes_argument(value, whole)?;
        let text = self.constant_text(schema)?;
        let options = self.option_map(options)?;
        let (mode, shape) = (Mode::parse(&options, "from_avro")?, Shape::parse(&options)?);
        if options.get("datetimeRebaseMode").is_some_and(|mode| mode.eq_ignore_ascii_case("LEGACY")) {
            return Err(SparkError::unsupported("the option `datetimeRebaseMode` with the value LEGACY for from_avro"));
        }
        let wanted = match (options.get("avroSchema"), options.get("avroSchemaUrl")) {
            (Some(schema), _) => Some(avro::parse(schema)?),
            (None, Some(_)) => return Err(SparkError::unsupported("the option `avroSchemaUrl` for from_avro")),
            (None, None) => None,
        };
        let (from, schema) = match SchemaRegistry::of(self.session.registry_clients(), &options)? {
            Some(registry) => {
                let schema = match (wanted, option(&options, "subject")) {
                    (Some(wanted), _) => wanted,
                    (None, _) if !text.is_empty() => avro::parse(&text)?,
                    (None, Some(subject)) => registry.latest(subject)?.1,
                    (None, None) => {
                        return Err(SparkError::illegal_argument(
                            "from_avro with `schema.registry.url` needs the type of its result: the option `schema.registry.subject`, whose latest schema it then has, or `avroSchema`",
                        ));
                    }
                };
                (Origin::Registry(registry), schema)
            }
            None => {
                let writer = avro::parse(&text)?;
                (Origin::One(Arc::clone(&writer)), wanted.unwrap_or(writer))
            }
        };
        let reader = Reader::new(from, schema, mode, shape)?;
        let returns = reader.returns().clone();
        Ok(Typed { expr: Keyed::call(Arc::new(reader), returns.clone(), vec![value.expr]), data_type: returns })
    }

    fn write_avro(&self, value: &spec::Expr, rest: &[spec::Expr]) -> Result<Typed, SparkError> {
        let value = self.expr(value)?;
        let (schema, options) = match rest {
            [] => (None, Options::default()),
            [schema, options @ ..] => (Some(schema), self.option_map(options)?),
        };
        let text = schema.map(|schema| self.constant_text(schema)).transpose()?.unwrap_or_default();
        let mut subject = Subject::of(self.session.registry_clients(), &options, "to_avro")?;
        let derived = |nullable, nulls| {
            avro::parse(&avro::avro_type(&types::from_arrow_type(&value.data_type)?, nullable, nulls)?)
        };
        let (schema, fallback) = match &mut subject {
            Some(subject) if subject.uses_latest => (subject.pin_latest()?, None),
            _ if !text.is_empty() => (avro::parse(&text)?, None),
            // A record of a topic is a record by itself, not the branch of a union with null.
            Some(_) => {
                // A job that may not register a schema also finds the one that Spark derives.
                let only_looks_up =
                    option(&options, "auto.register.schemas").is_some_and(|set| set.eq_ignore_ascii_case("false"));
                (derived(false, Nulls::Default)?, only_looks_up.then(|| derived(false, Nulls::Last)).transpose()?)
            }
            None => (derived(value.expr.nullable(self.schema).unwrap_or(true), Nulls::Last)?, None),
        };
        let writer = ToAvro::new(schema, fallback, &value.data_type, subject)?;
        let returns = DataType::BinaryView;
        Ok(Typed { expr: Keyed::call(Arc::new(writer), returns.clone(), vec![value.expr]), data_type: returns })
    }

    /// The definitions and options behind a message's name: a descriptor as bytes or as a file, or neither.
    fn descriptor(&self, rest: &[spec::Expr]) -> Result<(Option<Vec<u8>>, Options), SparkError> {
        let is_map = |expr: &spec::Expr| {
            matches!(expr, spec::Expr::Literal(spec::Literal::Map { .. }))
                || matches!(expr, spec::Expr::Function(f) if matches!(f.name.to_lowercase().as_str(), "map" | "create_map"))
        };
        let (descriptor, options) = match rest {
            [first, ..] if !is_map(first) => (Some(first), &rest[1..]),
            _ => (None, rest),
        };
        let bytes = descriptor.map(|expr| {
            let value = self.expr(expr)?;
            if let Expr::Literal(ScalarValue::Binary(bytes) | ScalarValue::BinaryView(bytes), _) = &value.expr {
                return Ok(bytes.clone().unwrap_or_default());
            }
            let path = self.constant_text(expr)?;
            std::fs::read(&path).map_err(|_| {
                SparkError::analysis(
                    "PROTOBUF_DESCRIPTOR_FILE_NOT_FOUND",
                    "42K0G",
                    format!("Error reading Protobuf descriptor file at path: {path}."),
                )
                .with("filePath", path)
            })
        });
        Ok((bytes.transpose()?, self.option_map(options)?))
    }

    fn read_protobuf(
        &self,
        value: &spec::Expr,
        message: &spec::Expr,
        rest: &[spec::Expr],
        whole: &spec::Expr,
    ) -> Result<Typed, SparkError> {
        let value = self.bytes_argument(value, whole)?;
        let name = self.constant_text(message)?;
        let (descriptor, options) = self.descriptor(rest)?;
        let (mode, choices) = (Mode::parse(&options, "from_protobuf")?, Choices::parse(&options)?);
        let registry = SchemaRegistry::of(self.session.registry_clients(), &options)?;
        let (schema, source) = match (&descriptor, &registry, option(&options, "subject")) {
            (Some(bytes), ..) => {
                (Arc::new(protobuf::Schema::of_set(bytes).map_err(protobuf::schema_error)?), hash(bytes))
            }
            (None, Some(registry), Some(subject)) => {
                let (id, schema) = registry.latest(subject)?;
                (schema, u64::from(id.cast_unsigned()))
            }
            _ => return Err(no_class(&name)),
        };
        let message = protobuf::find_message(&schema, &name)?;
        let framed = registry.as_ref().map(|registry| registry.key());
        let key = format!("{name} {source:x} {choices:?} {mode:?} {framed:?}");
        let reader = protobuf::Reader::new(schema, message, choices, mode, registry, key)?;
        let returns = reader.returns().clone();
        Ok(Typed { expr: Keyed::call(Arc::new(reader), returns.clone(), vec![value.expr]), data_type: returns })
    }

    fn write_protobuf(
        &self,
        value: &spec::Expr,
        message: &spec::Expr,
        rest: &[spec::Expr],
    ) -> Result<Typed, SparkError> {
        let value = self.expr(value)?;
        let name = self.constant_text(message)?;
        let (descriptor, options) = self.descriptor(rest)?;
        let mut subject = Subject::of(self.session.registry_clients(), &options, "to_protobuf")?;
        let descriptor = descriptor.as_deref().filter(|_| subject.as_ref().is_none_or(|subject| !subject.uses_latest));
        let schema = match (descriptor, &mut subject) {
            (Some(bytes), _) => Arc::new(protobuf::Schema::of_set(bytes).map_err(protobuf::schema_error)?),
            (None, Some(subject)) => subject.pin_latest()?,
            (None, None) => return Err(no_class(&name)),
        };
        let message = protobuf::find_message(&schema, &name)?;
        let key =
            format!("{name} {:?} {:?} {}", descriptor.map(hash), subject.as_ref().map(Subject::key), value.data_type);
        let writer = ToProtobuf::new(schema, message, &value.data_type, subject, descriptor, key)?;
        let returns = DataType::BinaryView;
        Ok(Typed { expr: Keyed::call(Arc::new(writer), returns.clone(), vec![value.expr]), data_type: returns })
    }
}

fn hash(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    hasher.finish()
}

/// Without a descriptor Spark looks for a Java class of the name.
fn no_class(name: &str) -> SparkError {
    SparkError::analysis(
        "CANNOT_LOAD_PROTOBUF_CLASS",
        "42K03",
        format!(
            "Could not load Protobuf class with name {name}. There are no Java classes here: give a descriptor file, or the options `schema.registry.url` and `schema.registry.subject`."
        ),
    )
    .with("protobufClassName", name)
}
