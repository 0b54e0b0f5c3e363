//! Higher-order functions: `transform`, `filter`, `aggregate` and others. A lambda's body is an expression over its
//! variables and the columns that it captures. It is evaluated for all elements of a batch at once, with the captured
//! columns repeated for each element.

mod sorting;

use std::sync::Arc;

use andiron_traversal::Traverse as _;
use andiron_values::nulls::masked;
use andiron_values::{SparkError, collation};
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Int32Array, ListArray, RecordBatch, RecordBatchOptions, UInt32Array,
    new_empty_array,
};
use arrow::compute;
use arrow::datatypes::{DataType, Field, Schema};
use datafusion_common::DFSchema;
use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_expr::Expr;
use datafusion_physical_expr::PhysicalExpr;
use serde::{Deserialize, Serialize};

use super::compiled::physical_expr;
use super::keys::{KeyMap, Keys};
use super::lookups::shared;
use super::maps::build_maps;
use super::table::{ArrayResult, ListOffsets, Settings, cast_if_needed, each_boolean, list, map, range, take_index};
use super::udf::SparkFunction;

/// The higher-order function that is called.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Kind {
    Transform,
    Filter,
    Exists,
    ForAll,
    Aggregate,
    ZipWith,
    ArraySort,
    MapFilter,
    TransformKeys,
    TransformValues,
    MapZipWith,
}

/// A lambda function. Its body refers to `variables` and to the `captured` columns of the enclosing row.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Lambda {
    pub body: Expr,
    pub variables: Vec<(String, DataType)>,
    pub captured: Vec<(String, DataType)>,
}

/// A call of a higher-order function.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct LambdaCall {
    pub kind: Kind,
    pub lambdas: Vec<Lambda>,
    pub settings: Settings,
    pub nullable: bool,
}

impl Lambda {
    fn compile(&self) -> Result<CompiledLambda, SparkError> {
        let variables = self.variables.iter().map(|(name, of)| Field::new(name, of.clone(), true));
        let captured = self.captured.iter().map(|(name, of)| match self.only_looks_into(name, of) {
            true => Field::new_dictionary(name, DataType::UInt32, of.clone(), true),
            false => Field::new(name, of.clone(), true),
        });
        let schema = Arc::new(Schema::new(variables.chain(captured).collect::<Vec<_>>()));
        let physical = physical_expr(self.body.clone(), &DFSchema::try_from(Arc::clone(&schema))?)?;
        Ok(CompiledLambda { physical, schema, variables: self.variables.len() })
    }

    /// Whether a captured column occurs only as the first argument of [`super::lookups`], so that elements can share it.
    fn only_looks_into(&self, name: &str, of: &DataType) -> bool {
        let is_column = |expr: &Expr| matches!(expr, Expr::Column(column) if column.name == name);
        let (mut uses, mut lookups) = (0, 0);
        // The visitor cannot fail.
        let _ = self.body.apply(|part| {
            uses += usize::from(is_column(part));
            if let Expr::ScalarFunction(call) = part
                && SparkFunction::kernel_of(call).is_some_and(|kernel| kernel.is_lookup(call.name()))
            {
                lookups += usize::from(call.args.first().is_some_and(is_column));
            }
            Ok(TreeNodeRecursion::Continue)
        });
        uses == lookups && matches!(of, DataType::List(_) | DataType::Map(..)) && !collation::occurs_in(of)
    }
}

pub(super) struct CompiledLambda {
    physical: Arc<dyn PhysicalExpr>,
    /// The variables, and then the captured columns.
    schema: Arc<Schema>,
    variables: usize,
}

impl CompiledLambda {
    fn captured(&self) -> usize {
        self.schema.fields().len() - self.variables
    }

