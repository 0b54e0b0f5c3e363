//! The topics of dead letters, and the reasons in one of them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use andiron_metadata::acl::{Operation, Resource};
use serde_json::{Value, json};

use super::{NoParameters, OfTopic};
use crate::call::Call;
use crate::limits::{PAGE, REASON_BYTES_MAX, REASONS_MAX};
use crate::records::{Origin, Scan, Start};
use crate::reply::{Outcome, object};
use crate::{Exact, inventory};

/// Nothing marks such a topic, so after its query or group has ended it is found by these words in its name.
const NAME_PARTS: [&str; 4] = ["dead", "deadletters", "dlq", "dlt"];

pub(super) async fn topics(call: &Call<'_>, _: NoParameters) -> Outcome {
    let (queries, mut writers) = (call.visible_queries().await, BTreeMap::<&str, Vec<Value>>::new());
    for query in &queries {
        for topic in &query.dead_letter_topics {
            writers.entry(topic).or_default().push(json!({"runId": query.run_id, "name": query.name}));
        }
    }

    // Groups cannot be listed while a broker is down, and the topics are shown all the same.
    let mut listings = call.client.admin().list_groups(&[], &[]).await.unwrap_or_default();
    listings.retain(|listing| call.may(Operation::Describe, Resource::Group(&listing.group)));
    let mut groups = BTreeMap::<String, Vec<String>>::new();
    for (group, topic) in inventory::dead_letter_topics(call, listings.iter()).await? {
        groups.entry(topic).or_default().push(group);
    }

    let has_such_name = |name: &str| name.to_lowercase().split(['.', '-', '_']).any(|part| NAME_PARTS.contains(&part));
    let mut topics = inventory::topics(call).await?;
    topics.retain(|topic| {
        writers.contains_key(&*topic.name) || groups.contains_key(&*topic.name) || has_such_name(&topic.name)
    });
    let (starts, ends) = inventory::bounds(call, &topics).await;

    let rows = topics.iter().map(|topic| {
        let records = inventory::record_count(topic, &starts, &ends).map(Exact);
        let queries = writers.remove(&*topic.name).unwrap_or_default();
        let groups = groups.remove(&*topic.name).unwrap_or_default();
        json!({"name": *topic.name, "records": records, "queries": queries, "groups": groups})
    });
    object! {"topics": rows.collect::<Vec<_>>()}
}

pub(super) async fn reasons(call: &Call<'_>, OfTopic { topic }: OfTopic) -> Outcome {
    let partitions = inventory::select(&*call.topic(Operation::Read, &topic).await?, &[])?;
    let mut scan = Scan::open(call, partitions, Start::Newest, PAGE.time_max).await?;
    let mut counts = BTreeMap::<_, u32>::new();
    while counts.len() < REASONS_MAX
        && let Some(record) = scan.next().await?
    {
        if let Some(letter) =
            Origin::of(&record).filter(|letter| letter.reason.len() + letter.topic.len() <= REASON_BYTES_MAX)
        {
            *counts.entry((letter.reason, letter.topic)).or_default() += 1;
        }
    }

    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, count)| Reverse(*count));
    let rows = counts.iter().map(|((reason, topic), count)| json!({"reason": reason, "topic": topic, "count": count}));
    object! {"reasons": rows.collect::<Vec<_>>(), "scanned": Exact(scan.scanned), "remaining": Exact(scan.remaining())}
}
