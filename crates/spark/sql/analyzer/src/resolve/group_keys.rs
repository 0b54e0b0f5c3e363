//! Which key of GROUP BY an expression means, where several have equal values.
//!
//! That matters for random keys, and in grouping sets, which make each key null on its own. A key that is given by an alias
//! or its ordinal belongs to that element of the select list. One that is written out stands for each equal expression.

use std::collections::HashSet;

use andiron_functions::scalar::effects::{Effects, has_subquery};
use andiron_plan::spec::{self, GroupKind, Literal};
use andiron_planner::resolved::OutputColumn;
use andiron_values::SparkError;
use datafusion::logical_expr::Expr;

use super::aggregates::has_aggregate;
use super::aliases::replace_aliases;
use super::items::Item;
use super::names::column_name;
use super::scope::Scope;
use super::subqueries;
use crate::rewrites::decorrelate::arguments;
use crate::rewrites::equivalence::is_same;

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

/// Rejects separate keys with equal expressions, because the stored state of a stream has each expression once.
pub(super) fn check_stream_keys(keys: &[Key]) -> Result<(), SparkError> {
    for (at, (key, column)) in keys.iter().enumerate() {
        if let Some((_, first)) = keys[..at].iter().find(|(earlier, _)| is_same(earlier, key)) {
            let what =
                format!("grouping a stream by `{}` and `{}`, which have the same expression", first.name, column.name);
            return Err(SparkError::unsupported(what).with_note("Compute them as columns before the aggregation."));
        }
    }
    Ok(())
}

/// Rejects a lateral alias of a key of sets whose expression another element has too, because a copy could mean either.
pub(super) fn check_lateral_keys(scope: &Scope<'_>, aggregate: &spec::Aggregate) -> Result<(), SparkError> {
    let list = if has_sets(aggregate) { aggregate.aggregates.as_slice() } else { &[] };
    for (at, element) in list.iter().enumerate() {
        let spec::Expr::Alias { expr, .. } = element else { continue };
        let is_equal = |other: &&spec::Expr| matches!(other, spec::Expr::Alias { expr: value, .. } if value == expr);
        if has_aggregate(expr) || list.iter().filter(is_equal).count() == 1 {
            continue;
        }
        let is_column = |name: &[String]| scope.is_column(name);
        if list[at + 1..].iter().any(|later| replace_aliases(later, &list[at..=at], &is_column) != *later) {
            return Err(SparkError::unsupported(
                "a lateral column alias of an expression that grouping sets select twice",
            ));
        }
    }
    Ok(())
}

/// The keys of all grouping expressions, one for each column.
pub(super) fn distinct(keys: &[Vec<Key>]) -> Vec<Key> {
    let mut seen = HashSet::new();
    keys.iter().flatten().filter(|(_, column)| seen.insert(&column.internal)).cloned().collect()
}

/// The key that an expression stands for. It has a `name` if it is a whole element of the select list.
pub(super) fn key_of<'k>(
    expr: &Expr,
    name: Option<&str>,
    keys: &'k [Key],
    aggregate: &spec::Aggregate,
) -> Option<&'k OutputColumn> {
    let mut equal = keys.iter().filter(|(key, _)| is_same(key, expr)).map(|(_, column)| column);
    equal.clone().next()?;
    if let Some(own) = equal.clone().find(|key| name.is_some_and(|name| key.name.eq_ignore_ascii_case(name))) {
        return Some(own);
    }
    if is_constant(expr) {
        return equal.find(|key| has_sets(aggregate) && is_written_out(&key.name, aggregate));
    }
    equal.min_by_key(|key| (!is_in_a_set(&key.name, aggregate), is_alias(&key.name, aggregate)))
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
    !is_alias(name, aggregate) && aggregate.grouping.iter().any(|key| !is_ordinal(key) && column_name(key) == name)
}

fn is_in_a_set(name: &str, aggregate: &spec::Aggregate) -> bool {
    let GroupKind::GroupingSets(sets) = &aggregate.kind else { return true };
    sets.iter().flatten().any(|key| column_name(key).eq_ignore_ascii_case(name))
}

/// Gives each item that is a key with a subquery the key's value. Two resolutions of IN have different internal names.
pub(super) fn share_subqueries(items: &mut [Item], keys: &[Vec<Key>], aggregate: &spec::Aggregate) {
    for (written, keys) in aggregate.grouping.iter().zip(keys) {
        let is_written = |element: &&spec::Expr| match element {
            spec::Expr::Alias { expr, .. } => **expr == *written,
            other => *other == written,
        };
        for (key, column) in keys.iter().filter(|(key, _)| arguments::has_subquery(key)) {
            let element = aggregate.aggregates.iter().find(is_written);
            if subqueries::occurs_in(written) && element.is_none() {
                continue;
            }
            let name = element.and_then(alias_of).unwrap_or(&column.name);
            let mut named = items.iter_mut().filter(|item| item.name == name);
            if let (Some(item), None) = (named.next(), named.next()) {
                item.value.expr = key.clone();
            }
        }
    }
}
