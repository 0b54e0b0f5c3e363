//! Analyzes a DataFrame of `andiron run` when it is made. The client sends only its new node, and for each input that
//! is analyzed already a placeholder with its plan id. So the time of a step does not grow with the steps before it.

use std::sync::Arc;

use andiron_connector_api::connector::Pending;
use andiron_plan::spec::{GroupKind, Relation, RelationNode as Node, Statistic};
use andiron_planner::Resolved;
use andiron_planner::column_ids::ColumnIds;
use andiron_values::SparkError;
use andiron_values::limits::PLAN_DEPTH_MAX;

use super::{Hidden, Names, Resolver, size, sorting};
use crate::kept::{Analyzed, FrameOutput, Kept, Lookups, TimeParsing};
use crate::session::ResolverSession;

/// The type of the extension that stands for an analyzed DataFrame.
const PLACEHOLDER: &str = "andiron/AnalyzedRelation";

/// The resolved plan of a DataFrame, from which those that are built on it get their columns and types. It never runs:
/// an action must see the caches, the rows of tables and some settings as they are then.
pub(super) struct Analysis {
    rows: Resolved,
    hidden: Hidden,
    output: Arc<FrameOutput>,
    /// The node, if a filter or sort above it may add aggregates to it.
    pub(super) aggregation: Option<Relation>,
    ids: ColumnIds,
    operators: usize,
    levels: usize,
}

/// Whether resolving a node lists files, or runs its input to find its columns. Its input has no placeholders.
fn finds_columns(node: &Node) -> bool {
    match node {
        Node::ReadSource(_) | Node::Parse { .. } | Node::Transpose { .. } => true,
        Node::Statistic { kind, .. } => matches!(kind, Statistic::Crosstab { .. }),
        Node::Aggregate(aggregate) => matches!(&aggregate.kind, GroupKind::Pivot { values, .. } if values.is_empty()),
        _ => false,
    }
}

/// Analyzes a relation of [`ResolverSession::note_made`], and keeps the result with the files, columns and permanent
/// objects that it has found. Returns the names of its columns.
pub fn analyze<'a>(session: &'a ResolverSession, relation: &'a Relation) -> Pending<'a, Vec<String>> {
    Box::pin(async move {
        let is_stored = finds_columns(&relation.node);
        let lookups = Arc::<Lookups>::default();
        let session = if is_stored { session.clone() } else { session.with_lookups(&lookups) };
        let names = Names { is_stored, only_analyzes: !is_stored, ..Names::default() };
        let resolver = Resolver::new(&session)?;
        let (rows, hidden) = resolver.uncached(relation, &names, 0).await?;
        let column_names = Vec::from_iter(rows.columns.iter().map(|column| column.name.clone()));
        let Some(output) = resolver.note_frame(&rows, relation) else { return Ok(column_names) };

        let kept = if is_stored && !rows.is_streaming() {
            Some(Kept::Rows(Box::new(rows.clone()), names.sources.list(), TimeParsing::of(session.conf())))
        } else {
            (!lookups.is_empty()).then_some(Kept::Names(lookups))
        };
        let analysis = Analysis {
            rows,
            hidden,
            output: Arc::clone(&output),
            aggregation: sorting::is_aggregation(&relation.node).then(|| relation.clone()),
            ids: resolver.ids.clone(),
            operators: resolver.size.get(),
            levels: resolver.levels(relation),
        };
        session.kept().keep(Analyzed { output, analysis: Arc::new(analysis) }, kept)?;
        Ok(column_names)
    })
}

impl Resolver<'_> {
    /// The analysis that a relation stands for, if it is a placeholder.
    pub(super) fn placeholder_for(&self, relation: &Relation) -> Option<Arc<Analysis>> {
        let is_placeholder = matches!(&relation.node, Node::Extension(extension) if extension.type_url == PLACEHOLDER);
        let analyzed = self.session.kept().analyzed(relation.plan_id.filter(|_| is_placeholder)?)?;
        analyzed.analysis.downcast().ok()
    }

    /// Makes an analyzed DataFrame a part of this plan.
    pub(super) fn analyzed(&self, analysis: &Analysis, depth: usize) -> Result<(Resolved, Hidden), SparkError> {
        if depth + analysis.levels > PLAN_DEPTH_MAX + 1 {
            return Err(size::too_deep());
        }
        self.size.set(self.size.get().saturating_add(analysis.operators))?;
        self.ids.follow(&analysis.ids);
        self.frames.lock().insert(analysis.output.plan_id, Arc::clone(&analysis.output));
        Ok((self.distinct_from_outer(analysis.rows.clone())?, analysis.hidden.clone()))
    }

    /// The number of nodes on the longest path from a relation to a leaf.
    fn levels(&self, relation: &Relation) -> usize {
        if let Some(analysis) = self.placeholder_for(relation) {
            return analysis.levels;
        }
        let inputs = relation.node.inputs().into_iter();
        1 + andiron_plan::with_stack(|| inputs.map(|input| self.levels(input)).max().unwrap_or(0))
    }
}
