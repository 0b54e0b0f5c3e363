//! Joins.

use andiron_plan::spec::{self, JoinCriteria, JoinKind, RelationNode as Node};
use andiron_planner::plans::{joined, projected};
use andiron_planner::resolved::OutputColumn;
use andiron_planner::streaming::{is_stream, with_column_names};
use andiron_planner::{Resolved, products};
use andiron_values::{SparkError, settings};
use arrow::datatypes::DataType;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan, Operator};

use super::coerce::sql_name;
use super::hidden::{Hidden, qualified_names, trimmed};
use super::items::Item;
use super::python_calls::as_table;
use super::scope::{column, is_visible};
use super::{Names, Resolver, pretty, subqueries, windows};
use crate::rewrites::decorrelate;

/// The left and the right column for one name in USING.
type KeyPair = [OutputColumn; 2];

/// A qualifier of the hidden keys on the right side of a join of streams, whose stored state has no column for them.
const NOT_IN_STATE: &str = "\u{1}not in state";

/// Whether a hidden column can be read. Fails if it cannot, and the reference must not mean another column of its name.
pub(super) fn is_reachable(hidden: &OutputColumn, reference: &spec::Expr) -> Result<bool, SparkError> {
    if !hidden.qualifiers.iter().any(|qualifier| qualifier == NOT_IN_STATE) {
        return Ok(true);
    }
    if matches!(reference, spec::Expr::Attribute { name, plan_id: None, .. } if name.len() == 1) {
        return Ok(false);
    }
    let what =
        format!("reading one side's key `{}` of a join with USING on the right of a join of streams", hidden.name);
    Err(SparkError::unsupported(what)
        .with_note("Use the key's plain name, or select it under an alias before the second join."))
}

/// Makes IN of a null unknown even for a subquery without rows, as a legacy setting does in an outer join.
fn with_null_in_empty(condition: &spec::Expr) -> spec::Expr {
    match condition {
        spec::Expr::Subquery { kind: spec::SubqueryKind::In { values, .. }, .. } if values.len() == 1 => {
            let branches = vec![(spec::Expr::function("isnotnull", values.clone()), condition.clone())];
            spec::Expr::Case { operand: None, branches, otherwise: None }
        }
        other => spec::walk::map_children(other, &with_null_in_empty),
    }
}

