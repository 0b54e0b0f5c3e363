//! Analyses the flows whose inputs are known, and only then stores their tables and views.

use std::collections::{BTreeMap, BTreeSet};

use andiron_analyzer::resolve;
use andiron_catalog::{PlannedTable, namespaces, tables};
use andiron_connector_api::connector::NamedRead;
use andiron_connector_api::options::query_options;
use andiron_engine::Session;
use andiron_engine::job::check_same_table;
use andiron_kafka_connector::table::sampled;
use andiron_plan::spec::{CreateView, Statement, StructType, TableRead};
use andiron_tables::widening::{Growth, grown_fields};
use andiron_values::conf::{Conf, Settings};
use andiron_values::{Options, SparkError};

use super::definitions::{Context, Dataset, Kind, Name, TOPICS};
use super::flow::Prepared;
use super::graph::{Edge, Graph, Node};
use super::history::{Admitted, FlowHistory};
use super::table::{Change, Replace, Table, run};

/// What lasts from one analysis of a run to the next.
pub(super) struct Analyser {
    job: String,
    job_settings: Settings,
    /// The types of topics, from the records of flows and from this run's samples.
    recorded: BTreeMap<String, StructType>,
    sampled: BTreeMap<String, StructType>,
    /// The flows that were prepared, with the columns of their queries.
    prepared: BTreeMap<Name, StructType>,
    /// The reads of topics whose columns are unknown until they have a record.
    pub awaited: Vec<(Context, TableRead)>,
    /// The topics that have been among them in this run.
    were_awaited: BTreeSet<String>,
    /// Whether flows of a pipeline that ends are left for an analysis after the prepared ones have run.
    pub has_postponed: bool,
    /// Whether it stores nothing, and returns no flow.
    pub is_dry: bool,
    /// The targets that have yet to get their full refresh, and those whose flows do not run.
    pub starting_over: BTreeSet<Name>,
    pub excluded: BTreeSet<Name>,
}

/// A table or topic.
struct Target<'a> {
    table: Option<Table<'a>>,
    history: FlowHistory,
    /// Whether only flows of this pipeline have had it, and none of them has started in this run.
    is_replaceable: bool,
}

/// What is to be stored for a node.
enum Step<'a> {
    View(&'a CreateView),
    Target(&'a Target<'a>, Option<Change>, Vec<(Admitted, Prepared)>),
}

impl Analyser {
    pub fn new(session: &Session, job: &str) -> Self {
        let job = job.to_owned();
        let job_settings = session.conf().all();
        let awaited = Vec::new();
        Self {
            job,
            job_settings,
            recorded: BTreeMap::new(),
            sampled: BTreeMap::new(),
            prepared: BTreeMap::new(),
            awaited,
            were_awaited: BTreeSet::new(),
            has_postponed: false,
            is_dry: false,
            starting_over: BTreeSet::new(),
            excluded: BTreeSet::new(),
        }
    }

    /// Gives the session the settings and the database of a statement.
    pub fn enter(&self, session: &Session, context: &Context) {
        let conf = session.conf();
        set_settings(conf, &self.job_settings);
        context.settings.iter().for_each(|(key, value)| conf.insert(key, value));
        self.sampled.iter().for_each(|(topic, types)| sampled::keep(conf, topic, types));
        self.were_awaited.iter().for_each(|topic| sampled::note_awaited(conf, topic));
        session.catalog().set_database(context.database.clone());
    }

