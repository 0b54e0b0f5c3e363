//! Share groups. A group's coordinator reports its members and lag, also while it has no consumers. A partition's leader
//! reports the records in flight.

use std::collections::BTreeMap;
use std::sync::{Arc, mpsc};
use std::time::Instant;

use andiron_broker_context::metrics::{Exposition, Labels};
use andiron_broker_coordinators::dead_letters::DeadLetterWriter;
use andiron_broker_coordinators::share_delivery::{DeliveryCounters, ShareDelivery, SharePartitionGauges};
use andiron_broker_coordinators::share_state::Persister;
use andiron_coordinator::share_state::ShareKey;

use super::groups::Group;
use crate::limits::{GROUP_ID_BYTES_MAX, GROUPS_MAX, SHARE_PARTITIONS_MAX, SHARE_STATE_WAIT_MAX};

/// Asks the share coordinators for the start offsets. Removes the partitions that have none yet, or get no answer in time.
pub(super) fn read_start_offsets(groups: &mut [Group], persister: &Persister, now: i64) {
    let ((sender, summaries), began) = (mpsc::channel(), Instant::now());
    for (index, group) in groups.iter().enumerate() {
        for (topic_id, partition) in group.commits.iter().map(|commit| commit.position.partition) {
            let (key, sender) = (ShareKey { group: Arc::clone(&group.id), topic_id, partition }, sender.clone());
            persister.summarize(key, now, move |summary| drop(sender.send(((index, (topic_id, partition)), summary))));
        }
    }
    drop(sender);

    let next = || summaries.recv_timeout(SHARE_STATE_WAIT_MAX.saturating_sub(began.elapsed())).ok();
    let summaries: BTreeMap<_, _> = std::iter::from_fn(next).collect();
    for (index, group) in groups.iter_mut().enumerate() {
        group.commits.retain_mut(|commit| {
            let Some(Ok(summary)) = summaries.get(&(index, commit.position.partition)) else { return false };
            (commit.position.offset, commit.complete) = (summary.start_offset, summary.delivery_complete_count.max(0));
            summary.start_offset >= 0
        });
    }
}

pub(super) fn write_lag(groups: &[Group], out: &mut Exposition, wall_time: i64) {
    let (mut members, mut partitions) = (Vec::new(), Vec::new());
    for group in groups {
        let labels = Labels::of("group", &group.id);
        partitions.extend(group.commits.iter().map(|commit| (commit.labels(&labels), commit)));
        members.push((labels, group.members));
    }

    out.gauge("andiron_share_group_members", "Members of a share group.").series(members);
    out.gauge("andiron_share_group_start_offset", "The first record that is neither acknowledged nor archived.")
        .series(partitions.iter().map(|(labels, commit)| (labels, commit.position.offset)));
    out.gauge("andiron_share_group_lag", "Records that are neither acknowledged nor archived.")
        .series(partitions.iter().filter_map(|(labels, commit)| Some((labels, commit.lag()?))));
    out.gauge("andiron_share_group_lag_seconds", "Age of the record at the start offset.")
        .series(partitions.iter().filter_map(|(labels, commit)| Some((labels, commit.lag_seconds(wall_time)?))));
}

fn by_event(labels: &Labels, counters: &DeliveryCounters) -> [(Labels, u64); 7] {
    let DeliveryCounters { delivered, accepted, released, rejected, renewed, expired, archived } = *counters;
    [
        ("delivered", delivered),
        ("accepted", accepted),
        ("released", released),
        ("rejected", rejected),
        ("renewed", renewed),
        ("expired", expired),
        ("archived", archived),
    ]
    .map(|(event, count)| (labels.and("event", event), count))
}

/// Returns the number of groups that exceed the limits.
pub(super) fn write_delivery(delivery: &ShareDelivery, out: &mut Exposition) -> usize {
    let (all, mut partitions, mut omitted) = (delivery.gauges(), Vec::new(), 0);
    for of_group in all.chunk_by(|a, b| a.group == b.group) {
        if of_group[0].group.len() > GROUP_ID_BYTES_MAX || partitions.len() + of_group.len() > SHARE_PARTITIONS_MAX {
            omitted += 1;
            continue;
        }
        partitions.extend(of_group.iter().map(|SharePartitionGauges { group, topic, partition, window }| {
            (Labels::of("group", group).and("topic", topic).and("partition", partition), window)
        }));
    }

    out.gauge("andiron_share_sessions", "Open share sessions.").value(delivery.session_count());
    out.counter("andiron_share_records_total", "What has happened to the records of all share groups.")
        .series(by_event(&Labels::default(), &delivery.totals()));
    out.counter(
        "andiron_share_partition_records_total",
        "What has happened to records since the partition was loaded.",
    )
    .series(partitions.iter().flat_map(|(labels, window)| by_event(labels, &window.counters)));
    out.gauge(
        "andiron_share_partition_in_flight_records",
        "Offsets from the start offset to the last delivered batch's end.",
    )
    .series(partitions.iter().map(|(labels, window)| (labels, window.in_flight)));
    out.gauge("andiron_share_partition_acquired_records", "Records that members hold.")
        .series(partitions.iter().map(|(labels, window)| (labels, window.acquired)));
    let by_delivery_count = partitions.iter().flat_map(|(labels, window)| {
        let counts = (1..).zip(&window.by_delivery_count).filter(|(_, records)| **records > 0);
        counts.map(|(count, records)| (labels.and("delivery_count", count), records))
    });
    out.gauge("andiron_share_partition_pending_records", "Records that are acquired or wait for another delivery.")
        .series(by_delivery_count);
    omitted
}

pub(super) fn write_dead_letters(writer: &DeadLetterWriter, out: &mut Exposition) {
    let all = writer.counts();
    let groups = all.iter().filter(|(group, _)| group.len() <= GROUP_ID_BYTES_MAX).take(GROUPS_MAX);
    let groups = groups.map(|(group, counts)| (Labels::of("group", group), counts));

    out.counter("andiron_share_dead_letters_total", "Dead letters that were written.")
        .series(groups.clone().map(|(labels, counts)| (labels, counts.records)));
    out.counter("andiron_share_dead_letter_failures_total", "Writes of dead letters that have failed.")
        .series(groups.map(|(labels, counts)| (labels, counts.failed_requests)));
}
