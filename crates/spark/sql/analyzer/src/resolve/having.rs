//! HAVING, whose names can mean keys, or elements of the select list.

use std::sync::Arc;

use andiron_functions::scalar::effects::{Effects, has_subquery};
use andiron_plan::spec::{self, GroupKind, RelationNode as Node};
use andiron_planner::plans::extended;
use andiron_planner::resolved::OutputColumn;
use andiron_values::{SparkError, settings};
use arrow::datatypes::Field;
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Expr, LogicalPlan};

use super::aggregates::has_aggregate;
use super::aliases::{replace_aliases, with_replaced_parts};
use super::group_keys::{Key, alias_of, has_sets};
use super::items::Item;
use super::names::pretty;
use super::python_calls::has_part;
use super::scope::{Scope, column};
use super::sorting::is_qualified_column;
use super::{Resolver, windows};
use crate::rewrites::equivalence::is_same;

pub(super) struct Having {
    pub(super) condition: Expr,
    /// The items that it reads as columns, by position and internal name. It has copies of the others.
    columns: Vec<(usize, String)>,
}

impl Having {
    /// Computes those items above the groups, and replaces them with their columns.
    pub(super) fn input(&self, groups: LogicalPlan, items: &mut [Item]) -> Result<LogicalPlan, SparkError> {
        let mut added = Vec::new();
        for (at, internal) in &self.columns {
            added.push(std::mem::replace(&mut items[*at].value.expr, column(internal)).alias(internal));
        }
        extended(groups, added)
    }
}

impl Resolver<'_> {
    /// With a legacy setting, HAVING without GROUP BY filters the select list.
    pub(super) fn having_as_where(&self, aggregate: &spec::Aggregate) -> Option<Box<spec::Relation>> {
        let is_global = aggregate.kind == GroupKind::GroupBy && aggregate.grouping.is_empty();
        let condition =
            aggregate.having.as_ref().filter(|_| is_global && self.session.conf().value(settings::HAVING_AS_WHERE))?;
        let list = Node::Project { input: aggregate.input.clone(), expressions: aggregate.aggregates.clone() };
        Some(Box::new(Node::Filter { input: Box::new(list.into()), condition: condition.clone() }.into()))
    }

    /// Resolves the condition over the input. `items` is the resolved select list.
    pub(super) fn having(
        &self,
        scope: &Scope<'_>,
        aggregate: &spec::Aggregate,
        keys: &[Key],
        items: &[Item],
    ) -> Result<Option<Having>, SparkError> {
        let Some(having) = &aggregate.having else { return Ok(None) };
        windows::check_no_windows(having, "HAVING clause")?;

        // A copy of a random item has other values, and that of a key of sets may mean another key.
        let needs_column = |item: &Item| {
            let value = &item.value.expr;
            let is_key =
                keys.iter().any(|(key, column)| self.same_name(&column.name, &item.name) && is_same(key, value));
            if has_subquery(value) {
                return is_key;
            }
            ((is_key && has_sets(aggregate)) || !Effects::of(value).is_deterministic())
                && windows::check_none_in(value, &item.name).is_ok()
        };
        let mut list = aggregate.aggregates.clone();
        let mut columns = Vec::new();
        let mut visible = scope.columns.to_vec();
        let mut fields = scope.schema.fields().to_vec();
        for element in list.iter_mut().filter(|it| mentions(having, std::slice::from_ref(it))) {
            let found = items.iter().position(|item| Some(&*item.name) == alias_of(element));
            let Some(at) = found.filter(|at| needs_column(&items[*at])) else { continue };
            let added = self.column_for(&items[at]);
            *element = spec::Expr::attribute([&added.name]).alias(&items[at].name);
            fields.push(Arc::new(Field::new(&added.internal, items[at].value.data_type.clone(), true)));
            columns.push((at, added.internal.clone()));
            visible.push(added);
        }
        list.extend(aggregate.aggregates.iter().filter_map(with_own_name));

        let schema = DFSchema::from_unqualified_fields(fields.into(), Default::default())?;
        let scope = Scope { columns: &visible, schema: &schema, ..*scope };
        let value = scope.expr(&without_aliases(&scope, having, &list, keys, has_sets(aggregate)))?;
        Ok(Some(Having { condition: scope.boolean(value, &pretty(having))?, columns }))
    }

    fn column_for(&self, item: &Item) -> OutputColumn {
        OutputColumn {
            name: self.ids.alias(),
            internal: self.ids.column(),
            qualifiers: Vec::new(),
            identity: Default::default(),
            metadata: Arc::clone(&item.metadata),
            interval_fields: item.interval_fields,
            udt: item.udt.clone(),
        }
    }
}

/// Whether an expression has the alias of one of these elements.
pub(super) fn mentions(expr: &spec::Expr, list: &[spec::Expr]) -> bool {
    replace_aliases(expr, list, &|_| false) != *expr
}

/// `t.a` as `t.a AS a`.
fn with_own_name(element: &spec::Expr) -> Option<spec::Expr> {
    let spec::Expr::Attribute { name, .. } = element else { return None };
    name.last().filter(|_| name.len() > 1).map(|last| element.clone().alias(last))
}

/// Decides between an alias and a column of the same name. In `SELECT year(day) AS day .. GROUP BY 1 HAVING year(day) > 2000`
/// it is the column. Over grouping sets Spark prefers only a key that is a plain name, and only in a condition without
/// aggregates. It refuses such a name beside `grouping`, where the key wins here. Beside a window function the alias wins.
fn without_aliases(
    scope: &Scope<'_>,
    having: &spec::Expr,
    list: &[spec::Expr],
    keys: &[Key],
    has_sets: bool,
) -> spec::Expr {
    let has_window = |expr: &spec::Expr| windows::check_no_windows(expr, "").is_err();
    if list.iter().any(has_window) {
        let with_aliases = with_elements(scope, having, list, &|_| false);
        if !has_window(&with_aliases) && scope.expr(&with_aliases).is_ok() {
            return with_aliases;
        }
    }
    let is_key = |part: &spec::Expr| {
        let may_be_key = if has_sets { matches!(part, spec::Expr::Attribute { .. }) } else { !has_aggregate(part) };
        may_be_key && scope.expr(part).is_ok_and(|value| keys.iter().any(|(key, _)| is_same(key, &value.expr)))
    };
    let is_grouping =
        |part: &spec::Expr| matches!(part, spec::Expr::Function(call) if call.name.starts_with("grouping"));
    let with_keys = with_elements(scope, having, list, &is_key);
    if has_sets && has_aggregate(&with_keys) && !has_part(having, &is_grouping) {
        return with_elements(scope, having, list, &|_| false);
    }
    with_keys
}

/// Replaces aliases with their elements, except in the parts that stay.
fn with_elements(
    scope: &Scope<'_>,
    expr: &spec::Expr,
    list: &[spec::Expr],
    stays: &dyn Fn(&spec::Expr) -> bool,
) -> spec::Expr {
    if !mentions(expr, list) || stays(expr) {
        return expr.clone();
    }
    let spec::Expr::Attribute { name, .. } = expr else {
        return with_replaced_parts(expr, &|part| with_elements(scope, part, list, stays));
    };
    // The first part of a name may be both an alias and a table.
    let element = replace_aliases(expr, list, &|_| false);
    if is_qualified_column(scope, name) && scope.expr(&element).is_err() { expr.clone() } else { element }
}
