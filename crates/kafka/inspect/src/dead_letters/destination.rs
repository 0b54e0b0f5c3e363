//! Checks whether a topic accepts a record. A rejected record aborts its transaction, and most consumers would then see
//! the other records twice, so `replay` checks first.

use andiron_client::{Admin, Compression, MetadataError, ProducerRecord};
use andiron_protocol::batch::{BatchBuilder, BatchOptions};
use andiron_protocol::compression::Codec;
use anyhow::Context as _;

/// Why a letter cannot be sent.
#[derive(Clone)]
pub struct Obstacle {
    /// It can quote the headers of the letter.
    pub reason: String,
    pub remedy: Option<Remedy>,
}

#[derive(Clone, Copy)]
pub enum Remedy {
    /// `force`, or `to` with another topic.
    Force,
    /// `to` with the letter's own topic.
    AnyPartition,
}

impl Obstacle {
    pub(crate) fn new(reason: impl ToString) -> Self {
        Self { reason: reason.to_string(), remedy: None }
    }
}

pub(crate) struct Destination {
    partitions: usize,
    is_compacted: bool,
    /// `max.message.bytes`, if the user may read it.
    bytes_max: Option<usize>,
}

impl Destination {
    /// None if there is no such topic.
    pub async fn find(admin: &Admin, topic: &str, force: bool) -> anyhow::Result<Option<Self>> {
        // The name comes from a header, and may appear in an error.
        if topic.contains(char::is_control) {
            return Ok(None);
        }
        let partitions = match admin.client().topic(topic).await {
            Err(MetadataError::UnknownTopic { .. } | MetadataError::InvalidTopic { .. }) => return Ok(None),
            found => found?.partitions.len(),
        };
        let configs = match admin.describe_topic_configs(topic).await {
            Err(_) if force => Vec::new(),
            configs => configs.with_context(|| format!("cannot read cleanup.policy of {topic}"))?,
        };
        let config = |name: &str| configs.iter().find(|config| config.name == name)?.value.as_deref();
        Ok(Some(Self {
            partitions,
            is_compacted: config("cleanup.policy").is_some_and(|policy| policy.contains("compact")),
            bytes_max: config("max.message.bytes").and_then(|bytes| bytes.parse().ok()),
        }))
    }

    /// Returns a compression with which the record fits, preferably `current`, or why the record cannot be sent.
    pub fn admit(
        &self,
        record: &ProducerRecord<'_>,
        current: Compression,
        force: bool,
    ) -> Result<Compression, Obstacle> {
        let topic = record.topic;
        if self.is_compacted && !force {
            let reason = format!("{topic} is compacted, so a letter would replace any newer value of its key");
            return Err(Obstacle { reason, remedy: Some(Remedy::Force) });
        }
        if self.is_compacted && record.key.is_none() {
            return Err(Obstacle::new(format_args!("{topic} is compacted, and the record has no key")));
        }
        if let Some(partition) = record.partition.filter(|partition| *partition as usize >= self.partitions) {
            let reason = format!("{topic} has no partition {partition}");
            return Err(Obstacle { reason, remedy: Some(Remedy::AnyPartition) });
        }
        let Some(bytes_max) = self.bytes_max else { return Ok(current) };

        let batch = |Compression { codec, level }| {
            let mut batch = BatchBuilder::new(BatchOptions { codec, level, ..BatchOptions::default() });
            let headers = record.headers.iter().map(|header| (header.key.as_bytes(), header.value));
            batch.append_with_headers(0, record.key, record.value, headers);
            batch
        };
        // No codec doubles the size.
        if batch(current).uncompressed_size() <= bytes_max / 2 {
            return Ok(current);
        }

        // Not every consumer reads zstd.
        let others = [Codec::None, Codec::Gzip, Codec::Zstd].map(|codec| Compression { codec, level: None });
        for compression in [current].into_iter().chain(others) {
            if batch(compression).build().map_err(Obstacle::new)?.len() <= bytes_max {
                return Ok(compression);
            }
        }
        Err(Obstacle::new(format_args!(
            "even compressed, the record is larger than max.message.bytes of {topic} ({bytes_max})"
        )))
    }
}
