//! Builds from the answers of the brokers what the controller plans with: an image, and the sizes of the replicas.

use andiron_client::Admin;
use andiron_client::admin::{ConfigEntry, ConfigKind, ConfigResource, LogDir, LogDirSpace};
use andiron_metadata::balance::Usage;
use andiron_metadata::balance::settings::{self, ENABLE, Settings};
use andiron_metadata::config::{self, BrokerConfig, Effective, TOPIC_TIER_ENABLE, Update};
use andiron_metadata::image::{Image, NO_LEADER, Resource, ResourceKind};
use andiron_metadata::internal_topics;
use andiron_metadata::records::{PartitionRecord, Record, RegisterBrokerRecord, TopicRecord};
use andiron_protocol::Uuid;
use anyhow::{Context as _, Result};

use crate::clients::session::PARTITIONS_PER_RESPONSE;

pub(super) const MIN_ISR: &str = "min.insync.replicas";

pub(super) struct Survey {
    /// A broker's settings stand in it as dynamic configs, in the place of the controller's.
    pub(super) image: Image,
    pub(super) usage: Usage,
    pub(super) dirs: Vec<Directory>,
}

/// A log directory that is online.
pub(super) struct Directory {
    pub(super) broker: i32,
    pub(super) content: LogDir,
    pub(super) space: Option<LogDirSpace>,
    pub(super) is_cordoned: bool,
}

impl Survey {
    pub(super) async fn ask(admin: &Admin) -> Result<Survey> {
        let mut survey = Survey::of_topics(admin).await?;
        for (broker, fenced) in admin.describe_cluster(true).await?.brokers {
            let mut record =
                RegisterBrokerRecord { broker_id: broker.id, rack: broker.rack, fenced, ..Default::default() };
            if !fenced {
                survey.add_dirs(admin, broker.id).await.with_context(|| format!("broker {}", broker.id))?;
                if survey.dirs.iter().all(|dir| dir.broker != broker.id || dir.is_cordoned) {
                    record.log_dirs = vec![Uuid::max()];
                    record.cordoned_log_dirs = Some(vec![Uuid::max()]);
                }
            }
            survey.apply(record.into())?;
        }
        survey.add_settings(admin).await?;
        Ok(survey)
    }

    /// Without brokers, sizes and settings.
    pub(super) async fn of_topics(admin: &Admin) -> Result<Survey> {
        let mut survey = Survey { image: Image::new(""), usage: Usage::default(), dirs: Vec::new() };
        survey.add_topics(admin).await?;
        Ok(survey)
    }

    pub(super) fn settings(&self) -> Settings {
        Settings::read(&Effective::new(&BrokerConfig::default(), &self.image))
    }

    pub(super) fn has_replicas_on(&self, broker: i32) -> bool {
        self.image.topics().flat_map(|topic| &topic.partitions).any(|partition| partition.replicas.contains(&broker))
    }

    /// Changes a config in this image only.
    pub(super) fn set(&mut self, resource: &Resource, key: &str, value: Option<String>) -> Result<()> {
        self.apply(resource.record(key, value).into())
    }

    fn apply(&mut self, record: Record) -> Result<()> {
        Ok(self.image.apply(self.image.offset() + 1, &record)?)
    }

    async fn add_dirs(&mut self, admin: &Admin, broker: i32) -> Result<()> {
        let dirs = admin.describe_log_dirs(broker).await?;
        let spaces = admin.log_dir_space(broker).await?;
        let configs = admin.describe_broker_configs(broker).await?;
        admin
            .describe_broker_config(broker, ENABLE)
            .await?
            .context("it is Apache Kafka; replace it with Andiron, or use kafka-reassign-partitions")?;

        let cordoned =
            configs.into_iter().find(|entry| entry.name == "cordoned.log.dirs").and_then(|entry| entry.value);
        let cordoned = cordoned.unwrap_or_default();
        for content in dirs.into_iter().filter(|dir| dir.error.is_none()) {
            for replica in &content.replicas {
                self.usage.add_replica(&replica.partition.topic, replica.partition.partition, replica.size);
            }
            let space = spaces.iter().find(|space| space.path == content.path).cloned();
            // The setting may have relative paths.
            let is_named = |entry: &str| std::path::Path::new(&content.path).ends_with(entry.trim_start_matches("./"));
            let is_cordoned =
                cordoned.split(',').map(str::trim).any(|entry| entry == "*" || (!entry.is_empty() && is_named(entry)));
            if let Some(space) = space.as_ref().filter(|_| !is_cordoned) {
                self.usage.add_directory(broker, space.total, space.usable);
            }
            self.dirs.push(Directory { broker, content, space, is_cordoned });
        }
        Ok(())
    }

    /// Leaves out a topic that is deleted meanwhile.
    async fn add_topics(&mut self, admin: &Admin) -> Result<()> {
        let names: Vec<String> = admin.list_topics().await?.into_iter().map(|topic| topic.name).collect();
        let moving = admin.list_partition_reassignments(None).await?;
        let described = admin.describe_topics(&names, PARTITIONS_PER_RESPONSE).await?;
        for mut topic in described.into_iter().filter_map(|(_, topic)| topic.ok()) {
            self.apply(TopicRecord { name: topic.name.clone(), topic_id: topic.id }.into())?;
            topic.partitions.sort_by_key(|partition| partition.partition);
            for partition in topic.partitions {
                let name = andiron_client::TopicPartition::new(topic.name.as_str(), partition.partition);
                let reassignment = moving.iter().find(|reassignment| reassignment.partition == name);
                let record = PartitionRecord {
                    topic_id: topic.id,
                    partition_id: partition.partition,
                    replicas: partition.replicas,
                    isr: partition.isr,
                    leader: partition.leader.unwrap_or(NO_LEADER),
                    adding_replicas: reassignment.map(|it| it.adding.clone()).unwrap_or_default(),
                    removing_replicas: reassignment.map(|it| it.removing.clone()).unwrap_or_default(),
                    ..Default::default()
                };
                self.apply(record.into())?;
            }
        }

        let topics: Vec<_> = names.into_iter().map(|name| ConfigResource { kind: ConfigKind::Topic, name }).collect();
        for (topic, configs) in topics.iter().zip(admin.describe_configs(&topics, false).await?) {
            for ConfigEntry { name, value, .. } in configs.unwrap_or_default() {
                if name == MIN_ISR || name == TOPIC_TIER_ENABLE {
                    self.set(&Resource::new(ResourceKind::TOPIC, &topic.name), &name, value)?;
                }
            }
        }
        Ok(())
    }

    async fn add_settings(&mut self, admin: &Admin) -> Result<()> {
        let broker = self.image.live_brokers().next().context("no broker is running")?.id;
        let own = config::own().iter().filter(|key| key.update != Update::ReadOnly).map(|key| key.name);
        let factors = self.image.topics().filter_map(|topic| internal_topics::factor_key(&topic.name));
        let keys: Vec<&'static str> = own.chain(factors).collect();
        for key in keys {
            self.set(&settings::cluster(), key, admin.describe_broker_config(broker, key).await?)?;
        }
        Ok(())
    }
}
