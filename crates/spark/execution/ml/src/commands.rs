//! The commands of Spark Connect's ML protocol.

use std::sync::Arc;

use andiron_plan::proto::ml_command::{Command, Read};
use andiron_plan::proto::ml_command_result::{MlOperatorInfo, ResultType, ml_operator_info};
use andiron_plan::proto::ml_operator::OperatorType;
use andiron_plan::proto::{Fetch, MlCommand, MlCommandResult, MlOperator, MlParams, ObjectRef};
use andiron_store::{Location, Store};
use andiron_values::SparkError;
use andiron_values::conf::Conf;
use datafusion_execution::memory_pool::MemoryPool;

use crate::classes::{self, HELPER, refused, simple_name};
use crate::features::labels;
use crate::function::reservation;
use crate::limits::MEMORY_PER_DATA_BYTE;
use crate::literals;
use crate::model::{Answer, Method, Model};
use crate::params::Params;
use crate::saved::Saved;
use crate::session::Models;
use crate::text::{counts, stop_words};
use crate::value::{FromValue as _, Value};

struct Context<'a> {
    models: &'a Models,
    conf: &'a Conf,
    pool: &'a Arc<dyn MemoryPool>,
}

/// Runs a command. Models are counted in the pool.
pub async fn run(
    models: &Models,
    command: &MlCommand,
    conf: &Conf,
    pool: &Arc<dyn MemoryPool>,
) -> Result<MlCommandResult, SparkError> {
    let context = Context { models, conf, pool };
    let name = |operator: &Option<MlOperator>| operator.as_ref().map_or("", |it| simple_name(&it.name)).to_owned();
    let result = match &command.command {
        Some(Command::Read(read)) => context.read(read).await?,
        Some(Command::Fetch(fetch)) => context.fetch(fetch)?,
        // A model is never moved out of memory.
        Some(Command::Delete(delete)) => {
            let ids = delete.obj_refs.iter().map(|reference| reference.id.clone());
            references(&Vec::from_iter(ids.filter(|id| !delete.evict_only() && models.remove(id))))
        }
        Some(Command::CleanCache(_)) => context.literal(models.own().iter().filter(|id| models.remove(id)).count()),
        Some(Command::GetCacheInfo(_)) => context.literal(models.own()),
        Some(Command::GetModelSize(request)) => {
            let model = models.get(request.model_ref.as_ref().map_or("", |reference| &reference.id))?;
            context.literal(model.memory.as_ref().map_or(0, |memory| memory.size()))
        }
        Some(Command::Fit(fit)) => return Err(refused(&format!("{}.fit", name(&fit.estimator)))),
        Some(Command::Evaluate(evaluate)) => return Err(refused(&format!("{}.evaluate", name(&evaluate.evaluator)))),
        Some(Command::Write(_)) => return Err(refused("saving a stage")),
        Some(Command::CreateSummary(_)) | None => return Err(refused("a summary")),
    };
    Ok(MlCommandResult { result_type: Some(result) })
}

fn reference(id: String) -> Option<ml_operator_info::Type> {
    Some(ml_operator_info::Type::ObjRef(ObjectRef { id }))
}

fn references(ids: &[String]) -> ResultType {
    ResultType::OperatorInfo(MlOperatorInfo { r#type: reference(ids.join(",")), ..MlOperatorInfo::default() })
}

impl Context<'_> {
    fn literal(&self, value: impl Into<Value>) -> ResultType {
        ResultType::Param(literals::write(&value.into(), self.conf.version().major >= 4))
    }

    /// Of an estimator or an evaluator, which a saved tuning includes, it reads only the parameters.
    async fn read(&self, read: &Read) -> Result<ResultType, SparkError> {
        let operator = read.operator.clone().unwrap_or_default();
        let loader = match operator.r#type() {
            OperatorType::Model => Some(classes::loader(&operator.name)?),
            OperatorType::Transformer => classes::transformer(&operator.name).map(|_| None)?,
            _ => None,
        };
        let store = Store::new(Location::parse(&read.path, self.conf)?);
        let mut saved = Saved::open(store, &operator.name, reservation(self.pool)).await?;
        let (spark_4, uid) = (self.conf.version().major >= 4, Some(saved.params.uid.clone()));
        let params = saved.params.set.iter().map(|(name, value)| (name.clone(), literals::write(value, spark_4)));
        let params = Some(MlParams { params: params.collect() });

        let mut kind = Some(ml_operator_info::Type::Name(operator.name));
        if let Some((folders, load)) = loader {
            for folder in folders {
                saved.read(folder).await?;
            }
            let build = move || Ok(Model { memory: Some(Arc::clone(&saved.memory)), ..load(&saved)? });
            kind = reference(self.models.add(andiron_store::blocking(build).await?));
        }
        Ok(ResultType::OperatorInfo(MlOperatorInfo { r#type: kind, uid, params, warning_message: None }))
    }

    fn fetch(&self, fetch: &Fetch) -> Result<ResultType, SparkError> {
        let (id, method) = (fetch.obj_ref.as_ref().map_or("", |reference| &reference.id), Method::of(fetch)?);
        let answer = if id == HELPER {
            self.static_method(&method)?
        } else {
            let model = self.models.get(id)?;
            match model.property(&method.name) {
                Some(value) => Answer::Value(value?),
                None => model
                    .stage
                    .call(&method, &model.params)?
                    .ok_or_else(|| refused(&format!("{}.{}", model.class, method.name)))?,
            }
        };
        Ok(match answer {
            Answer::Value(value) => self.literal(value),
            Answer::Models(all) => references(&Vec::from_iter(all.into_iter().map(|model| self.models.add(model)))),
        })
    }

    fn static_method(&self, method: &Method) -> Result<Answer, SparkError> {
        let params = Params::new(&method.arguments.first().and_then(String::from_value).unwrap_or_default());
        let words: Vec<Vec<String>> = match method.name.as_str() {
            "stopWordsRemoverGetDefaultOrUS" => return Ok(Answer::Value(stop_words::DEFAULT_LOCALE.into())),
            "stopWordsRemoverLoadDefaultStopWords" => {
                return Ok(Answer::Value(stop_words::defaults(&method.argument::<String>()?)?.into()));
            }
            "stringIndexerModelFromLabels" | "countVectorizerModelFromVocabulary" => vec![method.argument()?],
            "stringIndexerModelFromLabelsArray" => method.argument()?,
            "handleOverwrite" => return Err(refused("saving a stage")),
            other => return Err(refused(other)),
        };
        let memory = reservation(self.pool);
        memory.try_grow(
            words.iter().flatten().map(|word| size_of::<String>() + word.len()).sum::<usize>() * MEMORY_PER_DATA_BYTE,
        )?;
        let model = match method.name.starts_with("count") {
            true => counts::from_vocabulary(&params, words.concat()),
            false => labels::from_labels(&params, words)?,
        };
        Ok(Answer::Models(vec![Model { memory: Some(Arc::new(memory)), ..model }]))
    }
}
