//! Relations that a transformation expands to others.

use andiron_plan::spec::{Plugged, Relation, RelationNode as Node};
use andiron_planner::Resolved;
use andiron_planner::resolved::streaming_must_be_started;
use andiron_values::SparkError;
use andiron_values::plugged::{BoundTransformation, Expansion};
use arrow::compute::concat_batches;
use futures::TryStreamExt as _;

use super::{Resolver, limited};

impl Resolver<'_> {
    pub(super) async fn transform(&self, input: Resolved, plugged: &Plugged) -> Result<Resolved, SparkError> {
        let bound = plugged.value.downcast_ref::<BoundTransformation>();
        let bound = bound.ok_or_else(|| SparkError::internal(format!("{plugged:?} is no transformation")))?;
        let transformation = bound.as_ref().map_err(SparkError::clone)?;
        let schema = input.schema()?;
        let mut first_row = None;
        loop {
            let (relation, note) = match transformation.expand(&schema, first_row.as_ref())? {
                Expansion::Done(relation) => return self.expanded(&relation, input),
                Expansion::FirstRow(relation, note) => (relation, note),
            };
            if let Some(source) = input.streaming_sources().first() {
                return Err(streaming_must_be_started(&source.read.format).with_note(note));
            }
            let rows = self.expanded(&relation, input.clone())?;
            let rows = Resolved { plan: limited(rows.plan, 0, Some(1))?, ..rows };
            let batches: Vec<_> = self.session.run(&rows).await?.try_collect().await?;
            let schema = batches.first().map_or_else(|| rows.arrow_schema(), |batch| batch.schema());
            first_row = Some(concat_batches(&schema, &batches)?);
        }
    }

    fn expanded(&self, relation: &Relation, input: Resolved) -> Result<Resolved, SparkError> {
        match (&relation.node, relation.node.input()) {
            (Node::LocalRelation(rows), _) => self.local(rows),
            (_, None) => Ok(input),
            (Node::Filter { condition, .. }, Some(below)) => self.filter(self.expanded(below, input)?, condition),
            (node, Some(below)) => self.transformed(node, self.expanded(below, input)?),
        }
    }
}
