//! A stateful query that crashes writes the same batches as one that does not.

use super::*;
use crate::power_loss::{Disk, Fault, restore};

const RECORDS_PER_BATCH: usize = 5;

/// Three batches of events.
fn world(seed: u64, disorder: usize) -> World {
    let (world, mut random) = (World::with_topics(), Random(seed));
    for topic in TOPICS {
        world.kafka.append(topic, 0, events(&mut random, 3 * RECORDS_PER_BATCH, disorder));
    }
    world
}

/// Events of which some are late, and no batches without data: a restart may skip one of those, which changes the
/// numbers of the later batches and which rows are late.
fn world_with_fixed_batches(seed: u64) -> World {
    let world = world(seed, 4 * DELAY_SECONDS);
    world.session().conf().insert("spark.sql.streaming.noDataMicroBatches.enabled", "false");
    world
}

/// Crashes a query after no action, the next one after one action, and so on. Returns the restarted queries, and last
/// one that ran to its end.
async fn crashed_at_each_step(world: &World, shape: Shape) -> Vec<Stream<'_>> {
    let mut streams = Vec::new();
    for steps in 0.. {
        streams.push(Stream::new(world, &steps.to_string()));
        if !streams[steps].run_steps(shape, RECORDS_PER_BATCH, steps).await.unwrap() {
            break;
        }
        streams[steps].run(shape, RECORDS_PER_BATCH).await.unwrap();
    }
    assert!(streams.len() > 12, "only {} actions", streams.len());
    streams
}

#[tokio::test]
async fn a_crash_after_any_action_changes_no_batch() {
    for seed in seeds(1) {
        for shape in [shape("update", WINDOWS), shape("append", OUTER_JOIN)] {
            let world = world_with_fixed_batches(seed);
            let streams = crashed_at_each_step(&world, shape).await;

            let expected = streams.last().unwrap().batches();
            for (steps, stream) in streams.iter().enumerate() {
                assert_eq!(stream.batches(), expected, "seed {seed}, crashed after {steps} actions: {}", shape.sql);
            }
        }
    }
}

#[tokio::test]
async fn a_crash_around_a_batch_without_data_changes_no_result() {
    for seed in seeds(1) {
        let (world, shape) = (world(seed, DELAY_SECONDS - 1), shape("append", SESSIONS));
        let streams = crashed_at_each_step(&world, shape).await;
        let expected = world.batch_result(shape).await;

        world.append_last_events();
        for (steps, stream) in streams.iter().enumerate() {
            stream.run(shape, RECORDS_PER_BATCH).await.unwrap();
            assert_eq!(stream.result(shape), expected, "seed {seed}, crashed after {steps} actions");
        }
    }
}

#[tokio::test]
async fn a_power_loss_changes_no_batch() {
    assert_power_loss_changes_no_batch(shape("update", WINDOWS)).await;
}

/// This state is too large for each file to copy all of it, so a version needs the files of earlier batches.
#[tokio::test]
async fn a_power_loss_leaves_a_whole_chain_of_state_files() {
    let sql = "SELECT id, struct(count(*), length(max(repeat(string(id), 30000)))) FROM l GROUP BY id";
    assert_power_loss_changes_no_batch(shape("update", sql)).await;
}

/// Restarts a query on what a power loss before each sync or rename can leave.
async fn assert_power_loss_changes_no_batch(shape: Shape) {
    for seed in seeds(2) {
        let (world, mut random) = (world_with_fixed_batches(seed), Random(seed));
        if seed % 2 == 0 {
            world.session().conf().insert("spark.sql.streaming.minBatchesToRetain", "1");
        }

        // A run that was killed leaves files that were never synced.
        let (disk, recorded) = (Disk::record(world.folder.path()), Stream::new(&world, "checkpoint"));
        if seed > 0 {
            disk.set_fault(Some(([Fault::Kill, Fault::Error][random.below(2)], random.below(40))));
            let _ = recorded.run(shape, RECORDS_PER_BATCH).await;
            disk.set_fault(None);
            disk.take_points();
        }
        recorded.run(shape, RECORDS_PER_BATCH).await.unwrap();
        let points = disk.take_points();
        drop(disk);

        // The same events again show the state that the last batch has left.
        for topic in TOPICS {
            let again = events(&mut Random(seed), 3 * RECORDS_PER_BATCH, 4 * DELAY_SECONDS);
            world.kafka.append(topic, 0, again.into_iter().skip(2 * RECORDS_PER_BATCH));
        }
        recorded.run(shape, RECORDS_PER_BATCH).await.unwrap();

        let mut seen = BTreeSet::new();
        for point in &points {
            let (nothing, names) = (point.image(&mut |_| false), point.image(&mut |is_name| is_name));
            for image in [nothing, names, point.image(&mut |_| random.one_in(2))] {
                if !seen.insert(image.clone()) {
                    continue;
                }
                restore(world.folder.path(), &image);
                let context = format!("seed {seed}: a power loss before {} left {:#?}", point.operation, image.keys());
                let restarted = Stream::new(&world, "checkpoint");
                restarted.run(shape, RECORDS_PER_BATCH).await.expect(&context);

                let is_committed = |batch: &i64| image.contains_key(Path::new(&format!("checkpoint/commits/{batch}")));
                let mut expected = recorded.batches();
                let first = expected.keys().copied().rfind(is_committed).map_or(0, |batch| batch + 1);
                assert_eq!(restarted.batches(), expected.split_off(&first), "{context}");
            }
        }
        assert!(seed > 0 || seen.len() > 12, "only {} images", seen.len());
    }
}
