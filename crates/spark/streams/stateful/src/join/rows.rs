//! The stored rows of one side of a join, in two tables with Spark's names.
//!
//! `keyToNumValues` has the number of rows of each key. `keyWithIndexToValue` has each row under its key and an index
//! below that number, with a flag that says whether it has matched. When rows are evicted, the last rows of the key move
//! into the gaps. So adding or evicting a row costs the same however many rows its key has. If the event time is
//! part of the key, its rows are evicted together, and no gaps arise.

use std::sync::Arc;

use andiron_state::{Chunk, Encoded, Grouped, NEVER, Row, Table, TableSpec};
use andiron_values::SparkError;
use arrow::array::{ArrayRef, AsArray as _, BooleanArray, Int64Array, UInt32Array};
use arrow::compute::take_arrays;
use arrow::datatypes::{DataType, Fields, Int64Type};
use datafusion::common::HashMap;

use crate::operator::stored_values;

/// The most memory for the addresses of evicted rows.
const EVICTED_BYTES_MAX: usize = 16 << 20;

const TABLE_NAMES: [[&str; 2]; 2] =
    [["left-keyToNumValues", "left-keyWithIndexToValue"], ["right-keyToNumValues", "right-keyWithIndexToValue"]];

pub(super) fn specs(side: usize, keys: &[DataType], mut columns: Vec<DataType>) -> [TableSpec; 2] {
    let [counts, rows] = TABLE_NAMES[side];
    columns.push(DataType::Boolean);
    [
        TableSpec { name: counts, keys: keys.to_vec(), values: vec![DataType::Int64] },
        TableSpec { name: rows, keys: [keys, &[DataType::Int64]].concat(), values: columns },
    ]
}

/// The names of the columns of [`specs`].
pub(super) fn column_names(key_count: usize, columns: &Fields) -> [Vec<String>; 2] {
    let keys = || (0..key_count).map(|index| format!("field{index}"));
    let columns = columns.iter().map(|field| field.name().clone());
    [
        keys().chain(["value".to_owned()]).collect(),
        keys().chain(["index".to_owned()]).chain(columns).chain(["matched".to_owned()]).collect(),
    ]
}

/// The keys of a batch of rows.
pub(super) struct Keys {
    columns: Vec<ArrayRef>,
    /// The positions of the rows, grouped by key.
    rows: Vec<u32>,
    /// The key of each group, in the order for lookups.
    distinct: Grouped,
    /// Where each group starts among them, and where the last one ends.
    starts: Vec<usize>,
}

impl Keys {
    fn group_count(&self) -> usize {
        self.starts.len() - 1
    }

    pub(super) fn rows(&self, group: usize) -> &[u32] {
        &self.rows[self.starts[group]..self.starts[group + 1]]
    }
}

/// Where a row is stored: the number of its group in some [`Keys`], and its index among the rows of that key.
pub(super) type Slot = (usize, i64);

/// Rows that were read from the state.
pub(super) struct Stored {
    pub(super) columns: Vec<ArrayRef>,
    pub(super) has_matched: BooleanArray,
}

impl Stored {
    fn new(mut columns: Vec<ArrayRef>) -> Result<Self, SparkError> {
        let has_matched = columns.pop().and_then(|flags| flags.as_boolean_opt().cloned()).ok_or_else(missing)?;
        Ok(Self { columns, has_matched })
    }
}

pub(super) struct Rows<'a> {
    counts: &'a mut Table,
    rows: &'a mut Table,
    /// Whether all rows of a key have the same expiry.
    expires_by_key: bool,
    /// The addresses of evicted rows whose gaps are still open.
    evicted: Vec<Vec<u8>>,
    evicted_bytes: usize,
}

impl<'a> Rows<'a> {
    /// Both sides, from the tables of their [`specs`].
    pub(super) fn of_sides(
        tables: &'a mut [Table],
        [left_by_key, right_by_key]: [bool; 2],
    ) -> Result<[Self; 2], SparkError> {
        let [left_counts, left_rows, right_counts, right_rows] = tables else {
            return Err(SparkError::internal("a join has four state tables"));
        };
        Ok([Self::new(left_counts, left_rows, left_by_key), Self::new(right_counts, right_rows, right_by_key)])
    }

