//! The graph of topics, queries, tables and consumer groups.

use std::collections::{BTreeMap, HashSet};

use andiron_client::OffsetSpec;
use serde::Serialize;

use super::NoParameters;
use crate::Exact;
use crate::call::Call;
use crate::host::{Dataset, Kind, Query};
use crate::inventory::{self, Group, PerPartition};
use crate::reply::{Outcome, object};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Node<'a> {
    id: String,
    kind: Kind,
    name: &'a str,
    state: Option<&'a str>,
    run_id: Option<&'a str>,
    records_per_second: Option<f64>,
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

impl<'a> Graph<'a> {
    /// Finds or adds the node that `key` identifies among those of its kind.
    fn node(&mut self, kind: Kind, key: &str, name: &'a str) -> &mut Node<'a> {
        let id = format!("{kind:?}:{key}");
        self.nodes.entry(id.clone()).or_insert(Node {
            id,
            kind,
            name,
            state: None,
            run_id: None,
            records_per_second: None,
        })
    }

    fn topic(&mut self, name: &'a str) -> &mut Node<'a> {
        self.node(Kind::Topic, name, name)
    }

    /// Queries share topics and tables, but not a sink such as `foreachBatch`.
    fn dataset(&mut self, query: &Query, Dataset { kind, name, .. }: &'a Dataset) -> String {
        let owner = if *kind == Kind::Other { &query.id } else { "" };
        self.node(*kind, &format!("{owner}{name}"), name).id.clone()
    }

    fn add_query(&mut self, query: &'a Query, ends: &PerPartition) {
        let live = |rate: Option<f64>| rate.filter(|_| query.state == "running");
        let node = self.node(Kind::Query, &query.id, query.name.as_ref().unwrap_or(&query.id));
        (node.state, node.run_id) = (Some(query.state), Some(query.run_id.as_str()));
        node.records_per_second = live(query.last.as_ref().and_then(|batch| batch.input_rows_per_second));
        let id = node.id.clone();

        for source in &query.sources {
            let (from, records_per_second) = (self.dataset(query, source), live(source.rows_per_second));
            let lag = inventory::lag(&source.offsets, ends).map(Exact);
            self.edges.push(Edge { from, to: id.clone(), kind: "read", records_per_second, lag });
        }
        for sink in &query.sinks {
            let (to, records_per_second) = (self.dataset(query, sink), live(sink.rows_per_second));
            self.edges.push(Edge { from: id.clone(), to, kind: "write", records_per_second, lag: None });
        }
        for topic in &query.dead_letter_topics {
            let to = self.topic(topic).id.clone();
            self.edges.push(Edge { from: id.clone(), to, kind: "dead-letters", records_per_second: None, lag: None });
        }
    }

    fn add_group(&mut self, group: &'a Group, ends: &PerPartition) {
        for (topic, committed) in group.topics() {
            let node = self.node(Kind::Group, &group.listing.group, &group.listing.group);
            node.state = Some(&group.listing.state);
            let (to, from) = (node.id.clone(), self.topic(topic).id.clone());
            let lag = inventory::lag(committed, ends).map(Exact);
            self.edges.push(Edge { from, to, kind: "read", records_per_second: None, lag });
        }
    }
}

pub(super) async fn draw(call: &Call<'_>, _: NoParameters) -> Outcome {
    let (queries, groups) = tokio::join!(call.visible_queries(), inventory::groups(call, None));
    let groups = groups?;
    let mut names: HashSet<&str> = groups.iter().flat_map(|group| group.topics().into_keys()).collect();
    for query in &queries {
        let topics = query.sources.iter().chain(&query.sinks).filter(|dataset| dataset.kind == Kind::Topic);
        names.extend(topics.map(|topic| &topic.name).chain(&query.dead_letter_topics).map(String::as_str));
    }
    let topics = inventory::topics_among(call, names).await?;
    let ends = inventory::offsets(call, &topics, OffsetSpec::Latest).await;

    let mut graph = Graph::default();
    for topic in &topics {
        graph.topic(&topic.name).records_per_second = inventory::records_per_second(call, topic, &ends);
    }
    queries.iter().for_each(|query| graph.add_query(query, &ends));
    groups.iter().for_each(|group| graph.add_group(group, &ends));
    object! {"nodes": graph.nodes.values().collect::<Vec<_>>(), "edges": graph.edges}
}
