//! The resources that this process uses. What comes from `/proc` is missing on other systems than Linux.

use std::fs;
use std::time::{Duration, Instant};

use tokio::runtime::{Handle, RuntimeMetrics};

use andiron_broker::metrics::Exposition;
use andiron_broker::open_files_limit;

use crate::now_ms;

/// The idle share covers at least this time, however often it is scraped.
const IDLE_WINDOW_MIN: Duration = Duration::from_secs(30);

/// The unit of the times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

pub(super) struct Process {
    started_ms: i64,
    runtime: RuntimeMetrics,
    /// Two earlier readings of the network threads' busy time, the older first.
    readings: [(Instant, Duration); 2],
    /// The size of the last scrape, from which the next one is allocated at once.
    pub(super) scrape_bytes: usize,
}

impl Process {
    /// Must be called within the runtime of the network threads.
    pub(super) fn new() -> Process {
        let runtime = Handle::current().metrics();
        Process { started_ms: now_ms(), readings: [busy_time(&runtime); 2], runtime, scrape_bytes: 0 }
    }

    pub(super) fn write(&mut self, out: &mut Exposition) {
        // The same threads serve the sockets and handle the requests.
        let idle = Some(self.idle_share());
        let open_files = fs::read_dir("/proc/self/fd").ok().map(|files| files.count() as f64);
        let resident = field("status", "VmRSS:").map(|kilobytes| kilobytes * 1024.0);

        for (name, help, value) in [
            ("kafka_network_socketserver_networkprocessoravgidle_percent", "Idle share, from 0 to 1.", idle),
            ("kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent", "Idle share, from 0 to 1.", idle),
            ("kafka_server_kafkaserver_linux_disk_read_bytes", "Bytes read from disks.", field("io", "read_bytes:")),
            ("kafka_server_kafkaserver_linux_disk_write_bytes", "Bytes written to disks.", field("io", "write_bytes:")),
            ("process_open_fds", "Open files and sockets.", open_files),
            ("process_max_fds", "Limit of open files and sockets.", Some(open_files_limit() as f64)),
            ("process_resident_memory_bytes", "Resident memory.", resident),
            ("process_start_time_seconds", "When the node started.", Some(self.started_ms as f64 / 1000.0)),
        ] {
            if let Some(value) = value {
                out.gauge(name, help).value(value);
            }
        }
        if let Some(seconds) = cpu_seconds() {
            out.counter("process_cpu_seconds_total", "User and system time.").value(seconds);
        }
    }

    fn idle_share(&mut self) -> f64 {
        let (now, busy) = busy_time(&self.runtime);
        if now - self.readings[1].0 >= IDLE_WINDOW_MIN {
            self.readings = [self.readings[1], (now, busy)];
        }

        let (then, busy_then) = self.readings[0];
        let available = (now - then).as_secs_f64() * self.runtime.num_workers() as f64;
        (1.0 - busy.saturating_sub(busy_then).as_secs_f64() / available).max(0.0)
    }
}

fn busy_time(runtime: &RuntimeMetrics) -> (Instant, Duration) {
    (Instant::now(), (0..runtime.num_workers()).map(|worker| runtime.worker_total_busy_duration(worker)).sum())
}

/// The number after `key` in a file of `/proc/self`.
fn field(file: &str, key: &str) -> Option<f64> {
    let text = fs::read_to_string(format!("/proc/self/{file}")).ok()?;
    text.lines().find_map(|line| line.strip_prefix(key))?.split_whitespace().next()?.parse().ok()
}

fn cpu_seconds() -> Option<f64> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    // `utime` and `stime` are the 12th and 13th fields after the program's name, which may have spaces.
    let ticks = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    Some(ticks.map(|ticks| ticks.parse::<f64>().ok()).sum::<Option<f64>>()? / TICKS_PER_SECOND)
}
