//! Higher-order functions: `transform`, `filter`, `aggregate` and others. A lambda's body is an expression over its
//! variables and the columns that it captures. It is evaluated for all elements of a batch at once, with the captured
//! columns repeated for each element.

use std::sync::Arc;

use andiron_values::SparkError;
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, RecordBatch, RecordBatchOptions, UInt32Array, new_null_array,
};
use arrow::compute;
use arrow::datatypes::{DataType, Field, Int32Type, Schema};
use datafusion_common::DFSchema;
use datafusion_expr::Expr;
use datafusion_physical_expr::PhysicalExpr;
use serde::{Deserialize, Serialize};

use super::compiled::physical_expr;
use super::table::{ArrayResult, ListOffsets, Settings, cast_if_needed, list, map, range, take_index};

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
        let fields: Vec<Field> =
            self.variables.iter().chain(&self.captured).map(|(name, t)| Field::new(name, t.clone(), true)).collect();
        let schema = Arc::new(Schema::new(fields));
        let physical = physical_expr(self.body.clone(), &DFSchema::try_from(Arc::clone(&schema))?)?;
        Ok(CompiledLambda { physical, schema })
    }
}

struct CompiledLambda {
    physical: Arc<dyn PhysicalExpr>,
    schema: Arc<Schema>,
}

impl CompiledLambda {
    /// Evaluates the body. `variables` have one value per element; `rows` gives each element's row in `captured`.
    fn run(&self, variables: Vec<ArrayRef>, captured: &[ArrayRef], rows: &UInt32Array) -> ArrayResult {
        let mut columns = Vec::with_capacity(self.schema.fields().len());
        for (column, field) in variables.into_iter().zip(self.schema.fields()) {
            columns.push(cast_if_needed(column, field.data_type())?);
        }
        for (column, field) in captured.iter().zip(&self.schema.fields()[columns.len()..]) {
            columns.push(cast_if_needed(compute::take(column, rows, None)?, field.data_type())?);
        }

        let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
        let batch = RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options)?;
        Ok(self.physical.evaluate(&batch)?.into_array(rows.len())?)
    }
}

/// The evaluation of one call. Its arguments are followed by the captured columns of each lambda in turn.
pub struct Evaluation<'a> {
    pub kind: Kind,
    pub lambdas: &'a [Lambda],
    pub settings: Settings,
    pub returns: &'a DataType,
}

/// The flattened elements of all non-null rows, each with its row and its index within that row.
struct Elements {
    row: UInt32Array,
    index: ArrayRef,
    /// The positions in the child array, which may also contain values that belong to no row.
    offset: UInt32Array,
}

impl Elements {
    fn new(offsets: &[i32], valid: impl Fn(usize) -> bool) -> Self {
        let (mut row, mut index, mut offset) = (Vec::new(), Vec::new(), Vec::new());
        for r in 0..offsets.len().saturating_sub(1) {
            if valid(r) {
                for (i, position) in range(offsets, r).enumerate() {
                    row.push(take_index(r));
                    index.push(i32::try_from(i).unwrap_or(i32::MAX));
                    offset.push(take_index(position));
                }
            }
        }
        let index: arrow::array::Int32Array = index.into();
        Self { row: row.into(), index: Arc::new(index), offset: offset.into() }
    }
}

