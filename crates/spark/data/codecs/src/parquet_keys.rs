//! The loops over the dictionary keys and definition levels of Parquet pages. Both are stored in runs, which repeat a
//! value or pack groups of values into bits.

use arrow::buffer::{BooleanBuffer, Buffer};

/// The values of a packed group.
const GROUP: usize = 8;

/// Lets the last group be read in whole words, also if its writer has left out the unused bytes.
const PADDING: [u8; 40] = [0; 40];

#[derive(Debug, Clone, Copy)]
enum Run {
    Repeated { value: u32, count: usize },
    Packed { groups: usize },
}

/// Reads the start of a run. `position` is then at its groups, or at the next run.
#[inline(always)]
fn next_run(data: &[u8], position: &mut usize, width: usize) -> Option<Run> {
    let mut header = 0;
    for shift in [0, 7, 14, 21, 28] {
        let byte = *data.get(*position)?;
        *position += 1;
        header |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            break;
        }
    }

    let (count, rest) = (header >> 1, &data[*position..]);
    Some(match (header & 1, width) {
        (1, 0) => Run::Repeated { value: 0, count: count * GROUP },
        (1, _) if count * width <= rest.len() => Run::Packed { groups: count },
        (1, _) => Run::Packed { groups: rest.len().div_ceil(width) },
        _ => {
            let bytes = rest.get(..width.div_ceil(8))?;
            *position += bytes.len();
            Run::Repeated { value: bytes.iter().rev().fold(0, |value, byte| value << 8 | u32::from(*byte)), count }
        }
    })
}

#[derive(Debug)]
struct Runs {
    data: Buffer,
    position: usize,
    width: usize,
    run: Run,
    /// The rest of a group that was read in part.
    spare: Vec<u32>,
}

impl Runs {
    /// None if the values have over 32 bits.
    fn new(data: Buffer, width: u8) -> Option<Self> {
        let run = Run::Packed { groups: 0 };
        (width <= 32).then_some(Self { data, position: 0, width: width.into(), run, spare: Vec::new() })
    }

    /// Writes the next `count` values, and may overwrite a [`GROUP`] after them. None if the data ends before.
    fn read(&mut self, count: usize, out: &mut [u32]) -> Option<()> {
        let (data, width, mut position, mut run) = (self.data.as_slice(), self.width, self.position, self.run);
        let mut at = count.min(self.spare.len());
        out.iter_mut().zip(self.spare.drain(..at)).for_each(|(out, value)| *out = value);
        while at < count {
            if let Run::Repeated { count: 0, .. } | Run::Packed { groups: 0 } = run {
                run = next_run(data, &mut position, width)?;
            }
            match &mut run {
                Run::Repeated { value, count: left } => {
                    let taken = (count - at).min(*left);
                    out[at..at + taken.next_multiple_of(GROUP)].as_chunks_mut().0.fill([*value; GROUP]);
                    (at, *left) = (at + taken, *left - taken);
                }
                Run::Packed { groups } => {
                    let taken = (count - at).div_ceil(GROUP).min(*groups);
                    let (packed, values) = (data.get(position..)?, &mut out[at..at + taken * GROUP]);
                    if packed.len() < taken * width + 8 {
                        unpack(width, &[packed, &PADDING].concat(), values);
                    } else {
                        unpack(width, packed, values);
                    }
                    (at, position, *groups) = (at + values.len(), position + taken * width, *groups - taken);
                }
            }
        }
        self.spare.extend(&out[count..at]);
        (self.position, self.run) = (position, run);
        Some(())
    }
}

/// Has a loop with constant shifts for each usual width.
fn unpack(width: usize, data: &[u8], out: &mut [u32]) {
    macro_rules! by_width {
        ($($width:literal)*) => {
            match width {
                $($width => unpack_groups($width, data, out),)*
                _ => unpack_groups(width, data, out),
            }
        };
    }
    by_width!(1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18);
}

#[inline(always)]
fn unpack_groups(width: usize, data: &[u8], out: &mut [u32]) {
    for (group, values) in out.as_chunks_mut::<GROUP>().0.iter_mut().enumerate() {
        let bytes = &data[group * width..][..width + 8];
        for (index, value) in values.iter_mut().enumerate() {
            let bit = index * width;
            let word = bytes[bit / 8..].first_chunk().map_or(0, |word| u64::from_le_bytes(*word));
            *value = (word >> (bit % 8) & ((1 << width) - 1)) as u32;
        }
    }
}

