//! `serve --from-env`: settings from `KAFKA_*` variables, by the rules of the container images apache/kafka,
//! confluentinc/cp-kafka, bitnami/kafka and wurstmeister/kafka. docs/operations/deployment.md states the rules.

mod listeners;
mod protection;
mod sasl;
mod settings;
mod single_node;
mod storage;
mod tls;
mod topics;
mod variables;

use std::io::Write as _;
use std::path::{Path, PathBuf};

use andiron_metadata::config::{self, properties};
use andiron_protocol::messages::create_topics_request::CreatableTopic;
use andiron_server::{BrokerConfig, Running, SCHEMA_REGISTRY_LISTENERS, SPARK_CONNECT_PORT};
use andiron_tools::print::print_line;
use andiron_tools::scripts::ScramUser;
use anyhow::{Context as _, bail};

use settings::Settings;
use variables::Variables;

/// The first line of a file from `--write-config`. Such a file has the variables already, and a script may have edited it.
const WRITTEN: &str = "# Written by andiron serve --from-env --write-config\n";
const APACHE_CONFIG_DIRS: [&str; 2] = ["/mnt/shared/config", "/opt/kafka/config"];
/// Bitnami's image copies the first over the second.
const BITNAMI_CONFIG_DIRS: [&str; 2] = ["/bitnami/kafka/config", "/opt/bitnami/kafka/config"];

/// Whether this process runs in Andiron's image, where the paths of the other images count.
pub(crate) fn is_in_image() -> bool {
    std::env::var("ANDIRON_IMAGE").is_ok_and(|value| value == "true")
}

/// A warning for a server that does not read the variables, if some of them name settings.
pub(crate) fn ignored() -> Option<String> {
    let is_setting = |key: String| {
        config::broker().get(&key).or(config::own().get(&key)).is_some()
            || key == single_node::ZOOKEEPER
            || protection::is_protective(&key)
    };
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let mut names: Vec<String> = names.filter(|name| variables::key(name).is_some_and(is_setting)).collect();
    names.sort();
    (!names.is_empty())
        .then(|| format!("these variables are ignored without `andiron serve --from-env`: {}", names.join(", ")))
}

/// One setting, as the variables or a mounted file give it.
pub(crate) fn setting(key: &str) -> anyhow::Result<Option<String>> {
    let settings = given(&Variables::of_process()?, mounted_file().as_deref())?;
    Ok(settings.given(key).map(str::to_owned))
}

/// A node as its environment describes it.
pub(crate) struct Deployment {
    pub(crate) config: BrokerConfig,
    properties: String,
    variables: Variables,
    users: Vec<ScramUser>,
    topics: Vec<CreatableTopic>,
}

impl Deployment {
    /// Lays `overrides` over the variables over the file. Writes nothing.
    pub(crate) fn read(file: Option<&Path>, overrides: Vec<(String, String)>) -> anyhow::Result<Deployment> {
        let mut variables = Variables::of_process()?;
        variables.run_commands()?;
        let mut settings = given(&variables, file.or(mounted_file().as_deref()))?;
        settings.extend(overrides);
        // Kubernetes gives an empty variable where it knows no zone, and an empty `broker.rack` would be a rack.
        if let Some(rack) = variables.get("ANDIRON_DEFAULT_RACK") {
            settings.set_default("broker.rack", rack);
        }

        let mut users = Vec::new();
        if settings.get("process.roles") != Some("worker") {
            listeners::complete(&mut settings)?;
            tls::configure(&mut settings, &variables)?;
            users = sasl::configure(&mut settings, &variables)?;
            protection::check_listeners(&mut settings, &variables)?;
            single_node::complete(&mut settings, &variables)?;
            storage::choose_directory(&mut settings, &variables);
        }
        close_other_ports(&mut settings);

        let properties = settings.to_properties();
        let config = BrokerConfig::from_properties(Some(&properties), Vec::new())?;
        protection::check_unknown(&settings, &variables, &config)?;
        if !config.settings.is_only_worker() {
            storage::refuse_zookeeper_data(&config)?;
        }
        let topics = topics::parse(&variables)?;
        Ok(Deployment { config, properties, variables, users, topics })
    }

    /// Writes the settings to a file that only its owner can read.
    pub(crate) fn write(&self, path: &Path) -> anyhow::Result<()> {
        let write = || -> std::io::Result<()> {
            let mut file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(path))?;
            write!(file, "{WRITTEN}{}", self.properties)?;
            file.persist(path)?;
            Ok(())
        };
        write().with_context(|| format!("cannot write {}", path.display()))
    }

    /// Formats the log directories if all are new.
    pub(crate) fn format(&self) -> anyhow::Result<()> {
        storage::format(&self.config, &self.variables, &self.users)
    }

    /// Once the node serves clients, creates its topics and prints the lines of Kafka's log that Testcontainers waits for.
    pub(crate) async fn announce(&self, node: &Running) {
        node.joined().await;
        topics::create(node, self.topics.clone()).await;

        let id = self.config.node_id;
        print_line(format_args!("[BrokerLifecycleManager id={id}] Transitioning from RECOVERY to RUNNING."));
        print_line(format_args!("[KafkaServer id={id}] started (kafka.server.KafkaServer)"));
        print_line(format_args!("[KafkaRaftServer nodeId={id}] Kafka Server started"));
    }
}

/// The first of the image's `dirs` that has a file of this name.
fn find_file(dirs: [&str; 2], name: &str) -> Option<PathBuf> {
    dirs.iter().map(|dir| Path::new(dir).join(name)).find(|path| is_in_image() && path.exists())
}

fn mounted_file() -> Option<PathBuf> {
    [APACHE_CONFIG_DIRS, BITNAMI_CONFIG_DIRS].into_iter().find_map(|dirs| find_file(dirs, "server.properties"))
}

/// The settings of the variables and the file.
fn given(variables: &Variables, file: Option<&Path>) -> anyhow::Result<Settings> {
    let text = file.map(crate::serve::read_text).transpose()?.unwrap_or_default();
    let of_file = properties::parse(&text).context("invalid properties file")?.into_iter();
    let mut settings = Settings::default();
    if text.starts_with(WRITTEN) {
        settings.extend(of_file);
        return Ok(settings);
    }

    if file.is_some_and(|file| BITNAMI_CONFIG_DIRS.iter().any(|dir| file.starts_with(dir))) {
        settings.extend(variables.settings().chain(of_file));
    } else {
        settings.extend(of_file.chain(variables.settings()));
    }

    let is_lost = |(key, value): &(String, String)| {
        let secures_listeners = key == "listeners" && (value.contains("SSL") || value.contains("SASL"));
        (secures_listeners || protection::is_protective(key)) && settings.given(key) != Some(value)
    };
    if let Some((key, _)) = variables.settings().find(is_lost) {
        bail!("another variable or the mounted file contradicts {}; remove one of them", variables.source(&key));
    }
    Ok(settings)
}

/// An environment that was written for Kafka opens neither Spark Connect nor the registry. Even loopback is shared with a
/// pod's other containers, and with the host under `network_mode: host`.
fn close_other_ports(settings: &mut Settings) {
    settings.set_default(SCHEMA_REGISTRY_LISTENERS, "");
    if settings.get("spark.connect.grpc.binding.address").is_none() {
        settings.set_default(SPARK_CONNECT_PORT, "");
    }
}
