//! The decoders of keys and values: `--value-decoder-class`, `--offsets-decoder` and the others.

use andiron_coordinator::record::json::{PrintError, PrintedRecord};
use andiron_coordinator::record::{self, share_state};
use andiron_metadata::records::{Record as MetadataRecord, RecordError};
use andiron_protocol::batch::Record;
use andiron_protocol::consumer_protocol::{Assignment, Subscription};
use andiron_protocol::schema::{Json, Message};
use andiron_registry_client::RegistryError;

use super::JavaException;
use crate::clients::schema_records::{Part, RecordDecoder, serialization_error};

/// Kafka's built-in decoder classes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Plain {
    /// UTF-8.
    Text,
    /// Four bytes.
    Integer,
    /// Eight bytes.
    Long,
}

impl Plain {
    /// Only Kafka's own classes are supported, because there is no JVM to load others.
    pub(crate) fn of_class(name: &str) -> Result<Plain, JavaException> {
        match name {
            "org.apache.kafka.tools.api.StringDecoder" => Ok(Plain::Text),
            "org.apache.kafka.tools.api.IntegerDecoder" => Ok(Plain::Integer),
            "org.apache.kafka.tools.api.LongDecoder" => Ok(Plain::Long),
            _ => {
                let cause = JavaException::new("java.lang.ClassNotFoundException", name);
                let failed = JavaException::new("java.lang.RuntimeException", "Failed to load decoder class");
                Err(JavaException { cause: Some(Box::new(cause)), ..failed })
            }
        }
    }

    /// Decodes a key or value. If it does not match its registered schema, the error is returned as its text.
    fn show_part(
        self,
        record: &Record<'_>,
        part: Part,
        registry: Option<&RecordDecoder>,
    ) -> Result<Option<String>, JavaException> {
        let Some(bytes) = (if part == Part::Key { record.key } else { record.value }) else { return Ok(None) };
        let headers = record.headers.clone().map_while(Result::ok);
        match registry
            .filter(|_| self == Plain::Text)
            .map_or(Ok(None), |registry| registry.decode(None, part, bytes, headers))
        {
            Ok(None) => self.show(bytes).map(Some),
            Ok(Some(decoded)) => Ok(Some(decoded.json)),
            Err(error) if error.is::<RegistryError>() => Err(serialization_error(error)),
            Err(error) => Ok(Some(format!("Error at offset {}, skipping. {error:#}", record.offset))),
        }
    }

    fn show(self, bytes: &[u8]) -> Result<String, JavaException> {
        let underflow = || JavaException::without_message("java.nio.BufferUnderflowException");
        Ok(match self {
            Plain::Text => String::from_utf8_lossy(bytes).into_owned(),
            Plain::Integer => i32::from_be_bytes(*bytes.first_chunk().ok_or_else(underflow)?).to_string(),
            Plain::Long => i64::from_be_bytes(*bytes.first_chunk().ok_or_else(underflow)?).to_string(),
        })
    }
}

/// How the records of a log are decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decoder {
    /// Keys and values each have a decoder class.
    Plain { key: Plain, value: Plain },
    /// `__consumer_offsets`
    Offsets,
    /// `__transaction_state`
    TransactionLog,
    /// `__cluster_metadata`
    ClusterMetadata,
    /// `__share_group_state`
    ShareGroupState,
}

/// The key and the value as text.
pub(crate) type DecodedRecord = (Option<String>, Option<String>);

impl Decoder {
    pub(crate) fn show(
        self,
        record: &Record<'_>,
        registry: Option<&RecordDecoder>,
    ) -> Result<DecodedRecord, JavaException> {
        match self {
            Decoder::Plain { key, value } => {
                Ok((key.show_part(record, Part::Key, registry)?, value.show_part(record, Part::Value, registry)?))
            }
            Decoder::Offsets => coordinator(record, offsets),
            Decoder::TransactionLog => coordinator(record, record::transaction_to_json),
            Decoder::ShareGroupState => coordinator(record, share_state::to_json),
            Decoder::ClusterMetadata => Ok((None, Some(metadata(record)))),
        }
    }
}

