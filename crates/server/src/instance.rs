//! Which process has a data folder open and where it listens, for other processes on the same machine. Each log directory
//! holds a small file about it, locked for as long as the process lives: an unlocked one is left over and counts for nothing.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::path::{Path, PathBuf};

use crate::{Address, SCHEMA_REGISTRY, WORKER};

/// Apache Kafka passes over files that it does not know.
const FILE: &str = ".andiron-instance";

/// What a node was started by.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Starter {
    /// `andiron serve`: runs until it is stopped.
    Serve,
    /// `andiron run`: ends with its script.
    Run,
}

/// A running process and its listeners.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Instance {
    /// What it was started by.
    pub starter: Starter,
    /// Its process id.
    pub pid: u32,
    /// Where it listens; `*` is every address.
    pub addresses: Vec<Address>,
}

impl Starter {
    /// The command's words.
    pub fn command(self) -> &'static str {
        match self {
            Starter::Serve => "andiron serve",
            Starter::Run => "andiron run",
        }
    }
}

impl Instance {
    /// The process that has this log directory open, if it is one of ours.
    pub fn find(log_dir: &Path) -> Option<Instance> {
        let mut file = File::open(log_dir.join(FILE)).ok()?;
        match file.try_lock_shared() {
            Err(TryLockError::WouldBlock) => {}
            Ok(()) | Err(TryLockError::Error(_)) => return None,
        }
        let mut text = String::new();
        file.read_to_string(&mut text).ok()?;
        Instance::parse(&text)
    }

    /// Blocks until no process has this log directory open.
    ///
    /// # Errors
    /// When the directory has never been opened by one of ours, or cannot be read.
    pub fn wait_for_end(log_dir: &Path) -> io::Result<()> {
        File::open(log_dir.join(FILE))?.lock_shared()
    }

    /// Where clients of Kafka find it, such as `localhost:9092`.
    pub fn bootstrap(&self) -> Option<String> {
        let is_kafka =
            |a: &&Address| !["CONTROLLER", "Spark Connect", SCHEMA_REGISTRY, WORKER].contains(&a.listener.as_str());
        let address = self.addresses.iter().find(is_kafka)?;
        let host = if address.host == "*" { "localhost" } else { &address.host };
        Some(format!("{host}:{}", address.port))
    }

    /// Tells other processes of this one for as long as the file is open.
    pub(crate) fn register(&self, log_dir: &Path) -> io::Result<File> {
        let path = log_dir.join(FILE);
        let mut file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)?;
        // Others hold it for a moment only, while they look.
        file.lock()?;
        file.set_len(0)?;
        file.rewind()?;
        file.write_all(self.text().as_bytes())?;
        Ok(file)
    }

    fn text(&self) -> String {
        let addresses = self.addresses.iter().map(|a| format!("{}={}:{}\n", a.listener, a.host, a.port));
        format!("command={}\npid={}\n{}", self.starter.command(), self.pid, addresses.collect::<String>())
    }

    fn parse(text: &str) -> Option<Instance> {
        let mut lines = text.lines().map(|line| line.split_once('=').unwrap_or((line, "")));
        let starter = match lines.next()? {
            ("command", "andiron serve") => Starter::Serve,
            ("command", "andiron run") => Starter::Run,
            _ => return None,
        };
        let (_, pid) = lines.next().filter(|(key, _)| *key == "pid")?;
        let address = |(listener, address): (&str, &str)| {
            let (host, port) = address.rsplit_once(':')?;
            Some(Address { listener: listener.to_owned(), host: host.to_owned(), port: port.parse().ok()? })
        };
        Some(Instance { starter, pid: pid.parse().ok()?, addresses: lines.filter_map(address).collect() })
    }
}

/// The first of these directories that one of our processes has open, and that process.
pub(crate) fn find_any(log_dirs: &[PathBuf]) -> Option<(PathBuf, Instance)> {
    log_dirs.iter().find_map(|dir| Some((dir.clone(), Instance::find(dir)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_instance_is_found_while_it_lives() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Instance::find(dir.path()), None);
        let address = |listener: &str, host: &str, port| Address { listener: listener.into(), host: host.into(), port };
        let instance = Instance {
            starter: Starter::Run,
            pid: 4711,
            addresses: vec![address("CONTROLLER", "localhost", 9093), address("PLAINTEXT", "*", 9092)],
        };
        let file = instance.register(dir.path()).unwrap();
        assert_eq!(Instance::find(dir.path()), Some(instance.clone()));
        assert_eq!(instance.bootstrap().as_deref(), Some("localhost:9092"));
        drop(file);
        assert_eq!(Instance::find(dir.path()), None);
        Instance::wait_for_end(dir.path()).unwrap();
    }
}
