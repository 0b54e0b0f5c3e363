//! Commits a source's offsets to a consumer group, so that Kafka's tools show the query's lag. The query neither reads
//! them nor waits for them.

use std::time::Duration;

use andiron_client::{Admin, Client, TopicPartition};
use andiron_protocol::error::ErrorCode;
use andiron_streaming::kafka::options::kafka_source;
use andiron_values::conf::Conf;
use andiron_values::{Options, SparkError, settings};
use datafusion::common::runtime::SpawnedTask;
use tokio::sync::watch;

/// Batches that end within this time share a commit.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// An idle query repeats its commit, because the offsets of a group without members expire.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// How long a query that ends waits for its last commit.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

type GroupOffsets = Vec<(TopicPartition, i64)>;

pub(crate) fn is_enabled(options: &Options, conf: &Conf) -> Result<bool, SparkError> {
    Ok(options.value(kafka_source::COMMIT_OFFSETS)?.unwrap_or_else(|| conf.value(settings::COMMIT_OFFSETS)))
}

pub(crate) struct GroupCommitter {
    offsets: watch::Sender<GroupOffsets>,
    task: SpawnedTask<()>,
}

impl GroupCommitter {
    pub(crate) fn start(client: &Client, group: String, offsets: GroupOffsets) -> Self {
        // Responses come in order, so on a shared connection the next batch would wait for the commit.
        let admin = Client::new(client.config().clone()).admin();
        let (offsets, receiver) = watch::channel(offsets);
        Self { offsets, task: SpawnedTask::spawn(run(admin, group, receiver)) }
    }

    pub(crate) fn commit(&self, offsets: GroupOffsets) {
        self.offsets.send_replace(offsets);
    }

    pub(crate) async fn close(self) {
        drop(self.offsets);
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, self.task).await;
    }
}

/// Ends when the sender is gone and its last offsets have been tried.
async fn run(admin: Admin, group: String, mut latest: watch::Receiver<GroupOffsets>) {
    let mut is_failing = false;
    loop {
        let offsets = latest.borrow_and_update().clone();
        let failure = commit(&admin, &group, &offsets).await.err();
        match &failure {
            Some(error) if !is_failing => tracing::warn!(group, error, "cannot commit offsets; the query continues"),
            None if is_failing => tracing::info!(group, "committing offsets again"),
            _ => {}
        }
        is_failing = failure.is_some();

        let pause = tokio::time::sleep(INTERVAL_MIN);
        let interval = if is_failing { RETRY_INTERVAL } else { REFRESH_INTERVAL };
        if let Ok(Err(_)) = tokio::time::timeout(interval, latest.changed()).await {
            return;
        }
        pause.await;
    }
}

async fn commit(admin: &Admin, group: &str, offsets: &GroupOffsets) -> Result<(), String> {
    let response = admin.alter_group_offsets(group, offsets).await.map_err(|error| error.to_string())?;
    let refused = response.map_err(|(code, _)| code.to_string())?.into_iter().find(|(_, code)| !code.is_none());
    match refused {
        None => Ok(()),
        Some((_, ErrorCode::UnknownMemberId)) => Err("the group has members; set another kafka.group.id".to_owned()),
        Some((partition, code)) => Err(format!("{partition}: {code}")),
    }
}
