//! The flows that have written to a table or topic. Each has a file `FLOW.json` in the target's folder of checkpoints. These
//! files show when a start would write rows twice, or leave rows out.

use std::collections::BTreeMap;

use andiron_connector_api::checkpoint::CheckpointStore;
use andiron_connector_api::connector::Capability;
use andiron_connector_api::folders::escaped;
use andiron_delta::Txn;
use andiron_engine::Session;
use andiron_store::{Location, catalog};
use andiron_values::options::location;
use andiron_values::{Options, SparkError, settings, units};

use super::auto_cdc::Shape;
use super::definitions::{Flow, Kind};
use super::graph::Node;
use super::record::FlowRecord;
use super::table::Table;
use super::topic;
use crate::rewind::{is_of_job, is_refreshed};

/// VACUUM skips names that begin with an underscore.
const FOLDER: &str = "_checkpoint";
const SUFFIX: &str = ".json";

/// The setting that lets a flow begin although its target has rows that it may repeat.
const ALLOWS_ROWS: &str = "pipelines.allowExistingRows";

/// The setting that holds the `storage` of a project during its run, and the folder of checkpoints within that.
pub(super) const STORAGE: &str = "pipelines.storage";
const IN_STORAGE: &str = "_checkpoints";

fn file_name(name: &str) -> String {
    escaped(name).replace('.', "%2E")
}

/// The folder of a job's checkpoints for one target, if the settings name a place for them.
fn configured_folder(session: &Session, job: &str, node: &Node) -> Result<Option<Location>, SparkError> {
    // Such a checkpoint is worth nothing without its table.
    if node.is_materialized() && node.dataset.name.catalog.is_none() {
        return Ok(None);
    }
    if let Some(storage) = session.conf().get(STORAGE) {
        return Ok(Some(below(&Location::parse_streaming(&storage, session.conf())?, IN_STORAGE, node)));
    }
    let root = session.conf().value(settings::CHECKPOINT_LOCATION);
    root.map(|root| Ok(below(&Location::parse_streaming(&root, session.conf())?, job, node))).transpose()
}

fn below(root: &Location, job: &str, node: &Node) -> Location {
    root.join(file_name(job)).join(escaped(&node.dataset.name.parts().join(".")))
}

/// None if there is no such checkpoint.
async fn query_id(checkpoint: &CheckpointStore) -> Result<Option<String>, SparkError> {
    if !catalog::is_file(&checkpoint.root().join("metadata")).await? {
        return Ok(None);
    }
    Ok(Some(checkpoint.metadata().await?.id))
}

/// Whether the table is known to have a batch of the checkpoint's query.
async fn has_written(session: &Session, table: &Table<'_>, checkpoint: &CheckpointStore) -> Result<bool, SparkError> {
    let Some(app_id) = query_id(checkpoint).await?.filter(|_| table.is_delta()) else { return Ok(false) };
    let first = Txn { app_id, version: 0 };
    andiron_delta::has_txn(session.for_connectors(), &table.location, &first).await
}

/// The present value of [`FlowRecord::pairing`].
async fn pairing(
    session: &Session,
    table: &Table<'_>,
    checkpoint: &CheckpointStore,
) -> Result<Option<String>, SparkError> {
    if table.is_delta() { query_id(checkpoint).await } else { table.id(session).await }
}

/// Whether nothing was written since a job's full refresh.
async fn has_started_over(
    session: &Session,
    checkpoint: &CheckpointStore,
    table: &Table<'_>,
) -> Result<bool, SparkError> {
    Ok(is_refreshed(checkpoint).await? && !table.has_rows(session).await?)
}

/// Whether the table was dropped or filled again since the checkpoint's batches. `record` is that of its flow.
async fn is_older(
    session: &Session,
    checkpoint: &CheckpointStore,
    table: &Table<'_>,
    record: Option<&FlowRecord>,
) -> Result<bool, SparkError> {
    Ok(match record {
        None => !has_written(session, table, checkpoint).await?,
        Some(FlowRecord { pairing: None, .. }) => !table.is_delta() && !table.exists(),
        Some(record) => {
            record.pairing != pairing(session, table, checkpoint).await?
                && !has_started_over(session, checkpoint, table).await?
        }
    })
}