    fn new(counts: &'a mut Table, rows: &'a mut Table, expires_by_key: bool) -> Self {
        Self { counts, rows, expires_by_key, evicted: Vec::new(), evicted_bytes: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Encodes and groups the keys of a batch. The result is valid for both sides.
    pub(super) fn keys(&self, columns: Vec<ArrayRef>, rows: usize) -> Result<Keys, SparkError> {
        let encoded = self.counts.key_codec().encode(&columns, rows)?;
        let (mut numbers, mut distinct) = (HashMap::with_capacity(rows), Grouped::default());
        // The size of each group, then its end, and after the rows are placed its start.
        let mut starts: Vec<usize> = Vec::new();
        let groups = Vec::from_iter((0..rows).map(|row| {
            let group = *numbers.entry(encoded.row(row)).or_insert_with(|| {
                distinct.push(starts.len(), Row::of_key(encoded.row(row)));
                starts.push(0);
                starts.len() - 1
            });
            starts[group] += 1;
            group
        }));
        drop(numbers);

        (1..starts.len()).for_each(|group| starts[group] += starts[group - 1]);
        let mut positions = vec![0; rows];
        for (row, group) in groups.into_iter().enumerate().rev() {
            starts[group] -= 1;
            positions[starts[group]] = row as u32;
        }
        starts.push(rows);
        Ok(Keys { columns, rows: positions, distinct, starts })
    }

    /// The number of stored rows for each group.
    pub(super) fn counts(&self, keys: &Keys) -> Result<Vec<i64>, SparkError> {
        let (groups, mut decoded) =
            stored_values(self.counts, keys.distinct.rows().map(|(group, row)| (group, row.key)))?;

        let mut counts = vec![0; keys.group_count()];
        for (group, count) in groups.into_iter().zip(pop_numbers(&mut decoded)?.values()) {
            counts[group] = *count;
        }
        Ok(counts)
    }

    /// Stores the number of rows of each group that has a new one.
    fn set_counts(&mut self, keys: &Keys, counts: &[Option<i64>]) -> Result<(), SparkError> {
        let changed = || keys.distinct.rows().filter_map(|(group, row)| Some((row.key, counts[group]?)));
        let column = Int64Array::from(Vec::from_iter(changed().map(|(_, count)| count)));
        let values = self.counts.value_codec().encode(&[Arc::new(column.clone())], column.len())?;
        changed().enumerate().try_for_each(|(position, (key, count))| match count {
            0 => self.counts.remove(key).map(drop),
            _ => self.counts.put(key, values.row(position), NEVER),
        })
    }

    /// The keys of slots in the table of rows.
    pub(super) fn addresses(&self, keys: &Keys, slots: &[Slot]) -> Result<Encoded, SparkError> {
        let firsts = UInt32Array::from_iter_values(slots.iter().map(|(group, _)| keys.rows(*group)[0]));
        let mut columns = take_arrays(&keys.columns, &firsts, None)?;
        columns.push(Arc::new(Int64Array::from_iter_values(slots.iter().map(|(_, index)| *index))));
        self.rows.key_codec().encode(&columns, slots.len())
    }

    pub(super) fn read(&self, addresses: &Encoded, count: usize) -> Result<Stored, SparkError> {
        let (found, columns) = stored_values(self.rows, (0..count).map(|row| (row, addresses.row(row))))?;
        if found.len() < count { Err(missing()) } else { Stored::new(columns) }
    }

    pub(super) fn decoded<'v>(&self, values: impl IntoIterator<Item = &'v [u8]>) -> Result<Stored, SparkError> {
        Stored::new(self.rows.value_codec().decode(values)?)
    }

    /// Encodes the rows at some positions of a batch, with their flags.
    fn encoded(
        &self,
        columns: &[ArrayRef],
        rows: &[u32],
        has_matched: impl Fn(u32) -> bool,
    ) -> Result<Encoded, SparkError> {
        let mut columns = take_arrays(columns, &UInt32Array::from(rows.to_vec()), None)?;
        columns.push(Arc::new(BooleanArray::from(rows.iter().map(|row| has_matched(*row)).collect::<Vec<_>>())));
        self.rows.value_codec().encode(&columns, rows.len())
    }

    /// Sets the flag of the rows at some positions of those that were read from `addresses`.
    pub(super) fn mark_matched(
        &mut self,
        addresses: &Encoded,
        stored: &Stored,
        rows: &[u32],
    ) -> Result<(), SparkError> {
        let values = self.encoded(&stored.columns, rows, |_| true)?;
        for (position, row) in rows.iter().enumerate() {
            let address = addresses.row(*row as usize);
            let expiry = self.rows.get(address)?.ok_or_else(missing)?.expiry;
            self.rows.put(address, values.row(position), expiry)?;
        }
        Ok(())
    }

    /// Stores the rows of a batch that have an expiry, and returns their number.
    pub(super) fn add(
        &mut self,
        keys: &Keys,
        columns: &[ArrayRef],
        has_matched: &[bool],
        expiries: &[Option<i64>],
    ) -> Result<usize, SparkError> {
        let (mut rows, mut slots, mut counts) = (Vec::new(), Vec::new(), Vec::new());
        for (group, before) in self.counts(keys)?.into_iter().enumerate() {
            let mut count = before;
            for row in keys.rows(group).iter().filter(|row| expiries[**row as usize].is_some()) {
                rows.push(*row);
                slots.push((group, count));
                count += 1;
            }
            counts.push((count > before).then_some(count));
        }

        let addresses = self.addresses(keys, &slots)?;
        let values = self.encoded(columns, &rows, |row| has_matched[row as usize])?;
        let added = rows.iter().enumerate().map(|(position, row)| {
            let expiry = expiries[*row as usize].unwrap_or(NEVER);
            Row { key: addresses.row(position), value: values.row(position), expiry }
        });
        Grouped::from_iter(added).rows().try_for_each(|(_, row)| self.rows.put(row.key, row.value, row.expiry))?;
        self.set_counts(keys, &counts)?;
        Ok(rows.len())
    }

    /// Removes and returns some of the rows whose expiry is at most `up_to`; none if no such row is left. The rest
    /// can be read again only after that. Unless they are read, they come without values.
    pub(super) fn evict(&mut self, up_to: i64, are_read: bool) -> Result<Option<Chunk>, SparkError> {
        let removed = if are_read { self.rows.take_expired(up_to) } else { self.rows.take_expired_keys(up_to) }?;
        if self.expires_by_key {
            removed.iter().try_for_each(|removed| self.remove_counts(removed))?;
            return Ok(removed);
        }

        for row in removed.iter().flat_map(Chunk::rows) {
            self.evicted.push(row.key.to_vec());
            self.evicted_bytes += row.key.len() + size_of::<Vec<u8>>();
        }
        // A row that is moved into a gap early may be evicted next.
        if removed.is_none() || self.evicted_bytes > EVICTED_BYTES_MAX {
            self.close_gaps()?;
        }
        Ok(removed)
    }

    /// Removes the count of each key whose row with the index 0 is among these. An address is the key followed by the
    /// index, and no key is a prefix of another.
    fn remove_counts(&mut self, removed: &Chunk) -> Result<(), SparkError> {
        let zero = self.counts.value_codec().encode(&[Arc::new(Int64Array::from(vec![0]))], 1)?;
        let keys: Grouped =
            removed.rows().filter_map(|row| row.key.strip_suffix(zero.row(0)).map(Row::of_key)).collect();
        keys.rows().try_for_each(|(_, row)| self.counts.remove(row.key).map(drop))
    }

    fn close_gaps(&mut self) -> Result<(), SparkError> {
        let (evicted, _) = (std::mem::take(&mut self.evicted), std::mem::take(&mut self.evicted_bytes));
        if evicted.is_empty() {
            return Ok(());
        }
        let mut columns = self.rows.key_codec().decode(&evicted)?;
        let indexes = pop_numbers(&mut columns)?;
        let keys = self.keys(columns, evicted.len())?;

        let (mut gaps, mut moving, mut counts) = (Vec::new(), Vec::new(), Vec::new());
        for (group, before) in self.counts(&keys)?.into_iter().enumerate() {
            let mut freed: Vec<i64> = keys.rows(group).iter().map(|row| indexes.value(*row as usize)).collect();
            freed.sort_unstable();
            let count = before - freed.len() as i64;
            gaps.extend(freed.iter().take_while(|index| **index < count).map(|index| (group, *index)));
            moving.extend(
                (count..before).filter(|index| freed.binary_search(index).is_err()).map(|index| (group, index)),
            );
            counts.push(Some(count));
        }
        if gaps.len() != moving.len() {
            return Err(missing());
        }

        let (from, to) = (self.addresses(&keys, &moving)?, self.addresses(&keys, &gaps)?);
        for position in 0..gaps.len() {
            let entry = self.rows.get(from.row(position))?.ok_or_else(missing)?;
            let (value, expiry) = (entry.value.into_owned(), entry.expiry);
            self.rows.remove(from.row(position))?;
            self.rows.put(to.row(position), &value, expiry)?;
        }
        self.set_counts(&keys, &counts)
    }
}

fn pop_numbers(columns: &mut Vec<ArrayRef>) -> Result<Int64Array, SparkError> {
    columns.pop().and_then(|column| column.as_primitive_opt::<Int64Type>().cloned()).ok_or_else(missing)
}

fn missing() -> SparkError {
    SparkError::internal("the state tables of a join do not agree")
}

#[cfg(test)]
mod tests {
    use datafusion::execution::context::SessionContext;

