//! The effects of evaluating an expression: failure, nondeterminism and cost. The optimizer moves and duplicates only
//! pure expressions.

use andiron_traversal::Traverse as _;
use andiron_values::types::is_text;
use arrow::datatypes::DataType;
use datafusion_common::ScalarValue;
use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_expr::Expr;
use datafusion_expr::expr::ScalarFunction;
use serde::{Deserialize, Serialize};

use super::arithmetic::{Mode, Operator};
use super::compiled::Compiled;
use super::conditional::Conditional;
use super::kernels::definition;
use super::lambda::Kind;
use super::table::Fails;
use super::udf::{ScalarKernel, SparkFunction, TableKernel, is_random};

/// The name of the call that marks the time of a micro-batch, which counts as random while filters are pushed down.
pub const BATCH_TIME: &str = "batch_time";

/// The kind of input for which an expression can fail.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Failure {
    #[default]
    Never,
    /// For extreme values, as in an overflow.
    Rare,
    /// For values that queries filter out first: zero, malformed text, a missing index.
    Common,
}

/// Whether the value of an expression depends on anything besides its row.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) enum Determinism {
    #[default]
    Deterministic,
    /// Random without a seed: skipping other rows has no visible effect.
    Random,
    /// Depends on the rows evaluated before: seeded functions, row ids, nondeterministic Python functions.
    Stateful,
}

/// The effects of an expression and all its parts.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Effects {
    pub failure: Failure,
    pub(crate) determinism: Determinism,
    /// Parses records or calls Python, and so must be evaluated once per row.
    pub(crate) is_expensive: bool,
    pub calls_python: bool,
}

impl Effects {
    pub fn of(expr: &Expr) -> Self {
        Self::of_all([expr])
    }

    pub fn of_all<'e>(exprs: impl IntoIterator<Item = &'e Expr>) -> Self {
        let mut all = Self::default();
        for expr in exprs {
            // The visitor cannot fail.
            let _ = expr.apply(|part| {
                if let Expr::ScalarFunction(call) = part {
                    all = all.union(call_effects(call));
                }
                Ok(TreeNodeRecursion::Continue)
            });
        }
        all
    }

    pub fn is_pure(self) -> bool {
        self == Self::default()
    }

    pub fn is_deterministic(self) -> bool {
        self.determinism == Determinism::Deterministic
    }

    pub fn is_stateful(self) -> bool {
        self.determinism == Determinism::Stateful
    }

    /// Whether the expression may be evaluated twice for a row.
    pub fn is_repeatable(self) -> bool {
        self.is_deterministic() && !self.is_expensive
    }

    pub fn union(self, other: Self) -> Self {
        Self {
            failure: self.failure.max(other.failure),
            determinism: self.determinism.max(other.determinism),
            is_expensive: self.is_expensive || other.is_expensive,
            calls_python: self.calls_python || other.calls_python,
        }
    }
}

/// The number of nodes of an expression.
pub fn node_count(expr: &Expr) -> usize {
    let mut count = 0;
    // The visitor cannot fail.
    let _ = expr.apply(|_| {
        count += 1;
        Ok(TreeNodeRecursion::Continue)
    });
    count
}

/// Whether an expression contains a subquery or an outer reference.
pub fn has_subquery(expr: &Expr) -> bool {
    let is_subquery = |part: &Expr| {
        matches!(part, Expr::Exists(_) | Expr::InSubquery(_) | Expr::ScalarSubquery(_) | Expr::OuterReferenceColumn(..))
    };
    expr.exists(|part| Ok(is_subquery(part))).unwrap_or(true)
}

