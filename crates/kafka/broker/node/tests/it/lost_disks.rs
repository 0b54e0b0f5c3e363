//! Directories that are empty, swapped, old or partly deleted when a node starts.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use andiron_broker::config::BrokerConfig;
use andiron_broker::{Node, NodeStatus, RealDisk};
use andiron_protocol::messages::update_features_request::FeatureUpdateKey;
use andiron_protocol::messages::{BrokerHeartbeatRequest, ElectLeadersRequest, UpdateFeaturesRequest};
use andiron_storage::disk::copy_dir;

use crate::brokers::Brokers;
use crate::node::{START, text};

const ALL: i16 = -1;
const TWO_DISKS: &str =
    "log.dirs=DIR/a,DIR/b\nmetadata.log.dir=DIR/metadata\nlog.flush.offset.checkpoint.interval.ms=500";

/// Changes the folder of broker 1, whose directory `a` has `orders-0`. `old` is an earlier copy of that.
type Mishap = fn(&Path);

const MISHAPS: [(&str, Mishap); 6] = [
    ("a new disk", |dir| fs::remove_dir_all(dir.join("a")).unwrap()),
    ("no partition folder", |dir| fs::remove_dir_all(dir.join("a/orders-0")).unwrap()),
    ("no segment", |dir| fs::remove_file(dir.join("a/orders-0/00000000000000000000.log")).unwrap()),
    ("no topic id", |dir| fs::remove_file(dir.join("a/orders-0/partition.metadata")).unwrap()),
    ("an old disk", |dir| replace(&dir.join("a"), &dir.join("old"))),
    ("an old partition folder", |dir| replace(&dir.join("a/orders-0"), &dir.join("old/orders-0"))),
];

fn replace(path: &Path, by: &Path) {
    fs::remove_dir_all(path).unwrap();
    fs::rename(by, path).unwrap();
}

fn leader(brokers: &Brokers) -> i32 {
    brokers.nodes[&0].image().partition("orders", 0).unwrap().leader
}

/// `orders` has five records, and its brokers have stopped in the order 3, 2, 1. Broker 1 has a copy with three records.
fn stopped_cluster(elr: bool, min_isr: &str, stop: fn(&mut Brokers, i32)) -> Brokers {
    let mut brokers = Brokers::new(TWO_DISKS);
    if !elr {
        let feature = text("eligible.leader.replicas.version");
        let update = FeatureUpdateKey::default().with_feature(feature).with_upgrade_type(2);
        assert_eq!(
            brokers.ask(1, 1, &UpdateFeaturesRequest::default().with_feature_updates(vec![update])).error_code,
            0
        );
    }
    brokers.create("orders", &[1, 2, 3], &[("min.insync.replicas", min_isr)]);
    assert_eq!(brokers.produce(1, ALL, 3), Ok(0));
    brokers.stop(1);
    for folder in ["", "orders-0"] {
        let [from, to] = ["a", "old"].map(|disk| brokers.dir(1).join(disk).join(folder));
        copy_dir(&RealDisk::new(), &from, &to).unwrap();
    }
    brokers.start(1);
    brokers.await_isr(&[1, 2, 3]);
    assert_eq!(brokers.produce(leader(&brokers), ALL, 2), Ok(3));
    brokers.run_for(600);
    [3, 2, 1].into_iter().for_each(|id| stop(&mut brokers, id));
    brokers
}

fn check_mishaps(elr: bool, min_isr: &str, stop: fn(&mut Brokers, i32)) {
    for (name, mishap) in MISHAPS {
        let mut brokers = stopped_cluster(elr, min_isr, stop);
        mishap(&brokers.dir(1));
        for _ in 0..2 {
            brokers.start(1);
            assert_eq!(leader(&brokers), -1, "{name}");
            stop(&mut brokers, 1);
        }

        (1..=3).for_each(|id| brokers.start(id));
        if !elr || min_isr == "1" {
            assert_eq!(leader(&brokers), -1, "{name}: no other replica is known to have all records");
            brokers.ask(2, 2, &ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None));
        }
        brokers.await_isr(&[1, 2, 3]);
        assert_eq!(brokers.nodes[&1].replica_status("orders", 0).unwrap().log_end, 5, "{name}");

        brokers.run_for(2_000);
        [3, 2].into_iter().for_each(|id| brokers.stop(id));
        assert_eq!(leader(&brokers), 1, "{name}");
    }
}

#[test]
fn the_last_leader_does_not_lead_with_fewer_records_after_a_clean_stop() {
    check_mishaps(true, "1", Brokers::stop);
}

#[test]
fn the_last_leader_does_not_lead_with_fewer_records_after_a_crash() {
    check_mishaps(true, "1", Brokers::kill);
}

#[test]
fn another_eligible_replica_leads_in_place_of_one_with_fewer_records() {
    check_mishaps(true, "2", Brokers::stop);
}

#[test]
fn without_eligible_replicas_the_last_in_sync_one_does_not_lead_with_fewer_records() {
    check_mishaps(false, "2", Brokers::kill);
}

