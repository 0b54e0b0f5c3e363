//! Aggregates of doubles with a state of fixed size. Values are added one by one with the online formulas of Welford
//! and Pébay, as in Spark, so that the results agree to the last digit.

use std::fmt::Debug;
use std::hash::{Hash, Hasher};
use std::hint::black_box;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Float64Array};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{DataType, Float64Type};
use datafusion_common::{Result, ScalarValue};
use datafusion_expr::{Accumulator, EmitTo, GroupsAccumulator};

use super::Aggregator;
use super::rows::{for_each_row, selected};

/// States of fewer bytes stay in the cache.
const CACHED_BYTES: usize = 1 << 20;

/// Updates and merges a state of `N` numbers, the first of which is the row count.
pub trait Fold<const N: usize>: Debug + Copy + Send + Sync + 'static {
    fn update(self, state: [f64; N], x: f64, y: f64) -> [f64; N];
    /// Neither state is empty.
    fn merge(self, left: [f64; N], right: [f64; N]) -> [f64; N];

    /// Adds rows in their order.
    fn update_all(self, state: [f64; N], x: &[f64], y: &[f64]) -> [f64; N] {
        x.iter().zip(y).fold(state, |state, (x, y)| self.update(state, *x, *y))
    }
}

/// The count and one value.
#[derive(Debug, Clone, Copy)]
pub enum Reduction {
    Sum,
    Product,
    Min,
    Max,
}

impl Fold<2> for Reduction {
    fn update(self, state: [f64; 2], x: f64, _: f64) -> [f64; 2] {
        if !matches!(self, Self::Sum) && state[0] == 0.0 { [1.0, x] } else { self.merge(state, [1.0, x]) }
    }

    fn merge(self, [n, a]: [f64; 2], [m, b]: [f64; 2]) -> [f64; 2] {
        let value = match self {
            Self::Sum => a + b,
            Self::Product => a * b,
            // NaN is greater than every number.
            Self::Min if b < a || a.is_nan() => b,
            Self::Max if b > a || b.is_nan() => b,
            Self::Min | Self::Max => a,
        };
        [n + m, value]
    }

    /// A loop for each kind has no branch, and no count that each value waits for.
    fn update_all(self, state: [f64; 2], x: &[f64], _: &[f64]) -> [f64; 2] {
        let Some((first, rest)) = x.split_first() else { return state };
        let [n, start] = self.update(state, *first, 0.0);
        let reduced = |kind: Self| move |all, x: &f64| kind.merge([0.0, all], [0.0, *x])[1];
        let value = match self {
            Self::Sum => rest.iter().fold(start, reduced(Self::Sum)),
            Self::Product => rest.iter().fold(start, reduced(Self::Product)),
            Self::Min => rest.iter().fold(start, reduced(Self::Min)),
            Self::Max => rest.iter().fold(start, reduced(Self::Max)),
        };
        [n + rest.len() as f64, value]
    }
}

/// The count, the mean, and the second to fourth central moments times the count.
#[derive(Debug, Clone, Copy)]
pub struct Moments;

impl Fold<5> for Moments {
    fn update(self, [n, mean, m2, m3, m4]: [f64; 5], x: f64, _: f64) -> [f64; 5] {
        let d = x - mean;
        let s = d / (n + 1.0);
        let m2 = m2 + d * (d - s);
        let m3 = m3 - 3.0 * s * m2 + d * (d * d - s * s);
        let m4 = m4 - 4.0 * s * m3 - 6.0 * (s * s) * m2 + d * (d * (d * d) - s * (s * s));
        [n + 1.0, mean + s, m2, m3, m4]
    }

    fn merge(self, [n, a, a2, a3, a4]: [f64; 5], [m, b, b2, b3, b4]: [f64; 5]) -> [f64; 5] {
        let d = b - a;
        let s = d / (n + m);
        let m3 = a3 + b3 + s * s * d * n * m * (n - m) + 3.0 * s * (n * b2 - m * a2);
        let m4 = a4
            + b4
            + s * s * s * d * n * m * (n * n - n * m + m * m)
            + 6.0 * s * s * (n * n * b2 + m * m * a2)
            + 4.0 * s * (n * b3 - m * a3);
        [n + m, a + s * m, a2 + b2 + d * s * n * m, m3, m4]
    }
}

