//! Checks the number of a call's arguments and applies Spark's implicit casts to them.

use std::ops::RangeInclusive;

use andiron_functions::scalar::kernels::{self, KernelId};
use andiron_functions::scalar::table::{Arg, ReturnType, element_of, full_list_of, instant, list_of};
use andiron_plan::spec;
use andiron_values::SparkError;
use andiron_values::types::{is_complex, is_variant, variant_type};
use arrow::datatypes::DataType;

use super::super::coerce::{check_ordered, sql_name};
use super::super::names::pretty;
use super::super::operands::{check_arity, mismatch};
use super::super::scope::{Scope, Typed, is_bytes, is_text};
use super::{MANY, Resolution};

/// A cursor over the arguments of a call.
pub(super) struct Args<'a> {
    pub(super) name: &'static str,
    pub(super) count: usize,
    pub(super) call_expr: &'a spec::Expr,
    values: std::vec::IntoIter<Typed>,
}

impl<'a> Args<'a> {
    pub(super) fn new(name: &'static str, values: Vec<Typed>, call_expr: &'a spec::Expr) -> Self {
        Self { name, count: values.len(), values: values.into_iter(), call_expr }
    }

    pub(super) fn check_arity(&self, arity: &RangeInclusive<usize>) -> Result<(), SparkError> {
        check_arity(self.name, *arity.start(), *arity.end(), self.count)
    }

    pub(super) fn next(&mut self) -> Resolution {
        self.values
            .next()
            .ok_or_else(|| SparkError::wrong_num_args(self.name, &(self.count + 1).to_string(), self.count))
    }

    pub(super) fn rest(&mut self) -> Vec<Typed> {
        self.values.by_ref().collect()
    }

    /// The type of the next argument.
    pub(super) fn peek(&self) -> DataType {
        type_of_first(self.values.as_slice())
    }

    pub(super) fn all(&self, test: fn(&DataType) -> bool) -> bool {
        self.values.as_slice().iter().all(|value| test(&value.data_type))
    }

    /// The same call with other arguments.
    pub(super) fn with(&self, values: Vec<Typed>) -> Self {
        Self::new(self.name, values, self.call_expr)
    }

    /// The unresolved expression of an argument.
    pub(super) fn written(&self, index: usize) -> &spec::Expr {
        match self.call_expr {
            spec::Expr::Function(call) => call.arguments.get(index).unwrap_or(self.call_expr),
            other => other,
        }
    }

    /// The SQL text of the call, for error messages.
    pub(super) fn sql(&self) -> String {
        pretty(self.call_expr)
    }

    /// The type error for the argument that was taken last.
    pub(super) fn refuse(&self, expected: &str, got: &DataType) -> SparkError {
        self.type_error_at((self.count - self.values.len()).saturating_sub(1), expected, got)
    }

    pub(super) fn type_error_at(&self, index: usize, expected: &str, got: &DataType) -> SparkError {
        let ordinal = ["first", "second", "third"]
            .get(index)
            .map_or_else(|| format!("{}th", index + 1), |word| (*word).to_owned());
        SparkError::unexpected_input_type(
            &self.sql(),
            &ordinal,
            &format!("\"{expected}\""),
            &pretty(self.written(index)),
            &sql_name(got),
        )
    }

    pub(super) fn mismatch(&self, kind: &str, why: &str) -> SparkError {
        mismatch(kind, &self.sql(), why)
    }
}

pub(super) fn type_of_first(values: &[Typed]) -> DataType {
    values.first().map_or(DataType::Null, |value| value.data_type.clone())
}

