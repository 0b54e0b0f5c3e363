//! Aggregation: GROUP BY from Connect and SQL, global aggregates, and deduplication.

use std::cell::RefCell;
use std::sync::Arc;

use andiron_plan::spec::{self, GroupKind};
use andiron_planner::Resolved;
use andiron_planner::plans::{extended, projected};
use andiron_planner::resolved::OutputColumn;
use andiron_planner::streaming::{
    Deduplicate, SessionAggregate, is_session_window, plan_of, row_count, with_column_names, with_key_names,
};
use andiron_traversal::Traverse as _;
use andiron_values::conf::SparkVersion;
use andiron_values::keys::{check_group_key, check_set_column};
use andiron_values::{SparkError, settings};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::{Aggregate, Expr, GroupingSet, LogicalPlan, LogicalPlanBuilder, lit};

use super::aggregates::has_aggregate;
use super::aliases::replace_aliases;
use super::group_keys::{
    Key, check_lateral_keys, check_stream_keys, distinct, has_sets, is_repetition, key_of, share_subqueries,
};
use super::grouping_sets::bind_grouping_call;
use super::items::Item;
use super::names::pretty;
use super::project::Grouping;
use super::python_calls::has_part;
use super::scope::{Aggregates, HIDDEN, Scope, column};
use super::sorting::is_all;
use super::{Resolver, subqueries, time_windows, windows};
use crate::rewrites::decorrelate;
use crate::rewrites::grouping_sets::keys_of_sessions;
use crate::strings::groups as collated;