/// Fails if another session runs a flow, as that of a job or of a killed client may.
async fn check_inactive(session: &Session, checkpoint: &CheckpointStore) -> Result<(), SparkError> {
    let Some(id) = query_id(checkpoint).await?.filter(|id| session.queries().get(id).is_none()) else { return Ok(()) };
    let Some(query) = session.engine().active_query(&id) else { return Ok(()) };
    let name = query.name().unwrap_or_default();
    let message = format!("The flow {name} is still running. Stop its job, or use `andiron queries stop {id}`.");
    Err(SparkError::analysis("CONCURRENT_QUERY", "0A000", message))
}

fn allows_rows(session: &Session) -> bool {
    session.conf().get(ALLOWS_ROWS).and_then(|text| units::flag(&text)) == Some(true)
}

/// The value of [`FlowRecord::pipeline`], which stays when a project becomes a job.
fn pipeline_name(session: &Session, job: &str) -> String {
    session.conf().get(STORAGE).as_deref().unwrap_or(job).trim_end_matches('/').to_owned()
}

/// On Databricks, a private table and another pipeline's table of that name are two tables. Here they would be one.
fn check_private(session: &Session, job: &str, node: &Node, earlier: &FlowRecord) -> Result<(), SparkError> {
    let Some(other) = &earlier.pipeline else { return Ok(()) };
    let is_private = earlier.is_private || node.is_private();
    if !is_private || *other == pipeline_name(session, job) || allows_rows(session) {
        return Ok(());
    }
    let what = format!("a private table in two pipelines; {} belongs to {other}", node.dataset.name);
    let advice = format!("Use another name or database. To take the table over, SET {ALLOWS_ROWS} = true.");
    Err(SparkError::unsupported(what).with_note(&advice))
}

/// A sink of files skips each batch whose number its folder has, whichever query has written that.
async fn check_file_sink(session: &Session, node: &Node, flow: &Admitted) -> Result<(), SparkError> {
    let Kind::Sink { format, options } = &node.dataset.kind else { return Ok(()) };
    if session.connectors().get(format, Capability::ListsFiles).is_err() {
        return Ok(());
    }
    let name = &node.dataset.name;
    if node.edges.len() > 1 {
        return Err(SparkError::unsupported(format!("several flows into {name}, which is a sink of files")));
    }
    let options = Options::new(options.iter().cloned());
    let Some(path) = options.value(location::PATH) else { return Ok(()) };
    let log = Location::parse_streaming(path, session.conf())?.join(andiron_files::METADATA_FOLDER);
    let is_new = flow.starts_over || flow.checkpoint.offset_log().await?.is_none();
    if is_new && !catalog::names(&log).await?.is_empty() {
        let message = format!(
            "The sink {name} would skip the batches of a flow that starts over. Delete {path}, or use another path."
        );
        return Err(SparkError::analysis("PIPELINE_CHECKPOINT_MISMATCH", "55000", message));
    }
    Ok(())
}

pub(super) struct FlowHistory {
    folder: Location,
    /// The folder of the flows' checkpoints.
    checkpoints: Location,
    /// Whether the target gets a full refresh in this run.
    starts_over: bool,
    /// By [`file_name`].
    pub records: BTreeMap<String, FlowRecord>,
}

/// A flow that may start once [`FlowHistory::record`] has run.
pub(super) struct Admitted {
    name: String,
    pub checkpoint: CheckpointStore,
    record: FlowRecord,
    /// The checkpoint has only the initial offsets of other streams, or a first batch of them that has written nothing. Or it
    /// is that of a materialized view that was dropped.
    is_outdated: bool,
    /// Whether its target must give way to an empty one.
    pub starts_over: bool,
}

