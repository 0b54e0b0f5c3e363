//! `andiron serve`: one node from a properties file, or a cluster for development, until it is told to stop.

mod banner;
mod cluster;
pub(crate) mod scripts;
mod systemd;
#[cfg(feature = "spark")]
mod worker;

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Args;
use futures::future::{join_all, select_all};

use andiron_metadata::config;
use andiron_server::{BrokerConfig, Running};

use crate::data_folder;
use crate::from_env::{self, Deployment};

/// Start a Kafka-compatible broker with Spark Connect beside it
#[derive(Debug, Args)]
#[command(after_help = own_settings())]
pub(crate) struct Serve {
    /// Kafka's own server.properties; without one, a single node on localhost:9092 with its data in ./andiron-data
    pub(crate) file: Option<PathBuf>,
    /// Set one property over the file, as Kafka's own start script does
    #[arg(long = "override", value_name = "KEY=VALUE")]
    pub(crate) overrides: Vec<String>,
    /// Start a cluster of N brokers in this process, for development: ports 9092, 9094, 9096, ..., data in ./andiron-data/log-1, ...
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=64))]
    pub(crate) brokers: u16,
    /// Make each broker a worker for queries too, for development: free ports on localhost, and all local paths shared (docs/queries/distributed.md)
    #[arg(long, conflicts_with = "from_env")]
    pub(crate) workers: bool,
    /// Take settings from KAFKA_* variables and format new storage, as Kafka's container images do (docs/operations/deployment.md)
    #[arg(long, conflicts_with = "brokers")]
    pub(crate) from_env: bool,
    /// Write the settings of --from-env to a properties file, and exit
    #[arg(long, value_name = "FILE", requires = "from_env")]
    pub(crate) write_config: Option<PathBuf>,
    /// Format of the log on standard error; json is one object per line
    #[arg(long, value_enum, default_value_t, value_name = "FORMAT")]
    pub(crate) log_format: crate::logging::Format,
}

impl Serve {
    /// In the container image, one node reads the variables without `--from-env` too.
    pub(crate) fn with_image_defaults(self) -> Serve {
        Serve { from_env: self.from_env || (from_env::is_in_image() && self.brokers == 1 && !self.workers), ..self }
    }

    /// Runs until SIGTERM or Ctrl-C. `ready` is called once all listeners are open.
    pub(crate) fn run(self, log: crate::logging::Control, ready: impl FnOnce()) -> anyhow::Result<()> {
        #[cfg(feature = "spark")]
        crate::run::restart_with_own_python();
        if !self.from_env {
            if let Some(warning) = from_env::ignored() {
                tracing::warn!("{warning}");
            }
            return self.serve(self.configs()?, None, log, ready);
        }

        let deployment = Deployment::read(self.file.as_deref(), self.parsed_overrides()?)?;
        match &self.write_config {
            Some(path) => deployment.write(path),
            None => self.serve(vec![deployment.config.clone()], Some(&deployment), log, ready),
        }
    }

    fn serve(
        &self,
        configs: Vec<BrokerConfig>,
        deployment: Option<&Deployment>,
        log: crate::logging::Control,
        ready: impl FnOnce(),
    ) -> anyhow::Result<()> {
        let config = configs.first().context("no node to start")?;
        for warning in config.warnings.iter().cloned().chain(crate::advice::replication(config)) {
            tracing::warn!("{warning}");
        }
        if let keys @ [_, ..] = config.settings.without_effect() {
            tracing::info!(
                "these settings have no effect in Andiron (see docs/reference/compatibility-kafka.md): {}",
                keys.join(", ")
            );
        }
        #[cfg(feature = "spark")]
        if config.settings.is_only_worker() {
            return worker::serve(config, ready);
        }
        let data = Data::of(&configs)?;
        for warning in data.elsewhere().into_iter().chain(data.of_other_mode(self.brokers)) {
            tracing::warn!("{warning}");
        }
        let first = config.clone();

        let takeover = crate::takeover::request(&data.dirs);
        let runtime = andiron_server::runtime()?;
        runtime.block_on(async {
            let mut stop = Signals::listen()?;
            deployment.map(Deployment::format).transpose()?;

            let mut nodes = Vec::new();
            let started = configs.into_iter().try_for_each(|config| andiron_server::start(config).map(|node| nodes.push(node)));
            drop(takeover);
            let announce = async {
                log.hand_to(nodes[0].node().loggers());
                // A node of its own does not wait: its peers may be started only after it.
                if nodes.len() > 1 {
                    join_all(nodes.iter().map(Running::joined)).await;
                }
                banner::print(&nodes, &data);
                ready();
                systemd::notify_ready();
                if let Some(deployment) = deployment {
                    deployment.announce(&nodes[0]).await;
                }
                std::future::pending().await
            };
            let served = match started {
                Err(error) => {
                    drop(announce);
                    Err(crate::advice::not_started(error, &first))
                }
                Ok(()) => tokio::select! {
                    biased;
                    (reason, ..) = select_all(nodes.iter().map(|node| Box::pin(node.failed()))) => Err(anyhow::anyhow!(reason)),
                    () = announce => Ok(()),
                    () = stop.wait() => Ok(()),
                },
            };
            shut_down(nodes).await;
            served
        })
    }

