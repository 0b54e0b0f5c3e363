//! The formatters of `kafka-console-consumer`: text columns by default, and JSON for the coordinators' topics
//! (`org.apache.kafka.tools.consumer.DefaultMessageFormatter` and the others in that package).

use std::collections::BTreeMap;
use std::io::{self, Write};

use andiron_client::ConsumerRecord;
use andiron_coordinator::record::json::{PrintError, PrintedRecord};
use andiron_coordinator::record::{share_state, to_json, transaction_to_json};
use andiron_protocol::schema::Json;
use bytes::Bytes;

use super::deserializer::Deserializer;
use crate::clients::schema_records::{Part, RecordDecoder, serialization_error};
use crate::failure::JavaException;
use crate::print::log_error;

const LOGGER: &str = "org.apache.kafka.tools.consumer.DefaultMessageFormatter";

#[derive(Debug)]
pub(super) enum Formatter {
    Columns(Box<Columns>),
    Nothing,
    /// Prints a coordinator's records of these key types as JSON; an empty list means all types.
    Coordinator(Decode, &'static [i16]),
}

/// Decodes the key and value of a coordinator's record.
type Decode = fn(&[u8], Option<&[u8]>) -> Result<PrintedRecord, PrintError>;

impl Formatter {
    /// Fails with the class name if the class is unknown.
    pub(super) fn new(class: &str, properties: &BTreeMap<String, String>) -> Result<Formatter, String> {
        Ok(match class.strip_prefix("org.apache.kafka.tools.consumer.").unwrap_or_default() {
            "DefaultMessageFormatter" | "LoggingMessageFormatter" => {
                Formatter::Columns(Box::new(Columns::new(properties)))
            }
            "NoOpMessageFormatter" => Formatter::Nothing,
            "OffsetsMessageFormatter" => Formatter::Coordinator(to_json, &[0, 1]),
            "GroupMetadataMessageFormatter" => Formatter::Coordinator(to_json, &[2]),
            "TransactionLogMessageFormatter" => Formatter::Coordinator(transaction_to_json, &[]),
            "ShareGroupMessageFormatter" => Formatter::Coordinator(to_json, &[10, 11, 12, 13, 14, 15]),
            "group.share.ShareGroupStateMessageFormatter" => Formatter::Coordinator(share_state::to_json, &[]),
            _ => return Err(class.to_owned()),
        })
    }

    /// Prints a record. Only a share consumer knows a `delivery_count`.
    pub(super) fn write(
        &self,
        record: &ConsumerRecord,
        delivery_count: Option<i16>,
        out: &mut dyn Write,
    ) -> Result<(), JavaException> {
        match self {
            Formatter::Nothing => Ok(()),
            Formatter::Columns(columns) => columns.write(record, delivery_count, out),
            Formatter::Coordinator(decode, types) => {
                let Some(key) = &record.key else { return Ok(()) };
                let printed = match decode(key, record.value.as_deref()) {
                    Ok(printed) => printed,
                    Err(PrintError::UnknownType(_)) => return Ok(()),
                    Err(error) => {
                        let text = format!("Could not read record at offset {} due to: {error}", record.offset);
                        return Err(JavaException::new("java.lang.RuntimeException", text));
                    }
                };
                if !types.is_empty() && !types.contains(&printed.key_type) {
                    return Ok(());
                }
                let part = |name: &str, number: i16, data: Json| {
                    Json::Object(vec![(name.to_owned(), Json::Whole(i64::from(number))), ("data".to_owned(), data)])
                };
                let value = printed.value.map_or(Json::Null, |(version, data)| part("version", version, data));
                let key = part("type", printed.key_type, printed.key);
                ignored(write!(out, "{}", Json::Object(vec![("key".to_owned(), key), ("value".to_owned(), value)])));
                Ok(())
            }
        }
    }
}

/// Ignores a write error. The caller detects it when it flushes.
fn ignored(_: io::Result<()>) {}

/// Writes one column.
type Column<'a> = &'a dyn Fn(&mut dyn Write) -> Result<(), JavaException>;

/// The default formatter.
#[derive(Debug)]
pub(super) struct Columns {
    timestamp: bool,
    partition: bool,
    offset: bool,
    delivery: bool,
    epoch: bool,
    headers: bool,
    key: bool,
    value: bool,
    key_separator: String,
    line_separator: String,
    headers_separator: String,
    null_literal: String,
    key_deserializer: Option<Deserializer>,
    value_deserializer: Option<Deserializer>,
    headers_deserializer: Option<Deserializer>,
    /// For keys and values that have no deserializer.
    pub(super) registry: Option<RecordDecoder>,
}

impl Columns {
    fn new(properties: &BTreeMap<String, String>) -> Columns {
        let flag = |name: &str, default: bool| {
            properties.get(name).map_or(default, |value| value.trim().eq_ignore_ascii_case("true"))
        };
        let text = |name: &str, default: &str| properties.get(name).map_or(default, String::as_str).to_owned();
        let deserializer = |name: &str| {
            let class = properties.get(name)?;
            let found = Deserializer::of_class(class);
            if found.is_none() {
                log_error(LOGGER, format_args!("Unable to instantiate a deserializer from {class}"));
            }
            found
        };
        Columns {
            timestamp: flag("print.timestamp", false),
            partition: flag("print.partition", false),
            offset: flag("print.offset", false),
            delivery: flag("print.delivery", false),
            epoch: flag("print.epoch", false),
            headers: flag("print.headers", false),
            key: flag("print.key", false),
            value: flag("print.value", true),
            key_separator: text("key.separator", "\t"),
            line_separator: text("line.separator", "\n"),
            headers_separator: text("headers.separator", ","),
            null_literal: text("null.literal", "null"),
            key_deserializer: deserializer("key.deserializer"),
            value_deserializer: deserializer("value.deserializer"),
            headers_deserializer: deserializer("headers.deserializer"),
            registry: None,
        }
    }

