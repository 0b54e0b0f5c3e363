//! Applies the restriction in a function's row to a call that a user wrote.

use andiron_functions::scalar::restrictions::{Checked, WrittenCall};
use andiron_plan::spec;
use andiron_values::{SparkError, settings};
use arrow::datatypes::DataType;

use super::super::built_ins::properties;
use super::super::coerce::sql_name;
use super::super::scope::{Scope, Typed};
use super::Args;
use crate::coercion::has_exact_common_type;

pub(super) fn check(scope: &Scope<'_>, name: &str, values: &[Typed], call_expr: &spec::Expr) -> Checked {
    let Some(restriction) = properties(name).restriction else { return Ok(()) };
    let types = values.iter().map(|value| &value.data_type).collect();
    restriction(&Call { scope, name, values, types, errors: Args::new("", Vec::new(), call_expr) })
}

struct Call<'a> {
    scope: &'a Scope<'a>,
    name: &'a str,
    values: &'a [Typed],
    types: Vec<&'a DataType>,
    /// This cursor has no values, and only builds errors.
    errors: Args<'a>,
}

impl WrittenCall for Call<'_> {
    fn name(&self) -> &str {
        self.name
    }

    fn types(&self) -> &[&DataType] {
        &self.types
    }

    fn is_ansi(&self) -> bool {
        self.scope.rules.ansi
    }

    fn is_stored(&self) -> bool {
        self.scope.session.conf().value(settings::STORED_TEXT)
    }

    fn text(&self, index: usize) -> Option<&str> {
        self.values[index].as_text()
    }

    fn integer(&self, index: usize) -> Option<i64> {
        self.values[index].as_integer()
    }

    fn is_malformed(&self, index: usize, to: &DataType) -> bool {
        if self.text(index).is_none() {
            return false;
        }
        let cast = self.scope.cast_with_mode(self.values[index].clone(), to, true);
        cast.and_then(|value| self.scope.folded(&value)).is_err()
    }

    fn is_constant(&self, index: usize) -> Result<bool, SparkError> {
        Ok(self.scope.constant_value(&self.values[index].expr)?.is_some())
    }

    fn is_constant_null(&self, index: usize) -> Result<bool, SparkError> {
        Ok(self.scope.constant_value(&self.values[index].expr)?.is_some_and(|value| value.is_null()))
    }

    fn has_exact_common_type(&self, a: &DataType, b: &DataType) -> bool {
        has_exact_common_type(a, b)
    }

    fn same_name(&self, a: &str, b: &str) -> bool {
        self.scope.same_name(a, b)
    }

    fn check_foldable(&self, index: usize, parameter: &str) -> Checked {
        self.scope.foldable(&self.values[index], parameter, &self.errors.sql()).map(drop)
    }

    fn wrong_type(&self, index: usize, expected: &str) -> SparkError {
        self.errors.type_error_at(index, expected, self.types[index])
    }

    fn mismatch(&self, subclass: &str, reason: &str) -> SparkError {
        self.errors.mismatch(subclass, reason)
    }

    fn incompatible_types(&self, subclass: &str) -> SparkError {
        let types: Vec<String> = self.types.iter().copied().map(sql_name).collect();
        self.mismatch(subclass, &format!("`{}` does not take arguments of the types {types:?}", self.name))
    }
}
