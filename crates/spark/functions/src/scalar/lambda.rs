//! Functions that take a function: `transform`, `filter`, `aggregate` and the like. The function's body is an
//! expression over the columns it names and its own variables; it is evaluated over all elements of a batch at once,
//! each beside its row's columns.

use std::sync::Arc;

use andiron_values::SparkError;
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, RecordBatch, RecordBatchOptions, UInt32Array, new_null_array,
};
use arrow::compute;
use arrow::datatypes::{DataType, Field, Int32Type, Schema};
use datafusion::common::DFSchema;
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::PhysicalExpr;
use serde::{Deserialize, Serialize};

use super::compiled::physical_expr;
use super::table::{ArrayResult, Lists, Settings, list, map, range};

/// Which of the functions.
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

/// A function as an expression: its variables, then the columns of the row that it uses.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Lambda {
    pub body: Expr,
    pub variables: Vec<(String, DataType)>,
    pub captured: Vec<(String, DataType)>,
}

/// A call of a function that takes functions.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct LambdaCall {
    pub kind: Kind,
    pub lambdas: Vec<Lambda>,
    pub settings: Settings,
    pub nullable: bool,
}

impl Lambda {
    fn compile(&self) -> Result<Compiled, SparkError> {
        let fields: Vec<Field> =
            self.variables.iter().chain(&self.captured).map(|(name, t)| Field::new(name, t.clone(), true)).collect();
        let schema = Arc::new(Schema::new(fields));
        let physical = physical_expr(self.body.clone(), &DFSchema::try_from(Arc::clone(&schema))?)?;
        Ok(Compiled { physical, schema })
    }
}

struct Compiled {
    physical: Arc<dyn PhysicalExpr>,
    schema: Arc<Schema>,
}

impl Compiled {
    /// The body over variables that stand side by side; `rows` says from which row of the columns each takes the rest.
    fn run(&self, variables: Vec<ArrayRef>, captured: &[ArrayRef], rows: &UInt32Array) -> ArrayResult {
        let mut columns = Vec::with_capacity(self.schema.fields().len());
        for (column, field) in variables.into_iter().zip(self.schema.fields()) {
            columns.push(if column.data_type() == field.data_type() {
                column
            } else {
                compute::cast(&column, field.data_type())?
            });
        }
        for (column, field) in captured.iter().zip(&self.schema.fields()[columns.len()..]) {
            let column = compute::take(column, rows, None)?;
            columns.push(if column.data_type() == field.data_type() {
                column
            } else {
                compute::cast(&column, field.data_type())?
            });
        }
        let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
        let batch = RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options)?;
        Ok(self.physical.evaluate(&batch)?.into_array(rows.len())?)
    }
}

/// One call: the functions' bodies and the arguments, of which the columns that the functions use come last, function
/// by function.
pub struct Evaluation<'a> {
    pub kind: Kind,
    pub lambdas: &'a [Lambda],
    pub settings: Settings,
    pub returns: &'a DataType,
}

fn number(at: usize) -> u32 {
    u32::try_from(at).unwrap_or(u32::MAX)
}

fn conform(array: ArrayRef, to: &DataType) -> ArrayResult {
    if array.data_type() == to { Ok(array) } else { Ok(compute::cast(&array, to)?) }
}

/// The elements of all rows with the row and the place within it of each.
struct Elements {
    row: UInt32Array,
    index: ArrayRef,
    /// Their places among the values, since values that no row has may lie between.
    at: UInt32Array,
}

impl Elements {
    fn new(offsets: &[i32], valid: impl Fn(usize) -> bool) -> Self {
        let (mut row, mut index, mut at) = (Vec::new(), Vec::new(), Vec::new());
        for r in 0..offsets.len().saturating_sub(1) {
            if valid(r) {
                for (i, place) in range(offsets, r).enumerate() {
                    row.push(number(r));
                    index.push(i32::try_from(i).unwrap_or(i32::MAX));
                    at.push(number(place));
                }
            }
        }
        let index: arrow::array::Int32Array = index.into();
        Self { row: row.into(), index: Arc::new(index), at: at.into() }
    }
}

