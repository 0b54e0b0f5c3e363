//! DESCRIBE HISTORY and DESCRIBE DETAIL.

use andiron_connector_api::connector::{ConnectorSession, TargetTable};
use andiron_values::SparkError;
use serde_json::{Value, json};

use crate::commit::TableState;
use crate::conflicts::WinningCommit;
use crate::history::newest_commits;
use crate::log::{self, Table};
use crate::{clustering, dml, features, not_a_table};

const HISTORY: &str = "version long, timestamp timestamp, userId string, userName string, operation string, \
    operationParameters map<string, string>, job struct<jobId: string, jobName: string, jobRunId: string, \
    runId: string, jobOwnerId: string, triggerType: string>, notebook struct<notebookId: string>, clusterId string, \
    readVersion long, isolationLevel string, isBlindAppend boolean, operationMetrics map<string, string>, \
    userMetadata string, engineInfo string";
const DETAIL: &str = "format string, id string, name string, description string, location string, \
    createdAt timestamp, lastModified timestamp, partitionColumns array<string>, clusteringColumns array<string>, \
    numFiles long, sizeInBytes long, properties map<string, string>, minReaderVersion int, minWriterVersion int, \
    tableFeatures array<string>";

async fn open(session: &dyn ConnectorSession, target: &TargetTable) -> Result<Table, SparkError> {
    log::open(&target.path, session.conf()).await?.ok_or_else(|| not_a_table(&target.path))
}

/// The commits that the log still has, the newest first.
pub(super) async fn history(
    session: &dyn ConnectorSession,
    target: &TargetTable,
    limit: Option<usize>,
) -> Result<(String, Vec<Value>), SparkError> {
    let table = open(session, target).await?;
    let commits = newest_commits(&table, limit.unwrap_or(usize::MAX)).await?;

    let mut rows = Vec::new();
    for (commit, action) in commits.into_iter().rev() {
        let mut row = action["commitInfo"].clone();
        if !row.is_object() {
            row = WinningCommit::read(&table.log, commit.version).await?.unwrap_or_default().info;
        }
        // Other writers store numbers and lists there too.
        for name in ["operationParameters", "operationMetrics"] {
            let values = row[name].as_object_mut().into_iter().flat_map(|pairs| pairs.values_mut());
            values
                .filter(|value| !value.is_string() && !value.is_null())
                .for_each(|value| *value = value.to_string().into());
        }
        (row["version"], row["timestamp"]) = (commit.version.into(), commit.timestamp_ms.saturating_mul(1000).into());
        rows.push(row);
    }
    Ok((HISTORY.to_owned(), rows))
}

pub(super) async fn detail(
    session: &dyn ConnectorSession,
    target: &TargetTable,
) -> Result<(String, Vec<Value>), SparkError> {
    let table = open(session, target).await?;
    let (state, files) = (table.state()?, table.files()?);
    let TableState { metadata, protocol } = state;
    let commit = table.log.commit_file(table.version().unwrap_or(0)).await?;
    let cluster_by = clustering::columns(&table, state).await?;
    let mut features = features::supported(protocol);
    features.sort_unstable();

    let row = json!({
        "format": "delta",
        "id": state.id(),
        "name": target.name.as_deref().or(metadata["name"].as_str()),
        "description": metadata["description"],
        "location": super::shown(&table.log.root()),
        "createdAt": metadata["createdTime"].as_i64().map(|ms| ms.saturating_mul(1000)),
        "lastModified": commit.map(|file| file.modified_ms.saturating_mul(1000)),
        "partitionColumns": state.partition_by(),
        "clusteringColumns": Vec::from_iter(cluster_by.iter().map(|name| name.join("."))),
        "numFiles": files.len(),
        "sizeInBytes": dml::bytes(files),
        "properties": state.configuration(),
        "minReaderVersion": protocol["minReaderVersion"],
        "minWriterVersion": protocol["minWriterVersion"],
        "tableFeatures": features,
    });
    Ok((DETAIL.to_owned(), vec![row]))
}
