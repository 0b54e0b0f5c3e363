//! A power loss between any two file operations of a query: after a restart the sink has every row once.
//!
//! Some seeds first run the query until it is killed or meets an I/O error, so that the recorded run finds files that
//! were never synced. `SEEDS=0..200` runs more seeds.

use andiron_values::seeded::{Random, seeds};
use futures::{TryFutureExt, TryStreamExt};

use super::*;
use crate::power_loss::{CrashPoint, Disk, Fault, Image, restore};

const RECORDS: [usize; 3] = [3, 2, 1];

struct Scenario {
    world: World,
    start: WriteStreamStart,
    settings: Vec<(&'static str, &'static str)>,
}

impl Scenario {
    fn new(format: &str, is_partitioned: bool, random: &mut Random) -> Self {
        let world = World::new();
        world.orders(RECORDS);
        let mut start = write(format, &world.path("a/b/out"), &world.path("c/d"), Trigger::AvailableNow);
        start.partitioning_columns = if is_partitioned { vec!["topic".into(), "partition".into()] } else { Vec::new() };

        let mut settings = Vec::new();
        if random.one_in(2) {
            settings.push(("spark.databricks.delta.properties.defaults.checkpointInterval", "1"));
        }
        if random.one_in(2) {
            settings.push(("spark.sql.streaming.minBatchesToRetain", "1"));
        }
        Self { world, start, settings }
    }

    async fn run(&self, records_per_batch: &str) -> Result<(), SparkError> {
        self.settings.iter().for_each(|(key, value)| self.world.session().conf().insert(*key, *value));
        let options = [("startingOffsets", "earliest"), ("maxOffsetsPerTrigger", records_per_batch)];
        start_resolved_and_wait(&self.world, &self.start, &options).await
    }

    /// Partition and offset of the sink's rows.
    async fn rows(&self) -> Result<Vec<(i32, i64)>, SparkError> {
        let text = format!("SELECT `partition`, `offset` FROM {}.`{}`", self.start.format, self.world.path("a/b/out"));
        let query = crate::query(&text);
        let batches: Vec<_> = self.world.session().execute(&query).await?.batches.try_collect().await?;

        let mut rows = Vec::new();
        for batch in batches {
            let (partitions, offsets) =
                (batch.column(0).as_primitive::<Int32Type>(), batch.column(1).as_primitive::<Int64Type>());
            rows.extend(partitions.values().iter().copied().zip(offsets.values().iter().copied()));
        }
        rows.sort_unstable();
        Ok(rows)
    }

    /// Runs the query, first with the fault if there is one, and returns the crash points of the run that succeeds.
    async fn record(&self, fault: Option<(Fault, usize)>, records_per_batch: &str) -> Vec<CrashPoint> {
        let disk = Disk::record(self.world.folder.path());
        if fault.is_some() {
            disk.set_fault(fault);
            let _ = self.run(records_per_batch).await;
            disk.set_fault(None);
            disk.take_points();
        }
        self.run(records_per_batch).await.unwrap();
        disk.take_points()
    }

    /// Restarts the query on each different image, and returns their number.
    async fn check(&self, images: Vec<(&CrashPoint, Image)>, context: &str) -> usize {
        // A batch whose offsets were lost is then planned with other offsets.
        self.world.orders([1, 1, 1]);
        let expected = Ok(all(RECORDS.map(|count| count as i64 + 1)));

        let mut seen = BTreeSet::new();
        for (point, image) in images.iter().filter(|(_, image)| seen.insert(image)) {
            restore(self.world.folder.path(), image);
            let rows = self.run("100").and_then(|()| self.rows()).await;
            let files: Vec<_> =
                image.iter().filter_map(|(path, content)| Some((path, content.as_ref()?.len()))).collect();
            assert_eq!(rows, expected, "{context}: a power loss before {} left {files:#?}", point.operation);
        }
        seen.len()
    }
}

#[tokio::test]
async fn a_power_loss_leaves_every_row_once() {
    for format in ["delta", "parquet"] {
        let mut restarts = 0;
        for seed in seeds(3) {
            let mut random = Random(seed);
            let scenario = Scenario::new(format, seed % 2 == 1, &mut random);
            let fault = (seed >= 2).then(|| ([Fault::Kill, Fault::Error][random.below(2)], random.below(45)));
            let points = scenario.record(fault, "4").await;

            let mut images = Vec::new();
            for point in &points {
                let (nothing, names) = (point.image(&mut |_| false), point.image(&mut |is_name| is_name));
                images.extend([nothing, names, point.image(&mut |_| random.one_in(2))].map(|image| (point, image)));
            }
            restarts += scenario.check(images, &format!("{format}, seed {seed}, {fault:?}")).await;
        }
        println!("{format}: {restarts} restarts");
    }
}

#[tokio::test]
async fn a_run_syncs_the_renames_of_a_killed_run() {
    for format in ["delta", "parquet"] {
        let scenario = || Scenario::new(format, false, &mut Random(0));
        let operations = scenario().record(None, "100").await;
        for (index, rename) in operations.iter().enumerate().filter(|(_, point)| point.operation.contains("the rename"))
        {
            let scenario = scenario();
            let points = scenario.record(Some((Fault::Kill, index + 1)), "100").await;
            let images = points.iter().map(|point| (point, point.image(&mut |_| false))).collect();
            scenario.check(images, &format!("{format}, killed after {}", rename.operation)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn of_several_runs_one_writes_each_file_of_the_checkpoint() {
    let folder = tempfile::tempdir().unwrap();
    let store = andiron_connector_api::checkpoint::CheckpointStore::new(folder.path().join("c").into());
    let runs = || std::iter::repeat_n(&store, 8);

    let ids = futures::future::try_join_all(runs().map(|store| store.metadata())).await.unwrap();
    assert!(ids.iter().all(|metadata| metadata.id == ids[0].id));

    let offsets = andiron_streaming::checkpoint::OffsetSeq { metadata: None, sources: Vec::new() };
    let commit = andiron_streaming::checkpoint::CommitMetadata::default();
    let offsets = futures::future::join_all(runs().map(|store| store.write_offsets(0, &offsets, None))).await;
    let commits = futures::future::join_all(runs().map(|store| store.write_commit(0, &commit))).await;
    for (log, results) in [("offsets", offsets), ("commits", commits)] {
        let refused = results.iter().filter_map(|result| result.as_ref().err()?.class());
        assert_eq!(refused.collect::<Vec<_>>(), ["CONCURRENT_STREAM_LOG_UPDATE"; 7], "{log}");
        assert_eq!(std::fs::read_dir(store.root().local().unwrap().join(log)).unwrap().count(), 1, "{log}");
    }
}
