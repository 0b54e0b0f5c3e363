//! Explicit casts, and typed literals such as `DATE '2024-01-02'`.

use andiron_functions::scalar::cast;
use andiron_functions::scalar::cast_rules::{cannot_cast, check_cast, forces_nullable, is_up_cast};
use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::table::{Nulls, pair_of};
use andiron_plan::spec::{self, CastMode, DataType as SparkType};
use andiron_values::collation;
use andiron_values::datetime::Zone;
use andiron_values::{SparkError, types};
use arrow::datatypes::DataType;

use super::super::coerce::sql_name;
use super::super::names::pretty;
use super::super::scope::{Scope, Typed, is_text};
use super::Resolution;
use crate::strings::Strength;

impl Scope<'_> {
    pub(crate) fn explicit_cast(&self, expr: &spec::Expr, target: &SparkType, mode: CastMode) -> Resolution {
        self.cast_value(self.expr(expr)?, expr, &target.with_default_collation(self.default_collation)?, mode)
    }

    /// An explicit cast of the resolved `value` of an expression.
    pub(crate) fn cast_value(&self, value: Typed, expr: &spec::Expr, target: &SparkType, mode: CastMode) -> Resolution {
        let to = types::to_arrow(target)?;
        if !collation::occurs_in(&value.data_type) && !collation::occurs_in(&to) {
            return self.plain_cast(expr, value, (target, to), mode);
        }
        let is_literal = mode == CastMode::Ansi && value.as_text().is_some();
        let is_default = is_literal || collation::all(&value.data_type).is_empty();
        let plain = self.plain_cast(expr, value.plain(), (target, collation::plain(&to)), mode)?;
        Ok(plain.collated_as(&to, if is_default { Strength::Default } else { Strength::Implicit }))
    }

    /// Casts the `value` of `expr` to a type without collations.
    fn plain_cast(&self, expr: &spec::Expr, value: Typed, to: (&SparkType, DataType), mode: CastMode) -> Resolution {
        let (target, to) = to;
        if let SparkType::Udt(target) = target
            && let SparkType::Udt(source) = self.spark_type(expr, &value)?
            && (&source.jvm_class, &source.python_class) != (&target.jvm_class, &target.python_class)
        {
            return Err(cannot_cast("CAST_WITHOUT_SUGGESTION", &value.data_type, &to));
        }
        // A string keeps its Arrow type.
        if is_text(&to) && value.is_text() {
            return Ok(value);
        }
        if let (Some(word), DataType::Date32 | DataType::Timestamp(..)) = (value.as_text(), &to)
            && let Some(special) = self.special_time(word, &to)?
        {
            return Ok(self.with_nullability(self.cast(special, &to)?, mode != CastMode::Ansi));
        }

        if mode == CastMode::Ansi
            && let datafusion::logical_expr::Expr::Literal(literal, _) = &value.expr
        {
            let invalid = |_| andiron_plan::PlanError::TypedLiteral {
                type_name: format!("\"{}\"", sql_name(&to)),
                value: format!("'{}'", pretty(expr)),
            };
            let cast = cast::cast_array(&literal.to_array()?, &to, cast::CastRules { ansi: true, ..self.rules })
                .map_err(invalid)?;
            return Ok(Typed::literal(datafusion::common::ScalarValue::try_from_array(&cast, 0)?));
        }

        let ansi = if mode == CastMode::Session { self.rules.ansi } else { mode != CastMode::Legacy };
        let (from, is_try) = (&value.data_type, mode == CastMode::Try);
        if (is_try || !ansi)
            && matches!((from, &to), (DataType::Map(..), DataType::Map(..)))
            && forces_nullable(&pair_of(from).0, &pair_of(&to).0)
        {
            return Err(cannot_cast("CAST_WITHOUT_SUGGESTION", from, &to));
        }
        check_cast(from, &to, ansi, is_try)?;

        let value = if is_text(&to) && from.is_nested() { self.with_declared_texts(expr, value)? } else { value };
        let from = &value.data_type;
        let source_fields = self.with_interval_fields([expr], from).as_ref().and_then(types::interval_fields);
        if let Some(fields) = types::interval_fields(target).or(source_fields).filter(|_| from != &DataType::Null) {
            let nulls = if (is_try && !is_up_cast(from, &to)) || forces_nullable(from, &to) {
                Nulls::Always
            } else {
                Nulls::Given
            };
            let values = [value].into_iter().chain(fields.map(|field| Typed::literal(field.into()))).collect();
            return self.apply(
                if is_try { "try_interval_cast" } else { "interval_cast" },
                KernelId::IntervalCast,
                nulls,
                to,
                values,
            );
        }

        if is_try && !is_up_cast(from, &to) {
            return self.apply("try_cast", KernelId::TryCast, Nulls::Always, to, vec![value]);
        }
        // Spark 3 discards the upper bits of the seconds, where later versions give null.
        if !ansi && !self.settings().spark_4 && matches!(from, DataType::Timestamp(..)) && to.is_integer() {
            return self.cast_with_mode(self.cast_with_mode(value, &DataType::Int64, ansi)?, &to, ansi);
        }
        if is_try && from == &DataType::Date32 {
            let nullable = self.may_be_null(&value);
            return Ok(self.with_nullability(self.cast_with_mode(value, &to, ansi)?, nullable));
        }
        self.cast_with_mode(value, &to, ansi)
    }

    /// `epoch`, `now`, `today`, `yesterday` and `tomorrow`. A time zone may follow all but `now`, and is ignored.
    fn special_time(&self, word: &str, to: &DataType) -> Result<Option<Typed>, SparkError> {
        let word = word.trim_matches(|c| c <= ' ');
        let (word, zone) = word.split_once([' ', '\t']).unwrap_or((word, ""));
        let days: i32 = match word.to_lowercase().as_str() {
            word if !zone.is_empty() && (word == "now" || Zone::parse(zone.trim_ascii()).is_none()) => return Ok(None),
            "epoch" => return Ok(Some(Typed::literal(datafusion::common::ScalarValue::new_zero(to)?))),
            "now" => return self.call_named("current_timestamp", Vec::new()).map(Some),
            "yesterday" => -1,
            "today" => 0,
            "tomorrow" => 1,
            _ => return Ok(None),
        };
        self.call_named("date_add", vec![self.call_named("current_date", Vec::new())?, Typed::literal(days.into())])
            .map(Some)
    }
}