    /// Evaluates the body. `variables` have one value per element; `rows` gives each element's row in `captured`.
    fn run(&self, variables: Vec<ArrayRef>, captured: &[ArrayRef], rows: &dyn Fn() -> Vec<u32>) -> ArrayResult {
        let count = variables.first().map_or(0, |variable| variable.len());
        let rows = UInt32Array::from(if self.captured() == 0 { Vec::new() } else { rows() });
        let mut columns = Vec::with_capacity(self.schema.fields().len());
        for (column, field) in variables.into_iter().zip(self.schema.fields()) {
            columns.push(cast_if_needed(column, field.data_type())?);
        }
        for (column, field) in captured.iter().zip(&self.schema.fields()[columns.len()..]) {
            columns.push(match field.data_type() {
                DataType::Dictionary(_, of) if of.is_nested() => {
                    shared(cast_if_needed(Arc::clone(column), of)?, rows.clone())?
                }
                of => cast_if_needed(compute::take(column, &rows, None)?, of)?,
            });
        }

        let options = RecordBatchOptions::new().with_row_count(Some(count));
        let batch = RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options)?;
        Ok(self.physical.evaluate(&batch)?.into_array(count)?)
    }
}

/// The evaluation of one call. Its arguments are followed by the captured columns of each lambda in turn.
pub(super) struct Evaluation<'a> {
    pub kind: Kind,
    pub settings: Settings,
    pub returns: &'a DataType,
}

/// The row of each element.
fn rows_of(offsets: &[i32]) -> Vec<u32> {
    let mut rows = Vec::new();
    offsets[1..].iter().enumerate().for_each(|(row, end)| rows.resize(*end as usize, take_index(row)));
    rows
}

/// The rows of a masked column with all their elements, or with those for which a condition is true.
fn rows_with(column: &dyn Array, offsets: &[i32], kept: Option<&BooleanArray>) -> Result<ListOffsets, SparkError> {
    let (mut out, mut count) = (ListOffsets::new(), 0);
    let kept =
        kept.map(|kept| kept.nulls().map_or_else(|| kept.values().clone(), |valid| valid.inner() & kept.values()));
    for row in 0..column.len() {
        let elements = range(offsets, row);
        count += kept.as_ref().map_or(elements.len(), |kept| elements.filter(|i| kept.value(*i)).count());
        out.end(count, column.is_valid(row))?;
    }
    Ok(out)
}

/// The lists with only the elements of their non-null rows.
fn masked_list(column: &ArrayRef) -> Result<ListArray, SparkError> {
    list(&masked(&(Arc::new(list(column)?) as ArrayRef))?)
}

