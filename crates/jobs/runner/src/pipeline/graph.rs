//! The datasets of a pipeline in the order of their dependencies, and the checks of Spark's `GraphValidations` that the
//! text decides.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use andiron_plan::spec::{DataflowGraph, FlowMode, PipelineElement, PipelineTable, TableRead, Trigger};
use andiron_values::conf::Conf;
use andiron_values::options::location;
use andiron_values::settings::{DELTA_AUTO_COMPACT, Definition};
use andiron_values::{SparkError, units};

use super::definitions::{Context, Dataset, Flow, Kind, Name};
use super::{dead_letters, live, statements};
use crate::rewind::forbids_refresh;

/// The setting and table property with the trigger of flows.
const TRIGGER: &str = "pipelines.trigger.interval";

/// A dataset with the flows that write to it. A view has one.
pub(super) struct Node {
    pub dataset: Dataset,
    pub edges: Vec<Edge>,
}

/// A flow with its inputs.
pub(super) struct Edge {
    pub flow: Flow,
    pub inputs: Vec<(Name, TableRead)>,
    /// The tables of topics that it reads, also through views, as their names are written.
    pub topics: BTreeSet<String>,
    /// All that it reads, also through views, and a hash of the definitions of these views and of its table's columns.
    pub upstream: BTreeSet<Name>,
    pub definitions_hash: u64,
    pub trigger: Trigger,
}

pub(super) struct Graph {
    /// Each comes after those that it reads.
    pub nodes: Vec<Node>,
    /// Whether the flows end once they have read what there is.
    pub is_finite: bool,
    /// The names before which `LIVE.` may stand.
    pub live: BTreeSet<String>,
}

impl Graph {
    /// The flows of a pipeline that `ends` ignore their intervals.
    pub fn new(definitions: &DataflowGraph, conf: &Conf, ends: bool) -> Result<Self, SparkError> {
        let (datasets, mut flows) = statements::read(definitions, conf)?;
        let live = live::resolve(&datasets, &mut flows)?;
        for flow in &mut flows {
            find_sink(flow, &datasets);
        }
        check_names(&datasets, &flows)?;
        let mut nodes = Vec::from_iter(datasets.into_iter().map(|dataset| Node { dataset, edges: Vec::new() }));
        let names: BTreeMap<Name, usize> = nodes.iter().map(|node| node.dataset.name.clone()).zip(0..).collect();
        for flow in flows {
            let node = names.get(&flow.target).map(|at| &mut nodes[*at]);
            let Some(node) = node.filter(|node| !node.is_view() || node.dataset.name == flow.name) else {
                let message = format!("The target {} is neither a table of this pipeline nor a topic.", flow.target);
                return Err(flow.context.error("TABLE_OR_VIEW_NOT_FOUND", "42P01", message));
            };
            let context = flow.context.clone();
            let mut edge = edge(flow, &node.dataset, &names, conf).map_err(|error| context.locate(error))?;
            if ends {
                edge.trigger = Trigger::AvailableNow;
            }
            node.edges.push(edge);
        }
        if let Some(Node { dataset, .. }) = nodes.iter().find(|node| node.edges.is_empty()) {
            let message = format!("The table {} has no query, and no flow writes to it.", dataset.name);
            return Err(dataset.context.error("PIPELINE_DATASET_WITHOUT_FLOW", "0A000", message));
        }
        if nodes.iter().all(|node| node.is_view() && node.dataset.name.database.is_none()) {
            let file = match &definitions.elements[..] {
                [PipelineElement::Sql { file, .. }] => file.as_str(),
                _ => "The pipeline",
            };
            let message = format!("{file} defines no table, flow or permanent view.");
            return Err(SparkError::analysis("RUN_EMPTY_PIPELINE", "42617", message));
        }

        nodes.iter().try_for_each(check_flows)?;
        let mut nodes = sorted(nodes)?;
        check_inputs(&mut nodes)?;
        Ok(Self { is_finite: is_finite(&nodes)?, nodes, live })
    }

