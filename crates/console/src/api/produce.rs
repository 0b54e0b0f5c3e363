//! Writes one record.

use andiron_client::{Header, ProducerRecord};
use andiron_inspect::serdes::{Part, RecordEncoder};
use andiron_metadata::acl::Operation;
use andiron_registry_client::RegistryClient;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::Deserialize;

use crate::call::Call;
use crate::registry::{Snapshot, may_see};
use crate::reply::{Outcome, object};
use crate::{ApiError, Code, Exact, inventory};

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Format {
    #[default]
    Text,
    Base64,
    Registry,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewHeader {
    key: String,
    value: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct NewRecord {
    topic: String,
    partition: Option<i32>,
    key: Option<String>,
    value: Option<String>,
    #[serde(default)]
    headers: Vec<NewHeader>,
    #[serde(default)]
    key_format: Format,
    #[serde(default)]
    value_format: Format,
}

pub(super) async fn send(call: &Call<'_>, record: NewRecord) -> Outcome {
    let NewRecord { topic, partition, key, value, headers, key_format, value_format } = record;
    let info = call.topic(Operation::Write, &topic).await?;
    if let Some(number) = partition {
        inventory::select(&info, &[number])?;
    }

    let registry = Snapshot::take(call).await.client();
    let encode = |part: Part, format, text: Option<String>| {
        let subject = format!("{topic}-{}", part.name());
        let bytes = text.map(|text| match format {
            Format::Text => Ok(text.into_bytes()),
            Format::Base64 => BASE64_STANDARD.decode(text.trim()).map_err(|error| format!("invalid Base64: {error}")),
            Format::Registry => encoder(&registry, &subject)?.encode(&text),
        });
        bytes.transpose().map_err(|reason| match format {
            // The reason would name the schema's fields.
            Format::Registry if !may_see(call, &subject) => {
                Code::Forbidden.with(format!("cannot encode the {}; the user may not see {subject}", part.name()))
            }
            _ => ApiError::invalid(format!("cannot encode the {}: {reason}", part.name())),
        })
    };
    let (key, value) = (encode(Part::Key, key_format, key)?, encode(Part::Value, value_format, value)?);
    let headers: Vec<_> = headers
        .iter()
        .map(|NewHeader { key, value }| Header { key, value: value.as_deref().map(str::as_bytes) })
        .collect();

    let (key, value) = (key.as_deref(), value.as_deref());
    let record = ProducerRecord { topic: &topic, partition, timestamp: None, key, value, headers: &headers };
    let producer = call.client.producer().map_err(ApiError::unavailable)?;
    let written = producer.send(&record).await?.wait().await?;
    call.log_change("produce", &topic);
    object! {"partition": written.partition, "offset": Exact(written.offset)}
}

fn encoder(registry: &RegistryClient, subject: &str) -> Result<RecordEncoder, String> {
    let latest = andiron_inspect::serdes::latest(registry, subject, |_| None).map_err(|error| error.to_string())?;
    let (id, schema) = latest.ok_or_else(|| format!("the subject {subject} has no schema"))?;
    let codec = andiron_inspect::serdes::codec(registry, subject, &schema).map_err(|error| error.to_string())?;
    Ok(RecordEncoder { id, codec, message: None })
}