#[test]
fn an_intact_last_leader_leads_again_also_with_its_disks_swapped() {
    for stop in [Brokers::stop, Brokers::kill] {
        let mut brokers = stopped_cluster(true, "1", stop);
        swap(&brokers.dir(1));
        brokers.start(1);
        brokers.until(|brokers| leader(brokers) == 1);
        assert_eq!(brokers.produce(1, ALL, 1), Ok(5));
    }
}

#[test]
fn an_unclean_election_takes_a_replica_that_lost_records_if_there_is_no_other() {
    let mut brokers = stopped_cluster(true, "1", Brokers::stop);
    replace(&brokers.dir(1).join("a"), &brokers.dir(1).join("old"));
    brokers.start(1);
    brokers.ask(1, 2, &ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None));
    brokers.run_for(2_000);
    assert_eq!(brokers.produce(1, ALL, 1), Ok(3));
}

#[test]
fn a_folder_that_is_removed_before_the_first_periodic_checkpoint_is_missed() {
    let mut brokers = Brokers::new("");
    brokers.create("orders", &[1, 2], &[]);
    assert_eq!(brokers.produce(1, ALL, 3), Ok(0));
    [2, 1].into_iter().for_each(|id| brokers.kill(id));
    fs::remove_dir_all(brokers.dir(1).join("orders-0")).unwrap();
    brokers.start(1);
    assert_eq!(leader(&brokers), -1);
}

#[test]
fn an_empty_log_whose_topic_id_was_not_durable_has_lost_nothing() {
    let mut brokers = Brokers::new(TWO_DISKS);
    brokers.create("orders", &[1, 2], &[("min.insync.replicas", "1")]);
    brokers.run_for(2_000);
    [2, 1].into_iter().for_each(|id| brokers.kill(id));
    fs::remove_file(brokers.dir(1).join("a/orders-0/partition.metadata")).unwrap();
    fs::remove_dir_all(brokers.dir(1).join("b")).unwrap();
    brokers.start(1);
    brokers.until(|brokers| leader(brokers) == 1);
}

#[test]
fn a_broker_starts_without_a_directory_whose_checkpoint_or_journal_cannot_be_read() {
    let faults: [Mishap; 2] = [
        |dir| fs::write(dir.join("replication-offset-checkpoint"), "damaged").unwrap(),
        |dir| std::os::unix::fs::symlink("nowhere", dir.join("andiron-journal-99")).unwrap(),
    ];
    for fault in faults {
        let mut brokers = Brokers::new(TWO_DISKS);
        ["orders", "other"].into_iter().for_each(|topic| brokers.create(topic, &[1], &[]));
        brokers.run_for(2_000);
        brokers.kill(1);
        fault(&brokers.dir(1).join("a"));
        brokers.start(1);
        assert_eq!((leader(&brokers), brokers.nodes[&1].image().partition("other", 0).unwrap().leader), (-1, 1));
    }
}

#[test]
fn directories_that_cannot_be_opened_in_turn_are_not_taken_for_new_ones() {
    let mut brokers = stopped_cluster(true, "1", Brokers::kill);
    for disk in ["b", "a"] {
        let [path, aside] = [disk, "aside"].map(|name| brokers.dir(1).join(name));
        fs::rename(&path, &aside).unwrap();
        fs::write(&path, "").unwrap();
        brokers.start(1);
        brokers.kill(1);
        fs::remove_file(&path).unwrap();
        fs::rename(&aside, &path).unwrap();
    }

    brokers.start(1);
    brokers.run_for(2_000);
    assert_eq!(brokers.produce(1, ALL, 1), Ok(5));
}

#[test]
fn a_log_takes_no_start_offset_from_the_checkpoint_of_another_directory() {
    let mut brokers = Brokers::new(TWO_DISKS);
    brokers.create("orders", &[1], &[]);
    assert_eq!(brokers.produce(1, ALL, 3), Ok(0));
    brokers.stop(1);
    fs::write(brokers.dir(1).join("b/log-start-offset-checkpoint"), "0\n1\norders 0 26\n").unwrap();

    brokers.start(1);
    let status = brokers.nodes[&1].replica_status("orders", 0).unwrap();
    assert_eq!((status.log_start, status.log_end), (0, 3));
}

#[test]
fn an_empty_first_segment_that_compaction_left_costs_no_record() {
    let mut brokers = Brokers::new("");
    brokers.create("orders", &[1], &[("segment.ms", "1")]);
    for offset in 0..3 {
        assert_eq!(brokers.produce(1, ALL, 1), Ok(offset));
        brokers.stop(1);
        fs::write(brokers.dir(1).join(format!("orders-0/{:020}.log", offset + 1)), "").unwrap();
        brokers.start(1);
    }
    brokers.kill(1);

    let dir = brokers.dir(1);
    fs::write(dir.join("orders-0/00000000000000000000.log"), "").unwrap();
    fs::write(dir.join("cleaner-offset-checkpoint"), "0\n1\norders 0 2\n").unwrap();
    fs::remove_file(dir.join("recovery-point-offset-checkpoint")).unwrap();
    brokers.start(1);
    assert_eq!(brokers.produce(1, ALL, 1), Ok(3));
}

