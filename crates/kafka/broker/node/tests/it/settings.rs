//! Every setting is honoured, harmless or refused: the classes against the code and the manual, and the flush settings.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use andiron_metadata::config::{self, Definition, Support};
use andiron_protocol::ErrorCode;
use andiron_protocol::batch::{BatchBuilder, BatchOptions};
use andiron_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use andiron_protocol::messages::create_topics_request::CreatableTopic;
use andiron_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use andiron_protocol::messages::{
    AlterReplicaLogDirsRequest, CreateTopicsRequest, DescribeLogDirsRequest, DescribeTopicPartitionsRequest,
    IncrementalAlterConfigsRequest, ProduceRequest,
};

use crate::brokers::Brokers;
use crate::node::{START, name_of, text};
use crate::produce_and_fetch::{batch, produce_request};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;

/// Files that name keys to validate or describe them, which is no use of their values.
const NOT_READERS: &[&str] =
    &["controller/configs.rs", "controller/group_configs.rs", "config/effective.rs", "config/support.rs"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../..")
}

fn definitions() -> impl Iterator<Item = &'static Definition> {
    [config::broker(), config::throttle(), config::topic(), config::group()].into_iter().flat_map(config::Table::iter)
}

fn names(support: Support) -> BTreeSet<&'static str> {
    definitions().filter(|definition| definition.support == support).map(|definition| definition.name).collect()
}

/// The source text below `path`, without tests.
fn source(path: &Path) -> String {
    if path.file_stem().is_some_and(|name| name == "tests") || NOT_READERS.iter().any(|file| path.ends_with(file)) {
        String::new()
    } else if path.is_dir() {
        std::fs::read_dir(path).unwrap().map(|entry| source(&entry.unwrap().path())).collect()
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        std::fs::read_to_string(path).unwrap().split("#[cfg(test)]\nmod tests {").next().unwrap().to_owned()
    } else {
        String::new()
    }
}

#[test]
fn the_code_reads_the_honoured_keys_and_none_of_the_harmless_ones() {
    let crates = ["kafka/broker", "kafka/coordinator", "kafka/metadata", "kafka/network", "wire/security", "server"];
    let mut code: String = crates.iter().map(|name| source(&root().join("crates").join(name))).collect();
    // A node logs in at other nodes with the code of the client.
    let login = ["kafka/client/src/sasl.rs", "wire/http/src/oauth.rs", "wire/http/src/oauth"];
    code.extend(login.map(|path| source(&root().join("crates").join(path))));
    let is_named = |name: &str| code.contains(&format!("\"{name}\""));
    let inherited: BTreeSet<&str> =
        definitions().filter(|key| is_named(key.name)).flat_map(|key| &key.synonyms).map(|(name, _)| *name).collect();
    let is_read = |name: &&str| is_named(name) || inherited.contains(name);

    let unread: Vec<_> = names(Support::Honoured).into_iter().filter(|name| !is_read(name)).collect();
    assert_eq!(unread, [""; 0], "honoured, but not read");

    let read: Vec<_> = names(Support::Harmless).into_iter().filter(is_read).collect();
    assert_eq!(read, [""; 0], "harmless, but read");
}

/// The keys in the first column of the table under a heading of compatibility-kafka.md. `*` stands for any end of a
/// key that is not in `except`.
fn listed(heading: &str, except: &BTreeSet<&str>) -> BTreeSet<&'static str> {
    let page = std::fs::read_to_string(root().join("docs/reference/compatibility-kafka.md")).unwrap();
    let section = page.split_once(heading).unwrap().1.split("\n#").next().unwrap();
    let cells = section.lines().filter_map(|line| line.strip_prefix("| ")?.split(" | ").next());
    let mut keys = BTreeSet::new();
    for pattern in cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)) {
        let matches = |name: &&str| match pattern.strip_suffix('*') {
            Some(start) => name.starts_with(start) && !except.contains(name),
            None => *name == pattern,
        };
        let found: Vec<_> = definitions().map(|definition| definition.name).filter(matches).collect();
        assert!(!found.is_empty(), "{pattern} is no key");
        keys.extend(found);
    }
    keys
}

