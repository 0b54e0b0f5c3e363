//! Where a dead letter came from, and why: by the headers that a query writes, or those of a share group (KIP-1191).

use andiron_client::ConsumerRecord;
use andiron_client::dead_letter::DeadLetter;
use serde::Serialize;

use crate::Exact;

/// The reasons of a share group. Each is a part of Kafka's message, so a search in the headers finds its records.
const SHARE_REASONS: [&str; 2] = ["rejected", "delivery count exceeded"];

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Origin {
    pub(crate) topic: String,
    partition: i32,
    offset: Exact,
    pub(crate) reason: String,
    message: String,
    batch: Option<Exact>,
    query: Option<String>,
    group: Option<String>,
    delivery_count: Option<i16>,
}

impl Origin {
    /// A query that reads the dead letters of a share group keeps their headers, so its own count first.
    pub(crate) fn of(record: &ConsumerRecord) -> Option<Origin> {
        let Some(letter) = DeadLetter::of(record) else { return Origin::in_share_group(record) };
        Some(Origin {
            topic: letter.topic,
            partition: letter.partition,
            offset: Exact(letter.offset),
            reason: letter.reason,
            message: letter.message,
            batch: Some(Exact(letter.batch_id)),
            query: Some(letter.query_id),
            group: None,
            delivery_count: None,
        })
    }

    fn in_share_group(record: &ConsumerRecord) -> Option<Origin> {
        let header = |name: &str| {
            let is_named = |key: &[u8]| key.strip_prefix(b"__dlq.errors.") == Some(name.as_bytes());
            str::from_utf8(record.headers.iter().rfind(|(key, _)| is_named(key))?.1.as_deref()?).ok()
        };
        let message = header("message").unwrap_or_default();
        Some(Origin {
            topic: header("topic")?.to_owned(),
            partition: header("partition")?.parse().ok()?,
            offset: Exact(header("offset")?.parse().ok()?),
            reason: SHARE_REASONS.into_iter().find(|reason| message.contains(reason)).unwrap_or("other").to_owned(),
            message: message.to_owned(),
            batch: None,
            query: None,
            group: Some(header("group")?.to_owned()),
            delivery_count: header("delivery.count").and_then(|count| count.parse().ok()),
        })
    }
}
