//! Limits the puts that run at a time, and so their memory. One that hangs gives its turn to the next.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Semaphore;

use andiron_broker::Content;

use crate::limits::{TIER_PUT_STALL, TIER_PUTS_MAX, TIER_STALLED_PUT_BYTES};

pub(super) struct Turns {
    running: Semaphore,
    stalled_bytes: Semaphore,
}

impl Turns {
    pub(super) fn new(stalled_bytes_max: usize) -> Turns {
        Turns { running: Semaphore::new(TIER_PUTS_MAX), stalled_bytes: Semaphore::new(stalled_bytes_max) }
    }

    pub(super) async fn run<F: Future>(&self, content: Content, put: impl FnOnce(Content) -> F) -> F::Output {
        let turn = self.running.acquire().await;
        let taken = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&taken);
        let mut put = pin!(put(Box::new(content.inspect(move |piece| {
            counter.fetch_add(piece.as_ref().map_or(0, |bytes| bytes.len()), Ordering::Relaxed);
        }))));

        let mut before = 0;
        loop {
            if let Ok(result) = tokio::time::timeout(TIER_PUT_STALL, &mut put).await {
                return result;
            }
            let bytes = taken.load(Ordering::Relaxed);
            let held = bytes.clamp(TIER_STALLED_PUT_BYTES.0, TIER_STALLED_PUT_BYTES.1);
            if std::mem::replace(&mut before, bytes) == bytes
                && let Ok(_room) = self.stalled_bytes.try_acquire_many(held as u32)
            {
                drop(turn);
                return put.await;
            }
        }
    }
}
