//! The streaming query of one flow.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use andiron_analyzer::resolve;
use andiron_catalog::cache::Source;
use andiron_engine::Session;
use andiron_engine::query::{self, Refresh, SideOutput, StreamingQuery};
use andiron_plan::spec::{self, FlowMode, StreamTarget, StructType, Trigger, WriteStreamStart};
use andiron_plan::sql::name_parts;
use andiron_planner::resolved::{Resolved, refuse_streaming};
use andiron_tables::auto_cdc::{IS_DELETE, OPTION, SEQUENCE};
use andiron_values::SparkError;
use serde_json::json;

use super::definitions::{Context, Flow, Kind, Name, TOPICS};
use super::expectations::Counted;
use super::graph::{Edge, Node};
use super::record::{self, FlowRecord};
use super::{auto_cdc, dead_letters, topic};
use crate::limits::UNVERSIONED_REFRESH_MS;

const APPEND: &str = "append";
const COMPLETE: &str = "complete";

/// Databricks' option of a sink that names its table.
const TABLE_NAME: &str = "tableName";

/// A flow that is analysed.
pub(super) struct Prepared {
    pub context: Context,
    pub target: Name,
    pub start: WriteStreamStart,
    /// Those that it gives its target.
    pub columns: StructType,
    /// What it reads, apart from the tables that were planned before it.
    sources: Vec<Source>,
    input: Input,
    letters: Option<SideOutput>,
}

enum Input {
    Stream,
    Once,
    /// The query of a materialized view, with the datasets that it reads and the hash of its other definitions.
    Refreshed(BTreeSet<Name>, u64),
}

impl Prepared {
    /// The record lacks its topics, and the query its checkpoint. `earlier` is the record of the flow's last start.
    pub async fn new(
        session: &Session,
        job: &str,
        node: &Node,
        edge: &Edge,
        earlier: Option<&FlowRecord>,
    ) -> Result<(Self, FlowRecord), SparkError> {
        let flow = &edge.flow;
        let clauses = flow.auto_cdc();
        // A delete often has nothing but its key, and must not be lost for that.
        let exempt = clauses.and_then(|clauses| clauses.delete_when.as_ref());
        let counted = Counted::new(flow.query.clone(), &flow.target, &flow.expectations, exempt)?;
        let (mut query, letters) = dead_letters::divide(session, node, edge, counted).await?;
        let mut record = FlowRecord::default();
        let mut options = Vec::new();
        if let Some(clauses) = clauses {
            let mut changes = auto_cdc::analyse(session, query, clauses).await?;
            if let Some(shape) = earlier.and_then(|earlier| earlier.auto_cdc.as_ref()) {
                changes.track_lost_columns(shape);
            }
            options.push((OPTION.to_owned(), json!(changes.definition).to_string()));
            query = changes.events;
            record.auto_cdc = Some(changes.shape);
        }

        let (rows, key) = resolve::keyed(session, &query).await?;
        let mut columns = rows.schema()?;
        columns.fields.retain(|column| clauses.is_none() || ![SEQUENCE, IS_DELETE].contains(&column.name.as_str()));
        andiron_files::check_names(columns.fields.iter().map(|field| field.name.as_str()), false)?;
        let mut output_mode = APPEND;
        let mut trigger = edge.trigger.clone();
        let input = if node.is_materialized() {
            refuse_streaming(&rows)?;
            record.sources = vec![record::MATERIALIZED.to_owned()];
            Input::Refreshed(edge.upstream.clone(), edge.definitions_hash)
        } else if flow.mode == FlowMode::Once {
            refuse_streaming(&rows)?;
            record.sources = vec![record::source_of_once(&edge.upstream, &key.sources)];
            trigger = Trigger::AvailableNow;
            Input::Once
        } else {
            record.sources = record::sources(&rows);
            let may_replace = flow.may_replace && node.edges.len() == 1 && letters.is_none();
            output_mode = checked_mode(session, rows, may_replace)?;
            if output_mode == COMPLETE {
                record.sources.push(record::AGGREGATED.to_owned());
            }
            Input::Stream
        };

        if matches!(node.dataset.kind, Kind::Topic) {
            query = topic::records(session, flow, query, &columns)?;
            resolve::stored(session, &query).await?;
        }
        let (format, target) = sink(session, job, node, flow, &mut options)?;
        let start = WriteStreamStart {
            input: query,
            format,
            options,
            partitioning_columns: Vec::new(),
            trigger,
            output_mode: output_mode.to_owned(),
            query_name: flow.name.to_string(),
            target,
            foreach_writer: None,
            foreach_batch: None,
            clustering_columns: Vec::new(),
        };
        let context = flow.context.clone();
        Ok((
            Self { context, target: flow.target.clone(), start, columns, sources: key.sources, input, letters },
            record,
        ))
    }