/// The type to which an argument of this kind is cast. The error is the name of the expected type.
fn implicit_type(kind: Arg, from: &DataType, ansi: bool) -> Result<DataType, &'static str> {
    use DataType as T;
    let untyped = is_text(from) || from == &T::Null;
    let (number, time) = (untyped || from.is_numeric(), untyped || matches!(from, T::Date32 | T::Timestamp(..)));
    let (is_list, element) = (matches!(from, T::List(_)), element_of(from));
    let kept_or = |keep: bool, other: T| if keep { from.clone() } else { other };

    let (allowed, to, name) = match kind {
        Arg::Any | Arg::Same | Arg::Element => (true, from.clone(), ""),
        Arg::Only(kind) => {
            let to = implicit_type(*kind, from, ansi)?;
            return if &to == from || from == &T::Null {
                Ok(to)
            } else {
                implicit_type(*kind, &list_of(T::Null), ansi)
            };
        }
        Arg::OneOf(kinds) => {
            return kinds.iter().rfold(Err(""), |later, kind| implicit_type(*kind, from, ansi).or(later));
        }
        Arg::Constant(kind, _) => return implicit_type(*kind, from, ansi),
        Arg::ListOf(kind) => (is_list, list_of(implicit_type(*kind, &element, ansi)?), "ARRAY"),
        Arg::Variant => (is_variant(from) || from.is_null(), variant_type(), "VARIANT"),
        // A cast of these two types would make the result nullable.
        Arg::AsVariant => (true, kept_or(is_text(from) || from == &T::Date32, variant_type()), ""),
        Arg::TextOrTexts if is_list => return implicit_type(Arg::Texts, from, ansi),
        Arg::Text | Arg::TextOrTexts => (!is_complex(from), kept_or(is_text(from), T::Utf8View), "STRING"),
        Arg::TextOrBytes => (!is_complex(from), kept_or(is_text(from) || is_bytes(from), T::Utf8View), "STRING"),
        Arg::Bytes => (untyped || is_bytes(from), kept_or(is_bytes(from), T::BinaryView), "BINARY"),
        Arg::Boolean => (matches!(from, T::Boolean | T::Null) || (ansi && untyped), T::Boolean, "BOOLEAN"),
        Arg::Int => (number, T::Int32, "INT"),
        Arg::Long => (number, T::Int64, "BIGINT"),
        Arg::Float => (number, T::Float32, "FLOAT"),
        Arg::Double => (number, T::Float64, "DOUBLE"),
        Arg::Seconds => (number, T::Decimal128(18, 6), "DECIMAL(18,6)"),
        Arg::Number => (number, kept_or(!untyped, T::Float64), "NUMERIC"),
        Arg::Integral => (from.is_integer() || from == &T::Null, kept_or(!untyped, T::Int32), "INTEGRAL"),
        Arg::Days => (untyped || matches!(from, T::Int8 | T::Int16 | T::Int32), T::Int32, "INT"),
        Arg::Date => (time, T::Date32, "DATE"),
        Arg::AnyTimestamp if matches!(from, T::Timestamp(_, None)) => (true, super::times::TIMESTAMP_NTZ, ""),
        Arg::Timestamp | Arg::AnyTimestamp => (time, instant(), "TIMESTAMP"),
        Arg::Map if from == &T::Null => (true, andiron_functions::scalar::table::map_of(T::Null, T::Null), ""),
        Arg::List | Arg::Ordered if from == &T::Null => (true, list_of(T::Null), ""),
        Arg::Map => (matches!(from, T::Map(..)), from.clone(), "MAP"),
        Arg::List | Arg::Ordered => (is_list, from.clone(), "ARRAY"),
        Arg::Lists => (matches!(element, T::List(_)), from.clone(), "ARRAY<ARRAY>"),
        Arg::Vector => (element == T::Float32, from.clone(), "ARRAY<FLOAT>"),
        Arg::Texts => {
            (is_list && !element.is_nested(), kept_or(is_text(&element), list_of(T::Utf8View)), "ARRAY<STRING>")
        }
    };
    if allowed { Ok(to) } else { Err(name) }
}

fn result_type(returns: ReturnType, values: &[Typed]) -> DataType {
    let normalized = |value: Option<&Typed>| match value.map_or(&DataType::Null, |value| &value.data_type) {
        data_type if is_text(data_type) => DataType::Utf8View,
        data_type if is_bytes(data_type) => DataType::BinaryView,
        data_type => data_type.clone(),
    };

    match returns {
        ReturnType::Text => DataType::Utf8View,
        ReturnType::Bytes => DataType::BinaryView,
        ReturnType::Boolean => DataType::Boolean,
        ReturnType::Short => DataType::Int16,
        ReturnType::Int => DataType::Int32,
        ReturnType::Long => DataType::Int64,
        ReturnType::Float => DataType::Float32,
        ReturnType::Double => DataType::Float64,
        ReturnType::Date => DataType::Date32,
        ReturnType::Timestamp => instant(),
        ReturnType::Same => normalized(values.first()),
        ReturnType::Last => normalized(values.last()),
        ReturnType::Element => element_of(&normalized(values.first())),
        ReturnType::Extended => list_of(element_of(&normalized(values.first()))),
        ReturnType::Texts => list_of(DataType::Utf8View),
        ReturnType::Parts => full_list_of(DataType::Utf8View),
        ReturnType::Sentences => full_list_of(full_list_of(DataType::Utf8View)),
        ReturnType::ForEach(one) if normalized(values.last()).is_nested() => full_list_of(result_type(*one, values)),
        ReturnType::ForEach(one) => result_type(*one, values),
        ReturnType::Variant => variant_type(),
        ReturnType::Null => DataType::Null,
    }
}

