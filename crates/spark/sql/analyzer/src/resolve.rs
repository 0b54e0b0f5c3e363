//! Converts Spark's unresolved plan to DataFusion's logical plan. Every column gets a generated internal name, so
//! user-visible names may be arbitrary, duplicated or differ only in case.

mod analysis;
mod as_of;
mod by_name;
mod cached;
mod definitions;
mod file_metadata;
mod filters;
mod frame_columns;
mod generators;
mod group_keys;
mod grouping;
mod grouping_sets;
mod having;
mod hidden;
mod input_files;
mod joins;
mod kept_rows;
mod made;
mod missing_values;
mod named;
mod nearest;
mod observe;
mod partitions;
mod pipes;
mod pivot;
mod project;
mod python;
mod python_state;
mod random_subqueries;
mod recursion;
mod routines;
mod scans;
mod set_operations;
mod size;
mod slices;
mod sorting;
mod statistics;
mod subqueries;
mod time_windows;
mod to_schema;
mod transform;
mod watermarks;
mod zip;

use std::collections::HashMap;
use std::sync::Arc;

use andiron_catalog::cache::Source;
use andiron_connector_api::connector::{Capability, Pending};
use andiron_functions::scalar::cast::CastRules;
use andiron_plan::spec::{self, GroupKind, Relation, RelationNode as Node, walk};
use andiron_planner::Resolved;
use andiron_planner::column_ids::ColumnIds;
use andiron_planner::resolved::OutputColumn;
use andiron_planner::summary::Summaries;
use andiron_values::datetime::Zone;
use andiron_values::limits::PLAN_DEPTH_MAX;
use andiron_values::settings::VIEW_COLLATION;
use andiron_values::{Exception, SparkError};
use datafusion::common::DFSchema;
use datafusion::execution::context::SessionState;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder};
use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use parking_lot::Mutex;

use crate::expressions::frames::Frames;
use crate::expressions::{
    aggregates, aliases, calls, coerce, file_properties, generator_calls, items, metadata, operands, outer,
    python_calls, scope, udts, windows,
};
use crate::kept::FrameState;
use crate::names;
use crate::routines::Routines;
use crate::routines::references::References;
use crate::session::ResolverSession;
pub use analysis::analyze;
pub use cached::keyed;
pub use calls::is_built_in;
use hidden::Hidden;
pub use kept_rows::KeptRows;
pub(crate) use names::pretty;
use outer::{Outer, ResolvedSubquery};
pub use python::foreach;
pub use routines::new_function;
use scope::Scope;

/// Resolves a relation within a session.
pub fn relation<'a>(session: &'a ResolverSession, relation: &'a Relation) -> Pending<'a, Resolved> {
    Box::pin(async move {
        let resolver = Resolver::new(session)?;
        resolver.relation(relation, &Names::default(), 0).await
    })
}

/// Resolves a relation that a connector has built over rows to which it may have added columns.
pub(crate) async fn for_connector(session: &ResolverSession, relation: &Relation) -> Result<Resolved, SparkError> {
    Resolver { has_internal_columns: true, ..Resolver::new(session)? }.relation(relation, &Names::default(), 0).await
}

/// Resolves a relation whose plan is kept, and brought up to date by [`andiron_catalog::bindings::current`] whenever it runs.
pub fn stored<'a>(session: &'a ResolverSession, relation: &'a Relation) -> Pending<'a, Resolved> {
    Box::pin(async move {
        let names = Names { is_stored: true, ..Names::default() };
        let rows = Resolver::new(session)?.relation(relation, &names, 0).await?;
        if rows.is_streaming() { rows.with_seeds(&std::hash::RandomState::new()) } else { Ok(rows) }
    })
}

/// Resolves the query of CREATE VIEW.
pub fn new_view<'a>(session: &'a ResolverSession, view: &'a andiron_catalog::Definition) -> Pending<'a, Resolved> {
    Box::pin(async move {
        Resolver::new(session)?.view_query(view, true, &Names { is_stored: true, ..Names::default() }, 0).await
    })
}

