//! Serializes input lines: as UTF-8, or with `--schema-registry` in the format of a schema.

use anyhow::anyhow;

use super::Settings;
use super::line_reader::LineReader;
use crate::clients::schema_records::{self, Part, RecordEncoder, serialization_error};
use crate::failure::JavaException;

/// A record ready to be sent.
pub(super) struct Record {
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: Vec<(String, Option<String>)>,
}

pub(super) struct Serializer {
    reader: LineReader,
    key: Option<RecordEncoder>,
    value: Option<RecordEncoder>,
}

impl Serializer {
    pub(super) fn new(settings: &Settings) -> Result<Serializer, JavaException> {
        let reader = LineReader::new(&settings.reader)?;
        let Some(url) = &settings.registry else { return Ok(Serializer { reader, key: None, value: None }) };
        let properties = settings.producer.iter().cloned().chain(settings.reader.clone()).collect();
        let encoder =
            |part| schema_records::encoder(url, &properties, &settings.topic, part).map_err(serialization_error);
        let key = if reader.parse_key { encoder(Part::Key)? } else { None };
        Ok(Serializer { reader, key, value: encoder(Part::Value)? })
    }

    /// Serializes the next line. With a schema, blank lines are skipped.
    pub(super) fn record(&mut self, mut line: &str) -> Result<Option<Record>, JavaException> {
        if self.value.is_some() {
            line = line.trim_start_matches('\u{feff}');
            if line.trim().is_empty() {
                self.reader.number += 1;
                return Ok(None);
            }
            if self.reader.number == 0 && line.starts_with("\u{fffd}\u{fffd}") && line.contains('\0') {
                return Err(serialization_error(anyhow!("the input is UTF-16; it must be UTF-8")));
            }
        }
        let line = self.reader.read(line)?;
        let bytes = |text: String, encoder: &Option<RecordEncoder>, part: &str| match encoder {
            None => Ok(text.into_bytes()),
            Some(encoder) => encoder
                .encode(&text)
                .map_err(|reason| serialization_error(anyhow!("the {part} on line {}: {reason}", self.reader.number))),
        };
        Ok(Some(Record {
            key: line.key.map(|text| bytes(text, &self.key, "key")).transpose()?,
            value: line.value.map(|text| bytes(text, &self.value, "value")).transpose()?,
            headers: line.headers,
        }))
    }
}
