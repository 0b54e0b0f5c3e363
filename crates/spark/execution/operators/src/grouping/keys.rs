//! Numbers the distinct keys of an aggregation in the order of their first rows.

use std::hash::BuildHasher as _;
use std::hint::black_box;

use andiron_values::limits::GROUP_CELLS_PER_KEY;
use arrow::array::{Array as _, ArrayRef, BinaryViewArray, ByteView};
use arrow::datatypes::FieldRef;
use datafusion_common::hash_utils::RandomState;
use datafusion_common::{Result, internal_err};

use super::index::{Dense, Hashed, hash_of, mixed};
use super::words::{KeyColumn, is_long};

/// The rows whose slots and keys are loaded into the cache together.
const CHUNK_ROWS: usize = 512;

/// Fewer groups than this stay in the cache.
const CACHED_GROUPS: usize = 8 << 10;

/// The number of a column and its values in a batch, of which some are long.
type LongValues = (usize, BinaryViewArray);

enum Index {
    Dense(Dense),
    /// With the number of groups at which an array is tried again.
    Hashed(Hashed, usize),
}

/// The keys of the groups.
struct Stored {
    columns: Vec<KeyColumn>,
    words: Vec<u64>,
    len: usize,
}

pub(crate) struct GroupKeys {
    stored: Stored,
    index: Index,
    /// The words of a key.
    width: usize,
    has_nulls: bool,
    /// The keys of the last batch.
    batch: Vec<u64>,
}