/// Makes a relation from a table provider, for views without a user plan. `names` renames the leading columns; the
/// others keep the table's names.
pub fn table(
    session: &ResolverSession,
    table: Arc<dyn datafusion::catalog::TableProvider>,
    names: &[String],
) -> Result<Resolved, SparkError> {
    let mut rows = Resolver::new(session)?.table_rows(table)?;
    for (column, name) in rows.columns.iter_mut().zip(names) {
        column.name.clone_from(name);
    }
    Ok(rows)
}

/// Whether a built-in or registered function of this name exists.
pub fn function_exists(session: &ResolverSession, name: &str) -> Result<bool, SparkError> {
    let resolver = Resolver::new(session)?;
    let schema = DFSchema::empty();
    let scope = resolver.scope_of(&[], &schema);
    let is_known_with = |argument_count: usize| {
        let arguments = vec![spec::Expr::Literal(spec::Literal::Integer(1)); argument_count];
        scope.expr(&spec::Expr::function(name, arguments)).err().is_none_or(|error| {
            error.class() != Some("UNRESOLVED_ROUTINE") && error.exception() != Exception::Unsupported
        })
    };
    Ok((0..4).any(is_known_with))
}

/// The named relations in scope, such as those of `WITH name AS (..)`.
#[derive(Debug, Clone, Default)]
pub(crate) struct Names {
    definitions: HashMap<String, Resolved>,
    /// The definitions that a WITH here does not hide under a legacy policy: see [`Resolver::with_definitions`].
    contested: Vec<String>,
    /// The relations that subqueries refer to by plan id.
    references: Vec<Relation>,
    view: Option<named::ViewContext>,
    /// Whether the plan outlives the statement.
    is_stored: bool,
    /// Whether the plan never runs.
    only_analyzes: bool,
    sources: cached::Sources,
    /// The number of partitions that ranges and local rows are divided into.
    slices: Option<i32>,
}

/// The state of the resolution of one plan.
pub(crate) struct Resolver<'a> {
    session: &'a ResolverSession,
    state: SessionState,
    rules: CastRules,
    case_sensitive: bool,
    default_collation: Option<String>,
    ids: ColumnIds,
    outer: Outer,
    known: Mutex<Vec<ResolvedSubquery>>,
    frames: Arc<Frames>,
    /// A state that is known to be the session's.
    own_state: Mutex<Option<Arc<FrameState>>>,
    routines: Routines,
    has_internal_columns: bool,
    size: Arc<size::PlanSize>,
    summaries: Arc<Summaries>,
}

impl<'a> Resolver<'a> {
    fn new(session: &'a ResolverSession) -> Result<Self, SparkError> {
        let zone = Zone::of_session(&session.conf().time_zone_name())?;
        Ok(Self {
            session,
            state: session.runner().context().state(),
            rules: CastRules { ansi: session.conf().ansi(), zone },
            case_sensitive: session.conf().case_sensitive(),
            default_collation: session.conf().value(VIEW_COLLATION),
            ids: ColumnIds::default(),
            outer: Outer::default(),
            known: Mutex::default(),
            frames: Arc::default(),
            own_state: Mutex::default(),
            routines: Routines::default(),
            has_internal_columns: false,
            size: Arc::default(),
            summaries: Arc::default(),
        })
    }

    /// The scope for expressions over a relation.
    fn scope<'b>(&'b self, input: &'b Resolved) -> Scope<'b> {
        self.scope_of(&input.columns, input.plan.schema())
    }

