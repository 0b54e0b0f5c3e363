//! Projections: select lists, and adding, dropping, renaming and casting columns.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use andiron_plan::spec::{self, NamedExpr, RelationNode as Node};
use andiron_planner::Resolved;
use andiron_planner::column_ids::original;
use andiron_planner::resolved::OutputColumn;
use andiron_values::limits::{COPIED_OPERAND_NODES_MAX, EXPANDED_ALIAS_NODES_MAX};
use andiron_values::{SparkError, settings};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{Column, DFSchema, Result as DataFusionResult};
use datafusion::logical_expr::{Expr, ExprSchemable as _, LogicalPlan, Projection};

use super::Resolver;
use super::aliases::replace_aliases;
use super::items::Item;
use super::names::{column_name, pretty};
use super::python_calls::has_part;
use super::scope::{Scope, is_visible};
use super::walk::{map_children, parts};
use super::{size, time_windows, windows};
use crate::rewrites::{decorrelate, shared_calls};

/// Whether an expression may have a different value each time it is evaluated.
fn is_random(expr: &spec::Expr) -> bool {
    let random = ["rand", "random", "randn", "uuid", "shuffle"];
    let is_unseeded = |f: &spec::Function| matches!((&*f.name, f.arguments.len()), ("randstr", 1) | ("uniform", 2));
    matches!(expr, spec::Expr::Function(f) if is_unseeded(f) || random.iter().any(|name| f.name.eq_ignore_ascii_case(name)))
        || matches!(expr, spec::Expr::PythonUdf(udf) if !udf.deterministic)
        || parts(expr).into_iter().any(is_random)
}

fn node_count(expr: &spec::Expr) -> usize {
    1 + parts(expr).into_iter().map(node_count).sum::<usize>()
}

/// The expression as Spark prints it when it refers to aliases of its own select list.
fn with_lateral_references(expr: &spec::Expr, is_column: &dyn Fn(&[String]) -> bool) -> spec::Expr {
    match expr {
        spec::Expr::Attribute { name, .. } if !is_column(name) => {
            spec::Expr::attribute([format!("lateralAliasReference({})", name.join("."))])
        }
        other => map_children(other, &|part| with_lateral_references(part, is_column)),
    }
}

/// How the rows of a select list are grouped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Grouping {
    None,
    Plain,
    Sets,
}

/// An element with its value in a call that changes nothing. An expression around a copy of it then matches no key of
/// grouping sets, which would be null in other rows.
fn enclosed(element: &spec::Expr) -> spec::Expr {
    let same = |value: &spec::Expr| match value {
        spec::Expr::Literal(_) => value.clone(),
        _ => spec::Expr::function("coalesce", vec![value.clone()]),
    };
    if let spec::Expr::Alias { .. } = element { map_children(element, &same) } else { element.clone() }
}