    /// Returns the flows that no earlier call has returned, each after those whose targets it reads.
    pub async fn prepare(&mut self, session: &Session, graph: &Graph) -> Result<Vec<Prepared>, SparkError> {
        let mut targets = Vec::new();
        for node in &graph.nodes {
            targets.push(self.target(session, node).await.map_err(|error| node.dataset.context.locate(error))?);
        }

        // This waits for the answer to the claims.
        session.conf().check_lease().await?;

        self.awaited.clear();
        self.has_postponed = false;
        // `growing` has the nodes that may get rows from the flows that this call returns.
        let mut unknown = BTreeSet::new();
        let mut growing = BTreeSet::new();
        let mut steps = Vec::new();
        for (node, target) in graph.nodes.iter().zip(&targets) {
            let mut edges = Vec::new();
            for edge in
                node.edges.iter().filter(|edge| !self.prepared.contains_key(&edge.flow.name)).collect::<Vec<_>>()
            {
                let has_inputs = self.has_inputs(session, graph, edge, &unknown).await;
                let has_inputs = has_inputs.map_err(|error| edge.flow.context.locate(error))?;
                let follows = edge.inputs.iter().any(|(name, _)| growing.contains(name));
                if follows || has_inputs && !node.is_view() {
                    growing.insert(&node.dataset.name);
                }
                // A flow that ends runs only once, so the readers of this node must not start before this flow.
                if graph.is_finite && follows && !has_inputs {
                    unknown.insert(&node.dataset.name);
                    self.has_postponed = true;
                }
                edges.extend(has_inputs.then_some(edge));
            }
            let step = match (&node.dataset.kind, target) {
                (Kind::View(create), _) if !edges.is_empty() => {
                    self.enter(session, &node.dataset.context);
                    Some(plan_view(session, create).await.map_err(|error| node.dataset.context.locate(error))?)
                }
                (_, Some(target)) => self.plan_target(session, node, target, edges).await?,
                (_, None) => None,
            };
            match step {
                Some(step) => steps.push((&node.dataset, step)),
                None => drop(unknown.insert(&node.dataset.name)),
            }
        }

        session.catalog().planned.write().clear();
        if graph.is_finite {
            check_order(session, &steps)?;
            self.check_full_refreshes(graph, &targets, &unknown)?;
        }
        steps.retain(|(dataset, _)| !self.excluded.contains(&dataset.name));
        let mut flows = Vec::new();
        if self.is_dry {
            return Ok(flows);
        }
        for (Dataset { name, context, .. }, step) in steps {
            self.enter(session, context);
            session.conf().check_lease().await?;
            flows.extend(store(session, step).await.map_err(|error| context.locate(error))?);
            self.starting_over.remove(name);
        }
        Ok(flows)
    }

