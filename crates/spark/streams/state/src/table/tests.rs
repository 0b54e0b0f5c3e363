//! A table against a model, its memory, and its use of the disk.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;

use super::*;

/// Keys with their values and expiries.
pub(crate) type Rows = BTreeMap<Vec<u8>, (Vec<u8>, i64)>;

#[derive(Debug, Clone)]
pub(crate) struct Budget {
    memory: Memory,
    /// Receives the table's file.
    file: Arc<parking_lot::Mutex<Option<File>>>,
    file_bytes_max: u64,
}

impl Budget {
    pub(crate) fn of_rows(row_bytes: usize) -> Self {
        let memory = Memory { row_bytes, spill_index_bytes: usize::MAX };
        Self { memory, file: Arc::default(), file_bytes_max: u64::MAX }
    }

    fn table(&self) -> Table {
        Table::new(&TableSpec { name: "rows", keys: vec![], values: vec![] }, Box::new(self.clone())).unwrap()
    }

    fn file(&self) -> File {
        self.file.lock().as_ref().unwrap().try_clone().unwrap()
    }
}

impl Resources for Budget {
    fn reserve(&self, memory: Memory) -> Result<(), SparkError> {
        let fits =
            memory.row_bytes <= self.memory.row_bytes && memory.spill_index_bytes <= self.memory.spill_index_bytes;
        if fits { Ok(()) } else { Err(SparkError::internal("over the budget")) }
    }

    fn create_file(&self) -> io::Result<File> {
        self.file.lock().insert(tempfile::tempfile()?).try_clone()
    }

    fn check_free_space(&self, file: &File) -> io::Result<()> {
        if file.metadata()?.len() < self.file_bytes_max { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
    }
}

pub(crate) struct Random(pub u64);

impl Random {
    pub(crate) fn below(&mut self, bound: i64) -> i64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as i64 % bound
    }
}

fn add(rows: &mut Rows, row: Row<'_>) {
    assert_eq!(rows.insert(row.key.to_vec(), (row.value.to_vec(), row.expiry)), None);
}

pub(crate) fn rows_of(table: &Table) -> Rows {
    let mut rows = Rows::new();
    table.chunks().for_each(|chunk| chunk.unwrap().rows().for_each(|row| add(&mut rows, row)));
    rows
}

/// Makes a random change to the table and the model. One in `odds` is an eviction.
pub(crate) fn change(table: &mut Table, model: &mut Rows, row: (Vec<u8>, Vec<u8>), odds: i64, random: &mut Random) {
    let (key, value) = row;
    assert_eq!(table.get(&key).unwrap().map(|row| (row.value.to_vec(), row.expiry)), model.get(&key).cloned());

    if random.below(odds) == 0 {
        let up_to = random.below(30) - 10;
        assert_eq!(table.next_expiry().unwrap(), model.values().map(|(_, expiry)| *expiry).min().unwrap_or(NEVER));
        let expected: Rows = model.extract_if(.., |_, (_, expiry)| *expiry <= up_to).collect();
        let mut keys: Vec<_> = table.expired_keys(up_to).unwrap().rows().map(|row| row.key.to_vec()).collect();
        keys.sort();
        assert!(keys.iter().eq(expected.keys()));
        if random.below(2) == 0 {
            return assert_eq!(table.remove_expired(up_to).unwrap(), expected.len());
        }

        let mut expired = Rows::new();
        while let Some(chunk) = table.take_expired(up_to).unwrap() {
            chunk.rows().for_each(|row| add(&mut expired, row));
        }
        return assert_eq!(expired, expected);
    }

    let expiry = if random.below(3) == 0 { NEVER } else { random.below(60) - 10 };
    match random.below(4) {
        0 => assert_eq!(table.remove(&key).unwrap(), model.remove(&key).is_some()),
        1 => {
            assert_eq!(table.put_if_absent(&key, &value, expiry).unwrap(), !model.contains_key(&key));
            model.entry(key).or_insert((value, expiry));
        }
        _ => {
            table.put(&key, &value, expiry).unwrap();
            model.insert(key, (value, expiry));
        }
    }
}

/// Keys of the first few buckets, which so have several pages and runs.
fn crowded_keys(count: usize, buckets: usize) -> Vec<[u8; 8]> {
    (0..).map(u64::to_le_bytes).filter(|key| KeyHash::of(key).bucket() < buckets).take(count).collect()
}

/// Applies the table's changes to the rows of its last version, as a reader of the files would.
fn apply_changes(table: &Table, bucket: usize, version: &mut Rows) {
    let removed = table.visit_removed(bucket, |key| {
        version.remove(key);
        Ok(())
    });
    let put = table.visit_put(bucket, |row| {
        version.insert(row.key.to_vec(), (row.value.to_vec(), row.expiry));
        Ok(())
    });
    removed.and(put).unwrap();
}

#[test]
fn crowded_buckets_and_their_changes_agree_with_a_model_under_any_budget() {
    let keys = crowded_keys(500, 2);
    for row_bytes in [0, 2_000, 20_000, usize::MAX] {
        let (mut table, mut random) = (Budget::of_rows(row_bytes).table(), Random(row_bytes as u64));
        let (mut model, mut version) = (Rows::new(), Rows::new());

        for _ in 0..40 {
            for _ in 0..random.below(400) {
                let key = keys[random.below(500) as usize].to_vec();
                let length = if random.below(50) == 0 { 5_000 } else { random.below(4) as usize };
                change(&mut table, &mut model, (key, vec![random.below(2) as u8; length]), 300, &mut random);
                assert!(table.memory.row_bytes <= row_bytes);
            }

            (0..2).for_each(|bucket| apply_changes(&table, bucket, &mut version));
            table.forget_changes().unwrap();
            assert!(version == model && rows_of(&table) == model && table.len() == model.len(), "{row_bytes}");
        }
    }
}