    /// The datasets that a flow reads without STREAM, the materialized views that it reads, and all that feed them.
    pub fn static_inputs(&self) -> BTreeSet<&Name> {
        let views =
            BTreeSet::from_iter(self.nodes.iter().filter(|node| node.is_materialized()).map(|node| &node.dataset.name));
        let mut names = BTreeSet::new();
        for node in self.nodes.iter().rev() {
            let is_static = names.contains(&node.dataset.name);
            let inputs = node.edges.iter().flat_map(|edge| &edge.inputs);
            // A view without a stream counts only if a flow reads it.
            let is_flow = !node.is_view() || node.edges.iter().any(|edge| edge.flow.reads.has_stream);
            for (name, read) in inputs {
                if is_static || is_flow && (!read.is_streaming || views.contains(name)) {
                    names.insert(name);
                }
            }
        }
        names
    }

    /// The topics that its flows stream from.
    pub fn streamed_topics(&self) -> Vec<String> {
        let inputs = self.nodes.iter().flat_map(|node| &node.edges).flat_map(|edge| &edge.inputs);
        let streams = inputs.filter(|(name, read)| name.is_topic() && read.is_streaming);
        let streamed = BTreeSet::from_iter(streams.filter_map(|(_, read)| read.name.last()));
        let flows = self.nodes.iter().filter(|node| !node.is_view()).flat_map(|node| &node.edges);
        let used = BTreeSet::from_iter(flows.flat_map(|edge| &edge.topics));
        streamed.intersection(&used).map(|topic| (*topic).clone()).collect()
    }

    /// Whether it is a dataset, or a topic of dead letters.
    pub fn writes(&self, name: &Name) -> bool {
        self.nodes.iter().any(|node| node.dataset.name == *name || node.sends_letters_to(name))
    }
}

impl Node {
    pub fn is_view(&self) -> bool {
        matches!(self.dataset.kind, Kind::View(_))
    }

    pub fn is_materialized(&self) -> bool {
        matches!(self.dataset.kind, Kind::Table { is_materialized: true, .. })
    }

    pub fn is_private(&self) -> bool {
        self.dataset.property(PipelineTable::PRIVATE).and_then(|text| units::flag(text)) == Some(true)
    }

    pub fn is_resettable(&self) -> bool {
        !matches!(&self.dataset.kind, Kind::Table { create, .. } if forbids_refresh(&create.properties))
    }

    pub fn has_auto_cdc(&self) -> bool {
        self.edges.iter().any(|edge| edge.flow.auto_cdc().is_some())
    }

    fn sends_letters_to(&self, name: &Name) -> bool {
        name.is_topic()
            && self.dataset.property(dead_letters::TOPIC).is_some_and(|it| it.eq_ignore_ascii_case(&name.table))
    }

    fn inputs(&self) -> impl Iterator<Item = &Name> {
        self.edges.iter().flat_map(|edge| &edge.inputs).map(|(name, _)| name)
    }
}

/// A target that is no table may be a sink, which has no database.
fn find_sink(flow: &mut Flow, datasets: &[Dataset]) {
    let name = Name::temporary(&flow.target.table);
    let is_sink = datasets.iter().any(|dataset| dataset.name == name && matches!(dataset.kind, Kind::Sink { .. }));
    if is_sink && datasets.iter().all(|dataset| dataset.name != flow.target) {
        flow.target = name;
    }
}

