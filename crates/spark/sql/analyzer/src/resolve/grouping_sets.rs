//! ROLLUP, CUBE and GROUPING SETS, and the function `grouping`.

use std::sync::Arc;

use andiron_plan::spec::{self, GroupKind};
use andiron_planner::Resolved;
use andiron_planner::plans::projected;
use andiron_values::SparkError;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Aggregate, Expr, Filter, GroupingSet, LogicalPlan, lit};

use super::Resolver;
use super::aggregates::no_grouping_sets;
use super::group_keys::{Key, has_sets, key_of};
use super::grouping::{key_columns, named};
use super::scope::{Scope, column};
use crate::rewrites::equivalence::is_same;
use crate::rewrites::grouping_sets::{aggregated, listed};

impl Resolver<'_> {
    /// The sets of key columns, given the keys of each grouping expression.
    pub(super) fn grouping_sets(
        &self,
        scope: &Scope<'_>,
        aggregate: &spec::Aggregate,
        keys: &[Vec<Key>],
    ) -> Result<GroupingSet, SparkError> {
        let all = keys.concat();
        let columns = key_columns(&all);
        let GroupKind::GroupingSets(sets) = &aggregate.kind else {
            let has_repeats = (1..columns.len()).any(|index| columns[..index].contains(&columns[index]));
            let sets = if aggregate.kind == GroupKind::Cube {
                GroupingSet::Cube(columns)
            } else {
                GroupingSet::Rollup(columns)
            };
            // DataFusion takes a repeated key only in a list of sets.
            return Ok(if has_repeats { GroupingSet::GroupingSets(listed(&sets)?) } else { sets });
        };

        let of_member = |member: &spec::Expr| match aggregate.grouping.iter().position(|key| key == member) {
            Some(index) => Ok(key_columns(&keys[index])),
            None => {
                let value = scope.expr(member)?.expr;
                let index = all.iter().position(|(key, _)| is_same(key, &value)).ok_or_else(|| {
                    let message = format!("{} is not in the GROUP BY list.", super::pretty(member));
                    SparkError::plain(andiron_values::Exception::Analysis, message)
                })?;
                Ok(vec![columns[index].clone()])
            }
        };
        let of_set = |set: &Vec<spec::Expr>| {
            let members = set.iter().map(of_member).collect::<Result<Vec<_>, SparkError>>()?.concat();
            Ok(columns.iter().filter(|key| members.contains(key)).cloned().collect())
        };
        Ok(GroupingSet::GroupingSets(sets.iter().map(of_set).collect::<Result<_, SparkError>>()?))
    }

    /// Aggregates the rows of `keyed` by each set. As in Spark, not even the empty set has a row for empty input, and a key that
    /// is in every set does not become nullable.
    pub(super) fn aggregate_sets(
        &self,
        (input, keyed): (&Resolved, LogicalPlan),
        keys: &[Key],
        sets: GroupingSet,
        calls: Vec<Expr>,
    ) -> Result<LogicalPlan, SparkError> {
        let (grouped, is_group) = aggregated(&self.ids, keyed, &key_columns(keys), sets, calls)?;
        let scope = self.scope_of(&[], &grouped.schema);
        let is_required = |name: &str| match grouped.group_expr.as_slice() {
            [Expr::GroupingSet(GroupingSet::GroupingSets(sets))] => {
                sets.iter().all(|set| set.contains(&column(name)))
                    && grouped.input.schema().field_with_unqualified_name(name).is_ok_and(|field| !field.is_nullable())
            }
            _ => false,
        };

        let mut exprs = Vec::new();
        for name in grouped
            .schema
            .fields()
            .iter()
            .map(|field| field.name())
            .filter(|name| *name != Aggregate::INTERNAL_GROUPING_ID)
        {
            exprs.push(if is_required(name) {
                scope.with_nullability(scope.typed(column(name))?, false).expr.alias(name)
            } else {
                column(name)
            });
        }

        for (_, unused) in
            keys.iter().filter(|(_, key_column)| !grouped.schema.has_column_with_unqualified_name(&key_column.internal))
        {
            let field = grouped.input.schema().field_with_unqualified_name(&unused.internal)?;
            exprs.push(lit(ScalarValue::try_new_null(field.data_type())?).alias(&unused.internal));
        }

        let grouped = named(LogicalPlan::Aggregate(grouped), input, keys);
        let found = Filter::try_new(is_group, Arc::new(grouped))?;
        projected(LogicalPlan::Filter(found), exprs)
    }
}

/// Binds the arguments of `grouping(..)` to key columns; without arguments it refers to all keys. Other aggregates are
/// unchanged.
pub(super) fn bind_grouping_call(expr: Expr, keys: &[Key], aggregate: &spec::Aggregate) -> Result<Expr, SparkError> {
    let Expr::AggregateFunction(mut call) = expr else { return Ok(expr) };
    if call.func.name() != "grouping" {
        return Ok(Expr::AggregateFunction(call));
    }
    if !has_sets(aggregate) {
        return Err(no_grouping_sets());
    }

    call.params.args = if matches!(call.params.args.as_slice(), [Expr::Literal(ScalarValue::UInt8(_), _)]) {
        keys.iter().map(|(_, key_column)| column(&key_column.internal)).collect()
    } else {
        let of_key = |arg: &Expr| {
            let constant = || keys.iter().find(|(key, _)| key == arg).map(|(_, key_column)| key_column);
            key_of(arg, None, keys, aggregate).or_else(constant).map(|key_column| column(&key_column.internal))
        };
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
