//! HyperLogLog over hashes, for `approx_count_distinct`. A state has one byte for each register.
//!
//! The partial state of a small group lists its changes instead: a zero byte, and four bytes for each. Merged states,
//! which are those that a checkpoint stores, always have all registers.

use std::sync::Arc;

use andiron_function_def::table::range;
use andiron_values::{Exception, SparkError};
use arrow::array::{Array as _, ArrayRef, AsArray as _, BinaryViewBuilder, BooleanArray, Int64Array, UInt32Array};
use arrow::datatypes::{DataType, Int64Type, UInt32Type};
use datafusion_common::{Result, ScalarValue};
use datafusion_expr::{Accumulator, EmitTo, GroupsAccumulator};

use super::lists::Lists;
use super::rows::{for_each_row, selected, states_of_rows};

#[derive(Debug)]
pub(super) struct HyperLogLog {
    /// The number of leading bits of a hash that select a register.
    bits: u32,
    /// The registers of the leading groups.
    dense: Vec<u8>,
    /// The changes that have not been applied: the index of a register, and below it a byte with the rank.
    changes: Lists,
    group_count: usize,
    is_merged: bool,
}

#[inline]
fn apply(registers: &mut [u8], change: u32) {
    if let Some(register) = registers.get_mut(change as usize >> 8) {
        *register = (*register).max(change as u8);
    }
}

/// Uses linear counting up to 2.5 values per register, and the HyperLogLog estimate above that.
fn estimate(registers: &[u8]) -> i64 {
    let m = registers.len() as f64;
    let alpha = match registers.len() {
        16 => 0.673,
        32 => 0.697,
        64 => 0.709,
        _ => 0.7213 / (1.0 + 1.079 / m),
    };
    let empty_in = |part: &[u8]| u32::from(part.iter().map(|rank| u8::from(*rank == 0)).sum::<u8>());
    let empty = f64::from(registers.chunks(128).map(empty_in).sum::<u32>());
    // The empty registers alone give an upper bound, which spares small groups the sum.
    let mut raw = alpha * m * m / empty;
    if raw > 2.5 * m {
        raw = alpha * m * m / registers.iter().map(|rank| f64::from_bits((1023 - u64::from(*rank)) << 52)).sum::<f64>();
    }
    (if empty > 0.0 && raw <= 2.5 * m { m * (m / empty).ln() } else { raw }).round() as i64
}

impl HyperLogLog {
    pub fn new(bits: u32) -> Self {
        Self { bits, dense: Vec::new(), changes: Lists::new(DataType::UInt32, false), group_count: 0, is_merged: false }
    }

    /// The registers of a group, which then exist for all groups before it.
    fn registers(&mut self, group: usize) -> &mut [u8] {
        let (start, end) = (group << self.bits, (group + 1) << self.bits);
        self.dense.resize(self.dense.len().max(end), 0);
        &mut self.dense[start..end]
    }

    /// Changes wait until they take as much memory as the registers would.
    fn add(&mut self, changes: Vec<u32>, groups: &[usize], total: usize) -> Result<()> {
        self.group_count = total;
        if total << self.bits > self.dense.len() + self.changes.size() {
            return self.changes.add(&(Arc::new(UInt32Array::from(changes)) as ArrayRef), None, groups, total);
        }

        self.dense.resize(total << self.bits, 0);
        let earlier = self.changes.emit(EmitTo::All)?;
        for group in 0..earlier.len() {
            let (changes, registers) = (earlier.values().as_primitive::<UInt32Type>().values(), self.registers(group));
            changes[range(earlier.value_offsets(), group)].iter().for_each(|change| apply(registers, *change));
        }
        let (dense, bits) = (&mut self.dense, self.bits);
        changes.iter().zip(groups).for_each(|(change, group)| apply(&mut dense[group << bits..], *change));
        Ok(())
    }

