//! Accumulators for all groups, for the calls of DataFusion's functions that would have one accumulator for each.

use std::sync::Arc;

use arrow::datatypes::{DataType, FieldRef};
use datafusion_common::{Result, ScalarValue};
use datafusion_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature, StatisticsArgs};

use super::chosen::{Choice, Chosen};
use super::collect::Collected;

/// One of DataFusion's functions. It has the same name, and without DISTINCT the same state.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Grouped(pub Arc<AggregateUDF>);

impl Grouped {
    fn choice(&self, args: &AccumulatorArgs<'_>) -> Option<Choice> {
        let (name, returns) = (self.name(), args.return_field.data_type());
        match name {
            "first_value" | "last_value" => {
                Some(Choice::Position { is_last: name == "last_value", ignores_nulls: args.ignore_nulls })
            }
            "min" | "max" if matches!(returns, DataType::Boolean | DataType::Interval(_) | DataType::Utf8View) => {
                Some(Choice::Key { is_max: name == "max" })
            }
            _ => None,
        }
    }

    fn distinct(&self, args: AccumulatorArgs<'_>) -> Result<Box<Collected>> {
        let arguments = args.expr_fields;
        let plain = self.0.create_groups_accumulator(AccumulatorArgs { is_distinct: false, ..args })?;
        Ok(Collected::distinct(plain, arguments))
    }
}

impl AggregateUDFImpl for Grouped {
    signature_of_inner!();

    fn is_descending(&self) -> Option<bool> {
        self.0.is_descending()
    }

    fn value_from_stats(&self, args: &StatisticsArgs<'_>) -> Option<ScalarValue> {
        self.0.value_from_stats(args)
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        if args.is_distinct { Ok(Collected::state_fields(&args)) } else { self.0.state_fields(args) }
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        // DataFusion counts plain values in a hash set of their type, with the same state.
        let is_counted = self.name() == "count" && !args.expr_fields[0].data_type().is_nested();
        if args.is_distinct && !is_counted { Ok(self.distinct(args)?) } else { self.0.accumulator(args) }
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs<'_>) -> bool {
        args.is_distinct || self.choice(&args).is_some() || self.0.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn GroupsAccumulator>> {
        match self.choice(&args) {
            Some(choice) => Ok(Box::new(Chosen::new(choice, &[args.return_field.data_type().clone()]))),
            None if args.is_distinct => Ok(self.distinct(args)?),
            None => self.0.create_groups_accumulator(args),
        }
    }
}