/// A bit for each row that is null, and a byte to spare. Empty if none is.
fn null_bits(levels: &[u8], rows: usize) -> Option<Vec<u8>> {
    let (mut bits, mut row, mut position) = (Vec::new(), 0, 0);
    let mut add = |row: usize, nulls: u8| {
        if bits.is_empty() {
            bits.resize(rows / 8 + 2, 0);
        }
        let [low, high] = (u16::from(nulls) << (row % 8)).to_le_bytes();
        bits[row / 8] |= low;
        bits[row / 8 + 1] |= high;
    };
    while row < rows {
        match next_run(levels, &mut position, 1)? {
            Run::Repeated { value: 0, count } => {
                let end = rows.min(row + count);
                (row..end).step_by(GROUP).for_each(|row| add(row, u8::MAX >> GROUP.saturating_sub(end - row)));
                row = end;
            }
            Run::Repeated { count, .. } => row += count,
            Run::Packed { groups } => {
                for valid in &levels[position..position + groups.min((rows - row).div_ceil(GROUP))] {
                    add(row, !valid);
                    row += GROUP;
                }
                position += groups;
            }
        }
    }
    Some(bits)
}

/// For the null bits of a group, the place of each row among the group's keys, and then the number of these. A null has
/// the place after the group.
const PLACES: [[u8; GROUP + 1]; 256] = {
    let (mut places, mut bit) = ([[0; GROUP + 1]; 256], 0);
    while bit < 256 * GROUP {
        let (nulls, row) = (bit / GROUP, bit % GROUP);
        let is_null = nulls >> row & 1 == 1;
        places[nulls][row] = if is_null { GROUP as u8 } else { places[nulls][GROUP] };
        places[nulls][GROUP] += !is_null as u8;
        bit += 1;
    }
    places
};

/// The keys of a page of a column that is not nested. Null is the key after those of the dictionary.
#[derive(Debug)]
pub struct PageKeys {
    /// Of the rows that have not been read. None if the page has no null.
    nulls: Option<BooleanBuffer>,
    keys: Runs,
    null_key: u32,
    /// Holds keys before the nulls are inserted.
    dense: Vec<u32>,
}

impl PageKeys {
    /// A required column has no `levels`. `keys` starts with their width. None if the page is malformed.
    pub fn new(rows: usize, levels: Option<&[u8]>, keys: &Buffer, dictionary_values: u32) -> Option<Self> {
        let bits = levels.map_or(Some(Vec::new()), |levels| null_bits(levels, rows))?;
        let nulls = (!bits.is_empty()).then(|| BooleanBuffer::new(bits.into(), 0, rows));
        let keys = Runs::new(keys.slice(keys.len().min(1)), keys.first().copied().unwrap_or(0))?;
        Some(Self { nulls, keys, null_key: dictionary_values, dense: Vec::new() })
    }

    /// Appends the keys of the next rows, which the page must have, and returns whether one is null. None if the page is
    /// malformed.
    pub fn read(&mut self, rows: usize, out: &mut Vec<u32>) -> Option<bool> {
        let nulls = self.nulls.as_mut().map(|unread| {
            let rest = unread.slice(rows, unread.len() - rows);
            std::mem::replace(unread, rest).slice(0, rows)
        });
        let (start, count) = (out.len(), rows - nulls.as_ref().map_or(0, BooleanBuffer::count_set_bits));
        let nulls = nulls.filter(|_| count < rows);
        out.resize(start + rows + GROUP, 0);
        if nulls.is_some() && self.dense.len() < count + GROUP {
            self.dense.resize(rows + GROUP, 0);
        }

        let keys = if nulls.is_some() { &mut self.dense[..] } else { &mut out[start..] };
        self.keys.read(count, keys)?;
        if keys[..count].iter().fold(false, |is_unknown, key| is_unknown | (*key >= self.null_key)) {
            return None;
        }
        if let Some(nulls) = nulls {
            let (mut group, mut next) = ([self.null_key; 2 * GROUP], 0);
            for (keys, nulls) in
                out[start..].as_chunks_mut::<GROUP>().0.iter_mut().zip(&nulls.sliced()[..rows.div_ceil(8)])
            {
                let places = &PLACES[usize::from(*nulls)];
                group[..GROUP].copy_from_slice(&self.dense[next..next + GROUP]);
                *keys = std::array::from_fn(|row| group[usize::from(places[row]) % group.len()]);
                next += usize::from(places[GROUP]);
            }
        }
        out.truncate(start + rows);
        Some(count < rows)
    }
}