impl FlowHistory {
    /// The files of a Delta table are always in that table, so that they are dropped with it.
    pub async fn read(
        session: &Session,
        job: &str,
        node: &Node,
        table: Option<&Table<'_>>,
        starts_over: bool,
    ) -> Result<Self, SparkError> {
        let folder = match (table.filter(|table| table.is_delta()), configured_folder(session, job, node)?) {
            (Some(table), _) => Location::parse_catalog(&table.location, session.conf())?.absolute().join(FOLDER),
            (None, Some(folder)) => folder,
            (None, None) => below(&session.warehouse()?.absolute().join(FOLDER), job, node),
        };
        let mut records = BTreeMap::new();
        for file in catalog::names(&folder).await? {
            let (Some(flow), file) = (file.strip_suffix(SUFFIX), folder.join(&file)) else { continue };
            if flow.contains('.') || !catalog::is_file(&file).await? {
                continue;
            }
            let record = catalog::read(&file).await?.and_then(|bytes| FlowRecord::decode(&bytes));
            let damaged = || SparkError::illegal_argument(format!("the file {} is damaged", file.plain()));
            records.insert(flow.to_owned(), record.ok_or_else(damaged)?);
        }

        // The record of a removed flow may be from before the table was taken over.
        let current = node.edges.iter().find_map(|edge| records.get(&file_name(&edge.flow.name.table)));
        match current {
            Some(record) => check_private(session, job, node, record)?,
            None => records.values().try_for_each(|record| check_private(session, job, node, record))?,
        }

        // After a full refresh, a new sample gives the types of a flow's topics.
        let checkpoints = configured_folder(session, job, node)?.unwrap_or_else(|| folder.clone());
        for (flow, record) in &mut records {
            let checkpoint = CheckpointStore::new(checkpoints.join(flow));
            if session.job().is_none() {
                check_inactive(session, &checkpoint).await?;
            }
            if !record.topics.is_empty() && is_refreshed(&checkpoint).await? {
                record.topics.clear();
            }
        }
        if starts_over {
            // A mirror has its checkpoint in the place of the folder.
            let mut used = vec![folder.clone()];
            for flow in std::mem::take(&mut records).into_keys() {
                used.extend([folder.join(&flow), checkpoints.join(&flow)]);
            }
            for checkpoint in used {
                if is_of_job(checkpoint).await? {
                    let what =
                        format!("a full refresh of {}, which a job has written, outside that job", node.dataset.name);
                    return Err(SparkError::unsupported(what).with_note(
                        "Use `andiron jobs rewind --full-refresh`, or without the job first run it as it is.",
                    ));
                }
            }
        }
        Ok(Self { folder, checkpoints, starts_over, records })
    }

    /// Begins a full refresh, if the target gets one. Until its table is empty, no flow is then admitted without another.
    pub async fn start_over(&self) -> Result<(), SparkError> {
        for folder in [&self.checkpoints, &self.folder] {
            if self.starts_over && catalog::is_directory(folder).await? {
                catalog::remove_directory(folder).await?;
            }
        }
        Ok(())
    }

    pub fn record_of(&self, flow: &Flow) -> Option<&FlowRecord> {
        self.records.get(&file_name(&flow.name.table))
    }

    /// Claims the existing checkpoints of a target's flows, so that the target of another job is not changed. Returns whether the
    /// target has had flows, and only these.
    pub async fn claim(&self, session: &Session, node: &Node) -> Result<bool, SparkError> {
        let mut recorded = 0;
        for edge in &node.edges {
            let checkpoint = CheckpointStore::new(self.checkpoints.join(file_name(&edge.flow.name.table)));
            if let Some(run) = session.job()
                && let Some(id) = query_id(&checkpoint).await?
            {
                run.claim(&checkpoint.root().plain(), &id);
                recorded += usize::from(self.record_of(&edge.flow).is_some());
            }
        }
        Ok(recorded > 0 && recorded == self.records.len())
    }

