//! `andiron serve`: one node from a properties file, until it is told to stop.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Args;

use andiron_metadata::config;
use andiron_server::{BrokerConfig, Running, SPARK_CONNECT};

use crate::data_folder;
use crate::tools::print::say;

/// Start a Kafka-compatible broker with Spark Connect beside it
#[derive(Debug, Args)]
#[command(after_help = own_settings())]
pub(crate) struct Serve {
    /// Kafka's own server.properties; without one, a single node on localhost:9092 with its data in ./andiron-data
    pub(crate) file: Option<PathBuf>,
    /// Set one property over the file, as Kafka's own start script does
    #[arg(long = "override", value_name = "KEY=VALUE")]
    pub(crate) overrides: Vec<String>,
    /// Format of the log on standard error; json is one object per line
    #[arg(long, value_enum, default_value_t, value_name = "FORMAT")]
    pub(crate) log_format: crate::logging::Format,
}

impl Serve {
    /// Runs until SIGTERM or Ctrl-C. `ready` is called once all listeners are open.
    pub(crate) fn run(self, log: crate::logging::Control, ready: impl FnOnce()) -> anyhow::Result<()> {
        let config = self.config()?;
        for warning in config.warnings.iter().cloned().chain(crate::advice::replication(&config)) {
            tracing::warn!("{warning}");
        }
        let data = Data::of(&config)?;
        if let Some(warning) = data.elsewhere() {
            tracing::warn!("{warning}");
        }
        let address = config.settings.get("spark.connect.grpc.binding.address").unwrap_or_default();
        let takeover = crate::takeover::request(&data.dirs);
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().thread_name("andiron-net").build()?;
        runtime.block_on(async {
            let mut stop = Signals::listen()?;
            let running = andiron_server::start(config).map_err(crate::advice::not_started)?;
            drop(takeover);
            log.hand_to(running.node().loggers());
            tell(&running, &data, &address);
            ready();
            stop.wait().await;
            tracing::info!("stopping");
            running.shutdown().await;
            Ok(())
        })
    }

    fn config(&self) -> anyhow::Result<BrokerConfig> {
        let text = match &self.file {
            Some(file) => {
                let bytes = std::fs::read(file).map_err(|error| crate::advice::unreadable(file, &error))?;
                Some(config::text::decode(&bytes).with_context(|| format!("cannot read {}", file.display()))?)
            }
            None => None,
        };
        let mut overrides = Vec::new();
        for pair in &self.overrides {
            let (key, value) =
                pair.split_once('=').with_context(|| format!("--override {pair}: expected key=value"))?;
            overrides.push((key.trim().to_owned(), value.trim().to_owned()));
        }
        let remedy = text.as_deref().and_then(|text| crate::advice::of_zookeeper(text, &overrides));
        match (BrokerConfig::from_properties(text.as_deref(), overrides), remedy, &self.file) {
            (Ok(config), _, _) => Ok(config),
            (Err(error), Some(remedy), Some(file)) => Err(anyhow::anyhow!("{}: {error}\n{remedy}", file.display())),
            (Err(error), _, Some(file)) => Err(anyhow::anyhow!("{}: {error}", file.display())),
            (Err(error), _, None) => Err(error.into()),
        }
    }
}

/// The log directories, as absolute paths.
struct Data {
    dirs: Vec<PathBuf>,
    is_new: bool,
}

impl Data {
    fn of(config: &BrokerConfig) -> std::io::Result<Data> {
        let dirs = config.log_dirs.iter().map(|dir| absolute(dir)).collect::<std::io::Result<Vec<PathBuf>>>()?;
        let is_new = dirs.iter().all(|dir| data_folder::is_new(dir));
        Ok(Data { dirs, is_new })
    }

    /// A warning for a new default folder where another one nearby holds topics.
    fn elsewhere(&self) -> Option<String> {
        let [dir] = self.dirs.as_slice() else { return None };
        let here = std::env::current_dir().ok()?;
        if !self.is_new || *dir != here.join(data_folder::DEFAULT) {
            return None;
        }
        let found = data_folder::nearby(&here);
        let first = found.first()?.join(data_folder::DEFAULT);
        let folders: Vec<String> = found.iter().map(|folder| folder.display().to_string()).collect();
        Some(format!(
            "{} is new and empty, but there are topics in the andiron-data of {}; to serve them, start there or with --override log.dirs={}",
            dir.display(),
            folders.join(", "),
            first.display()
        ))
    }
}

/// The path from the root, without the `.` components that `./andiron-data/log` would leave in it.
fn absolute(dir: &Path) -> std::io::Result<PathBuf> {
    std::path::absolute(dir).map(|dir| dir.components().collect())
}

/// Says where everything is. Scripts read the lines `NAME listens on HOST:PORT`.
fn tell(running: &Running, data: &Data, address: &str) {
    for address in &running.addresses {
        say(format_args!("{} listens on {}:{}", address.listener, address.host, address.port));
    }
    let dirs: Vec<String> = data.dirs.iter().map(|dir| dir.display().to_string()).collect();
    say(format_args!("Data folder: {}{}", dirs.join(", "), if data.is_new { " (new)" } else { "" }));
    if let Some(spark) = running.addresses.iter().find(|address| address.listener == SPARK_CONNECT) {
        let reach = if spark.is_loopback() {
            "programs of this machine only"
        } else {
            "everyone who reaches this address, and lets them run Python on this machine"
        };
        say(format_args!("Spark Connect serves {reach} (spark.connect.grpc.binding.address={address})"));
        say(format_args!("export SPARK_REMOTE={}", spark.spark_remote()));
    }
}

/// The settings that Kafka does not have, for the help.
fn own_settings() -> String {
    let mut text =
        "Settings that only Andiron has, in the file or by --override (more in docs/configuration.md):\n".to_owned();
    for setting in config::own().iter() {
        text.push_str(&format!("  {}={}\n      {}\n", setting.name, setting.default.unwrap_or_default(), setting.doc));
    }
    text
}

/// What ends a server: SIGTERM, or Ctrl-C at a terminal.
struct Signals {
    term: tokio::signal::unix::Signal,
    int: tokio::signal::unix::Signal,
}

impl Signals {
    fn listen() -> std::io::Result<Signals> {
        use tokio::signal::unix::{SignalKind, signal};
        Ok(Signals { term: signal(SignalKind::terminate())?, int: signal(SignalKind::interrupt())? })
    }

    async fn wait(&mut self) {
        tokio::select! {
            _ = self.term.recv() => {}
            _ = self.int.recv() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_setting_of_our_own_is_documented() {
        let page = include_str!("../../../docs/configuration.md");
        for setting in andiron_metadata::config::own().iter() {
            assert!(
                page.contains(&format!("`{}`", setting.name)),
                "docs/configuration.md does not have {}",
                setting.name
            );
        }
    }
}
