//! The graph of topics, queries, jobs, tables and groups.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashSet};

use andiron_client::OffsetSpec;
use andiron_jobs::api::{JobStatus, State};
use serde::Serialize;

use super::NoParameters;
use super::jobs::{JobQuery, queries_of};
use crate::Exact;
use crate::call::Call;
use crate::host::{Dataset, Expectation, Kind, Query};
use crate::inventory::{self, Group, PerPartition};
use crate::reply::{Outcome, object};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Node<'a> {
    id: String,
    kind: Kind,
    name: Cow<'a, str>,
    state: Option<&'a str>,
    run_id: Option<&'a str>,
    job: Option<&'a str>,
    records_per_second: Option<f64>,
    expectations: &'a [Expectation],
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Edge {
    from: String,
    to: String,
    kind: &'static str,
    records_per_second: Option<f64>,
    lag: Option<Exact>,
}

#[derive(Default)]
struct Graph<'a> {
    nodes: BTreeMap<String, Node<'a>>,
    edges: Vec<Edge>,
}

fn node_id(kind: Kind, key: &str) -> String {
    format!("{kind:?}:{key}")
}

impl<'a> Graph<'a> {
    /// Finds or adds the node that `key` identifies among those of its kind.
    fn node(&mut self, kind: Kind, key: &str, name: &'a str) -> &mut Node<'a> {
        let id = node_id(kind, key);
        self.nodes.entry(id.clone()).or_insert(Node {
            id,
            kind,
            name: name.into(),
            state: None,
            run_id: None,
            job: None,
            records_per_second: None,
            expectations: &[],
        })
    }

    fn topic(&mut self, name: &'a str) -> &mut Node<'a> {
        self.node(Kind::Topic, name, name)
    }

    /// Queries share topics and tables, but not a sink such as `foreachBatch`.
    fn dataset(&mut self, query: &str, Dataset { kind, name, .. }: &'a Dataset) -> String {
        let owner = if *kind == Kind::Other { query } else { "" };
        self.node(*kind, &format!("{owner}{name}"), name).id.clone()
    }

    fn add_query(&mut self, query: &'a Query, ends: &PerPartition) {
        let node = self.node(Kind::Query, &query.id, query.name.as_ref().unwrap_or(&query.id));
        (node.state, node.run_id, node.records_per_second) =
            (Some(query.state), Some(&*query.run_id), input_rate(query));
        node.expectations = &query.expectations;
        let id = node.id.clone();
        self.connect_run(&id, query, ends);
    }

    /// A job has a node for each of its queries, so that the tables between them are drawn in their order.
    fn add_job(&mut self, job: &'a JobStatus, queries: &'a [JobQuery<'a>], ends: &PerPartition) {
        if queries.is_empty() {
            self.job(job, 0);
        }
        for (index, query) in queries.iter().enumerate() {
            let node = self.job(job, index);
            if queries.len() > 1 {
                node.name = format!("{}: {}", job.name, query.name.or(query.id.get(..8)).unwrap_or(query.id)).into();
            }
            (node.run_id, node.records_per_second) = (query.run_id, query.run.and_then(input_rate));
            node.expectations = query.run.map_or(&[], |run| &run.expectations);
            let id = node.id.clone();
            match query.run.filter(|run| run.state == "running") {
                Some(run) => self.connect_run(&id, run, ends),
                None => {
                    // The stored offsets of a running job are some seconds old.
                    let ends = (job.state != State::Running).then_some(ends);
                    self.connect(&id, &query.sources, &query.sinks, ends, false);
                    self.connect_dead_letters(&id, query.dead_letter_topics());
                }
            }
        }
    }

    fn job(&mut self, job: &'a JobStatus, index: usize) -> &mut Node<'a> {
        let node = self.node(Kind::Job, &format!("{}:{index}", job.name), &job.name);
        (node.state, node.job) = (Some(job.state.name()), Some(&*job.name));
        node
    }

    fn connect_run(&mut self, id: &str, run: &'a Query, ends: &PerPartition) {
        self.connect(id, &run.sources, &run.sinks, Some(ends), run.state == "running");
        self.connect_dead_letters(id, &run.dead_letter_topics);
    }

    fn connect(
        &mut self,
        id: &str,
        sources: &'a [Dataset],
        sinks: &'a [Dataset],
        ends: Option<&PerPartition>,
        is_live: bool,
    ) {
        for source in sources {
            let (from, records_per_second) = (self.dataset(id, source), source.rows_per_second.filter(|_| is_live));
            let lag = ends.and_then(|ends| inventory::lag(&source.offsets, ends)).map(Exact);
            self.edges.push(Edge { from, to: id.to_owned(), kind: "read", records_per_second, lag });
        }
        for sink in sinks {
            let (to, records_per_second) = (self.dataset(id, sink), sink.rows_per_second.filter(|_| is_live));
            self.edges.push(Edge { from: id.to_owned(), to, kind: "write", records_per_second, lag: None });
        }
    }

    fn connect_dead_letters(&mut self, id: &str, topics: &'a [String]) {
        for topic in topics {
            let (from, to) = (id.to_owned(), self.topic(topic).id.clone());
            self.edges.push(Edge { from, to, kind: "dead-letters", records_per_second: None, lag: None });
        }
    }

    fn add_group(&mut self, group: &'a Group, dead_letter_topic: Option<&'a String>, ends: &PerPartition) {
        for (topic, committed) in group.topics() {
            let node = self.node(Kind::Group, &group.listing.group, &group.listing.group);
            node.state = Some(&group.listing.state);
            let (to, from) = (node.id.clone(), self.topic(topic).id.clone());
            let lag = group.lag(committed, ends).map(Exact);
            self.edges.push(Edge { from, to, kind: "read", records_per_second: None, lag });
        }
        let id = node_id(Kind::Group, &group.listing.group);
        if let Some(topic) = dead_letter_topic.filter(|_| self.nodes.contains_key(&id)) {
            self.connect_dead_letters(&id, std::slice::from_ref(topic));
        }
    }
}

fn input_rate(query: &Query) -> Option<f64> {
    query.last.as_ref()?.input_rows_per_second.filter(|_| query.state == "running")
}

fn topic_names<'a>(
    sources: &'a [Dataset],
    sinks: &'a [Dataset],
    letters: &'a [String],
) -> impl Iterator<Item = &'a str> {
    let topics = sources.iter().chain(sinks).filter(|dataset| dataset.kind == Kind::Topic);
    topics.map(|topic| &topic.name).chain(letters).map(String::as_str)
}

pub(super) async fn draw(call: &Call<'_>, _: NoParameters) -> Outcome {
    let (runs, jobs, groups) = tokio::join!(call.visible_queries(), call.jobs(), inventory::groups(call, None));
    let (groups, node) = (groups?, call.console.broker.status()?.node_id);
    let jobs_error = jobs.as_ref().err().filter(|_| call.require_jobs().is_ok()).map(|error| &error.message);
    // Without the list of jobs, their queries on this node are drawn like any other.
    let queries: Vec<_> = runs.iter().filter(|query| query.job.is_none() || jobs.is_err()).collect();
    let jobs: Vec<_> = jobs.iter().flatten().map(|job| (job, queries_of(job, &runs, node))).collect();

    let mut names: HashSet<&str> = groups.iter().flat_map(|group| group.topics().into_keys()).collect();
    let dead_letters = inventory::dead_letter_topics(call, groups.iter().map(|group| &group.listing)).await?;
    names.extend(dead_letters.values().map(String::as_str));
    for query in &runs {
        names.extend(topic_names(&query.sources, &query.sinks, &query.dead_letter_topics));
    }
    for query in jobs.iter().flat_map(|(_, queries)| queries) {
        names.extend(topic_names(&query.sources, &query.sinks, &[]));
    }
    let topics = inventory::topics_among(call, names).await?;
    let ends = inventory::offsets(call, &topics, OffsetSpec::Latest).await;

    let mut graph = Graph::default();
    queries.iter().for_each(|query| graph.add_query(query, &ends));
    jobs.iter().for_each(|(job, queries)| graph.add_job(job, queries, &ends));
    groups.iter().for_each(|group| graph.add_group(group, dead_letters.get(&group.listing.group), &ends));
    for topic in &topics {
        if let Some(node) = graph.nodes.get_mut(&node_id(Kind::Topic, &topic.name)) {
            node.records_per_second = inventory::records_per_second(call, topic, &ends);
        }
    }
    object! {"nodes": graph.nodes.values().collect::<Vec<_>>(), "edges": graph.edges, "jobsError": jobs_error}
}