impl Resolver<'_> {
    pub(super) fn project(&self, input: Resolved, expressions: &[spec::Expr]) -> Result<Resolved, SparkError> {
        let grouping = if self.is_grouped(expressions) { Grouping::Plain } else { Grouping::None };
        self.with_laterals(input, expressions, grouping, |input, list| self.project_list(input, list))
    }

    fn is_grouped(&self, list: &[spec::Expr]) -> bool {
        list.iter()
            .any(|e| super::aggregates::has_aggregate(e) || super::python_calls::has_python_aggregate(self.session, e))
    }

    /// Resolves a select list with lateral column aliases: an element may refer to an earlier alias, unless an input
    /// column has that name.
    pub(super) fn with_laterals(
        &self,
        input: Resolved,
        list: &[spec::Expr],
        grouping: Grouping,
        select: impl Fn(Resolved, &[spec::Expr]) -> Result<Resolved, SparkError>,
    ) -> Result<Resolved, SparkError> {
        let scope = self.scope(&input);
        // An outer column or a variable of the alias's name takes precedence only if lateral aliases are turned off.
        let is_off = !self.session.conf().value(settings::LATERAL_ALIASES);
        let is_column = |name: &[String]| {
            scope.is_column(name) || (is_off || name.len() > 1) && scope.attribute(name, None).is_ok()
        };
        let mut aliases = HashSet::new();
        let may_be_lateral = list.iter().any(|element| {
            let is_alias = |part: &spec::Expr| {
                matches!(part, spec::Expr::Attribute { name, .. }
                    if name.first().is_some_and(|first| aliases.contains(&first.to_lowercase())) && !is_column(name))
            };
            let found = !aliases.is_empty() && has_part(element, &is_alias);
            if let spec::Expr::Alias { names, .. } = element {
                aliases.extend(names.iter().map(|name| name.to_lowercase()));
            }
            found
        });
        if !may_be_lateral {
            return select(input, list);
        }

        // The column of a time window is added later, and some functions need no parentheses.
        let has_window = list.iter().any(|element| time_windows::find(element).is_some());
        let is_column = |name: &[String]| is_column(name) || scope.bare_function(name).is_some();
        if has_window && let Ok(rows) = select(input.clone(), list) {
            return Ok(rows);
        }
        let (mut rows, mut expanded, mut is_lateral) = (input.clone(), Vec::with_capacity(list.len()), false);
        let (mut random, mut copies) = (Vec::new(), Vec::new());
        for element in list {
            let replaced = replace_aliases(element, &copies, &is_column);
            let is_changed = replaced != *element;
            if is_changed && node_count(&replaced) > EXPANDED_ALIAS_NODES_MAX {
                return Err(SparkError::too_large(
                    "An expression with its lateral aliases",
                    EXPANDED_ALIAS_NODES_MAX,
                    "nodes",
                ));
            }
            if is_changed && replace_aliases(element, &random, &is_column) != *element {
                return Err(SparkError::unsupported("a lateral column alias in a select list with random values"));
            }
            is_lateral |= is_changed;
            let mut replaced = match element {
                spec::Expr::Alias { .. } => replaced,
                _ if !is_changed => replaced,
                spec::Expr::Attribute { .. } => replaced.alias(column_name(element)),
                spec::Expr::Cast { expr, .. }
                    if matches!(**expr, spec::Expr::Attribute { .. }) && !scope.has_earlier_names() =>
                {
                    replaced.alias(column_name(element))
                }
                other => replaced.alias(column_name(&with_lateral_references(other, &is_column))),
            };

            // An expression that must not be copied into later elements becomes a column first. That fails for a
            // generator, which then stays as it is.
            if let spec::Expr::Alias { expr, .. } = &mut replaced
                && grouping == Grouping::None
                && (self.is_volatile(expr) || node_count(expr) > COPIED_OPERAND_NODES_MAX)
                && let Ok((extended, column)) = self.with_hidden_column(rows.clone(), &self.ids.alias(), expr)
            {
                (rows, **expr) = (extended, column);
            }
            random.extend(self.is_random(&replaced).then(|| replaced.clone()));
            copies.push(if grouping == Grouping::Sets { enclosed(&replaced) } else { replaced.clone() });
            expanded.push(replaced);
        }

        if !is_lateral {
            return select(input, list);
        }
        select(rows, &expanded)
    }

    /// Whether a copy of an expression may have other values.
    pub(super) fn is_volatile(&self, expr: &spec::Expr) -> bool {
        // An aggregation can copy a lateral alias of these: with a seed, a copy in the same projection has equal values.
        let copied = ["monotonically_increasing_id", "randstr", "uniform"];
        self.is_random(expr)
            || self.has_random_subquery(expr)
            || has_part(expr, &|part| matches!(part, spec::Expr::Function(call) if copied.contains(&&*call.name)))
    }

    fn is_random(&self, expr: &spec::Expr) -> bool {
        is_random(expr) || self.routines.is_random(expr)
    }

    fn project_list(&self, input: Resolved, expressions: &[spec::Expr]) -> Result<Resolved, SparkError> {
        if self.is_grouped(expressions) {
            return self.aggregate_all(input, expressions);
        }
        let (input, windowed) = self.windowed(input, [expressions])?;
        if let Some([expressions]) = windowed {
            return self.project_list(input, &expressions);
        }
        self.generate(input, expressions)
    }

    /// Resolves an element of a select list to one column, or to several for a star or a pattern.
    pub(super) fn items(&self, scope: &Scope<'_>, expression: &spec::Expr) -> Result<Vec<Item>, SparkError> {
        let mut items = self.sql_items(scope, expression)?;
        scope.set_udts(&mut items, expression, |scope, expression| {
            Ok(self
                .sql_items(scope, expression)?
                .into_iter()
                .map(|item| (item.value.data_type, item.metadata))
                .collect())
        });
        Ok(items)
    }

    /// The columns of several elements.
    pub(super) fn all_items<'e>(
        &self,
        scope: &Scope<'_>,
        list: impl IntoIterator<Item = &'e spec::Expr>,
    ) -> Result<Vec<Item>, SparkError> {
        let items = list.into_iter().map(|element| self.items(scope, element)).collect::<Result<Vec<_>, _>>()?;
        Ok(items.into_iter().flatten().collect())
    }

    /// Like [`Self::items`], but does not derive user-defined types.
    fn sql_items(&self, scope: &Scope<'_>, expression: &spec::Expr) -> Result<Vec<Item>, SparkError> {
        match expression {
            spec::Expr::Star { .. } | spec::Expr::Regex { .. } => scope.star_items(expression),
            spec::Expr::Attribute { name, plan_id, .. } if scope.bare_function(name).is_none() => {
                let (value, source) = scope.attribute(name, *plan_id)?;
                // A column or field is named as in the query, whatever its original case.
                let requested_name = column_name(expression);
                Ok(vec![match source {
                    // A hidden column that is selected by name becomes visible.
                    Some(source) if !is_visible(source) => {
                        let qualifiers = source.qualifiers.iter().filter(|name| *name != super::scope::HIDDEN);
                        let identity = source.identity.revealed();
                        Item { qualifiers: qualifiers.cloned().collect(), identity, ..Item::new(requested_name, value) }
                    }
                    Some(source) => Item { value, name: requested_name, ..Item::kept(source, DataType::Null) },
                    None => scope.item(requested_name, expression, value)?,
                }])
            }
            spec::Expr::Alias { expr, names, .. } => {
                let value = scope.expr(expr)?;
                let name = names.first().cloned().unwrap_or_else(|| pretty(expr));
                Ok(vec![scope.item(name, expression, value)?])
            }
            other => {
                let value = scope.expr(other)?;
                Ok(vec![scope.item(scope.name_of(other), other, value)?])
            }
        }
    }

    /// Builds the projection of `items`, above the nodes that compute their subqueries and window functions.
    pub(super) fn projection(&self, plan: LogicalPlan, mut items: Vec<Item>) -> Result<Resolved, SparkError> {
        size::check_columns(&items)?;
        let plan = decorrelate::computed(&self.ids, plan, items.iter_mut().map(|item| &mut item.value.expr))?;
        let plan = windows::computed(&self.ids, plan, items.iter_mut().map(|item| &mut item.value.expr))?;

        let plan =
            shared_calls::computed(&self.ids, plan, items.iter_mut().map(|item| &mut item.value.expr).collect())?;

        let mut used = HashSet::new();
        let mut exprs = Vec::with_capacity(items.len());
        let mut columns: Vec<OutputColumn> = Vec::with_capacity(items.len());
        for item in items {
            let value = item.value.expr;
            let internal = match &value {
                Expr::Column(c) if c.relation.is_none() && c.name.starts_with('#') && used.insert(c.name.clone()) => {
                    c.name.clone()
                }
                Expr::Column(c) if columns.iter().any(|it| it.internal == c.name && it.name == item.name) => {
                    self.ids.repeated(&c.name)
                }
                _ => self.ids.column(),
            };
            let is_kept = matches!(&value, Expr::Column(c) if c.name == internal);
            exprs.push(if is_kept { value } else { value.alias(&internal) });
            columns.push(OutputColumn {
                name: item.name,
                internal,
                qualifiers: item.qualifiers,
                identity: item.identity,
                metadata: item.metadata,
                interval_fields: item.interval_fields,
                udt: item.udt,
            });
        }

        Ok(Resolved { plan: LogicalPlan::Projection(wide_projection(exprs, plan)?), columns })
    }

    pub(super) fn check_distinct_names<'n>(&self, names: impl Iterator<Item = &'n str>) -> Result<(), SparkError> {
        let mut seen = HashSet::new();
        for name in names {
            if !seen.insert(self.folded_name(name)) {
                let message =
                    format!("The column `{name}` already exists. Choose another name or rename the existing column.");
                return Err(SparkError::analysis("COLUMN_ALREADY_EXISTS", "42711", message));
            }
        }
        Ok(())
    }

    pub(super) fn with_columns(&self, input: Resolved, columns: &[NamedExpr]) -> Result<Resolved, SparkError> {
        let aliased = |c: &NamedExpr| spec::Expr::Alias {
            expr: Box::new(c.expr.clone()),
            names: vec![c.name.clone()],
            metadata: c.metadata.clone(),
        };
        self.check_distinct_names(columns.iter().map(|column| column.name.as_str()))?;

        let star = spec::Expr::Star { target: Vec::new(), plan_id: None, except: Vec::new() };
        let list: Vec<_> = std::iter::once(star).chain(columns.iter().map(aliased)).collect();
        let all = self.project(input, &list)?;
        let scope = self.scope(&all);
        let (old, new) = all.columns.split_at(all.columns.len().saturating_sub(columns.len()));
        let named = |among: &[OutputColumn], c: &OutputColumn| {
            among.iter().position(|other| self.same_name(&other.name, &c.name))
        };
        if new.iter().all(|c| named(old, c).is_none()) {
            return Ok(all);
        }

        // A new column replaces every old column of its name.
        let kept = old
            .iter()
            .map(|c| named(new, c).map_or(c, |index| &new[index]))
            .chain(new.iter().filter(|c| named(old, c).is_none()));
        let mut items = kept.map(|c| Ok(Item::kept(c, scope.type_of(c)?))).collect::<Result<Vec<_>, SparkError>>()?;

        let LogicalPlan::Projection(both) = &all.plan else { return self.projection(all.plan.clone(), items) };
        // One projection instead of two keeps long chains of `withColumn` shallow.
        for item in &mut items {
            if let Expr::Column(reference) = &item.value.expr {
                item.value.expr = both.expr[both.schema.index_of_column(reference)?].clone().unalias();
            }
        }
        self.projection(both.input.as_ref().clone(), items)
    }

    pub(super) fn drop_columns(
        &self,
        input: Resolved,
        columns: &[spec::Expr],
        names: &[String],
    ) -> Result<Resolved, SparkError> {
        let scope = self.scope(&input);
        let mut dropped: HashSet<String> = HashSet::new();
        for expression in columns {
            if let spec::Expr::Attribute { name, plan_id, .. } = expression {
                match scope.attribute(name, *plan_id) {
                    // The fallback to names of Spark Connect does not apply here.
                    Ok((_, Some(source))) if plan_id.is_some_and(|frame| !scope.is_of_frame(source, frame)) => {}
                    Ok((_, Some(source))) => {
                        dropped.insert(original(&source.internal).to_owned());
                    }
                    // Dropping a column that does not exist is not an error.
                    Ok((_, None)) => {}
                    Err(error) if is_ignored_by_drop(&scope, &error, *plan_id) => {}
                    Err(error) => return Err(error),
                }
            }
        }

        let keep = |c: &&OutputColumn| {
            !dropped.contains(original(&c.internal)) && !names.iter().any(|n| self.same_name(n, &c.name))
        };
        let items = input.columns.iter().filter(keep).map(|c| Ok(Item::kept(c, scope.type_of(c)?)));
        let items = items.collect::<Result<Vec<_>, SparkError>>()?;
        self.projection(input.plan.clone(), items)
    }
}