fn swap(dir: &Path) {
    for (from, to) in [("a", "c"), ("b", "a"), ("c", "b")] {
        fs::rename(dir.join(from), dir.join(to)).unwrap();
    }
}

/// Opens and closes a single node that formats its own directories.
fn run_single(dir: &Path, disks: &[&str]) -> Result<(), String> {
    let dirs: Vec<String> = disks.iter().map(|disk| dir.join(disk).display().to_string()).collect();
    let config = BrokerConfig::from_properties(None, vec![("log.dirs".to_owned(), dirs.join(","))]).unwrap();
    let node = Node::open(config, Arc::new(RealDisk::new()), START).map_err(|error| error.to_string())?;
    node.drain();
    node.stop();
    node.close(START);
    Ok(())
}

#[test]
fn a_single_node_formats_an_added_directory_but_none_that_had_its_data() {
    let swap_without_segment = |dir: &Path| {
        fs::remove_file(dir.join("a/__cluster_metadata-0/00000000000000000000.log")).unwrap();
        swap(dir);
    };
    let mishaps: [(Mishap, &str); 5] = [
        (|dir| fs::remove_dir_all(dir.join("a")).unwrap(), "No `meta.properties` found"),
        (|dir| fs::remove_dir_all(dir.join("b")).unwrap(), "No `meta.properties` found"),
        (|dir| fs::remove_dir_all(dir.join("a/__cluster_metadata-0")).unwrap(), "has no metadata log"),
        (swap, "the metadata log is in"),
        (swap_without_segment, "the metadata log is in"),
    ];
    for (mishap, message) in mishaps {
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path();
        assert_eq!((run_single(dir, &["a"]), run_single(dir, &["a", "b"])), (Ok(()), Ok(())));
        fs::create_dir(dir.join("b/orders-0")).unwrap();
        mishap(dir);
        for _ in 0..2 {
            let refusal = run_single(dir, &["a", "b"]).unwrap_err();
            assert!(refusal.contains(message) && refusal.contains("mounted"), "{refusal}");
        }
        assert!(["a", "b"].iter().any(|disk| dir.join(disk).join(".kafka_cleanshutdown").exists()));
    }
}

#[test]
fn a_member_founds_no_cluster_with_its_listeners_on_the_command_line() {
    let file = |server: &str| {
        format!(
            "process.roles=broker,controller\nnode.id=2\ncontroller.listener.names=CONTROLLER\n\
             listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.quorum.bootstrap.servers={server}:9093"
        )
    };
    let moved = vec![("listeners".to_owned(), "PLAINTEXT://:9192,CONTROLLER://:9193".to_owned())];
    let has_peers = |server| BrokerConfig::from_properties(Some(&file(server)), moved.clone()).unwrap().has_peers();
    assert_eq!((has_peers("localhost"), has_peers("first")), (false, true));
}

#[test]
fn an_empty_log_without_a_topic_id_is_served_while_the_other_directory_is_offline() {
    let mut brokers = Brokers::new(TWO_DISKS);
    brokers.create("orders", &[1, 2], &[]);
    [2, 1].into_iter().for_each(|id| brokers.kill(id));
    fs::remove_file(brokers.dir(1).join("a/orders-0/partition.metadata")).unwrap();
    fs::remove_dir_all(brokers.dir(1).join("b")).unwrap();
    fs::write(brokers.dir(1).join("b"), "").unwrap();

    brokers.start(1);
    brokers.start(2);
    brokers.await_isr(&[1, 2]);
    let names = fs::read_dir(brokers.dir(1).join("a")).unwrap().map(|entry| entry.unwrap().file_name());
    assert_eq!(names.filter(|name| name.to_string_lossy().starts_with("orders")).collect::<Vec<_>>(), ["orders-0"]);
}

#[test]
fn a_replacement_outwaits_the_delayed_heartbeats_of_the_former_broker() {
    let mut brokers = Brokers::new("broker.session.timeout.ms=2000\nbroker.heartbeat.interval.ms=500");
    let epoch = brokers.nodes[&0].image().broker(1).unwrap().epoch;
    let delayed = BrokerHeartbeatRequest::default().with_broker_id(1.into()).with_broker_epoch(epoch);
    brokers.kill(1);
    fs::remove_dir_all(brokers.dir(1)).unwrap();
    assert_eq!(brokers.ask(0, 1, &delayed).error_code, 0);

    brokers.open(1);
    for _ in 0..8 {
        brokers.run_for(1_000);
        assert_eq!(brokers.ask(0, 1, &delayed).error_code, 0);
    }
    brokers.until(|brokers| brokers.nodes[&1].status() == NodeStatus::Ready);
}
