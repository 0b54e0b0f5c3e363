//! Groups: GROUP BY through Connect and SQL, `count()` over everything, duplicates.

use std::cell::RefCell;
use std::sync::Arc;

use andiron_plan::spec::{self, GroupKind};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{
    Aggregate, Distinct, Expr, Filter, GroupingSet, LogicalPlan, LogicalPlanBuilder, Projection,
};

use super::Resolver;
use super::names::pretty;
use super::over_rows::has_aggregate;
use super::project::Item;
use super::scope::{Aggregates, Scope, Typed, column, fresh};
use super::walk::with_parts;
use crate::resolved::OutputColumn;
use crate::{Resolved, SparkError};

impl Resolver<'_> {
    /// A select list of aggregates over all rows.
    pub(super) fn aggregate_all(&self, input: Resolved, expressions: &[spec::Expr]) -> Result<Resolved, SparkError> {
        let aggregate = spec::Aggregate {
            input: Box::new(spec::RelationNode::OneRow.into()),
            kind: GroupKind::GroupBy,
            grouping: Vec::new(),
            aggregates: expressions.to_vec(),
            is_select_list: true,
            having: None,
        };
        self.aggregate(input, &aggregate)
    }

    pub(super) fn aggregate(&self, input: Resolved, aggregate: &spec::Aggregate) -> Result<Resolved, SparkError> {
        self.with_laterals(input, &aggregate.aggregates, |input, list| {
            self.aggregate_list(input, &spec::Aggregate { aggregates: list.to_vec(), ..aggregate.clone() })
        })
    }

    fn aggregate_list(&self, input: Resolved, aggregate: &spec::Aggregate) -> Result<Resolved, SparkError> {
        let (input, windowed) = self.windowed(input, [&aggregate.grouping, &aggregate.aggregates])?;
        if let Some([grouping, aggregates]) = windowed {
            return self.aggregate_list(input, &spec::Aggregate { grouping, aggregates, ..aggregate.clone() });
        }
        // Grouping expressions become columns first, so that everything afterwards compares columns.
        let scope = self.scope(&input);
        let mut grouping = Vec::new();
        // Where the keys of each expression begin.
        let mut starts = Vec::with_capacity(aggregate.grouping.len() + 1);
        for expression in &aggregate.grouping {
            starts.push(grouping.len());
            grouping.extend(self.grouping_items(&scope, expression, aggregate)?);
        }
        starts.push(grouping.len());
        let mut keys: Vec<(Expr, OutputColumn)> = Vec::new();
        for item in grouping {
            let own = OutputColumn {
                name: item.name,
                internal: fresh(),
                qualifiers: item.qualifiers,
                plan_ids: item.plan_ids,
                metadata: item.metadata,
            };
            keys.push((item.value.expr, own));
        }
        let aggregates = RefCell::new(Aggregates::default());
        let gathering = scope.gathering(&aggregates);
        let mut items: Vec<Item> = Vec::new();
        for expression in &aggregate.aggregates {
            items.extend(self.items(&gathering, expression)?);
        }
        let having = match &aggregate.having {
            Some(having) => Some(self.having(&gathering, having, aggregate)?),
            None => None,
        };
        // The input with its keys as columns of their own.
        let mut exprs: Vec<Expr> = input.columns.iter().map(|c| column(&c.internal)).collect();
        exprs.extend(keys.iter().map(|(expr, own)| expr.clone().alias(&own.internal)));
        let keyed = LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(input.plan.clone()))?);
        let key_exprs: Vec<Expr> = keys.iter().map(|(_, own)| column(&own.internal)).collect();
        let found = aggregates.into_inner().found;
        let is_plain = key_exprs.is_empty() || matches!(aggregate.kind, GroupKind::GroupBy | GroupKind::Pivot { .. });
        let calls = found
            .iter()
            .map(|(expr, name, _)| Ok(of_keys(expr.clone(), &keys, is_plain)?.alias(name)))
            .collect::<Result<Vec<_>, SparkError>>()?;
        let group_exprs = match &aggregate.kind {
            _ if is_plain => key_exprs,
            GroupKind::Rollup => vec![Expr::GroupingSet(GroupingSet::Rollup(key_exprs))],
            GroupKind::Cube => vec![Expr::GroupingSet(GroupingSet::Cube(key_exprs))],
            GroupKind::GroupingSets(sets) => {
                let of_set = |set: &Vec<spec::Expr>| -> Vec<Expr> {
                    let places = set.iter().filter_map(|e| aggregate.grouping.iter().position(|own| own == e));
                    places.flat_map(|at| key_exprs[starts[at]..starts[at + 1]].to_vec()).collect()
                };
                vec![Expr::GroupingSet(GroupingSet::GroupingSets(sets.iter().map(of_set).collect()))]
            }
            GroupKind::GroupBy | GroupKind::Pivot { .. } => key_exprs,
        };
        let mut plan = if group_exprs.is_empty() && calls.is_empty() {
            // A select list without any aggregate function after all.
            return Err(SparkError::internal("an aggregation without keys and functions"));
        } else {
            LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(keyed), group_exprs, calls)?)
        };
        if let Some(having) = having {
            let condition = self.over_groups(having, &keys, &input, "HAVING")?;
            plan = LogicalPlan::Filter(Filter::try_new(condition, Arc::new(plan))?);
        }
        let mut output = Vec::new();
        if !aggregate.is_select_list {
            for (_, own) in &keys {
                let data_type = plan.schema().field_with_unqualified_name(&own.internal)?.data_type().clone();
                output.push(Item::kept(own, data_type));
            }
        }
        for mut item in items {
            item.value.expr = self.over_groups(item.value.expr, &keys, &input, &item.name)?;
            output.push(item);
        }
        self.projection(plan, output)
    }

    /// The items of a grouping expression: in SQL a number or an alias refers to the select list.
    fn grouping_items(
        &self,
        scope: &Scope<'_>,
        expression: &spec::Expr,
        aggregate: &spec::Aggregate,
    ) -> Result<Vec<Item>, SparkError> {
        if aggregate.is_select_list {
            if let spec::Expr::Literal(spec::Literal::Integer(position)) = expression {
                let at = usize::try_from(*position).ok().and_then(|p| p.checked_sub(1));
                return match at.and_then(|at| aggregate.aggregates.get(at)) {
                    Some(element) => self.items(scope, element),
                    None => Err(SparkError::analysis(
                        "GROUP_BY_POS_OUT_OF_RANGE",
                        "42805",
                        format!(
                            "GROUP BY position {position} is not in select list (valid range is [1, {}]).",
                            aggregate.aggregates.len()
                        ),
                    )),
                };
            }
            if let spec::Expr::Attribute { name, .. } = expression
                && let [name] = name.as_slice()
                && name.eq_ignore_ascii_case("all")
                && scope.attribute(std::slice::from_ref(name), None).is_err()
            {
                let plain = aggregate.aggregates.iter().filter(|e| !has_aggregate(e));
                return Ok(plain
                    .map(|e| self.items(scope, e))
                    .collect::<Result<Vec<_>, _>>()?
                    .into_iter()
                    .flatten()
                    .collect());
            }
            if let spec::Expr::Attribute { name, .. } = expression
                && let [name] = name.as_slice()
                && scope.attribute(std::slice::from_ref(name), None).is_err()
            {
                for element in &aggregate.aggregates {
                    if let spec::Expr::Alias { names, .. } = element
                        && names.iter().any(|n| scope.same_name(n, name))
                    {
                        return self.items(scope, element);
                    }
                }
            }
        }
        self.items(scope, expression)
    }

    /// A condition over groups, in which aliases of the select list may stand.
    fn having(&self, scope: &Scope<'_>, having: &spec::Expr, aggregate: &spec::Aggregate) -> Result<Expr, SparkError> {
        let replaced = replace_aliases(having, &aggregate.aggregates, &|name| scope.attribute(name, None).is_ok());
        let value: Typed = scope.expr(&replaced)?;
        scope.boolean(value, &pretty(having))
    }

    /// An expression over the input as one over groups: what is a key becomes its column, anything else of the input is refused.
    fn over_groups(
        &self,
        expr: Expr,
        keys: &[(Expr, OutputColumn)],
        input: &Resolved,
        name: &str,
    ) -> Result<Expr, SparkError> {
        let rewritten = expr
            .transform_down(|e| match keys.iter().find(|(key, _)| *key == e) {
                Some((_, own)) => Ok(Transformed::new(column(&own.internal), true, TreeNodeRecursion::Jump)),
                None => Ok(Transformed::no(e)),
            })?
            .data;
        let mut stray = None;
        rewritten.apply(|e| {
            if let Expr::Column(c) = e
                && let Some(of) = input.columns.iter().find(|own| own.internal == c.name)
            {
                stray = Some(of.name.clone());
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        match stray {
            None => Ok(rewritten),
            Some(stray) => Err(SparkError::analysis(
                "MISSING_AGGREGATION",
                "42803",
                format!(
                    "The non-aggregating expression \"{stray}\" is based on columns which are not participating in the GROUP BY clause.\n\
                     Add the columns or the expression to the GROUP BY, aggregate the expression, or use \"any_value({stray})\" if you do not care which of the values within a group is returned."
                ),
            )
            .with("expression", format!("\"{name}\""))
            .with("expressionAnyValue", format!("\"any_value({stray})\""))),
        }
    }

    pub(super) fn deduplicate(&self, input: Resolved, columns: &[String], all: bool) -> Result<Resolved, SparkError> {
        if all || columns.is_empty() {
            let plan = LogicalPlan::Distinct(Distinct::All(Arc::new(input.plan)));
            return Ok(Resolved { plan, columns: input.columns });
        }
        let scope = self.scope(&input);
        let keys = columns
            .iter()
            .map(|c| Ok(scope.attribute(std::slice::from_ref(c), None)?.0.expr))
            .collect::<Result<Vec<_>, SparkError>>()?;
        let everything = input.columns.iter().map(|c| column(&c.internal)).collect::<Vec<_>>();
        let plan = LogicalPlanBuilder::from(input.plan.clone()).distinct_on(keys, everything, None)?.build()?;
        Ok(Resolved { plan, columns: input.columns })
    }
}

/// `grouping(..)` asks about keys, without arguments about all of them; any other aggregate stays as it is.
fn of_keys(expr: Expr, keys: &[(Expr, OutputColumn)], is_plain: bool) -> Result<Expr, SparkError> {
    let Expr::AggregateFunction(mut call) = expr else { return Ok(expr) };
    if call.func.name() != "grouping" {
        return Ok(Expr::AggregateFunction(call));
    }
    if is_plain {
        return Err(super::over_rows::no_grouping());
    }
    call.params.args = if matches!(call.params.args.as_slice(), [] | [Expr::Literal(..)]) {
        keys.iter().map(|(_, own)| column(&own.internal)).collect()
    } else {
        let of_key = |arg: &Expr| keys.iter().find(|(key, _)| key == arg).map(|(_, own)| column(&own.internal));
        call.params.args.iter().map(of_key).collect::<Option<Vec<_>>>().ok_or_else(|| {
            SparkError::analysis(
                "GROUPING_COLUMN_MISMATCH",
                "42803",
                "Column of grouping can't be found in grouping columns.",
            )
        })?
    };
    Ok(Expr::AggregateFunction(call))
}

/// Puts select-list elements in the place of their aliases.
pub(super) fn replace_aliases(
    expr: &spec::Expr,
    list: &[spec::Expr],
    is_column: &dyn Fn(&[String]) -> bool,
) -> spec::Expr {
    use spec::Expr as E;
    let E::Attribute { name, .. } = expr else {
        return with_parts(expr, &|part| replace_aliases(part, list, is_column));
    };
    let Some((alias, fields)) = name.split_first().filter(|_| !is_column(name)) else { return expr.clone() };
    let found = list.iter().find_map(|element| match element {
        E::Alias { expr, names, .. } if names.iter().any(|n| n.eq_ignore_ascii_case(alias)) => Some((**expr).clone()),
        _ => None,
    });
    let Some(found) = found else { return expr.clone() };
    fields.iter().fold(found, |child, field| E::ExtractValue {
        child: Box::new(child),
        extraction: Box::new(E::Literal(spec::Literal::String(field.clone()))),
    })
}
