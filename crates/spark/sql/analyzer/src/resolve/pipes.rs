//! The pipe operators that the parser cannot write as other relations.

use andiron_plan::spec::{Aggregate, Expr, GroupKind, Literal, NamedExpr, PipeOperator, RelationNode};
use andiron_planner::Resolved;
use andiron_values::SparkError;

use super::Resolver;

impl Resolver<'_> {
    pub(super) fn pipe(&self, input: Resolved, operator: &PipeOperator) -> Result<Resolved, SparkError> {
        match operator {
            PipeOperator::Set { column, value } => {
                self.scope(&input).attribute(std::slice::from_ref(column), None)?;
                let name = column.clone();
                self.with_columns(input, &[NamedExpr { name, expr: value.clone(), metadata: None }])
            }
            PipeOperator::Drop(names) => {
                names.iter().try_for_each(|name| self.scope(&input).attribute(name, None).map(drop))?;
                self.project(input, &[Expr::Star { target: Vec::new(), plan_id: None, except: names.clone() }])
            }
            PipeOperator::Aggregate { grouping, aggregates } => {
                let aggregate = Aggregate {
                    input: Box::new(RelationNode::OneRow.into()),
                    kind: GroupKind::GroupBy,
                    grouping: grouping.iter().map(|key| by_name(key, &input)).collect::<Result<_, _>>()?,
                    aggregates: aggregates.clone(),
                    is_select_list: false,
                    having: None,
                };
                self.aggregate(input, &aggregate)
            }
        }
    }
}

/// Replaces an ordinal with that column of the input.
fn by_name(key: &Expr, input: &Resolved) -> Result<Expr, SparkError> {
    let Expr::Literal(Literal::Integer(ordinal)) = key else { return Ok(key.clone()) };
    let column = usize::try_from(*ordinal).ok().and_then(|ordinal| input.columns.get(ordinal.checked_sub(1)?));
    column.map(|column| Expr::attribute([&column.name])).ok_or_else(|| {
        let message =
            format!("GROUP BY position {ordinal} is not in the input (valid range is [1, {}]).", input.columns.len());
        SparkError::analysis("GROUP_BY_POS_OUT_OF_RANGE", "42805", message)
    })
}
