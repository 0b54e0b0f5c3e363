//! Checkpoints in which `percentile_approx` and `histogram_numeric` have a list of all values in place of a summary.
//! Their state is converted when it is loaded.

use std::sync::Arc;

use andiron_functions::aggregates::collect::Collect;
use andiron_functions::aggregates::sketch::is_sketch;
use andiron_state::{OperatorSpec, StateStore, Table};
use andiron_store::Location;
use andiron_values::SparkError;
use arrow::array::{ArrayRef, AsArray as _};
use datafusion::common::ScalarValue;
use datafusion::execution::context::SessionContext;
use datafusion::logical_expr::{Aggregate, Expr};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;

use crate::accumulators::Accumulators;
use crate::aggregate::FUNCTIONS_PROPERTY;
use crate::operator::only;
use crate::resources::table_resources;
use crate::stages::Stage;

/// Opens a version like [`StateStore::open`], and converts it if it has lists. Stages and specs are by operator number.
pub(crate) async fn open_converted(
    checkpoint: &Location,
    stages: &[&Stage],
    specs: &[OperatorSpec],
    version: i64,
    retained_versions: i64,
    context: &SessionContext,
) -> Result<StateStore, SparkError> {
    let resources = || table_resources(context);
    let refusal = match StateStore::open(checkpoint, specs, version, retained_versions, resources).await {
        Ok(store) => return Ok(store),
        Err(refusal) => refusal,
    };

    let (mut migrations, mut old_specs) = (Vec::new(), specs.to_vec());
    for (id, node) in stages.iter().filter_map(|stage| Some((stage.id, stage.operator.aggregation()?))) {
        if let Some(migration) = Migration::of(node)? {
            migration.make_old(&mut old_specs[id])?;
            migrations.push((id, migration));
        }
    }
    if migrations.is_empty() {
        return Err(refusal);
    }

    let opened = StateStore::open(checkpoint, &old_specs, version, retained_versions, resources).await;
    let mut store = opened.map_err(|_| refusal)?;
    for (id, migration) in migrations {
        let (old, mut new) = (only(store.tables(id))?, Table::new(only(&specs[id].tables)?, resources())?);
        migration.convert(old, &mut new)?;
        *old = new;
        store.replace_spec(id, &specs[id])?;
    }
    Ok(store)
}

/// From the states of an aggregation with lists to those with summaries.
struct Migration {
    old: Accumulators,
    new: Accumulators,
    /// For each new function, the index of the old one.
    origins: Vec<usize>,
}

impl Migration {
    /// None for an aggregation without these functions.
    fn of(node: &Aggregate) -> Result<Option<Self>, SparkError> {
        let new = Accumulators::new(node)?;
        if !new.functions().any(|(function, _)| is_sketch(function.fun())) {
            return Ok(None);
        }

        // Calls over the same values shared one list, also with `collect_list`.
        let list = Collect::function(false);
        let (mut calls, mut origins) = (Vec::new(), Vec::new());
        for call in &node.aggr_expr {
            let Expr::AggregateFunction(mut call) = call.clone().unalias_nested().data else { continue };
            if is_sketch(&call.func) {
                call.func = Arc::clone(&list);
            }
            let shared = calls.iter().position(|other| call.func == list && *other == call);
            origins.push(shared.unwrap_or(calls.len()));
            calls.extend(shared.is_none().then_some(call));
        }

        let named = |(index, call)| Expr::AggregateFunction(call).alias(format!("call{index}"));
        let calls = calls.into_iter().enumerate().map(named).collect();
        let old = Accumulators::new(&Aggregate::try_new(Arc::clone(&node.input), node.group_expr.clone(), calls)?)?;
        Ok(Some(Self { old, new, origins }))
    }

    /// Turns the operator's spec into the one that such a checkpoint has.
    fn make_old(&self, spec: &mut OperatorSpec) -> Result<(), SparkError> {
        only(&mut spec.tables)?.values = self.old.state_types();
        let functions = spec.signature.iter_mut().filter(|(property, _)| *property == FUNCTIONS_PROPERTY);
        only(functions)?.1 = self.old.signature();
        Ok(())
    }

    /// Puts the rows of the old table into the new one.
    fn convert(&self, old: &Table, new: &mut Table) -> Result<(), SparkError> {
        for chunk in old.chunks() {
            let chunk = chunk?;
            let states = self.converted(old.value_codec().decode(chunk.rows().map(|row| row.value))?)?;
            let values = new.value_codec().encode(&states, chunk.len())?;
            for (index, row) in chunk.rows().enumerate() {
                new.put(row.key, values.row(index), row.expiry)?;
            }
        }
        Ok(())
    }

    fn converted(&self, mut states: Vec<ArrayRef>) -> Result<Vec<ArrayRef>, SparkError> {
        let by_function: Vec<Vec<ArrayRef>> =
            self.old.functions().map(|(_, width)| states.drain(..width).collect()).collect();

        let mut converted = Vec::new();
        for ((function, _), origin) in self.new.functions().zip(&self.origins) {
            if is_sketch(function.fun()) {
                converted.push(summaries(function, only(&by_function[*origin])?)?);
            } else {
                converted.extend_from_slice(&by_function[*origin]);
            }
        }
        Ok(converted)
    }
}

/// The state of a function over the values of each list.
fn summaries(function: &AggregateFunctionExpr, lists: &ArrayRef) -> Result<ArrayRef, SparkError> {
    let mut states = Vec::with_capacity(lists.len());
    for values in lists.as_list::<i32>().iter() {
        let mut accumulator = function.create_accumulator()?;
        if let Some(values) = values {
            accumulator.update_batch(&[values])?;
        }
        states.extend(accumulator.state()?);
    }
    Ok(ScalarValue::iter_to_array(states)?)
}
