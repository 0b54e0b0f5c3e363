//! The image as records change it.

use super::*;
use crate::records::*;

fn apply(image: &mut Image, records: Vec<Record>) {
    for record in records {
        image.apply(image.offset() + 1, &record).unwrap();
    }
}

fn with_topic() -> Image {
    let mut image = Image::new("c");
    let id = Uuid::from_u128(1);
    let partition = |partition_id: i32| PartitionRecord {
        partition_id,
        topic_id: id,
        replicas: vec![1, 2],
        isr: vec![1, 2],
        leader: 1,
        leader_epoch: 0,
        partition_epoch: 0,
        ..Default::default()
    };
    let topic = TopicRecord { name: "t".into(), topic_id: id };
    apply(&mut image, vec![topic.into(), partition(0).into(), partition(1).into()]);
    image
}

#[test]
fn a_clone_keeps_what_it_saw() {
    let mut image = with_topic();
    let before = image.clone();
    let change = PartitionChangeRecord { leader: 2, isr: Some(vec![2]), ..Partition::no_change(Uuid::from_u128(1), 0) };
    apply(&mut image, vec![change.into(), RemoveTopicRecord { topic_id: Uuid::from_u128(1) }.into()]);
    assert_eq!((image.topic_count(), before.topic_count()), (0, 1));
    assert_eq!(before.partition("t", 0).unwrap().leader, 1);
    assert_eq!((image.offset(), before.offset()), (4, 2));
}

#[test]
fn a_change_of_leader_raises_both_epochs_and_any_other_only_the_partitions() {
    let mut image = with_topic();
    let id = Uuid::from_u128(1);
    let epochs = |image: &Image| {
        let partition = image.partition("t", 0).unwrap();
        (partition.leader, partition.leader_epoch, partition.partition_epoch)
    };
    apply(&mut image, vec![PartitionChangeRecord { isr: Some(vec![1]), ..Partition::no_change(id, 0) }.into()]);
    assert_eq!(epochs(&image), (1, 0, 1));
    apply(&mut image, vec![PartitionChangeRecord { leader: -1, ..Partition::no_change(id, 0) }.into()]);
    assert_eq!(epochs(&image), (NO_LEADER, 1, 2));
    apply(&mut image, vec![PartitionChangeRecord { leader: 1, ..Partition::no_change(id, 0) }.into()]);
    assert_eq!(epochs(&image), (1, 2, 3));
}

#[test]
fn records_that_do_not_fit_are_named() {
    let (known, unknown) = (Uuid::from_u128(1), Uuid::from_u128(2));
    let table: Vec<(Record, ApplyError)> = vec![
        (RemoveTopicRecord { topic_id: unknown }.into(), ApplyError::Topic(unknown)),
        (Partition::no_change(unknown, 0).into(), ApplyError::Topic(unknown)),
        (Partition::no_change(known, 7).into(), ApplyError::Partition(known, 7)),
        (Partition::no_change(known, -1).into(), ApplyError::Partition(known, -1)),
        (
            PartitionRecord { partition_id: 5, topic_id: known, ..Default::default() }.into(),
            ApplyError::Partition(known, 5),
        ),
        (UnfenceBrokerRecord { id: 3, epoch: 1 }.into(), ApplyError::Broker(3)),
        (BrokerRegistrationChangeRecord { broker_id: 3, ..Default::default() }.into(), ApplyError::Broker(3)),
    ];
    for (record, error) in table {
        assert_eq!(with_topic().apply(9, &record), Err(error));
    }
}

#[test]
fn topics_are_listed_by_name_from_any_place() {
    let mut image = Image::new("c");
    for (number, name) in ["b", "a", "d", "c"].into_iter().enumerate() {
        let topic_id = Uuid::from_u128(number as u128);
        apply(&mut image, vec![TopicRecord { name: name.into(), topic_id }.into()]);
    }
    let names = |topics: &mut dyn Iterator<Item = &Arc<Topic>>| -> Vec<String> {
        topics.map(|topic| topic.name.to_string()).collect()
    };
    assert_eq!(names(&mut image.topics()), ["a", "b", "c", "d"]);
    assert_eq!(names(&mut image.topics_after("b")), ["c", "d"]);
    assert_eq!(names(&mut image.topics_after("bb")), ["c", "d"]);
    assert_eq!(names(&mut image.topics_after("")), ["a", "b", "c", "d"]);
}

