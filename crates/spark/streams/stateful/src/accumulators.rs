//! The aggregate functions of an aggregation in three steps: rows to states, states to merged states, states to results.

use std::sync::Arc;

use andiron_functions::aggregates::with_groups_accumulator;
use andiron_operators::codec::{Blob, Decoder, Encoder, Plan};
use andiron_planner::streaming::row_count;
use andiron_values::SparkError;
use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use arrow::compute::kernels::cmp::gt;
use arrow::compute::{concat_batches, filter_record_batch};
use arrow::datatypes::{DataType, FieldRef, Schema, SchemaRef};
use datafusion::common::{Column, DFSchemaRef, Result as DataFusionResult, ScalarValue};
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{Aggregate, EmitTo, Expr, GroupingSet, GroupsAccumulator, LogicalPlan, Projection};
use datafusion::physical_expr::aggregate::{AggregateFunctionExpr, LoweredAggregate, LoweredAggregateBuilder};
use datafusion::physical_expr::execution_props::ExecutionProps;
use datafusion::physical_expr::{GroupsAccumulatorAdapter, PhysicalExpr, expressions};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy};
use serde::{Deserialize, Serialize};

use crate::batch_tables::batch_of;
use crate::operator::{Executor, Input};
use crate::panes::Panes;

pub(crate) struct Accumulators {
    /// The keys, then the arguments and filters of the functions. Empty on a worker, which gets partial rows.
    inputs: Vec<Expr>,
    /// If a key is a time window, what may replace `inputs`.
    panes: Option<Panes>,
    input_schema: DFSchemaRef,
    /// The functions over the columns of `input_schema`.
    calls: Vec<Expr>,
    /// With grouping sets, the last key is the id of the set.
    key_count: usize,
    /// For each grouping set, which keys it leaves out.
    grouping_sets: Option<Vec<Vec<bool>>>,
    /// With grouping sets, the column of the partial rows that has their [`row_count`].
    row_count: Option<usize>,
    /// Each function, and the number of its state columns.
    functions: Vec<(LoweredAggregate, usize)>,
    /// The keys, then the states.
    partial_schema: SchemaRef,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct EncodedAccumulators {
    keys: Vec<FieldRef>,
    calls: Vec<Blob>,
    input_schema: SchemaRef,
    grouping_sets: Option<Vec<Vec<bool>>>,
}

impl Accumulators {
    pub fn new(aggregate: &Aggregate) -> Result<Self, SparkError> {
        // The arguments become columns, so that they are planned like any other expression.
        let keys = grouping_set_to_exprlist(&aggregate.group_expr)?;
        let mut inputs = Vec::new();
        keys.iter().for_each(|key| drop(add_column(&mut inputs, (*key).clone())));
        let calls = aggregate.aggr_expr.iter().map(|call| over_columns(call, &mut inputs));
        let calls = calls.collect::<Result<Vec<_>, _>>()?;
        let schema = Projection::try_new(inputs.clone(), Arc::clone(&aggregate.input))?.schema;

        let key_fields = aggregate.schema.fields()[..aggregate.group_expr_len()?].to_vec();
        let plain = Self::of_calls(key_fields, calls, schema, grouping_sets(&aggregate.group_expr, &keys))?;
        let panes = Panes::of(&inputs, keys.len(), &aggregate.input)
            .filter(|panes| plain.grouping_sets.is_none() && (!panes.are_merged || plain.is_commutative()));
        Ok(Self { inputs, panes, ..plain })
    }

    /// Whether the states are exactly the same for any order of the rows.
    fn is_commutative(&self) -> bool {
        let is_listed = |name| matches!(name, "count" | "sum" | "avg" | "min" | "max" | "bool_and" | "bool_or");
        let is_exact = |of: &DataType| (of.is_primitive() && !of.is_floating()) || *of == DataType::Boolean;
        self.functions().all(|(function, _)| is_listed(function.fun().name()))
            && self.state_types().iter().all(is_exact)
    }

