//! A metadata log or snapshot that is damaged.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use andiron_broker::config::BrokerConfig;
use andiron_broker::{Node, NodeStatus, RealDisk};
use andiron_protocol::batch::Batches;

use crate::brokers::Brokers;
use crate::node::{Fixture, START};

type Damage = fn(&mut Vec<u8>);

const DAMAGES: [(&str, Damage); 8] = [
    ("a bit of a record", |bytes| flip(bytes, 1, 64)),
    ("a bit of the last record", |bytes| *bytes.last_mut().unwrap() ^= 1),
    ("a bit of a length", |bytes| flip(bytes, 1, 9)),
    ("the last byte cut", |bytes| _ = bytes.pop()),
    ("whole batches cut", |bytes| bytes.truncate(start_of_batch(bytes, 1))),
    ("an empty file", Vec::clear),
    // No checksum covers these two, and they mean nothing in a snapshot.
    ("a bit of an offset", |bytes| flip(bytes, 1, 6)),
    ("a bit of an epoch", |bytes| flip(bytes, 1, 14)),
];

fn start_of_batch(bytes: &[u8], index: usize) -> usize {
    Batches::new(bytes).take(index).map(|batch| batch.unwrap().bytes.len()).sum()
}

fn flip(bytes: &mut [u8], batch: usize, at: usize) {
    bytes[start_of_batch(bytes, batch) + at] ^= 1;
}

fn files(log_dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = std::fs::read_dir(log_dir.join("__cluster_metadata-0")).unwrap().map(|entry| entry.unwrap().path());
    paths.filter_map(|path| Some((path.clone(), std::fs::read(path).ok()?))).collect()
}

/// Changes the last file with this extension, and returns its path.
fn damage(log_dir: &Path, extension: &str, change: Damage) -> PathBuf {
    let has_extension = |path: &Path| path.extension().is_some_and(|found| found == extension);
    let (path, mut bytes) = files(log_dir).into_iter().rfind(|(path, _)| has_extension(path)).unwrap();
    change(&mut bytes);
    std::fs::write(&path, bytes).unwrap();
    path
}

fn open_alone(log_dir: &Path) -> Result<Arc<Node>, String> {
    let overrides = vec![("log.dirs".to_owned(), log_dir.display().to_string())];
    let config = BrokerConfig::from_properties(None, overrides).unwrap();
    Node::open(config, Arc::new(RealDisk::new()), START).map_err(|error| error.to_string())
}

/// Stops a single node, and returns the folder that holds its `log`.
fn stop(fixture: Fixture, is_clean: bool) -> tempfile::TempDir {
    let Fixture { node, folder, now, .. } = fixture;
    node.drain();
    node.stop();
    if is_clean {
        node.close(now);
    }
    folder
}

#[track_caller]
fn assert_whole(brokers: &mut Brokers, what: &str) {
    brokers.run_for(200);
    for (id, node) in &brokers.nodes {
        assert_eq!(node.status(), NodeStatus::Ready, "{what}: node {id}");
        assert!(node.image().topic("orders").is_some(), "{what}: node {id}");
        assert!(!brokers.dir(*id).join("__cluster_metadata-0/corrupt").exists(), "{what}: node {id}");
    }
}

#[test]
fn a_broker_fetches_a_damaged_log_again() {
    let mut brokers = Brokers::new("");
    brokers.create("orders", &[1, 2, 3], &[]);
    for (what, change) in DAMAGES {
        brokers.kill(2);
        let path = damage(&brokers.dir(2), "log", change);
        brokers.start(2);

        assert_whole(&mut brokers, what);
        let original = std::fs::read(brokers.dir(0).join(path.strip_prefix(brokers.dir(2)).unwrap())).unwrap();
        assert!(original.starts_with(&std::fs::read(path).unwrap()), "{what}");
    }
}

#[test]
fn a_wrong_epoch_in_the_last_batch_is_not_taken_for_an_incomplete_write() {
    let mut brokers = Brokers::new("");
    brokers.create("orders", &[1, 2, 3], &[]);
    for bit in [0x80, 0x01] {
        // A power loss undoes the last update of this file.
        let synced_end = brokers.dir(2).join("__cluster_metadata-0/synced-end-checkpoint");
        let earlier = std::fs::read(&synced_end).unwrap();
        brokers.create(&format!("topic-{bit}"), &[1], &[]);
        brokers.kill(2);
        std::fs::write(synced_end, earlier).unwrap();

        let path = damage(&brokers.dir(2), "log", |_| {});
        let mut bytes = std::fs::read(&path).unwrap();
        let last = start_of_batch(&bytes, Batches::new(&bytes).count() - 1);
        bytes[last + 12] ^= bit;
        std::fs::write(&path, bytes).unwrap();
        brokers.start(2);

        assert_whole(&mut brokers, "an epoch");
        assert_eq!(brokers.nodes[&2].image().epoch(), brokers.nodes[&0].image().epoch());
    }
}

#[test]
fn a_broker_fetches_a_damaged_snapshot_again() {
    let mut brokers = Brokers::new("metadata.log.max.record.bytes.between.snapshots=1\n");
    brokers.create("orders", &[1, 2, 3], &[]);
    for (what, change) in &DAMAGES[..6] {
        brokers.kill(2);
        damage(&brokers.dir(2), "checkpoint", *change);
        damage(&brokers.dir(2), "log", Vec::clear);
        brokers.start(2);
        assert_whole(&mut brokers, what);
    }
}

