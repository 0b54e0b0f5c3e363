//! Threads for work that blocks. Tokio's `spawn_blocking` panics, or never runs the work, when no thread can be started; here
//! the caller then does the work itself.

use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};

use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::oneshot;

use andiron_broker::ShortageLog;

use crate::limits::{BLOCKING_THREAD_IDLE_MAX, BLOCKING_THREADS_MAX};

struct Pool {
    jobs: VecDeque<Box<dyn FnOnce() + Send>>,
    threads: usize,
    idle: usize,
}

static POOL: Mutex<Pool> = Mutex::new(Pool { jobs: VecDeque::new(), threads: 0, idle: 0 });
static JOB_ADDED: Condvar = Condvar::new();

/// Runs `work` on another thread if there can be one. Fails only if `work` panics.
pub async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    let (done, result) = oneshot::channel();
    submit(Box::new(move || {
        if let Ok(value) = catch_unwind(AssertUnwindSafe(work)) {
            let _ = done.send(value);
        }
    }));
    result.await.map_err(io::Error::other)
}

fn submit(job: Box<dyn FnOnce() + Send>) {
    static SHORTAGE: ShortageLog = ShortageLog::new();
    let mut pool = POOL.lock();

    if pool.jobs.len() >= pool.idle && pool.threads < BLOCKING_THREADS_MAX {
        if let Err(error) = std::thread::Builder::new().name("andiron-blocking".to_owned()).spawn(run_jobs) {
            drop(pool);
            SHORTAGE.warn(format_args!("cannot start a thread: {error}; requests may be slow"));
            return job();
        }
        pool.threads += 1;
    }

    pool.jobs.push_back(job);
    JOB_ADDED.notify_one();
}

fn run_jobs() {
    let mut pool = POOL.lock();
    loop {
        while let Some(job) = pool.jobs.pop_front() {
            MutexGuard::unlocked(&mut pool, job);
        }

        pool.idle += 1;
        let timed_out = JOB_ADDED.wait_for(&mut pool, BLOCKING_THREAD_IDLE_MAX).timed_out();
        pool.idle -= 1;
        if timed_out && pool.jobs.is_empty() {
            pool.threads -= 1;
            return;
        }
    }
}
