//! State that moves between the driver and changing numbers of tasks.

use std::collections::HashMap;

use super::*;
use crate::{Origin, Shard, ShardFile, ShardStore, StoredVersion};

/// Only the first key decides the shard, as in a join.
fn sharded() -> OperatorSpec {
    let mut spec = operator("symmetricHashJoin");
    spec.tables[0].keys.push(DataType::Boolean);
    spec
}

fn shard_of(key: &[u8], count: usize) -> Shard {
    Shard::of_key(&key[..key.len() - 1], count)
}

async fn try_open(
    checkpoint: &Location,
    origin: &Origin,
    shard: Shard,
    row_bytes: usize,
) -> Result<ShardStore, String> {
    let opened = ShardStore::open(checkpoint, origin, shard, &[vec![0]], &sharded().tables, &budget(row_bytes)).await;
    let mut task = opened.map_err(|error| error.to_string())?;
    task.store.copied_bytes_min = 0;
    Ok(task)
}

/// Checks that the table has the model's rows of its shard, and changes both.
fn run_batch(table: &mut Table, shard: Shard, model: &mut Rows, random: &mut Random) {
    let mut own: Rows = model.extract_if(.., |key, _| shard_of(key, shard.count) == shard).collect();
    assert_eq!(rows_of(table), own);
    for _ in 0..[0, 3, 3, 10, 100][random.below(5) as usize] {
        let key = vec![2, 1 + random.below(100) as u8, 1 + random.below(2) as u8];
        if shard_of(&key, shard.count) == shard {
            change(table, &mut own, (key, vec![2, b'a' + random.below(9) as u8]), 30, random);
        }
    }
    model.append(&mut own);
}

struct Workers {
    checkpoint: Location,
    random: Random,
    /// By operator and shard.
    caches: HashMap<(usize, Shard), ShardStore>,
    /// Tasks that have yet to write their files.
    paused: Vec<((usize, Shard), ShardStore)>,
    cache_hits: usize,
}

impl Workers {
    fn new(checkpoint: &Location, seed: u64) -> Self {
        Self {
            checkpoint: checkpoint.clone(),
            random: Random(seed),
            caches: HashMap::new(),
            paused: Vec::new(),
            cache_hits: 0,
        }
    }

    async fn run_task(&mut self, origin: &Origin, shard: Shard, model: &mut Rows) -> ShardStore {
        let cached = self.caches.remove(&(origin.operator, shard)).filter(|task| task.is_at(origin));
        self.cache_hits += usize::from(cached.is_some());
        let row_bytes = [0, usize::MAX][self.random.below(2) as usize];
        let mut task = match cached {
            Some(task) => task,
            None => try_open(&self.checkpoint, origin, shard, row_bytes).await.unwrap(),
        };
        run_batch(&mut task.tables()[0], shard, model, &mut self.random);
        task
    }

    async fn finish(&mut self, id: (usize, Shard), task: ShardStore) -> ShardFile {
        let (task, file) = task.write().await.unwrap();
        self.caches.insert(id, task);
        file
    }

    /// Some tasks follow an attempt with other changes, which has finished, was cancelled, or wakes up later.
    async fn run(&mut self, store: &mut StateStore, operator: usize, count: usize, model: &mut Rows) {
        let (origin, mut files) = (store.origin(operator).unwrap(), Vec::new());
        for shard in (0..count).map(|index| Shard { index, count }) {
            let id = (operator, shard);
            if self.random.below(6) == 0 {
                let lost = self.run_task(&origin, shard, &mut model.clone()).await;
                match self.random.below(3) {
                    0 => _ = self.finish(id, lost).await,
                    1 => _ = self.caches.insert(id, lost),
                    _ => self.paused.push((id, lost)),
                }
            }
            let task = self.run_task(&origin, shard, model).await;
            files.push(self.finish(id, task).await);
        }
        if let Some((id, task)) = self.paused.pop_if(|_| self.random.below(5) == 0) {
            self.finish(id, task).await;
        }
        store.set_shards(operator, files).unwrap();
    }
}