    fn of_calls(
        keys: Vec<FieldRef>,
        calls: Vec<Expr>,
        schema: DFSchemaRef,
        grouping_sets: Option<Vec<Vec<bool>>>,
    ) -> Result<Self, SparkError> {
        let (key_count, mut fields) = (keys.len(), keys);
        let (mut functions, mut count_column) = (Vec::new(), None);
        let (properties, planning) = (ExecutionProps::new(), PhysicalPlanningContext::default());
        for call in &calls {
            if *call == row_count() {
                count_column = Some(fields.len());
            }
            let function =
                LoweredAggregateBuilder::new(call, &schema, schema.as_arrow(), &properties, &planning).build()?;
            let state = function.aggregate.state_fields()?;
            functions.push((function, state.len()));
            fields.extend(state.iter().map(|field| Arc::new(field.as_ref().clone().with_nullable(true))));
        }

        let uncounted = || SparkError::internal("an aggregation by grouping sets does not count its rows");
        let row_count = grouping_sets.as_ref().map(|_| count_column.ok_or_else(uncounted)).transpose()?;
        let partial_schema = Arc::new(Schema::new(fields));
        Ok(Self {
            inputs: Vec::new(),
            panes: None,
            input_schema: schema,
            calls,
            key_count,
            grouping_sets,
            row_count,
            functions,
            partial_schema,
        })
    }

    pub fn encode(&self, encoder: &Encoder<'_>) -> DataFusionResult<EncodedAccumulators> {
        Ok(EncodedAccumulators {
            keys: self.partial_schema.fields()[..self.key_count].to_vec(),
            calls: self.calls.iter().map(|call| encoder.logical_expr(call)).collect::<Result<_, _>>()?,
            input_schema: Arc::clone(self.input_schema.inner()),
            grouping_sets: self.grouping_sets.clone(),
        })
    }

    pub fn decode(encoded: EncodedAccumulators, decoder: &Decoder<'_>) -> Result<Self, SparkError> {
        let EncodedAccumulators { keys, calls, input_schema, grouping_sets } = encoded;
        let calls = calls.into_iter().map(|call| decoder.logical_expr(call)).collect::<Result<_, _>>()?;
        Self::of_calls(keys, calls, Arc::new(input_schema.try_into()?), grouping_sets)
    }

    pub fn key_types(&self) -> Vec<DataType> {
        self.partial_schema.fields()[..self.key_count].iter().map(|field| field.data_type().clone()).collect()
    }

    pub fn state_types(&self) -> Vec<DataType> {
        self.partial_schema.fields()[self.key_count..].iter().map(|field| field.data_type().clone()).collect()
    }

    /// The names of the keys, then those of the states.
    pub fn column_names(&self) -> Vec<String> {
        let keys = self.partial_schema.fields()[..self.key_count].iter().map(|field| field.name().clone());
        let states = self.functions().flat_map(|(function, width)| state_names(function.fun().name(), width));
        let mut names: Vec<String> = keys.chain(states).collect();
        if let Some(row_count) = self.row_count {
            "spark_grouping_id".clone_into(&mut names[self.key_count - 1]);
            "rows".clone_into(&mut names[row_count]);
        }
        names
    }

    /// Each function, and the number of its state columns.
    pub fn functions(&self) -> impl Iterator<Item = (&AggregateFunctionExpr, usize)> {
        self.functions.iter().map(|(function, width)| (&*function.aggregate, *width))
    }

    /// The names of the accumulators, whose states no other accumulator may continue.
    pub fn signature(&self) -> String {
        let names: Vec<&str> = self.functions.iter().map(|(function, _)| function.aggregate.fun().name()).collect();
        names.join(", ")
    }

    /// Computes the keys and the arguments from the input of the aggregation.
    pub fn input(&self, plan: LogicalPlan) -> DataFusionResult<LogicalPlan> {
        match &self.panes {
            Some(panes) => panes.input(&plan),
            None => Projection::try_new(self.inputs.clone(), Arc::new(plan)).map(LogicalPlan::Projection),
        }
    }

