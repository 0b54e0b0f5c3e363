//! Creates the topics that a query needs besides its sources and its sink.

use std::collections::BTreeSet;
use std::error::Error;
use std::time::Duration;

use andiron_client::admin::NewTopic;
use andiron_client::{Client, MetadataError, Topics};
use andiron_protocol::ErrorCode;

const METADATA_ATTEMPTS: usize = 300;
const METADATA_INTERVAL: Duration = Duration::from_millis(100);

type Failure = Box<dyn Error + Send + Sync>;

pub(crate) struct OwnTopic<'a> {
    pub(crate) name: &'a str,
    /// None for the broker's default.
    pub(crate) partitions: Option<i32>,
    /// A cluster with fewer brokers gets as many replicas as it has. None for the broker's default.
    pub(crate) replicas: Option<i16>,
    /// Alternatives, the best first: hosted clusters refuse some settings by policy. The last has only what is essential.
    pub(crate) configs: &'a [&'a [(&'a str, &'a str)]],
}

/// The replication factor of one request, and the index of its settings.
type Attempt = (Option<i16>, usize);

impl OwnTopic<'_> {
    /// Returns when a broker lists the topic. An existing topic needs no right to create it.
    pub(crate) async fn create_if_missing(&self, client: &Client) -> Result<(), Failure> {
        let names = Topics::Names(vec![self.name.to_owned()]);
        for attempt in 0..METADATA_ATTEMPTS {
            match client.topics(&names).await {
                Err(MetadataError::UnknownTopic { .. }) if attempt == 0 => self.create(client).await?,
                Err(MetadataError::UnknownTopic { .. }) => tokio::time::sleep(METADATA_INTERVAL).await,
                found => return Ok(found.map(drop)?),
            }
        }
        Err("it has not appeared in the metadata".into())
    }

    async fn create(&self, client: &Client) -> Result<(), Failure> {
        let (mut attempt, mut brokers) = ((self.replicas, 0), 1);
        loop {
            let outcome = client.admin().create_topics(&[self.request(attempt)], false).await?.pop();
            let (code, message) = match outcome.and_then(|outcome| outcome.result.err()) {
                None | Some((ErrorCode::TopicAlreadyExists, _)) => return Ok(()),
                Some(refusal) => refusal,
            };
            if code == ErrorCode::InvalidReplicationFactor {
                brokers = known_brokers(client).await?;
            }
            attempt = self.after_refusal(attempt, code, brokers).ok_or_else(|| format!("{code}: {message}"))?;
        }
    }

    fn request(&self, (replication_factor, choice): Attempt) -> NewTopic {
        let configs = self.configs[choice].iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        NewTopic {
            name: self.name.to_owned(),
            partitions: self.partitions,
            replication_factor,
            assignments: Vec::new(),
            configs: configs.collect(),
        }
    }

    /// A KRaft controller places replicas on brokers that are down. Others refuse that, and then the topic must wait.
    fn after_refusal(&self, (replicas, choice): Attempt, code: ErrorCode, brokers: i16) -> Option<Attempt> {
        match code {
            ErrorCode::InvalidReplicationFactor => {
                replicas.filter(|replicas| *replicas > brokers.max(1)).map(|replicas| (Some(replicas - 1), choice))
            }
            ErrorCode::PolicyViolation | ErrorCode::InvalidConfig | ErrorCode::InvalidRequest => {
                let other_settings = (choice + 1 < self.configs.len()).then_some((replicas, choice + 1));
                other_settings.or(replicas.map(|_| (None, 0)))
            }
            _ => None,
        }
    }
}

/// Metadata lists a broker that is down only among the replicas of its partitions.
async fn known_brokers(client: &Client) -> Result<i16, MetadataError> {
    let mut ids: BTreeSet<i32> = client.brokers().await?.iter().map(|broker| broker.id).collect();
    for topic in client.topics(&Topics::All).await? {
        ids.extend(topic.partitions.iter().flat_map(|partition| partition.replicas.iter()));
    }
    Ok(ids.len().try_into().unwrap_or(i16::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The attempt that a cluster accepts. It can place `usable` replicas, and has a policy.
    fn accepted(brokers: i16, usable: i16, allows: fn(Attempt) -> bool) -> Option<Attempt> {
        let topic = OwnTopic { name: "t", partitions: None, replicas: Some(3), configs: &[&[], &[], &[]] };
        let mut attempt = (topic.replicas, 0);
        loop {
            let code = match attempt {
                (replicas, _) if replicas > Some(usable) => ErrorCode::InvalidReplicationFactor,
                _ if !allows(attempt) => ErrorCode::PolicyViolation,
                _ => return Some(attempt),
            };
            attempt = topic.after_refusal(attempt, code, brokers)?;
        }
    }

    #[test]
    fn only_a_smaller_cluster_gets_fewer_replicas() {
        for (brokers, usable, replicas) in
            [(5, 5, Some(3)), (1, 3, Some(3)), (2, 2, Some(2)), (1, 1, Some(1)), (3, 2, None), (2, 1, None)]
        {
            assert_eq!(accepted(brokers, usable, |_| true), replicas.map(|replicas| (Some(replicas), 0)));
        }
    }

    #[test]
    fn a_policy_is_met_by_other_settings_and_then_by_the_default_replicas() {
        assert_eq!(accepted(3, 3, |(_, choice)| choice > 0), Some((Some(3), 1)));
        assert_eq!(accepted(1, 1, |(_, choice)| choice == 2), Some((Some(1), 2)));
        assert_eq!(accepted(5, 5, |(replicas, choice)| replicas != Some(3) && choice == 1), Some((None, 1)));
        assert_eq!(accepted(3, 3, |_| false), None);
    }
}
