//! Looks up a topic that may not exist.

use std::sync::Arc;

use andiron_client::{Client, MetadataError, TopicInfo};
use andiron_values::SparkError;

use crate::errors::topics_failed;

pub(crate) async fn find(client: &Client, topic: &str) -> Result<Option<Arc<TopicInfo>>, SparkError> {
    match client.topics(&andiron_client::Topics::Names(vec![topic.to_owned()])).await {
        Err(MetadataError::UnknownTopic { .. }) => Ok(None),
        found => Ok(found.map_err(|error| topics_failed(client, &error))?.pop()),
    }
}
