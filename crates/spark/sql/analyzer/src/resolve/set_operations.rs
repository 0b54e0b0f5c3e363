//! UNION, INTERSECT, EXCEPT and DISTINCT, and `tail`.

use std::collections::VecDeque;
use std::sync::Arc;

use andiron_functions::scalar::conditional::coalesce;
use andiron_functions::scalar::intervals::is_interval;
use andiron_operators::{MemoryTable, execute_in_order};
use andiron_plan::spec::SetOperationKind;
use andiron_planner::Resolved;
use andiron_planner::column_ids::ColumnIds;
use andiron_planner::plans::{joined, not_distinct, numbered, projected};
use andiron_planner::resolved::OutputColumn;
use andiron_planner::streaming::with_column_names;
use andiron_values::intervals::{widest, widest_fields};
use andiron_values::keys::check_set_column;
use andiron_values::leaves::has_leaf;
use andiron_values::{Exception, SparkError};
use arrow::array::RecordBatch;
use arrow::datatypes::Fields;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{JoinType, LogicalPlan, LogicalPlanBuilder};
use futures::TryStreamExt;

use super::Resolver;
use super::coerce::{is_same_type, sql_name};
use super::hidden::trimmed;
use super::items::Item;
use super::scope::Typed;
use crate::strings::groups;
use crate::strings::precedence::is_indeterminate;

impl Resolver<'_> {
    /// Fails if `right` lacks a name of `left` in an operation by name, or else if it has another number of columns.
    fn check_columns(
        &self,
        operator: &str,
        left: &Resolved,
        right: &Resolved,
        by_name: bool,
    ) -> Result<(), SparkError> {
        let names = Vec::from_iter(right.columns.iter().map(|column| column.name.as_str()));
        let is_missing = |name: &&String| by_name && !names.iter().any(|other| self.same_name(other, name));
        if let Some(name) = left.columns.iter().map(|column| &column.name).find(is_missing) {
            let message = format!("Cannot resolve column name \"{name}\" among ({}).", names.join(", "));
            return Err(SparkError::analysis("UNRESOLVED_COLUMN_AMONG_FIELD_NAMES", "42703", message));
        }
        if left.columns.len() != names.len() {
            return Err(column_count(operator, left.columns.len(), names.len()));
        }
        Ok(())
    }

    pub(super) fn set_operation(
        &self,
        left: Resolved,
        right: Resolved,
        kind: SetOperationKind,
        all: bool,
        by_name: bool,
        allow_missing: bool,
    ) -> Result<Resolved, SparkError> {
        let operator = match kind {
            SetOperationKind::Union => "UNION",
            SetOperationKind::Intersect => "INTERSECT",
            SetOperationKind::Except => "EXCEPT",
        };
        if !allow_missing {
            self.check_columns(operator, &left, &right, by_name)?;
        }
        check_streams(&left, &right, kind, all)?;

        let scope = self.scope(&left);
        let pairs = if by_name {
            self.paired_by_name([&left, &right], allow_missing)?
        } else {
            scope.kept_items()?.into_iter().zip(self.scope(&right).kept_items()?).collect()
        };

        let is_compared = kind != SetOperationKind::Union || !all;
        let mut columns = Vec::new();
        let mut sides = [Vec::new(), Vec::new()];
        for (position, (Item { value, name, qualifiers, identity, mut metadata, interval_fields, udt }, other)) in
            pairs.into_iter().enumerate()
        {
            let udt = match (udt, other.udt) {
                (Some(a), _) if !has_leaf(&value.data_type, is_interval) => Some(a),
                (Some(a), Some(b)) if !a.has_udt() && !b.has_udt() => Some(widest(&a, &b).into()),
                (a, b) => a.or(b).filter(|declared| declared.has_udt()),
            };
            let (value, other_value) = if self.session.conf().ansi() {
                (value, other.value)
            } else {
                let value = scope.interval_text_for(&other.value.data_type, value, interval_fields);
                let other = scope.interval_text_for(&value.data_type, other.value, other.interval_fields);
                (value, other)
            };
            let interval_fields = widest_fields(interval_fields, other.interval_fields).filter(|_| !value.is_text());
            let other = other_value;
            let first = sql_name(&value.data_type);
            let second = sql_name(&other.data_type);
            if is_compared && andiron_values::keys::has_map(&value.data_type) {
                let message = format!(
                    "The feature is not supported: Cannot have MAP type columns in {operator}, but the type of column `{name}` is \"{first}\"."
                );
                return Err(SparkError::analysis("UNSUPPORTED_FEATURE.SET_OPERATION_ON_MAP_TYPE", "0A000", message));
            }
            let values = scope.unify(vec![value.clone(), other], operator).ok();
            let values = values.filter(|values| !is_indeterminate(&values[0].data_type)).ok_or_else(|| {
                let position = ordinal(position);
                let message = format!("{operator} can only be performed on tables with compatible column types. The {position} column of the second table is \"{second}\" type which is not compatible with \"{first}\" at the same column of the first table.");
                SparkError::analysis("INCOMPATIBLE_COLUMN_TYPE", "42825", message)
            })?;

            if is_compared {
                check_set_column(&name, &values[0].data_type)?;
            }
            // A column that is cast is a new one.
            if !is_same_type(&values[0].data_type, &value.data_type) {
                metadata = Default::default();
            }
            let internal = self.ids.column();
            let names =
                [internal.clone(), if kind == SetOperationKind::Union { internal.clone() } else { self.ids.column() }];
            for ((side, value), name) in sides.iter_mut().zip(values).zip(names) {
                side.push(if is_compared { scope.normalized(value) } else { value }.expr.alias(name));
            }
            columns.push(OutputColumn { name, internal, qualifiers, identity, metadata, interval_fields, udt });
        }

        let [left_exprs, right_exprs] = sides;
        let left = projected(left.plan, left_exprs)?;
        let right = projected(right.plan, right_exprs)?;
        let right_fields = right.schema().fields().clone();
        let rows = trimmed(Resolved { plan: combined(&self.ids, left, right, kind, all)?, columns })?;
        if kind == SetOperationKind::Intersect {
            self.with_intersected_nullability(rows, &right_fields)
        } else {
            Ok(rows)
        }
    }

    /// SELECT DISTINCT.
    pub(super) fn distinct(&self, input: Resolved) -> Result<Resolved, SparkError> {
        let scope = self.scope(&input);
        scope.kept_items()?.iter().try_for_each(|item| check_set_column(&item.name, &item.value.data_type))?;
        let items =
            scope.kept_items()?.into_iter().map(|item| Item { value: scope.normalized(item.value.clone()), ..item });
        let rows = self.projection(input.plan.clone(), items.collect())?;
        let Resolved { plan, columns } = self.with_sessions_of(rows, |_| true)?;
        let plan = with_column_names(groups::distinct(plan)?, &columns);
        Ok(Resolved { plan, columns })
    }

    /// A column of an intersection is non-nullable if that of the right side is.
    fn with_intersected_nullability(&self, rows: Resolved, right_fields: &Fields) -> Result<Resolved, SparkError> {
        let scope = self.scope(&rows);
        let mut items = scope.kept_items()?;
        for (item, _) in items.iter_mut().zip(right_fields).filter(|(_, field)| !field.is_nullable()) {
            // Declaring it non-null is not enough: the optimizer may move this expression below the join, where there
            // are still nulls.
            let placeholder = Typed::literal(ScalarValue::new_default(&item.value.data_type)?);
            item.value.expr = coalesce(vec![item.value.expr.clone(), placeholder.expr], item.value.data_type.clone());
        }
        self.projection(rows.plan.clone(), items)
    }

    /// Runs the relation and keeps its last rows.
    pub(super) async fn tail(&self, input: Resolved, rows: usize) -> Result<Resolved, SparkError> {
        let plan = self.session.physical_plan(&input).await?;
        let schema = plan.schema();
        let task = self.session.runner().context().task_ctx();
        let mut stream = execute_in_order(plan, task)?;

        let mut last = VecDeque::new();
        let mut kept = 0;
        while let Some(batch) = stream.try_next().await? {
            kept += batch.num_rows();
            last.push_back(batch);
            // Release the batches before the requested rows immediately.
            while let Some(first) = last.front().map(RecordBatch::num_rows).filter(|first| kept - first >= rows) {
                kept -= first;
                last.pop_front();
            }
        }

        if let Some(first) = last.front_mut() {
            let before = kept.saturating_sub(rows).min(first.num_rows());
            *first = first.slice(before, first.num_rows() - before);
        }

        let kept = self.table_rows(Arc::new(MemoryTable::new(schema, vec![last.into()])))?;
        let columns = input
            .columns
            .iter()
            .zip(kept.columns)
            .map(|(old, new)| OutputColumn { internal: new.internal, ..old.clone() });
        Ok(Resolved { plan: kept.plan, columns: columns.collect() })
    }
}

