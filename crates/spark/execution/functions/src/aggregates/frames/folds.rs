//! Two ways to fold the values of frames that only move forwards.

use super::Frame;

/// The frames that are folded side by side, so that the processor does not wait for each result.
const LANES: usize = 8;

/// Folds with an associative operation, in three operations a row for frames of any size.
#[derive(Default)]
pub(super) struct Regrouped<T> {
    /// The folds of the last row before `middle`, of the last two, and so on.
    front: Vec<T>,
    middle: usize,
    /// The fold of the rows from `middle` to `end`.
    back: Option<T>,
    end: usize,
}

impl<T: Copy> Regrouped<T> {
    /// None for an empty frame.
    pub(super) fn fold(&mut self, frame: &Frame, value: impl Fn(usize) -> T, combine: impl Fn(T, T) -> T) -> Option<T> {
        if frame.start > self.middle {
            self.front.clear();
            for row in (frame.start..self.end).rev() {
                self.front.push(self.front.last().map_or(value(row), |later| combine(value(row), *later)));
            }
            self.end = self.end.max(frame.start);
            (self.middle, self.back) = (self.end, None);
        }
        for row in self.end..frame.end {
            self.back = Some(self.back.map_or(value(row), |earlier| combine(earlier, value(row))));
        }
        self.end = frame.end;

        let front = (self.middle - frame.start).checked_sub(1).map(|index| self.front[index]);
        match (front, self.back) {
            (Some(front), Some(back)) => Some(combine(front, back)),
            (front, back) => front.or(back),
        }
    }
}

/// Folds each frame from its first value to its last. A frame with the start of the one before it continues its state.
pub(super) struct InOrder<S> {
    empty: S,
    frame: Frame,
    state: S,
}

impl<S: Copy> InOrder<S> {
    pub(super) fn new(empty: S) -> Self {
        Self { empty, frame: 0..0, state: empty }
    }

    pub(super) fn fold<V: Copy>(&mut self, values: &[V], frames: &[Frame], add: impl Fn(S, V) -> S) -> Vec<S> {
        let mut results = Vec::with_capacity(frames.len());
        for runs in Vec::from_iter(frames.chunk_by(|a, b| a.start == b.start)).chunks(LANES) {
            let (mut states, mut shared) = ([self.empty; LANES], 0);
            if let Some(runs) = runs.first_chunk::<LANES>() {
                shared = runs.iter().map(|run| run[0].len()).min().unwrap_or(0);
                states = side_by_side(runs.map(|run| &values[run[0].start..]), shared, states, &add);
            }
            for (run, state) in runs.iter().zip(states) {
                if run[0].start != self.frame.start {
                    (self.frame, self.state) = (run[0].start..run[0].start + shared, state);
                }
                for frame in *run {
                    self.state = values[self.frame.end..frame.end].iter().copied().fold(self.state, &add);
                    self.frame.end = frame.end;
                    results.push(self.state);
                }
            }
        }
        results
    }
}

/// Adds the first values of each lane to its state.
fn side_by_side<S: Copy, V: Copy>(
    lanes: [&[V]; LANES],
    count: usize,
    mut states: [S; LANES],
    add: impl Fn(S, V) -> S,
) -> [S; LANES] {
    for index in 0..count {
        for (state, lane) in states.iter_mut().zip(&lanes) {
            *state = add(*state, lane[..count][index]);
        }
    }
    states
}

/// Whether no sum of these values is rounded: they are multiples of a power of two, and small enough.
pub(super) fn has_exact_sums(values: &[f64]) -> bool {
    let (mut unit, mut total) = (f64::MAX, 0.0);
    values.iter().map(|value| value.abs()).filter(|value| *value != 0.0).all(|value| {
        let bits = value.to_bits();
        let lowest_bit = if bits << 12 == 0 { value } else { value - f64::from_bits(bits & (bits - 1)) };
        (unit, total) = (unit.min(lowest_bit), total + value);
        total / unit < (1u64 << 52) as f64
    })
}
