//! The words of scenarios about share groups, and a model of the share coordinator.

use std::collections::{BTreeMap, BTreeSet};

use andiron_coordinator::effects::{StateChange, StateWork};
use andiron_coordinator::record::share::{Change, GroupChange};
use andiron_coordinator::share_state::StateError;
use andiron_coordinator::{GroupCoordinator, Request, Response};
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use andiron_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use andiron_protocol::messages::share_group_describe_response::DescribedGroup;
use andiron_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use andiron_simulator::Choices;
use uuid::Uuid;

use crate::consumer_words::{listed, topic_name};
use crate::stage::{Words, code, group, place, text};
use crate::state::ask;

/// The work that the group coordinator has handed out, and the share partitions that have state.
#[derive(Default)]
pub struct ShareCoordinator {
    pub work: BTreeMap<String, StateWork>,
    states: BTreeSet<(String, Uuid, i32)>,
}

impl ShareCoordinator {
    /// Takes work, and says it in words.
    pub fn take(&mut self, work: StateWork) -> String {
        let changes = work.changes.iter().map(|((topic, index), change)| match change {
            StateChange::Initialize { state_epoch, start_offset } => {
                format!(" {}/{index}={start_offset}@{state_epoch}", topic_name(*topic))
            }
            StateChange::Delete => format!(" {}/{index}=gone", topic_name(*topic)),
        });
        let said = format!("work {}{}", work.group, changes.collect::<String>());
        assert_eq!(self.work.insert(work.group.to_string(), work), None, "a group has one change at a time");
        said
    }

    /// Does a group's work. Partitions that are `failing` are left without state, the worst that a failure can mean.
    pub fn finish(&mut self, group: &str, failing: &[&str]) -> Option<BTreeMap<(Uuid, i32), StateError>> {
        let mut failures = BTreeMap::new();
        for ((topic, index), change) in self.work.remove(group)?.changes {
            let fails = failing.contains(&&*format!("{}/{index}", topic_name(topic)));
            match change {
                StateChange::Delete => _ = self.states.remove(&(group.to_owned(), topic, index)),
                StateChange::Initialize { .. } if fails => {}
                StateChange::Initialize { .. } => _ = self.states.insert((group.to_owned(), topic, index)),
            }
            failures.extend(fails.then(|| ((topic, index), ErrorCode::CoordinatorNotAvailable.into())));
        }
        Some(failures)
    }

    /// Members have only partitions with state, and only of their topics. A partition with state is not initialized again
    /// for them.
    pub fn assert_assignments_have_state(&self, machine: &mut GroupCoordinator, group: &str) {
        let Response::ShareGroupDescribe(described) = ask(machine, Request::ShareGroupDescribe(text(group).into()))
        else {
            panic!("no answer")
        };
        for member in &described.members {
            for topic in &member.assignment.topic_partitions {
                assert!(member.subscribed_topic_names.contains(&topic.topic_name), "{member:?}");
                let has_state = |index: &i32| self.states.contains(&(group.to_owned(), topic.topic_id, *index));
                assert!(topic.partitions.iter().all(has_state), "{member:?}");
            }
        }
        for (topic, indexes) in machine.share_partitions(group) {
            for index in indexes {
                assert!(self.states.contains(&(group.to_owned(), topic, index)), "{group} {topic}/{index}");
                // Generated AlterShareGroupOffsets requests have positive offsets.
                let change = self.work.get(group).and_then(|work| work.changes.get(&(topic, index)));
                assert!(matches!(change, None | Some(StateChange::Initialize { start_offset: 1.., .. })), "{change:?}");
            }
        }
    }
}

/// The next line of a generated scenario.
pub fn line(c: &mut Choices<'_>) -> String {
    let (group, member) = (c.one_of(&["s", "s", "s", "s", "s", "g"]), c.one_of(&["m1", "m1", "m2", "m3"]));
    let topics = c.one_of(&["t", "t", "t,u", "u,v", ""]);
    match c.below(16) {
        0..=3 => format!("share-beat A {group} as={member} epoch=0 topics={topics}"),
        4..=5 => format!("share-beat A {group} as={member} epoch={}", 1 + c.below(8)),
        6 => format!("share-beat A {group} as={member} epoch={} topics={topics}", 1 + c.below(8)),
        7..=8 => format!("share-beat A {group} as={member} epoch=-1"),
        9..=11 => format!("share-state {group} failing={}", c.one_of(&["", "", "t/0", "t/1,u/0"])),
        12 => format!("alter-share-offsets B {group} t/{}=5 u/0=7", c.below(4)),
        13 => format!("delete-share-offsets B {group} {}", c.one_of(&["t", "t u t", "v"])),
        14 => format!("delete B {group}"),
        _ => format!("topics t/{} u/1", 1 + c.below(4)),
    }
}

