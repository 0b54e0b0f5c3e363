//! Finds the rows of the build side that meet the inequalities of a join.
//!
//! The rows of each key are sorted by one value, so that the conditions on it leave a run of them. A tree of maxima finds
//! the rows within a run that meet a condition on a second value.

use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;

use andiron_values::keys::ordered_integers;
use arrow::array::{Array as _, ArrayRef, AsArray as _, RecordBatch, make_comparator};
use arrow::buffer::{NullBuffer, ScalarBuffer};
use arrow::compute::{SortOptions, sort_to_indices, take};
use arrow::datatypes::Decimal128Type;
use datafusion_common::{JoinSide, Result, internal_datafusion_err};

use super::definition::compared;
use super::inequalities::{Inequalities, Inequality};
use super::key_index::{NONE, nulls};
use super::table::{Groups, Run};

/// Maps values to numbers. Two of them compare as their numbers do, if one is from the build side.
enum Scale {
    Direct,
    /// The sorted values of the build side.
    Ranks(ArrayRef),
}

impl Scale {
    fn of(values: &ArrayRef) -> Result<Self> {
        let fits = |value: i128| value.unsigned_abs() < i64::MAX as u128;
        let is_direct = match values.as_primitive_opt::<Decimal128Type>() {
            Some(decimals) => decimals.iter().flatten().all(fits),
            None => ordered_integers(&values.slice(0, 0)).is_some(),
        };
        if is_direct {
            return Ok(Self::Direct);
        }
        Ok(Self::Ranks(take(values, &sort_to_indices(values, None, None)?, None)?))
    }

    /// The numbers of nulls are arbitrary.
    fn numbers(&self, values: &ArrayRef) -> Result<ScalarBuffer<i64>> {
        if let Self::Ranks(sorted) = self {
            let compare = make_comparator(sorted, values, SortOptions::default())?;
            let rank = |row| {
                let (mut start, mut end) = (0, sorted.len());
                while start < end {
                    let middle = start.midpoint(end);
                    (start, end) = if compare(middle, row).is_lt() { (middle + 1, end) } else { (start, middle) };
                }
                2 * start as i64 + i64::from(start < sorted.len() && compare(start, row).is_eq())
            };
            return Ok((0..values.len()).map(rank).collect());
        }

        if let Some(decimals) = values.as_primitive_opt::<Decimal128Type>() {
            let clamped = |value: &i128| (*value).clamp(i64::MIN.into(), i64::MAX.into()) as i64;
            return Ok(decimals.values().iter().map(clamped).collect());
        }
        ordered_integers(values)
            .ok_or_else(|| internal_datafusion_err!("the operands of an inequality have different types"))
    }
}

pub(super) struct RangeIndex {
    inequalities: Inequalities,
    /// One for the sorted value, and one for the second.
    scales: Vec<Scale>,
    /// The numbers of the sorted value, by position.
    sorted: Vec<i64>,
    /// The greatest second number of a group up to each position.
    running_maxima: Vec<i64>,
}

impl RangeIndex {
    /// Sorts the rows of each group, and drops those with a null. Also returns the tree of the second value. `None` if
    /// an operand fails, since the join may never evaluate it for that row.
    pub(super) fn new(
        inequalities: &Inequalities,
        rows: &RecordBatch,
        firsts: &mut [u32],
    ) -> Result<Option<(Self, Groups)>> {
        let used = inequalities.sorted[..1].iter().chain(&inequalities.second);
        let Some((values, valid)) = operands(used, JoinSide::Left, rows) else { return Ok(None) };
        valid.iter().for_each(|valid| (!valid.inner()).set_indices().for_each(|row| firsts[row] = NONE));
        let scales = values.iter().map(|own| Scale::of(&own.values)).collect::<Result<Vec<_>>>()?;

        let (mut groups, numbers) = (Groups::new(firsts), values[0].numbers(&scales[0])?);
        let mut entries: Vec<_> = groups.rows.iter().map(|row| (numbers[*row as usize], *row)).collect();
        groups.positions().for_each(|group| entries[group].sort_unstable());
        let sorted;
        (sorted, groups.rows) = entries.into_iter().unzip();

        let mut running_maxima = Vec::new();
        if let Some(second) = &inequalities.second {
            let numbers = values[1].numbers(&scales[1])?;
            running_maxima = groups.rows.iter().map(|row| ascending(second, numbers[*row as usize])).collect();
            groups.tree = Some(MaxTree::new(&running_maxima));
            for position in groups.positions().flat_map(|group| group.skip(1)) {
                running_maxima[position] = running_maxima[position].max(running_maxima[position - 1]);
            }
        }
        Ok(Some((Self { inequalities: inequalities.clone(), scales, sorted, running_maxima }, groups)))
    }

