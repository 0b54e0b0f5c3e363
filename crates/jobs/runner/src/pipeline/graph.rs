//! The datasets of a pipeline in the order of their dependencies, and the checks of Spark's `GraphValidations` that the
//! text decides.

use std::collections::{BTreeMap, BTreeSet};

use andiron_plan::spec::{TableRead, Trigger};
use andiron_values::conf::Conf;
use andiron_values::{Options, SparkError};

use super::statements::{self, Context, Dataset, Flow, Kind, Name};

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
    pub trigger: Trigger,
}

pub(super) struct Graph {
    /// Each comes after those that it reads.
    pub nodes: Vec<Node>,
    /// Whether the flows end once they have read what there is.
    pub is_finite: bool,
}

impl Graph {
    pub fn new(file: &str, text: &str, conf: &Conf) -> Result<Self, SparkError> {
        let (datasets, flows) = statements::read(file, text, conf)?;
        check_names(&datasets, &flows)?;
        let mut nodes = Vec::from_iter(datasets.into_iter().map(|dataset| Node { dataset, edges: Vec::new() }));
        let names: BTreeMap<Name, usize> = nodes.iter().map(|node| node.dataset.name.clone()).zip(0..).collect();
        for flow in flows {
            let node = names.get(&flow.target).map(|at| &mut nodes[*at]);
            let Some(node) = node.filter(|node| !node.is_view() || node.dataset.name == flow.name) else {
                let message =
                    format!("The target {} is neither a streaming table of this file nor a topic.", flow.target);
                return Err(flow.context.error("TABLE_OR_VIEW_NOT_FOUND", "42P01", message));
            };
            let context = flow.context.clone();
            node.edges.push(edge(flow, &node.dataset, &names, conf).map_err(|error| context.locate(error))?);
        }
        if let Some(Node { dataset, .. }) = nodes.iter().find(|node| node.edges.is_empty()) {
            let message = format!("The table {} has no query, and no flow writes to it.", dataset.name);
            return Err(dataset.context.error("PIPELINE_DATASET_WITHOUT_FLOW", "0A000", message));
        }
        if nodes.iter().all(|node| node.dataset.name.database.is_none()) {
            let message = format!("{file} defines no streaming table, flow or permanent view.");
            return Err(SparkError::analysis("RUN_EMPTY_PIPELINE", "42617", message));
        }

        let mut nodes = sorted(nodes)?;
        check_inputs(&mut nodes)?;
        Ok(Self { is_finite: is_finite(&nodes)?, nodes })
    }

    /// The datasets that a flow reads without STREAM, and all that feed them.
    pub fn static_inputs(&self) -> BTreeSet<&Name> {
        let mut names = BTreeSet::new();
        for node in self.nodes.iter().rev() {
            let is_static = names.contains(&node.dataset.name);
            let inputs = || node.edges.iter().flat_map(|edge| &edge.inputs);
            // A view without a stream counts only if a flow reads it.
            let is_flow = inputs().any(|(_, read)| read.is_streaming);
            for (name, read) in inputs() {
                if is_static || is_flow && !read.is_streaming {
                    names.insert(name);
                }
            }
        }
        names
    }

    pub fn defines(&self, name: &Name) -> bool {
        self.nodes.iter().any(|node| node.dataset.name == *name)
    }
}

impl Node {
    pub fn is_view(&self) -> bool {
        matches!(self.dataset.kind, Kind::View(_))
    }

    fn inputs(&self) -> impl Iterator<Item = &Name> {
        self.edges.iter().flat_map(|edge| &edge.inputs).map(|(name, _)| name)
    }
}