impl GroupKeys {
    pub(super) fn new(keys: &[FieldRef]) -> Self {
        let (columns, width) = KeyColumn::all(keys);
        let stored = Stored { columns, words: Vec::new(), len: 0 };
        Self { stored, index: Index::Dense(Dense::default()), width, has_nulls: false, batch: Vec::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.stored.len
    }

    /// The bytes that grow with the groups.
    pub(super) fn size(&self) -> usize {
        let index = match &self.index {
            Index::Dense(dense) => dense.size(),
            Index::Hashed(hashed, _) => hashed.size(),
        };
        let long_values: usize = self.stored.columns.iter().map(KeyColumn::size).sum();
        index + long_values + self.stored.words.capacity() * size_of::<u64>()
    }

    pub(super) fn into_columns(self) -> Result<Vec<ArrayRef>> {
        let Self { stored: Stored { columns, words, .. }, index, width, has_nulls, .. } = self;
        drop(index);
        let decoded = |(column, number): (KeyColumn, u32)| column.decode(&words, width, has_nulls.then(|| 1 << number));
        columns.into_iter().zip(0..).map(decoded).collect()
    }

    /// Sets `groups` to the group of each row, and adds the new keys.
    pub(super) fn intern(&mut self, columns: &[ArrayRef], groups: &mut Vec<usize>) -> Result<()> {
        if !self.stored.columns.iter().zip(columns).all(|(column, values)| column.accepts(values)) {
            return internal_err!("the keys of a batch do not have the types of the aggregation's keys");
        }
        groups.resize(columns[0].len(), 0);
        let long = self.encode(columns);
        match &mut self.index {
            Index::Dense(_) if !long.is_empty() => self.index = Index::Hashed(self.hashed(), usize::MAX),
            Index::Hashed(_, retry) if !long.is_empty() => *retry = usize::MAX,
            Index::Hashed(_, retry) if self.stored.len >= *retry => self.choose_index(groups.len()),
            _ => {}
        }

        // Constant widths remove the loops over words.
        while !match self.width {
            1 => self.look_up(1, &[], groups),
            2 => self.look_up(2, &long, groups),
            3 => self.look_up(3, &long, groups),
            4 => self.look_up(4, &long, groups),
            width => self.look_up(width, &long, groups),
        } {
            self.choose_index(groups.len());
        }
        Ok(())
    }

    fn encode(&mut self, columns: &[ArrayRef]) -> Vec<LongValues> {
        if !self.has_nulls && columns.iter().any(|column| column.null_count() > 0) {
            let keys = self.stored.words.chunks_exact(self.width);
            self.stored.words = keys.flat_map(|key| key.iter().copied().chain([0])).collect();
            (self.has_nulls, self.width) = (true, self.width + 1);
        }
        let (keys, width) = (&mut self.batch, self.width);
        if self.has_nulls {
            keys.clear();
        }
        keys.resize(columns[0].len() * width, 0);

        let mut long = Vec::new();
        for (number, (column, values)) in self.stored.columns.iter_mut().zip(columns).enumerate() {
            long.extend(column.encode(values, keys, width).map(|values| (number, values)));
            if let Some(nulls) = values.nulls().filter(|nulls| nulls.null_count() > 0) {
                column.encode_nulls(nulls, 1 << number, keys, width);
            }
        }
        long
    }

    /// Makes an index for the stored keys and those of the batch, none of which has a long value.
    fn choose_index(&mut self, rows: usize) {
        let (width, retry) = (self.width, 2 * self.stored.len + rows);
        let cells_max = GROUP_CELLS_PER_KEY * (self.stored.len + rows);
        let old = if let Index::Dense(dense) = &self.index { dense } else { &Dense::default() };

        match (old.widened([&self.batch, &self.stored.words], width, cells_max), &mut self.index) {
            (Some(mut dense), _) => {
                for (key, number) in self.stored.words.chunks_exact(width).zip(1..) {
                    dense.cell(key).into_iter().for_each(|cell| *cell = number);
                }
                self.index = Index::Dense(dense);
            }
            (None, Index::Hashed(_, next)) => *next = retry,
            (None, Index::Dense(_)) => self.index = Index::Hashed(self.hashed(), retry),
        }
    }

    /// A hash table of the stored keys, none of which has a long value.
    fn hashed(&self) -> Hashed {
        let mut hashed = Hashed::default();
        hashed.reserve(self.stored.len);
        self.stored.words.chunks_exact(self.width).zip(0..).for_each(|(key, group)| hashed.insert(hash_of(key), group));
        hashed
    }

    /// Finds the groups of the batch. Returns false if a key is outside the ranges of the array.
    #[inline(always)]
    fn look_up(&mut self, width: usize, long: &[LongValues], groups: &mut [usize]) -> bool {
        let (stored, batch) = (&mut self.stored, &self.batch);
        match &mut self.index {
            Index::Dense(dense) => {
                for (key, group) in batch.chunks_exact(width).zip(groups) {
                    let Some(cell) = dense.cell(key) else { return false };
                    if *cell == 0 {
                        stored.push(key);
                        *cell = stored.len as u32;
                    }
                    *group = *cell as usize - 1;
                }
            }
            Index::Hashed(hashed, _) => {
                let chunks = batch.chunks(CHUNK_ROWS * width).zip(groups.chunks_mut(CHUNK_ROWS));
                for ((keys, groups), first) in chunks.zip((0..).step_by(CHUNK_ROWS)) {
                    stored.look_up_chunk(hashed, width, keys, long, first, groups);
                }
            }
        }
        true
    }
}

#[inline(always)]
fn are_equal(left: &[u64], right: &[u64]) -> bool {
    left.iter().zip(right).fold(0, |bits, (left, right)| bits | (left ^ right)) == 0
}

impl Stored {
    /// Finds the groups of `keys`, which are those of the rows from `first` on.
    #[inline(always)]
    fn look_up_chunk(
        &mut self,
        hashed: &mut Hashed,
        width: usize,
        keys: &[u64],
        long: &[LongValues],
        first: usize,
        groups: &mut [usize],
    ) {
        let hashes = &mut [0; CHUNK_ROWS][..groups.len()];
        hashes.iter_mut().zip(keys.chunks_exact(width)).for_each(|(hash, key)| *hash = hash_of(key));
        self.hash_long_values(long, first, keys, hashes);
        hashed.reserve(self.len + groups.len());
        if self.len > CACHED_GROUPS {
            hashed.prefetch(hashes);
        }
        hashed.guess(hashes, groups);
        if self.len > CACHED_GROUPS {
            self.prefetch(width, long, groups);
        }

        // Most guesses are right, and a short loop without branches confirms them.
        let (mut unknown, mut count) = ([0u16; CHUNK_ROWS], 0);
        let words = if long.is_empty() { &self.words[..] } else { &[] };
        for (row, (key, group)) in keys.chunks_exact(width).zip(&*groups).enumerate() {
            let guessed = words.get(group * width..group * width + width);
            unknown[count % CHUNK_ROWS] = row as u16;
            count += usize::from(guessed.is_none_or(|guessed| !are_equal(guessed, key)));
        }

        for row in unknown[..count].iter().map(|row| usize::from(*row)) {
            let key = &keys[row * width..][..width];
            groups[row] = hashed.find_or_insert(
                hashes[row],
                self.len,
                #[inline(always)]
                |group| self.has_key(&self.words[group * width..][..width], key, long, first + row),
            );
            if groups[row] == self.len {
                self.push(key);
                self.store_long_values(width, long, first + row);
            }
        }
    }

