//! The background threads of a node: fdatasync, the log cleaner, metadata, timers and maintenance.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use andiron_broker::Node;

use crate::clock::{self, now_ms};
use crate::limits::{SYNC_THREADS, TIMER_SLEEP_MS_MAX};

/// The threads end after `Node::stop`.
pub fn start_threads(node: &Arc<Node>) -> io::Result<Vec<JoinHandle<()>>> {
    let mut threads = Vec::new();
    for number in 0..SYNC_THREADS {
        threads.push(spawn(format!("andiron-sync-{number}"), node, |node| node.run_syncs(&now_ms))?);
    }
    for number in 0..node.cleaner_threads() {
        threads.push(spawn(format!("andiron-cleaner-{number}"), node, |node| node.run_cleaner(&now_ms))?);
    }
    threads.push(spawn("andiron-metadata".to_owned(), node, |node| node.run_metadata(&now_ms))?);
    threads.push(spawn("andiron-timer".to_owned(), node, |node| {
        while node.is_running() {
            let now = clock::synchronize(node.wall_clock());
            let sleep = (node.tick(now) - now_ms()).clamp(0, TIMER_SLEEP_MS_MAX);
            node.sleep_until_alarm(Duration::from_millis(sleep.unsigned_abs()));
        }
    })?);
    threads.push(spawn("andiron-maintenance".to_owned(), node, |node| {
        while node.is_running() {
            let now = now_ms();
            let sleep = (node.run_maintenance(now) - now_ms()).max(1);
            node.sleep_until_stopped(Duration::from_millis(sleep.unsigned_abs()));
        }
    })?);
    Ok(threads)
}

fn spawn(name: String, node: &Arc<Node>, work: impl FnOnce(&Arc<Node>) + Send + 'static) -> io::Result<JoinHandle<()>> {
    let node = Arc::clone(node);
    std::thread::Builder::new().name(name).spawn(move || work(&node))
}