#[test]
fn configs_quotas_features_and_credentials_come_and_go() {
    let mut image = Image::new("c");
    let config = |value: Option<&str>| ConfigRecord {
        resource_type: 2,
        resource_name: "t".into(),
        name: "flush.ms".into(),
        value: value.map(Into::into),
        tier_epoch: 0,
    };
    let quota = |remove: bool| ClientQuotaRecord {
        entity: vec![crate::records::QuotaEntity { entity_type: "user".into(), entity_name: None }],
        key: "producer_byte_rate".into(),
        value: 5.0,
        remove,
    };
    let level = |feature_level: i16| FeatureLevelRecord { name: "f".into(), feature_level };
    let scram = UserScramCredentialRecord { name: "alice".into(), mechanism: 1, ..Default::default() };
    let acl = AccessControlEntryRecord { id: Uuid::from_u128(5), ..Default::default() };
    let count = |image: &Image| {
        [
            image.all_configs().count(),
            image.quotas().count(),
            image.features().len(),
            image.scram_credentials().count(),
            image.acls().count(),
        ]
    };
    let set = vec![config(Some("1")).into(), quota(false).into(), level(2).into(), scram.into(), acl.into()];
    apply(&mut image, set);
    assert_eq!(count(&image), [1; 5]);
    let gone: Vec<Record> = vec![
        config(None).into(),
        quota(true).into(),
        level(0).into(),
        RemoveUserScramCredentialRecord { name: "alice".into(), mechanism: 1 }.into(),
        RemoveAccessControlEntryRecord { id: Uuid::from_u128(5) }.into(),
    ];
    apply(&mut image, gone);
    assert_eq!(count(&image), [0; 5]);
}

#[test]
fn the_records_of_a_kafka_log_add_up() {
    let captured = include_str!("../../testdata/captured/kafka-4.3.1-records.hex");
    let mut image = Image::new("c");
    for line in captured.lines().filter(|line| !line.starts_with('#')) {
        let bytes: Vec<u8> =
            (0..line.len()).step_by(2).map(|i| u8::from_str_radix(&line[i..i + 2], 16).unwrap()).collect();
        let record = Record::decode(&bytes).unwrap();
        image.apply(image.offset() + 1, &record).unwrap();
    }
    let topics: Vec<(&str, usize)> = image.topics().map(|t| (t.name.as_ref(), t.partitions.len())).collect();
    assert_eq!(topics, [("flights", 5), ("manual", 2)]);
    // After a clean shutdown the partition has no leader, and its eligible leaders are recorded.
    let partition = image.partition("flights", 4).unwrap();
    assert_eq!((partition.leader, &partition.isr[..], &partition.elr[..]), (NO_LEADER, &[][..], &[1][..]));
    assert!(image.broker(1).unwrap().fenced && image.elr_enabled());
    assert_eq!(image.config(&Resource::new(ResourceKind::TOPIC, "flights"), "segment.bytes"), Some("2000000"));
    assert_eq!(image.config(&Resource::new(ResourceKind::TOPIC, "flights"), "retention.ms"), None);
    assert_eq!((image.next_producer_id(), image.feature("transaction.version")), (1000, 1));
}

#[test]
fn equal_leader_changes_are_one_event() {
    let (before, mut image) = (with_topic(), with_topic());
    assert_eq!(image.events_since(&before), []);
    let change = |index| PartitionChangeRecord { leader: 2, ..Partition::no_change(Uuid::from_u128(1), index) }.into();
    apply(&mut image, vec![change(0), change(1)]);
    let partitions = vec![("t".into(), 0), ("t".into(), 1)];
    let expected = MetadataEvent::LeaderOrIsrChanged { previous_leader: 1, leader: 2, isr: vec![1, 2], partitions };
    assert_eq!(image.events_since(&before), [expected]);
}

#[test]
fn config_events_hide_passwords() {
    for (key, shown) in [
        ("log.retention.ms", "123"),
        ("ssl.key.password", "[hidden]"),
        ("listener.name.a.ssl.key.password", "[hidden]"),
    ] {
        let (before, mut image) = (with_topic(), with_topic());
        let resource = Resource::new(ResourceKind::BROKER, "1");
        let record = ConfigRecord {
            resource_type: resource.kind.0,
            resource_name: "1".into(),
            name: key.into(),
            value: Some("123".into()),
            tier_epoch: 0,
        };
        apply(&mut image, vec![record.into()]);
        let event = |value| MetadataEvent::ConfigChanged { resource: resource.clone(), key: key.into(), value };
        assert_eq!(image.events_since(&before), [event(Some(shown.into()))]);
        assert_eq!(before.events_since(&image), [event(None)]);
    }
}

