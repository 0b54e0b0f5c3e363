//! A record as the API shows it. Nothing in it is parsed into numbers, and bytes that are not UTF-8 are kept.

use std::fmt::Write as _;

use andiron_client::ConsumerRecord;
use andiron_inspect::serdes::{Decoded, Part, RecordDecoder};
use andiron_registry::SchemaType;
use andiron_registry_client::SchemaId;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize, Serializer};

use super::Origin;
use crate::Exact;

/// Where a search looks.
#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Field {
    #[default]
    All,
    Key,
    Value,
    Headers,
}

/// A key, a value, or the value of a header.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Data {
    format: &'static str,
    pub(crate) text: String,
    /// The bytes, where they differ from the text.
    #[serde(rename = "base64", serialize_with = "as_base64")]
    bytes: Option<Bytes>,
    size: usize,
    truncated: bool,
    schema_id: Option<i32>,
    error: Option<String>,
}

fn as_base64<S: Serializer>(bytes: &Option<Bytes>, serializer: S) -> Result<S::Ok, S::Error> {
    bytes.as_ref().map(|bytes| BASE64_STANDARD.encode(bytes)).serialize(serializer)
}

impl Data {
    fn new(format: &'static str, text: String, bytes: &Bytes) -> Data {
        let (size, bytes) = (bytes.len(), (*bytes != text).then(|| bytes.clone()));
        Data { format, text, bytes, size, truncated: false, schema_id: None, error: None }
    }

    fn plain(bytes: &Bytes) -> Data {
        let text = escaped(bytes);
        let is_json = || text.trim_start().starts_with(['{', '[']) && serde_json::from_str::<IgnoredAny>(&text).is_ok();
        let format = if *bytes != text {
            "binary"
        } else if is_json() {
            "json"
        } else {
            "text"
        };
        Data::new(format, text, bytes)
    }

    fn decoded(decoder: &RecordDecoder, record: &ConsumerRecord, part: Part, bytes: &Bytes) -> Data {
        let headers = record.headers.iter().map(|(key, value)| (&key[..], value.as_deref()));
        match decoder.decode(Some(&record.partition.topic), part, bytes, headers) {
            Ok(None) => Data::plain(bytes),
            Err(error) => Data { error: Some(format!("{error:#}")), ..Data::plain(bytes) },
            Ok(Some(Decoded { id, kind, json })) => {
                let format = match kind {
                    SchemaType::Avro => "avro",
                    SchemaType::Protobuf => "protobuf",
                    SchemaType::Json => "json-schema",
                };
                let schema_id = if let SchemaId::Number(id) = id { Some(id) } else { None };
                Data { schema_id, ..Data::new(format, json, bytes) }
            }
        }
    }

    fn truncate(&mut self, bytes_max: usize) {
        self.truncated = self.text.len().max(self.size) > bytes_max;
        if self.truncated {
            self.text = self.text[..self.text.floor_char_boundary(bytes_max)].to_owned();
            self.bytes = self.bytes.take().map(|bytes| Bytes::copy_from_slice(&bytes[..bytes.len().min(bytes_max)]));
        }
    }
}

/// Writes `\xNN` for invalid UTF-8 and for the control characters that are not white space.
fn escaped(bytes: &[u8]) -> String {
    let is_hidden = |c: char| c.is_ascii_control() && !matches!(c, '\t' | '\n' | '\r');
    if let Ok(text) = str::from_utf8(bytes)
        && !bytes.iter().any(|byte| *byte < b' ' || *byte == 0x7f)
    {
        return text.to_owned();
    }

    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            if is_hidden(c) { _ = write!(text, "\\x{:02x}", u32::from(c)) } else { text.push(c) }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

#[derive(Serialize)]
pub(crate) struct Header {
    pub(crate) key: String,
    pub(crate) value: Option<Data>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RecordView {
    pub(crate) partition: i32,
    pub(crate) offset: Exact,
    pub(crate) timestamp: Exact,
    pub(crate) key: Option<Data>,
    pub(crate) value: Option<Data>,
    pub(crate) headers: Vec<Header>,
    dead_letter: Option<Origin>,
}

impl RecordView {
    pub(crate) fn new(decoder: &RecordDecoder, record: &ConsumerRecord) -> RecordView {
        let headers = record.headers.iter();
        RecordView {
            partition: record.partition.partition,
            offset: Exact(record.offset),
            timestamp: Exact(record.timestamp),
            key: record.key.as_ref().map(|key| Data::decoded(decoder, record, Part::Key, key)),
            value: record.value.as_ref().map(|value| Data::decoded(decoder, record, Part::Value, value)),
            headers: headers
                .map(|(key, value)| Header { key: escaped(key), value: value.as_ref().map(Data::plain) })
                .collect(),
            dead_letter: Origin::of(record),
        }
    }

    pub(crate) fn contains(&self, field: Field, lowercase: &str) -> bool {
        let looks_at = |part| field == part || field == Field::All;
        let in_text = |text: &str| text.to_lowercase().contains(lowercase);
        let in_data = |data: &Option<Data>| data.as_ref().is_some_and(|data| in_text(&data.text));
        (looks_at(Field::Key) && in_data(&self.key))
            || (looks_at(Field::Value) && in_data(&self.value))
            || (looks_at(Field::Headers)
                && self.headers.iter().any(|header| in_text(&header.key) || in_data(&header.value)))
    }

    /// Shortens each part to `bytes_max`, and returns about how many bytes are left in all.
    pub(crate) fn truncate(&mut self, bytes_max: usize) -> usize {
        let mut total: usize = self.headers.iter().map(|header| size_of_val(header) + header.key.len()).sum();
        let headers = self.headers.iter_mut().flat_map(|header| &mut header.value);
        for data in headers.chain(&mut self.key).chain(&mut self.value) {
            data.truncate(bytes_max);
            total += data.text.len() + data.bytes.as_ref().map_or(0, Bytes::len);
        }
        total
    }
}
