//! Pivot, unpivot and transpose.

use std::cell::RefCell;
use std::sync::Arc;

use andiron_plan::spec::{self, Function, GroupKind, Literal};
use andiron_planner::Resolved;
use andiron_values::SparkError;
use andiron_values::print::to_text;
use andiron_values::settings::{self, Setting};
use arrow::array::{ArrayRef, AsArray, RecordBatch, StringViewArray};
use arrow::datatypes::{DataType, Float32Type, Float64Type, TimeUnit, TimestampMicrosecondType};
use datafusion::logical_expr::LogicalPlanBuilder;
use futures::TryStreamExt;

use super::Resolver;
use super::aggregates::is_aggregate;
use super::coerce::sql_name;
use super::items::Item;
use super::names::{column_name, pretty};
use super::scope::{Scope, Typed};
use super::walk::{map_children, parts};
use crate::coercion::tightest;

/// Adds a FILTER condition to every aggregate function in an expression.
fn filter_aggregates(expr: &spec::Expr, condition: &spec::Expr) -> spec::Expr {
    use spec::Expr as E;
    match expr {
        E::Function(f) if is_aggregate(&f.name) => {
            let filter = match &f.filter {
                Some(existing) => E::function("and", vec![(**existing).clone(), condition.clone()]),
                None => condition.clone(),
            };
            E::Function(Function { filter: Some(Box::new(filter)), ..f.clone() })
        }
        // These aliases name fields.
        E::Function(f) if f.name == "struct" => map_children(expr, &|field| match field {
            E::Alias { .. } => map_children(field, &|value| filter_aggregates(value, condition)),
            value => filter_aggregates(value, condition),
        }),
        E::Alias { expr, .. } => filter_aggregates(expr, condition),
        other => map_children(other, &|part| filter_aggregates(part, condition)),
    }
}

/// Makes each `first` and `last` of an expression skip nulls.
fn ignoring_nulls(expr: &spec::Expr) -> spec::Expr {
    match expr {
        spec::Expr::Function(call) if matches!(&*call.name, "first" | "first_value" | "last" | "last_value") => {
            let arguments = call.arguments.iter().take(1).cloned().chain([spec::Expr::Literal(Literal::Boolean(true))]);
            spec::Expr::Function(Function { arguments: arguments.collect(), ..call.clone() })
        }
        other => map_children(other, &ignoring_nulls),
    }
}

/// A value that its text does not identify: `-0.0` equals `0.0`, and an hour repeats when summer time ends.
fn exact_value(values: &ArrayRef, row: usize) -> Option<Literal> {
    match values.data_type() {
        _ if values.is_null(row) => None,
        DataType::Float32 => Some(Literal::Float(values.as_primitive::<Float32Type>().value(row))),
        DataType::Float64 => Some(Literal::Double(values.as_primitive::<Float64Type>().value(row))),
        DataType::Timestamp(TimeUnit::Microsecond, Some(_)) => {
            Some(Literal::Timestamp(values.as_primitive::<TimestampMicrosecondType>().value(row)))
        }
        _ => None,
    }
}

/// Collects the internal names of the columns that an expression refers to.
fn collect_columns<'s>(scope: &'s Scope<'_>, expr: &spec::Expr, found: &mut Vec<&'s str>) {
    if let spec::Expr::Attribute { name, .. } = expr {
        let column = (1..=name.len()).rev().find_map(|end| scope.attribute(&name[..end], None).ok()?.1);
        found.extend(column.map(|column| column.internal.as_str()));
    }
    parts(expr).into_iter().for_each(|part| collect_columns(scope, part, found));
}

