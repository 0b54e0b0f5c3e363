//! Values that become columns, and columns that become rows.

use andiron_plan::spec::{self, Function, GroupKind, Literal};
use arrow::array::Array;
use arrow::datatypes::DataType;
use datafusion::logical_expr::{Expr, LogicalPlanBuilder};
use futures::TryStreamExt;

use super::Resolver;
use super::names::{column_name, pretty};
use super::over_rows::is_aggregate;
use super::project::Item;
use super::scope::Typed;
use super::walk::{parts, with_parts};
use crate::functions::cast::to_text;
use crate::{Resolved, SparkError};

/// As many as Spark takes without being told them: `spark.sql.pivotMaxValues`.
const VALUES_MAX: usize = 10_000;

/// The expression with a condition on every aggregate function in it.
fn only_where(expr: &spec::Expr, condition: &spec::Expr) -> spec::Expr {
    use spec::Expr as E;
    match expr {
        E::Function(f) if is_aggregate(&f.name) => {
            let filter = match &f.filter {
                Some(own) => E::function("and", vec![(**own).clone(), condition.clone()]),
                None => condition.clone(),
            };
            E::Function(Function { filter: Some(Box::new(filter)), ..f.clone() })
        }
        E::Alias { expr, .. } => only_where(expr, condition),
        other => with_parts(other, &|part| only_where(part, condition)),
    }
}

/// The columns that an expression names.
fn names_in(expr: &spec::Expr, names: &mut Vec<String>) {
    if let spec::Expr::Attribute { name, .. } = expr {
        names.extend(name.last().cloned());
    }
    parts(expr).into_iter().for_each(|part| names_in(part, names));
}

