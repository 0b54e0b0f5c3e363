//! The readers `statestore` and `state-metadata`, which show the state in a checkpoint.

use std::sync::Arc;

use andiron_connector_api::checkpoint::CheckpointStore;
use andiron_connector_api::connector::{Capability, Connector, ConnectorSession, Pending, SourceRead};
use andiron_operators::MemoryTable;
use andiron_stateful::{DEFAULT_STORE, StoreId, StoredState, Variable};
use andiron_store::Location;
use andiron_values::{Exception, Options, SparkError, option_table};
use arrow::array::{ArrayRef, Int32Array, Int64Array, RecordBatch, StringViewArray};
use datafusion::catalog::TableProvider;
use serde_json::Value;

option_table! {
    mod state_options {
        "batchId" as BATCH_ID: Text;
        "operatorId" as OPERATOR_ID: Integer(0);
        "storeName" as STORE_NAME: Text;
        "joinSide" as JOIN_SIDE: Text("none");
        "stateVarName" as STATE_VAR_NAME: Text;
        "readChangeFeed": Only("false");
        "changeStartBatchId": Refused;
        "changeEndBatchId": Refused;
        "snapshotStartBatchId": Refused;
        "snapshotPartitionId": Refused;
        "readRegisteredTimers" as READ_REGISTERED_TIMERS: Flag(false);
        "flattenCollectionTypes" as FLATTEN_COLLECTION_TYPES: Flag(true);
    }
}

/// The rows of one store after one batch.
#[derive(Debug)]
pub(super) struct StateRows;

impl Connector for StateRows {
    fn name(&self) -> &'static str {
        "statestore"
    }

    fn capabilities(&self) -> &'static [Capability] {
        &[Capability::Read]
    }

    fn table<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        read: &'a SourceRead,
    ) -> Pending<'a, Arc<dyn TableProvider>> {
        Box::pin(async move {
            let checkpoint = checkpoint(session, read)?;
            let selection = Selection::of(&read.options)?;
            let batch = selection.committed_batch(&checkpoint).await?;

            let state = StoredState::find(checkpoint.root(), batch).await?;
            let state = state.ok_or_else(|| selection.not_found(&[]))?;
            let store = selection.store(&state.stores())?;
            let variable =
                variable(session, &read.options, &state.variables(store.operator, session.context()).await?)?;
            state.table(store, selection.is_join_side, variable, session.context())
        })
    }
}

/// What the options ask for of the state of a processor that has declared these variables.
fn variable(
    session: &dyn ConnectorSession,
    options: &Options,
    declared: &Value,
) -> Result<Option<Variable>, SparkError> {
    let chosen = match (
        options.value(state_options::STATE_VAR_NAME).map(str::trim),
        options.value(state_options::READ_REGISTERED_TIMERS)?,
    ) {
        (Some(_), true) => {
            let message = "The options ['readRegisteredTimers', 'stateVarName'] cannot be specified together.";
            return Err(error("CONFLICT_OPTIONS", "42613", message.to_owned()));
        }
        (Some(name), false) => declared.get(name).ok_or_else(|| {
            invalid_option(
                state_options::STATE_VAR_NAME.key,
                "WITH_MESSAGE",
                &format!("The operator has no variable {name}."),
            )
        })?,
        (None, _) if declared.is_null() => return Ok(None),
        (None, true) => &Value::Null,
        (None, false) => {
            return Err(error("REQUIRED_OPTION_UNSPECIFIED", "42601", "'stateVarName' must be specified.".to_owned()));
        }
    };
    let flattens = options.value(state_options::FLATTEN_COLLECTION_TYPES)?;
    Variable::new(chosen, flattens, session.conf(), session.user_code()).map(Some)
}

/// A row for each store.
#[derive(Debug)]
pub(super) struct StateMetadata;

impl Connector for StateMetadata {
    fn name(&self) -> &'static str {
        "state-metadata"
    }

    fn capabilities(&self) -> &'static [Capability] {
        &[Capability::Read]
    }

    fn table<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        read: &'a SourceRead,
    ) -> Pending<'a, Arc<dyn TableProvider>> {
        Box::pin(async move {
            let checkpoint = checkpoint(session, read)?;
            let batches = checkpoint.committed_batches().await?;
            let [first, last] = [batches.first(), batches.last()].map(|batch| batch.copied().unwrap_or(-1));
            let state = if batches.is_empty() { None } else { StoredState::find(checkpoint.root(), last).await? };

            let mut stores = Vec::new();
            let mut properties = Vec::new();
            if let Some(state) = &state {
                stores = state.stores();
                for store in &stores {
                    properties.push(state.properties(store.operator, session.context()).await?);
                }
            }
            let rows = metadata(&stores, properties, first, last)?;
            Ok(Arc::new(MemoryTable::new(rows.schema(), vec![vec![rows]])) as _)
        })
    }
}

