//! Applies the rules of [`crate::strings`] to the expressions of a scope.

use andiron_plan::spec;
use andiron_values::{SparkError, collation};
use arrow::datatypes::DataType;
use datafusion::logical_expr::Expr;

use super::built_ins::{canonical, properties};
use super::names::{defaults, for_errors};
use super::scope::{Scope, Typed};
use crate::strings::{Strength, Value, calls, names, padding, precedence};

impl From<Typed> for Value {
    fn from(Typed { expr, data_type }: Typed) -> Self {
        Self { expr, data_type }
    }
}

impl From<Value> for Typed {
    fn from(Value { expr, data_type }: Value) -> Self {
        Self { expr, data_type }
    }
}

fn converted<T: Into<U>, U>(values: Vec<T>) -> Vec<U> {
    values.into_iter().map(Into::into).collect()
}

pub(super) fn has_collation(values: &[Typed]) -> bool {
    values.iter().any(|value| collation::occurs_in(&value.data_type))
}

/// Returns the default arguments of a call, if Spark gives its literals their collation before it names the column. A
/// call by an alias is named without them.
fn omitted_if_collated(call: &spec::Function) -> Option<Vec<spec::Expr>> {
    let name = call.name.to_lowercase();
    let prints_collations = name == "when" || (canonical(&name) == name && properties(&name).prints_collations());
    prints_collations.then(|| defaults(&name, call.arguments.len()))
}

impl Typed {
    /// The value with plain strings.
    pub fn plain(self) -> Self {
        Value::from(self).plain().into()
    }

    /// The value with the collations of a type that has as many strings.
    pub(super) fn collated_as(self, target: &DataType, strength: Strength) -> Self {
        Value::from(self).collated(collation::all(target), strength).into()
    }
}

impl Scope<'_> {
    fn found_type(&self, expr: &Expr) -> Option<DataType> {
        self.typed(expr.clone()).ok().map(|value| value.data_type)
    }

    pub(super) fn collated_call(&self, name: &str, values: Vec<Typed>, call: &spec::Expr) -> Result<Typed, SparkError> {
        let by_rule = |name: &str, values| self.call_by_rule(name, converted(values), call).map(Value::from);
        let call = calls::Call {
            name,
            collated: properties(name).collated,
            sql: &for_errors(call),
            type_of: &|expr| self.found_type(expr),
            by_rule: &by_rule,
        };
        call.resolve(converted(values)).map(Typed::from)
    }

    /// Gives a literal, or the new string that a function returns, the default collation of a view.
    pub(super) fn in_default_collation(&self, value: Typed, function: &str) -> Typed {
        let Some(default) = self.default_collation else { return value };
        let collated = properties(&function.to_lowercase()).collated;
        calls::with_default(value.into(), collated, default, &|expr| self.found_type(expr)).into()
    }

    /// Gives values the same collations.
    pub(super) fn collated_alike(&self, values: Vec<Typed>) -> Result<Vec<Typed>, SparkError> {
        if !has_collation(&values) {
            return Ok(values);
        }
        precedence::alike(converted(values), &|expr| self.found_type(expr)).map(converted)
    }

    /// Pads the operands of a comparison with a CHAR column.
    pub(super) fn padded(&self, operands: Vec<Typed>) -> Vec<Typed> {
        let lengths =
            |value: &Typed| padding::char_lengths(&value.expr, self.columns.iter().chain(self.outer.columns()));
        if operands.iter().take(2).all(|value| lengths(value).is_none()) {
            return operands;
        }
        let columns = operands.iter().map(lengths).collect();
        let constant = |expr: &Expr| self.constant_value(expr).ok()?;
        converted(padding::padded(converted(operands), columns, &constant, self.session.conf()))
    }

    /// Gives the operands of the comparison `sql` the same collations.
    pub(super) fn comparable(&self, operands: Vec<Typed>, sql: &str) -> Result<[Typed; 2], SparkError> {
        let operands = if has_collation(&operands) {
            converted(precedence::comparable(converted(operands), &|expr| self.found_type(expr), sql)?)
        } else {
            operands
        };
        operands.try_into().map_err(|_| SparkError::internal("a comparison takes two values"))
    }

    /// The expression as a column's name shows it, if collations may change that.
    pub(super) fn with_collated_literals(&self, expr: &spec::Expr) -> Option<spec::Expr> {
        let has_column = self.schema.fields().iter().any(|field| collation::occurs_in(field.data_type()));
        let resolve = |part: &spec::Expr| self.expr(part).ok().map(Value::from);
        (has_column || self.default_collation.is_some() || names::names_collation(expr))
            .then(|| names::with_collated_literals(expr, omitted_if_collated, &resolve, &|expr| self.found_type(expr)))
    }
}