    fn write(
        &self,
        record: &ConsumerRecord,
        delivery_count: Option<i16>,
        out: &mut dyn Write,
    ) -> Result<(), JavaException> {
        // Decode first, so that a skipped record leaves no partial line.
        let key = self.decoded(record, Part::Key, self.key && self.key_deserializer.is_none())?;
        let value = self.decoded(record, Part::Value, self.value && self.value_deserializer.is_none())?;
        let columns: [(bool, Column<'_>); 8] = [
            (self.timestamp, &|out| {
                let kind = if record.log_append_time { "LogAppendTime" } else { "CreateTime" };
                put(out, format!("{kind}:{}", record.timestamp).as_bytes())
            }),
            (self.partition, &|out| put(out, format!("Partition:{}", record.partition.partition).as_bytes())),
            (self.offset, &|out| put(out, format!("Offset:{}", record.offset).as_bytes())),
            (self.delivery, &|out| match delivery_count {
                Some(count) => put(out, format!("Delivery:{count}").as_bytes()),
                None => put(out, b"Delivery:NOT_PRESENT"),
            }),
            // Kafka's tools do not pass the epoch to their formatter.
            (self.epoch, &|out| put(out, b"Epoch:NOT_PRESENT")),
            (self.headers, &|out| self.write_headers(record, out)),
            (self.key, &|out| self.write_bytes(key.as_ref().or(record.key.as_ref()), self.key_deserializer, out)),
            (self.value, &|out| {
                self.write_bytes(value.as_ref().or(record.value.as_ref()), self.value_deserializer, out)
            }),
        ];
        for (at, (_, column)) in columns.iter().enumerate().filter(|(_, (wanted, _))| *wanted) {
            column(out)?;
            let has_more = columns.iter().skip(at + 1).any(|(wanted, _)| *wanted);
            put(out, if has_more { self.key_separator.as_bytes() } else { self.line_separator.as_bytes() })?;
        }
        Ok(())
    }

    /// Decodes a key or value that refers to a registered schema to JSON.
    fn decoded(&self, record: &ConsumerRecord, part: Part, is_needed: bool) -> Result<Option<Bytes>, JavaException> {
        let data = if part == Part::Key { &record.key } else { &record.value };
        let (Some(registry), Some(data), true) = (&self.registry, data, is_needed) else { return Ok(None) };
        let headers = record.headers.iter().map(|(name, value)| (name.as_ref(), value.as_deref()));
        let with_offset = |error: anyhow::Error| {
            serialization_error(error.context(format!("{} at offset {}", record.partition, record.offset)))
        };
        let decoded = registry.decode(Some(&record.partition.topic), part, data, headers).map_err(with_offset)?;
        Ok(decoded.map(|decoded| decoded.json.into()))
    }

    fn write_headers(&self, record: &ConsumerRecord, out: &mut dyn Write) -> Result<(), JavaException> {
        if record.headers.is_empty() {
            return put(out, b"NO_HEADERS");
        }
        for (at, (key, value)) in record.headers.iter().enumerate() {
            if at > 0 {
                put(out, self.headers_separator.as_bytes())?;
            }
            put(out, key)?;
            put(out, b":")?;
            self.write_bytes(value.as_ref(), self.headers_deserializer, out)?;
        }
        Ok(())
    }

    fn write_bytes(
        &self,
        bytes: Option<&Bytes>,
        deserializer: Option<Deserializer>,
        out: &mut dyn Write,
    ) -> Result<(), JavaException> {
        let bytes = bytes.map_or(self.null_literal.as_bytes(), |bytes| bytes);
        match deserializer {
            Some(deserializer) => put(out, deserializer.show(bytes)?.as_bytes()),
            None => put(out, bytes),
        }
    }
}

fn put(out: &mut dyn Write, bytes: &[u8]) -> Result<(), JavaException> {
    ignored(out.write_all(bytes));
    Ok(())
}

#[cfg(test)]
mod tests;