/// The count, the two means, and the sums of products of the deviations: xy, xx and yy.
#[derive(Debug, Clone, Copy)]
pub struct CoMoments;

impl Fold<6> for CoMoments {
    fn update(self, [n, mx, my, xy, xx, yy]: [f64; 6], x: f64, y: f64) -> [f64; 6] {
        let (n, dx, dy) = (n + 1.0, x - mx, y - my);
        let (mx, my) = (mx + dx / n, my + dy / n);
        [n, mx, my, xy + dx * (y - my), xx + dx * (x - mx), yy + dy * (y - my)]
    }

    fn merge(self, [n, ax, ay, axy, axx, ayy]: [f64; 6], [m, bx, by, bxy, bxx, byy]: [f64; 6]) -> [f64; 6] {
        let (dx, dy) = (bx - ax, by - ay);
        let (sx, sy) = (dx / (n + m), dy / (n + m));
        let (xy, xx, yy) = (axy + bxy + dx * sy * n * m, axx + bxx + dx * sx * n * m, ayy + byy + dy * sy * n * m);
        [n + m, ax + sx * m, ay + sy * m, xy, xx, yy]
    }
}

/// The count, a sum that is multiplied by `y` before each `x` is added, and the product of those factors.
#[derive(Debug, Clone, Copy)]
pub struct DecayedSum;

impl Fold<3> for DecayedSum {
    fn update(self, state: [f64; 3], x: f64, y: f64) -> [f64; 3] {
        if state[0] == 0.0 { [1.0, x, y] } else { self.merge(state, [1.0, x, y]) }
    }

    fn merge(self, [n, a, a_decay]: [f64; 3], [m, b, b_decay]: [f64; 3]) -> [f64; 3] {
        [n + m, a * b_decay + b, a_decay * b_decay]
    }
}

/// A function of one or two doubles. Rows with a null are skipped, and the result for no rows is null.
#[derive(Debug, Clone)]
pub struct Statistic<F, const N: usize> {
    /// Identifies `fold` and `finish`.
    pub name: Arc<str>,
    pub fold: F,
    pub finish: fn([f64; N]) -> Option<f64>,
}

impl<F, const N: usize> PartialEq for Statistic<F, N> {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl<F, const N: usize> Eq for Statistic<F, N> {}

impl<F, const N: usize> Hash for Statistic<F, N> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl<F: Fold<N>, const N: usize> Aggregator for Statistic<F, N> {
    fn name(&self) -> &str {
        &self.name
    }

    fn returns(&self) -> DataType {
        DataType::Float64
    }

    fn state(&self) -> Vec<DataType> {
        vec![DataType::Float64; N]
    }

    fn accumulator(&self) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Groups { statistic: self.clone(), states: vec![[0.0; N]] }))
    }

    fn grouped(&self) -> Option<Box<dyn GroupsAccumulator>> {
        Some(Box::new(Groups { statistic: self.clone(), states: Vec::new() }))
    }
}

#[derive(Debug)]
struct Groups<F, const N: usize> {
    statistic: Statistic<F, N>,
    states: Vec<[f64; N]>,
}

impl<F: Fold<N>, const N: usize> Groups<F, N> {
    fn update(&mut self, values: &[ArrayRef], filter: Option<&BooleanArray>, group: impl Fn(usize) -> usize) {
        let [x, y] = [0, values.len() - 1].map(|index| values[index].as_primitive::<Float64Type>());
        for_each_row(selected(NullBuffer::union(x.nulls(), y.nulls()), filter).as_ref(), x.len(), |row| {
            let state = &mut self.states[group(row)];
            *state = self.statistic.fold.update(*state, x.value(row), y.value(row));
        });
    }

    fn merge(&mut self, states: &[ArrayRef], group: impl Fn(usize) -> usize) {
        let columns: [&Float64Array; N] = std::array::from_fn(|index| states[index].as_primitive());
        for row in (0..columns[0].len()).filter(|row| columns[0].value(*row) > 0.0) {
            let (state, other) = (&mut self.states[group(row)], columns.map(|column| column.value(row)));
            *state = if state[0] == 0.0 { other } else { self.statistic.fold.merge(*state, other) };
        }
    }

