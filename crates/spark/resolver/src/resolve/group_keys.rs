//! Which key of GROUP BY an expression means, where several have equal values.
//!
//! That matters for random keys, and in grouping sets, which make each key null on its own. A key that is given by an alias
//! or its ordinal belongs to that element of the select list. One that is written out stands for each equal expression.

use andiron_functions::scalar::effects::{Effects, has_subquery};
use andiron_plan::spec::{self, GroupKind, Literal};
use andiron_planner::resolved::OutputColumn;
use andiron_rewrites::equivalence::is_same;
use datafusion::logical_expr::Expr;

/// A grouping expression, and its column.
pub(super) type Key = (Expr, OutputColumn);

pub(super) fn has_sets(aggregate: &spec::Aggregate) -> bool {
    !aggregate.grouping.is_empty() && !matches!(aggregate.kind, GroupKind::GroupBy | GroupKind::Pivot { .. })
}

/// Whether a further grouping expression with this value and name is a known key again.
pub(super) fn is_repetition((key, column): &Key, value: &Expr, name: &str, aggregate: &spec::Aggregate) -> bool {
    let has_alias = || has_sets(aggregate) && (is_alias(name, aggregate) || is_alias(&column.name, aggregate));
    is_same(key, value)
        && (column.name.eq_ignore_ascii_case(name) || (Effects::of(key).is_deterministic() && !has_alias()))
}

/// The key that an expression stands for. It has a `name` if it is a whole element of the select list.
pub(super) fn key_of<'k>(
    expr: &Expr,
    name: Option<&str>,
    keys: &'k [Key],
    aggregate: &spec::Aggregate,
) -> Option<&'k OutputColumn> {
    let mut equal = keys.iter().filter(|(key, _)| is_same(key, expr)).map(|(_, column)| column);
    let first = equal.clone().next()?;
    if let Some(own) = equal.clone().find(|key| name.is_some_and(|name| key.name.eq_ignore_ascii_case(name))) {
        return Some(own);
    }
    if is_constant(expr) {
        return equal.find(|key| has_sets(aggregate) && is_written_out(&key.name, aggregate));
    }
    equal.find(|key| !is_alias(&key.name, aggregate)).or(Some(first))
}

fn is_constant(expr: &Expr) -> bool {
    !expr.any_column_refs() && !has_subquery(expr) && Effects::of(expr).is_deterministic()
}

fn is_alias(name: &str, aggregate: &spec::Aggregate) -> bool {
    let list = if aggregate.is_select_list { &aggregate.aggregates } else { &aggregate.grouping };
    list.iter().filter_map(alias_of).any(|alias| alias.eq_ignore_ascii_case(name))
}

pub(super) fn alias_of(element: &spec::Expr) -> Option<&str> {
    let spec::Expr::Alias { names, .. } = element else { return None };
    names.first().map(String::as_str)
}

fn is_written_out(name: &str, aggregate: &spec::Aggregate) -> bool {
    let is_ordinal = |key: &spec::Expr| matches!(key, spec::Expr::Literal(Literal::Integer(_)));
    !is_alias(name, aggregate) && !aggregate.grouping.iter().all(is_ordinal)
}
