//! Spark's type coercion, applied before DataFusion sees an expression.

use andiron_functions::scalar::cast::{can_cast, is_plain};
use andiron_functions::scalar::cast_rules::cannot_cast;
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_values::collation;
pub use andiron_values::types::type_name as sql_name;
use andiron_values::{SparkError, types};
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, Operator, binary_expr};

use super::operands::mismatch;
use super::scope::{Scope, Typed, is_bytes, is_text};
use crate::coercion::{Coercion, check_ordered, deeply_nullable, operand_mismatch};
use crate::strings::Strength;

/// Whether two types differ at most in what is nullable.
pub fn is_same_type(a: &DataType, b: &DataType) -> bool {
    a == b || sql_name(&deeply_nullable(a)) == sql_name(&deeply_nullable(b))
}

/// Spark orders an integer and a decimal literal by rounding the literal to the BIGINT that this returns. For a literal
/// beyond that type it returns the result of the comparison, also for a null.
fn integral_bound(value: &Typed, op: Operator, bound: &Typed) -> Option<ScalarValue> {
    let Expr::Literal(ScalarValue::Decimal128(Some(unscaled), _, scale @ 0..), _) = bound.expr else { return None };
    let (is_lower_bound, rounds_up) = match op {
        _ if !value.data_type.is_integer() => return None,
        Operator::Gt | Operator::GtEq => (true, op == Operator::GtEq),
        Operator::Lt | Operator::LtEq => (false, op == Operator::Lt),
        _ => return None,
    };
    let unit = 10i128.pow(scale.unsigned_abs().into());
    let rounded = unscaled.div_euclid(unit) + i128::from(rounds_up && unscaled % unit != 0);
    Some(i64::try_from(rounded).map_or((is_lower_bound == (rounded < 0)).into(), ScalarValue::from))
}

impl Scope<'_> {
    /// Casts a value in the session's ANSI mode.
    pub fn cast(&self, value: Typed, to: &DataType) -> Result<Typed, SparkError> {
        self.cast_with_mode(value, to, self.rules.ansi)
    }

    /// Casts a value in the given ANSI mode.
    pub fn cast_with_mode(&self, value: Typed, to: &DataType, ansi: bool) -> Result<Typed, SparkError> {
        let from = &value.data_type;
        if from == to {
            return Ok(value);
        }
        if !can_cast(from, to) {
            return Err(cannot_cast("CAST_WITHOUT_SUGGESTION", from, to));
        }

        if let (DataType::Null, Expr::Literal(..)) = (from, &value.expr) {
            return Ok(Typed::literal(ScalarValue::try_new_null(to)?));
        }
        if collation::occurs_in(from) || collation::occurs_in(to) {
            let plain = self.cast_with_mode(value.plain(), &collation::plain(to), ansi)?;
            return Ok(if plain.data_type == *to { plain } else { plain.collated_as(to, Strength::Implicit) });
        }
        if is_plain(from, to) {
            let expr = Expr::Cast(datafusion::logical_expr::Cast::new(Box::new(value.expr), to.clone()));
            return Ok(Typed { expr, data_type: to.clone() });
        }

        let rules = andiron_functions::scalar::cast::CastRules { ansi, zone: self.rules.zone };
        let name = match from {
            _ if types::has_variant(from) => "cast_variant",
            _ if is_text(from) && !is_bytes(to) => "cast_string",
            _ => "cast",
        };
        let expr = SparkFunction::call(name, ScalarKernel::Cast(to.clone(), rules), to.clone(), vec![value.expr]);
        Ok(Typed { expr, data_type: to.clone() })
    }

    /// Casts a value to STRING, unless it is one.
    pub fn to_text(&self, value: Typed) -> Result<Typed, SparkError> {
        if value.is_text() { Ok(value) } else { self.cast(value, &DataType::Utf8View) }
    }

    /// Checks that a value is a BOOLEAN or NULL, for use as a condition.
    pub fn boolean(&self, value: Typed, sql: &str) -> Result<Expr, SparkError> {
        match &value.data_type {
            DataType::Boolean => Ok(value.expr),
            DataType::Null => Ok(Expr::Literal(ScalarValue::Boolean(None), None)),
            other => Err(SparkError::unexpected_input_type(sql, "first", "\"BOOLEAN\"", sql, &sql_name(other))),
        }
    }

    /// Casts values to their common type.
    pub fn unify(&self, values: Vec<Typed>, sql: &str) -> Result<Vec<Typed>, SparkError> {
        self.unify_with(values, true, sql)
    }

    pub(super) fn unify_with(&self, values: Vec<Typed>, with_text: bool, sql: &str) -> Result<Vec<Typed>, SparkError> {
        let values = self.collated_alike(values)?;
        // Start with a string, because types without a common type may each have one with STRING.
        let text = values.iter().find(|value| value.is_text() && !self.rules.ansi);
        let mut target = DataType::Null;
        for value in text.into_iter().chain(&values) {
            target = self.wider_type(&target, &value.data_type, with_text).ok_or_else(|| {
                let (a, b) = (sql_name(&target), sql_name(&value.data_type));
                mismatch(
                    "DATA_DIFF_TYPES",
                    sql,
                    format!("Input to `{sql}` should all be the same type, but it's (\"{a}\" or \"{b}\")"),
                )
            })?;
        }
        values.into_iter().map(|value| self.cast(value, &target)).collect()
    }

    pub(crate) fn coercion(&self) -> Coercion {
        Coercion { ansi: self.rules.ansi, spark_4: self.settings().spark_4 }
    }

    /// See [`Coercion::wider_type`].
    pub(crate) fn wider_type(&self, a: &DataType, b: &DataType, with_text: bool) -> Option<DataType> {
        self.coercion().wider_type(a, b, with_text)
    }

    /// The value as a literal, if it is constant.
    pub fn folded(&self, value: &Typed) -> Result<Option<Typed>, SparkError> {
        Ok(self.constant_value(&value.expr)?.map(Typed::literal))
    }

    pub fn compare(&self, left: Typed, op: Operator, right: Typed, sql: &str) -> Result<Typed, SparkError> {
        let [left, right] = self.comparable(self.padded(vec![left, right]), sql)?;
        let bounds = (op.swap().and_then(|op| integral_bound(&right, op, &left)), integral_bound(&left, op, &right));
        let (left, right) = match bounds {
            (Some(ScalarValue::Boolean(result)), _) | (_, Some(ScalarValue::Boolean(result))) => {
                return Ok(Typed::literal(result.into()));
            }
            (first, second) => (first.map_or(left, Typed::literal), second.map_or(right, Typed::literal)),
        };

        let (l, r) = (&left.data_type, &right.data_type);
        let is_equality = matches!(op, Operator::Eq | Operator::NotEq | Operator::IsNotDistinctFrom);
        let target = self
            .coercion()
            .comparison_type(l, r)
            .filter(|to| is_equality || !to.is_numeric() || ![l, r].contains(&&DataType::Boolean));
        let target = target.ok_or_else(|| operand_mismatch(sql, l, r))?;
        check_ordered(&target, sql)?;
        let (left, right) = (self.cast(left, &target)?, self.cast(right, &target)?);
        Ok(Typed { expr: binary_expr(self.key(left).expr, op, self.key(right).expr), data_type: DataType::Boolean })
    }
}