    /// Fails if the run would end before the full refresh of a table whose columns are `unknown`.
    fn check_full_refreshes(
        &self,
        graph: &Graph,
        targets: &[Option<Target<'_>>],
        unknown: &BTreeSet<&Name>,
    ) -> Result<(), SparkError> {
        for (Node { dataset: Dataset { name, context, .. }, .. }, target) in graph.nodes.iter().zip(targets) {
            let exists = target.as_ref().and_then(|target| target.table.as_ref()).is_some_and(Table::exists);
            if exists && !self.has_postponed && unknown.contains(name) && self.starting_over.contains(name) {
                let what = format!("a full refresh of {name} while its topic has neither a record nor a `valueSchema`");
                return Err(context.locate(SparkError::unsupported(what)));
            }
        }
        Ok(())
    }

    /// None for a view.
    async fn target<'a>(&mut self, session: &Session, node: &'a Node) -> Result<Option<Target<'a>>, SparkError> {
        self.enter(session, &node.dataset.context);
        let table = match &node.dataset.kind {
            Kind::View(_) => return Ok(None),
            Kind::Table { create, is_materialized } => Some(Table::find(session, create, *is_materialized).await?),
            Kind::Sink { .. } => None,
            Kind::Topic if has_topics(session).await? => None,
            Kind::Topic => {
                return Err(SparkError::unsupported(format!("a flow into a topic while a database is named {TOPICS}")));
            }
        };
        if let Some(job) = session.job()
            && let Some(table) = table.as_ref().filter(|table| table.is_delta())
        {
            let is_flow = |name: &String| node.edges.iter().any(|edge| edge.flow.name.to_string() == *name);
            for earlier in job.earlier_queries().iter().filter(|query| query.name.as_ref().is_some_and(is_flow)) {
                check_same_table(&**job, session.conf(), earlier, &node.dataset.name.to_string(), &table.location)?;
            }
        }
        let starts_over = self.starting_over.contains(&node.dataset.name);
        let history = FlowHistory::read(session, &self.job, node, table.as_ref(), starts_over).await?;
        for (topic, types) in
            node.edges.iter().filter_map(|edge| history.record_of(&edge.flow)).flat_map(|it| &it.topics)
        {
            add_fields(&mut self.recorded, topic, types);
        }
        let is_own = history.claim(session, node).await?;
        let is_replaceable = is_own && node.edges.iter().all(|edge| !self.prepared.contains_key(&edge.flow.name));
        Ok(Some(Target { table, history, is_replaceable }))
    }

    /// Whether the columns of all inputs are known.
    async fn has_inputs(
        &mut self,
        session: &Session,
        graph: &Graph,
        edge: &Edge,
        unknown: &BTreeSet<&Name>,
    ) -> Result<bool, SparkError> {
        let mut has_all = true;
        for (name, read) in &edge.inputs {
            if unknown.contains(name) {
                has_all = false;
            } else if name.is_topic() && !self.sample(session, graph, &edge.flow.context, read).await? {
                self.awaited.push((edge.flow.context.clone(), read.clone()));
                self.were_awaited.extend(read.name.last().cloned());
                has_all = false;
            }
        }
        Ok(has_all)
    }

    /// Notes the types of a topic. Returns false if they are unknown until it has a record.
    pub async fn sample(
        &mut self,
        session: &Session,
        graph: &Graph,
        context: &Context,
        read: &TableRead,
    ) -> Result<bool, SparkError> {
        self.enter(session, context);
        let Some(table) = read.name.last() else { return Ok(true) };
        if !has_topics(session).await? {
            return Ok(true);
        }
        let earlier = self.recorded.get(table).cloned().unwrap_or_default();
        let named =
            NamedRead { table, options: Options::new(read.options.iter().cloned()), is_streaming: read.is_streaming };
        let types = match sampled::types(session.for_connectors(), &session.shared().table_options, named, &earlier)
            .await
        {
            // The broker may create the topic with the first record that one of the flows writes.
            Err(error)
                if error.class() == Some("TABLE_OR_VIEW_NOT_FOUND") && graph.writes(&context.qualify(&read.name)?) =>
            {
                None
            }
            types => types?,
        };
        Ok(types.map(|types| add_fields(&mut self.sampled, table, &types)).is_some())
    }

    /// None if the columns of a table are still unknown.
    async fn plan_target<'a>(
        &mut self,
        session: &Session,
        node: &Node,
        target: &'a Target<'a>,
        edges: Vec<&Edge>,
    ) -> Result<Option<Step<'a>>, SparkError> {
        let mut flows = Vec::new();
        for edge in &edges {
            self.enter(session, &edge.flow.context);
            flows.push(
                self.plan_flow(session, node, target, edge).await.map_err(|error| edge.flow.context.locate(error))?,
            );
        }
        let Some(table) = &target.table else { return Ok(Some(Step::Target(target, None, flows))) };

        let mut needed = None;
        for Edge { flow, .. } in &node.edges {
            if let Some(columns) = self.prepared.get(&flow.name) {
                needed = Some(table.with_flow(needed, columns).map_err(|error| flow.context.locate(error))?);
            }
        }
        if needed.is_none() && (!table.has_columns() || node.has_auto_cdc()) {
            return Ok(None);
        }
        self.enter(session, &node.dataset.context);
        let starts_over = flows.iter().any(|(admitted, _)| admitted.starts_over);
        let replace = if starts_over || self.starting_over.contains(&node.dataset.name) {
            Replace::Always
        } else if target.is_replaceable {
            Replace::IfEmpty
        } else {
            Replace::Never
        };
        let change = table.plan(session, needed, replace).await;
        let change = change.map_err(|error| node.dataset.context.locate(error))?;
        for (_, prepared) in &mut flows {
            table.fit(&mut prepared.start, &prepared.columns, &change)?;
        }
        let name = tables::cache_key(session, &node.dataset.name.parts())?;
        session.catalog().planned.write().insert(name, table.planned(&change));
        Ok(Some(Step::Target(target, Some(change), flows)))
    }

    async fn plan_flow(
        &mut self,
        session: &Session,
        node: &Node,
        Target { table, history, .. }: &Target<'_>,
        edge: &Edge,
    ) -> Result<(Admitted, Prepared), SparkError> {
        let (mut prepared, mut record) =
            Prepared::new(session, &self.job, node, edge, history.record_of(&edge.flow)).await?;
        record.topics =
            edge.topics.iter().filter_map(|topic| Some((topic.clone(), self.sampled.get(topic)?.clone()))).collect();
        let admitted = history.admit(session, (&self.job, node, table.as_ref()), &edge.flow, record).await?;
        prepared
            .start
            .options
            .push((query_options::CHECKPOINT_LOCATION.key.to_owned(), admitted.checkpoint.root().plain()));
        self.prepared.insert(edge.flow.name.clone(), prepared.columns.clone());
        Ok((admitted, prepared))
    }
}