/// The version and the request of a directive, if it is one for share groups.
pub fn request(verb: &str, words: &Words<'_>) -> Option<(i16, Request)> {
    let listed = || words.plain[3..].iter();
    Some(match verb {
        "share-beat" => {
            let names = words.list("topics").into_iter().filter(|name| !name.is_empty()).map(|name| text(name).into());
            let request = ShareGroupHeartbeatRequest::default()
                .with_group_id(group(words))
                .with_member_id(words.text("as").unwrap_or_default())
                .with_member_epoch(words.number("epoch", 0))
                .with_rack_id(words.text("rack"))
                .with_subscribed_topic_names(words.named.contains_key("topics").then(|| names.collect()));
            (1, Request::ShareGroupHeartbeat(request))
        }
        "describe-share" => (1, Request::ShareGroupDescribe(group(words))),
        "alter-share-offsets" => {
            let topics = listed().map(|word| {
                let (at, offset) = word.split_once('=').unwrap();
                let (topic, index) = place(at);
                let partition = AlterShareGroupOffsetsRequestPartition::default().with_partition_index(index);
                let partitions = vec![partition.with_start_offset(offset.parse().unwrap())];
                AlterShareGroupOffsetsRequestTopic::default()
                    .with_topic_name(text(topic).into())
                    .with_partitions(partitions)
            });
            let request = AlterShareGroupOffsetsRequest::default().with_group_id(group(words));
            (0, Request::AlterShareGroupOffsets(request.with_topics(topics.collect())))
        }
        "delete-share-offsets" => {
            let topics =
                listed().map(|name| DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(text(name).into()));
            let request = DeleteShareGroupOffsetsRequest::default().with_group_id(group(words));
            (0, Request::DeleteShareGroupOffsets(request.with_topics(topics.collect())))
        }
        _ => return None,
    })
}

fn outcome(error_code: i16, message: &Option<StrBytes>) -> String {
    format!("{}{}", code(error_code), message.as_deref().map(|message| format!(" \"{message}\"")).unwrap_or_default())
}

pub fn heartbeat_response(a: &ShareGroupHeartbeatResponse) -> String {
    if a.error_code != 0 {
        return format!("share-beat {}", outcome(a.error_code, &a.error_message));
    }
    let has = a.assignment.as_ref().map(|assignment| {
        format!(" has={}", listed(assignment.topic_partitions.iter().map(|topic| (topic.topic_id, &*topic.partitions))))
    });
    format!("share-beat ok epoch={} interval={}{}", a.member_epoch, a.heartbeat_interval_ms, has.unwrap_or_default())
}

pub fn described(g: &DescribedGroup) -> Vec<String> {
    if g.error_code != 0 {
        return vec![format!("describe-share {}", outcome(g.error_code, &g.error_message))];
    }
    let members = g.members.iter().map(|m| {
        let topics: Vec<&str> = m.subscribed_topic_names.iter().map(|topic| topic.as_str()).collect();
        let has = listed(m.assignment.topic_partitions.iter().map(|topic| (topic.topic_id, &*topic.partitions)));
        let rack = m.rack_id.as_deref().unwrap_or("-");
        format!("  {} epoch={} rack={rack} topics={} has={has}", &*m.member_id, m.member_epoch, topics.join(","))
    });
    let head = format!("describe-share {} epoch={} target={}", &*g.group_state, g.group_epoch, g.assignment_epoch);
    std::iter::once(head).chain(members).collect()
}

pub fn altered(a: &AlterShareGroupOffsetsResponse) -> String {
    let each = a.responses.iter().flat_map(|t| t.partitions.iter().map(move |p| (t, p)));
    let each = each.map(|(t, p)| format!(" {}/{}:{}", &**t.topic_name, p.partition_index, code(p.error_code)));
    format!("alter-share-offsets {}{}", outcome(a.error_code, &a.error_message), each.collect::<String>())
}

pub fn deleted(a: &DeleteShareGroupOffsetsResponse) -> String {
    let each = a.responses.iter().map(|t| format!(" {}:{}", &**t.topic_name, outcome(t.error_code, &t.error_message)));
    format!("delete-share-offsets {}{}", outcome(a.error_code, &a.error_message), each.collect::<String>())
}

/// A record of a share group.
pub fn record(said: &GroupChange) -> String {
    let (name, value) = match &said.change {
        Change::Epoch(value) => ("epoch".to_owned(), value.as_ref().map(|value| value.epoch.to_string())),
        Change::Member(id, value) => {
            (format!("member {id}"), value.as_ref().map(|value| value.subscribed_topic_names.join(",")))
        }
        Change::TargetEpoch(value) => {
            ("target epoch".to_owned(), value.as_ref().map(|value| value.assignment_epoch.to_string()))
        }
        Change::Target(id, value) => {
            let topics = value.as_ref().map(|value| value.topic_partitions.iter());
            (
                format!("target {id}"),
                topics.map(|topics| listed(topics.map(|topic| (topic.topic_id, &*topic.partitions)))),
            )
        }
        Change::Current(id, value) => {
            let value = value.as_ref().map(|value| {
                let has = listed(value.assigned_partitions.iter().map(|topic| (topic.topic_id, &*topic.partitions)));
                format!("{}->{} {has}", value.previous_member_epoch, value.member_epoch)
            });
            (format!("current {id}"), value)
        }
        Change::States(value) => {
            let value = value.as_ref().map(|value| {
                let [initializing, initialized] = [&value.initializing_topics, &value.initialized_topics]
                    .map(|topics| listed(topics.iter().map(|topic| (topic.topic_id, &*topic.partitions))));
                let deleting: Vec<&str> = value.deleting_topics.iter().map(|topic| &*topic.topic_name).collect();
                format!("initializing={initializing} initialized={initialized} deleting={}", deleting.join(","))
            });
            ("states".to_owned(), value)
        }
    };
    format!("{} {name} {}", said.group, value.as_deref().unwrap_or("gone"))
}
