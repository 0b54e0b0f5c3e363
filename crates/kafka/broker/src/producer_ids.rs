//! Hands out producer ids from blocks that the controller allocates.

use std::sync::Arc;

use andiron_metadata::controller;
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::{AllocateProducerIdsRequest, BrokerId};
use parking_lot::Mutex;

use crate::errors::error_code;
use crate::machine_runtime::Waiter;
use crate::node::Node;

#[derive(Default)]
pub(crate) struct ProducerIdManager {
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
    /// Passes an unused id to `waiter`, after requesting a new block from the controller if necessary.
    pub(crate) fn next(&self, node: &Arc<Node>, now: i64, waiter: Waiter<i64>) {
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
            .with_broker_id(BrokerId(node.config().node_id))
            .with_broker_epoch(node.broker_epoch());
        let owner = node.weak();
        let answered: Waiter<controller::Response> = Box::new(move |answered| {
            let block = match answered {
                Ok(controller::Response::AllocateProducerIds(answer)) => match error_code(answer.error_code) {
                    ErrorCode::None => Ok((answer.producer_id_start.0, answer.producer_id_len)),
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
            if let Some(owner) = owner.upgrade() {
                owner.producer_ids().refill(block);
            }
        });
        node.submit_to_controller(now, controller::Request::AllocateProducerIds(request), answered);
    }

    /// Drops the waiting requests, which hold the node, at shutdown.
    pub(crate) fn clear(&self) {
        let waiting = std::mem::take(&mut self.block.lock().waiting);
        drop(waiting);
    }

    fn refill(&self, block: Result<(i64, i32), ErrorCode>) {
        let mut ids = self.block.lock();
        ids.requested = false;
        let waiting = std::mem::take(&mut ids.waiting);
        let mut given = Vec::with_capacity(waiting.len());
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
            given.push((waiter, id));
        }
        drop(ids);
        for (waiter, id) in given {
            waiter(id);
        }
    }
}
