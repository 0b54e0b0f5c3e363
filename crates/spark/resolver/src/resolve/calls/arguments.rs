//! The arguments of a call: their number, and Spark's implicit casts to the types that a function takes.

use std::ops::RangeInclusive;

use andiron_functions::scalar::kernels::{self, KernelId};
use andiron_functions::scalar::table::{Arg, ReturnType, element_of, full_list_of, instant, list_of};
use andiron_plan::spec;
use andiron_values::SparkError;
use arrow::datatypes::DataType;

use super::super::coerce::{check_ordered, sql_name};
use super::super::names::pretty;
use super::super::operands::{check_arity, mismatch};
use super::super::scope::{Scope, Typed, is_bytes, is_text};
use super::{MANY, Resolution};

/// The arguments that have not been taken yet.
pub(super) struct Args<'a> {
    pub(super) name: &'static str,
    pub(super) count: usize,
    pub(super) whole: &'a spec::Expr,
    values: std::vec::IntoIter<Typed>,
}

impl<'a> Args<'a> {
    pub(super) fn new(name: &'static str, values: Vec<Typed>, whole: &'a spec::Expr) -> Self {
        Self { name, count: values.len(), values: values.into_iter(), whole }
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

    /// The same call over other values.
    pub(super) fn with(&self, values: Vec<Typed>) -> Self {
        Self::new(self.name, values, self.whole)
    }

    /// An argument as it was written.
    pub(super) fn written(&self, at: usize) -> &spec::Expr {
        match self.whole {
            spec::Expr::Function(call) => call.arguments.get(at).unwrap_or(self.whole),
            other => other,
        }
    }

    /// The call in Spark's words.
    pub(super) fn sql(&self) -> String {
        pretty(self.whole)
    }

    /// The error for the type of the argument that was taken last.
    pub(super) fn refuse(&self, wanted: &str, got: &DataType) -> SparkError {
        self.refuse_at((self.count - self.values.len()).saturating_sub(1), wanted, got)
    }

    pub(super) fn refuse_at(&self, at: usize, wanted: &str, got: &DataType) -> SparkError {
        let ordinal =
            ["first", "second", "third"].get(at).map_or_else(|| format!("{}th", at + 1), |word| (*word).to_owned());
        SparkError::unexpected_input_type(
            &self.sql(),
            &ordinal,
            &format!("\"{wanted}\""),
            &pretty(self.written(at)),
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

/// The type to which a value is cast as an argument of a kind, or the name of the type that it should have.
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
        Arg::TextOrTexts if is_list => return implicit_type(Arg::Texts, from, ansi),
        Arg::Text | Arg::TextOrTexts => (!from.is_nested(), kept_or(is_text(from), T::Utf8View), "STRING"),
        Arg::TextOrBytes => (!from.is_nested(), kept_or(is_text(from) || is_bytes(from), T::Utf8View), "STRING"),
        Arg::Bytes => (untyped || is_bytes(from), kept_or(is_bytes(from), T::BinaryView), "BINARY"),
        Arg::Boolean => (matches!(from, T::Boolean | T::Null) || (ansi && untyped), T::Boolean, "BOOLEAN"),
        Arg::Int => (number, T::Int32, "INT"),
        Arg::Long => (number, T::Int64, "BIGINT"),
        Arg::Double => (number, T::Float64, "DOUBLE"),
        Arg::Seconds => (number, T::Decimal128(18, 6), "DECIMAL(18,6)"),
        Arg::Number => (number, kept_or(!untyped, T::Float64), "NUMERIC"),
        Arg::Integral => (from.is_integer() || from == &T::Null, kept_or(!untyped, T::Int32), "INTEGRAL"),
        Arg::Days => (untyped || matches!(from, T::Int8 | T::Int16 | T::Int32), T::Int32, "INT"),
        Arg::Date => (time, T::Date32, "DATE"),
        Arg::AnyTimestamp if matches!(from, T::Timestamp(_, None)) => (true, super::times::WALL_CLOCK, ""),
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

fn result_type(gives: ReturnType, values: &[Typed]) -> DataType {
    let own = |value: Option<&Typed>| match value.map_or(&DataType::Null, |value| &value.data_type) {
        own if is_text(own) => DataType::Utf8View,
        own if is_bytes(own) => DataType::BinaryView,
        own => own.clone(),
    };
    match gives {
        ReturnType::Text => DataType::Utf8View,
        ReturnType::Bytes => DataType::BinaryView,
        ReturnType::Boolean => DataType::Boolean,
        ReturnType::Int => DataType::Int32,
        ReturnType::Long => DataType::Int64,
        ReturnType::Float => DataType::Float32,
        ReturnType::Double => DataType::Float64,
        ReturnType::Date => DataType::Date32,
        ReturnType::Timestamp => instant(),
        ReturnType::Same => own(values.first()),
        ReturnType::Last => own(values.last()),
        ReturnType::Element => element_of(&own(values.first())),
        ReturnType::Extended => list_of(element_of(&own(values.first()))),
        ReturnType::Texts => list_of(DataType::Utf8View),
        ReturnType::Parts => full_list_of(DataType::Utf8View),
        ReturnType::Sentences => full_list_of(full_list_of(DataType::Utf8View)),
        ReturnType::Null => DataType::Null,
    }
}

impl Scope<'_> {
    /// The next argument, cast to a kind.
    pub(super) fn take(&self, args: &mut Args<'_>, kind: Arg) -> Resolution {
        let value = args.next()?;
        let to = implicit_type(kind, &value.data_type, self.rules.ansi)
            .map_err(|wanted| args.refuse(wanted, &value.data_type))?;
        if kind == Arg::Ordered {
            check_ordered(&to, &args.sql())?;
        }
        self.cast(value, &to)
    }

    /// The remaining arguments; the last kind is that of all further ones.
    pub(super) fn take_all(&self, args: &mut Args<'_>, kinds: &[Arg]) -> Result<Vec<Typed>, SparkError> {
        (0..args.values.len()).map(|i| self.take(args, *kinds.get(i).or(kinds.last()).unwrap_or(&Arg::Any))).collect()
    }

    /// The next argument as a literal.
    pub(super) fn take_constant(&self, args: &mut Args<'_>, kind: Arg, parameter: &str) -> Resolution {
        self.foldable(&self.take(args, kind)?, parameter, &args.sql())
    }

    /// A call of the row that has the function's name.
    pub(super) fn tabled(&self, args: &mut Args<'_>) -> Resolution {
        let row = kernels::definition(args.name).ok_or_else(|| SparkError::unresolved_routine(args.name))?;
        args.check_arity(&(row.least..=row.more.map_or(row.args.len(), |_| MANY)))?;
        let mut kinds: Vec<Arg> =
            row.args.iter().copied().chain(row.more.into_iter().cycle()).take(args.count).collect();
        // Bytes stay bytes only among themselves.
        if kinds
            .iter()
            .zip(args.values.as_slice())
            .any(|(kind, value)| *kind == Arg::TextOrBytes && !is_bytes(&value.data_type))
        {
            kinds.iter_mut().filter(|kind| **kind == Arg::TextOrBytes).for_each(|kind| *kind = Arg::Text);
        }
        let mut values = self.take_all(args, &kinds)?;
        if let (Some(kind @ (Arg::Same | Arg::Element)), [list, .., other]) = (kinds.last(), values.as_mut_slice()) {
            let (own, class) = match kind {
                Arg::Same => (other.data_type.clone(), "BINARY_ARRAY_DIFF_TYPES"),
                _ => (full_list_of(other.data_type.clone()), "ARRAY_FUNCTION_DIFF_TYPES"),
            };
            let common = self.wider_type(&list.data_type, &own, false).ok_or_else(|| {
                let (a, b) = (sql_name(&list.data_type), sql_name(&other.data_type));
                args.mismatch(class, &format!("the element types differ: [\"{a}\", \"{b}\"]"))
            })?;
            *list = self.cast(list.clone(), &common)?;
            *other = self.cast(other.clone(), &if *kind == Arg::Same { common } else { element_of(&common) })?;
        }
        self.apply(row.name, KernelId::Defined, row.nulls, result_type(row.returns, &values), values)
    }
}