    use super::*;
    use crate::resources::table_resources;

    const KEYS: i64 = 5;

    fn numbers(values: impl IntoIterator<Item = i64>) -> Vec<ArrayRef> {
        vec![Arc::new(Int64Array::from_iter_values(values))]
    }

    /// The key and the time of all rows, found through their keys.
    fn all_rows(rows: &Rows<'_>) -> Vec<(i64, i64)> {
        let keys = rows.keys(numbers(0..KEYS), KEYS as usize).unwrap();
        let counts = rows.counts(&keys).unwrap().into_iter().enumerate();
        let slots: Vec<Slot> = counts.flat_map(|(group, count)| (0..count).map(move |index| (group, index))).collect();
        let mut stored = rows.read(&rows.addresses(&keys, &slots).unwrap(), slots.len()).unwrap();

        let times = pop_numbers(&mut stored.columns).unwrap();
        assert!(times.values().iter().map(|time| time % 2 == 0).eq(stored.has_matched.values()));
        let mut all: Vec<_> = slots.iter().zip(times.values()).map(|(slot, time)| (slot.0 as i64, *time)).collect();
        all.sort_unstable();
        all
    }

    fn evict_all(rows: &mut Rows<'_>, up_to: i64) -> usize {
        std::iter::from_fn(|| rows.evict(up_to, up_to % 2 == 0).unwrap()).map(|removed| removed.len()).sum()
    }