impl Resolver<'_> {
    pub(super) async fn join(
        &self,
        join: &spec::Join,
        names: &Names,
        depth: usize,
    ) -> Result<(Resolved, Hidden), SparkError> {
        let kind = match join.kind {
            JoinKind::Inner | JoinKind::Cross => JoinType::Inner,
            JoinKind::FullOuter => JoinType::Full,
            JoinKind::LeftOuter => JoinType::Left,
            JoinKind::RightOuter => JoinType::Right,
            JoinKind::LeftAnti => JoinType::LeftAnti,
            JoinKind::LeftSemi => JoinType::LeftSemi,
        };

        let on = if let JoinCriteria::On(condition) = &join.criteria { vec![condition] } else { Vec::new() };
        let noted = self.outer.noted();
        let (left, hidden) = self.with_hidden(&join.left, names, depth).await?;
        let mut hidden = Hidden { dropped: Vec::new(), aggregated: None, ..hidden };
        let in_condition = [&on[..], &subqueries::names_in_frames(&on, names)].concat();
        let left = self.reveal_keys(left, &hidden, &in_condition)?;
        let mut left = Box::pin(self.with_file_metadata(left, &on)).await?;

        let (right, mut right_hidden) = if join.is_lateral {
            left = self.reveal_keys(left, &hidden, &qualified_names(&join.right))?;
            if let Some(rows) = self.lateral_generator(&left, join, kind)? {
                return Ok((trimmed(rows)?, hidden));
            }
            (self.subquery_resolver(&left)?.relation(&join.right, names, depth).await?, Hidden::default())
        } else {
            let (right, hidden) = self.with_hidden(&join.right, names, depth).await?;
            (self.reveal_keys(right, &hidden, &in_condition)?, hidden)
        };
        let right = Box::pin(self.with_file_metadata(right, &on)).await?;
        // A relation that is joined with itself has the same internal names on both sides.
        let right = self.renumbered(right)?;
        let joins_streams = self.reads_stream(&left.plan)? && is_stream(&left.plan) && is_stream(&right.plan);
        if joins_streams {
            right_hidden.join_keys.iter_mut().for_each(|key| key.qualifiers.push(NOT_IN_STATE.to_owned()));
        }
        hidden.add_right_side(right_hidden, &right, &self.ids);

        let columns = left.columns.iter().chain(&right.columns).cloned().collect();
        let both = Resolved { plan: joined(left.plan.clone(), right.plan.clone(), JoinType::Inner, None)?, columns };
        self.note_outer_columns(noted, &both, &on);
        self.subqueries(&both, &on, names, depth).await?;
        let keys = self.using(&join.criteria, &left, &right)?;
        let is_legacy = self.has_null_in_empty_subquery();
        let legacy = on.first().filter(|_| is_legacy && kind != JoinType::Inner).map(|on| with_null_in_empty(on));
        let condition = self.join_condition(&both, &keys, &legacy.as_ref().map_or(on, |on| vec![on]))?;
        let condition = self.with_product_mark(join, condition, [&left.plan, &right.plan]);

        let plan = match join.is_lateral {
            // The distinct values of a stream, for which the right side is computed, would be state.
            true if left.is_streaming() && !right.plan.all_out_ref_exprs().is_empty() => {
                return Err(SparkError::unsupported("a lateral subquery that refers to a stream"));
            }
            true => decorrelate::lateral_join(&self.ids, &left.plan, &right.plan, kind, condition)?,
            false if joins_streams => {
                with_column_names(decorrelate::join(&self.ids, left.plan, right.plan, kind, condition)?, &both.columns)
            }
            false => decorrelate::join(&self.ids, left.plan, right.plan, kind, condition)?,
        };

        let columns = if matches!(kind, JoinType::LeftAnti | JoinType::LeftSemi) { left.columns } else { both.columns };
        let rows = self.with_merged_keys(Resolved { plan, columns }, &keys, kind)?;
        let is_hidden = |key: &OutputColumn| rows.columns.iter().all(|c| c.internal != key.internal);
        hidden.join_keys.extend(keys.into_iter().flatten().filter(is_hidden));
        Ok((trimmed(rows)?, hidden))
    }

    /// Marks the condition of a join that needs `spark.sql.crossJoin.enabled` if that is off; see [`products`].
    fn with_product_mark(
        &self,
        join: &spec::Join,
        condition: Option<Expr>,
        [left, right]: [&LogicalPlan; 2],
    ) -> Option<Expr> {
        let is_exempt =
            matches!(join.kind, JoinKind::Cross | JoinKind::LeftSemi | JoinKind::LeftAnti) || join.is_lateral;
        if is_exempt || self.session.conf().value(settings::CROSS_JOINS) {
            return condition;
        }
        let Some(condition) = condition else { return Some(products::mark()) };
        let is_product = match &join.criteria {
            // Spark applies a Python function of both sides after a cross join.
            JoinCriteria::On(spec::Expr::PythonUdf(_)) => true,
            JoinCriteria::On(spec::Expr::Literal(literal)) => *literal == spec::Literal::Boolean(true),
            JoinCriteria::On(written) if subqueries::occurs_in(written) => false,
            _ => !products::relates(&condition, left, right),
        };
        Some(if is_product { condition.and(products::mark()) } else { condition })
    }

    /// Whether the settings ask for [`with_null_in_empty`].
    fn has_null_in_empty_subquery(&self) -> bool {
        let conf = self.session.conf();
        conf.get(settings::NULL_IN_EMPTY_LIST).is_some()
            && conf.null_in_empty_list_is_null()
            && (conf.version().major < 4 || !conf.value(settings::IN_SUBQUERIES_OF_JOINS_AS_JOINS))
    }

    /// A lateral join with a generator and no condition is a LATERAL VIEW.
    fn lateral_generator(
        &self,
        left: &Resolved,
        join: &spec::Join,
        kind: JoinType,
    ) -> Result<Option<Resolved>, SparkError> {
        if !matches!(kind, JoinType::Inner | JoinType::Left) {
            let message = format!(
                "The {kind} JOIN with LATERAL correlation is not allowed. Use an INNER JOIN or a LEFT OUTER JOIN instead."
            );
            return Err(SparkError::analysis("INVALID_LATERAL_JOIN_TYPE", "42613", message));
        }

        let (node, alias, columns) = match &join.right.node {
            Node::SubqueryAlias { input, alias, columns } => (&input.node, Some(alias.as_str()), columns.as_slice()),
            other => (other, None, &[][..]),
        };
        if let Node::TableFunction { name, arguments } = node {
            self.check_lateral_udtf(name, arguments)?;
        }
        match node {
            Node::TableFunction { name, arguments }
                if join.criteria == JoinCriteria::None && arguments.iter().all(|it| as_table(it).is_none()) =>
            {
                let Some(call) = self.generator_call(name, arguments) else { return Ok(None) };
                self.lateral_view(left.clone(), &call, kind == JoinType::Left, alias, columns).map(Some)
            }
            _ => Ok(None),
        }
    }

    pub(super) fn using(
        &self,
        criteria: &JoinCriteria,
        left: &Resolved,
        right: &Resolved,
    ) -> Result<Vec<KeyPair>, SparkError> {
        let find = |side: &Resolved, name: &str, label: &str| {
            side.columns.iter().find(|c| is_visible(c) && self.same_name(&c.name, name)).cloned().ok_or_else(|| {
                let available = side.columns.iter().map(|c| andiron_values::error::quote_name(&c.name)).collect::<Vec<_>>().join(", ");
                let message = format!("USING column `{name}` cannot be resolved on the {label} side of the join. The {label}-side columns: [{available}].");
                SparkError::analysis("UNRESOLVED_USING_COLUMN_FOR_JOIN", "42703", message)
            })
        };
        let pair = |name: &String| Ok([find(left, name, "left")?, find(right, name, "right")?]);
        match criteria {
            JoinCriteria::Using(names) => names.iter().map(pair).collect(),
            JoinCriteria::Natural => {
                let mut seen = std::collections::HashSet::new();
                Ok(left.columns.iter().filter(|c| seen.insert(&c.name)).flat_map(|c| pair(&c.name)).collect())
            }
            JoinCriteria::None | JoinCriteria::On(_) => Ok(Vec::new()),
        }
    }

    pub(super) fn join_condition(
        &self,
        both: &Resolved,
        keys: &[KeyPair],
        on: &[&spec::Expr],
    ) -> Result<Option<Expr>, SparkError> {
        let (scope, mut conditions) = (self.scope(both), Vec::new());
        for [left, right] in keys {
            conditions.push(
                scope.compare(scope.column_value(left)?, Operator::Eq, scope.column_value(right)?, &left.name)?.expr,
            );
        }

        for condition in on {
            let (value, sql) = (scope.expr(condition)?, pretty(condition));
            windows::check_none_in(&value.expr, &sql)?;
            if !matches!(value.data_type, DataType::Boolean | DataType::Null) {
                let message = format!(
                    "The join condition \"{sql}\" has the invalid type \"{}\", expected \"BOOLEAN\".",
                    sql_name(&value.data_type)
                );
                return Err(SparkError::analysis("JOIN_CONDITION_IS_NOT_BOOLEAN_TYPE", "42K0E", message));
            }
            conditions.extend(split_conjunction_owned(scope.boolean(value, &sql)?));
        }
        Ok(conjunction(conditions))
    }

    /// The columns of USING appear once, before all others.
    fn with_merged_keys(&self, rows: Resolved, keys: &[KeyPair], kind: JoinType) -> Result<Resolved, SparkError> {
        if keys.is_empty() {
            return Ok(rows);
        }
        let (scope, mut items) = (self.scope(&rows), Vec::new());
        for [left, right] in keys {
            items.push(match kind {
                JoinType::Full => Item::new(
                    &left.name,
                    scope.call_named("coalesce", vec![scope.column_value(left)?, scope.column_value(right)?])?,
                ),
                JoinType::Right => Item::kept(right, scope.type_of(right)?),
                _ => Item::kept(left, scope.type_of(left)?),
            });
        }
        let is_other = |item: &Item| keys.iter().flatten().all(|key| item.value.expr != column(&key.internal));
        items.extend(scope.kept_items()?.into_iter().filter(is_other));
        self.projection(rows.plan.clone(), items)
    }

    /// Gives all columns new internal names.
    pub(super) fn renumbered(&self, input: Resolved) -> Result<Resolved, SparkError> {
        let mut columns = input.columns;
        let mut exprs = Vec::with_capacity(columns.len());
        for c in &mut columns {
            let new = self.ids.column();
            exprs.push(column(&c.internal).alias(&new));
            c.internal = new;
        }
        Ok(Resolved { plan: projected(input.plan, exprs)?, columns })
    }
}