    /// Aggregates the rows of [`Self::input`] to the key columns and state columns of one batch. A key may occur several
    /// times, in the order of its rows.
    pub async fn partial(&self, executor: &Executor<'_>, input: &Input<'_>) -> Result<RecordBatch, SparkError> {
        let rows = executor.stream_through(input, |rows| self.partial_plan(rows)).await?;
        let batches = executor.collect_stream(rows).await?;
        let batches = batches.iter().map(|batch| batch_of(&self.partial_schema, batch.columns(), batch.num_rows()));
        let partial = concat_batches(&self.partial_schema, &batches.collect::<Result<Vec<_>, _>>()?)?;

        match self.row_count.map(|index| partial.column(index)) {
            Some(counts) => Ok(filter_record_batch(&partial, &gt(counts, &Int64Array::new_scalar(0))?)?),
            None => Ok(partial),
        }
    }

    /// Aggregates each partition of [`Self::input`].
    pub fn partial_plan(&self, rows: Plan) -> Result<Plan, SparkError> {
        match &self.panes {
            Some(panes) => Ok(panes.repeated(self.aggregated(panes.timed(rows)?)?)?),
            None => self.aggregated(rows),
        }
    }

    fn aggregated(&self, rows: Plan) -> Result<Plan, SparkError> {
        let schema = rows.schema();
        let keys = self.group_by(&schema)?;
        let (functions, filters) =
            self.functions.iter().map(|(it, _)| (Arc::clone(&it.aggregate), it.filter.clone())).unzip();
        Ok(Arc::new(AggregateExec::try_new(AggregateMode::Partial, keys, functions, filters, rows, schema)?))
    }

    fn group_by(&self, input: &Schema) -> Result<PhysicalGroupBy, SparkError> {
        let count = self.key_count - usize::from(self.grouping_sets.is_some());
        let (mut keys, mut nulls) = (Vec::new(), Vec::new());
        for (index, field) in input.fields().iter().take(count).enumerate() {
            let column: Arc<dyn PhysicalExpr> = Arc::new(expressions::Column::new(field.name(), index));
            keys.push((column, field.name().clone()));
            if self.grouping_sets.is_some() {
                nulls.push((expressions::lit(ScalarValue::try_new_null(field.data_type())?), field.name().clone()));
            }
        }

        Ok(match &self.grouping_sets {
            Some(sets) => PhysicalGroupBy::new(keys, nulls, sets.clone(), true),
            None => PhysicalGroupBy::new_single(keys),
        })
    }

    /// Merges rows of state columns into `count` rows, in their order. `groups` has the target row of each.
    ///
    /// Every target needs a row: unless they see a null, DataFusion's accumulators take it that all groups got a value.
    pub fn merge(&self, rows: &[ArrayRef], groups: &[usize], count: usize) -> Result<Vec<ArrayRef>, SparkError> {
        let mut states = Vec::new();
        for mut accumulator in self.loaded(rows, groups, count)? {
            states.extend(accumulator.state(EmitTo::All)?);
        }
        let fields = &self.partial_schema.fields()[self.key_count..];
        states.iter().zip(fields).map(|(state, field)| andiron_values::types::conform(state, field)).collect()
    }

    /// The results of the functions for `count` rows of state columns.
    pub fn evaluate(&self, states: &[ArrayRef], count: usize) -> Result<Vec<ArrayRef>, SparkError> {
        let groups = Vec::from_iter(0..count);
        let accumulators = self.loaded(states, &groups, count)?;
        accumulators.into_iter().map(|mut accumulator| Ok(accumulator.evaluate(EmitTo::All)?)).collect()
    }

