//! The serialisable form of aggregate functions.

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion_common::{Result, plan_datafusion_err};
use datafusion_expr::AggregateUDF;
use datafusion_expr::registry::FunctionRegistry;
use serde::{Deserialize, Serialize};

use super::collect::{Collect, Collection};
use super::extreme::Extreme;
use super::grouped::Grouped;
use super::numeric::{DecayedSum, Reduction, Statistic};
use super::product::Product;
use super::registers::RegisterKind;
use super::sketch::Sketch;
use super::sliding::Sliding;
use super::statistics::statistic;
use super::summarized::Summarized;
use super::{Aggregator as _, Function, uses_moments};

#[derive(Serialize, Deserialize)]
pub enum AggregateSpec {
    /// One of DataFusion's functions.
    Builtin(String),
    Statistic(String),
    Extreme {
        is_max: bool,
        value: DataType,
        key: DataType,
    },
    Registers(RegisterKind),
    Sketch(Sketch),
    Summarized(Summarized),
    Collect(Collection),
    Grouped(String),
    Sliding(Box<Self>),
    Product(Product),
}

impl AggregateSpec {
    pub fn of(function: &AggregateUDF) -> Self {
        let (inner, name) = (function.inner(), function.name().to_owned());
        if let Some(Function(Extreme { is_max, value, key }, _)) = inner.downcast_ref() {
            Self::Extreme { is_max: *is_max, value: value.data_type(), key: key.data_type() }
        } else if let Some(Function(kind, _)) = inner.downcast_ref::<Function<RegisterKind>>() {
            Self::Registers(*kind)
        } else if let Some(Function(product, _)) = inner.downcast_ref::<Function<Product>>() {
            Self::Product(*product)
        } else if let Some(Function(sketch, _)) = inner.downcast_ref::<Function<Sketch>>() {
            Self::Sketch(sketch.clone())
        } else if let Some(Function(call, _)) = inner.downcast_ref::<Function<Summarized>>() {
            Self::Summarized(call.clone())
        } else if let Some(collect) = inner.downcast_ref::<Collect>() {
            Self::Collect(collect.0.clone())
        } else if inner.is::<Grouped>() {
            Self::Grouped(name)
        } else if let Some(Sliding(function)) = inner.downcast_ref() {
            Self::Sliding(Box::new(Self::of(function)))
        } else if inner.is::<Function<Statistic<Reduction, 2>>>()
            || inner.is::<Function<Statistic<DecayedSum, 3>>>()
            || uses_moments(function)
        {
            Self::Statistic(name)
        } else {
            Self::Builtin(name)
        }
    }

    pub fn build(self, builtins: &dyn FunctionRegistry) -> Result<Arc<AggregateUDF>> {
        Ok(match self {
            Self::Builtin(name) => builtins.udaf(&name)?,
            Self::Statistic(name) => {
                statistic(&name).ok_or_else(|| plan_datafusion_err!("unknown statistic {name}"))?
            }
            Self::Extreme { is_max, value, key } => Extreme::new(is_max, &value, &key)?.function(),
            Self::Registers(kind) => kind.function(),
            Self::Product(product) => product.function(),
            Self::Sketch(sketch) => sketch.function(),
            Self::Summarized(call) => call.function(),
            Self::Collect(collection) => collection.function(),
            Self::Grouped(name) => Arc::new(Grouped(builtins.udaf(&name)?).into()),
            Self::Sliding(function) => Arc::new(Sliding(function.build(builtins)?).into()),
        })
    }
}