impl Resolver<'_> {
    fn limit_of(&self, setting: Setting<i64>) -> usize {
        usize::try_from(self.session.conf().value(setting)).unwrap_or(0)
    }

    /// `groupBy(..).pivot(column, values).agg(..)`: computes each aggregate once for every value.
    pub(super) async fn pivot(
        &self,
        input: Resolved,
        aggregate: &spec::Aggregate,
        column: &spec::Expr,
        values: &[spec::Expr],
    ) -> Result<Resolved, SparkError> {
        if matches!(aggregate.grouping.as_slice(), [spec::Expr::Star { .. }]) {
            // SQL's PIVOT groups by all columns that it does not mention.
            let grouping = {
                let scope = self.scope(&input);
                let mut mentioned = Vec::new();
                aggregate.aggregates.iter().chain([column]).for_each(|it| collect_columns(&scope, it, &mut mentioned));
                let rest = input.columns.iter().filter(|c| !mentioned.contains(&c.internal.as_str()));
                rest.map(|c| spec::Expr::attribute(c.relation_name().into_iter().chain([&*c.name]))).collect()
            };
            let aggregate = spec::Aggregate { grouping, ..aggregate.clone() };
            return Box::pin(self.pivot(input, &aggregate, column, values)).await;
        }

        let has_only_numbers = self.has_only_numbers(&input, &aggregate.aggregates);
        let is_stream = self.reads_stream(&input.plan)?;
        let several = aggregate.aggregates.len() > 1;
        let mut list = Vec::new();
        for (value_name, condition) in self.pivot_values(&input, column, values).await? {
            for expr in &aggregate.aggregates {
                let name =
                    if several { format!("{value_name}_{}", self.suffix_of(&input, expr)) } else { value_name.clone() };
                let expr = if has_only_numbers { expr.clone() } else { ignoring_nulls(expr) };
                let cell = filter_aggregates(&expr, &condition);
                if !has_only_numbers && !is_stream {
                    list.push(cell.alias(name));
                    continue;
                }
                // If a group has no rows for this value, a number is null, even that of `count`. The stored state of a
                // stream has this count for all types.
                let rows = spec::Expr::function("count", vec![spec::Expr::Literal(Literal::Integer(1))]);
                let any = spec::Expr::function(
                    if has_only_numbers { ">" } else { ">=" },
                    vec![filter_aggregates(&rows, &condition), spec::Expr::Literal(Literal::Integer(0))],
                );
                let value = spec::Expr::Case { operand: None, branches: vec![(any, cell)], otherwise: None };
                list.push(value.alias(name));
            }
        }

        let aggregate = spec::Aggregate { kind: GroupKind::GroupBy, aggregates: list, ..aggregate.clone() };
        self.aggregate(input, &aggregate)
    }

    /// What follows the value in the column name of one of several aggregates.
    fn suffix_of(&self, input: &Resolved, aggregate: &spec::Expr) -> String {
        let scope = self.scope(input);
        if scope.has_earlier_names() { column_name(aggregate) } else { scope.name_of(aggregate) }
    }

    /// Whether all results are numbers or Booleans. Otherwise Spark has another plan, in which each function gets a null
    /// for each row of the other values. A cell without rows then has the function's result for no rows.
    fn has_only_numbers(&self, input: &Resolved, results: &[spec::Expr]) -> bool {
        let scope = self.scope(input);
        let calls = RefCell::default();
        let mut values = results.iter().flat_map(|result| scope.with_aggregates(&calls).expr(result));
        values.all(|value| value.data_type.is_numeric() || value.data_type == DataType::Boolean)
    }

    /// The column name of each pivot value, and the condition that selects its rows.
    async fn pivot_values(
        &self,
        input: &Resolved,
        column: &spec::Expr,
        values: &[spec::Expr],
    ) -> Result<Vec<(String, spec::Expr)>, SparkError> {
        let cast = |expr: &spec::Expr, data_type| spec::Expr::Cast {
            expr: Box::new(expr.clone()),
            data_type,
            mode: spec::CastMode::Legacy,
        };
        let pair =
            |name: Option<&str>, a, b| (name.unwrap_or("null").to_owned(), spec::Expr::function("<=>", vec![a, b]));

        if values.is_empty() {
            let found = self.distinct_values(input, column).await?.into_iter().map(|(text, exact)| {
                if let Some(exact) = exact {
                    return pair(text.as_deref(), column.clone(), spec::Expr::Literal(exact));
                }
                let literal = text.clone().map_or(Literal::Null(spec::DataType::String), Literal::String);
                pair(text.as_deref(), cast(column, spec::DataType::String), spec::Expr::Literal(literal))
            });
            return Ok(found.collect());
        }

        let scope = self.scope(input);
        let sql = pretty(column);
        let key_type = scope.expr(column)?.data_type;
        if !andiron_values::keys::is_orderable(&key_type) {
            let message = format!("Invalid pivot column \"{sql}\". Pivot columns must be comparable.");
            return Err(SparkError::analysis("INCOMPARABLE_PIVOT_COLUMN", "42818", message));
        }
        let column_type = andiron_values::types::from_arrow_type(&key_type)?;
        let given = values.iter().map(|value| {
            if scope.expr(value).is_ok() && scope.expr(&cast(value, column_type.clone())).is_err() {
                let message =
                    format!("Invalid pivot value '{}': it does not have the type of \"{sql}\".", pretty(value));
                return Err(SparkError::analysis("PIVOT_VALUE_DATA_TYPE_MISMATCH", "42K09", message));
            }
            let Some(text) = scope.constant_value(&scope.to_text(scope.expr(value)?)?.expr)? else {
                let message = format!("Literal expressions required for pivot values, found \"{}\".", pretty(value));
                return Err(SparkError::analysis("NON_LITERAL_PIVOT_VALUES", "42K08", message));
            };
            let name = if let spec::Expr::Alias { .. } = value {
                Typed::text(&column_name(value))
            } else {
                Typed::literal(text)
            };
            Ok(pair(name.as_text(), column.clone(), cast(value, column_type.clone())))
        });
        given.collect()
    }

    /// The distinct values of a column as strings, sorted by their original type, each with its [`exact_value`].
    async fn distinct_values(
        &self,
        input: &Resolved,
        column: &spec::Expr,
    ) -> Result<Vec<(Option<String>, Option<Literal>)>, SparkError> {
        let value = self.scope(input).expr(column)?;
        let found = self.projection(input.plan.clone(), vec![Item::new("value", value)])?;
        let by = super::scope::column(&found.columns[0].internal);
        let limit = self.limit_of(settings::PIVOT_VALUES_MAX);
        let plan = LogicalPlanBuilder::from(found.plan.clone())
            .distinct()?
            .sort(vec![by.sort(true, true)])?
            .limit(0, Some(limit + 1))?
            .build()?;

        let batches: Vec<_> = self.session.run(&Resolved { plan, ..found }).await?.try_collect().await?;
        let mut texts = Vec::new();
        for batch in &batches {
            let text = to_text(batch.column(0), self.rules.zone)?;
            let exact = (0..batch.num_rows()).map(|row| exact_value(batch.column(0), row));
            texts.extend(text.iter().map(|text| text.map(str::to_owned)).zip(exact));
        }

        if texts.len() > limit {
            return Err(SparkError::analysis(
                "_LEGACY_ERROR_TEMP_1324",
                "54000",
                format!(
                    "The pivot column {} has more than {limit} distinct values, this could indicate an error. If this was intended, set spark.sql.pivotMaxValues to at least the number of distinct values of the pivot column.",
                    pretty(column)
                ),
            ));
        }
        Ok(texts)
    }

    /// Turns columns into rows of a name and a value.
    pub(super) fn unpivot(
        &self,
        input: Resolved,
        ids: &[spec::Expr],
        values: Option<&[spec::Expr]>,
        variable: &str,
        value: &str,
    ) -> Result<Resolved, SparkError> {
        let scope = self.scope(&input);
        let unpivoted: Vec<spec::Expr> = match values {
            Some(values) => values.to_vec(),
            None => {
                let kept = self.all_items(&scope, ids)?;
                let is_id = |name: &str| kept.iter().any(|item| self.same_name(&item.name, name));
                input.columns.iter().filter(|c| !is_id(&c.name)).map(|c| spec::Expr::attribute([&c.name])).collect()
            }
        };
        let mut items = Vec::new();
        for expr in &unpivoted {
            if matches!(
                expr,
                spec::Expr::Subquery { kind: spec::SubqueryKind::Exists { .. } | spec::SubqueryKind::In { .. }, .. }
            ) {
                let class = "UNSUPPORTED_SUBQUERY_EXPRESSION_CATEGORY.UNSUPPORTED_IN_EXISTS_SUBQUERY";
                return Err(SparkError::analysis(class, "0A000", "An IN or EXISTS subquery cannot be unpivoted.")
                    .with("treeNode", "Expand"));
            }
            items.extend(self.items(&scope, expr)?);
        }
        if items.is_empty() {
            let message = "At least one value column needs to be specified for UNPIVOT, all columns specified as ids.";
            return Err(SparkError::analysis("UNPIVOT_REQUIRES_VALUE_COLUMNS", "42K0A", message));
        }

        let rows = items.into_iter().map(|item| (item.name, vec![item.value])).collect();
        self.stacked(&input, ids, rows, variable, &[value.to_owned()])
    }

    /// Like [`Self::unpivot`], for groups of columns. A group without a name is named after its columns.
    pub(super) fn unpivot_several(
        &self,
        input: &Resolved,
        ids: &[spec::Expr],
        groups: &[(Vec<spec::Expr>, Option<String>)],
        variable: &str,
        values: &[String],
    ) -> Result<Resolved, SparkError> {
        let scope = self.scope(input);
        let mut rows = Vec::new();
        for (columns, name) in groups {
            if columns.len() != values.len() {
                let message = format!(
                    "All unpivot value columns must have the same size as there are value column names ({}).",
                    values.len()
                );
                return Err(SparkError::analysis("UNPIVOT_VALUE_SIZE_MISMATCH", "428C4", message));
            }
            let name = name.clone().unwrap_or_else(|| Vec::from_iter(columns.iter().map(column_name)).join("_"));
            rows.push((name, columns.iter().map(|column| scope.expr(column)).collect::<Result<_, _>>()?));
        }
        self.stacked(input, ids, rows, variable, values)
    }

    /// Repeats the `ids` of each input row for each of `rows`, which have a name and a value for each of `values`.
    fn stacked(
        &self,
        input: &Resolved,
        ids: &[spec::Expr],
        rows: Vec<(String, Vec<Typed>)>,
        variable: &str,
        values: &[String],
    ) -> Result<Resolved, SparkError> {
        let scope = self.scope(input);
        let mut columns = vec![(variable.to_owned(), false)];
        let mut stacked: Vec<_> = rows.iter().map(|(name, _)| vec![Typed::text(name)]).collect();
        for (index, name) in values.iter().enumerate() {
            let column = rows.iter().map(|(_, row)| row[index].clone()).collect();
            let column = to_common_type(&scope, column, "UNPIVOT_VALUE_DATA_TYPE_MISMATCH", "Unpivot")?;
            columns.push((name.clone(), column.iter().any(|value| scope.may_be_null(value))));
            stacked.iter_mut().zip(column).for_each(|(row, value)| row.push(value));
        }
        let (plan, generated) = self.unnest(input.plan.clone(), scope.generated_rows(stacked, columns)?, false, &[])?;
        self.projection(plan, self.all_items(&scope, ids)?.into_iter().chain(generated).collect())
    }

    /// Turns rows into columns, named by the values of the index column in ascending order.
    pub(super) async fn transpose(&self, input: Resolved, index: &[spec::Expr]) -> Result<Resolved, SparkError> {
        let Some(index) =
            index.first().cloned().or_else(|| Some(spec::Expr::attribute([&input.columns.first()?.name])))
        else {
            return Ok(input);
        };

        if super::subqueries::occurs_in(&index) {
            let reason = "Index column must be an atomic attribute";
            return Err(SparkError::analysis("TRANSPOSE_INVALID_INDEX_COLUMN", "42804", reason).with("reason", reason));
        }
        let limit = self.limit_of(settings::TRANSPOSE_VALUES_MAX);
        let rows = self.filter(input, &spec::Expr::function("isnotnull", vec![index.clone()]))?;
        let (names, rows) = {
            let scope = self.scope(&rows);
            let key = scope.expr(&index)?;
            let others = scope.kept_items()?.into_iter().filter(|item| item.value.expr != key.expr);
            let (names, values): (Vec<_>, Vec<_>) = others.map(|item| (item.name, item.value)).unzip();
            let values = to_common_type(&scope, values, "TRANSPOSE_NO_LEAST_COMMON_TYPE", "Transpose")?;
            let sorted = LogicalPlanBuilder::from(rows.plan.clone()).sort([key.expr.clone().sort(true, true)])?;
            let items = [key, scope.call_named("array", values)?].map(|value| Item::new("", value));
            (names, self.projection(sorted.limit(0, Some(limit + 1))?.build()?, items.into())?)
        };

        let mut columns: Vec<(String, ArrayRef)> =
            vec![("key".to_owned(), Arc::new(StringViewArray::from_iter_values(names)))];
        for batch in self.session.run(&rows).await?.try_collect::<Vec<_>>().await? {
            let keys = to_text(batch.column(0), self.rules.zone)?;
            let values = batch.column(1).as_list::<i32>();
            columns.extend((0..batch.num_rows()).map(|row| (keys.value(row).to_owned(), values.value(row))));
        }
        if columns.len() > limit + 1 {
            let message = format!("Number of rows exceeds the allowed limit of {limit} for TRANSPOSE.");
            return Err(SparkError::analysis("TRANSPOSE_EXCEED_ROW_LIMIT", "54006", message));
        }

        let (names, arrays): (Vec<_>, Vec<_>) = columns.into_iter().unzip();
        let batch = RecordBatch::try_from_iter_with_nullable(
            arrays.into_iter().enumerate().map(|(i, array)| (format!("c{i}"), array, i > 0)),
        )?;
        super::project::renamed(self.rows(batch.schema(), vec![batch])?, &names)
    }
}

/// Casts the values to their common type, which is not STRING unless all are strings.
fn to_common_type(
    scope: &Scope<'_>,
    values: Vec<Typed>,
    class: &str,
    operation: &str,
) -> Result<Vec<Typed>, SparkError> {
    let Some(common) = values.iter().try_fold(DataType::Null, |common, value| tightest(&common, &value.data_type))
    else {
        let types: Vec<_> = values.iter().map(|value| sql_name(&value.data_type)).collect();
        return Err(SparkError::analysis(
            class,
            "42K09",
            format!("{operation} value columns must share a least common type, some types do not: {types:?}."),
        ));
    };
    values.into_iter().map(|value| scope.cast(value, &common)).collect()
}