    fn loaded(
        &self,
        states: &[ArrayRef],
        groups: &[usize],
        count: usize,
    ) -> Result<Vec<Box<dyn GroupsAccumulator>>, SparkError> {
        let mut accumulators = Vec::with_capacity(self.functions.len());
        let mut first = 0;
        for (function, width) in &self.functions {
            // A global aggregation computes its partial states with the plain accumulator.
            let function = Arc::clone(&function.aggregate);
            let mut accumulator = if self.key_count > 0 && function.groups_accumulator_supported() {
                function.create_groups_accumulator()?
            } else {
                Box::new(GroupsAccumulatorAdapter::new(move || function.create_accumulator()))
            };

            accumulator.merge_batch(&states[first..first + width], groups, count)?;
            accumulators.push(accumulator);
            first += width;
        }
        Ok(accumulators)
    }
}

/// The names of an accumulator's state columns: Spark's where it has such a column.
fn state_names(function: &str, width: usize) -> Vec<String> {
    let names: &[&str] = match (function, width) {
        ("percentile_approx" | "histogram_numeric", _) => &["buf"],
        ("collect_list" | "collect_set", _) => &["values"],
        ("approx_count_distinct", _) => &["registers"],
        ("bool_and", _) => &["min"],
        ("bool_or", _) => &["max"],
        ("first_value", _) => &["first", "valueSet"],
        ("last_value", _) => &["last", "valueSet"],
        ("max_by" | "min_by", _) => &["valueWithExtremumOrdering", "extremumOrdering"],
        ("avg" | "try_avg" | "regr_avgx" | "regr_avgy", _) => &["count", "sum"],
        // The other statistics of doubles.
        (_, 2) => &["rows", function.trim_start_matches("try_").trim_end_matches("_double")],
        (_, 5) => &["n", "avg", "m2", "m3", "m4"],
        (_, 6) => &["n", "xAvg", "yAvg", "ck", "xMk", "yMk"],
        _ => &[],
    };
    (0..width).map(|index| names.get(index).copied().unwrap_or(function).to_owned()).collect()
}

/// The rows of `first`, then those of `second`.
pub(crate) fn appended(first: &[ArrayRef], second: &[ArrayRef]) -> Result<Vec<ArrayRef>, SparkError> {
    first.iter().zip(second).map(|(first, second)| Ok(arrow::compute::concat(&[&**first, &**second])?)).collect()
}

/// For each grouping set of an aggregation, which of its distinct keys the set leaves out.
fn grouping_sets(grouping: &[Expr], keys: &[&Expr]) -> Option<Vec<Vec<bool>>> {
    let [Expr::GroupingSet(grouping)] = grouping else { return None };
    let sets: Vec<Vec<&Expr>> = match grouping {
        GroupingSet::GroupingSets(sets) => sets.iter().map(Vec::from_iter).collect(),
        GroupingSet::Rollup(all) => (0..=all.len()).map(|count| Vec::from_iter(&all[..count])).collect(),
        GroupingSet::Cube(all) => all.iter().fold(vec![Vec::new()], |sets, key| {
            sets.into_iter().flat_map(|set| [[&set[..], &[key]].concat(), set]).collect()
        }),
    };
    Some(sets.iter().map(|set| keys.iter().map(|key| !set.contains(key)).collect()).collect())
}

/// Adds an expression to a projection, and returns its column.
fn add_column(projection: &mut Vec<Expr>, expr: Expr) -> Expr {
    let name = format!("input{}", projection.len());
    projection.push(expr.unalias().alias(&name));
    Expr::Column(Column::new_unqualified(name))
}

/// Rewrites an aggregate call to refer to columns, which are added to `projection`.
fn over_columns(call: &Expr, projection: &mut Vec<Expr>) -> Result<Expr, SparkError> {
    let Expr::AggregateFunction(AggregateFunction { func, mut params }) = call.clone().unalias_nested().data else {
        return Err(SparkError::internal("an aggregation has an expression that is no aggregate call"));
    };
    if params.distinct || !params.order_by.is_empty() {
        return Err(SparkError::unsupported("an aggregate function with DISTINCT or ORDER BY over a stream"));
    }

    for expr in params.args.iter_mut().chain(params.filter.as_deref_mut()) {
        if !matches!(expr, Expr::Literal(..)) {
            *expr = add_column(projection, std::mem::take(expr));
        }
    }
    Ok(with_groups_accumulator(Expr::AggregateFunction(AggregateFunction { func, params })))
}
