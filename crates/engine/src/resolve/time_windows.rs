//! `window(time, '10 minutes', '5 minutes')`: a row for each window that its time is in, with the window as a column that the
//! select list and GROUP BY then speak of.

use andiron_plan::spec::{self, Function};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, LogicalPlanBuilder};

use super::Resolver;
use super::names::pretty;
use super::project::Item;
use super::scope::{HIDDEN, Typed};
use super::walk::{parts, with_parts};
use crate::functions::calendar;
use crate::functions::table::{Nulls, list_of};
use crate::{Resolved, SparkError};

/// The call of `window` in an expression.
fn find(expr: &spec::Expr) -> Option<&Function> {
    match expr {
        spec::Expr::Function(f) if f.name.eq_ignore_ascii_case("window") && (2..=4).contains(&f.arguments.len()) => {
            Some(f)
        }
        other => parts(other).into_iter().find_map(find),
    }
}

/// The expression with a column in the place of the call.
fn replaced(expr: &spec::Expr, call: &Function) -> spec::Expr {
    match expr {
        spec::Expr::Function(f) if f == call => spec::Expr::attribute([HIDDEN, "window"]),
        other => with_parts(other, &|part| replaced(part, call)),
    }
}

/// A relation, and expressions over it if they had to be changed.
pub(super) type Windowed<const N: usize> = (Resolved, Option<[Vec<spec::Expr>; N]>);

impl Resolver<'_> {
    /// The relation with its windows, and the expressions that speak of them; as they are if there is no window.
    pub(super) fn windowed<const N: usize>(
        &self,
        input: Resolved,
        lists: [&[spec::Expr]; N],
    ) -> Result<Windowed<N>, SparkError> {
        let Some(call) = lists.iter().flat_map(|list| list.iter()).find_map(find).cloned() else {
            return Ok((input, None));
        };
        let lists = lists.map(|list| list.iter().map(|e| replaced(e, &call)).collect::<Vec<_>>());
        if lists.iter().flatten().any(|e| find(e).is_some()) {
            return Err(SparkError::analysis(
                "_LEGACY_ERROR_TEMP_1039",
                "42K0E",
                "Multiple time/session window expressions would result in a cartesian product of rows, therefore they are currently not supported.",
            ));
        }
        Ok((self.with_window(input, &call)?, Some(lists)))
    }

    fn with_window(&self, input: Resolved, call: &Function) -> Result<Resolved, SparkError> {
        let scope = self.scope(&input);
        let duration = |at: usize| -> Result<Option<i64>, SparkError> {
            let Some(argument) = call.arguments.get(at) else { return Ok(None) };
            let value = scope.expr(argument)?;
            let us = match &value.expr {
                Expr::Literal(ScalarValue::DurationMicrosecond(us), _) => *us,
                _ => value.as_text().and_then(andiron_plan::sql::day_time_text),
            };
            us.map(Some).ok_or_else(|| {
                SparkError::illegal_argument(format!(
                    "The duration of a window must be a constant of days to seconds, not {}.",
                    pretty(argument)
                ))
            })
        };
        let size = duration(1)?.unwrap_or(0);
        let slide = duration(2)?.unwrap_or(size);
        let start = duration(3)?.unwrap_or(0);
        if size <= 0 || slide <= 0 || slide > size || start.abs() >= slide {
            return Err(SparkError::analysis(
                "DATATYPE_MISMATCH.PARAMETER_CONSTRAINT_VIOLATION",
                "42K09",
                format!(
                    "Cannot resolve \"{}\" due to data type mismatch: a window's duration and slide must be positive, the slide at most the duration, and the start below the slide.",
                    pretty(&spec::Expr::Function(call.clone()))
                ),
            ));
        }
        let time = scope.timestamp(scope.expr(&call.arguments[0])?)?;
        let number = |us: i64| Expr::Literal(ScalarValue::Int64(Some(us)), None);
        let args = vec![time.expr, number(size), number(slide), number(start)];
        let list = scope.run("windows", calendar::windows, Nulls::Given, list_of(calendar::window_type()), args);
        let mut items = Vec::with_capacity(input.columns.len() + 1);
        for c in &input.columns {
            items.push(Item::kept(c, scope.type_of(c)?));
        }
        // A time that is null is in no window.
        let sliding = slide < size;
        let value = if sliding {
            list
        } else {
            let first = Typed::literal(ScalarValue::Int32(Some(0)));
            scope.call_named("get", vec![list, first])?
        };
        let mut item = Item::new("window", value);
        item.qualifiers = vec![HIDDEN.to_owned()];
        items.push(item);
        let mut resolved = self.projection(input.plan.clone(), items)?;
        let Some(window) = resolved.columns.last().map(|c| c.internal.clone()) else {
            return Err(SparkError::internal("a window that is not there"));
        };
        let column = datafusion::common::Column::new_unqualified(window);
        let builder = LogicalPlanBuilder::from(resolved.plan);
        resolved.plan = if sliding {
            let options = datafusion::common::UnnestOptions::new().with_preserve_nulls(false);
            builder.unnest_column_with_options(column, options)?.build()?
        } else {
            builder.filter(Expr::IsNotNull(Box::new(Expr::Column(column))))?.build()?
        };
        Ok(resolved)
    }
}
