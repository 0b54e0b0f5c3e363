//! A typed expression, and the calls that change its collations.

//! An expression with its type, and the calls that convert it between plain and collated strings.

use andiron_functions::scalar::string_types::{Strength, StringKernel};
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_values::collation;
use arrow::datatypes::DataType;
use datafusion::logical_expr::Expr;

/// An expression with its type.
#[derive(Debug, Clone)]
pub struct Value {
    pub expr: Expr,
    pub data_type: DataType,
}

impl Value {
    pub(crate) fn call(kernel: StringKernel, data_type: DataType, args: Vec<Expr>) -> Self {
        let name = match kernel {
            StringKernel::Pad(_) => "char_padding",
            StringKernel::Store(_) => "length_check",
            StringKernel::Collate(_) => "collate",
            StringKernel::Key => "collation_key",
            StringKernel::Representative => "representative",
            StringKernel::FoldCase => "fold_case",
            StringKernel::Search(..) => "collated_search",
        };
        Self { expr: SparkFunction::call(name, ScalarKernel::Strings(kernel), data_type.clone(), args), data_type }
    }

    /// Applies a kernel that keeps the type.
    pub(crate) fn through(self, kernel: StringKernel) -> Self {
        Self::call(kernel, self.data_type, vec![self.expr])
    }

    /// Gives the strings within the value these collations; see [`collation::replaced`].
    pub fn collated<'c>(self, collations: impl IntoIterator<Item = &'c str>, strength: Strength) -> Self {
        let data_type = collation::replaced(&self.data_type, &mut collations.into_iter());
        Self::call(StringKernel::Collate(strength), data_type, vec![self.expr])
    }

    /// The value with plain strings. A literal becomes one again, because some functions require that.
    pub fn plain(self) -> Self {
        match &self.expr {
            _ if !collation::occurs_in(&self.data_type) => self,
            Expr::ScalarFunction(call)
                if let (Some(_), [literal @ Expr::Literal(text, _)]) = (strength_of(&self.expr), &call.args[..]) =>
            {
                Self { expr: literal.clone(), data_type: text.data_type() }.plain()
            }
            _ => self.collated([], Strength::Implicit),
        }
    }

    /// See [`collation::keys`].
    pub fn key(self) -> Self {
        if !collation::occurs_in(&self.data_type) {
            return self;
        }
        Self::call(StringKernel::Key, collation::plain(&self.data_type), vec![self.expr])
    }

    /// The text of a plain literal.
    pub(crate) fn as_text(&self) -> Option<&str> {
        self.expr.as_literal()?.try_as_str().flatten()
    }
}

/// The strength of an expression that [`Value::collated`] made.
pub(crate) fn strength_of(expr: &Expr) -> Option<Strength> {
    let Expr::ScalarFunction(call) = expr else { return None };
    match SparkFunction::kernel_of(call)? {
        ScalarKernel::Strings(StringKernel::Collate(strength)) => Some(*strength),
        _ => None,
    }
}