fn metadata(
    stores: &[StoreId<'_>],
    properties: Vec<Option<String>>,
    first_batch: i64,
    last_batch: i64,
) -> Result<RecordBatch, SparkError> {
    let all = || stores.iter();
    let rows = stores.len();
    let columns: [(&str, ArrayRef); 7] = [
        ("operatorId", Arc::new(Int64Array::from_iter_values(all().map(|store| store.operator as i64)))),
        ("operatorName", Arc::new(StringViewArray::from_iter_values(all().map(|store| store.operator_name)))),
        ("stateStoreName", Arc::new(StringViewArray::from_iter_values(all().map(|store| store.name)))),
        ("numPartitions", Arc::new(Int32Array::from_value(1, rows))),
        ("minBatchId", Arc::new(Int64Array::from_value(first_batch, rows))),
        ("maxBatchId", Arc::new(Int64Array::from_value(last_batch, rows))),
        ("operatorProperties", Arc::new(StringViewArray::from(properties))),
    ];
    Ok(RecordBatch::try_from_iter_with_nullable(columns.map(|(name, column)| (name, column, true)))?)
}

fn checkpoint(session: &dyn ConnectorSession, read: &SourceRead) -> Result<CheckpointStore, SparkError> {
    if read.schema.is_some() {
        let message = format!("The data source {} does not support a user-specified schema.", read.format);
        return Err(SparkError::plain(Exception::Unsupported, message));
    }
    let Ok([path]) = <[String; 1]>::try_from(read.all_paths()) else {
        return Err(error("REQUIRED_OPTION_UNSPECIFIED", "42601", "'path' must be specified.".to_owned()));
    };

    Location::check_options(&path, &read.options, "reading state")?;
    Ok(CheckpointStore::new(Location::parse_streaming(&path, session.conf())?))
}

/// What the options of `statestore` ask for.
struct Selection {
    /// By default the last that was committed.
    batch: Option<i64>,
    operator: usize,
    store: String,
    is_join_side: bool,
}

impl Selection {
    fn of(options: &Options) -> Result<Self, SparkError> {
        options.check("reading statestore", state_options::TABLE)?;
        let batch = id(options, state_options::BATCH_ID.key)?;
        let operator =
            id(options, state_options::OPERATOR_ID.key)?.unwrap_or(state_options::OPERATOR_ID.default) as usize;

        let store = options.value(state_options::STORE_NAME).map_or(DEFAULT_STORE, str::trim);
        if store.is_empty() {
            return Err(invalid_option(state_options::STORE_NAME.key, "IS_EMPTY", "cannot be empty."));
        }

        match options.value(state_options::JOIN_SIDE) {
            "none" => Ok(Self { batch, operator, store: store.to_owned(), is_join_side: false }),
            "left" | "right" if store != DEFAULT_STORE => {
                let message = "The options ['joinSide', 'storeName'] cannot be specified together.";
                Err(error("CONFLICT_OPTIONS", "42613", message.to_owned()))
            }
            side @ ("left" | "right") => {
                Ok(Self { batch, operator, store: format!("{side}-keyWithIndexToValue"), is_join_side: true })
            }
            _ => Err(invalid_option(state_options::JOIN_SIDE.key, "WITH_MESSAGE", "Valid values are left,right,none")),
        }
    }

    async fn committed_batch(&self, checkpoint: &CheckpointStore) -> Result<i64, SparkError> {
        let batches = checkpoint.committed_batches().await?;
        let reason = match (self.batch, batches.first().zip(batches.last())) {
            (None, Some((_, last))) => return Ok(*last),
            (Some(batch), _) if batches.contains(&batch) => return Ok(batch),
            (Some(batch), Some((first, last))) => format!("has the batches {first} to {last}, not {batch}"),
            (_, None) => "has no committed batch".to_owned(),
        };
        let message = format!("The checkpoint {} {reason}.", checkpoint.root());
        Err(error("COMMITTED_BATCH_UNAVAILABLE", "KD006", message))
    }

    fn store<'a>(&self, all: &[StoreId<'a>]) -> Result<StoreId<'a>, SparkError> {
        let stores: Vec<_> = all.iter().copied().filter(|store| store.operator == self.operator).collect();
        stores.iter().copied().find(|store| store.name == self.store).ok_or_else(|| self.not_found(&stores))
    }

    /// `stores` are those of the operator.
    fn not_found(&self, stores: &[StoreId<'_>]) -> SparkError {
        let names: Vec<&str> = stores.iter().map(|store| store.name).collect();
        let reason = match stores.first() {
            None => format!("The checkpoint has no stateful operator {}.", self.operator),
            Some(StoreId { operator, operator_name, .. }) => format!(
                "The operator {operator} ({operator_name}) has the stores {}. A join needs joinSide or storeName.",
                names.join(", ")
            ),
        };

        if stores.is_empty() || self.is_join_side || self.store == DEFAULT_STORE {
            return error("FAILED_TO_READ_STATE_SCHEMA", "42K03", format!("Failed to read the state schema. {reason}"));
        }
        invalid_option(state_options::STORE_NAME.key, "WITH_MESSAGE", &reason)
    }
}

/// The value of an option that is a batch's or an operator's id.
fn id(options: &Options, option: &str) -> Result<Option<i64>, SparkError> {
    let Some(text) = options.get(option) else { return Ok(None) };
    match text.parse() {
        Ok(..0) => Err(invalid_option(option, "IS_NEGATIVE", "cannot be negative.")),
        Ok(id) => Ok(Some(id)),
        Err(_) => Err(SparkError::plain(Exception::NumberFormat, format!("For input string: \"{text}\""))),
    }
}

fn invalid_option(option: &str, subclass: &str, reason: &str) -> SparkError {
    let message = format!("Invalid value for source option '{option}': {reason}");
    error(&format!("INVALID_OPTION_VALUE.{subclass}"), "42616", message)
}

fn error(class: &str, sql_state: &'static str, message: String) -> SparkError {
    SparkError::new(Exception::Runtime, &format!("STDS_{class}"), sql_state, message)
}
