//! The members, offsets and lag of the groups that this node coordinates. A streams group is reported as a consumer group.

use std::sync::Arc;

use andiron_broker_context::metrics::{Exposition, Labels};
use andiron_broker_handlers::call::Services;
use andiron_broker_partitions::lag::{self, Position};
use andiron_broker_partitions::limits::GROUP_OFFSETS_MAX;
use andiron_broker_partitions::partition::Backlog;
use andiron_broker_partitions::topics::MetadataCache;
use andiron_coordinator::{GroupCoordinator, GroupKind};
use andiron_metadata::image::{Image, Topic};

use super::share_groups;
use crate::limits::{GROUP_ID_BYTES_MAX, GROUPS_MAX};

pub(super) struct Group {
    pub(super) id: Arc<str>,
    is_share: bool,
    pub(super) members: usize,
    /// Those of a topic are adjacent.
    pub(super) commits: Vec<Commit>,
}

/// A committed offset, or the start offset of a share group.
pub(super) struct Commit {
    topic: Arc<str>,
    pub(super) position: Position,
    /// The later records that a share group has acknowledged or archived.
    pub(super) complete: i32,
    /// `None` if the partition's leader did not answer.
    backlog: Option<Backlog>,
}

impl Commit {
    fn new(topic: &Topic, index: i32, offset: i64) -> Commit {
        let position = Position { partition: (topic.id, index), offset };
        Commit { topic: Arc::clone(&topic.name), position, complete: 0, backlog: None }
    }

    pub(super) fn labels(&self, group: &Labels) -> Labels {
        group.and("topic", &self.topic).and("partition", self.position.partition.1)
    }

    pub(super) fn lag(&self) -> Option<i64> {
        Some(self.backlog?.end.saturating_sub(self.position.offset).saturating_sub(self.complete.into()).max(0))
    }

    pub(super) fn lag_seconds(&self, wall_time: i64) -> Option<f64> {
        Some(wall_time.saturating_sub(self.backlog?.since?).max(0) as f64 / 1000.0)
    }
}

/// The groups that fit within the limits.
#[derive(Default)]
struct Selection {
    groups: Vec<Group>,
    offsets: usize,
    omitted: usize,
}

impl Selection {
    fn add(&mut self, coordinator: &GroupCoordinator, image: &Image, with_members: bool) {
        for (id, members) in coordinator.member_counts().filter(|(_, members)| (*members > 0) == with_members) {
            let shared = coordinator.share_partitions(id);
            let shared = shared.iter().filter_map(|(topic, indexes)| Some((image.topic_by_id(*topic)?, indexes)));
            let shared = shared.flat_map(|(topic, indexes)| indexes.iter().map(|index| Commit::new(topic, *index, -1)));
            let committed = coordinator.committed_offsets(id).filter(|(_, _, offset)| *offset >= 0);
            let committed =
                committed.filter_map(|(topic, index, offset)| Some(Commit::new(image.topic(topic)?, index, offset)));

            let room = GROUP_OFFSETS_MAX - self.offsets;
            let commits: Vec<Commit> = committed.chain(shared).take(room + 1).collect();
            if self.groups.len() == GROUPS_MAX || id.len() > GROUP_ID_BYTES_MAX || commits.len() > room {
                self.omitted += 1;
                continue;
            }
            self.offsets += commits.len();
            let is_share = coordinator.kind_of(id) == Some(GroupKind::Share);
            self.groups.push(Group { id: Arc::clone(id), is_share, members, commits });
        }
    }
}

pub(super) fn write(services: &Services, snapshot: &MetadataCache, out: &mut Exposition, now: i64, wall_time: i64) {
    // Groups with members come first, so that abandoned ones cannot displace them.
    let mut selection = Selection::default();
    for with_members in [true, false] {
        for runtime in services.coordinators.groups.runtimes.all().values() {
            runtime.inspect(|coordinator| selection.add(coordinator, &snapshot.image, with_members));
        }
    }
    let Selection { mut groups, mut omitted, .. } = selection;
    // A group whose last member left in between was added twice.
    groups.sort_by(|a, b| a.id.cmp(&b.id));
    groups.dedup_by(|a, b| a.id == b.id);
    let (mut shared, mut groups): (Vec<_>, Vec<_>) = groups.into_iter().partition(|group| group.is_share);
    share_groups::read_start_offsets(&mut shared, &services.coordinators.persister, now);

    let positions = groups.iter().chain(&shared).flat_map(|group| &group.commits).map(|commit| commit.position);
    let backlogs = lag::backlogs(&services.replicas, snapshot, positions.collect());
    for commit in groups.iter_mut().chain(&mut shared).flat_map(|group| &mut group.commits) {
        commit.backlog = backlogs.get(&commit.position).copied();
    }

    write_offsets(&groups, out);
    write_seconds(&groups, out, wall_time);
    share_groups::write_lag(&shared, out, wall_time);
    share_groups::write_dead_letters(&services.coordinators.dead_letters, out);
    omitted += share_groups::write_delivery(&services.share_delivery, out);
    out.gauge("andiron_metrics_omitted_groups", "Groups that exceed the limits of a scrape.").value(omitted);
}

/// The names of kafka_exporter. A sum is left out unless all of its terms are known.
fn write_offsets(groups: &[Group], out: &mut Exposition) {
    let (mut members, mut partitions, mut topics) = (Vec::new(), Vec::new(), Vec::new());
    for group in groups {
        let labels = Labels::of("consumergroup", &group.id);
        let by_topic = group.commits.chunk_by(|a, b| a.topic == b.topic);
        topics.extend(by_topic.map(|commits| (labels.and("topic", &commits[0].topic), commits)));
        partitions.extend(group.commits.iter().map(|commit| (commit.labels(&labels), commit)));
        members.push((labels, group.members));
    }
    out.gauge("kafka_consumergroup_members", "Members of a group.").series(members);

    let mut with_sum = |name: &str, help: &str, value: fn(&Commit) -> Option<i64>| {
        let sum = |commits: &[Commit]| commits.iter().map(|commit| value(commit).map(i128::from)).sum::<Option<i128>>();
        out.gauge(name, help).series(partitions.iter().filter_map(|(labels, commit)| Some((labels, value(commit)?))));
        out.gauge(&format!("{name}_sum"), "The sum over the partitions of a topic.")
            .series(topics.iter().filter_map(|(labels, commits)| Some((labels, sum(commits)?))));
    };
    with_sum("kafka_consumergroup_current_offset", "Committed offset.", |commit| Some(commit.position.offset));
    with_sum("kafka_consumergroup_lag", "High watermark minus committed offset.", Commit::lag);
}

/// The names of kafka-lag-exporter.
fn write_seconds(groups: &[Group], out: &mut Exposition, wall_time: i64) {
    let (mut partitions, mut greatest) = (Vec::new(), Vec::new());
    for group in groups {
        let labels = Labels::of("group", &group.id);
        let known = group.commits.iter().filter_map(|commit| Some((commit, commit.lag_seconds(wall_time)?)));
        partitions.extend(known.clone().map(|(commit, seconds)| (commit.labels(&labels), seconds)));
        greatest.extend(known.map(|(_, seconds)| seconds).reduce(f64::max).map(|seconds| (labels, seconds)));
    }

    out.gauge("kafka_consumergroup_group_lag_seconds", "Age of the next record to consume.").series(partitions);
    out.gauge("kafka_consumergroup_group_max_lag_seconds", "The greatest lag of a group.").series(greatest);
}
