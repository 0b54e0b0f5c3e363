//! The consumer's background task: maintains group membership, looks up positions and prefetches. It communicates with
//! the application through [`Shared`] and leaves decisions to the state machines.
//!
//! Everything that takes time is a future in one set, so that nothing waits for anything else.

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
    asking: offsets::PendingLookups,
    backoff: Backoff,
}

fn earliest(so_far: &mut Instant, moment: Instant) {
    *so_far = moment.min(*so_far);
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
            fetcher: Fetcher::new(client, client.config().isolation, true),
            refresh: Refresh::new(client),
            asking: offsets::PendingLookups::default(),
            backoff: client.metadata().backoff(),
        }
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(mut self) {
        loop {
            let now = Instant::now();
            let mut wake_at = now + Duration::from_secs(3_600);
            self.drive_group(now, &mut wake_at);
            self.note_leaders();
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

    /// Tells the application, unless it has yet to hear of another error.
    fn fail(&self, error: ConsumerError) {
        let mut state = self.shared.state.lock();
        if state.errors.is_empty() {
            state.fail(error);
            self.shared.front.notify_one();
        }
    }

    /// Asks who leads these topics, not too often.
    fn refresh(&mut self, topics: Vec<String>, now: Instant, wake_at: &mut Instant) {
        if let Some(asked) = self.refresh.start(topics, now, wake_at) {
            self.events.push(Box::pin(asked.map(Event::Refreshed)));
        }
    }

    /// Compares positions with the leaders known now. Comes before the questions about positions: a partition whose leader
    /// changed is not fetched until one of them is answered, and nothing else might wake the task.
    fn note_leaders(&self) {
        let mut state = self.shared.state.lock();
        for partition in state.positions.all() {
            if let Some(leader) = self.client.metadata().leader(&partition) {
                state.positions.leader_is(&partition, leader.epoch);
            }
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.client.pool().forget(Purpose::Group(self.number));
    }
}