impl Resolver<'_> {
    /// A global aggregation: a select list of aggregates without GROUP BY.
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
        self.check_python_aggregates(&input, aggregate)?;
        check_lateral_keys(&self.scope(&input), aggregate)?;
        let grouping = if has_sets(aggregate) { Grouping::Sets } else { Grouping::Plain };
        let keys = self.with_local_names(&input, aggregate, &aggregate.grouping);
        let list = self.with_local_names(&input, aggregate, &aggregate.aggregates);
        self.with_laterals(input, &list, grouping, |input, list| {
            self.with_generators(input, list, |input, list| {
                // The input is resolved, and a copy of it would take time for each level below.
                let aggregate = spec::Aggregate {
                    input: Box::new(spec::RelationNode::OneRow.into()),
                    kind: aggregate.kind.clone(),
                    grouping: keys.clone(),
                    aggregates: list.to_vec(),
                    is_select_list: aggregate.is_select_list,
                    having: aggregate.having.clone(),
                };
                self.aggregate_list(input, &aggregate)
            })
        })
    }

    /// Gives the keys or the aggregates of a program for a local Spark the names that they have there.
    fn with_local_names(&self, input: &Resolved, aggregate: &spec::Aggregate, list: &[spec::Expr]) -> Vec<spec::Expr> {
        if aggregate.is_select_list || !self.session.conf().is_of_local_program() {
            return list.to_vec();
        }
        let scope = self.scope(input);
        let named = |element: &spec::Expr| match scope.name_in_groups(element) {
            Some(name) if time_windows::find(element).is_none() => element.clone().alias(name),
            _ => element.clone(),
        };
        list.iter().map(named).collect()
    }

    fn aggregate_list(&self, input: Resolved, aggregate: &spec::Aggregate) -> Result<Resolved, SparkError> {
        // `groupingSets` without columns groups by the members of its sets, and returns only the aggregates.
        if let (GroupKind::GroupingSets(sets), []) = (&aggregate.kind, aggregate.grouping.as_slice())
            && let members @ [_, ..] = sets.concat().as_slice()
        {
            let is_first = |(at, member): &(usize, &spec::Expr)| !members[..*at].contains(member);
            let grouping = members.iter().enumerate().filter(is_first).map(|(_, member)| member.clone()).collect();
            return self
                .aggregate_list(input, &spec::Aggregate { grouping, is_select_list: true, ..aggregate.clone() });
        }
        let (input, windowed) = self.windowed(input, [&aggregate.grouping, &aggregate.aggregates])?;
        if let Some([grouping, aggregates]) = windowed {
            let kind = time_windows::in_sets(aggregate, &grouping);
            return self.aggregate_list(input, &spec::Aggregate { kind, grouping, aggregates, ..aggregate.clone() });
        }
        // Each empty set is a group of its own, like that of a constant. In Spark 4.3 a single one is no grouping at all.
        if let (GroupKind::GroupingSets(sets), []) = (&aggregate.kind, aggregate.grouping.as_slice())
            && (sets.len() > 1
                || !input.is_streaming() && self.session.conf().version() < SparkVersion { major: 4, minor: 3 })
        {
            let grouping = vec![spec::Expr::Literal(spec::Literal::Boolean(true))];
            let kind = GroupKind::GroupingSets(vec![grouping.clone(); sets.len().max(1)]);
            return self
                .aggregate_list(input, &spec::Aggregate { kind, grouping, is_select_list: true, ..aggregate.clone() });
        }

        let scope = self.scope(&input);
        let is_plain = !has_sets(aggregate);
        let is_stream = self.reads_stream(&input.plan)?;
        let mut keys_by_expression = self.grouping_keys(&scope, aggregate)?;
        if is_stream {
            check_stream_keys(&distinct(&keys_by_expression))?;
        }
        let all_keys = if is_stream { distinct(&keys_by_expression) } else { keys_by_expression.concat() };
        let key_values = all_keys.into_iter().map(|(key, _)| key);
        let aggregates = RefCell::new(Aggregates::by_keys(key_values.collect(), !is_plain));
        let aggregate_scope = scope.with_aggregates(&aggregates);
        if aggregates.borrow().has_nested_keys() {
            // A key must have the type that it has in the select list, where the keys inside it may be null.
            keys_by_expression = self.grouping_keys(&aggregate_scope, aggregate)?;
        }
        let keys = distinct(&keys_by_expression);

        let mut items = self.all_items(&aggregate_scope, &aggregate.aggregates)?;
        share_subqueries(&mut items, &keys_by_expression, aggregate);
        let having = self.having(&aggregate_scope, aggregate, &keys, &items)?;

        let calls = aggregates.take().found.into_iter();
        let calls = calls.map(|(expr, name, _)| Ok(bind_grouping_call(expr, &keys, aggregate)?.alias(name)));
        let sets = (!is_plain).then(|| self.grouping_sets(&scope, aggregate, &keys_by_expression)).transpose()?;
        let mut plan = self.grouped(&input, &keys, sets, calls.collect::<Result<_, SparkError>>()?)?;
        plan = collated::with_representatives(plan)?;
        if aggregate.aggregates.iter().chain(&aggregate.having).any(subqueries::occurs_in) {
            plan = with_input_names(plan, &keys)?;
        }
        let mut output = Vec::new();
        for (expr, key_column) in keys_by_expression.iter().flatten().filter(|_| !aggregate.is_select_list) {
            output.push(Item::kept(key_column, scope.typed(expr.clone())?.data_type));
        }
        for item in &mut items {
            let value = std::mem::take(&mut item.value.expr);
            item.value.expr = self.over_groups(value, &keys, &input, aggregate, Some(&item.name))?;
        }
        if let Some(having) = having {
            plan = having.input(plan, &mut items)?;
            let condition = self.over_groups(having.condition, &keys, &input, aggregate, None)?;
            plan = decorrelate::filter(&self.ids, plan, condition)?;
        }
        output.extend(items);
        // A key of grouping sets is null in some rows, so it is another column.
        for item in output.iter_mut().filter(|_| !is_plain) {
            item.identity = Default::default();
        }
        self.projection(plan, output)
    }

    /// The plan that has a row for each group, with its keys and the results of the aggregate `calls`.
    fn grouped(
        &self,
        input: &Resolved,
        keys: &[Key],
        sets: Option<GroupingSet>,
        mut calls: Vec<Expr>,
    ) -> Result<LogicalPlan, SparkError> {
        let conf = self.session.conf();
        let is_correlated = self.outer.noted() > 0 && !input.plan.all_out_ref_exprs().is_empty();
        if is_correlated {
            conf.check(&format!(
                "{} in a correlated subquery",
                if keys.is_empty() { "an aggregation" } else { "GROUP BY" }
            ))?;
        }
        let skips_empty = is_correlated && self.outer.is_predicate && conf.value(settings::EXISTS_SKIPS_EMPTY_GROUPS);
        let count = (sets.is_none() && keys.is_empty() && (calls.is_empty() || skips_empty)).then(|| self.ids.column());
        calls.extend(count.iter().map(|count| row_count().alias(count)));

        for (key, key_column) in keys {
            let value = self.scope(input).typed(key.clone())?;
            calls.extend(collated::representative(&input.plan, value.into(), &key_column.internal)?);
        }

        let mut keyed = self.aggregation_input(input, keys, &mut calls)?;
        let reads_stream = self.reads_stream(&input.plan)?;
        let mut session = session_key(input, keys);
        if let Some(position) = session.take_if(|_| !reads_stream) {
            let window = &keys[position].1.internal;
            let others = sets.as_ref().map_or(Ok(key_columns(keys)), |sets| keys_of_sessions(sets, &column(window)))?;
            let others = others.iter().filter_map(Expr::try_as_col).map(|key| key.name.as_str());
            keyed = self.with_merged_sessions(keyed, window, &Vec::from_iter(others.filter(|key| key != window)))?;
        }

        let aggregate = match (sets, session) {
            (Some(_), Some(_)) => return Err(SparkError::unsupported("session windows in grouping sets of a stream")),
            (Some(sets), None) => return self.aggregate_sets((input, keyed), keys, sets, calls),
            (None, _) => Aggregate::try_new(Arc::new(keyed), key_columns(keys), calls)?,
        };
        let plan = match session {
            Some(window) => named(plan_of(SessionAggregate { aggregate, window }), input, keys),
            None if reads_stream => named(LogicalPlan::Aggregate(aggregate), input, keys),
            None => LogicalPlan::Aggregate(aggregate),
        };
        let Some(count) = count.filter(|_| skips_empty) else { return Ok(plan) };
        decorrelate::filter(&self.ids, plan, column(&count).gt(lit(0i64)))
    }

    /// Computes the grouping expressions as columns, so that everything afterwards compares columns, and the subqueries
    /// of the aggregate `calls`.
    fn aggregation_input(&self, input: &Resolved, keys: &[Key], calls: &mut [Expr]) -> Result<LogicalPlan, SparkError> {
        let scope = self.scope(input);
        let mut exprs: Vec<Expr> = input.columns.iter().map(|c| column(&c.internal)).collect();
        for (expr, key_column) in keys.iter().filter(|(expr, key_column)| *expr != column(&key_column.internal)) {
            exprs.push(scope.key(scope.typed(expr.clone())?).expr.alias(&key_column.internal));
        }

        let keyed = projected(decorrelate::computed(&self.ids, input.plan.clone(), exprs.iter_mut())?, exprs)?;
        let mut keyed = decorrelate::computed(&self.ids, keyed, calls.iter_mut())?;
        if keys.is_empty() && calls.iter().any(uses_moments) {
            keyed = self.in_local_partitions(&keyed).unwrap_or(keyed);
        }
        Ok(keyed)
    }

    /// The keys of each grouping expression. Equal keys share a column.
    fn grouping_keys(&self, scope: &Scope<'_>, aggregate: &spec::Aggregate) -> Result<Vec<Vec<Key>>, SparkError> {
        let is_plain = !has_sets(aggregate);
        let mut all: Vec<Vec<Key>> = Vec::new();
        for expression in &aggregate.grouping {
            windows::check_no_windows(expression, "GROUP BY clause")?;
            let items = self.grouping_items(scope, expression, aggregate).map_err(|error| match error.class() {
                Some("INVALID_WHERE_CONDITION") => {
                    let class = if let spec::Expr::Literal(_) = expression {
                        "GROUP_BY_POS_AGGREGATE"
                    } else {
                        "GROUP_BY_AGGREGATE"
                    };
                    let message =
                        format!("Aggregate functions are not allowed in GROUP BY, but found {}.", pretty(expression));
                    SparkError::analysis(class, "42903", message)
                }
                _ => error,
            })?;

            items.iter().try_for_each(|item| windows::check_none_in(&item.value.expr, &item.name))?;
            items.iter().try_for_each(|item| check_group_key(&item.name, &item.value.data_type))?;
            let keys =
                items.into_iter().map(|Item { value, name, qualifiers, identity, metadata, interval_fields, udt }| {
                    let is_repeated = |known: &&Key| is_repetition(known, &value.expr, &name, aggregate);
                    let internal = match (all.iter().flatten().find(is_repeated), scope.key(value.clone()).expr) {
                        (Some((_, known)), _) => known.internal.clone(),
                        (None, Expr::Column(plain)) if is_plain => plain.name,
                        _ => self.ids.column(),
                    };
                    (value.expr, OutputColumn { name, internal, qualifiers, identity, metadata, interval_fields, udt })
                });
            all.push(keys.collect());
        }
        Ok(all)
    }

    /// Resolves a grouping expression. In SQL, an ordinal or an alias refers to the select list.
    fn grouping_items(
        &self,
        scope: &Scope<'_>,
        expression: &spec::Expr,
        aggregate: &spec::Aggregate,
    ) -> Result<Vec<Item>, SparkError> {
        let (conf, list) = (self.session.conf(), &aggregate.aggregates);
        let is_column = |name: &[String]| scope.is_column(name) || name.first().is_some_and(|first| first == HIDDEN);
        let is_other = |part: &spec::Expr| matches!(part, spec::Expr::Attribute { name, .. } if !is_column(name));
        match expression {
            _ if !aggregate.is_select_list => self.items(scope, expression),
            spec::Expr::Literal(spec::Literal::Integer(position)) if conf.value(settings::GROUP_BY_ORDINAL) => {
                let element = usize::try_from(*position).ok().and_then(|position| list.get(position.checked_sub(1)?));
                let size = list.len();
                let message =
                    format!("GROUP BY position {position} is not in select list (valid range is [1, {size}]).");
                self.items(
                    scope,
                    element.ok_or_else(|| SparkError::analysis("GROUP_BY_POS_OUT_OF_RANGE", "42805", message))?,
                )
            }
            _ if is_all(scope, expression) => self.all_items(scope, list.iter().filter(|e| !has_aggregate(e))),
            _ if has_part(expression, &is_other) && conf.value(settings::GROUP_BY_ALIASES) => {
                let aliased = |element: &spec::Expr| match element {
                    spec::Expr::Alias { .. } | spec::Expr::Star { .. } => element.clone(),
                    _ => element.clone().alias(scope.name_of(element)),
                };
                let key = replace_aliases(expression, &Vec::from_iter(list.iter().map(aliased)), &is_column);
                let named = list.iter().find(|it| {
                    matches!(it, spec::Expr::Alias { expr, names, .. }
                    if **expr == key && scope.same_name(&names.concat(), &pretty(expression)))
                });
                self.items(scope, named.unwrap_or(&key))
            }
            _ => self.items(scope, expression),
        }
    }

    /// Rewrites an expression over the input into one over groups. Grouping expressions become their columns; any other
    /// input column is an error. `name` is that of its column; HAVING has none.
    fn over_groups(
        &self,
        expr: Expr,
        keys: &[Key],
        input: &Resolved,
        aggregate: &spec::Aggregate,
        name: Option<&str>,
    ) -> Result<Expr, SparkError> {
        let mut name_of_whole = name;
        let rewritten = expr
            .transform_down(|e| match key_of(&e, name_of_whole.take(), keys, aggregate) {
                // The literals of HAVING are never keys.
                Some(key_column) if name.is_some() || e.as_literal().is_none() => {
                    Ok(Transformed::new(column(&key_column.internal), true, TreeNodeRecursion::Jump))
                }
                _ => Ok(Transformed::no(e)),
            })?
            .data;

        let mut ungrouped = None;
        rewritten.apply(|e| {
            let outer = decorrelate::subquery_of(e).into_iter().flat_map(|subquery| &subquery.outer_ref_columns);
            for part in outer.chain([e]) {
                if let Expr::Column(c) | Expr::OuterReferenceColumn(_, c) = part
                    && !keys
                        .iter()
                        .any(|(key, key_column)| key_column.internal == c.name || key.try_as_col() == Some(c))
                    && let Some(input_column) = input.columns.iter().find(|key_column| key_column.internal == c.name)
                    && (part != e || e.try_as_col().is_some())
                {
                    ungrouped = Some(input_column.name.clone());
                }
            }
            Ok(TreeNodeRecursion::Continue)
        })?;

        match ungrouped {
            None => Ok(rewritten),
            Some(ungrouped) if name.is_none() => Err(SparkError::unresolved_column(&ungrouped, &keys.iter().map(|(_, key_column)| key_column.name.clone()).collect::<Vec<_>>())),
            Some(_) if keys.is_empty() && aggregate.grouping.iter().any(|key| is_all(&self.scope(input), key)) => Err(SparkError::analysis("UNRESOLVED_ALL_IN_GROUP_BY", "42803", "Cannot infer grouping columns for GROUP BY ALL based on the select clause. Please explicitly specify the grouping columns.")),
            Some(_) if keys.is_empty() => Err(SparkError::analysis("MISSING_GROUP_BY", "42803", "The query does not include a GROUP BY clause. Add GROUP BY or turn it into the window functions using OVER clauses.")),
            Some(ungrouped) => Err(SparkError::analysis(
                "MISSING_AGGREGATION",
                "42803",
                format!(
                    "The non-aggregating expression \"{ungrouped}\" is based on columns which are not participating in the GROUP BY clause.\n\
                     Add the columns or the expression to the GROUP BY, aggregate the expression, or use \"any_value({ungrouped})\" if you do not care which of the values within a group is returned."
                ),
            )
            .with("expression", format!("\"{}\"", name.unwrap_or_default()))
            .with("expressionAnyValue", format!("\"any_value({ungrouped})\""))),
        }
    }

    /// Keeps the first row for each value of the named columns, or of all columns if none is named.
    pub(super) fn deduplicate(
        &self,
        input: Resolved,
        names: &[String],
        within_watermark: bool,
    ) -> Result<Resolved, SparkError> {
        let scope = self.scope(&input);
        let mut items = scope.kept_items()?;
        if let Some(missing) = names.iter().find(|name| !items.iter().any(|item| self.same_name(name, &item.name))) {
            return Err(SparkError::unresolved_column(missing, &scope.suggestions(missing)));
        }

        let is_key = |column_name: &str| names.is_empty() || names.iter().any(|name| self.same_name(name, column_name));
        for item in items.iter().filter(|item| is_key(&item.name)) {
            check_set_column(&item.name, &item.value.data_type)?;
            collated::check_keys(&input.plan, [&item.value.data_type])?;
        }
        if self.reads_stream(&input.plan)? {
            // In a stream Spark does not normalize the keys, so 0.0 and -0.0 differ.
            let Resolved { plan, columns } = self.projection(input.plan.clone(), items)?;
            let mut keys: Vec<_> = columns.iter().filter(|c| is_key(&c.name)).collect();
            keys.sort_by_key(|key| names.iter().position(|name| self.same_name(name, &key.name)));
            let keys = keys.into_iter().map(|key| key.internal.clone()).collect();
            let plan = with_column_names(plan_of(Deduplicate { input: plan, keys, within_watermark }), &columns);
            return Ok(Resolved { plan, columns });
        }

        for item in items.iter_mut().filter(|item| is_key(&item.name)) {
            item.value = scope.normalized(item.value.clone());
        }
        let rows = self.projection(input.plan.clone(), items)?;
        let Resolved { plan, columns } = self.with_sessions_of(rows, is_key)?;
        if names.is_empty() {
            return Ok(Resolved { plan: collated::distinct(plan)?, columns });
        }
        let keys =
            columns.iter().zip(collated::keys(&plan)).filter(|(c, _)| is_key(&c.name)).map(|(_, key)| key).collect();
        let everything = columns.iter().map(|c| column(&c.internal)).collect();
        Ok(Resolved { plan: LogicalPlanBuilder::from(plan).distinct_on(keys, everything, None)?.build()?, columns })
    }
}