#[test]
fn a_snapshot_has_the_tier_epoch_whatever_has_become_of_its_config() {
    let resource = Resource::new(ResourceKind::TOPIC, "t");
    let enable = |value: Option<&str>| resource.record(crate::config::TOPIC_TIER_ENABLE, value.map(Into::into));
    for last in [Some("true"), Some("false"), None] {
        let mut image = with_topic();
        apply(&mut image, vec![ConfigRecord { tier_epoch: 7, ..enable(Some("true")) }.into(), enable(last).into()]);
        let mut loaded = Image::new("c");
        apply(&mut loaded, crate::snapshot::records(&image));

        assert_eq!(loaded.topic("t").unwrap().tier_epoch, 7, "{last:?}");
        assert_eq!(Vec::from_iter(loaded.all_configs()), Vec::from_iter(image.all_configs()));
    }
}

/// A record about one of a few topics, which fits the image.
fn arbitrary_record(image: &Image, number: u64) -> Record {
    let name = ["a.b", "a_b", "a_c", "d", "e"][(number % 5) as usize];
    let config =
        |resource_type, value| ConfigRecord { resource_type, resource_name: name.into(), value, ..Default::default() };
    match (image.topic(name), number / 5 % 8) {
        (None, _) => TopicRecord { name: name.into(), topic_id: Uuid::from_u128(image.offset() as u64 as u128) }.into(),
        (Some(topic), 0) => RemoveTopicRecord { topic_id: topic.id }.into(),
        (Some(_), 1) => config(2, Some(number.to_string())).into(),
        (Some(_), 2) => config(2, None).into(),
        (Some(_), 3) => config(32, Some(number.to_string())).into(),
        (Some(_), 4) => ClearElrRecord { topic_name: if name == "d" { "" } else { name }.into() }.into(),
        (Some(topic), 5) if !topic.partitions.is_empty() => Partition::no_change(topic.id, 0).into(),
        (Some(topic), _) => Partition::default().to_record(topic.id, topic.partitions.len() as i32).into(),
    }
}

#[test]
fn the_delta_of_any_two_images_is_that_of_a_full_comparison() {
    let mut state = 1_u64;
    let mut random = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        state >> 33
    };
    let mut images = vec![Image::new("c"); 4];
    for _ in 0..3 * crate::limits::CHANGE_HISTORY_MAX {
        // The first image goes on; the others are its earlier versions, or branch off from those.
        let (changed, other) = (usize::from(random() % 4 == 0), 1 + random() as usize % 3);
        let record = arbitrary_record(&images[changed], random());
        apply(&mut images[changed], vec![record]);
        if random() % 4 == 0 {
            let (image, before) = (&images[0], &images[other]);
            let full = image.compare(before, image.all_resources().chain(before.all_resources()).collect());
            assert_eq!(image.delta_since(before), full);
            let colliding = image.topics().map(|topic| &topic.name).filter(|name| name.replace('.', "_") == "a_b");
            assert_eq!(image.colliding_topics("a.b"), colliding.collect::<Vec<_>>());
            images[other] = images[0].clone();
        }
    }
}

#[test]
fn only_the_topics_of_the_records_between_two_images_are_compared() {
    let topic = |number: u128| TopicRecord { name: format!("t{number}"), topic_id: Uuid::from_u128(number) }.into();
    let mut before = Image::new("c");
    apply(&mut before, (1..1_000).map(topic).collect());
    let mut image = before.clone();
    apply(&mut image, vec![topic(1_000), RemoveTopicRecord { topic_id: Uuid::from_u128(7) }.into()]);

    assert_eq!(image.history.since(&before.history).map(|compared| compared.len()), Some(2));
    let delta = image.delta_since(&before);
    assert_eq!(delta.new_topics, [image.topic("t1000").unwrap()]);
    assert_eq!(delta.deleted_topics, [before.topic("t7").unwrap()]);
}