#[test]
fn the_manual_lists_the_harmless_and_the_refused_keys() {
    let refused = names(Support::Refused);
    for (heading, except, keys) in [
        ("# Refused settings\n", &BTreeSet::new(), &refused),
        ("# Settings without effect\n", &refused, &names(Support::Harmless)),
    ] {
        let listed = listed(heading, except);
        assert_eq!(listed.symmetric_difference(keys).collect::<Vec<_>>(), [&""; 0], "{heading}");
    }
}

fn one_record(acks: i16) -> ProduceRequest {
    produce_request(acks, batch(BatchOptions::default(), &[START])).with_timeout_ms(30_000)
}

/// Sets a config, and returns the error code and message.
fn set(brokers: &mut Brokers, kind: i8, resource: &str, key: &str, value: &str) -> (i16, String) {
    let config = AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
    let resource = AlterConfigsResource::default().with_resource_type(kind).with_resource_name(text(resource));
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource.with_configs(vec![config])]);
    let response = brokers.ask(1, 1, &request).responses.remove(0);
    brokers.run_for(100);
    (response.error_code, response.error_message.unwrap_or_default().to_string())
}

/// Writes a record and runs the sync rounds of these brokers only. Returns whether it was acknowledged.
fn is_acknowledged(brokers: &mut Brokers, acks: i16, syncing: &[i32]) -> bool {
    let pending = brokers.send(1, 9, &one_record(acks));
    brokers.deliver_all();
    for id in syncing {
        brokers.nodes[id].sync_due(brokers.now);
        brokers.deliver_all();
    }
    let acknowledged = pending.try_recv().is_ok();
    brokers.run_for(100);
    acknowledged
}

#[test]
fn flush_messages_holds_the_acknowledgement_until_each_replica_has_synced() {
    for (settings, configs) in [
        ("", &[("flush.messages", "1")][..]),
        ("andiron.fsync=false", &[("flush.ms", "0")]),
        ("andiron.fsync=false\nlog.flush.interval.messages=1", &[]),
    ] {
        let mut brokers = Brokers::new(settings);
        brokers.create("orders", &[1, 2], configs);
        for (acks, syncing, acknowledged) in
            [(-1, &[1, 2][..], true), (-1, &[1], false), (-1, &[2], false), (1, &[1], true), (1, &[2], false)]
        {
            assert_eq!(is_acknowledged(&mut brokers, acks, syncing), acknowledged, "{settings} {acks} {syncing:?}");
        }
    }
}

#[test]
fn flush_messages_counts_records_and_can_be_changed() {
    let mut brokers = Brokers::new("");
    brokers.create("orders", &[1, 2], &[]);
    assert_eq!(set(&mut brokers, TOPIC, "orders", "flush.messages", "3").0, 0);
    let acknowledged: Vec<bool> = (0..6).map(|_| is_acknowledged(&mut brokers, -1, &[])).collect();
    assert_eq!(acknowledged, [true, true, false, true, true, false]);
}

#[test]
fn flush_ms_syncs_each_replica_after_that_time() {
    let mut brokers = Brokers::new("andiron.fsync=false");
    brokers.create("orders", &[1, 2], &[]);
    assert_eq!(set(&mut brokers, BROKER, "", "log.flush.interval.ms", "300").0, 0);
    brokers.run_for(1_000);
    assert!(brokers.send(1, 9, &one_record(1)).try_recv().is_ok());
    brokers.deliver_all();
    for (ms, syncs) in [(299, false), (300, true)] {
        for id in [1, 2] {
            brokers.nodes[&id].tick(brokers.now + ms);
            assert_eq!(brokers.nodes[&id].sync_due(brokers.now + ms), syncs, "broker {id} after {ms} ms");
        }
    }
}

#[test]
fn each_replica_writes_back_after_eight_mebibytes_and_no_acknowledgement_waits() {
    let mut brokers = Brokers::new("");
    brokers.create("orders", &[1, 2], &[]);
    brokers.run_for(1_000);
    let mut records = BatchBuilder::new(BatchOptions::default());
    records.append(START, None, Some(&vec![0; 1_000_000]));
    let mut request = one_record(-1);
    request.topic_data[0].partition_data[0].records = Some(records.build().unwrap());

    for megabytes in 1..=18 {
        let pending = brokers.send(1, 9, &request);
        brokers.deliver_all();
        assert!(pending.try_recv().is_ok());
        for id in [1, 2] {
            assert_eq!(brokers.nodes[&id].sync_due(brokers.now), megabytes % 9 == 0, "broker {id} at {megabytes} MB");
        }
    }
}

