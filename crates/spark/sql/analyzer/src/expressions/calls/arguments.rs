//! Checks the number of a call's arguments and applies Spark's implicit casts to them.

use std::ops::RangeInclusive;

use andiron_functions::scalar::kernels::{self, KernelId};
use andiron_functions::scalar::table::{Arg, element_of, full_list_of};
use andiron_plan::spec;
use andiron_values::SparkError;
use arrow::datatypes::DataType;

use super::super::coerce::sql_name;
use super::super::names::{for_errors, pretty};
use super::super::operands::mismatch;
use super::super::scope::{Scope, Typed, is_bytes};
use super::{MANY, Resolution};
use crate::coercion::{check_arity, check_ordered, implicit_type, result_type};

/// A cursor over the arguments of a call.
pub(super) struct Args<'a> {
    pub(super) name: &'static str,
    pub(super) count: usize,
    pub(super) call_expr: &'a spec::Expr,
    values: std::vec::IntoIter<Typed>,
}

impl<'a> Args<'a> {
    pub fn new(name: &'static str, values: Vec<Typed>, call_expr: &'a spec::Expr) -> Self {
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
        for_errors(self.call_expr)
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
        let (Arg::Constant(_, parameter) | Arg::Character(parameter)) = kind else { return Ok(value) };
        let value = self.foldable(&value, parameter, &args.sql())?;
        if matches!(kind, Arg::Character(_)) && value.as_text().is_some_and(|text| text.chars().count() != 1) {
            return Err(args.mismatch("INPUT_SIZE_NOT_ONE", &format!("the length of `{parameter}` should be 1")));
        }
        Ok(value)
    }

    /// Casts the arguments of a call to these kinds.
    pub(crate) fn coerced(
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
        if let Some(kind @ (Arg::Same | Arg::Element)) = kinds.last()
            && let [list, .., other] = values.as_mut_slice()
        {
            let (other_list, class) = match kind {
                Arg::Same => (other.data_type.clone(), "BINARY_ARRAY_DIFF_TYPES"),
                _ => (full_list_of(other.data_type.clone()), "ARRAY_FUNCTION_DIFF_TYPES"),
            };
            let common = self.wider_type(&list.data_type, &other_list, false).ok_or_else(|| {
                let a = sql_name(&list.data_type);
                let b = sql_name(&other.data_type);
                args.mismatch(class, &format!("the element types differ: [\"{a}\", \"{b}\"]"))
            })?;
            *list = self.cast(list.clone(), &common)?;
            *other = self.cast(other.clone(), &if *kind == Arg::Same { common } else { element_of(&common) })?;
        }
        self.apply(
            definition.name,
            KernelId::Defined,
            definition.nulls,
            result_type(definition.returns, &Vec::from_iter(values.iter().map(|value| &value.data_type))),
            values,
        )
    }
}
