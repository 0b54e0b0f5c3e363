//! Runs a pipeline that a client has defined through Spark Connect, as `spark-pipelines` does.

use std::collections::BTreeSet;
use std::sync::Arc;

use andiron_catalog::Catalog;
use andiron_connector_api::connector::Pending;
use andiron_engine::query::StreamingQuery;
use andiron_engine::{PipelineRunner, Session};
use andiron_jobs::api::job_of_user;
use andiron_plan::spec::{DataflowGraph, NameParts, PipelineRun};
use andiron_values::conf::Settings;
use andiron_values::{Exception, SparkError, units};
use tokio::sync::mpsc;

use super::analysis::{Analyser, set_settings};
use super::definitions::{Context, Name};
use super::graph::{Edge, Graph};
use super::{Pipeline, history};
use crate::limits::FAILED_FLOW_CHECK;
use crate::rewind::RESET_ALLOWED;

/// The setting that keeps the flows running. Without it they end, as in Spark.
const CONTINUOUS: &str = "pipelines.continuous";

#[derive(Debug)]
pub struct ClientPipelines;

impl PipelineRunner for ClientPipelines {
    fn run<'a>(
        &'a self,
        session: &'a Arc<Session>,
        definitions: &'a DataflowGraph,
        run: &'a PipelineRun,
        events: mpsc::Sender<String>,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            check_storage(&run.storage)?;
            let given = definitions.settings.iter().find(|(key, _)| key == CONTINUOUS).map(|(_, value)| value.clone());
            let is_continuous = given.or_else(|| session.conf().get(CONTINUOUS)).and_then(|text| units::flag(&text));
            let graph = Graph::new(definitions, session.conf(), is_continuous != Some(true))?;

            let scope = RunScope::new(session, &graph);
            session.conf().insert(history::STORAGE, &run.storage);
            let mut analyser = Analyser::new(session, job_of_user(session.user()).unwrap_or(&run.storage));
            analyser.is_dry = run.is_dry;
            select(&mut analyser, &graph, &Context::of(definitions), run)?;
            let mut pipeline = Pipeline::new(session, graph, analyser, Some(events.clone()));
            pipeline.prepare().await?;
            if !run.is_dry {
                scope.run_flows(pipeline).await?;
            }
            let _ = events.send("Run is COMPLETED.".to_owned()).await;
            Ok(())
        })
    }
}

fn check_storage(storage: &str) -> Result<(), SparkError> {
    if storage.split_once(":/").is_some_and(|(scheme, _)| !scheme.is_empty() && !scheme.contains('/')) {
        return Ok(());
    }
    let message =
        format!("The storage of a pipeline is a URL such as file:///data or s3a://bucket/data, unlike `{storage}`.");
    Err(SparkError::new(Exception::Spark, "PIPELINE_STORAGE_ROOT_INVALID", "42K03", message))
}

/// Tells the analyser which targets start over, and which are left as they are.
fn select(analyser: &mut Analyser, graph: &Graph, context: &Context, run: &PipelineRun) -> Result<(), SparkError> {
    let defined = |written: &NameParts| {
        let name = context.qualify(written)?;
        let mut targets = graph.nodes.iter().filter(|node| !node.is_view()).map(|node| &node.dataset.name);
        let of_sink = Name::temporary(&written.join("."));
        let found = targets.clone().find(|own| **own == name).or_else(|| targets.find(|own| **own == of_sink));
        found.cloned().ok_or_else(|| SparkError::illegal_argument(format!("the pipeline has no table {name}")))
    };
    let refreshed = run.refresh.iter().map(defined).collect::<Result<BTreeSet<Name>, SparkError>>()?;
    let reset = run.full_refresh.iter().map(defined).collect::<Result<BTreeSet<Name>, SparkError>>()?;
    let has_selection = !refreshed.is_empty() || !reset.is_empty();
    if run.full_refresh_all && has_selection || !refreshed.is_disjoint(&reset) {
        return Err(SparkError::illegal_argument("Datasets specified for refresh and full refresh cannot overlap"));
    }

    for node in graph.nodes.iter().filter(|node| !node.is_view()) {
        let name = &node.dataset.name;
        let may_reset = node.is_resettable();
        if reset.contains(name) && !may_reset {
            let message = format!("The table {name} has {RESET_ALLOWED} = false, so it cannot get a full refresh.");
            return Err(node.dataset.context.error("TABLE_NOT_RESETTABLE", "42000", message));
        }
        if reset.contains(name) || run.full_refresh_all && may_reset {
            analyser.starting_over.insert(name.clone());
        } else if has_selection && !refreshed.contains(name) {
            analyser.excluded.insert(name.clone());
        }
    }

    // A view may need tables or columns that this run does not store.
    let selected = graph.nodes.iter().filter(|node| !node.is_view() && !analyser.excluded.contains(&node.dataset.name));
    let read = BTreeSet::from_iter(selected.flat_map(|node| &node.edges).flat_map(|edge| &edge.upstream));
    let views = graph.nodes.iter().filter(|node| has_selection && node.is_view()).map(|node| &node.dataset.name);
    analyser.excluded.extend(views.filter(|name| !read.contains(name)).cloned());
    check_protected_readers(graph, &analyser.starting_over)
}