#[test]
fn a_running_leader_replaces_a_damaged_log_or_snapshot_by_its_image() {
    for (what, change) in DAMAGES {
        let mut brokers = Brokers::new("");
        brokers.create("orders", &[1, 2, 3], &[]);
        for extension in ["log", "checkpoint"] {
            brokers.kill(2);
            std::fs::remove_dir_all(brokers.dir(2).join("__cluster_metadata-0")).unwrap();
            damage(&brokers.dir(0), extension, change);
            brokers.start(2);
            assert_whole(&mut brokers, what);
        }
    }
}

#[test]
fn a_running_leader_finds_a_lowered_offset_in_the_only_batch_of_a_fetch() {
    let mut brokers = Brokers::new("controller.quorum.fetch.max.bytes=1\n");
    brokers.run_for(200);
    brokers.kill(2);
    let path = damage(&brokers.dir(0), "log", |_| {});
    let position = std::fs::read(&path).unwrap().len();
    brokers.create("orders", &[1], &[]);

    let mut bytes = std::fs::read(&path).unwrap();
    bytes[position + 7] -= 1;
    std::fs::write(&path, bytes).unwrap();
    brokers.start(2);
    assert_whole(&mut brokers, "an offset");
}

#[test]
fn a_single_voter_that_lost_records_names_the_file_and_changes_nothing() {
    for (what, change) in DAMAGES {
        for is_clean in [false, true] {
            let fixture = Fixture::new();
            fixture.metadata(&["orders"]);
            let folder = stop(fixture, is_clean);
            let log_dir = folder.path().join("log");
            let intact = files(&log_dir);
            let path = damage(&log_dir, "log", change);
            let damaged = files(&log_dir);

            for _ in 0..2 {
                let error = open_alone(&log_dir).expect_err(what);
                assert!(error.starts_with(&format!("{}: corrupt", path.display())), "{what}: {error}");
                assert!(files(&log_dir) == damaged, "{what}");
            }

            std::fs::write(&path, &intact[&path]).unwrap();
            assert!(open_alone(&log_dir).unwrap().image().topic("orders").is_some(), "{what}");
        }
    }
}

#[test]
fn a_single_voter_starts_if_no_record_is_lost() {
    let incomplete_write: Damage = |bytes| bytes.extend_from_within(..70);
    for (extension, change) in [("log", incomplete_write), ("log", DAMAGES[0].1), ("checkpoint", Vec::clear)] {
        let fixture = Fixture::with(&[("metadata.log.max.snapshot.interval.ms", "1000")]);
        fixture.metadata(&["orders"]);
        fixture.node.run_maintenance(fixture.now + 2_000);
        fixture.metadata(&["later"]);
        let folder = stop(fixture, false);
        let log_dir = folder.path().join("log");

        damage(&log_dir, extension, change);
        let image = open_alone(&log_dir).unwrap().image();
        assert!(image.topic("orders").is_some() && image.topic("later").is_some());
    }
}

#[test]
fn the_first_voter_of_a_cluster_waits_for_the_others_if_all_its_records_are_lost() {
    let fixture = Fixture::new();
    fixture.metadata(&["orders"]);
    let folder = stop(fixture, true);
    let log_dir = folder.path().join("log");
    damage(&log_dir, "log", Vec::clear);

    let settings =
        [("log.dirs", log_dir.to_str().unwrap()), ("controller.quorum.bootstrap.servers", "127.0.0.1:1,127.0.0.1:2")];
    let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let config = BrokerConfig::from_properties(None, settings.into()).unwrap();
    let quorum = Node::open(config, Arc::new(RealDisk::new()), START).unwrap().quorum_status();
    assert_eq!((quorum.is_leader, quorum.log_end), (false, 0));
}

const STATE: &str = "__cluster_metadata-0/quorum-state";
const BOOTSTRAP: &str = "bootstrap.checkpoint";

#[test]
fn a_node_starts_with_a_corrupt_quorum_state_or_bootstrap_checkpoint() {
    let fixture = Fixture::new();
    fixture.metadata(&["orders"]);
    let mut epoch = fixture.node.image().epoch();
    let folder = stop(fixture, false);
    let mut brokers = Brokers::new("");
    brokers.create("orders", &[1, 2, 3], &[]);

    for (file, content) in [(STATE, ""), (STATE, "{\"leaderId\":1,\0"), (BOOTSTRAP, ""), (BOOTSTRAP, "damaged")] {
        let log_dir = folder.path().join("log");
        std::fs::write(log_dir.join(file), content).unwrap();
        let node = open_alone(&log_dir).unwrap();
        assert!(node.image().topic("orders").is_some() && node.image().epoch() > epoch, "{file}");
        epoch = node.image().epoch();
        node.drain();
        node.stop();
        assert!(std::fs::read_to_string(log_dir.join(STATE)).unwrap().contains(&format!("\"leaderEpoch\":{epoch}")));

        brokers.kill(2);
        std::fs::write(brokers.dir(2).join(file), content).unwrap();
        brokers.start(2);
        assert_whole(&mut brokers, file);
    }
}

#[test]
fn a_cluster_does_not_begin_from_a_corrupt_bootstrap_checkpoint() {
    let folder = stop(Fixture::new(), true);
    let log_dir = folder.path().join("log");
    let is_of_format = |path: &PathBuf| path.ends_with("00000000000000000000-0000000000.checkpoint");
    files(&log_dir).into_keys().filter(|path| !is_of_format(path)).for_each(|path| std::fs::remove_file(path).unwrap());
    std::fs::write(log_dir.join(BOOTSTRAP), "damaged").unwrap();
    let error = open_alone(&log_dir).unwrap_err();
    assert!(error.contains(BOOTSTRAP) && error.contains("format them again"), "{error}");
}
