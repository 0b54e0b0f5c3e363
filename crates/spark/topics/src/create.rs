//! Creates the topics that a query needs besides its sources and its sink.

use std::error::Error;
use std::time::Duration;

use andiron_client::admin::NewTopic;
use andiron_client::{Client, MetadataError, Topics};
use andiron_protocol::ErrorCode;

const METADATA_ATTEMPTS: usize = 300;
const METADATA_INTERVAL: Duration = Duration::from_millis(100);

/// Returns when a broker lists the topic. An existing topic needs no right to create it.
pub(crate) async fn if_missing(client: &Client, topic: NewTopic) -> Result<(), Box<dyn Error + Send + Sync>> {
    let names = Topics::Names(vec![topic.name.clone()]);
    let mut to_create = Some(topic);
    for _ in 0..METADATA_ATTEMPTS {
        match client.topics(&names).await {
            Err(MetadataError::UnknownTopic { .. }) => {}
            found => return Ok(found.map(drop)?),
        }
        let Some(topic) = to_create.take() else {
            tokio::time::sleep(METADATA_INTERVAL).await;
            continue;
        };
        match client.admin().create_topics(&[topic], false).await?.pop().and_then(|outcome| outcome.result.err()) {
            None | Some((ErrorCode::TopicAlreadyExists, _)) => {}
            Some((code, message)) => return Err(format!("{code}: {message}").into()),
        }
    }
    Err("it has not appeared in the metadata".into())
}
