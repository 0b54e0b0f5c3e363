//! One round of the balancer: it removes the throttles of moves that have ended, and starts the next ones as reassignments.
//! A move, its throttle and the note that it is the balancer's are in one batch, so a change of controller loses none of them.

use andiron_protocol::messages::BrokerId;
use andiron_protocol::messages::alter_partition_reassignments_request::ReassignablePartition;

use super::configs;
use super::partition_change::{Election, PartitionChangeBuilder};
use super::reassignments::{self, Requester};
use crate::balance::planner::{Change, Plan};
use crate::balance::settings::{
    DONE, MOVING, NEW_REPLICAS, NewReplica, OWN_RATE, RUN, Run, STATUS, Settings, THROTTLED_RATE, cluster,
    default_factor, list_value,
};
use crate::balance::{self, Round};
use crate::config::{BrokerConfig, Effective, elements};
use crate::image::{Image, Resource, ResourceKind};
use crate::internal_topics;
use crate::limits::ELECTIONS_PER_ROUND_MAX;
use crate::records::Record;

/// Only the new replicas are throttled. A leader's quota would count its other followers too, and could leave nothing for a move.
const THROTTLED_REPLICAS: &str = "follower.replication.throttled.replicas";

const MIN_ISR: &str = "min.insync.replicas";

pub(super) fn decide(image: &Image, config: &BrokerConfig, round: Round) -> Vec<Record> {
    let settings = Settings::read(&Effective::new(config, image));
    let plan = round.plan.filter(|_| round.settings == settings && balance::needs_plan(image, &settings));
    let mut draft = Draft { image: image.clone(), config, settings, records: Vec::new() };

    draft.cancel_moves_to_leaving_brokers();
    draft.forget_ended_moves();
    match plan {
        Some(Ok(plan)) if plan.changes.is_empty() => draft.finish(&plan),
        Some(Ok(plan)) => draft.start(&plan),
        Some(Err(obstacle)) => draft.report(format!("paused: {obstacle}")),
        None if !draft.settings.may_move() => draft.end_run("turned off".to_owned()),
        None => match balance::obstacle(&draft.image, &draft.settings) {
            Some(obstacle) => draft.report(format!("paused: {obstacle}")),
            None => draft.report(MOVING.to_owned()),
        },
    }
    draft.store_state();
    draft.records
}

/// The records so far, and the image after them.
struct Draft<'a> {
    image: Image,
    config: &'a BrokerConfig,
    settings: Settings,
    records: Vec<Record>,
}