#[test]
fn rows_expire_in_order_by_their_latest_expiry() {
    let mut table = Budget::of_rows(usize::MAX).table();
    for (key, expiry) in [(b"a", 5), (b"b", 3), (b"c", NEVER), (b"d", i64::MIN), (b"e", 1), (b"e", 6), (b"f", 2)] {
        table.put(key, b"", expiry).unwrap();
    }
    table.put(b"f", b"", NEVER).unwrap();
    let mut take = |up_to| Some(table.take_expired(up_to).unwrap()?.rows().map(|row| row.key[0]).collect::<Vec<_>>());

    assert_eq!(take(5).unwrap(), b"dba");
    assert_eq!(take(5), None);
    assert_eq!(take(NEVER).unwrap(), b"e");
    assert_eq!(table.len(), 2);
}

#[test]
fn grouping_keeps_the_order_of_each_key() {
    let keys = (0..3_000_u64).map(|number| (number % 700).to_le_bytes()).collect::<Vec<_>>();
    let grouped: Grouped = keys.iter().map(|key| Row::of_key(key)).collect();

    let mut expected: Vec<_> = keys.iter().map(|key| Row::of_key(key)).enumerate().collect();
    expected.sort_by_key(|(_, row)| KeyHash::of(row.key).bucket());
    assert!(grouped.rows().eq(expected));
}

#[test]
fn large_state_is_read_and_evicted_in_bounded_chunks() {
    let mut table = Budget::of_rows(1 << 20).table();
    (0..1000_i64).for_each(|key| table.put(&key.to_le_bytes(), &[0; 10_000], key).unwrap());

    let read: Vec<usize> = table.chunks().map(|chunk| chunk.unwrap().len()).collect();
    let taken: Vec<usize> = std::iter::from_fn(|| table.take_expired(1000).unwrap()).map(|chunk| chunk.len()).collect();
    assert_eq!((read.len(), read.iter().sum()), (3, 1000));
    assert_eq!(taken, read);
}

#[test]
fn only_the_last_put_of_a_key_is_a_change_and_only_if_it_differs() {
    for row_bytes in [0, usize::MAX] {
        let mut table = Budget::of_rows(row_bytes).table();
        [b"a", b"b"].iter().for_each(|key| table.put(*key, b"1", NEVER).unwrap());
        table.forget_changes().unwrap();
        for (key, value) in [(b"a", b"1"), (b"b", b"2"), (b"b", b"3")] {
            table.put(key, value, NEVER).unwrap();
        }

        let mut changes = Rows::new();
        (0..BUCKETS).for_each(|bucket| apply_changes(&table, bucket, &mut changes));
        assert_eq!(changes, Rows::from([(b"b".to_vec(), (b"3".to_vec(), NEVER))]));
    }
}

/// A table whose rows expire in the order of the keys.
fn filled(budget: &Budget, keys: &[[u8; 8]]) -> Result<Table, SparkError> {
    let mut table = budget.table();
    (0..).zip(keys).try_for_each(|(expiry, key)| table.put(key, b"123456", expiry))?;
    table.forget_changes()?;
    Ok(table)
}

#[test]
fn memory_and_disk_space_are_small_and_are_returned() {
    let keys = crowded_keys(4_000, 4);
    for (row_bytes, bytes_per_key) in [(usize::MAX, 55), (4_000, 7)] {
        let mut table = filled(&Budget::of_rows(row_bytes), &keys).unwrap();
        assert!(table.memory_bytes() < keys.len() * bytes_per_key, "{}", table.memory_bytes());

        for round in 0..5 {
            keys.iter().for_each(|key| table.put(key, &[round; 6], 0).unwrap());
            table.forget_changes().unwrap();
            assert!(table.spilled_bytes() < keys.len() as u64 * 24 * 3, "{}", table.spilled_bytes());
        }

        assert_eq!(table.remove_expired(0).unwrap(), keys.len());
        table.forget_changes().unwrap();
        assert_eq!((table.memory_bytes(), table.spilled_bytes()), (0, 0));
    }
}

#[test]
fn the_file_is_read_only_for_rows_that_are_in_it_and_a_failure_is_reported() {
    let (budget, keys) = (Budget::of_rows(4_000), crowded_keys(1_100, 4));
    let mut table = filled(&budget, &keys[..1_000]).unwrap();
    assert_eq!(table.remove_expired(99).unwrap(), 100);
    budget.file().set_len(0).unwrap();

    assert!(keys[1_000..].iter().all(|key| table.get(key).unwrap().is_none()));
    assert_eq!(table.remove_expired(99).unwrap(), 0);
    for error in [table.get(&keys[100]).unwrap_err(), table.remove_expired(100).unwrap_err()] {
        assert!(error.to_string().contains("cannot read the state that a streaming query spilled"), "{error}");
    }
}

#[test]
fn a_full_disk_or_an_index_beyond_the_budget_is_an_error() {
    let (budget, keys) = (Budget::of_rows(4_000), crowded_keys(1_000, 4));
    let error = filled(&Budget { file_bytes_max: 10_000, ..budget.clone() }, &keys).unwrap_err().to_string();
    assert!(error.contains("cannot spill the state") && error.contains("no storage space"), "{error}");

    let memory = Memory { spill_index_bytes: 2_000, ..budget.memory };
    assert!(filled(&Budget { memory, ..budget }, &keys).unwrap_err().to_string().contains("over the budget"));
}