    /// Visits each group with its registers, or with the list of its changes if it has only up to `changes_max`.
    fn emit(&mut self, emit: EmitTo, changes_max: Option<usize>, visit: &mut dyn FnMut(&[u8])) -> Result<()> {
        self.changes.grow_to(self.group_count);
        let (lists, width) = (self.changes.emit(emit)?, 1 << self.bits);
        let (changes, mut bytes) = (lists.values().as_primitive::<UInt32Type>().values(), Vec::new());
        let mut dense = self.dense.chunks(width);
        for group in 0..lists.len() {
            let changes = &changes[range(lists.value_offsets(), group)];
            bytes.clear();
            bytes.extend_from_slice(dense.next().unwrap_or_default());
            if bytes.is_empty() && Some(changes.len()) <= changes_max {
                bytes.push(0);
                changes.iter().for_each(|change| bytes.extend(change.to_le_bytes()));
            } else {
                bytes.resize(width, 0);
                changes.iter().for_each(|change| apply(&mut bytes, *change));
            }
            visit(&bytes);
        }
        self.dense = self.dense.split_off(self.dense.len().min(lists.len() * width));
        self.group_count -= lists.len();
        Ok(())
    }
}

impl GroupsAccumulator for HyperLogLog {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        let (hashes, bits) = (values[0].as_primitive::<Int64Type>(), self.bits);
        let (mut changes, mut targets) = (Vec::with_capacity(groups.len()), Vec::with_capacity(groups.len()));
        for_each_row(selected(hashes.nulls().cloned(), filter).as_ref(), groups.len(), |row| {
            changes.push(change_of(hashes.value(row), bits));
            targets.push(groups[row]);
        });
        self.add(changes, &targets, total)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        let (mut changes, mut targets) = (Vec::new(), Vec::new());
        for (state, &group) in states[0].as_binary_view().iter().zip(groups) {
            match state {
                Some(state) if state.len() == 1 << self.bits => {
                    self.registers(group).iter_mut().zip(state).for_each(|(own, other)| *own = (*own).max(*other));
                }
                Some([0, listed @ ..]) if listed.len() % 4 == 0 => {
                    changes.extend(listed.as_chunks().0.iter().map(|change| u32::from_le_bytes(*change)));
                    targets.resize(changes.len(), group);
                }
                Some(_) => {
                    let message = "The state of approx_count_distinct was stored with another relative standard \
                                   deviation. Restore it, or start the query with a new checkpoint.";
                    let class = "STATE_STORE_VALUE_SCHEMA_NOT_COMPATIBLE";
                    return Err(SparkError::new(Exception::Unsupported, class, "XXKST", message).into_datafusion());
                }
                None => {}
            }
        }
        self.is_merged = true;
        self.add(changes, &targets, total)
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        states_of_rows(&mut Self::new(self.bits), values, filter)
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>> {
        let mut states = BinaryViewBuilder::new();
        self.emit(emit, (!self.is_merged).then_some((1 << self.bits) / 4), &mut |state| states.append_value(state))?;
        Ok(vec![Arc::new(states.finish())])
    }

    fn evaluate(&mut self, emit: EmitTo) -> Result<ArrayRef> {
        let mut counts = Vec::new();
        self.emit(emit, None, &mut |registers| counts.push(estimate(registers)))?;
        Ok(Arc::new(Int64Array::from(counts)))
    }

    /// A merged accumulator counts all registers, since it needs them to spill.
    fn size(&self) -> usize {
        let emitted = if self.is_merged { self.group_count << self.bits } else { 0 };
        self.dense.capacity().max(emitted) + self.changes.size()
    }
}

#[inline]
fn change_of(hash: i64, bits: u32) -> u32 {
    let hash = hash as u64;
    ((hash >> (64 - bits)) as u32) << 8 | (((hash << bits) | (1 << (bits - 1))).leading_zeros() + 1)
}

impl Accumulator for HyperLogLog {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let (hashes, bits, registers) = (values[0].as_primitive::<Int64Type>(), self.bits, self.registers(0));
        for_each_row(hashes.nulls(), hashes.len(), |row| apply(registers, change_of(hashes.value(row), bits)));
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.registers(0);
        GroupsAccumulator::merge_batch(self, states, &vec![0; states[0].len()], 1)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![ScalarValue::BinaryView(Some(self.registers(0).to_vec()))])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(estimate(self.registers(0)).into())
    }

    fn size(&self) -> usize {
        GroupsAccumulator::size(self)
    }
}
