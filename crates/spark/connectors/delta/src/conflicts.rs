//! Whether a commit of another writer conflicts with a transaction, by the rules of Delta's `ConflictChecker`.

use std::collections::HashSet;

use andiron_connector_api::connector::ConnectorSession;
use andiron_connector_api::folders::unescaped;
use andiron_values::{Exception, SparkError};
use serde_json::Value;

use super::commit::{TableState, without_nulls};
use super::log::{CommitReader, Log};
use super::plan::WritePlan;
use super::properties::IsolationLevel;
use super::reads::{LoggedFile, PartitionMatcher, Read, ReadFiles};
use super::row_tracking::high_water_mark;
use super::{clustering, features, mapping, schema};

pub(super) const PROTOCOL_CHANGED: &str = "DELTA_PROTOCOL_CHANGED";
const CONCURRENT_TRANSACTION: &str = "DELTA_CONCURRENT_TRANSACTION";
const CONFLICT_STATE: &str = "2D521";
const RETRY: &str = "Please try the operation again.";

/// A concurrent commit that precedes the transaction's own.
#[derive(Default)]
pub(super) struct WinningCommit {
    version: u64,
    /// The action `commitInfo`, or null.
    pub(super) info: Value,
    /// The highest row id, if the commit has assigned some.
    pub(super) high_water_mark: Option<i64>,
    protocol: Option<Value>,
    metadata: Option<Value>,
    /// The actions `domainMetadata`.
    domains: Vec<Value>,
    app_ids: Vec<String>,
    added: Vec<LoggedFile>,
    removed: Vec<LoggedFile>,
}

impl WinningCommit {
    /// None if the log does not have the version.
    pub(super) async fn read(log: &Log, version: u64) -> Result<Option<Self>, SparkError> {
        Self::read_next(&mut CommitReader::new(log), version).await
    }

    /// The same for consecutive versions.
    pub(super) async fn read_next(commits: &mut CommitReader, version: u64) -> Result<Option<Self>, SparkError> {
        let Some(actions) = commits.read_unlisted(version).await? else { return Ok(None) };
        let file = |action: &Value| LoggedFile {
            path: unescaped(action["path"].as_str().unwrap_or_default()),
            partition_values: serde_json::from_value(action["partitionValues"].clone()).ok(),
        };

        let mut commit = Self { version, high_water_mark: high_water_mark(&actions)?, ..Self::default() };
        for (kind, action) in actions.iter().filter_map(Value::as_object).flatten().filter(|(_, a)| a.is_object()) {
            match kind.as_str() {
                "commitInfo" => commit.info = action.clone(),
                "protocol" => commit.protocol = Some(without_nulls(action.clone())),
                "metaData" => commit.metadata = Some(action.clone()),
                "domainMetadata" => commit.domains.push(action.clone()),
                "txn" => commit.app_ids.extend(action["appId"].as_str().map(str::to_owned)),
                "add" => commit.added.push(file(action)),
                "remove" => commit.removed.push(file(action)),
                _ => {}
            }
        }
        Ok(Some(commit))
    }

    pub(super) fn changes_metadata(&self) -> bool {
        self.metadata.is_some() || self.protocol.is_some()
    }

    /// The action by which it sets or removes the clustering columns.
    fn clustering(&self) -> Option<&Value> {
        self.domains.iter().find(|action| action["domain"] == clustering::DOMAIN)
    }

    fn conflict(&self, class: &str, message: &str) -> SparkError {
        let mut info = self.info.clone();
        if let Some(info) = info.as_object_mut() {
            info.insert("version".to_owned(), self.version.into());
        }
        conflict(
            class,
            &if info.is_null() { message.to_owned() } else { format!("{message}\nConflicting commit: {info}") },
        )
    }

    fn protocol_changed(&self) -> SparkError {
        let hint = match self.version {
            0 => {
                "This happens when multiple writers are writing to an empty directory. Creating the table ahead of time \
                 will avoid this conflict. "
            }
            _ => "",
        };
        let changed = "The protocol version of the Delta table has been changed by a concurrent update.";
        self.conflict(PROTOCOL_CHANGED, &format!("ProtocolChangedException: {changed} {hint}"))
    }

    /// The error for changed metadata. The default commit stands for a table that was deleted.
    pub(super) fn metadata_changed(&self) -> SparkError {
        let changed = "The metadata of the Delta table has been changed by a concurrent update.";
        self.conflict("DELTA_METADATA_CHANGED", &format!("MetadataChangedException: {changed} {RETRY}"))
    }
}

