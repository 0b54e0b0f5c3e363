//! The first and last field of an interval's type, such as `HOUR TO MINUTE`. Arrow's types do not hold them, so they
//! are derived from the expression and kept with the column. Where they are not known, the interval has all fields of
//! its Arrow type.

use andiron_functions::scalar::intervals::{WHOLE_DAYS, is_ansi_interval};
use andiron_plan::spec::{DataType as SparkType, Expr, Literal};
use andiron_values::types::{IntervalFields, interval_fields};
use arrow::datatypes::DataType;

use super::scope::Scope;

/// The fields of the common type of two intervals.
pub(super) fn widest(a: Option<IntervalFields>, b: Option<IntervalFields>) -> Option<IntervalFields> {
    a.zip(b).map(|(a, b)| [a[0].min(b[0]), a[1].max(b[1])])
}

impl Scope<'_> {
    /// The interval fields of expressions whose common type is `common`.
    pub(super) fn interval_fields<'e>(
        &self,
        exprs: impl IntoIterator<Item = &'e Expr>,
        common: &DataType,
    ) -> Option<IntervalFields> {
        if is_ansi_interval(common) { self.common_fields(exprs) } else { None }
    }

    fn common_fields<'e>(&self, exprs: impl IntoIterator<Item = &'e Expr>) -> Option<IntervalFields> {
        let typed = exprs.into_iter().filter(|expr| !matches!(expr, Expr::Literal(Literal::Null(SparkType::Null))));
        typed
            .map(|expr| self.derived_fields(expr).or_else(|| (self.type_or_null(expr) == WHOLE_DAYS).then_some([0, 0])))
            .reduce(widest)?
    }

    fn derived_fields(&self, expr: &Expr) -> Option<IntervalFields> {
        match expr {
            Expr::Cast { data_type, .. } => interval_fields(data_type),
            Expr::PythonUdf(udf) => interval_fields(udf.output_type.as_ref()?),
            Expr::Attribute { name, plan_id, .. } => self.attribute(name, *plan_id).ok()?.1?.interval_fields,
            Expr::Alias { expr, .. } => self.derived_fields(expr),
            Expr::Window(window) => self.derived_fields(&window.function),
            Expr::Case { branches, otherwise, .. } => {
                self.common_fields(branches.iter().map(|(_, value)| value).chain(otherwise.as_deref()))
            }
            Expr::Function(call) => match call.name.as_str() {
                "+" | "-" | "try_add" | "try_subtract" | "abs" | "negative" | "positive" | "coalesce" | "nvl"
                | "ifnull" | "greatest" | "least" => self.common_fields(&call.arguments),
                "min" | "max" | "min_by" | "max_by" | "sum" | "try_sum" | "first" | "first_value" | "last"
                | "last_value" | "any_value" | "nth_value" | "mode" | "nullif" => {
                    self.common_fields(call.arguments.first())
                }
                "lag" | "lead" => self.common_fields(call.arguments.iter().step_by(2)),
                "if" | "nvl2" => self.common_fields(call.arguments.iter().skip(1)),
                "when" => self.common_fields(call.arguments.chunks(2).filter_map(<[Expr]>::last)),
                _ => None,
            },
            _ => None,
        }
    }
}