/// The position of the key that is a session window.
fn session_key(input: &Resolved, keys: &[Key]) -> Option<usize> {
    keys.iter().position(|(key, _)| key.try_as_col().is_some_and(|key| is_session_window(&input.plan, &key.name)))
}

fn uses_moments(call: &Expr) -> bool {
    matches!(call.clone().unalias(), Expr::AggregateFunction(call) if andiron_functions::aggregates::uses_moments(&call.func))
}

/// Notes the names of the input and the keys of a streaming aggregation.
pub(super) fn named(aggregation: LogicalPlan, input: &Resolved, keys: &[Key]) -> LogicalPlan {
    let columns: Vec<_> = input.columns.iter().chain(keys.iter().map(|(_, key_column)| key_column)).cloned().collect();
    let computed = keys.iter().filter(|(expr, _)| expr.try_as_col().is_none());
    with_key_names(aggregation, &columns, computed.map(|(_, key_column)| key_column.internal.clone()).collect())
}

pub(super) fn key_columns(keys: &[Key]) -> Vec<Expr> {
    keys.iter().map(|(_, key_column)| column(&key_column.internal)).collect()
}

/// Repeats the keys that are renamed columns under the names by which subqueries refer to them.
fn with_input_names(groups: LogicalPlan, keys: &[Key]) -> Result<LogicalPlan, SparkError> {
    let mut seen = std::collections::HashSet::new();
    let renamed = keys.iter().filter_map(|(expr, key)| {
        expr.try_as_col()
            .filter(|old| old.name != key.internal && seen.insert(&old.name))
            .map(|old| column(&key.internal).alias(&old.name))
    });
    extended(groups, renamed)
}
