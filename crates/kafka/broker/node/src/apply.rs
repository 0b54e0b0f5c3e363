//! Brings the layers in line with a committed image. Logs are opened and leaderships taken before the image is published to
//! handlers, so that every partition in a response can be used. Leaderships are given up after it, so that failed requests
//! can name the new leader.

use std::sync::Arc;

use andiron_broker_context::events::LogEvent;
use andiron_broker_partitions::partition::{Following, Partition};
use andiron_broker_partitions::replicas::ChangedReplicas;
use andiron_broker_partitions::topics::MetadataCache;
use andiron_broker_quorum::{ImageApplier, directories};
use andiron_metadata::image::{self, Image, NO_LEADER, ResourceKind};

use crate::node::Node;

impl ImageApplier for Node {
    fn apply(&self, image: &Image, now: i64) {
        self.replicas.between_images(|| {
            let before = self.replicas.snapshot();
            if image.offset() <= before.image.offset() && before.image.offset() >= 0 {
                return;
            }
            self.context.peers.network.apply(image);
            for warning in self.config().settings.stored_warnings(&before.image, image) {
                tracing::warn!("{warning}");
            }

            // The first image is the state at startup, not a change.
            if before.image.offset() < 0 {
                self.replicas.check_stored_logs(image, now);
                self.reconcile(image, &before, now);
                self.replicas.finish_journal_recovery(now);
            } else {
                image.events_since(&before.image).iter().for_each(LogEvent::log);
                self.reconcile(image, &before, now);
            }
            self.image_listeners.lock().iter().for_each(|listener| listener(image));
        });
    }
}

/// New topics do not concern the share partitions that are loaded.
fn affects_share_partitions(image: &Image, before: &Image) -> bool {
    let delta = image.delta_since(before);
    !delta.old_topics.is_empty()
        || delta.configs.iter().any(|resource| resource.kind != ResourceKind::TOPIC)
        || image.features() != before.features()
}

impl Node {
    /// Loads and unloads coordinators after a change that no image caused.
    pub(crate) fn reconcile_coordinators(&self, now: i64) {
        self.replicas.between_images(|| self.services.coordinators.reconcile(&self.replicas.snapshot().image, now));
    }

    /// Opens new partitions whose logs found no space.
    pub(crate) fn open_refused(&self, now: i64) {
        if self.replicas.unopened.lock().take().is_none() {
            return;
        }
        self.replicas.between_images(|| {
            let before = self.replicas.snapshot();
            // Compared with an empty image, every topic counts as changed.
            let image = Image::new(before.image.cluster_id());
            self.reconcile(&before.image, &MetadataCache { image, ..MetadataCache::clone(&before) }, now);
            if self.replicas.unopened.lock().is_none() {
                self.replicas.finish_journal_recovery(now);
            }
        });
    }

    fn reconcile(&self, image: &Image, before: &MetadataCache, now: i64) {
        // A topic that was deleted and created again needs the same directories.
        let is_replaced = |old: &Arc<Partition>| image.topic(&old.topic).is_some_and(|topic| topic.id != old.id().0);
        let (replaced, removed): (Vec<_>, Vec<_>) =
            self.replicas.removed_replicas(image, before).into_iter().partition(is_replaced);
        self.retire(image, &replaced, now);

        let (changed, any_opened) = self.replicas.publish(image, before, now);
        let any_replicated = changed.iter().any(|(_, registration)| registration.replicas.len() > 1);
        self.tier.iter().for_each(|tier| tier.note_changes(&changed));
        self.expect_followers(&changed, now);
        self.follow_leaders(changed, now);
        self.replicas.report_ineligible_followers(&before.image, now);
        if any_replicated {
            self.services.follower_sessions.start_lag_checks(&self.replicas, now);
        }
        if any_replicated || self.replicas.has_lost_replicas() || (any_opened && image.brokers().count() > 1) {
            directories::report(&self.quorum, now);
        }

        self.services.coordinators.reconcile(&before.image, now);
        if affects_share_partitions(image, &before.image) {
            self.services.share_delivery.reconcile(now);
        }
        self.tier.iter().for_each(|tier| tier.reconcile(now));
        self.retire(image, &removed, now);
    }

    fn expect_followers(&self, changed: &ChangedReplicas<'_>, now: i64) {
        let node = self.config().node_id;
        for (partition, registration) in changed.iter().filter(|(_, registration)| registration.leader == node) {
            for follower in registration.replicas.iter().filter(|replica| **replica != node) {
                self.services.follower_sessions.expect_partition(
                    *follower,
                    partition.id(),
                    registration.leader_epoch,
                    now,
                );
            }
        }
    }

    /// Makes followers of the replicas that this node does not lead, and points the fetchers at their leaders.
    fn follow_leaders(&self, changed: ChangedReplicas<'_>, now: i64) {
        let node = self.config().node_id;
        let sources = changed.into_iter().map(|(partition, registration)| {
            let image::Partition { leader, leader_epoch, .. } = *registration;
            if leader != node {
                let syncs_first = self.config().fsync && registration.may_leave_alone(node);
                let role = Following { leader_epoch, in_sync: registration.isr.contains(&node), syncs_first };
                partition.follow(now, role, registration.replicas.len(), self.replicas.take_high_watermark(&partition));
            } else if registration.leader_recovery_state != 0 {
                // A new log made its proposal before the partition could be looked up.
                self.isr_proposals.enqueue(partition.id());
            }
            (partition, (leader != node && leader != NO_LEADER).then_some((leader, leader_epoch)))
        });
        self.fetchers.assign(&self.replicas, sources.collect(), now);
    }

    /// Stops fetching for replicas and deletes them.
    fn retire(&self, image: &Image, partitions: &[Arc<Partition>], now: i64) {
        if partitions.is_empty() {
            return;
        }
        let sources = partitions.iter().map(|partition| (Arc::clone(partition), None));
        self.fetchers.assign(&self.replicas, sources.collect(), now);
        self.replicas.retire(image, partitions, now);
    }
}
