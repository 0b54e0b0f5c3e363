//! Hands out producer ids from blocks that the controller allocates.

use std::sync::Arc;

use parking_lot::Mutex;

use andiron_broker_context::Component as _;
use andiron_broker_context::network::error_code;
use andiron_broker_context::response::Waiter;
use andiron_broker_quorum::Quorum;
use andiron_metadata::controller;
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::{AllocateProducerIdsRequest, BrokerId};

pub struct ProducerIdManager {
    quorum: Arc<Quorum>,
    block: Mutex<Block>,
}

/// The unused ids `next..end`, and the requests that wait for the next block.
#[derive(Default)]
struct Block {
    next: i64,
    end: i64,
    requested: bool,
    waiting: Vec<Waiter<i64>>,
}

impl ProducerIdManager {
    pub(crate) fn new(quorum: Arc<Quorum>) -> Arc<ProducerIdManager> {
        Arc::new(ProducerIdManager { quorum, block: Mutex::default() })
    }

    /// Passes an unused id to `waiter`, after requesting a new block from the controller if necessary.
    pub fn next(self: &Arc<Self>, now: i64, waiter: Waiter<i64>) {
        let mut ids = self.block.lock();
        if ids.next < ids.end {
            let id = ids.next;
            ids.next += 1;
            drop(ids);
            waiter(Ok(id));
            return;
        }
        ids.waiting.push(waiter);
        if std::mem::replace(&mut ids.requested, true) {
            return;
        }
        drop(ids);

        let request = AllocateProducerIdsRequest::default()
            .with_broker_id(BrokerId(self.quorum.config().node_id))
            .with_broker_epoch(self.quorum.context().broker_epoch());
        let manager = Arc::downgrade(self);
        let waiter: Waiter<controller::Response> = Box::new(move |result| {
            let block = match result {
                Ok(controller::Response::AllocateProducerIds(response)) => match error_code(response.error_code) {
                    ErrorCode::None => Ok((response.producer_id_start.0, response.producer_id_len)),
                    error => Err(error),
                },
                Ok(_) => Err(ErrorCode::UnknownServerError),
                Err(error) => Err(error),
            };
            // Producers retry after these two errors; those of the controller would be fatal to them.
            let block = block.map_err(|error| match error {
                ErrorCode::KafkaStorageError => error,
                _ => ErrorCode::CoordinatorLoadInProgress,
            });
            if let Some(manager) = manager.upgrade() {
                manager.refill(block);
            }
        });
        self.quorum.submit_to_controller(now, controller::Request::AllocateProducerIds(request), waiter);
    }

    /// Drops the waiting requests at shutdown.
    pub(crate) fn clear(&self) {
        let waiting = std::mem::take(&mut self.block.lock().waiting);
        drop(waiting);
    }

    fn refill(&self, block: Result<(i64, i32), ErrorCode>) {
        let mut ids = self.block.lock();
        ids.requested = false;
        let waiting = std::mem::take(&mut ids.waiting);
        let mut results = Vec::with_capacity(waiting.len());
        if let Ok((start, len)) = block {
            ids.next = start;
            ids.end = start + i64::from(len);
        }
        for waiter in waiting {
            let id = match block {
                Err(error) => Err(error),
                Ok(_) if ids.next < ids.end => {
                    ids.next += 1;
                    Ok(ids.next - 1)
                }
                Ok(_) => Err(ErrorCode::CoordinatorLoadInProgress),
            };
            results.push((waiter, id));
        }
        drop(ids);
        for (waiter, id) in results {
            waiter(id);
        }
    }
}