fn metadata(record: &Record<'_>) -> String {
    let version_and_record = MetadataRecord::decode_with_version(record.value.unwrap_or_default());
    match version_and_record {
        Ok((version, decoded)) => Json::Object(vec![
            ("type".to_owned(), Json::Text(decoded.type_name())),
            ("version".to_owned(), Json::Whole(i64::from(version))),
            ("data".to_owned(), decoded.to_json(version)),
        ])
        .to_string(),
        Err(error) => {
            let reason = match error {
                RecordError::Frame(version) => format!(
                    "Could not deserialize metadata record due to unknown frame version {version}(only frame version 1 is supported)"
                ),
                RecordError::Unknown(key) => {
                    format!("org.apache.kafka.common.errors.UnsupportedVersionException: Unknown metadata id {key}")
                }
                // The record is truncated before its type.
                RecordError::Schema { key: u32::MAX, .. } if record.value.is_none_or(<[u8]>::is_empty) => {
                    "Error while reading frame version".to_owned()
                }
                RecordError::Schema { key: u32::MAX, .. } => "Error while reading type".to_owned(),
                RecordError::Schema { key, .. } => format!("Failed to deserialize record with type {key}"),
                RecordError::Rest { key, left } => format!("Found {left} byte(s) of garbage after {key}"),
            };
            format!("Error at {}, skipping. {reason}", record.offset)
        }
    }
}

/// Decodes a record of `__consumer_offsets`, including the subscriptions and assignments of a classic consumer group.
fn offsets(key: &[u8], value: Option<&[u8]>) -> Result<PrintedRecord, PrintError> {
    let mut printed = record::to_json(key, value)?;
    let group_metadata = 2;
    if printed.key_type == group_metadata
        && let Some((_, value)) = &mut printed.value
        && value.get("protocolType") == Some(&Json::text("consumer"))
        && let Some(Json::List(members)) = value.get_mut("members")
    {
        for member in members {
            decode_field::<Subscription>(member.get_mut("subscription"));
            decode_field::<Assignment>(member.get_mut("assignment"));
        }
    }
    Ok(printed)
}

/// Replaces a field of bytes with the message that it encodes. Invalid bytes are kept.
fn decode_field<M: Message>(field: Option<&mut Json>) {
    if let Some(field) = field
        && let Json::Bytes(bytes) = &*field
        && let Ok((version, decoded)) = M::from_slice_with_version(bytes)
    {
        *field = decoded.to_json(version);
    }
}

/// Decodes the key and value of a coordinator's record.
type Decode = fn(&[u8], Option<&[u8]>) -> Result<PrintedRecord, PrintError>;

fn coordinator(record: &Record<'_>, decode: Decode) -> Result<DecodedRecord, JavaException> {
    let offset = record.offset;
    let Some(key) = record.key else {
        return Err(JavaException::new(
            "java.lang.RuntimeException",
            format!(
                "Failed to decode message at offset {offset} using the specified decoder (message had a missing key)"
            ),
        ));
    };

    let tagged = |name: &str, number: i16, data: Json| {
        Json::Object(vec![(name.to_owned(), Json::Text(number.to_string())), ("data".to_owned(), data)]).to_string()
    };
    Ok(match decode(key, record.value) {
        Ok(printed) => {
            let value = match printed.value {
                Some((version, data)) => tagged("version", version, data),
                None => "<DELETE>".to_owned(),
            };
            (Some(tagged("type", printed.key_type, printed.key)), Some(value))
        }
        Err(PrintError::UnknownType(number)) => {
            (Some(format!("Unknown record type {number} at offset {offset}, skipping.")), None)
        }
        Err(error) => (Some(format!("Error at offset {offset}, skipping. {error}")), None),
    })
}