async fn run_against_model(checkpoint: &Location, seed: u64) {
    let (mut random, mut workers) = (Random(seed), Workers::new(checkpoint, seed + 1000));
    let (operators, retained, resources) = ([sharded(), sharded()], 1 + random.below(4), budget(usize::MAX));
    let mut store = open_with(checkpoint, &operators, 0, retained).await;
    let (mut versions, mut counts, mut highest) = (vec![[Rows::new(), Rows::new()]], [0, 2], 0);
    for _ in 0..50 {
        let mut models = versions.last().unwrap().clone();
        for (operator, model) in models.iter_mut().enumerate() {
            if random.below(5) == 0 {
                counts[operator] = [0, 0, 1, 2, 3, 5][random.below(6) as usize];
            }
            if counts[operator] > 0 {
                workers.run(&mut store, operator, counts[operator], model).await;
            } else {
                store.gather(operator, &sharded().tables, &resources).await.unwrap();
                run_batch(&mut store.tables(operator)[0], Shard::WHOLE, model, &mut random);
            }
        }

        let is_killed = random.below(12) == 0;
        if !is_killed {
            store.commit().await.unwrap();
            let stored = StoredVersion::find(checkpoint, store.version).await.unwrap().unwrap();
            assert_eq!(rows_of(&stored.load(1, 0, &resources).await.unwrap()), models[1], "seed {seed}");
            versions.push(models);
            highest = highest.max(store.version);
        }
        if is_killed || random.below(6) == 0 {
            let version = (store.version - random.below(retained + 1)).max(highest - retained).max(0);
            versions.truncate(version as usize + 1);
            store = open_with(checkpoint, &operators, version, retained).await;
        }
    }
    assert!(workers.cache_hits > 0, "seed {seed}");

    for operator in 0..2 {
        store.gather(operator, &sharded().tables, &resources).await.unwrap();
    }
    while store.version <= highest + 2 * retained + 2 {
        store.commit().await.unwrap();
    }
    assert_eq!(contents(&store), versions.last().unwrap(), "seed {seed}");
    assert_eq!(files(checkpoint).list("shards").await.unwrap(), [""; 0], "seed {seed}");
}

#[tokio::test]
async fn shards_agree_with_a_model_and_leave_no_files_behind() {
    for seed in 0..6 {
        run_against_model(&in_memory(), seed).await;
    }
    let directory = tempfile::tempdir().unwrap();
    run_against_model(&Location::Local(directory.path().to_owned()), 100).await;
}

#[tokio::test]
async fn only_a_version_with_shards_has_format_2() {
    let checkpoint = in_memory();
    let mut store = open_with(&checkpoint, &[sharded()], 0, 100).await;
    store.commit().await.unwrap();
    Workers::new(&checkpoint, 0).run(&mut store, 0, 2, &mut Rows::new()).await;
    store.commit().await.unwrap();
    store.gather(0, &sharded().tables, &budget(0)).await.unwrap();
    store.commit().await.unwrap();

    for (name, format) in [("1.0.state", 1), ("2.0.state", 2), ("3.0.state", 1)] {
        assert_eq!(files(&checkpoint).get(name).await.unwrap().unwrap()[8], format);
    }
    assert_eq!(store.oldest_needed(), 3);
}

#[tokio::test]
async fn the_shards_of_a_second_driver_never_count() {
    let (checkpoint, mut runs) = (in_memory(), Vec::new());
    for value in [b"\x02a", b"\x02b"] {
        let mut store = open_with(&checkpoint, &[sharded()], 0, 100).await;
        let mut task = try_open(&checkpoint, &store.origin(0).unwrap(), Shard::WHOLE, 0).await.unwrap();
        task.tables()[0].put(b"\x01\x01", value, NEVER).unwrap();
        let (_, file) = task.write().await.unwrap();
        store.set_shards(0, vec![file]).unwrap();
        runs.push((store, format!("shards/0-0-of-1/1.{}.state", file.attempt)));
    }
    runs[0].0.commit().await.unwrap();
    assert_eq!(runs[1].0.commit().await.unwrap_err().class(), Some("CONCURRENT_STREAM_LOG_UPDATE"));

    let origin = open_with(&checkpoint, &[sharded()], 1, 100).await.origin(0).unwrap();
    let open = || try_open(&checkpoint, &origin, Shard::WHOLE, 0);
    assert_eq!(rows_of(&open().await.unwrap().tables()[0])[&vec![1, 1]].0, b"\x02a");

    overwrite(&checkpoint, &runs[0].1, &files(&checkpoint).get(&runs[1].1).await.unwrap().unwrap()).await;
    assert!(open().await.unwrap_err().contains("not the file that was committed"));
    files(&checkpoint).discard(&runs[0].1).await;
    assert!(open().await.unwrap_err().contains("CANNOT_READ_DELTA_FILE_NOT_EXISTS"));
}
