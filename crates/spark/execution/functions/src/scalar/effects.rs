//! The effects of evaluating an expression: failure, nondeterminism and cost. The optimizer moves and duplicates only
//! pure expressions.

use std::collections::HashSet;
use std::sync::LazyLock;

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
use super::lambda::Kind;
use super::udf::{ScalarKernel, SparkFunction, is_random};

/// The name of the call that marks the time of a micro-batch, which counts as random while filters are pushed down.
pub const BATCH_TIME: &str = "batch_time";

/// Functions that cannot fail. Every other function is assumed to be fallible.
static INFALLIBLE: LazyLock<HashSet<&str>> = LazyLock::new(|| {
    let names = "array array_contains array_field array_size ascii bit_length bitwise_not btrim concat concat_ws \
        contains crc32 datediff dayofmonth dayofweek dayofyear endswith get get_json_object greatest hash \
        hour initcap instr isnan json_field json_values least left length locate lower ltrim map_entries map_keys map_value \
        map_values md5 minute month monotonically_increasing_id normalize not_null nullable \
        octet_length quarter rand randn reinterpret reverse right rtrim second sha1 size sortable \
        spark_partition_id startswith struct substring substring_index translate trim unix_date \
        unix_micros unix_millis unix_seconds upper uuid weekday weekofyear xor xxhash64 year";
    names.split(' ').collect()
});

/// Functions that fail only for an invalid pattern, which does not depend on the row if it is a literal.
const INFALLIBLE_WITH_LITERAL_PATTERN: &[&str] = &["date_format", "ilike", "like", "regexp_replace", "rlike", "split"];

/// Functions that reject malformed input in any mode.
const VALIDATING: &[&str] = &[
    "assert_true",
    "raise_error",
    "to_binary",
    "to_number",
    "unbase64",
    "url_decode",
    "validate_utf8",
    "parse_json",
    "aes_decrypt",
    "variant_get",
    "variant_insert",
    "variant_set",
    "variant_array_append",
];

/// Functions that reject malformed input or a missing index in ANSI mode.
const VALIDATING_IF_ANSI: &[&str] =
    &["array_item", "element_at", "elt", "make_date", "make_timestamp", "parse_time", "parse_url"];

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
            is_expensive: call.name().ends_with("parse_json"),
            ..failing(function_failure(call, kernel.rules.ansi))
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

fn function_failure(call: &ScalarFunction, ansi: bool) -> Failure {
    let is_among = |names: &[&str]| names.contains(&call.name());
    let has_literal_pattern = || call.args.iter().skip(1).all(|arg| matches!(arg, Expr::Literal(..)));
    if INFALLIBLE.contains(call.name()) || (is_among(INFALLIBLE_WITH_LITERAL_PATTERN) && has_literal_pattern()) {
        Failure::Never
    } else if is_among(VALIDATING) || call.name().starts_with("xpath") || (ansi && is_among(VALIDATING_IF_ANSI)) {
        Failure::Common
    } else {
        Failure::Rare
    }
}

fn determinism(call: &ScalarFunction) -> Determinism {
    match call.args.last() {
        _ if !is_random(call.name()) => Determinism::Deterministic,
        Some(Expr::Literal(seed, _)) if seed.is_null() => Determinism::Random,
        _ => Determinism::Stateful,
    }
}
