//! The stateful operators as they are sent to workers.

use std::any::Any;
use std::sync::Arc;

use andiron_operators::codec::{Decoder, Encoder, stays};
use andiron_values::SparkError;
use datafusion::common::Result;
use serde::{Deserialize, Serialize};

use crate::aggregate::{Aggregation, EncodedAggregation};
use crate::deduplicate::Deduplication;
use crate::join::{EncodedJoin, StreamJoin};
use crate::operator::Operator;
use crate::python::{EncodedPython, PythonOperator};
use crate::session::SessionWindows;

#[derive(Serialize, Deserialize)]
pub(super) enum EncodedOperator {
    Aggregation(EncodedAggregation),
    Sessions(EncodedAggregation, usize),
    Deduplication(Deduplication),
    Join(Box<EncodedJoin>),
    Python(Box<EncodedPython>),
}

impl EncodedOperator {
    pub fn of(operator: &dyn Operator, encoder: &Encoder<'_>) -> Result<Self> {
        let operator: &dyn Any = operator;
        Ok(if let Some(aggregation) = operator.downcast_ref::<Aggregation>() {
            Self::Aggregation(aggregation.encode(encoder)?)
        } else if let Some(SessionWindows { groups, window }) = operator.downcast_ref() {
            Self::Sessions(groups.encode(encoder)?, *window)
        } else if let Some(deduplication) = operator.downcast_ref::<Deduplication>() {
            Self::Deduplication(deduplication.clone())
        } else if let Some(join) = operator.downcast_ref::<StreamJoin>() {
            Self::Join(Box::new(join.encode(encoder)?))
        } else if let Some(python) = operator.downcast_ref::<PythonOperator>() {
            Self::Python(Box::new(python.encode()))
        } else {
            return Err(stays("its state cannot be divided"));
        })
    }

    pub fn decode(self, decoder: &Decoder<'_>) -> Result<Arc<dyn Operator>, SparkError> {
        Ok(match self {
            Self::Aggregation(aggregation) => Arc::new(Aggregation::decode(aggregation, decoder)?),
            Self::Sessions(groups, window) => {
                Arc::new(SessionWindows { groups: Aggregation::decode(groups, decoder)?, window })
            }
            Self::Deduplication(deduplication) => Arc::new(deduplication),
            Self::Join(join) => Arc::new(StreamJoin::decode(*join, decoder)?),
            Self::Python(python) => Arc::new(PythonOperator::decode(*python, decoder)?),
        })
    }
}
