//! Pivot, unpivot and transpose.

use std::sync::Arc;

use andiron_coercion::tightest;
use andiron_execution::Resolved;
use andiron_plan::spec::{self, Function, GroupKind, Literal};
use andiron_values::SparkError;
use andiron_values::print::to_text;
use andiron_values::settings::{self, Setting};
use arrow::array::{ArrayRef, AsArray, RecordBatch, StringViewArray};
use arrow::datatypes::DataType;
use datafusion::logical_expr::LogicalPlanBuilder;
use futures::TryStreamExt;

use super::Resolver;
use super::aggregates::is_aggregate;
use super::coerce::sql_name;
use super::names::{column_name, pretty};
use super::project::Item;
use super::scope::{Scope, Typed};
use super::walk::{map_children, parts};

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
        E::Alias { expr, .. } => filter_aggregates(expr, condition),
        other => map_children(other, &|part| filter_aggregates(part, condition)),
    }
}

/// Collects the names of the columns that an expression refers to.
fn collect_column_names(expr: &spec::Expr, names: &mut Vec<String>) {
    if let spec::Expr::Attribute { name, .. } = expr {
        names.extend(name.last().cloned());
    }
    parts(expr).into_iter().for_each(|part| collect_column_names(part, names));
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
            let mut mentioned = Vec::new();
            collect_column_names(column, &mut mentioned);
            aggregate.aggregates.iter().for_each(|a| collect_column_names(a, &mut mentioned));
            let rest = input.columns.iter().filter(|c| !mentioned.iter().any(|m| self.same_name(m, &c.name)));
            let grouping = rest.map(|c| spec::Expr::attribute([&c.name])).collect();
            let aggregate = spec::Aggregate { grouping, ..aggregate.clone() };
            return Box::pin(self.pivot(input, &aggregate, column, values)).await;
        }

        let several = aggregate.aggregates.len() > 1;
        let mut list = Vec::new();
        for (value_name, condition) in self.pivot_values(&input, column, values).await? {
            for expr in &aggregate.aggregates {
                let name = if several { format!("{value_name}_{}", column_name(expr)) } else { value_name.clone() };
                // If a group has no rows for this value, the result is null, even for `count`.
                let rows = spec::Expr::function("count", vec![spec::Expr::Literal(Literal::Integer(1))]);
                let any = spec::Expr::function(
                    ">",
                    vec![filter_aggregates(&rows, &condition), spec::Expr::Literal(Literal::Integer(0))],
                );
                let value = spec::Expr::Case {
                    operand: None,
                    branches: vec![(any, filter_aggregates(expr, &condition))],
                    otherwise: None,
                };
                list.push(value.alias(name));
            }
        }

        let aggregate = spec::Aggregate { kind: GroupKind::GroupBy, aggregates: list, ..aggregate.clone() };
        self.aggregate(input, &aggregate)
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
            let found = self.distinct_texts(input, column).await?.into_iter().map(|text| {
                let literal = text.clone().map_or(Literal::Null(spec::DataType::String), Literal::String);
                pair(text.as_deref(), cast(column, spec::DataType::String), spec::Expr::Literal(literal))
            });
            return Ok(found.collect());
        }

        let scope = self.scope(input);
        let column_type = andiron_values::types::from_arrow_type(&scope.expr(column)?.data_type)?;
        let given = values.iter().map(|value| {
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

    /// The distinct values of a column as strings, sorted by their original type.
    async fn distinct_texts(&self, input: &Resolved, column: &spec::Expr) -> Result<Vec<Option<String>>, SparkError> {
        let value = self.scope(input).expr(column)?;
        let found = self.projection(input.plan.clone(), vec![Item::new("value", value)])?;
        let by = super::scope::column(&found.columns[0].internal);
        let limit = self.limit_of(settings::PIVOT_VALUES_MAX);
        let plan = LogicalPlanBuilder::from(found.plan.clone())
            .distinct()?
            .sort(vec![by.sort(true, true)])?
            .limit(0, Some(limit + 1))?
            .build()?;

        let batches: Vec<_> = self.session.runner().run(&Resolved { plan, ..found }).await?.try_collect().await?;
        let mut texts = Vec::new();
        for batch in &batches {
            let text = to_text(batch.column(0), self.rules.zone)?;
            texts.extend(text.iter().map(|text| text.map(str::to_owned)));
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
        let mut kept = Vec::new();
        for id in ids {
            kept.extend(self.items(&scope, id)?);
        }

        let unpivoted: Vec<spec::Expr> = match values {
            Some(values) => values.to_vec(),
            None => {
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

        let (names, values): (Vec<_>, Vec<_>) =
            items.into_iter().map(|item| (Typed::text(&item.name), item.value)).unzip();
        let values = to_common_type(&scope, values, "UNPIVOT_VALUE_DATA_TYPE_MISMATCH", "Unpivot")?;
        let columns =
            vec![(variable.to_owned(), false), (value.to_owned(), values.iter().any(|value| scope.may_be_null(value)))];
        let rows = scope
            .generated_rows(names.into_iter().zip(values).map(|(name, value)| vec![name, value]).collect(), columns)?;
        let (plan, generated) = self.unnest(input.plan.clone(), rows, false, &[])?;
        kept.extend(generated);
        self.projection(plan, kept)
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
        for batch in self.session.runner().run(&rows).await?.try_collect::<Vec<_>>().await? {
            let (keys, values) = (to_text(batch.column(0), self.rules.zone)?, batch.column(1).as_list::<i32>());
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