    /// Restricts runs that are whole groups. Returns whether their rows then meet all conditions of the join.
    pub(super) fn narrow(&self, runs: &mut Vec<Run>, probe: &RecordBatch) -> Result<bool> {
        let Inequalities { sorted, second, are_all } = &self.inequalities;
        let Some((values, valid)) = operands(sorted.iter().chain(second), JoinSide::Right, probe) else {
            runs.iter_mut().for_each(|run| run.floor = i64::MIN);
            return Ok(false);
        };
        valid.iter().for_each(|valid| runs.retain(|run| valid.is_valid(run.row as usize)));

        for (inequality, values) in sorted.iter().zip(&values) {
            let numbers = values.numbers(&self.scales[0])?;
            // Whether equal values come before the boundary.
            let after_equal = inequality.is_less != inequality.is_strict;
            for run in runs.iter_mut() {
                let own = &self.sorted[run.positions()];
                let limit = numbers[run.row as usize].checked_add(after_equal.into());
                let boundary = run.start + limit.map_or(own.len(), |limit| count_below(own, limit)) as u32;
                *if inequality.is_less { &mut run.end } else { &mut run.start } = boundary;
            }
        }
        if let Some(second) = second {
            let numbers = values[sorted.len()].numbers(&self.scales[1])?;
            for run in runs.iter_mut() {
                match ascending(second, numbers[run.row as usize]).checked_add(second.is_strict.into()) {
                    Some(floor) => {
                        run.floor = floor;
                        run.start += count_below_from_end(&self.running_maxima[run.positions()], floor) as u32;
                    }
                    None => run.start = run.end,
                }
            }
        }
        Ok(*are_all)
    }
}

/// An evaluated operand.
struct Values {
    values: ArrayRef,
    /// If the inequality has an exemption: the exempt rows of this side, and the number that meets it with any other.
    exempt: Option<(Option<ArrayRef>, i64)>,
}

impl Values {
    fn numbers(&self, scale: &Scale) -> Result<ScalarBuffer<i64>> {
        let numbers = scale.numbers(&self.values)?;
        let Some((exempt, always)) = &self.exempt else { return Ok(numbers) };
        let exempt = exempt.as_ref().and_then(|exempt| exempt.as_boolean_opt());
        let number = |row| match exempt {
            Some(exempt) if exempt.is_valid(row) && exempt.value(row) => *always,
            _ if self.values.is_null(row) => !*always,
            _ => numbers[row],
        };
        Ok((0..numbers.len()).map(number).collect())
    }
}

/// The operands of one side, and the rows that no null keeps from matching. `None` if an operand fails.
fn operands<'e>(
    inequalities: impl Iterator<Item = &'e Inequality>,
    side: JoinSide,
    rows: &RecordBatch,
) -> Option<(Vec<Values>, Option<NullBuffer>)> {
    let evaluated = |inequality: &Inequality| {
        let operand = if side == JoinSide::Left { &inequality.build } else { &inequality.probe };
        let exempt = operand.exemption.as_ref().map(|exemption| compared(exemption, rows)).transpose().ok()?;
        let always = if inequality.is_less == (side == JoinSide::Left) { i64::MIN } else { i64::MAX };
        let exempt = inequality.has_exemption().then_some((exempt, always));
        Some(Values { values: compared(&operand.value, rows).ok()?, exempt })
    };
    let all = inequalities.map(evaluated).collect::<Option<Vec<_>>>()?;
    let valid = nulls(&Vec::from_iter(all.iter().filter(|own| own.exempt.is_none()).map(|own| own.values.clone())));
    Some((all, valid))
}

/// Reverses the order of the numbers if the inequality wants small ones.
fn ascending(inequality: &Inequality, number: i64) -> i64 {
    if inequality.is_less { !number } else { number }
}

fn count_below(sorted: &[i64], limit: i64) -> usize {
    sorted.partition_point(|number| *number < limit)
}

/// Like [`count_below`], but faster if all numbers except the last are below, as for intervals that do not overlap.
fn count_below_from_end(sorted: &[i64], limit: i64) -> usize {
    match sorted {
        [.., before, last] if *before < limit => sorted.len() - usize::from(*last >= limit),
        _ => count_below(sorted, limit),
    }
}

/// A binary tree with a number for each position. No node is less than the leaves below it, even while several
/// partitions remove leaves. The root is node 1.
pub(super) struct MaxTree(Vec<AtomicI64>);

impl MaxTree {
    pub(super) fn new(numbers: &[i64]) -> Self {
        let leaves = numbers.len().next_power_of_two();
        let mut nodes = vec![i64::MIN; 2 * leaves];
        nodes[leaves..leaves + numbers.len()].copy_from_slice(numbers);
        (1..leaves).rev().for_each(|node| nodes[node] = nodes[2 * node].max(nodes[2 * node + 1]));
        Self(nodes.into_iter().map(AtomicI64::new).collect())
    }

    /// The first position of a run whose number reaches its floor.
    #[inline]
    pub(super) fn first(&self, run: &Run) -> Option<u32> {
        let leaves = self.0.len() / 2;
        let (mut node, mut height) = (leaves + run.start as usize, 0);
        while node << height < leaves + run.end as usize {
            if self.0[node].load(Relaxed) < run.floor {
                let levels = node.trailing_ones();
                (node, height) = ((node + 1) >> levels, height + levels);
            } else if height > 0 {
                (node, height) = (2 * node, height - 1);
            } else {
                return Some((node - leaves) as u32);
            }
        }
        None
    }

    /// Lets later searches skip a position.
    pub(super) fn remove(&self, position: u32) {
        let (mut node, mut number) = (self.0.len() / 2 + position as usize, i64::MIN);
        while node > 1 && self.0[node].load(Relaxed) > number {
            self.0[node].store(number, Relaxed);
            (node, number) = (node / 2, number.max(self.0[node ^ 1].load(Relaxed)));
        }
    }
}