fn check_flows(node: &Node) -> Result<(), SparkError> {
    let Dataset { name, kind, context, .. } = &node.dataset;
    if node.has_auto_cdc() && !matches!(kind, Kind::Table { .. }) {
        return Err(context.locate(SparkError::unsupported(format!("AUTO CDC into {name}, which is no table"))));
    }
    if matches!(kind, Kind::Table { .. })
        && let Some(edge) = node.edges.iter().find(|edge| endpoints(&edge.flow.context) != endpoints(context))
    {
        let what = format!("another endpoint of a store for a flow than for its table {name}; SET it before both");
        return Err(edge.flow.context.locate(SparkError::unsupported(what)));
    }
    let [_, second, ..] = &node.edges[..] else { return Ok(()) };
    let (class, what) = if node.is_materialized() {
        ("MATERIALIZED_VIEW_WITH_MULTIPLE_QUERIES", "a materialized view")
    } else if node.has_auto_cdc() {
        ("AUTOCDC_MULTIPLE_FLOWS_TO_TARGET", "the target of AUTO CDC")
    } else {
        return Ok(());
    };
    Err(second.flow.context.error(class, "42000", format!("{name} is {what}, and can have only one flow.")))
}

/// The settings that decide which store a path means.
fn endpoints(context: &Context) -> Vec<(&String, &String)> {
    let is_endpoint = |key: &str| andiron_store::is_store_setting(key) && andiron_store::is_endpoint_setting(key);
    context.settings.iter().filter(|(key, _)| is_endpoint(key)).collect()
}

/// The folder that a dataset can share with no other. The log of a sink of files has room for one query.
fn own_folder(kind: &Kind) -> Option<&String> {
    match kind {
        Kind::Table { create, .. } => create.location.as_ref(),
        Kind::Sink { format, .. } if format.eq_ignore_ascii_case(andiron_delta::NAME) => None,
        Kind::Sink { options, .. } => {
            options.iter().find(|(key, _)| key.eq_ignore_ascii_case(location::PATH.key)).map(|(_, path)| path)
        }
        Kind::View(_) | Kind::Topic => None,
    }
}

fn check_names(datasets: &[Dataset], flows: &[Flow]) -> Result<(), SparkError> {
    let duplicate = |kind: &str, name: &Name, first: &Context, second: &Context| {
        let message = format!("The name {name} is already defined at {}.", first.place);
        Err(second.error(&format!("PIPELINE_DUPLICATE_IDENTIFIERS.{kind}"), "42710", message))
    };
    let mut locations = BTreeMap::new();
    for (at, Dataset { name, kind, context, .. }) in datasets.iter().enumerate() {
        if let Some(first) = datasets[..at].iter().find(|first| first.name == *name) {
            return duplicate("OUTPUT", name, &first.context, context);
        }
        if let Some(location) = own_folder(kind)
            && let Some(first) = locations.insert(location.trim_end_matches('/'), name)
        {
            let message = format!("The datasets {first} and {name} have the same LOCATION or path.");
            return Err(context.error("PIPELINE_DUPLICATE_IDENTIFIERS.OUTPUT", "42710", message));
        }
    }
    for (at, Flow { name, target, context, .. }) in flows.iter().enumerate() {
        // The name of a checkpoint has no database.
        let is_same = |first: &&Flow| first.name == *name || first.target == *target && first.name.table == name.table;
        if let Some(first) = flows[..at].iter().find(is_same) {
            return duplicate("FLOW", name, &first.context, context);
        }
    }
    Ok(())
}