/// Fails if a query would be computed before a table that it reads without its name, which alone orders the graph.
fn check_order(session: &Session, steps: &[(&Dataset, Step<'_>)]) -> Result<(), SparkError> {
    let mut earlier = Vec::<&Prepared>::new();
    for (dataset, step) in steps {
        let Step::Target(Target { table, .. }, _, flows) = step else { continue };
        if let Some(table) = table
            && let Some(flow) = earlier.iter().find(|flow| flow.is_computed_from(session, &table.location))
        {
            let what = format!("a read of {} by a path, a function or a view from outside the pipeline", dataset.name);
            let error = SparkError::unsupported(what).with_note("Name the table, or define it and its inputs first.");
            return Err(flow.context.locate(error));
        }
        earlier.extend(flows.iter().map(|(_, prepared)| prepared));
    }
    Ok(())
}

/// Replaces all settings.
pub(super) fn set_settings(conf: &Conf, settings: &Settings) {
    conf.all().keys().filter(|key| !settings.contains_key(*key)).for_each(|key| conf.unset(key));
    settings.iter().for_each(|(key, value)| conf.insert(key, value));
}

/// A database of the user can hide the tables of topics.
async fn has_topics(session: &Session) -> Result<bool, SparkError> {
    Ok(namespaces::find(session, &[TOPICS.to_owned()]).await?.is_some())
}

fn add_fields(topics: &mut BTreeMap<String, StructType>, topic: &str, types: &StructType) {
    let held = topics.entry(topic.to_owned()).or_default();
    *held = grown_fields(held, types, Growth::Fields);
}

/// A temporary view is created at once. It is resolved again for each query that reads it.
async fn plan_view<'a>(session: &Session, create: &'a CreateView) -> Result<Step<'a>, SparkError> {
    if create.name.len() == 1 {
        run(session, Statement::CreateView(Box::new(create.clone()))).await?;
        return Ok(Step::View(create));
    }
    if tables::find(session, &create.name).await?.is_some() {
        return Err(tables::exists(&create.name).with_note("It is a table."));
    }
    let mut columns = resolve::stored(session, &create.view.query).await?.schema()?;
    for (field, (alias, _)) in columns.fields.iter_mut().zip(&create.view.aliases) {
        field.name.clone_from(alias);
    }
    let planned = PlannedTable { provider: andiron_delta::NAME, location: String::new(), columns };
    session.catalog().planned.write().insert(tables::parts(session, &create.name)?, planned);
    Ok(Step::View(create))
}

async fn store(session: &Session, step: Step<'_>) -> Result<Vec<Prepared>, SparkError> {
    match step {
        Step::View(create) => {
            if let [database, _] = &create.name[..] {
                let name = vec![database.clone()];
                let clauses = Vec::new();
                run(session, Statement::CreateDatabase { name, clauses, if_not_exists: true }).await?;
                run(session, Statement::CreateView(Box::new(create.clone()))).await?;
            }
            Ok(Vec::new())
        }
        Step::Target(Target { table, history, .. }, change, flows) => {
            history.start_over().await?;
            if let Some((table, change)) = table.as_ref().zip(change) {
                table.store(session, change).await?;
            }
            let (admitted, prepared): (Vec<_>, Vec<_>) = flows.into_iter().unzip();
            for flow in admitted {
                history.record(session, table.as_ref(), flow).await?;
            }
            Ok(prepared)
        }
    }
}