impl Evaluation<'_> {
    pub fn run(&self, args: &[ArrayRef]) -> ArrayResult {
        let columns: usize = self.lambdas.iter().map(|lambda| lambda.captured.len()).sum();
        let (own, captured) = args.split_at(args.len() - columns);
        let [lambda, ..] = self.lambdas else { return Err(SparkError::internal("a function without a function")) };
        match self.kind {
            Kind::Aggregate => self.aggregate(own, captured),
            Kind::ZipWith => self.zip_with(own, captured, lambda),
            Kind::ArraySort => self.array_sort(own, captured, lambda),
            Kind::MapFilter | Kind::TransformKeys | Kind::TransformValues => self.over_map(own, captured, lambda),
            Kind::MapZipWith => self.map_zip_with(own, captured, lambda),
            Kind::Exists | Kind::ForAll => {
                self.over_list(own, captured, lambda).or_else(|_| self.until_decided(own, captured, lambda))
            }
            _ => self.over_list(own, captured, lambda),
        }
    }

    fn over_list(&self, own: &[ArrayRef], captured: &[ArrayRef], lambda: &Lambda) -> ArrayResult {
        let lists = list(&own[0])?;
        let elements = Elements::new(lists.value_offsets(), |row| lists.is_valid(row));
        let values = compute::take(lists.values(), &elements.at, None)?;
        let mut variables = vec![Arc::clone(&values)];
        if lambda.variables.len() > 1 {
            variables.push(Arc::clone(&elements.index));
        }
        let results = lambda.compile()?.run(variables, captured, &elements.row)?;
        let mut next = 0;
        let mut of_row = |row: usize| {
            let first = next;
            next += if lists.is_valid(row) { range(lists.value_offsets(), row).len() } else { 0 };
            first..next
        };
        match self.kind {
            Kind::Transform => {
                let mut out = Lists::new();
                for row in 0..lists.len() {
                    out.end(of_row(row).end, lists.is_valid(row))?;
                }
                out.finish(results, self.returns)
            }
            Kind::Filter => {
                let wanted = results.as_boolean();
                let (mut places, mut out) = (Vec::new(), Lists::new());
                for row in 0..lists.len() {
                    places.extend(of_row(row).filter(|i| wanted.is_valid(*i) && wanted.value(*i)).map(number));
                    out.end(places.len(), lists.is_valid(row))?;
                }
                out.finish(compute::take(&values, &UInt32Array::from(places), None)?, self.returns)
            }
            _ => {
                // `exists` is true by one true, `forall` false by one false; where neither decides, a null does.
                let (results, decides) = (results.as_boolean(), self.kind == Kind::Exists);
                let found: BooleanArray = (0..lists.len())
                    .map(|row| {
                        let own = of_row(row);
                        if lists.is_null(row) {
                            return None;
                        }
                        if own.clone().any(|i| results.is_valid(i) && results.value(i) == decides) {
                            return Some(decides);
                        }
                        own.clone().all(|i| results.is_valid(i)).then_some(!decides)
                    })
                    .collect();
                Ok(Arc::new(found))
            }
        }
    }

    /// `exists` or `forall` one position at a time: elements after the one that decides a row must not fail the call.
    fn until_decided(&self, own: &[ArrayRef], captured: &[ArrayRef], lambda: &Lambda) -> ArrayResult {
        let (lists, compiled, decides) = (list(&own[0])?, lambda.compile()?, self.kind == Kind::Exists);
        let elements = |row: usize| range(lists.value_offsets(), row);
        let mut found: Vec<Option<bool>> =
            (0..lists.len()).map(|row| lists.is_valid(row).then_some(!decides)).collect();
        let mut open: Vec<usize> = (0..lists.len()).filter(|row| lists.is_valid(*row)).collect();

        for nth in 0usize.. {
            open.retain(|row| found[*row] != Some(decides) && elements(*row).len() > nth);
            if open.is_empty() {
                break;
            }
            let at = UInt32Array::from_iter_values(open.iter().map(|row| number(elements(*row).start + nth)));
            let rows = UInt32Array::from_iter_values(open.iter().map(|row| number(*row)));
            let results = compiled.run(vec![compute::take(lists.values(), &at, None)?], captured, &rows)?;
            for (row, result) in open.iter().zip(results.as_boolean().iter()) {
                if result != Some(!decides) {
                    found[*row] = result;
                }
            }
        }
        Ok(Arc::new(BooleanArray::from(found)))
    }

    /// One element after the other of all rows at once, each with what its row has gathered so far.
    fn aggregate(&self, own: &[ArrayRef], captured: &[ArrayRef]) -> ArrayResult {
        let [merge, rest @ ..] = self.lambdas else { return Err(SparkError::internal("aggregate without a function")) };
        let (of_merge, of_finish) = captured.split_at(merge.captured.len());
        let lists = list(&own[0])?;
        let gathered_type = merge.variables[0].1.clone();
        let mut gathered = conform(Arc::clone(&own[1]), &gathered_type)?;
        let compiled = merge.compile()?;
        let length = |row: usize| if lists.is_valid(row) { range(lists.value_offsets(), row).len() } else { 0 };
        let longest = (0..lists.len()).map(length).max().unwrap_or(0);
        for nth in 0..longest {
            let rows: Vec<usize> = (0..lists.len()).filter(|row| length(*row) > nth).collect();
            let at: UInt32Array =
                rows.iter().map(|row| Some(number(range(lists.value_offsets(), *row).start + nth))).collect();
            let chosen: UInt32Array = rows.iter().map(|row| Some(number(*row))).collect();
            let element = compute::take(lists.values(), &at, None)?;
            let so_far = compute::take(&gathered, &chosen, None)?;
            let merged = conform(compiled.run(vec![so_far, element], of_merge, &chosen)?, &gathered_type)?;
            // The rows that are done keep what they have.
            let mut picks: Vec<(usize, usize)> = (0..lists.len()).map(|row| (0, row)).collect();
            for (i, row) in rows.iter().enumerate() {
                picks[*row] = (1, i);
            }
            gathered = compute::interleave(&[gathered.as_ref(), merged.as_ref()], &picks)?;
        }
        let all: UInt32Array = (0..lists.len()).map(|row| Some(number(row))).collect();
        let result = match rest.first() {
            Some(finish) => finish.compile()?.run(vec![gathered], of_finish, &all)?,
            None => gathered,
        };
        // Of no list there is no sum.
        let places: UInt32Array = (0..lists.len()).map(|row| lists.is_valid(row).then(|| number(row))).collect();
        conform(compute::take(&result, &places, None)?, self.returns)
    }

    fn zip_with(&self, own: &[ArrayRef], captured: &[ArrayRef], lambda: &Lambda) -> ArrayResult {
        let (a, b) = (list(&own[0])?, list(&own[1])?);
        let (mut left, mut right, mut rows, mut out) = (Vec::new(), Vec::new(), Vec::new(), Lists::new());
        for row in 0..a.len() {
            let valid = a.is_valid(row) && b.is_valid(row);
            if valid {
                let (x, y) = (range(a.value_offsets(), row), range(b.value_offsets(), row));
                for i in 0..x.len().max(y.len()) {
                    left.push((i < x.len()).then(|| number(x.start + i)));
                    right.push((i < y.len()).then(|| number(y.start + i)));
                    rows.push(number(row));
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

    /// The comparisons that a merge sort asks for, all pairs of a row at once: rows are short where people sort by a
    /// function.
    fn array_sort(&self, own: &[ArrayRef], captured: &[ArrayRef], lambda: &Lambda) -> ArrayResult {
        const ELEMENTS_MAX: usize = 2_000;
        let lists = list(&own[0])?;
        let compiled = lambda.compile()?;
        let (mut places, mut out) = (Vec::new(), Lists::new());
        for row in 0..lists.len() {
            let elements = range(lists.value_offsets(), row);
            let size = elements.len();
            if size > ELEMENTS_MAX {
                return Err(SparkError::unsupported(format!(
                    "array_sort by a function over more than {ELEMENTS_MAX} elements"
                )));
            }
            if lists.is_valid(row) && size == 1 {
                places.push(number(elements.start));
            } else if lists.is_valid(row) && size > 1 {
                let pairs = || (0..size).flat_map(|a| (0..size).map(move |b| (a, b)));
                let take = |at: UInt32Array| compute::take(lists.values(), &at, None);
                let left = take(pairs().map(|(a, _)| Some(number(elements.start + a))).collect())?;
                let right = take(pairs().map(|(_, b)| Some(number(elements.start + b))).collect())?;
                let rows = UInt32Array::from(vec![number(row); size * size]);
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
                places.extend(order.into_iter().map(|i| number(elements.start + i)));
            }
            out.end(places.len(), lists.is_valid(row))?;
        }
        out.finish(compute::take(lists.values(), &UInt32Array::from(places), None)?, self.returns)
    }

    fn over_map(&self, own: &[ArrayRef], captured: &[ArrayRef], lambda: &Lambda) -> ArrayResult {
        let map = map(&own[0])?;
        let entries = Elements::new(map.value_offsets(), |row| map.is_valid(row));
        let keys = compute::take(map.keys(), &entries.at, None)?;
        let values = compute::take(map.values(), &entries.at, None)?;
        let results = lambda.compile()?.run(vec![Arc::clone(&keys), Arc::clone(&values)], captured, &entries.row)?;
        let mut out = Lists::new();
        if self.kind != Kind::MapFilter {
            let mut count = 0;
            for row in 0..map.len() {
                count += if map.is_valid(row) { range(map.value_offsets(), row).len() } else { 0 };
                out.end(count, map.is_valid(row))?;
            }
            let (keys, values) = if self.kind == Kind::TransformKeys { (&results, &values) } else { (&keys, &results) };
            return super::maps::made(self.settings, self.returns, out, keys, values);
        }
        let wanted = results.as_boolean();
        let mut places = Vec::new();
        let mut next = 0;
        for row in 0..map.len() {
            let first = next;
            next += if map.is_valid(row) { range(map.value_offsets(), row).len() } else { 0 };
            places.extend((first..next).filter(|i| wanted.is_valid(*i) && wanted.value(*i)).map(number));
            out.end(places.len(), map.is_valid(row))?;
        }
        let places = UInt32Array::from(places);
        super::maps::made(
            self.settings,
            self.returns,
            out,
            &compute::take(&keys, &places, None)?,
            &compute::take(&values, &places, None)?,
        )
    }

    /// Every key of either map with both values, the missing one null.
    fn map_zip_with(&self, own: &[ArrayRef], captured: &[ArrayRef], lambda: &Lambda) -> ArrayResult {
        let (a, b) = (map(&own[0])?, map(&own[1])?);
        let keys = super::lists::Keys::new(a.keys().data_type(), compute::SortOptions::default())?;
        let b_keys = conform(Arc::clone(b.keys()), a.keys().data_type())?;
        let (of_a, of_b) = (keys.of(a.keys())?, keys.of(&b_keys)?);
        let (mut picks, mut left, mut right, mut rows, mut out) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new(), Lists::new());
        for row in 0..a.len() {
            let valid = a.is_valid(row) && b.is_valid(row);
            if valid {
                let (x, y) = (range(a.value_offsets(), row), range(b.value_offsets(), row));
                for i in x.clone() {
                    picks.push((0, i));
                    left.push(Some(number(i)));
                    right.push(y.clone().find(|j| of_b.row(*j) == of_a.row(i)).map(number));
                }
                for j in y.filter(|j| !x.clone().any(|i| of_a.row(i) == of_b.row(*j))) {
                    picks.push((1, j));
                    left.push(None);
                    right.push(Some(number(j)));
                }
                rows.resize(picks.len(), number(row));
            }
            out.end(picks.len(), valid)?;
        }
        let keys = if picks.is_empty() {
            new_null_array(a.keys().data_type(), 0)
        } else {
            compute::interleave(&[a.keys().as_ref(), b_keys.as_ref()], &picks)?
        };
        let variables = vec![
            Arc::clone(&keys),
            compute::take(a.values(), &UInt32Array::from(left), None)?,
            compute::take(b.values(), &UInt32Array::from(right), None)?,
        ];
        let results = lambda.compile()?.run(variables, captured, &rows.into())?;
        super::maps::made(self.settings, self.returns, out, &keys, &results)
    }
}

/// Stable, and safe with a comparison that contradicts itself.
fn insertion_sort(order: &mut [usize], in_order: impl Fn(usize, usize) -> bool) {
    for i in 1..order.len() {
        let mut at = i;
        while at > 0 && !in_order(order[at - 1], order[at]) {
            order.swap(at - 1, at);
            at -= 1;
        }
    }
}