fn edge(mut flow: Flow, target: &Dataset, names: &BTreeMap<Name, usize>, conf: &Conf) -> Result<Edge, SparkError> {
    let input = |read: TableRead| {
        let view = Name::temporary(&read.name.concat());
        let is_view = read.name.len() == 1 && names.contains_key(&view);
        // A fourth part may name a metadata table of Iceberg.
        let table = read.name.get(..3).unwrap_or(&read.name);
        Ok((if is_view { view } else { flow.context.qualify(table)? }, read))
    };
    let inputs: Vec<_> =
        std::mem::take(&mut flow.reads.tables).into_iter().map(input).collect::<Result<_, SparkError>>()?;
    let topics = inputs.iter().filter(|(name, _)| name.is_topic()).filter_map(|(_, read)| read.name.last().cloned());

    let property = target.property(TRIGGER);
    let interval = property.or(flow.context.settings.get(TRIGGER)).cloned().or_else(|| conf.get(TRIGGER));
    let trigger = match interval.as_deref().map(|text| text.trim_matches(['\'', '"'])) {
        None => Trigger::Default,
        Some(text) if text.eq_ignore_ascii_case("availableNow") => Trigger::AvailableNow,
        Some(text) if andiron_streaming::trigger::Trigger::processing_time(text).is_ok() => {
            Trigger::ProcessingTime(text.to_owned())
        }
        Some(text) => {
            let message = format!("{TRIGGER} is an interval such as '10 seconds', or availableNow, but not '{text}'");
            return Err(SparkError::illegal_argument(message));
        }
    };
    // As in a mirror, since each batch of upserts looks into all files.
    let is_chosen = conf.value(DELTA_AUTO_COMPACT).is_some()
        || andiron_delta::AUTO_COMPACT_PROPERTIES.iter().any(|key| target.property(key).is_some());
    if flow.auto_cdc().is_some() && !is_chosen {
        flow.context.settings.entry(DELTA_AUTO_COMPACT.key.to_owned()).or_insert_with(|| true.to_string());
    }
    flow.expectations.extend_from_slice(&target.expectations);
    let upstream = inputs.iter().map(|(name, _)| name.clone()).collect();
    Ok(Edge { topics: topics.collect(), upstream, definitions_hash: 0, flow, inputs, trigger })
}

/// A reader of dead letters comes after their table, unless that table depends on it.
fn next_node(rest: &[Node], unsorted: &BTreeSet<Name>) -> Option<usize> {
    let is_ready = |node: &Node| node.inputs().all(|name| !unsorted.contains(name));
    let awaits_letters = |node: &Node| node.inputs().any(|name| rest.iter().any(|other| other.sends_letters_to(name)));
    rest.iter().position(|node| is_ready(node) && !awaits_letters(node)).or_else(|| rest.iter().position(is_ready))
}

/// Keeps the order of the file where the dependencies allow it.
fn sorted(mut rest: Vec<Node>) -> Result<Vec<Node>, SparkError> {
    let mut unsorted = BTreeSet::from_iter(rest.iter().map(|node| node.dataset.name.clone()));
    let mut sorted = Vec::new();
    while let Some(at) = next_node(&rest, &unsorted) {
        unsorted.remove(&rest[at].dataset.name);
        sorted.push(rest.remove(at));
    }

    // Each of the remaining nodes reads another of them, so a path through them ends in a cycle.
    let mut path = Vec::new();
    let mut next = rest.first();
    while let Some(node) = next {
        let name = node.dataset.name.to_string();
        if let Some(start) = path.iter().position(|earlier| *earlier == name) {
            let message = format!("The pipeline has a cycle: {} reads {name}.", path[start..].join(" reads "));
            return Err(node.dataset.context.error("PIPELINE_GRAPH_NOT_TOPOLOGICALLY_SORTED", "0A000", message));
        }
        path.push(name);
        next = node.inputs().find_map(|input| rest.iter().find(|other| other.dataset.name == *input));
    }
    Ok(sorted)
}

/// Checks that streams and other rows are where each belongs, and gives flows the inputs of the views that they read.
fn check_inputs(nodes: &mut [Node]) -> Result<(), SparkError> {
    let mut views = BTreeMap::<Name, &Edge>::new();
    for Node { dataset, edges } in nodes {
        let is_view = matches!(dataset.kind, Kind::View(_));
        for edge in edges {
            let flow = &edge.flow;
            let mut hasher = DefaultHasher::new();
            for (name, read) in &edge.inputs {
                let view = views.get(name);
                if let Some(view) = view {
                    edge.topics.extend(view.topics.iter().cloned());
                    edge.upstream.extend(view.upstream.iter().cloned());
                    (view.definitions_hash, view.flow.query.semantic_hash(), &view.flow.context.settings)
                        .hash(&mut hasher);
                }
                check_read(name, read, view.map(|view| view.flow.reads.has_stream))
                    .map_err(|error| flow.context.locate(error))?;
                if is_view && dataset.name.database.is_some() && name.database.is_none() {
                    let message = format!("The permanent view {} cannot read the temporary view {name}.", flow.name);
                    return Err(flow.context.error("INVALID_TEMP_OBJ_REFERENCE", "42K0F", message));
                }
            }
            let temporary_inputs = edge.upstream.iter().filter(|name| name.database.is_none());
            for view in temporary_inputs.filter_map(|name| views.get(name)) {
                check_same_settings(&view.flow, flow)?;
            }
            if let Kind::Table { create, .. } = &dataset.kind {
                create.schema.as_ref().map(andiron_plan::types::to_ddl).hash(&mut hasher);
            }
            edge.definitions_hash = hasher.finish();
            check_query_type(dataset, flow)?;
            if is_view {
                views.insert(dataset.name.clone(), edge);
            }
        }
    }
    Ok(())
}

