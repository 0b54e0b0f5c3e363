//! Accumulators for the aggregate functions that DataFusion lacks or computes differently from Spark. The table of all
//! aggregate functions is in the resolver.

/// The methods of `AggregateUDFImpl` by which a wrapper has the name and the types of the function in it.
macro_rules! signature_of_inner {
    () => {
        fn name(&self) -> &str {
            self.0.name()
        }

        fn signature(&self) -> &Signature {
            self.0.signature()
        }

        fn return_type(&self, types: &[DataType]) -> Result<DataType> {
            self.0.return_type(types)
        }

        fn return_field(&self, fields: &[FieldRef]) -> Result<FieldRef> {
            self.0.return_field(fields)
        }

        fn is_nullable(&self) -> bool {
            self.0.is_nullable()
        }

        fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
            self.0.coerce_types(types)
        }

        fn default_value(&self, data_type: &DataType) -> Result<ScalarValue> {
            self.0.default_value(data_type)
        }
    };
}

mod chosen;
pub mod collect;
pub mod extreme;
pub mod frames;
mod grouped;
mod hyper_log_log;
mod lists;
mod numeric;
mod per_group;
pub mod product;
pub mod registers;
mod rows;
pub mod sketch;
pub mod sliding;
pub mod spec;
pub mod statistics;
pub mod summarized;
#[cfg(test)]
mod tests;

use std::fmt::Debug;
use std::hash::Hash;
use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion_common::{Result, ScalarValue};
use datafusion_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Expr, GroupsAccumulator, Signature, Volatility};

use self::collect::Collected;
use self::per_group::{Factory, PerGroup};

/// An aggregate function whose arguments have already been coerced.
pub trait Aggregator: Debug + Clone + Eq + Hash + Send + Sync + 'static {
    fn name(&self) -> &str;
    fn returns(&self) -> DataType;
    fn state(&self) -> Vec<DataType>;
    fn accumulator(&self) -> Result<Box<dyn Accumulator>>;

    /// A vectorized accumulator for all groups, which is faster than one accumulator per group.
    fn grouped(&self) -> Option<Box<dyn GroupsAccumulator>> {
        None
    }

    fn is_nullable(&self) -> bool {
        true
    }

    fn function(self) -> Arc<AggregateUDF> {
        Arc::new(AggregateUDF::new_from_impl(Function(self, Signature::variadic_any(Volatility::Immutable))))
    }
}

/// Replaces the function in a call of an aggregation, if there is a better accumulator for it.
pub fn with_groups_accumulator(mut expr: Expr) -> Expr {
    let mut inner = &mut expr;
    while let Expr::Alias(alias) = inner {
        inner = &mut alias.expr;
    }
    if let Expr::AggregateFunction(call) = inner
        && call.params.order_by.is_empty()
        && match call.func.name() {
            "first_value" | "last_value" | "min" | "max" => !call.params.distinct,
            "count" | "sum" | "bit_xor" => call.params.distinct,
            _ => false,
        }
        && matches!(spec::AggregateSpec::of(&call.func), spec::AggregateSpec::Builtin(_))
    {
        call.func = Arc::new(grouped::Grouped(Arc::clone(&call.func)).into());
    }
    expr
}

/// What a function was made of, if that has this type.
pub fn aggregator<A: Aggregator>(function: &AggregateUDF) -> Option<&A> {
    function.inner().downcast_ref::<Function<A>>().map(|function| &function.0)
}

/// Whether a function is computed from central moments, whose last digits depend on how the rows are partitioned.
pub fn uses_moments(function: &AggregateUDF) -> bool {
    use numeric::{CoMoments, Moments, Statistic};
    let inner = function.inner();
    inner.downcast_ref::<Function<Statistic<Moments, 5>>>().is_some()
        || inner.downcast_ref::<Function<Statistic<CoMoments, 6>>>().is_some()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Function<A>(A, Signature);

impl<A: Aggregator> Function<A> {
    /// The accumulator for all groups, without DISTINCT.
    fn grouped(&self, arguments: &[FieldRef]) -> Result<Box<dyn GroupsAccumulator>> {
        if let Some(accumulator) = self.0.grouped() {
            return Ok(accumulator);
        }
        let (aggregator, state, returns) = (self.0.clone(), self.0.state(), self.0.returns());
        let create = Box::new(move || aggregator.accumulator());
        Ok(Box::new(PerGroup::new(Arc::new(Factory { create, arguments: arguments.to_vec(), state, returns }))?))
    }
}

impl<A: Aggregator> AggregateUDFImpl for Function<A> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        &self.1
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.0.returns())
    }

    fn is_nullable(&self) -> bool {
        self.0.is_nullable()
    }

    fn default_value(&self, _: &DataType) -> Result<ScalarValue> {
        self.0.accumulator()?.evaluate()
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        if args.is_distinct {
            return Ok(Collected::state_fields(&args));
        }
        let field = |(i, data_type)| Arc::new(Field::new(format!("{}[{i}]", args.name), data_type, true));
        Ok(self.0.state().into_iter().enumerate().map(field).collect())
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        if args.is_distinct {
            return Ok(Collected::distinct(self.grouped(args.expr_fields)?, args.expr_fields));
        }
        self.0.accumulator()
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn GroupsAccumulator>> {
        let plain = self.grouped(args.expr_fields)?;
        Ok(if args.is_distinct { Collected::distinct(plain, args.expr_fields) } else { plain })
    }
}