/// The effects of a call without those of its arguments.
fn call_effects(call: &ScalarFunction) -> Effects {
    if let Some(compiled) = Compiled::of(&call.func) {
        return compiled.effects();
    }
    let failing = |failure| Effects { failure, ..Effects::default() };
    let expensive = |failure| Effects { is_expensive: true, ..failing(failure) };

    match SparkFunction::kernel_of(call) {
        None if Conditional::of(call).is_some() => Effects::default(),
        None if matches!(call.name(), "get_field" | "now") => Effects::default(),
        None if call.name() == BATCH_TIME => Effects { determinism: Determinism::Random, ..Effects::default() },
        None => failing(Failure::Rare),
        Some(ScalarKernel::Cast(to, rules)) => failing(match call.name() {
            "cast_variant" => Failure::Common,
            _ if !rules.ansi || is_text(to) => Failure::Never,
            "cast_string" => Failure::Common,
            _ if to == &DataType::Date32 => Failure::Never,
            _ => Failure::Rare,
        }),
        Some(ScalarKernel::Arithmetic(operator, Mode::Ansi)) => failing(arithmetic_failure(*operator, &call.args)),
        Some(ScalarKernel::Arithmetic(..)) => Effects::default(),
        Some(ScalarKernel::Strings(kernel)) => failing(if kernel.can_fail() { Failure::Rare } else { Failure::Never }),
        Some(ScalarKernel::FromJson(reader, _)) if reader.is_permissive() => expensive(Failure::Never),
        Some(ScalarKernel::FromJson(..) | ScalarKernel::Csv(_)) => expensive(Failure::Common),
        Some(ScalarKernel::JsonFailures(_) | ScalarKernel::DeadLetterMark(_)) => expensive(Failure::Rare),
        Some(ScalarKernel::ToJson(_) | ScalarKernel::CastForInsert(..)) => failing(Failure::Rare),
        Some(ScalarKernel::Bound(call)) => Effects {
            determinism: if call.kernel().is_deterministic() {
                Determinism::Deterministic
            } else {
                Determinism::Stateful
            },
            calls_python: call.python.is_some(),
            ..expensive(Failure::Common)
        },
        Some(ScalarKernel::Plugged(kernel)) => Effects {
            determinism: if kernel.0.is_deterministic() { Determinism::Deterministic } else { Determinism::Stateful },
            ..expensive(Failure::Common)
        },
        Some(ScalarKernel::Lambda(call)) => {
            let checks_results = matches!(call.kind, Kind::TransformKeys | Kind::ArraySort);
            let bodies = Effects::of_all(call.lambdas.iter().map(|lambda| &lambda.body));
            bodies.union(failing(if checks_results { Failure::Rare } else { Failure::Never }))
        }
        Some(ScalarKernel::Table(kernel)) => Effects {
            determinism: determinism(call),
            is_expensive: definition(call.name()).is_some_and(|definition| definition.is_expensive),
            ..failing(function_failure(call, kernel))
        },
    }
}

fn arithmetic_failure(operator: Operator, args: &[Expr]) -> Failure {
    let is_nonzero = |value: &ScalarValue| matches!(value.cast_to(&DataType::Float64), Ok(ScalarValue::Float64(Some(number))) if number != 0.0);
    match (operator, args.last()) {
        (Operator::Add | Operator::Subtract | Operator::Multiply, _) => Failure::Rare,
        (_, Some(Expr::Literal(divisor, _))) if is_nonzero(divisor) => {
            let is_remainder = matches!(operator, Operator::Remainder | Operator::Modulus);
            if is_remainder || divisor.data_type().is_floating() { Failure::Never } else { Failure::Rare }
        }
        _ => Failure::Common,
    }
}

fn function_failure(call: &ScalarFunction, kernel: &TableKernel) -> Failure {
    let has_literal_pattern = || call.args.iter().skip(1).all(|arg| matches!(arg, Expr::Literal(..)));
    match kernel.id.fails(call.name()) {
        Fails::Never => Failure::Never,
        Fails::ForBadPattern if has_literal_pattern() => Failure::Never,
        Fails::ForBadInput | Fails::OnPurpose => Failure::Common,
        Fails::ForBadInputIfAnsi if kernel.rules.ansi => Failure::Common,
        Fails::Rarely | Fails::ForBadPattern | Fails::ForBadInputIfAnsi => Failure::Rare,
    }
}

fn determinism(call: &ScalarFunction) -> Determinism {
    match call.args.last() {
        _ if !is_random(call.name()) => Determinism::Deterministic,
        Some(Expr::Literal(seed, _)) if seed.is_null() => Determinism::Random,
        _ => Determinism::Stateful,
    }
}
