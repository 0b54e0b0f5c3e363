//! Versions that are kept, copied forward or emptied, in the driver and in shards.

use super::*;
use crate::{Shard, ShardStore, StoredVersion, rewind};

/// Puts one row. With a count the rows are in that many shards.
async fn add_row(store: &mut StateStore, checkpoint: &Location, count: usize, key: i64, model: &mut Rows) {
    let (key, value) = encode(&store.tables(0)[0], key % 7, &key.to_string());
    model.insert(key.clone(), (value.clone(), NEVER));
    let (origin, specs, mut files) = (store.origin(0).unwrap(), operator("").tables, Vec::new());
    for shard in (0..count).map(|index| Shard { index, count }) {
        let mut task = ShardStore::open(checkpoint, &origin, shard, &[vec![0]], &specs, &budget(0)).await.unwrap();
        if Shard::of_key(&key, count) == shard {
            task.tables()[0].put(&key, &value, NEVER).unwrap();
        }
        task.store.copied_bytes_min = 0;
        files.push(task.write().await.unwrap().1);
    }
    match count {
        0 => store.tables(0)[0].put(&key, &value, NEVER).map(drop).unwrap(),
        _ => store.set_shards(0, files).unwrap(),
    }
    store.commit().await.unwrap();
}

async fn stored_rows(checkpoint: &Location, version: i64) -> Rows {
    let stored = StoredVersion::find(checkpoint, version).await.unwrap().unwrap();
    rows_of(&stored.load(0, 0, budget(usize::MAX)).await.unwrap())
}

#[tokio::test]
async fn a_kept_version_outlasts_its_retention_and_its_copy_needs_no_earlier_file() {
    for count in [0, 3] {
        let (checkpoint, operators, mut model) = (in_memory(), [operator("stateStoreSave")], Rows::new());
        let (mut store, mut kept) = (open_with(&checkpoint, &operators, 0, 1).await, Rows::new());
        for key in 0..60 {
            add_row(&mut store, &checkpoint, count, key, &mut model).await;
            if store.version == 20 {
                rewind::keep(&checkpoint, 20).await.unwrap();
                kept = model.clone();
            }
        }
        assert!(StoredVersion::find(&checkpoint, 21).await.is_err());
        let stored = StoredVersion::find(&checkpoint, 20).await.unwrap().unwrap();
        stored.check_files().await.unwrap();
        stored.copy_to(62, &budget(0)).await.unwrap();
        assert_eq!(stored_rows(&checkpoint, 62).await, kept);

        rewind::keep_only(&checkpoint, &[]).await.unwrap();
        let mut store = open_with(&checkpoint, &operators, 62, 1).await;
        assert_eq!(store.shard_count(0), count);
        add_row(&mut store, &checkpoint, count, 100, &mut kept).await;
        assert_eq!(names(&checkpoint).await[..2], ["62.0.state", "63.0.state"]);
        assert_eq!(stored_rows(&checkpoint, 63).await, kept);
    }
}

#[tokio::test]
async fn any_operators_or_none_start_from_an_emptied_version() {
    for count in [0, 2] {
        let checkpoint = in_memory();
        commit(&mut open(&checkpoint, 0).await, 0..5, "old").await;
        rewind::start_empty(&checkpoint, 3).await.unwrap();
        assert!(StoredVersion::find(&checkpoint, 3).await.unwrap().is_none());
        open_with(&checkpoint, &[], 3, 1).await;
        open_with(&checkpoint, &[], 9, 1).await;

        let (operators, mut model) = ([operator("dedupe")], Rows::new());
        add_row(&mut open_with(&checkpoint, &operators, 3, 1).await, &checkpoint, count, 1, &mut model).await;
        assert_eq!(stored_rows(&checkpoint, 4).await, model);
        assert!(StateStore::open(&checkpoint, &[], 4, 1, budget(0)).await.is_err());
        assert!(StateStore::open(&checkpoint, &operators, 5, 1, budget(0)).await.is_err());
    }
}