impl Scope<'_> {
    /// Takes the next argument and casts it to `kind`.
    pub(super) fn take(&self, args: &mut Args<'_>, kind: Arg) -> Resolution {
        let value = args.next()?;
        let to = implicit_type(kind, &value.data_type, self.rules.ansi)
            .map_err(|expected| args.refuse(expected, &value.data_type))?;
        if kind == Arg::Ordered {
            check_ordered(&to, &args.sql())?;
        }
        let value = self.cast(value, &to)?;
        if let Arg::Constant(_, name) = kind { self.foldable(&value, name, &args.sql()) } else { Ok(value) }
    }

    /// Casts the arguments of a call to these kinds.
    pub(in crate::resolve) fn coerced(
        &self,
        values: Vec<Typed>,
        kinds: &[Arg],
        call_expr: &spec::Expr,
    ) -> Result<Vec<Typed>, SparkError> {
        self.take_all(&mut Args::new("", values, call_expr), kinds)
    }

    /// Takes the remaining arguments. The last kind applies to all further ones.
    pub(super) fn take_all(&self, args: &mut Args<'_>, kinds: &[Arg]) -> Result<Vec<Typed>, SparkError> {
        (0..args.values.len()).map(|i| self.take(args, *kinds.get(i).or(kinds.last()).unwrap_or(&Arg::Any))).collect()
    }

    /// Takes the next argument and folds it to a literal.
    pub(super) fn take_constant(&self, args: &mut Args<'_>, kind: Arg, parameter: &str) -> Resolution {
        self.foldable(&self.take(args, kind)?, parameter, &args.sql())
    }

    /// Resolves a call by the function's `FunctionDef`.
    pub(super) fn call_definition(&self, args: &mut Args<'_>) -> Resolution {
        let definition = kernels::definition(args.name).ok_or_else(|| SparkError::unresolved_routine(args.name))?;
        args.check_arity(&(definition.least..=definition.more.map_or(definition.args.len(), |_| MANY)))?;

        let mut kinds: Vec<Arg> =
            definition.args.iter().copied().chain(definition.more.into_iter().cycle()).take(args.count).collect();
        // Binary arguments stay binary only if all of these arguments are binary.
        if kinds
            .iter()
            .zip(args.values.as_slice())
            .any(|(kind, value)| *kind == Arg::TextOrBytes && !is_bytes(&value.data_type))
        {
            kinds.iter_mut().filter(|kind| **kind == Arg::TextOrBytes).for_each(|kind| *kind = Arg::Text);
        }

        let mut values = self.take_all(args, &kinds)?;
        if let (Some(kind @ (Arg::Same | Arg::Element)), [list, .., other]) = (kinds.last(), values.as_mut_slice()) {
            let (other_list, class) = match kind {
                Arg::Same => (other.data_type.clone(), "BINARY_ARRAY_DIFF_TYPES"),
                _ => (full_list_of(other.data_type.clone()), "ARRAY_FUNCTION_DIFF_TYPES"),
            };
            let common = self.wider_type(&list.data_type, &other_list, false).ok_or_else(|| {
                let (a, b) = (sql_name(&list.data_type), sql_name(&other.data_type));
                args.mismatch(class, &format!("the element types differ: [\"{a}\", \"{b}\"]"))
            })?;
            *list = self.cast(list.clone(), &common)?;
            *other = self.cast(other.clone(), &if *kind == Arg::Same { common } else { element_of(&common) })?;
        }
        self.apply(
            definition.name,
            KernelId::Defined,
            definition.nulls,
            result_type(definition.returns, &values),
            values,
        )
    }
}