    fn scope_of<'b>(&'b self, columns: &'b [OutputColumn], schema: &'b DFSchema) -> Scope<'b> {
        Scope {
            session: self.session,
            user: self.session.user(),
            user_code: self.session.user_code(),
            registry_clients: self.session.registry_clients(),
            ids: &self.ids,
            columns,
            schema,
            rules: self.rules,
            case_sensitive: self.case_sensitive,
            default_collation: self.default_collation.as_deref(),
            aggregates: None,
            variables: &[],
            outer: &self.outer,
            known: &self.known,
            frames: &self.frames,
            routines: &self.routines,
            has_internal_columns: self.has_internal_columns,
        }
    }

    async fn relation(&self, relation: &Relation, names: &Names, depth: usize) -> Result<Resolved, SparkError> {
        Ok(self.with_hidden(relation, names, depth).await?.0)
    }

    /// Resolves a relation, tags its columns with its plan id, and returns its hidden columns too.
    fn with_hidden<'b>(
        &'b self,
        relation: &'b Relation,
        names: &'b Names,
        depth: usize,
    ) -> BoxFuture<'b, Result<(Resolved, Hidden), SparkError>> {
        if let Some(analysis) = self.placeholder_for(relation) {
            return std::future::ready(self.analyzed(&analysis, depth)).boxed();
        }
        let mut resolving = if self.session.catalog().cache.may_have(relation) {
            self.cached(relation, names, depth)
        } else {
            self.uncached(relation, names, depth)
        };
        std::future::poll_fn(move |context| andiron_plan::with_stack(|| resolving.poll_unpin(context)))
            .inspect_ok(|(rows, _)| drop(self.note_frame(rows, relation)))
            .boxed()
    }

    fn uncached<'b>(
        &'b self,
        relation: &'b Relation,
        names: &'b Names,
        depth: usize,
    ) -> BoxFuture<'b, Result<(Resolved, Hidden), SparkError>> {
        match self.frame(relation) {
            Some(frame) => self.as_made(frame, relation, names, depth),
            None => self.node(relation, names, depth),
        }
    }

    fn node<'b>(
        &'b self,
        relation: &'b Relation,
        names: &'b Names,
        depth: usize,
    ) -> BoxFuture<'b, Result<(Resolved, Hidden), SparkError>> {
        async move {
            if depth > PLAN_DEPTH_MAX {
                return Err(size::too_deep());
            }

            let node = &relation.node;
            let depth = depth + 1;
            self.bind(References::of_node(node), names, depth).await?;
            let sliced = self.with_slices(node, names);
            let names = sliced.as_deref().unwrap_or(names);
            let size_before = self.size.get();
            let noted = self.outer.noted();
            let (mut resolved, mut hidden) = match (node, node.input()) {
                (Node::Aggregate(aggregate), _) if let Some(filter) = self.having_as_where(aggregate) => {
                    self.with_hidden(&filter, names, depth).await?
                }
                (Node::Join(join), _) => self.join(join, names, depth).boxed().await?,
                (Node::CollectMetrics { input, name, metrics }, _) => {
                    let (input, hidden) = self.with_hidden(input, names, depth).await?;
                    crate::strings::groups::check_input(node, &input.plan)?;
                    (self.observe(input, name, metrics, relation.plan_id)?, Hidden { aggregated: None, ..hidden })
                }
                (_, Some(below)) => {
                    let (input, hidden) = self.with_hidden(below, names, depth).await?;
                    self.note_outer_columns(noted, &input, &node.expressions());
                    let output = self.over_input(node, input, hidden, names, depth).await?;
                    self.outer.confirm(noted, &output.0.plan);
                    output
                }
                _ => (self.source(node, names, depth).boxed().await?, Hidden::default()),
            };

            // Counting all operators again for each node would take quadratic time.
            let only_adds = match node {
                Node::Join(join) => !join.is_lateral,
                other => other.input().is_some() || matches!(other, Node::SetOperation { .. }),
            };
            if only_adds && !node.expressions().into_iter().any(subqueries::occurs_in) {
                self.size.set(self.size.get() + 1)?;
            } else {
                self.recount(size_before, &resolved.plan)?;
            }

            if !names.only_analyzes {
                if matches!(node, Node::WithColumns { .. }) && !self.reads_stream(&resolved.plan)? {
                    resolved.plan = project::with_merged_additions(resolved.plan)?;
                }
                resolved = self.with_frame_seeds(resolved, relation)?;
            }
            frame_columns::add_plan_id(&mut resolved, frame_columns::own_plan_id(relation));
            hidden.frames.extend(relation.plan_id.filter(|_| !hidden.join_keys.is_empty()));
            Ok((resolved, hidden))
        }
        .boxed()
    }

    /// Sets the size to `before` plus the operators of a plan.
    fn recount(&self, before: usize, plan: &LogicalPlan) -> Result<(), SparkError> {
        self.size.set(before.saturating_add(self.summaries.of(plan)?.operators))
    }

    /// Whether a plan reads a stream. The answer is cached for each operator.
    fn reads_stream(&self, plan: &LogicalPlan) -> Result<bool, SparkError> {
        Ok(self.summaries.of(plan)?.reads_stream)
    }

    /// Resolves a unary node over its resolved input.
    fn over_input<'b>(
        &'b self,
        node: &'b Node,
        input: Resolved,
        mut hidden: Hidden,
        names: &'b Names,
        depth: usize,
    ) -> BoxFuture<'b, Result<(Resolved, Hidden), SparkError>> {
        async move {
            let below = hidden.aggregated.take();
            let aggregated = sorting::is_aggregation(node).then(|| Box::new((input.clone(), hidden.clone())));
            let before = input.columns.clone();
            let expressions = node.expressions();

            let input = self.reveal_keys(input, &hidden, &subqueries::names_in_frames(&expressions, names))?;
            let input = self.reveal_hidden(input, &hidden, node, &expressions)?;
            self.check_frame_columns(node, &input)?;
            crate::strings::groups::check_input(node, &input.plan)?;
            let input = self.with_file_properties(input, &expressions).boxed().await?;
            let separated = self.subqueries_of(node, &input, names, depth).boxed().await?;
            let node = separated.as_deref().unwrap_or(node);
            let output = hidden::trimmed(self.unary(node, input, below, names, depth).boxed().await?)?;
            let hidden = Hidden { aggregated, ..hidden.above(node, before, &output.columns) };
            Ok((output, hidden))
        }
        .boxed()
    }

    /// Resolves a node that has no single input: a leaf, a set operation or a node that defines names.
    async fn source(&self, node: &Node, names: &Names, depth: usize) -> Result<Resolved, SparkError> {
        match node {
            Node::ReadTable { name, options, is_streaming } => {
                self.read_table(name, options, *is_streaming, names, depth).boxed().await
            }
            Node::ReadSource(read) => self.read_source(read, names).await,
            Node::OneRow => self.one_row(),
            Node::SetOperation { left, right, kind, all, by_name, allow_missing_columns } => {
                let left = self.relation(left, names, depth).await?;
                let right = self.relation(right, names, depth).await?;
                self.set_operation(left, right, *kind, *all, *by_name, *allow_missing_columns)
            }
            Node::Zip { left, right } => self.zip(left, right, names, depth).boxed().await,
            Node::AsOfJoin(of) => {
                let left = self.relation(&of.join.left, names, depth).await?;
                self.as_of_join(left, self.relation(&of.join.right, names, depth).await?, of)
            }
            Node::NearestByJoin { left, right, ranking, count, is_outer } => {
                let left = self.relation(left, names, depth).await?;
                self.nearest_by_join(left, self.relation(right, names, depth).await?, ranking, *count, *is_outer)
            }
            Node::With { definitions, input } => self.with_definitions(definitions, input, names, depth).boxed().await,
            Node::Recursive { name, anchor, step } => self.recursive(name, anchor, step, names, depth).await,
            Node::WithRelations { root, references } => {
                let mut inner = names.clone();
                inner.references.extend(references.iter().cloned());
                // The DataFrames of `spark.sql("SELECT * FROM {df}", df=df)`.
                for reference in references {
                    if let Node::SubqueryAlias { alias, .. } = &reference.node
                        && alias.starts_with("_pyspark")
                    {
                        inner
                            .definitions
                            .insert(self.folded_name(alias), self.relation(reference, names, depth).await?);
                    }
                }
                self.relation(root, &inner, depth).await
            }
            Node::LocalRelation(local) => self.sliced_rows(self.local(local)?, names.slices),
            Node::CachedRemoteRelation { relation_id } => {
                names.sources.add([Source::Remembered(relation_id.clone())]);
                let rows = self.session.remembered(relation_id).ok_or_else(|| {
                    let message =
                        format!("No DataFrame with id {relation_id} is found in the session {}", self.session.id());
                    SparkError::plain(Exception::InvalidPlan, message)
                })?;
                self.distinct_from_outer(self.ids.import(rows)?)
            }
            Node::Values { rows } => self.values(rows),
            Node::Range { start, end, step, num_partitions } => {
                self.sliced_range([*start, *end, *step], *num_partitions, names.slices)
            }
            Node::TableFunction { name, arguments } if scans::TABLE_CHANGES.contains(&name.as_str()) => {
                self.table_changes(name, arguments, names, depth).boxed().await
            }
            Node::TableFunction { name, arguments } => {
                let values =
                    Vec::from_iter(arguments.iter().filter(|argument| python_calls::as_table(argument).is_none()));
                self.note_outer_columns(self.outer.noted(), &self.one_row()?, &values);
                self.subqueries(&self.one_row()?, &values, names, depth).boxed().await?;
                if let Some(rows) = self.sql_table_function(name, arguments)? {
                    return Ok(rows);
                }
                let rows = self.over_table_argument(name, arguments, names, depth).boxed().await?;
                rows.map_or_else(|| self.table_function(name, arguments), Ok)
            }
            Node::CoGroupMap { sides, function } => self.co_group_map(sides, function, names, depth).boxed().await,
            Node::Catalog(operation) => {
                let rows = self.session.runner().run_catalog_operation(self.session, operation).await?;
                self.relation(&rows, names, depth).await
            }
            other => Err(SparkError::unsupported(format!("the relation {}", other.name()))),
        }
    }

    /// Resolves the unary nodes that may have to run their input or resolve it again; [`Self::transformed`] has the
    /// others.
    async fn unary(
        &self,
        node: &Node,
        input: Resolved,
        aggregated: Option<Box<(Resolved, Hidden)>>,
        names: &Names,
        depth: usize,
    ) -> Result<Resolved, SparkError> {
        match node {
            Node::Filter { .. } => {
                let (input, conditions) = self.over_aggregate(node, input, aggregated, names, depth).await?;
                self.filter(input, &conditions[0])
            }
            Node::Sort { order, is_global, .. } => {
                let (input, keys) = self.over_aggregate(node, input, aggregated, names, depth).await?;
                self.sort(input, &keys, order, *is_global)
            }
            Node::Tail { limit, .. } => self.tail(input, usize::try_from(*limit).unwrap_or(0)).await,
            Node::Aggregate(aggregate) => match &aggregate.kind {
                GroupKind::Pivot { column, values } => {
                    self.check_python_aggregates(&input, aggregate)?;
                    self.pivot(input, aggregate, column, values).await
                }
                _ => self.aggregate(input, aggregate),
            },
            Node::ShowString { num_rows, truncate, vertical, .. } => {
                let text = crate::show::show_string(self.session, &input, *num_rows, *truncate, *vertical).await?;
                self.text_row("show_string", &text)
            }
            Node::HtmlString { num_rows, truncate, .. } => {
                let text = crate::show::html_string(self.session, &input, *num_rows, *truncate).await?;
                self.text_row("html_string", &text)
            }
            Node::Parse { format, schema, options, .. } => {
                let connector = self.session.connectors().get(format, Capability::Read)?;
                let records = connector.parse(self.session, input, schema.as_ref(), options).await?;
                self.distinct_from_outer(self.ids.import(records)?)
            }
            Node::Statistic { kind, .. } => self.statistic(input, kind).await,
            Node::GroupMapWithState(map) => self.group_map_with_state(input, map, names, depth).await,
            Node::Transpose { index_columns, .. } => self.transpose(input, index_columns).await,
            Node::Transform { transformation, .. } => self.transform(input, transformation).await,
            other => self.transformed(other, input),
        }
    }

    fn transformed(&self, node: &Node, mut input: Resolved) -> Result<Resolved, SparkError> {
        match node {
            Node::Project { expressions, .. } => self.project(input, expressions),
            Node::Limit { limit, .. } => {
                let count = self.row_count(&input, limit)?;
                Ok(Resolved { plan: limited(input.plan, 0, Some(count))?, ..input })
            }
            Node::Offset { offset, .. } => {
                let count = self.row_count(&input, offset)?;
                Ok(Resolved { plan: limited(input.plan, count, None)?, ..input })
            }
            Node::Distinct { .. } => self.distinct(input),
            Node::SubqueryAlias { input: below, alias, columns } => {
                project::check_aliases(&below.node, input.columns.len(), columns)?;
                Ok(project::aliased(input, std::slice::from_ref(alias), columns))
            }
            Node::Deduplicate { within_watermark: true, .. } if !input.is_streaming() => {
                Err(SparkError::unsupported("dropDuplicatesWithinWatermark in a batch query"))
            }
            Node::Deduplicate { columns, all_columns, within_watermark, .. } => {
                self.deduplicate(input, if *all_columns { &[] } else { columns }, *within_watermark)
            }
            Node::WithColumns { columns, .. } => self.with_columns(input, columns),
            Node::Pipe { operator, .. } => self.pipe(input, operator),
            Node::WithColumnsRenamed { renames, .. } => {
                for (from, to) in renames {
                    for column in input.columns.iter_mut().filter(|column| self.same_name(&column.name, from)) {
                        column.rename(to);
                    }
                }
                // Spark 3.5 checks this in `withColumnsRenamed`. A single rename may be `withColumnRenamed`.
                if renames.len() > 1 && self.session.conf().version().major < 4 {
                    self.check_distinct_names(
                        input.columns.iter().filter(|it| scope::is_visible(it)).map(|it| it.name.as_str()),
                    )?;
                }
                Ok(input)
            }
            Node::Drop { columns, column_names, .. } => self.drop_columns(input, columns, column_names),
            Node::ToDf { columns, .. } => project::renamed(input, columns),
            Node::ToSchema { schema, .. } => self.to_schema(input, schema),
            Node::Repartition { num_partitions, shuffle: false, .. } => {
                Ok(partitions::coalesced(input, *num_partitions))
            }
            Node::Repartition { num_partitions, .. } => self.repartition(input, &[], Some(*num_partitions)),
            Node::RepartitionByExpression { expressions, num_partitions, .. } => {
                self.repartition(input, expressions, *num_partitions)
            }
            Node::Hint { name, .. } => subqueries::hinted(input, name),
            Node::WithWatermark { event_time, delay_threshold, .. } => {
                self.with_watermark(input, event_time, delay_threshold)
            }
            Node::FillNa { columns, values, .. } => self.fill_na(input, columns, values),
            Node::ReplaceNa { columns, replacements, .. } => self.replace_na(input, columns, replacements),
            Node::DropNa { columns, min_non_nulls, .. } => self.drop_na(input, columns, *min_non_nulls),
            // Each micro-batch has its own seed, so the parts of `randomSplit` would overlap.
            Node::Sample { deterministic_order: true, .. } if input.is_streaming() => {
                Err(SparkError::unsupported("randomSplit of a stream"))
            }
            Node::Sample { lower_bound, upper_bound, with_replacement: true, seed, .. } => {
                self.sample_with_replacement(input, upper_bound - lower_bound, *seed)
            }
            Node::Sample { lower_bound, upper_bound, seed, deterministic_order, .. } => {
                let input = if *deterministic_order { self.in_fixed_order(input) } else { input };
                self.sample(input, *lower_bound, *upper_bound, *seed)
            }
            Node::Unpivot { ids, values, variable_column, value_column, .. } => {
                self.unpivot(input, ids, values.as_deref(), variable_column, value_column)
            }
            Node::UnpivotSeveral { ids, groups, variable_column, value_columns, .. } => {
                self.unpivot_several(&input, ids, groups, variable_column, value_columns)
            }
            Node::MapPartitions { is_barrier: true, .. } => Err(SparkError::unsupported("the barrier mode of tasks")),
            Node::MapPartitions { function, .. } => self.map_partitions(input, function),
            Node::GroupMap { grouping, function, .. } => self.group_map(input, grouping, function),
            Node::LateralView { generator, outer, alias, columns, .. } => {
                self.lateral_view(input, generator, *outer, alias.as_deref(), columns)
            }
            other => Err(SparkError::unsupported(format!("the relation {}", other.name()))),
        }
    }

    fn same_name(&self, a: &str, b: &str) -> bool {
        if self.case_sensitive { a == b } else { scope::is_same_ignoring_case(a, b) }
    }

    /// A key that is equal for the names that [`Self::same_name`] takes for equal.
    fn folded_name(&self, name: &str) -> String {
        if self.case_sensitive { name.to_owned() } else { name.to_lowercase() }
    }
}

/// Skips `skip` rows and returns at most `fetch`.
fn limited(plan: LogicalPlan, skip: usize, fetch: Option<usize>) -> Result<LogicalPlan, SparkError> {
    Ok(LogicalPlanBuilder::from(plan).limit(skip, fetch)?.build()?)
}