impl Evaluation<'_> {
    pub fn run(&self, args: &[ArrayRef]) -> ArrayResult {
        let columns: usize = self.lambdas.iter().map(|lambda| lambda.captured.len()).sum();
        let (args, captured) = args.split_at(args.len() - columns);
        let [lambda, ..] = self.lambdas else {
            return Err(SparkError::internal("a higher-order function without a lambda"));
        };

        match self.kind {
            Kind::Aggregate => self.aggregate(args, captured),
            Kind::ZipWith => self.zip_with(args, captured, lambda),
            Kind::ArraySort => self.array_sort(args, captured, lambda),
            Kind::MapFilter | Kind::TransformKeys | Kind::TransformValues => self.over_map(args, captured, lambda),
            Kind::MapZipWith => self.map_zip_with(args, captured, lambda),
            Kind::Exists | Kind::ForAll => {
                self.over_list(args, captured, lambda).or_else(|_| self.until_decided(args, captured, lambda))
            }
            _ => self.over_list(args, captured, lambda),
        }
    }

    fn over_list(&self, args: &[ArrayRef], captured: &[ArrayRef], lambda: &Lambda) -> ArrayResult {
        let lists = list(&args[0])?;
        let elements = Elements::new(lists.value_offsets(), |row| lists.is_valid(row));
        let values = compute::take(lists.values(), &elements.offset, None)?;
        let mut variables = vec![Arc::clone(&values)];
        if lambda.variables.len() > 1 {
            variables.push(Arc::clone(&elements.index));
        }
        let results = lambda.compile()?.run(variables, captured, &elements.row)?;

        let mut next = 0;
        let mut next_range = |row: usize| {
            let first = next;
            next += if lists.is_valid(row) { range(lists.value_offsets(), row).len() } else { 0 };
            first..next
        };

        match self.kind {
            Kind::Transform => {
                let mut out = ListOffsets::new();
                for row in 0..lists.len() {
                    out.end(next_range(row).end, lists.is_valid(row))?;
                }
                out.finish(results, self.returns)
            }
            Kind::Filter => {
                let wanted = results.as_boolean();
                let (mut indices, mut out) = (Vec::new(), ListOffsets::new());
                for row in 0..lists.len() {
                    indices.extend(next_range(row).filter(|i| wanted.is_valid(*i) && wanted.value(*i)).map(take_index));
                    out.end(indices.len(), lists.is_valid(row))?;
                }
                out.finish(compute::take(&values, &UInt32Array::from(indices), None)?, self.returns)
            }
            _ => {
                // One true decides `exists`, and one false decides `forall`. Otherwise a null makes the result null.
                let (results, decisive) = (results.as_boolean(), self.kind == Kind::Exists);
                let found: BooleanArray = (0..lists.len())
                    .map(|row| {
                        let positions = next_range(row);
                        if lists.is_null(row) {
                            return None;
                        }
                        if positions.clone().any(|i| results.is_valid(i) && results.value(i) == decisive) {
                            return Some(decisive);
                        }
                        positions.clone().all(|i| results.is_valid(i)).then_some(!decisive)
                    })
                    .collect();
                Ok(Arc::new(found))
            }
        }
    }

    /// `exists` or `forall` one position at a time: elements after the one that decides a row must not fail the call.
    fn until_decided(&self, args: &[ArrayRef], captured: &[ArrayRef], lambda: &Lambda) -> ArrayResult {
        let (lists, compiled, decisive) = (list(&args[0])?, lambda.compile()?, self.kind == Kind::Exists);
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
            let rows = UInt32Array::from_iter_values(undecided.iter().map(|row| take_index(*row)));
            let results = compiled.run(vec![compute::take(lists.values(), &at, None)?], captured, &rows)?;
            for (row, result) in undecided.iter().zip(results.as_boolean().iter()) {
                if result != Some(!decisive) {
                    found[*row] = result;
                }
            }
        }
        Ok(Arc::new(BooleanArray::from(found)))
    }

    /// Folds all rows in lockstep: step `n` merges the nth element of every list that has one.
    fn aggregate(&self, args: &[ArrayRef], captured: &[ArrayRef]) -> ArrayResult {
        let [merge, rest @ ..] = self.lambdas else { return Err(SparkError::internal("aggregate without a lambda")) };
        let (merge_columns, finish_columns) = captured.split_at(merge.captured.len());
        let lists = list(&args[0])?;

        let accumulator_type = merge.variables[0].1.clone();
        let mut accumulator = cast_if_needed(Arc::clone(&args[1]), &accumulator_type)?;
        let compiled = merge.compile()?;
        let length = |row: usize| if lists.is_valid(row) { range(lists.value_offsets(), row).len() } else { 0 };
        let longest = (0..lists.len()).map(length).max().unwrap_or(0);

        for nth in 0..longest {
            let rows: Vec<usize> = (0..lists.len()).filter(|row| length(*row) > nth).collect();
            let at: UInt32Array =
                rows.iter().map(|row| Some(take_index(range(lists.value_offsets(), *row).start + nth))).collect();
            let chosen: UInt32Array = rows.iter().map(|row| Some(take_index(*row))).collect();
            let element = compute::take(lists.values(), &at, None)?;
            let current = compute::take(&accumulator, &chosen, None)?;
            let merged =
                cast_if_needed(compiled.run(vec![current, element], merge_columns, &chosen)?, &accumulator_type)?;

            // Rows whose list is exhausted keep their accumulator.
            let mut sources: Vec<(usize, usize)> = (0..lists.len()).map(|row| (0, row)).collect();
            for (i, row) in rows.iter().enumerate() {
                sources[*row] = (1, i);
            }
            accumulator = compute::interleave(&[accumulator.as_ref(), merged.as_ref()], &sources)?;
        }

        let all: UInt32Array = (0..lists.len()).map(|row| Some(take_index(row))).collect();
        let result = match rest.first() {
            Some(finish) => finish.compile()?.run(vec![accumulator], finish_columns, &all)?,
            None => accumulator,
        };
        // A null list gives a null result.
        let indices: UInt32Array = (0..lists.len()).map(|row| lists.is_valid(row).then(|| take_index(row))).collect();
        cast_if_needed(compute::take(&result, &indices, None)?, self.returns)
    }

    fn zip_with(&self, args: &[ArrayRef], captured: &[ArrayRef], lambda: &Lambda) -> ArrayResult {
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
        out.finish(lambda.compile()?.run(variables, captured, &rows.into())?, self.returns)
    }

    /// Evaluates the comparator for all pairs of a row at once and then sorts. This assumes that such arrays are short.
    fn array_sort(&self, args: &[ArrayRef], captured: &[ArrayRef], lambda: &Lambda) -> ArrayResult {
        const ELEMENTS_MAX: usize = 2_000;
        let lists = list(&args[0])?;
        let compiled = lambda.compile()?;

        let (mut indices, mut out) = (Vec::new(), ListOffsets::new());
        for row in 0..lists.len() {
            let elements = range(lists.value_offsets(), row);
            let size = elements.len();
            if size > ELEMENTS_MAX {
                return Err(SparkError::unsupported(format!(
                    "array_sort by a function over more than {ELEMENTS_MAX} elements"
                )));
            }
            if lists.is_valid(row) && size == 1 {
                indices.push(take_index(elements.start));
            } else if lists.is_valid(row) && size > 1 {
                let pairs = || (0..size).flat_map(|a| (0..size).map(move |b| (a, b)));
                let take = |at: UInt32Array| compute::take(lists.values(), &at, None);
                let left = take(pairs().map(|(a, _)| Some(take_index(elements.start + a))).collect())?;
                let right = take(pairs().map(|(_, b)| Some(take_index(elements.start + b))).collect())?;
                let rows = UInt32Array::from(vec![take_index(row); size * size]);
                let compared = compute::cast(&compiled.run(vec![left, right], captured, &rows)?, &DataType::Int32)?;
                let compared = compared.as_primitive::<Int32Type>();
                if compared.null_count() > 0 {
                    return Err(SparkError::new(
                        andiron_values::Exception::Runtime,
                        "COMPARATOR_RETURNS_NULL",
                        "22004",
                        "The comparator has returned a NULL for a comparison. It should return a positive integer for \"greater than\", 0 for \"equal\" and a negative integer for \"less than\".",
                    ));
                }

                let mut order: Vec<usize> = (0..size).collect();
                insertion_sort(&mut order, |a, b| compared.value(b * size + a) >= 0);
                indices.extend(order.into_iter().map(|i| take_index(elements.start + i)));
            }
            out.end(indices.len(), lists.is_valid(row))?;
        }

        out.finish(compute::take(lists.values(), &UInt32Array::from(indices), None)?, self.returns)
    }

    fn over_map(&self, args: &[ArrayRef], captured: &[ArrayRef], lambda: &Lambda) -> ArrayResult {
        let map = map(&args[0])?;
        let entries = Elements::new(map.value_offsets(), |row| map.is_valid(row));
        let keys = compute::take(map.keys(), &entries.offset, None)?;
        let values = compute::take(map.values(), &entries.offset, None)?;
        let results = lambda.compile()?.run(vec![Arc::clone(&keys), Arc::clone(&values)], captured, &entries.row)?;

        let mut out = ListOffsets::new();
        if self.kind != Kind::MapFilter {
            let mut count = 0;
            for row in 0..map.len() {
                count += if map.is_valid(row) { range(map.value_offsets(), row).len() } else { 0 };
                out.end(count, map.is_valid(row))?;
            }
            let (keys, values) = if self.kind == Kind::TransformKeys { (&results, &values) } else { (&keys, &results) };
            return super::maps::build_maps(self.settings, self.returns, out, keys, values);
        }

        let wanted = results.as_boolean();
        let mut indices = Vec::new();
        let mut next = 0;
        for row in 0..map.len() {
            let first = next;
            next += if map.is_valid(row) { range(map.value_offsets(), row).len() } else { 0 };
            indices.extend((first..next).filter(|i| wanted.is_valid(*i) && wanted.value(*i)).map(take_index));
            out.end(indices.len(), map.is_valid(row))?;
        }

        let indices = UInt32Array::from(indices);
        super::maps::build_maps(
            self.settings,
            self.returns,
            out,
            &compute::take(&keys, &indices, None)?,
            &compute::take(&values, &indices, None)?,
        )
    }

    /// Applies the lambda to every key of either map and its two values. A missing value is null.
    fn map_zip_with(&self, args: &[ArrayRef], captured: &[ArrayRef], lambda: &Lambda) -> ArrayResult {
        let (a, b) = (map(&args[0])?, map(&args[1])?);
        let keys = super::lists::KeyEncoder::new(a.keys().data_type(), compute::SortOptions::default())?;
        let b_keys = cast_if_needed(Arc::clone(b.keys()), a.keys().data_type())?;
        let (a_rows, b_rows) = (keys.of(a.keys())?, keys.of(&b_keys)?);

        let (mut sources, mut left, mut right, mut rows, mut out) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new(), ListOffsets::new());
        for row in 0..a.len() {
            let valid = a.is_valid(row) && b.is_valid(row);
            if valid {
                let (x, y) = (range(a.value_offsets(), row), range(b.value_offsets(), row));
                for i in x.clone() {
                    sources.push((0, i));
                    left.push(Some(take_index(i)));
                    right.push(y.clone().find(|j| b_rows.row(*j) == a_rows.row(i)).map(take_index));
                }
                for j in y.filter(|j| !x.clone().any(|i| a_rows.row(i) == b_rows.row(*j))) {
                    sources.push((1, j));
                    left.push(None);
                    right.push(Some(take_index(j)));
                }
                rows.resize(sources.len(), take_index(row));
            }
            out.end(sources.len(), valid)?;
        }

        let keys = if sources.is_empty() {
            new_null_array(a.keys().data_type(), 0)
        } else {
            compute::interleave(&[a.keys().as_ref(), b_keys.as_ref()], &sources)?
        };

        let variables = vec![
            Arc::clone(&keys),
            compute::take(a.values(), &UInt32Array::from(left), None)?,
            compute::take(b.values(), &UInt32Array::from(right), None)?,
        ];
        let results = lambda.compile()?.run(variables, captured, &rows.into())?;
        super::maps::build_maps(self.settings, self.returns, out, &keys, &results)
    }
}

/// A stable sort that tolerates an inconsistent comparator.
fn insertion_sort(order: &mut [usize], in_order: impl Fn(usize, usize) -> bool) {
    for i in 1..order.len() {
        let mut position = i;
        while position > 0 && !in_order(order[position - 1], order[position]) {
            order.swap(position - 1, position);
            position -= 1;
        }
    }
}
