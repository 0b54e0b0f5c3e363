//! `fillna`, `dropna` and `replace`. NaN counts as missing, as null does.

use andiron_functions::scalar::conditional::coalesce;
use andiron_plan::spec::Literal;
use andiron_planner::Resolved;
use andiron_planner::column_ids::original;
use andiron_planner::resolved::OutputColumn;
use andiron_values::SparkError;
use andiron_values::error::quote_name;
use arrow::datatypes::DataType;
use datafusion::logical_expr::{Expr, LogicalPlanBuilder};

use super::Resolver;
use super::items::Item;
use super::scope::{Scope, Typed, column};

/// Resolves the names of columns or nested fields.
fn named(scope: &Scope<'_>, names: &[String]) -> Result<Vec<Expr>, SparkError> {
    let find = |name: &String| {
        scope
            .attribute(std::slice::from_ref(name), None)
            .or_else(|_| scope.attribute(&andiron_plan::sql::name_parts(name)?, None))
    };
    names.iter().map(|name| Ok(find(name)?.0.expr)).collect()
}

impl Resolver<'_> {
    pub(super) fn fill_na(
        &self,
        input: Resolved,
        columns: &[String],
        values: &[Literal],
    ) -> Result<Resolved, SparkError> {
        let scope = self.scope(&input);
        let (selected, mut items) = (named(&scope, columns)?, Vec::new());
        for input_column in &input.columns {
            let data_type = scope.type_of(input_column)?;
            let listed = selected.iter().position(|c| *c == column(&input_column.internal));
            let value = match (columns.is_empty(), listed, values) {
                (true, _, [value]) | (false, Some(_), [value]) => Some(value),
                (false, Some(i), several) => several.get(i),
                _ => None,
            };

            let mut item = Item::kept(input_column, data_type.clone());
            if let Some(value) = value {
                let value = Typed::literal(scope.literal(value)?);
                let same_kind = (value.is_text() && super::scope::is_text(&data_type))
                    || (value.data_type.is_numeric() && data_type.is_numeric())
                    || value.data_type == data_type;
                // With a value for each column, each is cast to its column's type.
                if same_kind || values.len() > 1 {
                    // Other casts that fail give null, which fills nothing.
                    let may_overflow = value.data_type.is_numeric() && data_type.is_integer();
                    let value = scope.cast_with_mode(value, &data_type, may_overflow && self.rules.ansi)?;
                    if data_type.is_floating() {
                        item.value = scope.call_named("nanvl", vec![item.value, value.clone()])?;
                    }
                    // `df.column` still refers to the values before they were filled.
                    item.identity = Default::default();
                    item.metadata = Default::default();
                    let filled = coalesce(vec![item.value.expr, value.expr], data_type.clone());
                    item.value = Typed { expr: filled, data_type };
                }
            }
            items.push(item);
        }
        self.projection(input.plan.clone(), items)
    }

    pub(super) fn drop_na(
        &self,
        mut input: Resolved,
        columns: &[String],
        min_non_nulls: Option<i32>,
    ) -> Result<Resolved, SparkError> {
        let scope = self.scope(&input);
        let selected: Vec<Expr> = if columns.is_empty() {
            input.columns.iter().map(|c| column(&c.internal)).collect()
        } else {
            named(&scope, columns)?
        };
        let all = i32::try_from(selected.len()).unwrap_or(i32::MAX);
        let min_non_nulls = min_non_nulls.unwrap_or(all);

        let present = selected
            .into_iter()
            .map(|c| {
                let value = scope.typed(c)?;
                let is_not_null = Expr::IsNotNull(Box::new(value.expr.clone()));
                if !value.data_type.is_floating() {
                    return Ok(is_not_null);
                }
                let is_nan = scope.call_named("isnan", vec![value])?;
                Ok(is_not_null.and(Expr::Not(Box::new(is_nan.expr))))
            })
            .collect::<Result<Vec<_>, SparkError>>()?;

        let condition = if min_non_nulls == all {
            present.into_iter().reduce(Expr::and)
        } else {
            let count = present
                .into_iter()
                .map(|present| Expr::Cast(datafusion::logical_expr::Cast::new(Box::new(present), DataType::Int32)))
                .reduce(|a, b| a + b);
            count.map(|count| count.gt_eq(datafusion::logical_expr::lit(min_non_nulls)))
        };

        if let Some(condition) = condition {
            input.plan = LogicalPlanBuilder::from(input.plan).filter(condition)?.build()?;
        }
        Ok(input)
    }

    /// The column that a name in the subset of `replace` refers to.
    fn replaced_column(&self, scope: &Scope<'_>, input: &Resolved, name: &str) -> Result<OutputColumn, SparkError> {
        let (_, found) = scope.attribute(&self.parts_of(input, name), None)?;
        found.cloned().ok_or_else(|| {
            let name = quote_name(name);
            let message = format!("`replace` does not support the nested column {name}.");
            SparkError::analysis("UNSUPPORTED_FEATURE.REPLACE_NESTED_COLUMN", "0A000", message).with("colName", name)
        })
    }

    /// `DataFrame.replace`. Each replacement applies to the selected columns of a matching type.
    pub(super) fn replace_na(
        &self,
        input: Resolved,
        columns: &[String],
        replacements: &[(Literal, Literal)],
    ) -> Result<Resolved, SparkError> {
        let scope = self.scope(&input);
        let subset = columns.iter().map(|name| self.replaced_column(&scope, &input, name));
        let subset = subset.collect::<Result<Vec<_>, _>>()?;
        let mut items = Vec::new();
        for input_column in &input.columns {
            let data_type = scope.type_of(input_column)?;
            let mut item = Item::kept(input_column, data_type.clone());
            let is_named = |named: &OutputColumn| {
                self.same_name(&named.name, &input_column.name)
                    && original(&named.internal) == original(&input_column.internal)
            };
            let selected = subset.is_empty() || subset.iter().any(is_named);
            let (mut conditions, mut values) = (Vec::new(), Vec::new());
            for (old, new) in replacements.iter().filter(|_| selected) {
                let (old, new) = (Typed::literal(scope.literal(old)?), Typed::literal(scope.literal(new)?));
                let fits = old.is_text() && super::scope::is_text(&data_type)
                    || old.data_type.is_numeric() && data_type.is_numeric()
                    || old.data_type == DataType::Boolean && data_type == DataType::Boolean;
                if fits {
                    let same =
                        scope.compare(item.value.clone(), datafusion::logical_expr::Operator::Eq, old, "replace")?;
                    conditions.push(same.expr);
                    values.push(scope.cast_with_mode(new, &data_type, false)?);
                }
            }

            if !conditions.is_empty() {
                values.push(item.value.clone());
                item.value = scope.case(conditions, values, "replace")?;
                item.identity = Default::default();
                item.metadata = Default::default();
            }
            items.push(item);
        }
        self.projection(input.plan.clone(), items)
    }
}