    pub fn runs_once(&self) -> bool {
        matches!(self.input, Input::Once)
    }

    /// Whether it has no stream, and reads this stored table.
    pub fn is_computed_from(&self, session: &Session, location: &str) -> bool {
        !matches!(self.input, Input::Stream) && self.sources.contains(&Source::path(location, session.conf()))
    }

    /// `started` has the earlier queries of the pipeline, each with its target.
    pub async fn start(
        &self,
        session: &Arc<Session>,
        started: &[(Name, Arc<StreamingQuery>)],
    ) -> Result<Arc<StreamingQuery>, SparkError> {
        let input = self.letters.as_ref().map_or(&self.start.input, |letters| &letters.input);
        let rows = match &self.input {
            Input::Stream => resolve::stored(session, input).await?,
            Input::Once => query::recomputed(session, input, None).await?,
            Input::Refreshed(upstream, definitions_hash) => {
                let mut settings = session.conf().settings();
                settings.retain(|key, _| key.starts_with("spark.sql."));
                let mut hasher = DefaultHasher::new();
                (definitions_hash, settings).hash(&mut hasher);
                let writers = started.iter().filter(|(target, _)| upstream.contains(target));
                let refresh = Refresh {
                    definition: hasher.finish(),
                    period_ms: if self.start.trigger == Trigger::Default { UNVERSIONED_REFRESH_MS } else { 1 },
                    writers: writers.map(|(_, query)| Arc::clone(query)).collect(),
                };
                query::recomputed(session, input, Some(refresh)).await?
            }
        };
        Ok(query::start_with_side_output(session, &self.start, rows, self.letters.as_ref()).await?.query)
    }
}

/// The output mode of a stream.
fn checked_mode(session: &Session, rows: Resolved, may_replace: bool) -> Result<&'static str, SparkError> {
    let may_replace = may_replace && query::is_whole_aggregate(&rows.plan);
    match query::check_rows(session, rows.clone(), APPEND) {
        Err(error) if may_replace && error.class() == Some("STREAMING_OUTPUT_MODE.UNSUPPORTED_OPERATION") => {
            query::check_rows(session, rows, COMPLETE).map(|()| COMPLETE)
        }
        checked => checked.map(|()| APPEND),
    }
}

/// Returns the format and the target of a flow's query, and adds the options of that sink.
fn sink(
    session: &Session,
    job: &str,
    node: &Node,
    flow: &Flow,
    options: &mut spec::Options,
) -> Result<(String, StreamTarget), SparkError> {
    match &node.dataset.kind {
        Kind::Topic => {
            options.extend(topic::sink_options(session, job, flow));
            Ok((TOPICS.to_owned(), StreamTarget::None))
        }
        Kind::Sink { format, options: of_sink } => {
            options.extend_from_slice(of_sink);
            let is_name = |(key, _): &mut (String, String)| {
                format.eq_ignore_ascii_case(andiron_delta::NAME) && key.eq_ignore_ascii_case(TABLE_NAME)
            };
            let name = options.extract_if(.., is_name).last().map(|(_, name)| name_parts(&name)).transpose()?;
            Ok((format.clone(), name.map_or(StreamTarget::None, StreamTarget::Table)))
        }
        Kind::Table { .. } | Kind::View(_) => Ok((String::new(), StreamTarget::Table(flow.target.parts()))),
    }
}
