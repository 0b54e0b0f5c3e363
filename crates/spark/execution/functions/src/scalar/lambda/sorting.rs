//! `array_sort` with a comparator. All rows are sorted in lockstep: each round evaluates the next comparison of every row.

use andiron_values::{Exception, SparkError};
use arrow::array::{Array, ArrayRef, ListArray, UInt32Array};
use arrow::compute;
use arrow::datatypes::{DataType, Int32Type};

use super::CompiledLambda;
use crate::scalar::table::{ArrayResult, ListOffsets, numbers, range, take_index};

/// The longest array decides the number of rounds, and a query cannot be cancelled within a batch.
const ELEMENTS_MAX: usize = 2_000;

/// The stable sort of one row, with the comparisons that Java makes for a short array: it finds the first run, and then
/// inserts each further element by binary search.
struct Sort<'a> {
    row: u32,
    order: &'a mut [u32],
    /// The number of elements in the run, or of those that are sorted.
    sorted: usize,
    run_descends: bool,
    /// After the run, the bounds of the search for the place of the next element.
    bounds: Option<(usize, usize)>,
}

impl Sort<'_> {
    /// The element with which the next one is compared.
    fn other(&self) -> usize {
        self.bounds.map_or(self.sorted - 1, |(low, high)| (low + high) / 2)
    }

    fn advance(&mut self, is_less: bool) {
        if let Some((low, high)) = self.bounds {
            let (low, high) = if is_less { (low, self.other()) } else { (self.other() + 1, high) };
            if low < high {
                self.bounds = Some((low, high));
                return;
            }
            self.order[low..=self.sorted].rotate_right(1);
            self.sorted += 1;
        } else {
            self.run_descends |= self.sorted == 1 && is_less;
            if is_less == self.run_descends {
                self.sorted += 1;
                if self.sorted < self.order.len() {
                    return;
                }
            }
            if self.run_descends {
                self.order[..self.sorted].reverse();
            }
        }
        self.bounds = Some((0, self.sorted));
    }
}

pub(super) fn sort(
    lists: &ListArray,
    captured: &[ArrayRef],
    comparator: &CompiledLambda,
    returns: &DataType,
) -> ArrayResult {
    let mut order: Vec<u32> = (0..take_index(lists.values().len())).collect();
    let (mut sorts, mut rest, mut out) = (Vec::new(), order.as_mut_slice(), ListOffsets::new());
    for row in 0..lists.len() {
        let elements = range(lists.value_offsets(), row);
        let order = rest.split_off_mut(..elements.len()).unwrap_or_default();
        if lists.is_valid(row) && order.len() > 1 {
            sorts.push(Sort { row: take_index(row), order, sorted: 1, run_descends: false, bounds: None });
        }
        out.end(elements.end, lists.is_valid(row))?;
    }
    if sorts.iter().any(|sort| sort.order.len() > ELEMENTS_MAX) {
        return Err(SparkError::unsupported(format!(
            "array_sort by a function over more than {ELEMENTS_MAX} elements"
        )));
    }

    while !sorts.is_empty() {
        let take = |indices: Vec<u32>| compute::take(lists.values(), &UInt32Array::from(indices), None);
        let next = take(sorts.iter().map(|sort| sort.order[sort.sorted]).collect())?;
        let other = take(sorts.iter().map(|sort| sort.order[sort.other()]).collect())?;
        let compared = comparator.run(vec![next, other], captured, &|| sorts.iter().map(|sort| sort.row).collect())?;
        let compared = numbers::<Int32Type>(&compared)?;
        if compared.null_count() > 0 {
            return Err(SparkError::new(
                Exception::Runtime,
                "COMPARATOR_RETURNS_NULL",
                "22004",
                "The comparator has returned a NULL for a comparison. It should return a positive integer for \"greater than\", 0 for \"equal\" and a negative integer for \"less than\".",
            ));
        }
        sorts.iter_mut().zip(compared.values()).for_each(|(sort, sign)| sort.advance(*sign < 0));
        sorts.retain(|sort| sort.sorted < sort.order.len());
    }
    out.finish(compute::take(lists.values(), &UInt32Array::from(order), None)?, returns)
}