/// Equals [`Projection::try_new`], which searches the input's schema twice for each column that is passed on.
fn wide_projection(exprs: Vec<Expr>, input: LogicalPlan) -> DataFusionResult<Projection> {
    let input = Arc::new(input);
    let available = input.schema();
    if !available.functional_dependencies().is_empty() {
        return Projection::try_new(exprs, input);
    }

    let unqualified = available.iter().filter(|(qualifier, _)| qualifier.is_none());
    let by_name: HashMap<_, _> = unqualified.map(|(_, field)| (field.name(), field)).collect();
    let field_of = |expr: &Expr| match expr {
        Expr::Column(Column { relation: None, name, .. }) if let Some(field) = by_name.get(name) => {
            Ok((None, Arc::clone(field)))
        }
        other => other.to_field(available),
    };
    let fields = exprs.iter().map(field_of).collect::<DataFusionResult<_>>()?;
    let schema = DFSchema::new_with_metadata(fields, available.metadata().clone())?;
    Projection::try_new_with_schema(exprs, input, Arc::new(schema))
}

/// Merges a projection that only adds columns into the one below, if it reads only what that one passes on. For a long
/// chain of `withColumn`, DataFusion would take time by the cube of its length to do the same.
pub(super) fn with_merged_additions(plan: LogicalPlan) -> Result<LogicalPlan, SparkError> {
    let LogicalPlan::Projection(upper) = &plan else { return Ok(plan) };
    let LogicalPlan::Projection(lower) = &*upper.input else { return Ok(plan) };
    let Some((kept, added)) = upper.expr.split_at_checked(lower.expr.len()) else { return Ok(plan) };

    let is_kept = |(expr, field): (&Expr, &FieldRef)| expr.try_as_col().is_some_and(|it| it.name == *field.name());
    let passed: HashSet<&Column> = lower.expr.iter().filter_map(Expr::try_as_col).collect();
    let reads_passed = |expr: &Expr| expr.column_refs().is_subset(&passed);
    // The projection of a scan passes nothing on, and must stay as it is.
    if passed.is_empty() || !kept.iter().zip(lower.schema.fields()).all(is_kept) || !added.iter().all(reads_passed) {
        return Ok(plan);
    }

    let exprs = [&lower.expr, added].concat();
    let merged = Projection::try_new_with_schema(exprs, Arc::clone(&lower.input), Arc::clone(&upper.schema))?;
    Ok(LogicalPlan::Projection(merged))
}