    fn parsed_overrides(&self) -> anyhow::Result<Vec<(String, String)>> {
        let parse = |pair: &String| {
            let (key, value) =
                pair.split_once('=').with_context(|| format!("--override {pair}: expected key=value"))?;
            Ok((key.trim().to_owned(), value.trim().to_owned()))
        };
        self.overrides.iter().map(parse).collect()
    }

    fn configs(&self) -> anyhow::Result<Vec<BrokerConfig>> {
        let text = self.file.as_deref().map(read_text).transpose()?;
        let mut overrides = self.parsed_overrides()?;
        if self.workers
            && let Ok(single) = BrokerConfig::from_properties(text.as_deref(), overrides.clone())
        {
            overrides.extend(cluster::worker_settings(&single)?);
        }
        let remedy = text.as_deref().and_then(|text| crate::advice::of_zookeeper(text, &overrides));
        match (BrokerConfig::from_properties(text.as_deref(), overrides.clone()), remedy, &self.file) {
            (Ok(config), _, _) if self.brokers == 1 => Ok(vec![config]),
            (Ok(config), _, _) => cluster::configs(&config, text.as_deref(), &overrides, self.brokers),
            (Err(error), Some(remedy), Some(file)) => Err(anyhow::anyhow!("{}: {error}\n{remedy}", file.display())),
            (Err(error), _, Some(file)) => Err(anyhow::anyhow!("{}: {error}", file.display())),
            (Err(error), _, None) => Err(error.into()),
        }
    }
}

/// Reads a text file. The errors name the file.
pub(crate) fn read_text(file: &Path) -> anyhow::Result<String> {
    let bytes = std::fs::read(file).map_err(|error| crate::advice::unreadable(file, &error))?;
    andiron_text::decode(&bytes).with_context(|| format!("cannot read {}", file.display()))
}

/// Stops one node after the other: first the one whose queries may still write, then brokers before controllers.
async fn shut_down(mut nodes: Vec<Running>) {
    let Some((_, others)) = nodes.split_first_mut() else { return };
    tracing::info!("stopping");
    others.reverse();
    for node in nodes {
        node.shutdown().await;
    }
}

/// The log directories, as absolute paths.
struct Data {
    dirs: Vec<PathBuf>,
    is_new: bool,
}

impl Data {
    fn of(configs: &[BrokerConfig]) -> std::io::Result<Data> {
        let dirs = configs.iter().flat_map(|config| &config.log_dirs);
        let dirs = dirs.map(|dir| absolute(dir)).collect::<std::io::Result<Vec<PathBuf>>>()?;
        let is_new = dirs.iter().all(|dir| data_folder::is_new(dir));
        Ok(Data { dirs, is_new })
    }

    /// A warning if the topics of a single node lie beside the folders of `--brokers`, or the reverse.
    fn of_other_mode(&self, brokers: u16) -> Option<String> {
        let first = self.dirs.first()?.to_str()?;
        if brokers > 1 {
            let single = first.strip_suffix("-1").filter(|dir| data_folder::has_topics(Path::new(dir)))?;
            return Some(format!(
                "the topics and schemas of the single node in {single} are not part of this cluster, which has folders of its own; `andiron serve` without --brokers serves them"
            ));
        }
        let nodes = (1..).map(|id| PathBuf::from(format!("{first}-{id}"))).take_while(|dir| !data_folder::is_new(dir));
        let nodes: Vec<PathBuf> = nodes.collect();
        (nodes.len() > 1 && nodes.iter().any(|dir| data_folder::has_topics(dir))).then(|| {
            let count = nodes.len();
            format!(
                "the topics and schemas of the cluster in {first}-1 to {first}-{count} are not part of this node, which has a folder of its own; `andiron serve --brokers {count}` serves them"
            )
        })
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

/// The settings that Kafka does not have, for the help.
fn own_settings() -> String {
    let mut text =
        "Settings that only Andiron has, in the file or by --override (more in docs/reference/server-settings.md):\n"
            .to_owned();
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
    use super::*;

    #[test]
    fn the_topics_of_the_other_mode_are_pointed_out() {
        let root = tempfile::tempdir().unwrap();
        let data = |name: &str| Data { dirs: vec![root.path().join(name)], is_new: true };
        assert_eq!((data("log").of_other_mode(1), data("log-1").of_other_mode(3)), (None, None));
        for dir in ["log", "log-1", "log-2", "log-3"].map(|name| root.path().join(name)) {
            std::fs::create_dir_all(dir.join("orders-0")).unwrap();
            std::fs::write(dir.join("meta.properties"), "").unwrap();
        }
        assert!(data("log").of_other_mode(1).unwrap().contains("`andiron serve --brokers 3` serves them"));
        assert!(data("log-1").of_other_mode(3).unwrap().contains("without --brokers serves them"));
    }
}