/// The rows whose key has its bit set in `passes`, of the `candidates` or of all.
pub fn passing_rows(keys: &[u32], passes: &[u8], candidates: Option<&[u32]>) -> Vec<u32> {
    let (mut rows, mut count) = (vec![0; candidates.unwrap_or(keys).len()], 0);
    let mut test = |row: u32, key: u32| {
        rows[count] = row;
        count += usize::from(passes[key as usize / 8] >> (key % 8) & 1);
    };
    match candidates {
        Some(candidates) => candidates.iter().for_each(|row| test(*row, keys[*row as usize])),
        None => keys.iter().enumerate().for_each(|(row, key)| test(row as u32, *key)),
    }
    rows.truncate(count);
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs of both kinds with pseudo-random values, and their encoding.
    fn encoded(width: u8, seed: &mut u64) -> (Vec<u32>, Vec<u8>) {
        let mut next = || {
            *seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            *seed >> 32
        };
        let (mut values, mut data, mask) = (Vec::new(), Vec::new(), (1u64 << width) - 1);
        for _ in 0..12 {
            let (count, is_packed) = (next() as usize % 90, next() % 2 == 0);
            let header = count << 1 | usize::from(is_packed);
            data.extend(if header < 128 { vec![header as u8] } else { vec![header as u8 | 0x80, 1] });
            if is_packed {
                let run = Vec::from_iter((0..count * GROUP).map(|_| (next() & mask) as u32));
                let bits = Vec::from_iter(run.iter().flat_map(|value| (0..width).map(move |bit| value >> bit & 1)));
                data.extend(bits.chunks(8).map(|bits| bits.iter().rev().fold(0, |byte, bit| byte << 1 | *bit as u8)));
                values.extend(run);
            } else {
                let value = (next() & mask) as u32;
                data.extend(&value.to_le_bytes()[..usize::from(width).div_ceil(8)]);
                values.extend(vec![value; count]);
            }
        }
        (values, data)
    }

    fn page(rows: usize, levels: Option<&[u8]>, width: u8, keys: &[u8], values: u32) -> Option<PageKeys> {
        PageKeys::new(rows, levels, &Buffer::from([&[width], keys].concat()), values)
    }

    #[test]
    fn keys_of_every_width_and_their_nulls_are_read_in_pieces_of_any_size() {
        let mut seed = 1;
        for (width, piece) in (0..=31).flat_map(|width| [3, 8, 61, 10_000].map(|piece| (width, piece))) {
            let ((keys, data), (levels, level_data)) = (encoded(width, &mut seed), encoded(1, &mut seed));
            let mut rest = keys.iter().copied();
            let with_nulls = levels.iter().map_while(|level| if *level == 0 { Some(u32::MAX) } else { rest.next() });

            for (expected, levels) in [(with_nulls.collect(), Some(&level_data[..])), (keys.clone(), None)] {
                let (mut page, mut read) = (page(expected.len(), levels, width, &data, u32::MAX).unwrap(), Vec::new());
                for piece in expected.chunks(piece) {
                    assert_eq!(page.read(piece.len(), &mut read), Some(piece.contains(&u32::MAX)));
                }
                assert_eq!(read, expected, "width {width} in pieces of {piece}");
            }
        }
    }

    #[test]
    fn a_page_that_ends_early_is_refused() {
        let mut seed = 2;
        for width in [1, 7, 17, 31] {
            let (keys, data) = encoded(width, &mut seed);
            for length in (0..data.len() - usize::from(width) - 8).step_by(31) {
                let mut cut = page(keys.len(), None, width, &data[..length], u32::MAX).unwrap();
                assert_eq!(cut.read(keys.len(), &mut Vec::new()), None);
                assert!(width > 1 || page(keys.len(), Some(&data[..length]), 0, &[], 1).is_none());
            }
        }
    }

    #[test]
    fn a_key_outside_the_dictionary_is_refused() {
        let read = |values| page(2, None, 2, &[4, 3], values).unwrap().read(2, &mut Vec::new());
        assert_eq!((read(4), read(3)), (Some(false), None));
    }
}
