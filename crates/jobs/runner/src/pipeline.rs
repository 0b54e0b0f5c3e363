//! Spark's Declarative Pipelines, run once or continuously. Each flow is a streaming query into a table, a topic or a sink, also
//! that of a materialized view.

mod analysis;
mod auto_cdc;
mod client;
mod dead_letters;
mod definitions;
mod expectations;
mod flow;
mod graph;
mod history;
mod live;
mod reads;
mod record;
mod statements;
mod table;
mod topic;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use andiron_connector_api::connector::Pending;
use andiron_engine::Session;
use andiron_engine::query::StreamingQuery;
use andiron_plan::spec::{DataflowGraph, PipelineElement};
use andiron_values::SparkError;
use andiron_values::conf::{Conf, SparkVersion};
use andiron_values::limits::{EMPTY_TOPIC_POLL_MS_MAX, EMPTY_TOPIC_POLL_MS_MIN};
use tokio::sync::mpsc;

use self::analysis::Analyser;
pub use self::client::ClientPipelines;
use self::definitions::Name;
use self::flow::Prepared;
use self::graph::Graph;
use crate::limits::STARTING_CHECK;

/// Checks what the text alone shows, and returns whether its flows end. `file` names it in errors.
pub fn check(file: &str, text: &str, conf: &Conf) -> Result<bool, SparkError> {
    graph_of(file, text, &conf.clone()).map(|graph| graph.is_finite)
}

/// Gives `conf` the defaults of Spark 4.1.
fn graph_of(file: &str, text: &str, conf: &Conf) -> Result<Graph, SparkError> {
    conf.set_version(SparkVersion::V4_1);
    let elements = vec![PipelineElement::Sql { file: file.to_owned(), text: text.to_owned() }];
    Graph::new(&DataflowGraph { elements, ..DataflowGraph::default() }, conf, false)
}

/// Creates the tables and starts the flows as queries of the session. The caller stops them, also after an error.
pub fn start<'a>(session: &'a Arc<Session>, job: &'a str, file: &'a str, text: &'a str) -> Pending<'a, Pipeline> {
    Box::pin(async move {
        let graph = graph_of(file, text, session.conf())?;
        let mut pipeline = Pipeline::new(session, graph, Analyser::new(session, job), None);
        pipeline.prepare().await?;
        pipeline.start_ready().await?;
        Ok(pipeline)
    })
}

/// A pipeline that may have flows left to start.
pub struct Pipeline {
    session: Arc<Session>,
    graph: Graph,
    analyser: Analyser,
    ready: VecDeque<Prepared>,
    /// The query for which the next flow waits.
    last: Option<Arc<StreamingQuery>>,
    /// Each with its target.
    started: Vec<(Name, Arc<StreamingQuery>)>,
    /// Takes the lines for the client that has started the pipeline.
    events: Option<mpsc::Sender<String>>,
}

impl Pipeline {
    fn new(session: &Arc<Session>, graph: Graph, analyser: Analyser, events: Option<mpsc::Sender<String>>) -> Self {
        session.catalog().live.write().clone_from(&graph.live);
        let session = Arc::clone(session);
        Self { session, graph, analyser, ready: VecDeque::new(), last: None, started: Vec::new(), events }
    }

    async fn report(&self, line: String) {
        if let Some(events) = &self.events {
            let _ = events.send(line).await;
        }
    }

    async fn print(&self, line: String) {
        match self.session.conf().job() {
            Some(job) => job.print(&line),
            None => self.report(line).await,
        }
    }

    /// Whether its flows run one after another, and end.
    pub(crate) fn is_finite(&self) -> bool {
        self.graph.is_finite
    }

    /// Starts the flows of empty topics once these have a record. With `availableNow`, it starts each flow when the one
    /// before it has ended, and returns early if that has failed.
    pub fn start_rest(mut self) -> Pending<'static, ()> {
        Box::pin(async move {
            loop {
                if !self.wait_for_last().await {
                    return Ok(());
                }
                if self.ready.is_empty() {
                    if !self.analyser.has_postponed && !self.wait_for_record().await? {
                        return Ok(());
                    }
                    self.prepare().await?;
                }
                self.start_ready().await?;
            }
        })
    }

    /// Starts the flows that wait only for other flows. Returns early if one of those has failed.
    pub(crate) fn start_waiting(&mut self) -> Pending<'_, ()> {
        Box::pin(async move {
            while !self.ready.is_empty() && self.wait_for_last().await {
                self.start_ready().await?;
            }
            Ok(())
        })
    }

    /// Waits for its end with `availableNow`, and otherwise for its first trigger. Returns false if it has failed.
    async fn wait_for_last(&mut self) -> bool {
        let Some(query) = self.last.clone() else { return true };
        if self.graph.is_finite {
            query.wait_ended().await;
        }
        while query.is_active() && query.last_batch().is_none() {
            tokio::time::sleep(STARTING_CHECK).await;
        }
        if query.exception().is_some() {
            return false;
        }
        self.last = None;
        if self.graph.is_finite {
            for ((dataset, name), rows) in query.violations() {
                self.print(format!("Rows of {dataset} that violate the expectation {name}: {rows}")).await;
            }
            self.report(format!("Flow {} has COMPLETED.", query.name().unwrap_or_default())).await;
        }
        true
    }

    async fn prepare(&mut self) -> Result<(), SparkError> {
        let flows: Pending<'_, _> = Box::pin(self.analyser.prepare(&self.session, &self.graph));
        self.ready = flows.await?.into();
        if let Some(job) = self.session.job().filter(|_| !self.analyser.is_dry) {
            job.await_topics(self.graph.streamed_topics());
        }
        let topics = BTreeSet::from_iter(self.analyser.awaited.iter().filter_map(|(_, read)| read.name.last()));
        for topic in topics {
            let line = format!("{topic} has no records yet; the flows that read it wait for its columns");
            self.print(line).await;
        }
        Ok(())
    }

    async fn start_ready(&mut self) -> Result<(), SparkError> {
        let static_inputs = self.graph.static_inputs();
        while let Some(flow) = self.ready.pop_front() {
            self.analyser.enter(&self.session, &flow.context);
            let query = flow.start(&self.session, &self.started).await.map_err(|error| flow.context.locate(error))?;
            self.started.push((flow.target.clone(), Arc::clone(&query)));
            self.report(format!("Flow {} is RUNNING.", flow.start.query_name)).await;
            // A join with a table that is still empty would lose its rows for good, and a watermark those of a late backfill.
            if self.graph.is_finite || static_inputs.contains(&flow.target) || flow.runs_once() {
                self.last = Some(query);
                break;
            }
        }
        Ok(())
    }

    /// Whether an awaited topic has got a record. A pipeline that ends looks only once.
    async fn wait_for_record(&mut self) -> Result<bool, SparkError> {
        let awaited = self.analyser.awaited.clone();
        let since = Instant::now();
        loop {
            for (context, read) in &awaited {
                let has_types = self.analyser.sample(&self.session, &self.graph, context, read).await;
                if has_types.map_err(|error| context.locate(error))? {
                    return Ok(true);
                }
            }
            if awaited.is_empty() || self.graph.is_finite {
                return Ok(false);
            }
            let [shortest, longest] = [EMPTY_TOPIC_POLL_MS_MIN, EMPTY_TOPIC_POLL_MS_MAX].map(Duration::from_millis);
            tokio::time::sleep((since.elapsed() / 10).clamp(shortest, longest)).await;
        }
    }
}
