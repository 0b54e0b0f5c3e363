//! Divides the process's limit of open files among logs and connections. All nodes of a process share it.

use std::net::SocketAddr;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::{TcpListener, TcpStream};

use andiron_broker::{RealDisk, ShortageLog, open_files_limit};

use crate::limits::{
    ACCEPT_RETRY_MS, DESCRIPTORS_OF_NODE, DESCRIPTORS_OF_PROCESS, INTERNAL_CONNECTIONS, OPEN_FILES_FALLBACK,
    OUTGOING_CONNECTIONS, SENDFILE_DESCRIPTORS,
};

/// The disk with the one pool of open files.
static DISK: LazyLock<RealDisk> = LazyLock::new(|| {
    raise_limit();
    RealDisk::new()
});

static NODES: AtomicUsize = AtomicUsize::new(0);
static CONNECTIONS: AtomicUsize = AtomicUsize::new(0);

/// Counts something that holds descriptors, until it is dropped.
pub struct Permit(&'static AtomicUsize);

impl Permit {
    fn acquire(count: &'static AtomicUsize, max: usize) -> Option<Permit> {
        let permit = Permit(count);
        (count.fetch_add(1, Ordering::Relaxed) < max).then_some(permit)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Raises the soft limit to the hard one, as the JVM does.
fn raise_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raise = |current| setrlimit(Resource::Nofile, Rlimit { current, maximum });

    if (maximum.is_none() || raise(maximum).is_err()) && current.is_some_and(|current| current < OPEN_FILES_FALLBACK) {
        let _ = raise(Some(OPEN_FILES_FALLBACK));
    }
}

/// How many connections all listeners may have together. Those of clients leave room for the other nodes.
fn connections_max(limit: usize, nodes: usize, is_internal: bool) -> usize {
    let files = DISK.open_files_max().min(limit / 2);
    let fixed = DESCRIPTORS_OF_PROCESS + nodes * DESCRIPTORS_OF_NODE;
    let internal = if is_internal { 0 } else { INTERNAL_CONNECTIONS.of(limit) };
    limit.saturating_sub(files + fixed + SENDFILE_DESCRIPTORS.of(limit) + OUTGOING_CONNECTIONS.of(limit) + internal)
}

/// The limit of open files leaves no room for another node.
#[derive(Debug)]
pub struct TooFewFiles {
    pub limit: usize,
}

/// Makes room for one more node, and returns its disk.
pub fn add_node() -> Result<(RealDisk, Permit), TooFewFiles> {
    let (disk, limit) = (DISK.clone(), open_files_limit());
    let (nodes, permit) = (NODES.fetch_add(1, Ordering::Relaxed) + 1, Permit(&NODES));

    if connections_max(limit, nodes, false) < nodes * DESCRIPTORS_OF_NODE {
        return Err(TooFewFiles { limit });
    }
    lend_spare_descriptors(limit);
    Ok((disk, permit))
}

/// Lets the logs use half of the descriptors that are left for further connections.
fn lend_spare_descriptors(limit: usize) {
    let max = connections_max(limit, NODES.load(Ordering::Relaxed), false);
    DISK.lend_descriptors(max.saturating_sub(CONNECTIONS.load(Ordering::Relaxed)) / 2);
}

/// Allows a response to keep a file open, outside the pool, while it waits for a slow client.
#[cfg(target_os = "linux")]
pub(crate) fn for_sendfile() -> Option<Permit> {
    static SENDFILES: AtomicUsize = AtomicUsize::new(0);
    static MAX: LazyLock<usize> = LazyLock::new(|| SENDFILE_DESCRIPTORS.of(open_files_limit()));
    Permit::acquire(&SENDFILES, *MAX)
}

/// Allows a client's connection a second descriptor, to forward it.
pub fn for_forwarding() -> Option<Permit> {
    Permit::acquire(&CONNECTIONS, connections_max(open_files_limit(), NODES.load(Ordering::Relaxed), false))
}

/// The next connection for which there is a descriptor to spare; others are closed. An internal listener is one that only nodes
/// use. Cancelling this loses no connection.
pub async fn accept(listener: &TcpListener, name: &str, is_internal: bool) -> (TcpStream, SocketAddr, Permit) {
    static REFUSED: ShortageLog = ShortageLog::new();
    static FAILED: ShortageLog = ShortageLog::new();
    loop {
        let (stream, peer) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                FAILED.warn(format_args!("cannot accept a connection on listener {name}: {error}"));
                tokio::time::sleep(Duration::from_millis(ACCEPT_RETRY_MS)).await;
                continue;
            }
        };

        // The limit can be changed from outside while the process runs.
        let limit = open_files_limit();
        let max = connections_max(limit, NODES.load(Ordering::Relaxed), is_internal);
        lend_spare_descriptors(limit);
        match Permit::acquire(&CONNECTIONS, max) {
            Some(permit) => return (stream, peer, permit),
            None => REFUSED.warn(format_args!(
                "refusing connections on listener {name}: the limit of {limit} open files leaves room for {max}; raise it with `ulimit -n` or systemd's LimitNOFILE"
            )),
        }
    }
}
