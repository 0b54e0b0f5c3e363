//! Which aggregate function can continue the state of which.

use andiron_functions::aggregates::aggregator;
use andiron_functions::aggregates::registers::RegisterKind;
use andiron_functions::aggregates::sketch::is_sketch;
use andiron_functions::aggregates::summarized::Summarized;
use andiron_state::{Details, is_same_type};
use arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Expr, ExprSchemable as _};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;

use super::columns::Step;
use super::details::matched;
use crate::stages::Stage;

/// Functions that differ only in the result that they compute from their state, here and in Spark.
const FAMILIES: [&[&str]; 7] = [
    &["sum", "try_sum"],
    &["avg", "try_avg", "regr_avgx", "regr_avgy"],
    &["var_pop", "var_samp", "stddev_pop", "stddev", "regr_sxx", "regr_syy"],
    &["covar_pop", "covar_samp"],
    &["corr", "regr_r2"],
    &["min", "bool_and"],
    &["max", "bool_or"],
];

const LIST: &str = "collect_list";

/// The state of a sum of BIGINT in ANSI mode.
const WIDE_SUM: DataType = DataType::Decimal128(30, 0);

/// An accumulator of an aggregation.
pub(super) struct Function<'a> {
    pub call: AggregateFunction,
    /// The number of its state columns.
    pub width: usize,
    planned: &'a AggregateFunctionExpr,
    input: &'a DFSchema,
}

impl<'a> Function<'a> {
    pub fn all(stage: &'a Stage) -> Vec<Self> {
        let Some((node, accumulators)) = stage.operator.aggregation() else { return Vec::new() };
        let function = |(call, (planned, width)): (&Expr, _)| match call.clone().unalias_nested().data {
            Expr::AggregateFunction(call) => Some(Self { call, width, planned, input: node.input.schema() }),
            _ => None,
        };
        node.aggr_expr.iter().zip(accumulators).filter_map(function).collect()
    }

    pub fn name(&self) -> &str {
        self.call.func.name()
    }

    pub fn family(&self) -> &str {
        family(self.name())
    }

    /// Without the conversion that a sum has in ANSI mode.
    pub fn arguments(&self) -> impl Iterator<Item = &Expr> {
        self.call.params.args.iter().map(|argument| match argument {
            Expr::ScalarFunction(call) if call.name() == "reinterpret" => call.args.first().unwrap_or(argument),
            _ => argument,
        })
    }

    /// The parameters that its state depends on. The size of a sketch is none if sketches of any size can be merged.
    pub fn parameters(&self) -> String {
        if let Some(RegisterKind::HyperLogLog(bits)) = aggregator(&self.call.func) {
            return format!("relative standard deviation of {:.2e}", 1.106 / 2f64.powi(*bits as i32).sqrt());
        }
        if let Some(Summarized { constants, .. }) = aggregator(&self.call.func) {
            // A text is the mode in which a tuple sketch combines its values.
            let fixed = constants.iter().filter(|constant| constant.is_string() || self.name() == "count_min_sketch");
            return Vec::from_iter(fixed.map(|constant| constant.to_string().to_lowercase())).join(", ");
        }
        String::new()
    }

    /// Whether the state of the function with this name has all that this one needs.
    pub fn continues(&self, stored: &str) -> bool {
        family(stored) == self.family() || stored == LIST && (self.name() == "collect_set" || self.is_sketch())
    }

    /// How a stored column becomes one of its state, if their types differ.
    pub fn step(&self, from: &DataType, to: &DataType) -> Option<Step<'a>> {
        match (from, to) {
            (DataType::Int64, &WIDE_SUM) if self.name() == "sum" => Some(Step::Cast(WIDE_SUM)),
            (&WIDE_SUM, DataType::Int64) if self.name() == "sum" => Some(Step::Wrapped),
            (DataType::List(element), _) if self.is_sketch() => {
                let argument = self.call.params.args.first()?.get_type(self.input).ok()?;
                is_same_type(element.data_type(), &argument).then_some(Step::Summarized(self.planned))
            }
            _ => None,
        }
    }

    fn is_sketch(&self) -> bool {
        is_sketch(&self.call.func)
    }

    /// Whether its digest tells it from all other calls, which the text of a computed argument may not.
    fn is_over_columns(&self) -> bool {
        let is_column = |argument: &Expr| argument.try_as_col().is_some();
        self.call.params.filter.is_none() && self.arguments().all(is_column)
    }
}

fn family(name: &str) -> &str {
    FAMILIES.iter().find(|family| family.contains(&name)).map_or(name, |family| family[0])
}

/// For each function the position of the stored one that it continues, given the names of those. None if there are more
/// or fewer than it can have had.
pub(super) fn origins(
    functions: &[Function<'_>],
    planned: &Details,
    names: &[&str],
    stored: Option<&Details>,
) -> Option<Vec<usize>> {
    match stored {
        Some(stored) if stored.functions.len() == functions.len() => {
            Some(matched(&stored.functions, &planned.functions))
        }
        None if names.len() == functions.len() => Some((0..names.len()).collect()),
        Some(stored) => with_repeated_calls(functions, &planned.functions, &stored.functions),
        None => {
            Some(with_shared_lists(functions)).filter(|all| all.iter().max().map(|last| last + 1) == Some(names.len()))
        }
    }
}

/// Calls of one family over the same columns have equal states, so that any number of them continues any other. `sum` and
/// `try_sum` of a BIGINT are one call in ANSI mode, and two otherwise.
fn with_repeated_calls(functions: &[Function<'_>], planned: &[u64], stored: &[u64]) -> Option<Vec<usize>> {
    let is_exact =
        |digest: u64| planned.iter().zip(functions).any(|(own, function)| *own == digest && function.is_over_columns());
    let firsts = |all: &[u64]| {
        let is_first = |index: &usize| !(all[..*index].contains(&all[*index]) && is_exact(all[*index]));
        (0..all.len()).filter(is_first).collect::<Vec<_>>()
    };
    let (before, now) = (firsts(stored), firsts(planned));
    if !before.iter().map(|index| stored[*index]).eq(now.iter().map(|index| planned[*index])) {
        return None;
    }
    let origin = |index: usize| match now.binary_search(&index) {
        Ok(rank) => Some(before[rank]),
        Err(_) => stored.iter().position(|digest| *digest == planned[index]),
    };
    (0..planned.len()).map(origin).collect()
}

/// Early checkpoints have a list of all values in place of a sketch. Calls over the same values share it.
fn with_shared_lists(functions: &[Function<'_>]) -> Vec<usize> {
    let is_list = |function: &Function<'_>| function.is_sketch() || function.name() == LIST;
    let (mut stored, mut origins) = (Vec::<&Function<'_>>::new(), Vec::new());
    for function in functions {
        let is_shared =
            |other: &&Function<'_>| is_list(function) && is_list(other) && other.call.params == function.call.params;
        let shared = stored.iter().position(is_shared);
        origins.push(shared.unwrap_or(stored.len()));
        stored.extend(shared.is_none().then_some(function));
    }
    origins
}