/// Refuses the operations that a stream does not allow. They become joins, so the start of a query cannot tell them.
fn check_streams(left: &Resolved, right: &Resolved, kind: SetOperationKind, all: bool) -> Result<(), SparkError> {
    let message = match kind {
        SetOperationKind::Intersect if left.is_streaming() || right.is_streaming() => {
            "Intersect of streaming DataFrames/Datasets is not supported"
        }
        SetOperationKind::Except if right.is_streaming() => {
            "Except on a streaming DataFrame/Dataset on the right is not supported"
        }
        SetOperationKind::Except if all && left.is_streaming() => {
            return Err(SparkError::unsupported("EXCEPT ALL of a stream"));
        }
        _ => return Ok(()),
    };
    Err(SparkError::plain(Exception::Analysis, message))
}

fn combined(
    ids: &ColumnIds,
    mut left: LogicalPlan,
    mut right: LogicalPlan,
    kind: SetOperationKind,
    all: bool,
) -> Result<LogicalPlan, SparkError> {
    let plan = if kind == SetOperationKind::Union {
        LogicalPlanBuilder::from(left).union(right)?.build()?
    } else {
        // With ALL, equal rows are numbered, so that each matches at most one row of the other side.
        for side in [&mut left, &mut right].into_iter().filter(|_| all) {
            *side = numbered(side.clone(), groups::keys(side), Vec::new(), &ids.column())?;
        }
        let condition = not_distinct(groups::keys(&left), groups::keys(&right));
        joined(
            left,
            right,
            if kind == SetOperationKind::Intersect { JoinType::LeftSemi } else { JoinType::LeftAnti },
            condition,
        )?
    };
    if all { Ok(plan) } else { groups::distinct(plan) }
}

fn column_count(operator: &str, left: usize, right: usize) -> SparkError {
    SparkError::analysis(
        "NUM_COLUMNS_MISMATCH",
        "42826",
        format!("{operator} can only be performed on inputs with the same number of columns, but the first input has {left} columns and the second input has {right} columns."),
    )
    .with("operator", operator)
    .with("firstNumColumns", left.to_string())
    .with("invalidNumColumns", right.to_string())
}

fn ordinal(position: usize) -> &'static str {
    const WORDS: [&str; 10] =
        ["first", "second", "third", "fourth", "fifth", "sixth", "seventh", "eighth", "ninth", "tenth"];
    WORDS.get(position).copied().unwrap_or("last")
}