impl Evaluation<'_> {
    /// `compiled` are the lambdas as an earlier batch left them, if any.
    pub(super) fn run(&self, lambdas: &[Lambda], compiled: &mut Vec<CompiledLambda>, args: &[ArrayRef]) -> ArrayResult {
        if compiled.is_empty() {
            *compiled = lambdas.iter().map(Lambda::compile).collect::<Result<_, _>>()?;
        }
        let (args, captured) = args.split_at(args.len() - compiled.iter().map(CompiledLambda::captured).sum::<usize>());
        let [lambda, further @ ..] = compiled.as_slice() else {
            return Err(SparkError::internal("a higher-order function without a lambda"));
        };

        match self.kind {
            Kind::Aggregate => self.aggregate(args, captured, lambda, further.first()),
            Kind::ZipWith => self.zip_with(args, captured, lambda),
            Kind::ArraySort => sorting::sort(&list(&args[0])?, captured, lambda, self.returns),
            Kind::MapFilter | Kind::TransformKeys | Kind::TransformValues => self.over_map(args, captured, lambda),
            Kind::MapZipWith => self.map_zip_with(args, captured, lambda),
            Kind::Exists | Kind::ForAll => {
                self.over_list(args, captured, lambda).or_else(|_| self.until_decided(args, captured, lambda))
            }
            _ => self.over_list(args, captured, lambda),
        }
    }

    fn over_list(&self, args: &[ArrayRef], captured: &[ArrayRef], lambda: &CompiledLambda) -> ArrayResult {
        let lists = masked_list(&args[0])?;
        let (offsets, mut variables) = (lists.value_offsets(), vec![Arc::clone(lists.values())]);
        if lambda.variables > 1 {
            let mut indices = Vec::with_capacity(lists.values().len());
            offsets.windows(2).for_each(|bounds| indices.extend(0..bounds[1] - bounds[0]));
            variables.push(Arc::new(Int32Array::from(indices)));
        }
        let results = lambda.run(variables, captured, &|| rows_of(offsets))?;

        match self.kind {
            Kind::Transform => rows_with(&lists, offsets, None)?.finish(results, self.returns),
            Kind::Filter => {
                let kept = compute::filter(lists.values(), results.as_boolean())?;
                rows_with(&lists, offsets, Some(results.as_boolean()))?.finish(kept, self.returns)
            }
            _ => {
                // One true decides `exists`, and one false decides `forall`. Otherwise a null makes the result null.
                let (results, decisive) = (results.as_boolean(), self.kind == Kind::Exists);
                each_boolean(&args[..1], |row| {
                    if range(offsets, row).any(|i| results.value(i) == decisive && results.is_valid(i)) {
                        return Ok(Some(decisive));
                    }
                    Ok(range(offsets, row).all(|i| results.is_valid(i)).then_some(!decisive))
                })
            }
        }
    }

    /// `exists` or `forall` one position at a time: elements after the one that decides a row must not fail the call.
    fn until_decided(&self, args: &[ArrayRef], captured: &[ArrayRef], lambda: &CompiledLambda) -> ArrayResult {
        let (lists, decisive) = (list(&args[0])?, self.kind == Kind::Exists);
        let elements = |row: usize| range(lists.value_offsets(), row);
        let mut found: Vec<Option<bool>> =
            (0..lists.len()).map(|row| lists.is_valid(row).then_some(!decisive)).collect();
        let mut undecided: Vec<usize> = (0..lists.len()).filter(|row| lists.is_valid(*row)).collect();

        for nth in 0usize.. {
            undecided.retain(|row| found[*row] != Some(decisive) && elements(*row).len() > nth);
            if undecided.is_empty() {
                break;
            }
            let at = UInt32Array::from_iter_values(undecided.iter().map(|row| take_index(elements(*row).start + nth)));
            let rows = || undecided.iter().copied().map(take_index).collect();
            let results = lambda.run(vec![compute::take(lists.values(), &at, None)?], captured, &rows)?;
            for (row, result) in undecided.iter().zip(results.as_boolean().iter()) {
                if result != Some(!decisive) {
                    found[*row] = result;
                }
            }
        }
        Ok(Arc::new(BooleanArray::from(found)))
    }

    /// Folds all rows in lockstep: step `n` merges the nth element of every list that has one.
    fn aggregate(
        &self,
        args: &[ArrayRef],
        captured: &[ArrayRef],
        merge: &CompiledLambda,
        finish: Option<&CompiledLambda>,
    ) -> ArrayResult {
        let (merge_columns, finish_columns) = captured.split_at(merge.captured());
        let (lists, accumulator_type) = (list(&args[0])?, merge.schema.field(0).data_type());
        let elements = |row: &u32| range(lists.value_offsets(), *row as usize);

        // With the longest lists first, the rows that go on are always a prefix of the accumulators.
        let mut rows: Vec<u32> = (0..lists.len()).filter(|row| lists.is_valid(*row)).map(take_index).collect();
        rows.sort_by_key(|row| std::cmp::Reverse(elements(row).len()));
        let zeros = compute::take(&args[1], &UInt32Array::from(rows.clone()), None)?;
        let (mut accumulators, mut finished) = (cast_if_needed(zeros, accumulator_type)?, Vec::new());
        for nth in 0.. {
            let active = &rows[..rows.partition_point(|row| elements(row).len() > nth)];
            if active.len() < accumulators.len() || active.is_empty() {
                // A slice would keep the accumulators of all rows of this step.
                let ended = UInt32Array::from_iter_values(take_index(active.len())..take_index(accumulators.len()));
                finished.push(compute::take(&accumulators, &ended, None)?);
            }
            if active.is_empty() {
                break;
            }
            let at = UInt32Array::from_iter_values(active.iter().map(|row| take_index(elements(row).start + nth)));
            let variables = vec![accumulators.slice(0, active.len()), compute::take(lists.values(), &at, None)?];
            accumulators = cast_if_needed(merge.run(variables, merge_columns, &|| active.to_vec())?, accumulator_type)?;
        }

        let mut results = compute::concat(&finished.iter().rev().map(AsRef::as_ref).collect::<Vec<_>>())?;
        if let Some(finish) = finish {
            results = finish.run(vec![results], finish_columns, &|| rows.clone())?;
        }
        let mut indices = vec![0; lists.len()];
        rows.iter().enumerate().for_each(|(index, row)| indices[*row as usize] = take_index(index));
        let indices = UInt32Array::try_new(indices.into(), lists.nulls().cloned())?;
        cast_if_needed(compute::take(&results, &indices, None)?, self.returns)
    }

    fn zip_with(&self, args: &[ArrayRef], captured: &[ArrayRef], lambda: &CompiledLambda) -> ArrayResult {
        let (a, b) = (list(&args[0])?, list(&args[1])?);
        let (mut left, mut right, mut rows, mut out) = (Vec::new(), Vec::new(), Vec::new(), ListOffsets::new());
        for row in 0..a.len() {
            let valid = a.is_valid(row) && b.is_valid(row);
            if valid {
                let (x, y) = (range(a.value_offsets(), row), range(b.value_offsets(), row));
                for i in 0..x.len().max(y.len()) {
                    left.push((i < x.len()).then(|| take_index(x.start + i)));
                    right.push((i < y.len()).then(|| take_index(y.start + i)));
                    rows.push(take_index(row));
                }
            }
            out.end(rows.len(), valid)?;
        }

        let variables = vec![
            compute::take(a.values(), &UInt32Array::from(left), None)?,
            compute::take(b.values(), &UInt32Array::from(right), None)?,
        ];
        out.finish(lambda.run(variables, captured, &|| rows.clone())?, self.returns)
    }

    fn over_map(&self, args: &[ArrayRef], captured: &[ArrayRef], lambda: &CompiledLambda) -> ArrayResult {
        let maps = map(&masked(&args[0])?)?;
        let (offsets, keys, values) = (maps.value_offsets(), maps.keys(), maps.values());
        let results = lambda.run(vec![Arc::clone(keys), Arc::clone(values)], captured, &|| rows_of(offsets))?;

        let build = |kept: Option<&BooleanArray>, keys: &ArrayRef, values: &ArrayRef| {
            build_maps(self.settings, self.returns, rows_with(&maps, offsets, kept)?, keys, values)
        };
        match self.kind {
            Kind::TransformKeys => build(None, &results, values),
            Kind::TransformValues => build(None, keys, &results),
            _ => {
                let kept = results.as_boolean();
                build(Some(kept), &compute::filter(keys, kept)?, &compute::filter(values, kept)?)
            }
        }
    }

    /// Applies the lambda to every key of either map and its two values. A missing value is null.
    fn map_zip_with(&self, args: &[ArrayRef], captured: &[ArrayRef], lambda: &CompiledLambda) -> ArrayResult {
        let (a, b) = (map(&args[0])?, map(&args[1])?);
        let b_keys = cast_if_needed(Arc::clone(b.keys()), a.keys().data_type())?;
        let ((a_rows, b_rows), mut known) = (Keys::of_both(a.keys(), &b_keys)?, KeyMap::default());

        let (mut sources, mut left, mut right, mut rows, mut out) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new(), ListOffsets::new());
        for row in 0..a.len() {
            let valid = a.is_valid(row) && b.is_valid(row);
            if valid {
                let (x, y) = (range(a.value_offsets(), row), range(b.value_offsets(), row));
                known.fill(&b_rows, y.clone());
                for i in x.clone() {
                    sources.push((0, i));
                    left.push(Some(take_index(i)));
                    right.push(known.get(a_rows.get(i)).map(take_index));
                }
                known.fill(&a_rows, x);
                for j in y.filter(|j| known.get(b_rows.get(*j)).is_none()) {
                    sources.push((1, j));
                    left.push(None);
                    right.push(Some(take_index(j)));
                }
                rows.resize(sources.len(), take_index(row));
            }
            out.end(sources.len(), valid)?;
        }

        let keys = if sources.is_empty() {
            new_empty_array(a.keys().data_type())
        } else {
            compute::interleave(&[a.keys().as_ref(), b_keys.as_ref()], &sources)?
        };

        let variables = vec![
            Arc::clone(&keys),
            compute::take(a.values(), &UInt32Array::from(left), None)?,
            compute::take(b.values(), &UInt32Array::from(right), None)?,
        ];
        let results = lambda.run(variables, captured, &|| rows.clone())?;
        build_maps(self.settings, self.returns, out, &keys, &results)
    }
}