impl Resolver<'_> {
    /// `groupBy(..).pivot(column, values).agg(..)`: each aggregate once for every value.
    pub(super) async fn pivot(
        &self,
        input: Resolved,
        aggregate: &spec::Aggregate,
        column: &spec::Expr,
        values: &[Literal],
    ) -> Result<Resolved, SparkError> {
        if matches!(aggregate.grouping.as_slice(), [spec::Expr::Star { .. }]) {
            // SQL's PIVOT groups by whatever it does not mention.
            let mut mentioned = Vec::new();
            names_in(column, &mut mentioned);
            aggregate.aggregates.iter().for_each(|a| names_in(a, &mut mentioned));
            let rest = input.columns.iter().filter(|c| !mentioned.iter().any(|m| self.same_name(m, &c.name)));
            let grouping = rest.map(|c| spec::Expr::attribute([&c.name])).collect();
            let aggregate = spec::Aggregate { grouping, ..aggregate.clone() };
            return Box::pin(self.pivot(input, &aggregate, column, values)).await;
        }
        // Values are compared as text, which also gives the columns their names.
        let as_text = |expr: &spec::Expr| spec::Expr::Cast {
            expr: Box::new(expr.clone()),
            data_type: spec::DataType::String,
            mode: spec::CastMode::Legacy,
        };
        let texts: Vec<Option<String>> = if values.is_empty() {
            self.distinct_texts(&input, column).await?
        } else {
            let scope = self.scope(&input);
            let texts = values.iter().map(|value| {
                let value = Typed::literal(scope.literal(value)?);
                let text = match &value.expr {
                    Expr::Literal(value, _) => to_text(&value.to_array()?, self.rules.zone)?,
                    _ => return Err(SparkError::internal("a literal that is none")),
                };
                Ok(text.is_valid(0).then(|| text.value(0).to_owned()))
            });
            texts.collect::<Result<_, SparkError>>()?
        };
        let several = aggregate.aggregates.len() > 1;
        let mut list = Vec::new();
        for text in texts {
            let literal = match &text {
                Some(text) => Literal::String(text.clone()),
                None => Literal::Null(spec::DataType::String),
            };
            let condition = spec::Expr::function("<=>", vec![as_text(column), spec::Expr::Literal(literal)]);
            let shown = text.unwrap_or_else(|| "null".to_owned());
            for own in &aggregate.aggregates {
                let name = if several { format!("{shown}_{}", column_name(own)) } else { shown.clone() };
                // Where a group has no such rows there is nothing, not even a count of none.
                let rows = spec::Expr::function("count", vec![spec::Expr::Literal(Literal::Integer(1))]);
                let any = spec::Expr::function(
                    ">",
                    vec![only_where(&rows, &condition), spec::Expr::Literal(Literal::Integer(0))],
                );
                let value = spec::Expr::Case {
                    operand: None,
                    branches: vec![(any, only_where(own, &condition))],
                    otherwise: None,
                };
                list.push(value.alias(name));
            }
        }
        let aggregate = spec::Aggregate { kind: GroupKind::GroupBy, aggregates: list, ..aggregate.clone() };
        self.aggregate(input, &aggregate)
    }

    /// The values of a column as text, in their own order.
    async fn distinct_texts(&self, input: &Resolved, column: &spec::Expr) -> Result<Vec<Option<String>>, SparkError> {
        let value = self.scope(input).expr(column)?;
        let found = self.projection(input.plan.clone(), vec![Item::new("value", value)])?;
        let by = super::column(&found.columns[0].internal);
        let plan = LogicalPlanBuilder::from(found.plan.clone())
            .distinct()?
            .sort(vec![by.sort(true, true)])?
            .limit(0, Some(VALUES_MAX + 1))?
            .build()?;
        let batches: Vec<_> = self.session.run(&Resolved { plan, ..found }).await?.try_collect().await?;
        let mut texts = Vec::new();
        for batch in &batches {
            let text = to_text(batch.column(0), self.rules.zone)?;
            texts.extend(text.iter().map(|text| text.map(str::to_owned)));
        }
        if texts.len() > VALUES_MAX {
            return Err(SparkError::analysis(
                "_LEGACY_ERROR_TEMP_1324",
                "54000",
                format!(
                    "The pivot column {} has more than {VALUES_MAX} distinct values, this could indicate an error. If this was intended, set spark.sql.pivotMaxValues to at least the number of distinct values of the pivot column.",
                    pretty(column)
                ),
            ));
        }
        Ok(texts)
    }

    /// Columns turned into rows of their name and value.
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
        let turned: Vec<spec::Expr> = match values {
            Some(values) => values.to_vec(),
            None => {
                let is_id = |name: &str| kept.iter().any(|item| self.same_name(&item.name, name));
                input.columns.iter().filter(|c| !is_id(&c.name)).map(|c| spec::Expr::attribute([&c.name])).collect()
            }
        };
        let mut arguments =
            vec![spec::Expr::Literal(Literal::Integer(i32::try_from(turned.len()).unwrap_or(i32::MAX)))];
        for expr in &turned {
            arguments.push(spec::Expr::Literal(Literal::String(column_name(expr))));
            arguments.push(expr.clone());
        }
        let names = [variable.to_owned(), value.to_owned()];
        let rows = spec::Expr::Alias {
            expr: Box::new(spec::Expr::function("stack", arguments)),
            names: names.to_vec(),
            metadata: None,
        };
        let list: Vec<spec::Expr> = ids.iter().cloned().chain([rows]).collect();
        self.project(input, &list)
    }

    /// `replace` of the DataFrame: values by others, in the columns whose type they have.
    pub(super) fn replace_na(
        &self,
        input: Resolved,
        columns: &[String],
        replacements: &[(Literal, Literal)],
    ) -> Result<Resolved, SparkError> {
        let scope = self.scope(&input);
        let mut items = Vec::new();
        for own in &input.columns {
            let data_type = scope.type_of(own)?;
            let mut item = Item::kept(own, data_type.clone());
            let chosen = columns.is_empty() || columns.iter().any(|c| self.same_name(c, &own.name));
            let (mut conditions, mut values) = (Vec::new(), Vec::new());
            for (old, new) in replacements.iter().filter(|_| chosen) {
                let (old, new) = (Typed::literal(scope.literal(old)?), Typed::literal(scope.literal(new)?));
                let fits = old.is_text() && super::scope::is_text(&data_type)
                    || old.data_type.is_numeric() && data_type.is_numeric()
                    || old.data_type == DataType::Boolean && data_type == DataType::Boolean;
                if fits {
                    let same =
                        scope.compare(item.value.clone(), datafusion::logical_expr::Operator::Eq, old, "replace")?;
                    conditions.push(same.expr);
                    values.push(scope.cast_by(new, &data_type, false)?);
                }
            }
            if !conditions.is_empty() {
                values.push(item.value.clone());
                item.value = scope.case(conditions, values, "replace")?;
            }
            items.push(item);
        }
        self.projection(input.plan.clone(), items)
    }
}
