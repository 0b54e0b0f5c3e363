//! Prepares values for relational operators: as constants, as keys, and with Spark's nullability.

use andiron_functions::scalar::compiled;
use andiron_functions::scalar::conditional::{Conditional, Form};
use andiron_functions::scalar::effects::{Effects, has_subquery, node_count};
use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::table::Nulls;
use andiron_plan::spec;
use andiron_traversal::Traverse as _;
pub use andiron_values::error::mismatch;
use andiron_values::limits::COPIED_OPERAND_NODES_MAX;
use andiron_values::{SparkError, keys};
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::{Expr, ExprSchemable, Volatility};

use super::coerce::sql_name;
use super::names::pretty;
use super::scope::{Scope, Typed};

impl Scope<'_> {
    /// Evaluates an expression that is the same for every row and at every time. `None` for any other.
    pub fn constant_value(&self, expr: &Expr) -> Result<Option<ScalarValue>, SparkError> {
        if let Expr::Literal(value, _) = expr {
            return Ok(Some(value.clone()));
        }
        let varies = |part: &Expr| match part {
            Expr::ScalarFunction(call) => call.func.signature().volatility != Volatility::Immutable,
            Expr::Column(_) | Expr::OuterReferenceColumn(..) | Expr::WindowFunction(_) => true,
            other => crate::rewrites::decorrelate::subquery_of(other).is_some(),
        };
        if expr.exists(|part| Ok(varies(part)))? {
            return Ok(None);
        }
        Ok(Some(compiled::constant(expr.clone())?))
    }

    /// Folds an argument of the call `sql` to a literal. Fails if it is not constant.
    pub fn foldable(&self, value: &Typed, name: &str, sql: &str) -> Result<Typed, SparkError> {
        self.constant_value(&value.expr)?.map(Typed::literal).ok_or_else(|| {
            let reason =
                format!("the input `{name}` should be a foldable \"{}\" expression", sql_name(&value.data_type));
            mismatch("NON_FOLDABLE_INPUT", sql, reason)
        })
    }

    /// Evaluates an argument that must be a constant integer within `range`.
    pub(super) fn integer_in_range(
        &self,
        value: &Typed,
        name: &str,
        range: std::ops::RangeInclusive<i32>,
        sql: &str,
    ) -> Result<i64, SparkError> {
        if !value.data_type.is_integer() && value.data_type != DataType::Null {
            return Err(mismatch("UNEXPECTED_INPUT_TYPE", sql, format!("The `{name}` requires the \"INT\" type")));
        }
        match self.foldable(value, name, sql)?.as_integer() {
            None => Err(mismatch("UNEXPECTED_NULL", sql, format!("The `{name}` must not be null"))),
            Some(number) if i32::try_from(number).is_ok_and(|number| range.contains(&number)) => Ok(number),
            Some(number) => {
                let reason = format!(
                    "The `{name}` must be between [{}, {}] (current value = {number})",
                    range.start(),
                    range.end()
                );
                Err(mismatch("VALUE_OUT_OF_RANGE", sql, reason))
            }
        }
    }

    /// Builds an expression that uses a value several times. The value is evaluated once, unless it is small and
    /// repeatable.
    pub(super) fn with_shared_value(
        &self,
        value: Typed,
        body: impl FnOnce(Typed) -> Result<Typed, SparkError>,
    ) -> Result<Typed, SparkError> {
        let is_small = node_count(&value.expr) <= COPIED_OPERAND_NODES_MAX && !has_subquery(&value.expr);
        if is_small && Effects::of(&value.expr).is_repeatable() {
            return body(value);
        }

        let nullable = self.may_be_null(&value);
        let variable = Conditional::call(Form::Variable { nullable, name: 0 }, value.data_type.clone(), Vec::new());
        let Typed { expr, data_type } = body(Typed { expr: variable, data_type: value.data_type })?;
        Ok(Typed {
            expr: Conditional::call(Form::Let { nullable, name: 0 }, data_type.clone(), vec![value.expr, expr]),
            data_type,
        })
    }

    /// What a value is compared by. Of a collated string that is not the value itself.
    pub fn key(&self, value: Typed) -> Typed {
        crate::strings::Value::from(self.normalized(value)).key().into()
    }

    /// See [`keys::normalized`].
    pub fn normalized(&self, value: Typed) -> Typed {
        if !keys::needs_normalizing(&value.data_type) {
            return value;
        }
        self.run("normalize", KernelId::Normalize, Nulls::Given, value.data_type, vec![value.expr])
    }

    /// Like [`Self::key`], for a key that must also be orderable.
    pub fn ordered_key(&self, value: Typed, sql: &str) -> Result<Typed, SparkError> {
        if !keys::is_orderable(&value.data_type) {
            let reason = format!("The expression does not support ordering on type \"{}\"", sql_name(&value.data_type));
            return Err(mismatch("INVALID_ORDERING_TYPE", sql, reason));
        }
        Ok(self.key(value))
    }

    pub fn sort_key(&self, value: Typed, order: &spec::SortOrder) -> Result<Sort, SparkError> {
        let mut key = self.ordered_key(value, &pretty(&order.child))?;
        if key.data_type.is_nested() {
            key = self.run("sortable", KernelId::Sortable, Nulls::Given, DataType::Binary, vec![key.expr]);
        }
        Ok(key.expr.sort(order.ascending, order.nulls_first))
    }

    /// See [`keys::reinterpreted`].
    pub fn reinterpret(&self, value: Typed, to: DataType) -> Typed {
        if value.data_type == to {
            return value;
        }
        self.run("reinterpret", KernelId::Reinterpret, Nulls::Given, to, vec![value.expr])
    }

    pub fn may_be_null(&self, value: &Typed) -> bool {
        self.is_null_possible(&value.expr)
    }

    fn is_null_possible(&self, expr: &Expr) -> bool {
        let Some(aggregates) = self.aggregates.map(|it| it.borrow()) else {
            return expr.nullable(self.schema).unwrap_or(true);
        };
        let nullable =
            expr.nullable(self.schema).or_else(|_| expr.nullable(&aggregates.schema_for(expr, self.schema)?));
        nullable.unwrap_or(true) || aggregates.has_set_key(expr)
    }

    /// For a call of `array`, whether each element can be null.
    pub(super) fn nullable_elements(&self, list: &Typed) -> Option<Vec<bool>> {
        let Expr::ScalarFunction(call) = &list.expr else { return None };
        (call.name() == "array").then(|| call.args.iter().map(|element| self.is_null_possible(element)).collect())
    }

    /// Whether the element at a constant zero-based position can be null or missing.
    pub(super) fn element_may_be_null(&self, list: &Typed, position: Option<i64>) -> bool {
        let known = || self.nullable_elements(list)?.get(usize::try_from(position?).ok()?).copied();
        self.may_be_null(list) || known().unwrap_or(true)
    }

    /// Overrides the declared nullability of a value.
    pub fn with_nullability(&self, value: Typed, nullable: bool) -> Typed {
        if value.expr.nullable(self.schema).ok() == Some(nullable) {
            return value;
        }
        let (name, nulls) = if nullable { ("nullable", Nulls::Always) } else { ("not_null", Nulls::Never) };
        self.run(name, KernelId::Identity, nulls, value.data_type, vec![value.expr])
    }
}
