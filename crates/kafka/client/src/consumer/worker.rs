//! The consumer's background task: maintains group membership, looks up positions and prefetches. It communicates with
//! the application through [`Shared`] and leaves decisions to the state machines.
//!
//! Everything that takes time is a future in one set, so that no request waits for another.

mod fetching;
mod groups;
mod modern;
mod offsets;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use andiron_backoff::Backoff;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::time::Instant;

use super::error::ConsumerError;
use super::membership::Change;
use super::shared::Shared;
use crate::client::Client;
use crate::coordinator::Coordinator;
use crate::error::MetadataError;
use crate::fetcher::{self, Fetcher, Refresh, RefreshResult};
use crate::pool::Purpose;

enum Event {
    Group(groups::Event),
    Offsets(offsets::Event),
    Fetched(fetcher::Response),
    Refreshed(RefreshResult),
}

type Events = FuturesUnordered<Pin<Box<dyn Future<Output = Event> + Send>>>;

pub(crate) struct Worker {
    client: Client,
    shared: Arc<Shared>,
    coordinator: Option<Arc<Coordinator>>,
    group: groups::Group,
    number: u64,
    events: Events,
    fetcher: Fetcher,
    refresh: Refresh,
    lookups: offsets::PendingLookups,
    backoff: Backoff,
}

fn wake_by(wake_at: &mut Instant, moment: Instant) {
    *wake_at = moment.min(*wake_at);
}

impl Worker {
    pub(crate) fn new(client: &Client, shared: Arc<Shared>, coordinator: Option<Arc<Coordinator>>) -> Self {
        Worker {
            group: groups::Group::new(client.config(), Instant::now()),
            number: client.next_number(),
            client: client.clone(),
            shared,
            coordinator,
            events: FuturesUnordered::new(),
            fetcher: Fetcher::new(client, client.config().isolation).with_sessions(),
            refresh: Refresh::new(client),
            lookups: offsets::PendingLookups::default(),
            backoff: client.metadata().backoff(),
        }
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(mut self) {
        loop {
            let now = Instant::now();
            let mut wake_at = now + Duration::from_secs(3_600);
            self.drive_group(now, &mut wake_at);
            self.check_leader_epochs();
            self.learn_positions(now, &mut wake_at);
            self.fetch(now, &mut wake_at);
            let shared = self.shared.clone();
            tokio::select! {
                Some(event) = self.events.next(), if !self.events.is_empty() => self.handle(event),
                () = shared.worker.notified() => {}
                () = tokio::time::sleep_until(wake_at) => {}
            }
        }
    }

    fn handle(&mut self, event: Event) {
        let now = Instant::now();
        match event {
            Event::Group(event) => self.group_event(event, now),
            Event::Offsets(event) => self.offsets_event(event, now),
            Event::Fetched(response) => self.fetched(response, now),
            Event::Refreshed(refreshed) => {
                self.refresh.done(&refreshed, now);
                if let Err(error) = refreshed.view
                    && error.is_final()
                {
                    self.fail(MetadataError::from(error).into());
                }
            }
        }
    }

    /// Reports an error to the application, unless another is pending.
    fn fail(&self, error: ConsumerError) {
        let mut state = self.shared.state.lock();
        if state.errors.is_empty() {
            state.fail(error);
            self.shared.application.notify_one();
        }
    }

    /// Refreshes the metadata of these topics, with a backoff.
    fn refresh(&mut self, topics: Vec<String>, now: Instant, wake_at: &mut Instant) {
        if let Some(request) = self.refresh.start(topics, now, wake_at) {
            self.events.push(Box::pin(request.map(Event::Refreshed)));
        }
    }

    /// Compares positions with the current leader epochs. Must run before the lookups of positions: a partition with a
    /// new leader is not fetched until it is validated, and nothing else might wake the task.
    fn check_leader_epochs(&self) {
        let mut state = self.shared.state.lock();
        for partition in state.positions.all() {
            if let Some(leader) = self.client.metadata().leader(&partition) {
                state.positions.update_leader_epoch(&partition, leader.epoch);
            }
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.client.pool().forget(Purpose::Group(self.number));
    }
}