impl Draft<'_> {
    fn push(&mut self, record: Record) {
        if self.image.apply(self.image.offset() + 1, &record).is_ok() {
            self.records.push(record);
        }
    }

    fn set(&mut self, resource: &Resource, key: &str, value: Option<String>) {
        if self.image.config(resource, key) != value.as_deref() {
            self.push(resource.record(key, value).into());
        }
    }

    fn report(&mut self, status: String) {
        if self.settings.run.is_some() {
            self.set(&cluster(), STATUS, Some(status));
        }
    }

    fn end_run(&mut self, status: String) {
        self.report(status);
        self.settings.run = None;
    }

    /// Without replicas it cancels. A change that is refused is planned again in the next round.
    fn reassign(&mut self, topic: &str, index: i32, replicas: Option<&[i32]>) -> Result<(), String> {
        let replicas = replicas.map(|ids| ids.iter().copied().map(BrokerId).collect());
        let asked = ReassignablePartition::default().with_partition_index(index).with_replicas(replicas);
        let change = reassignments::alter_one(&self.image, self.config, topic, &asked, Requester::Balancer);
        if let Some(change) = change.map_err(|(code, message)| message.unwrap_or_else(|| code.message()))? {
            self.push(change.into());
        }
        Ok(())
    }

    /// Such a broker may be down for good, and the move would never end. One that an operator has changed is theirs.
    fn cancel_moves_to_leaving_brokers(&mut self) {
        for replica in self.settings.new_replicas.clone() {
            let NewReplica { topic, index, broker, .. } = &replica;
            let mut adding = self.image.partition(topic, *index).into_iter().flat_map(|it| &it.adding_replicas);
            let is_own = replica.is_adding(&self.image) && adding.all(|id| self.settings.adds(topic, *index, *id));
            if is_own && self.settings.is_leaving(&self.image, *broker) {
                let _ = self.reassign(topic, *index, None);
            }
        }
    }

    fn forget_ended_moves(&mut self) {
        for replica in std::mem::take(&mut self.settings.new_replicas) {
            if replica.is_adding(&self.image) {
                self.settings.new_replicas.push(replica);
                continue;
            }
            if !replica.was_throttled {
                self.throttle(&replica.topic, replica.index, replica.broker, false);
            }
            if replica.is_extra {
                self.raise_min_isr(&replica.topic);
            }
        }
    }

    /// Keeps the other entries. Returns whether the replica was throttled before.
    fn throttle(&mut self, topic: &str, index: i32, broker: i32, is_throttled: bool) -> bool {
        let topic = Resource::new(ResourceKind::TOPIC, topic);
        let list = self.image.config(&topic, THROTTLED_REPLICAS).unwrap_or_default();
        let own = format!("{index}:{broker}");
        let was_throttled = elements(list).any(|entry| entry == own);
        if list.trim() != "*" && was_throttled != is_throttled {
            let others = elements(list).filter(|entry| *entry != own);
            let list = list_value(others.chain(is_throttled.then_some(own.as_str())));
            self.set(&topic, THROTTLED_REPLICAS, list);
        }
        was_throttled
    }

    /// Gives an internal topic that has grown the value of a new one, as far as it can still lose a broker.
    fn raise_min_isr(&mut self, name: &str) {
        let effective = Effective::new(self.config, &self.image);
        let partitions = self.image.topic(name).into_iter().flat_map(|topic| &topic.partitions);
        let factors = partitions.map(|partition| partition.replicas.len() - partition.adding_replicas.len());
        let factor = factors.min().unwrap_or(0) as i32;
        let wanted = internal_topics::min_isr(name, factor, &effective).unwrap_or(0).min(factor - 1);
        if i64::from(wanted) > effective.topic_long(name, MIN_ISR) {
            let topic = Resource::new(ResourceKind::TOPIC, name);
            for record in configs::clear_elr(&self.image, &topic) {
                self.push(record);
            }
            self.set(&topic, MIN_ISR, Some(wanted.to_string()));
        }
    }

    fn start(&mut self, plan: &Plan) {
        if !plan.changes.iter().all(|change| self.is_current(change)) {
            return;
        }
        let mut status = MOVING.to_owned();
        for change in &plan.changes {
            match self.reassign(&change.topic, change.index, Some(&change.to)) {
                Ok(()) => change.added().for_each(|broker| self.note_replica(change, broker)),
                Err(reason) => status = format!("paused: {}-{} cannot move: {reason}", change.topic, change.index),
            }
        }
        self.settings.run.get_or_insert(Run::Automatic);
        self.report(status);
    }

    fn note_replica(&mut self, change: &Change, broker: i32) {
        let was_throttled = self.throttle(&change.topic, change.index, broker, true);
        let is_extra = change.to.len() > change.from.len();
        let topic = change.topic.to_string();
        self.settings.new_replicas.push(NewReplica { topic, index: change.index, broker, is_extra, was_throttled });
    }

    /// The plan was made from an earlier image.
    fn is_current(&self, change: &Change) -> bool {
        let is_open = |id| self.image.broker(id).is_some_and(|broker| broker.is_active() && !broker.is_cordoned());
        let partition = self.image.partition(&change.topic, change.index);
        partition.is_some_and(|partition| partition.replicas == change.from) && change.added().all(is_open)
    }

    /// A run ends when the preferred leaders lead.
    fn finish(&mut self, plan: &Plan) {
        if self.settings.run.is_none() {
            return;
        }
        let topics = self.image.topics().filter(|topic| self.settings.balances(&topic.name));
        let elections = topics.flat_map(|topic| {
            let builder =
                PartitionChangeBuilder::new(&self.image, self.config, topic).with_election(Election::Preferred);
            let misled = (0..).zip(&topic.partitions).filter(|(_, it)| it.replicas.first() != Some(&it.leader));
            misled.filter_map(move |(index, _)| builder.build(index, |_| {}))
        });
        let elections: Vec<_> = elections.take(ELECTIONS_PER_ROUND_MAX).collect();
        let is_complete = elections.len() < ELECTIONS_PER_ROUND_MAX;
        for election in elections {
            self.push(election.into());
        }
        if is_complete {
            let missed = if self.settings.run == Some(Run::Replicate) { self.finish_replication() } else { None };
            self.end_run(plan.stranded.first().map(ToString::to_string).or(missed).unwrap_or_else(|| DONE.to_owned()));
        }
    }

    /// Returns what the run has missed, as when a broker was stopped or cordoned meanwhile.
    fn finish_replication(&mut self) -> Option<String> {
        let image = self.image.clone();
        let factor = default_factor(&Effective::new(self.config, &image)) as usize;
        let topics: Vec<_> = image.topics().filter(|topic| self.settings.balances(&topic.name)).collect();
        for topic in &topics {
            self.raise_min_isr(&topic.name);
        }
        let short = topics.iter().find(|topic| topic.partitions.iter().any(|it| it.replicas.len() < factor))?;
        Some(format!("too few brokers take replicas, so {} has fewer than {factor}", short.name))
    }

    fn store_state(&mut self) {
        let cluster = cluster();
        self.set(&cluster, NEW_REPLICAS, list_value(&self.settings.new_replicas));
        self.set(&cluster, RUN, self.settings.run.map(|run| run.name().to_owned()));

        // A rate that an operator has set stays, and holds for the balancer's moves too.
        let current = self.image.config(&cluster, THROTTLED_RATE);
        let is_own = current.is_none() || current == self.image.config(&cluster, OWN_RATE);
        let is_needed = is_own && !self.settings.new_replicas.is_empty();
        let rate = is_needed.then(|| self.settings.bytes_per_second.to_string());
        if is_own {
            self.set(&cluster, THROTTLED_RATE, rate.clone());
        }
        self.set(&cluster, OWN_RATE, rate);
    }
}