    #[inline(always)]
    fn push(&mut self, key: &[u64]) {
        self.words.extend_from_slice(key);
        self.len += 1;
    }

    /// Completes the last key, which is that of this row.
    #[inline(always)]
    fn store_long_values(&mut self, width: usize, long: &[LongValues], row: usize) {
        for (number, values) in long {
            let column = &mut self.columns[*number];
            let word = self.words.len() - width + column.word;
            if is_long(self.words[word]) {
                self.words[word + 1] = column.store(values.value(row));
            }
        }
    }

    /// Adds the bytes of long values to the hashes of the rows from `first` on.
    fn hash_long_values(&self, long: &[LongValues], first: usize, keys: &[u64], hashes: &mut [u64]) {
        let state = RandomState::with_seed(1);
        for (number, values) in long {
            let (word, width) = (self.columns[*number].word, keys.len() / hashes.len());
            if self.len > CACHED_GROUPS {
                // The values may be anywhere in a large dictionary.
                let views = values.views()[first..][..hashes.len()].iter().map(|view| ByteView::from(*view));
                let buffers = values.data_buffers();
                prefetch_bytes(
                    views.filter_map(|view| buffers.get(view.buffer_index as usize)?.get(view.offset as usize..)),
                );
            }
            for (row, (key, hash)) in keys.chunks_exact(width).zip(&mut *hashes).enumerate() {
                if is_long(key[word]) {
                    *hash = mixed(*hash, state.hash_one(values.value(first + row)));
                }
            }
        }
    }

    /// Whether the words of a stored key stand for the key of a row that may have long values.
    #[inline(always)]
    fn has_key(&self, words: &[u64], key: &[u64], long: &[LongValues], row: usize) -> bool {
        let mut from = 0;
        for (number, values) in long {
            let column = &self.columns[*number];
            if is_long(key[column.word]) {
                let place = column.word + 1;
                let has_bytes = || column.bytes_from(words[place]).is_some_and(|it| it.starts_with(values.value(row)));
                if !are_equal(&words[from..place], &key[from..place]) || !has_bytes() {
                    return false;
                }
                from = place + 1;
            }
        }
        are_equal(&words[from..], &key[from..])
    }

    /// Loads the keys of these groups into the cache.
    fn prefetch(&self, width: usize, long: &[LongValues], groups: &[usize]) {
        let ends = groups.iter().map(|group| self.words[group * width] ^ self.words[(group + 1) * width - 1]);
        black_box(ends.fold(0, |all, words| all ^ words));
        for column in long.iter().map(|(number, _)| &self.columns[*number]) {
            let place = |group: &usize| self.words[group * width + column.word + 1];
            prefetch_bytes(groups.iter().filter_map(|group| column.bytes_from(place(group))));
        }
    }
}

/// Loads the beginning of each value into the cache, as far as a comparison reads at once.
fn prefetch_bytes<'v>(values: impl Iterator<Item = &'v [u8]>) {
    let ends = values.map(|bytes| bytes.first().unwrap_or(&0) ^ bytes.get(31).unwrap_or(&0));
    black_box(ends.fold(0, |all, byte| all ^ byte));
}