fn check_names(datasets: &[Dataset], flows: &[Flow]) -> Result<(), SparkError> {
    let duplicate = |kind: &str, name: &Name, first: &Context, second: &Context| {
        let message = format!("The name {name} is already defined at {}.", first.place);
        Err(second.error(&format!("PIPELINE_DUPLICATE_IDENTIFIERS.{kind}"), "42710", message))
    };
    let mut locations = BTreeMap::new();
    for (at, Dataset { name, kind, context }) in datasets.iter().enumerate() {
        if let Some(first) = datasets[..at].iter().find(|first| first.name == *name) {
            return duplicate("OUTPUT", name, &first.context, context);
        }
        if let Kind::Table(create) = kind
            && let Some(location) = &create.location
            && let Some(first) = locations.insert(location.trim_end_matches('/'), name)
        {
            let message = format!("The tables {first} and {name} have the same LOCATION.");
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
        let view = Name { database: None, table: read.name.concat().to_lowercase() };
        let is_view = read.name.len() == 1 && names.contains_key(&view);
        Ok((if is_view { view } else { flow.context.qualify(&read.name)? }, read))
    };
    let inputs: Vec<_> = std::mem::take(&mut flow.reads).into_iter().map(input).collect::<Result<_, SparkError>>()?;
    let topics = inputs.iter().filter(|(name, _)| name.is_topic()).filter_map(|(_, read)| read.name.last().cloned());

    let property = match &target.kind {
        Kind::Table(create) => create.properties.iter().find(|(key, _)| key == TRIGGER).map(|(_, value)| value),
        _ => None,
    };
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
    Ok(Edge { topics: topics.collect(), flow, inputs, trigger })
}

/// Keeps the order of the file where the dependencies allow it.
fn sorted(mut rest: Vec<Node>) -> Result<Vec<Node>, SparkError> {
    let mut unsorted = BTreeSet::from_iter(rest.iter().map(|node| node.dataset.name.clone()));
    let mut sorted = Vec::new();
    while let Some(at) = rest.iter().position(|node| node.inputs().all(|name| !unsorted.contains(name))) {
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

/// Checks that streams and other rows are where each belongs, and gives flows the topics of the views that they read.
fn check_inputs(nodes: &mut [Node]) -> Result<(), SparkError> {
    let mut views = BTreeMap::<Name, (bool, BTreeSet<String>)>::new();
    let mut tables = BTreeSet::new();
    for Node { dataset, edges } in nodes {
        let is_permanent_view = matches!(dataset.kind, Kind::View(_)) && dataset.name.database.is_some();
        for Edge { flow, inputs, topics, .. } in edges {
            for (name, read) in &*inputs {
                let view = views.get(name);
                topics.extend(view.iter().flat_map(|(_, topics)| topics.clone()));
                check_read(name, read, view.map(|(is_stream, _)| *is_stream), tables.contains(name))
                    .map_err(|error| flow.context.locate(error))?;
                if is_permanent_view && name.database.is_none() {
                    let message = format!("The permanent view {} cannot read the temporary view {name}.", flow.name);
                    return Err(flow.context.error("INVALID_TEMP_OBJ_REFERENCE", "42K0F", message));
                }
            }

            let is_stream = inputs.iter().any(|(_, read)| read.is_streaming);
            let (class, message) = match dataset.kind {
                Kind::View(_) if is_permanent_view && is_stream => {
                    ("STREAMING_RELATION_FOR_PERSISTED_VIEW", "reads a stream, which only a TEMPORARY VIEW can")
                }
                Kind::View(_) => {
                    views.insert(dataset.name.clone(), (is_stream, topics.clone()));
                    continue;
                }
                _ if is_stream => continue,
                _ => ("BATCH_RELATION_FOR_STREAMING_TABLE", "reads no stream; write FROM STREAM before its input"),
            };
            let message = format!("The query of {} {message}.", flow.name);
            return Err(flow.context.error(&format!("INVALID_FLOW_QUERY_TYPE.{class}"), "42000", message));
        }
        if matches!(dataset.kind, Kind::Table(_)) {
            tables.insert(dataset.name.clone());
        }
    }
    Ok(())
}

/// `is_streaming_view` is None unless the name is that of one of the pipeline's views.
fn check_read(
    name: &Name,
    read: &TableRead,
    is_streaming_view: Option<bool>,
    is_own_table: bool,
) -> Result<(), SparkError> {
    let options = Options::new(read.options.iter().cloned());
    if is_own_table && ["readChangeFeed", "readChangeData"].iter().any(|key| options.get(key).is_some()) {
        return Err(SparkError::unsupported("the change data feed of a table of the same pipeline"));
    }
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