/// Whether the error of a column in `drop` only says that the input lacks it.
fn is_ignored_by_drop(scope: &Scope<'_>, error: &SparkError, frame: Option<i64>) -> bool {
    let class = error.class().unwrap_or_default();
    match class.split('.').next().unwrap_or(class) {
        "MISSING_ATTRIBUTES" => true,
        // A local Spark has failed at `frame["name"]` already.
        "UNRESOLVED_COLUMN" | "FIELD_NOT_FOUND" => frame.is_none_or(|frame| !scope.is_local_frame(frame)),
        // The columns of this DataFrame are unknown. Only Spark Connect 4 takes them all for missing.
        "CANNOT_RESOLVE_DATAFRAME_COLUMN" => scope.settings().spark_4,
        _ => false,
    }
}

/// Checks that a relation with `count` columns gets as many `aliases`, or none.
pub(super) fn check_aliases(relation: &Node, count: usize, aliases: &[String]) -> Result<(), SparkError> {
    let (class, state) = match relation {
        _ if aliases.is_empty() || aliases.len() == count => return Ok(()),
        Node::Values { .. } => ("INVALID_INLINE_TABLE.NUM_COLUMNS_MISMATCH", "42000"),
        Node::TableFunction { .. } => ("NUM_TABLE_VALUE_ALIASES_MISMATCH", "42826"),
        _ => ("ASSIGNMENT_ARITY_MISMATCH", "42802"),
    };
    let message = format!(
        "The number of columns or variables assigned or aliased: {} does not match the number of source expressions: {count}.",
        aliases.len()
    );
    Err(SparkError::analysis(class, state, message))
}

/// Gives a relation a name, and its leading columns new ones.
pub(super) fn aliased(mut input: Resolved, name: &[String], columns: &[String]) -> Resolved {
    for (i, c) in input.columns.iter_mut().enumerate() {
        c.qualify(name);
        if let Some(name) = columns.get(i) {
            c.name.clone_from(name);
        }
    }
    input
}

/// `toDF`.
pub(super) fn renamed(mut input: Resolved, names: &[String]) -> Result<Resolved, SparkError> {
    if names.len() != input.columns.len() {
        return Err(SparkError::illegal_argument(format!(
            "requirement failed: The number of columns doesn't match.\nOld column names ({}): {}\nNew column names ({}): {}",
            input.columns.len(),
            input.columns.iter().map(|c| c.name.as_str()).collect::<Vec<_>>().join(", "),
            names.len(),
            names.join(", ")
        )));
    }
    for (column, name) in input.columns.iter_mut().zip(names) {
        column.rename(name);
        column.qualifiers.clear();
    }
    Ok(input)
}