fn conflict(class: &str, message: &str) -> SparkError {
    let link = "Refer to https://docs.delta.io/latest/concurrency-control.html for more details.";
    SparkError::new(Exception::Spark, class, CONFLICT_STATE, format!("{message}\n{link}"))
}

/// Whether the error is a conflict that a new transaction need not have. Two writers with one `txnAppId` or query id
/// are a mistake that must be reported.
pub(super) fn is_transient(error: &SparkError) -> bool {
    error.sql_state() == Some(CONFLICT_STATE) && error.class() != Some(CONCURRENT_TRANSACTION)
}

/// The error for a commit that cannot be read any more.
pub(super) fn concurrent_write() -> SparkError {
    let written = "A concurrent transaction has written new data since the current transaction read the table.";
    conflict("DELTA_CONCURRENT_WRITE", &format!("ConcurrentWriteException: {written} {RETRY}"))
}

/// The state of a committing transaction.
pub(super) struct ConflictChecker<'a> {
    pub(super) session: &'a dyn ConnectorSession,
    pub(super) path: String,
    pub(super) start_ms: i64,
    /// Updated with the non-conflicting changes of other writers.
    pub(super) plan: WritePlan,
    pub(super) isolation: IsolationLevel,
    pub(super) reads: Vec<Read>,
    pub(super) removed: HashSet<String>,
    pub(super) app_id: Option<&'a str>,
    /// The table must not exist.
    pub(super) must_create: bool,
}