/// A temporary view is a part of its reader's query, which runs with one value of each of Spark's settings.
fn check_same_settings(view: &Flow, reader: &Flow) -> Result<(), SparkError> {
    for (key, value) in &view.context.settings {
        let differs = reader.context.settings.get(key).is_some_and(|other| other != value);
        if differs && Definition::find(key).is_some() {
            let message = format!("{} and its view {} have different values of {key}.", reader.name, view.name);
            return Err(reader.context.error("DUPLICATE_FLOW_SQL_CONF", "42710", message));
        }
    }
    Ok(())
}

fn check_query_type(dataset: &Dataset, flow: &Flow) -> Result<(), SparkError> {
    let (needs_stream, class, message) = match dataset.kind {
        Kind::View(_) if dataset.name.database.is_none() => return Ok(()),
        Kind::View(_) => (false, "STREAMING_RELATION_FOR_PERSISTED_VIEW", "a stream, which only a TEMPORARY VIEW can"),
        Kind::Table { is_materialized: true, .. } => {
            (false, "STREAMING_RELATION_FOR_MATERIALIZED_VIEW", "a stream, which a materialized view cannot")
        }
        _ if flow.mode == FlowMode::Once => (false, "STREAMING_RELATION_FOR_ONCE_FLOW", "a stream, but runs once"),
        _ => (true, "BATCH_RELATION_FOR_STREAMING_TABLE", "no stream; write FROM STREAM before its input"),
    };
    if flow.reads.has_stream == needs_stream {
        return Ok(());
    }
    let message = format!("The query of {} reads {message}.", flow.name);
    Err(flow.context.error(&format!("INVALID_FLOW_QUERY_TYPE.{class}"), "42000", message))
}

/// `is_streaming_view` is None unless the name is that of one of the pipeline's views.
fn check_read(name: &Name, read: &TableRead, is_streaming_view: Option<bool>) -> Result<(), SparkError> {
    let (class, message) = match (is_streaming_view, read.is_streaming) {
        (Some(true), false) => ("INCOMPATIBLE_STREAMING_VIEW_READ", "is a stream, and must be read with STREAM"),
        (Some(false), true) => ("INCOMPATIBLE_BATCH_VIEW_READ", "is no stream, and must be read without STREAM"),
        (Some(_), _) if !read.options.is_empty() => {
            return Err(SparkError::unsupported(format!("options for the view {name}")));
        }
        _ => return Ok(()),
    };
    Err(SparkError::analysis(class, "42000", format!("The view {name} {message}.")))
}

fn is_finite(nodes: &[Node]) -> Result<bool, SparkError> {
    let edges = || nodes.iter().filter(|node| !node.is_view()).flat_map(|node| &node.edges);
    let is_finite = edges().any(|edge| edge.trigger == Trigger::AvailableNow);
    match edges().find(|edge| is_finite && edge.trigger != Trigger::AvailableNow) {
        Some(edge) => Err(edge.flow.context.locate(SparkError::unsupported("availableNow for only some of the flows"))),
        None => Ok(is_finite),
    }
}