/// A table that cannot start over could not follow an input that does.
fn check_protected_readers(graph: &Graph, starting_over: &BTreeSet<Name>) -> Result<(), SparkError> {
    let protected = graph.nodes.iter().filter(|node| !node.is_resettable() && !node.is_materialized());
    for Edge { flow, upstream, .. } in protected.flat_map(|node| &node.edges) {
        if let Some(input) = upstream.intersection(starting_over).next() {
            let message = format!(
                "{input} cannot get a full refresh, since its reader {} has {RESET_ALLOWED} = false.",
                flow.target
            );
            return Err(flow.context.error("INVALID_RESETTABLE_DEPENDENCY", "42000", message));
        }
    }
    Ok(())
}

/// When it is dropped, it stops the queries of a run and gives the client's session its settings and views back.
struct RunScope<'a> {
    session: &'a Session,
    settings: Settings,
    names: Catalog,
    flows: BTreeSet<String>,
    earlier: Vec<Arc<StreamingQuery>>,
}

impl<'a> RunScope<'a> {
    fn new(session: &'a Session, graph: &Graph) -> Self {
        Self {
            session,
            settings: session.conf().all(),
            names: Catalog::clone(session.catalog()),
            flows: graph.nodes.iter().flat_map(|node| &node.edges).map(|edge| edge.flow.name.to_string()).collect(),
            earlier: session.queries().all(),
        }
    }

    fn queries(&self) -> Vec<Arc<StreamingQuery>> {
        let mut queries = self.session.queries().all();
        queries.retain(|query| query.name().is_some_and(|name| self.flows.contains(name)));
        queries.retain(|query| !self.earlier.iter().any(|earlier| Arc::ptr_eq(earlier, query)));
        queries
    }

    /// Returns when all flows have ended, or one has failed.
    async fn run_flows(&self, pipeline: Pipeline) -> Result<(), SparkError> {
        let mut all = std::pin::pin!(async {
            pipeline.start_rest().await?;
            for query in self.queries() {
                // A job counts as started once its queries are awaited. `check` reports a failure.
                let _ = query.await_termination(None).await;
            }
            self.check()
        });
        loop {
            tokio::select! {
                outcome = &mut all => return outcome,
                () = tokio::time::sleep(FAILED_FLOW_CHECK) => self.check()?,
            }
        }
    }

    fn check(&self) -> Result<(), SparkError> {
        for query in self.queries() {
            if let Some(failure) = query.exception() {
                let message = format!("Flow {} has FAILED: {}", query.name().unwrap_or_default(), failure.cause);
                return Err(SparkError::new(Exception::Spark, "PIPELINE_RUN_FAILED", "58000", message));
            }
        }
        Ok(())
    }
}

impl Drop for RunScope<'_> {
    fn drop(&mut self) {
        self.queries().iter().for_each(|query| query.stop_soon());
        set_settings(self.session.conf(), &self.settings);
        self.session.catalog().copy_names_of(&self.names);
        self.session.catalog().live.write().clear();
        self.session.catalog().planned.write().clear();
    }
}