impl ConflictChecker<'_> {
    /// Whether the transaction only adds rows and depends on none.
    pub(super) fn is_blind_append(&self) -> bool {
        self.reads.is_empty() && self.removed.is_empty()
    }

    /// Checks a commit that came after the transaction's version.
    pub(super) async fn check(&mut self, winner: &WinningCommit) -> Result<(), SparkError> {
        self.check_protocol_and_metadata(winner)?;
        self.check_domains(winner)?;

        if winner.app_ids.iter().any(|app_id| Some(app_id.as_str()) == self.app_id) {
            let message = "ConcurrentTransactionException: This error occurs when multiple streaming queries are using \
                           the same checkpoint to write into this table. Did you run multiple instances of the same \
                           streaming query at the same time?";
            return Err(winner.conflict(CONCURRENT_TRANSACTION, message));
        }

        self.check_reads(winner, self.reads.iter().collect(), self.isolation).await?;

        let Some(file) = winner.removed.iter().find(|file| self.removed.contains(&file.path)) else { return Ok(()) };
        let message = format!(
            "ConcurrentDeleteDeleteException: This transaction attempted to delete one or more files that were deleted \
             (for example {}) by a concurrent update. {RETRY}",
            file.path
        );
        Err(winner.conflict("DELTA_CONCURRENT_DELETE_DELETE", &message))
    }

    /// Checks a commit that is included in the transaction's version against the queries that were resolved before it.
    pub(super) async fn check_earlier(&self, winner: &WinningCommit) -> Result<(), SparkError> {
        let is_older = |read: &&Read| read.version.is_some_and(|version| version < winner.version);
        // A weaker level lets the queries miss new rows, which is only right if the transaction leaves these in place.
        let removes_new_rows = winner.added.iter().any(|file| self.removed.contains(&file.path));
        let isolation = if removes_new_rows { IsolationLevel::Serializable } else { self.isolation };
        self.check_reads(winner, self.reads.iter().filter(is_older).collect(), isolation).await
    }

    /// Two changes of one metadata domain conflict (PROTOCOL.md, "Domain Metadata"). The only other domain that a transaction
    /// writes has the highest row id, and as in Delta the transaction then takes later ids instead.
    fn check_domains(&self, winner: &WinningCommit) -> Result<(), SparkError> {
        // A new schema may lack a column by which the other writer has clustered the table.
        let schema_of = |state: &TableState| state.metadata["schemaString"].clone();
        let changes_schema =
            self.plan.before.as_ref().is_some_and(|before| schema_of(before) != schema_of(&self.plan.after));
        let depends_on_clustering = self.plan.clustering.is_some() || changes_schema;
        if !depends_on_clustering || winner.clustering().is_none() {
            return Ok(());
        }
        let message = format!("A concurrent transaction added a conflicting metadata domain {}.", clustering::DOMAIN);
        Err(winner.conflict("DELTA_CONFLICTING_METADATA_DOMAIN", &message))
    }

    /// Whether the transaction and the other writer, which both create the table, give it the same clustering columns.
    fn has_same_clustering(&self, winner: &WinningCommit) -> bool {
        let own = self.plan.clustering.as_deref().map(clustering::action);
        own.as_ref().map(|action| &action["domainMetadata"]) == winner.clustering()
    }

    /// Delta fails on every change of the metadata. Here a blind append continues if its files fit the changed table.
    fn check_protocol_and_metadata(&mut self, winner: &WinningCommit) -> Result<(), SparkError> {
        let Some(before) = self.plan.before.clone() else {
            let state = winner.metadata.clone().zip(winner.protocol.clone());
            let state = state.map(|(metadata, protocol)| TableState { metadata, protocol });
            let may_append = self.is_blind_append() && !self.must_create && self.has_same_clustering(winner);
            let state = state.filter(|state| may_append && self.plan.creates_same_table(state));
            self.plan.follow(state.ok_or_else(|| winner.protocol_changed())?);
            return Ok(());
        };

        if let Some(protocol) = &winner.protocol {
            features::check_readable(&self.path, protocol)?;
            features::check_writable(&self.path, protocol, &self.plan.schema)?;
            if before.protocol != self.plan.after.protocol || features::drops_any(&before.protocol, protocol) {
                return Err(winner.protocol_changed());
            }
            self.plan.after.protocol = protocol.clone();
            self.plan.before = Some(TableState { protocol: protocol.clone(), ..before });
        }

        if let Some(metadata) = &winner.metadata {
            let state = TableState { metadata: metadata.clone(), protocol: self.plan.after.protocol.clone() };
            if !self.is_blind_append() || !self.plan.is_compatible_with(&state) {
                return Err(winner.metadata_changed());
            }
            self.plan.follow(state);
        }
        Ok(())
    }

    async fn check_reads(
        &self,
        winner: &WinningCommit,
        reads: Vec<&Read>,
        isolation: IsolationLevel,
    ) -> Result<(), SparkError> {
        if reads.is_empty() {
            return Ok(());
        }
        let matcher = PartitionMatcher::new(self.session, &self.plan, self.start_ms)?;

        let keeps_metadata = self.plan.before.as_ref() == Some(&self.plan.after);
        let added: &[LoggedFile] = match isolation {
            IsolationLevel::SnapshotIsolation => &[],
            IsolationLevel::WriteSerializable if keeps_metadata && winner.info["isBlindAppend"] == true => &[],
            IsolationLevel::Serializable | IsolationLevel::WriteSerializable => &winner.added,
        };
        for read in &reads {
            if let Some(file) = matcher.first(&read.predicate, added).await {
                let partition = self.partition_text(file);
                let message = format!(
                    "ConcurrentAppendException: Files were added to {partition} by a concurrent update. {RETRY}"
                );
                return Err(winner.conflict("DELTA_CONCURRENT_APPEND", &message));
            }
        }

        for read in &reads {
            let found = match read.files {
                ReadFiles::Selected => matcher.first(&read.predicate, &winner.removed).await,
                ReadFiles::Removed => winner.removed.iter().find(|file| self.removed.contains(&file.path)),
                ReadFiles::None => None,
            };
            if let Some(file) = found {
                let message = format!(
                    "ConcurrentDeleteReadException: This transaction attempted to read one or more files that were \
                     deleted (for example {} in {}) by a concurrent update. {RETRY}",
                    file.path,
                    self.partition_text(file)
                );
                return Err(winner.conflict("DELTA_CONCURRENT_DELETE_READ", &message));
            }
        }
        Ok(())
    }

    fn partition_text(&self, file: &LoggedFile) -> String {
        let value = |name: &String| {
            let stored = schema::field(&self.plan.schema, name).map_or(name.as_str(), mapping::physical_name);
            let value = file.partition_values.as_ref().and_then(|values| values.get(stored)?.as_deref());
            format!("{name}={}", value.unwrap_or("null"))
        };
        match self.plan.partition_by.iter().map(value).collect::<Vec<_>>().as_slice() {
            [] => "the root of the table".to_owned(),
            values => format!("partition [{}]", values.join(", ")),
        }
    }
}