    /// Makes room for `total` groups, and loads the states of these into the cache. The loads of a short loop overlap,
    /// while those of the updates would wait for memory one by one.
    fn prepare(&mut self, groups: &[usize], total: usize) {
        self.states.resize(total, [0.0; N]);
        if size_of_val(&self.states[..]) > CACHED_BYTES {
            let ends =
                groups.iter().map(|group| self.states[*group][0].to_bits() ^ self.states[*group][N - 1].to_bits());
            black_box(ends.fold(0, |all, bits| all ^ bits));
        }
    }

    fn result(&self, state: [f64; N]) -> Option<f64> {
        let result = if state[0] == 0.0 { None } else { (self.statistic.finish)(state) };
        result.map(|value| if value.is_nan() { f64::NAN } else { value })
    }
}

fn columns<const N: usize>(states: &[[f64; N]]) -> Vec<ArrayRef> {
    (0..N).map(|index| Arc::new(Float64Array::from_iter_values(states.iter().map(|s| s[index]))) as ArrayRef).collect()
}

impl<F: Fold<N>, const N: usize> Accumulator for Groups<F, N> {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let [x, y] = [0, values.len() - 1].map(|index| values[index].as_primitive::<Float64Type>());
        let (fold, [xs, ys]) = (self.statistic.fold, [x.values(), y.values()]);
        let add = |state, (start, end)| fold.update_all(state, &xs[start..end], &ys[start..end]);
        self.states[0] = match NullBuffer::union(x.nulls(), y.nulls()) {
            Some(rows) => rows.valid_slices().fold(self.states[0], add),
            None => add(self.states[0], (0, xs.len())),
        };
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.merge(states, |_| 0);
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(self.states[0].map(ScalarValue::from).to_vec())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(ScalarValue::Float64(self.result(self.states[0])))
    }

    fn size(&self) -> usize {
        GroupsAccumulator::size(self)
    }
}

impl<F: Fold<N>, const N: usize> GroupsAccumulator for Groups<F, N> {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.prepare(groups, total);
        self.update(values, filter, |row| groups[row]);
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.prepare(groups, total);
        self.merge(states, |row| groups[row]);
        Ok(())
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let mut single = Self { statistic: self.statistic.clone(), states: vec![[0.0; N]; values[0].len()] };
        single.update(values, filter, |row| row);
        Ok(columns(&single.states))
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(columns(&emit.take_needed(&mut self.states)))
    }

    fn evaluate(&mut self, emit: EmitTo) -> Result<ArrayRef> {
        let states = emit.take_needed(&mut self.states);
        Ok(Arc::new(states.into_iter().map(|state| self.result(state)).collect::<Float64Array>()))
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.states.capacity() * size_of::<[f64; N]>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check<const N: usize>(fold: impl Fold<N>) {
        let rows = [(3.0, 1.0), (-2.5, 7.0), (10.0, 0.5), (4.0, 4.0), (0.25, -9.0)];
        let state = |rows: &[(f64, f64)]| rows.iter().fold([0.0; N], |state, (x, y)| fold.update(state, *x, *y));
        let (x, y): (Vec<_>, Vec<_>) = rows.into_iter().unzip();
        for index in 1..rows.len() {
            let first = fold.update_all([0.0; N], &x[..index], &y[..index]);
            assert_eq!(fold.update_all(first, &x[index..], &y[index..]), state(&rows), "{fold:?} in two parts");
            let merged = fold.merge(state(&rows[..index]), state(&rows[index..]));
            assert!(merged.iter().zip(state(&rows)).all(|(a, b)| (a - b).abs() < 1e-9), "{fold:?} split at {index}");
        }
    }

    #[test]
    fn merging_partitions_equals_aggregating_all_rows() {
        [Reduction::Sum, Reduction::Product, Reduction::Min, Reduction::Max].into_iter().for_each(check);
        check(Moments);
        check(CoMoments);
        check(DecayedSum);
    }
}