    /// Adds `count` rows in each of some batches, with the times that `time` gives to a batch, a row and its key.
    fn check_eviction(by_key: bool, batches: i64, count: i64, time: fn(i64, i64, i64) -> i64) {
        let specs = specs(0, &[DataType::Int64], vec![DataType::Int64]);
        let [mut counts, mut table] =
            specs.map(|spec| Table::new(&spec, table_resources(&SessionContext::new())).unwrap());
        let mut rows = Rows::new(&mut counts, &mut table, by_key);
        let mut expected = Vec::new();

        for batch in 1..=batches {
            let new = (0..count).map(|row| (row * batch % KEYS, time(batch, row, row * batch % KEYS)));
            let new: Vec<(i64, i64)> = new.collect();
            let keys = rows.keys(numbers(new.iter().map(|row| row.0)), new.len()).unwrap();
            let has_matched: Vec<bool> = new.iter().map(|row| row.1 % 2 == 0).collect();
            let expiries: Vec<_> = new.iter().map(|row| Some(row.1)).collect();
            rows.add(&keys, &numbers(new.iter().map(|row| row.1)), &has_matched, &expiries).unwrap();
            expected.extend(new);

            let before = expected.len();
            expected.retain(|(_, time)| *time > batch);
            expected.sort_unstable();
            assert_eq!(evict_all(&mut rows, batch), before - expected.len());
            assert!(all_rows(&rows) == expected);
        }

        evict_all(&mut rows, 100);
        assert!(counts.is_empty() && table.is_empty());
    }

    #[test]
    fn rows_remain_reachable_when_others_of_their_key_are_evicted() {
        check_eviction(false, 40, 30, |batch, row, _| batch + row * 7 % 11);
    }

    #[test]
    fn rows_remain_reachable_when_gaps_are_closed_before_the_eviction_ends() {
        let count = EVICTED_BYTES_MAX / size_of::<Vec<u8>>();
        check_eviction(false, 1, count as i64, |_, row, _| i64::from(row % 11 == 0) * 2);
    }

    #[test]
    fn a_count_goes_with_the_rows_of_its_key() {
        check_eviction(true, 40, 30, |_, _, key| key * 9);
    }
}