#[test]
fn a_dynamic_change_that_asks_for_what_is_not_there_is_refused_by_name() {
    let mut brokers = Brokers::new("");
    for (key, value, refused) in [
        ("principal.builder.class", "com.example.Builder", true),
        ("listener.name.PlainText.principal.builder.class", "com.example.Builder", true),
        ("listener.name.plaintext.ssl.client.auth", "required", true),
        ("listener.name.plaintext.max.connections", "many", true),
        ("listeners", "SSL://localhost:1", true),
        ("listener.security.protocol.map", "PLAINTEXT:SSL", true),
        ("config.providers", "file", true),
        ("listener.name.plaintext.ssl.client.auth", "none", false),
        ("listener.name.other.ssl.client.auth", "required", false),
        ("listener.name.plaintext.ssl.keystore.location", "/keys", false),
    ] {
        let (code, message) = set(&mut brokers, BROKER, "1", key, value);
        assert_eq!((code != 0, message.contains(key)), (refused, refused), "{key}={value}: {message}");
    }
}

#[test]
fn a_cordoned_directory_gets_no_partition() {
    let mut brokers = Brokers::new("log.dirs=DIR/a,DIR/b");
    let cordoned = brokers.dir(1).join("a").display().to_string();
    assert_eq!(set(&mut brokers, BROKER, "1", "cordoned.log.dirs", &cordoned).0, 0);
    for topic in ["orders", "payments"] {
        brokers.create(topic, &[1], &[]);
        assert!(brokers.dir(1).join(format!("b/{topic}-0")).exists());
    }

    let topic = AlterReplicaLogDirTopic::default().with_name(name_of("orders")).with_partitions(vec![0]);
    let dir = AlterReplicaLogDir::default().with_path(text(&cordoned)).with_topics(vec![topic]);
    let response = brokers.ask(1, 2, &AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]));
    assert_eq!(response.results[0].partitions[0].error_code, ErrorCode::InvalidReplicaAssignment.code());
}

#[test]
fn a_broker_whose_directories_are_all_cordoned_is_left_out_of_placements() {
    let mut brokers = Brokers::new("");
    let create = |brokers: &mut Brokers, name: &str, factor| {
        let topic =
            CreatableTopic::default().with_name(name_of(name)).with_num_partitions(3).with_replication_factor(factor);
        brokers.ask(2, 7, &CreateTopicsRequest::default().with_topics(vec![topic])).topics[0].error_code
    };
    assert_eq!(set(&mut brokers, BROKER, "1", "cordoned.log.dirs", "*").0, 0);
    assert_eq!(create(&mut brokers, "orders", 3), ErrorCode::InvalidReplicationFactor.code());
    assert_eq!(create(&mut brokers, "orders", 2), 0);
    let is_marked = |id| brokers.ask(id, 5, &DescribeLogDirsRequest::default()).results[0].is_cordoned;
    assert_eq!([1, 2].map(is_marked), [true, false]);
    let image = brokers.nodes[&0].image();
    assert!(image.topic("orders").unwrap().partitions.iter().all(|partition| !partition.replicas.contains(&1)));

    brokers.stop(1);
    brokers.start(1);
    assert_eq!(create(&mut brokers, "payments", 3), ErrorCode::InvalidReplicationFactor.code());
    assert_eq!(set(&mut brokers, BROKER, "1", "cordoned.log.dirs", "").0, 0);
    assert_eq!(create(&mut brokers, "payments", 3), 0);
}

#[test]
fn a_description_of_partitions_ends_at_the_brokers_limit() {
    let mut brokers = Brokers::new("max.request.partition.size.limit=1");
    ["orders", "payments"].into_iter().for_each(|topic| brokers.create(topic, &[1], &[]));
    let response = brokers.ask(1, 0, &DescribeTopicPartitionsRequest::default());
    assert_eq!((response.topics.len(), response.next_cursor.unwrap().topic_name), (1, name_of("payments")));
}