    /// Fails unless the flow's checkpoint, or the lack of one, fits its query and its target.
    pub async fn admit(
        &self,
        session: &Session,
        (job, node, table): (&str, &Node, Option<&Table<'_>>),
        flow: &Flow,
        record: FlowRecord,
    ) -> Result<Admitted, SparkError> {
        let name = file_name(&flow.name.table);
        let checkpoint = CheckpointStore::new(self.checkpoints.join(&name));
        let record =
            FlowRecord { pipeline: Some(pipeline_name(session, job)), is_private: node.is_private(), ..record };
        let mut admitted = Admitted { name, checkpoint, record, is_outdated: false, starts_over: self.starts_over };
        check_file_sink(session, node, &admitted).await?;
        // A flow that has run once does not read what its changed query names.
        if let Some(earlier) = self.record_of(flow).filter(|it| it.runs_once() && admitted.record.runs_once())
            && !admitted.checkpoint.committed_batches().await?.is_empty()
            && !is_refreshed(&admitted.checkpoint).await?
        {
            admitted.record.sources.clone_from(&earlier.sources);
        }
        if !self.starts_over {
            admitted.is_outdated = self.check_offsets(session, (job, node, table), flow, &admitted).await?;
            if let Some(table) = table.filter(|table| table.exists()) {
                admitted.starts_over = self.check_auto_cdc(session, table, flow, &admitted).await?;
            }
        }
        Ok(admitted)
    }

    /// Fails if the table has rows or events by other clauses of AUTO CDC. Returns whether it is unused, and takes the new ones.
    async fn check_auto_cdc(
        &self,
        session: &Session,
        table: &Table<'_>,
        flow: &Flow,
        admitted: &Admitted,
    ) -> Result<bool, SparkError> {
        let Admitted { checkpoint, record, .. } = admitted;
        let new = record.auto_cdc.as_ref();
        let Some(earlier) = self.record_of(flow).or_else(|| self.records.values().next()) else {
            if new.is_some_and(Shape::keeps_history) && table.has_rows(session).await? {
                return Err(SparkError::unsupported("SCD type 2 into a table with the rows of another writer"));
            }
            return Ok(false);
        };
        let earlier = earlier.auto_cdc.as_ref();
        if earlier == new {
            return Ok(false);
        }
        let is_at_start = checkpoint.committed_batches().await?.is_empty() || is_refreshed(checkpoint).await?;
        if is_at_start && !table.has_rows(session).await? {
            let is_retyped = earlier.zip(new).is_some_and(|(earlier, new)| new.has_other_types(earlier));
            return Ok(table.is_delta() || is_retyped || Shape::drift(earlier, new).is_some());
        }
        let Some((class, what)) = Shape::drift(earlier, new) else { return Ok(false) };
        let message = format!("The table {} was written with {what}. It needs a full refresh first.", flow.target);
        Err(SparkError::analysis(&format!("AUTOCDC_INVALID_STATE.{class}"), "42000", message))
    }

    /// Returns whether the checkpoint is outdated.
    async fn check_offsets(
        &self,
        session: &Session,
        (job, node, table): (&str, &Node, Option<&Table<'_>>),
        flow: &Flow,
        Admitted { checkpoint, record, .. }: &Admitted,
    ) -> Result<bool, SparkError> {
        let earlier = self.record_of(flow);
        let path = checkpoint.root().plain();
        let refused = |message: String| Err(SparkError::analysis("PIPELINE_CHECKPOINT_MISMATCH", "55000", message));
        let is_changed =
            earlier.is_some_and(|it| it.sources != record.sources && !(it.runs_once() && record.runs_once()));

        if checkpoint.offset_log().await?.is_some() {
            if is_changed
                && let Some(table) = table.filter(|table| table.is_delta())
                && checkpoint.committed_batches().await?.is_empty()
                && !has_written(session, table, checkpoint).await?
            {
                return Ok(true);
            }
            if let Some(earlier) = earlier.filter(|_| is_changed) {
                let old = earlier.sources.join(", ");
                let new = record.sources.join(", ");
                return refused(format!(
                    "The checkpoint of the flow {} has the offsets of {old}, but its query reads {new}. Other streams need \
                     a flow with another name.",
                    flow.name
                ));
            }
            if let Some(table) = table
                && is_older(session, checkpoint, table, earlier).await?
            {
                // The checkpoint of one in Delta is in its folder, so no other writer has made that table.
                if node.is_materialized() && (table.is_delta() || !table.has_rows(session).await?) {
                    return Ok(true);
                }
                let target = &flow.target;
                return refused(format!(
                    "The checkpoint {path} is older than the table {target}. Delete it to fill the table again."
                ));
            }
        } else if let Some(table) = table
            && has_written(session, table, checkpoint).await?
        {
            return refused(format!(
                "The checkpoint {path} has lost its offsets. Restore it, or drop the table to start over."
            ));
        } else if let Some(reason) = self.doubt(session, (job, node, table.is_some()), flow, checkpoint, record).await?
            && !allows_rows(session)
            && match table {
                Some(table) => table.has_rows(session).await?,
                None => true,
            }
        {
            return refused(format!(
                "The flow {} would read from the start and could repeat rows that {} has: {reason}. Use another target, or SET \
                 {ALLOWS_ROWS} = true.",
                flow.name, flow.target
            ));
        } else {
            return Ok(is_changed);
        }
        Ok(false)
    }

    /// Why the rows of the target, if it has any, may be those that a flow without a batch is going to write.
    async fn doubt(
        &self,
        session: &Session,
        (job, node, is_table): (&str, &Node, bool),
        flow: &Flow,
        checkpoint: &CheckpointStore,
        record: &FlowRecord,
    ) -> Result<Option<String>, SparkError> {
        if self.record_of(flow).is_some() {
            let exists = query_id(checkpoint).await?.is_some();
            return Ok((!exists).then(|| format!("its checkpoint {} is gone", checkpoint.root().plain())));
        }
        if matches!(node.dataset.kind, Kind::Topic) && topic::may_have_written(session, job, flow).await? {
            return Ok(Some(format!("it has run before, but not with the checkpoint {}", checkpoint.root().plain())));
        }
        if self.records.is_empty() {
            return Ok(is_table.then(|| "no flow is known to have written them".to_owned()));
        }
        if self.records.values().any(|earlier| earlier.replaces_rows() != record.replaces_rows()) {
            return Ok(Some(
                "a table that is appended to and one that is replaced cannot become each other".to_owned(),
            ));
        }
        if record.replaces_rows() {
            return Ok(None);
        }
        let is_current = |other: &str| node.edges.iter().any(|edge| file_name(&edge.flow.name.table) == other);
        let mut former = self.records.iter().filter(|(other, _)| !is_current(other));
        Ok(former.find_map(|(other, earlier)| {
            let source = earlier.sources.iter().find(|source| record.sources.contains(source))?;
            Some(format!("the flow {other} has already read {source}"))
        }))
    }

    /// Creates the checkpoint before the file, so that a file without its checkpoint means a loss.
    pub async fn record(
        &self,
        session: &Session,
        table: Option<&Table<'_>>,
        mut flow: Admitted,
    ) -> Result<(), SparkError> {
        for part in ["commits", "offsets", "sources", "state"].map(|name| flow.checkpoint.root().join(name)) {
            if flow.is_outdated && catalog::is_directory(&part).await? {
                catalog::remove_directory(&part).await?;
            }
        }
        flow.checkpoint.metadata().await?;
        if let Some(table) = table {
            flow.record.pairing = pairing(session, table, &flow.checkpoint).await?;
            // A job's full refresh leaves the deletes that only a former flow has stored.
            let had_other_flow = flow.record.auto_cdc.is_some() && table.is_delta() && self.records.len() > 1;
            if had_other_flow && has_started_over(session, &flow.checkpoint, table).await? {
                table.forget_events(session).await?;
            }
        }
        if self.records.get(&flow.name) == Some(&flow.record) {
            return Ok(());
        }
        if self.folder.local().is_some() {
            catalog::create_directory(&self.folder).await?;
        }
        catalog::replace(&self.folder.join(format!("{}{SUFFIX}", flow.name)), flow.record.encode()).await
    }
}
