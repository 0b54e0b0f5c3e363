//! The relations of Spark Connect's ML protocol: `transform`, and the methods that give a DataFrame.

use std::sync::Arc;

use andiron_plan::proto::MlRelation;
use andiron_plan::proto::ml_relation::{MlType, transform::Operator};
use andiron_plan::spec::{Plugged, StructType};
use andiron_values::SparkError;
use andiron_values::conf::Conf;
use andiron_values::plugged::{BoundTransformation, Expansion, Transformation};
use arrow::array::RecordBatch;

use crate::classes::{self, HELPER, Transformer, refused};
use crate::frame::Frame;
use crate::model::{Method, Model};
use crate::params::Params;
use crate::session::Models;

enum Step {
    Transformer(Transformer, Params),
    Model(Arc<Model>, Params),
    Method(Arc<Model>, Method),
}

struct Bound {
    step: Step,
    spark_4: bool,
}

/// Binds a relation to its model, which the plan then keeps even if the client deletes it.
pub fn transformation(models: &Models, message: &MlRelation, conf: &Conf) -> Plugged {
    let (key, bound): (_, BoundTransformation) = match bind(models, message) {
        Ok((key, step)) => (key, Ok(Box::new(Bound { step, spark_4: conf.version().major >= 4 }))),
        Err(error) => (error.to_string(), Err(error)),
    };
    Plugged { key, value: Arc::new(bound) }
}

/// The step, after a text that identifies it.
fn bind(models: &Models, message: &MlRelation) -> Result<(String, Step), SparkError> {
    match &message.ml_type {
        Some(MlType::Transform(transform)) if let Some(Operator::ObjRef(reference)) = &transform.operator => {
            let model = models.get(&reference.id)?;
            let params = model.params.with_sent(transform.params.as_ref())?;
            Ok((format!("{} {} {:?}", model.class, reference.id, params.set), Step::Model(model, params)))
        }
        Some(MlType::Transform(transform)) if let Some(Operator::Transformer(operator)) = &transform.operator => {
            let (function, params) = (classes::transformer(&operator.name)?, Params::new(&operator.uid));
            let params = params.with_sent(transform.params.as_ref())?;
            Ok((format!("{} {} {:?}", operator.name, operator.uid, params.set), Step::Transformer(function, params)))
        }
        Some(MlType::Fetch(fetch)) if let Some(reference) = &fetch.obj_ref => match Method::of(fetch)? {
            method if reference.id == HELPER => Err(refused(&method.name)),
            method => Ok((format!("{} {method:?}", reference.id), Step::Method(models.get(&reference.id)?, method))),
        },
        _ => Err(SparkError::illegal_argument("An ML relation needs a model or a transformer.")),
    }
}

impl Transformation for Bound {
    fn expand(&self, input: &StructType, first_row: Option<&RecordBatch>) -> Result<Expansion, SparkError> {
        let memory =
            if let Step::Model(model, _) | Step::Method(model, _) = &self.step { model.memory.clone() } else { None };
        let mut frame = Frame::new(input, first_row, memory, self.spark_4);
        match &self.step {
            Step::Transformer(transform, params) => transform(params, &mut frame)?,
            Step::Model(model, params) => model.stage.transform(params, &mut frame)?,
            Step::Method(model, method) if model.stage.relation(method, &model.params, &mut frame)? => {}
            Step::Method(model, method) => return Err(refused(&format!("{}.{}", model.class, method.name))),
        }
        Ok(frame.finish())
    }
}
