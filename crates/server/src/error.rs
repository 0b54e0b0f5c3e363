//! Startup errors, each with its remedy.

use std::path::{Path, PathBuf};

use andiron_broker::NodeError;
use andiron_network::descriptors::TooFewFiles;

use crate::{Instance, Starter};

/// Why a node does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Another process listens on the port.
    #[error("the port of listener {listener} is in use: {address}")]
    PortInUse {
        /// Its name.
        listener: String,
        /// Where it was to listen.
        address: String,
    },
    /// The system does not let this user listen there.
    #[error("not allowed to listen on {address} for listener {listener}")]
    PortForbidden {
        /// Its name.
        listener: String,
        /// Where it was to listen.
        address: String,
    },
    /// Anything else that keeps it from listening.
    #[error("cannot listen on {address} for listener {listener}: {reason}")]
    Bind {
        /// Its name.
        listener: String,
        /// Where it was to listen.
        address: String,
        /// What the system said.
        reason: String,
    },
    /// Another of our processes has the folder open.
    #[error("{reason} {}", remedy(.log_dir, .instance))]
    Running {
        /// What it was that failed.
        reason: Box<StartError>,
        /// The log directory that is open.
        log_dir: PathBuf,
        /// The process that has it.
        instance: Instance,
    },
    /// The node failed to start.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// TLS or a login is configured wrongly, or is missing where it is needed.
    #[error("{0}")]
    Protection(String),
    /// A setting of workers is invalid.
    #[error("{0}")]
    Workers(String),
    /// A setting with which Spark's sessions would start is invalid or not supported.
    #[error("cannot use the config {key}: {reason}")]
    SessionSetting {
        /// The setting's key.
        key: String,
        /// Why its value is rejected.
        reason: String,
    },
    /// The store of tiered storage cannot be used with these settings.
    #[error("cannot use the store of tiered storage: {0}")]
    Tier(String),
    /// The process may open too few files.
    #[error("the limit of {0} open files is too low: raise it with `ulimit -n` or systemd's LimitNOFILE")]
    OpenFiles(usize),
    /// A helper thread could not be started.
    #[error("cannot start a thread: {0}")]
    Thread(std::io::Error),
    /// A socket could not be given to the runtime.
    #[error("cannot use a socket: {0}")]
    Socket(std::io::Error),
}

impl From<TooFewFiles> for StartError {
    fn from(error: TooFewFiles) -> StartError {
        StartError::OpenFiles(error.limit)
    }
}

impl StartError {
    /// Whether another process has one of the log directories open.
    pub fn is_folder_in_use(&self) -> bool {
        match self {
            StartError::Running { reason, .. } => reason.is_folder_in_use(),
            StartError::Node(error) => error.is_folder_in_use(),
            _ => false,
        }
    }
}

fn remedy(log_dir: &Path, instance: &Instance) -> String {
    let (log_dir, pid, command) = (log_dir.display(), instance.pid, instance.starter.command());
    let listens = instance.bootstrap().map(|at| format!(" and listens on {at}")).unwrap_or_default();
    let what_to_do = match instance.starter {
        Starter::Serve => "stop it first, or choose other `log.dirs` and `listeners`",
        Starter::Run => "wait for its script to end; a script that is started after `andiron serve` uses its broker",
    };
    format!("({command}, process {pid}, has {log_dir} open{listens}: {what_to_do})")
}
