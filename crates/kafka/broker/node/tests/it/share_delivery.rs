//! ShareFetch and ShareAcknowledge through a whole node: sessions, waiting fetches, locks, and what is loaded again.

use std::sync::mpsc::Receiver;

use andiron_broker::{ListenerType, ResponseFrame, Session};
use andiron_protocol::batch::{BatchOptions, Batches};
use andiron_protocol::messages::*;
use andiron_protocol::messages::{
    delete_records_request, incremental_alter_configs_request, initialize_share_group_state_request,
    share_acknowledge_request, share_fetch_request,
};
use andiron_protocol::{ErrorCode, Uuid};

use crate::brokers::Brokers;
use crate::node::{Fixture, START, decode, name_of, send_to, text};
use crate::produce_and_fetch::{batch, produce};

const GROUP: &str = "workers";
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;

type Ranges = Vec<(i64, i64, i16)>;

/// A member with its own connection.
struct Member {
    id: &'static str,
    connection: Session,
    epoch: i32,
}

fn topic_id(f: &Fixture) -> Uuid {
    f.metadata(&["orders"]).topics[0].topic_id
}

fn begin(settings: &[(&str, &str)], start_offset: i64) -> Fixture {
    let f = Fixture::with(&[&[("share.coordinator.state.topic.num.partitions", "1")], settings].concat());
    initialize(&f, 1, start_offset);
    f
}

/// Does what the group coordinator does for a new group, or for a reset of its offsets.
fn initialize(f: &Fixture, state_epoch: i32, start_offset: i64) {
    let (find, initialize) = initialization(topic_id(f), state_epoch, start_offset);
    f.ask(6, &find);
    assert_eq!(f.ask(0, &initialize).results[0].partitions[0].error_code, 0);
}

fn initialization(
    id: Uuid,
    state_epoch: i32,
    start_offset: i64,
) -> (FindCoordinatorRequest, InitializeShareGroupStateRequest) {
    use initialize_share_group_state_request::{InitializeStateData, PartitionData};
    let key = format!("{GROUP}:{}:0", andiron_protocol::KafkaUuid::to_kafka(&id));
    let find = FindCoordinatorRequest::default().with_key_type(2).with_coordinator_keys(vec![text(&key)]);
    let partition = PartitionData::default().with_state_epoch(state_epoch).with_start_offset(start_offset);
    let topic = InitializeStateData::default().with_topic_id(id).with_partitions(vec![partition]);
    (find, InitializeShareGroupStateRequest::default().with_group_id(text(GROUP)).with_topics(vec![topic]))
}

fn append(f: &Fixture, count: usize) {
    assert_eq!(produce(f, batch(BatchOptions::default(), &vec![START; count])).error_code, 0);
}

fn pass(f: &mut Fixture, ms: i64) {
    f.now += ms;
    f.node.tick(f.now);
}

fn acquired(response: &ShareFetchResponse) -> Ranges {
    assert_eq!(response.error_code, 0);
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let ranges = partitions.inspect(|one| assert_eq!(one.error_code, 0)).flat_map(|one| &one.acquired_records);
    ranges.map(|range| (range.first_offset, range.last_offset, range.delivery_count)).collect()
}

fn received(waiting: &Receiver<ResponseFrame>) -> Option<Ranges> {
    Some(acquired(&decode::<ShareFetchRequest>(2, waiting.try_recv().ok()?)))
}

impl Member {
    fn new(id: &'static str) -> Member {
        Member { id, connection: Session::new(([127, 0, 0, 1], 1).into(), "PLAINTEXT", ListenerType::Broker), epoch: 0 }
    }

    fn request(&mut self, f: &Fixture) -> ShareFetchRequest {
        self.request_for(topic_id(f))
    }

    fn request_for(&mut self, id: Uuid) -> ShareFetchRequest {
        let topic = share_fetch_request::FetchTopic::default().with_partitions(vec![Default::default()]);
        self.epoch += 1;
        ShareFetchRequest::default()
            .with_group_id(Some(GroupId(text(GROUP))))
            .with_member_id(Some(text(self.id)))
            .with_share_session_epoch(self.epoch - 1)
            .with_min_bytes(1)
            .with_max_records(1)
            .with_batch_size(500)
            .with_topics(vec![topic.with_topic_id(id)])
    }

    fn wait(&mut self, f: &Fixture, ms: i32) -> Receiver<ResponseFrame> {
        let request = self.request(f).with_max_wait_ms(ms);
        send_to(&f.node, &self.connection, f.now, 2, &request)
    }

    /// Takes one batch, if there is one.
    fn fetch(&mut self, f: &Fixture) -> Ranges {
        received(&self.wait(f, 0)).unwrap()
    }

    fn acknowledge(&mut self, f: &Fixture, version: i16, (first, last): (i64, i64), kind: i8) -> i16 {
        use share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
        let batch = AcknowledgementBatch::default().with_first_offset(first).with_last_offset(last);
        let partition = AcknowledgePartition::default()
            .with_acknowledgement_batches(vec![batch.with_acknowledge_types(vec![kind])]);
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(GroupId(text(GROUP))))
            .with_member_id(Some(text(self.id)))
            .with_share_session_epoch(self.epoch)
            .with_topics(vec![AcknowledgeTopic::default().with_topic_id(topic_id(f)).with_partitions(vec![partition])]);
        self.epoch += 1;
        f.ask(version, &request).responses[0].partitions[0].error_code
    }
}

/// Asks in one version, if the API is one of these.
pub(crate) fn try_version(key: ApiKey, version: i16) -> bool {
    if !matches!(key, ApiKey::ShareFetch | ApiKey::ShareAcknowledge) {
        return false;
    }
    let (f, mut member) = (begin(&[], 3), Member::new("a"));
    [2, 3, 4].into_iter().for_each(|count| append(&f, count));
    let response = f.ask(version, &member.request(&f));
    assert_eq!((acquired(&response), response.acquisition_lock_timeout_ms), (vec![(3, 4, 1)], 30_000));
    let records = response.responses[0].partitions[0].records.clone().unwrap();
    assert_eq!(Batches::new(&records).map(|batch| batch.unwrap().header.base_offset).collect::<Vec<_>>(), [2]);
    assert_eq!(member.acknowledge(&f, version, (3, 4), ACCEPT), 0);
    true
}

#[test]
fn a_batch_completes_only_the_fetch_that_has_waited_longest() {
    let mut f = begin(&[], -1);
    let mut members = ["a", "b", "c"].map(Member::new);
    let waiting = members.each_mut().map(|member| member.wait(&f, 500));
    append(&f, 2);
    assert_eq!(waiting.each_ref().map(received), [Some(vec![(0, 1, 1)]), None, None]);
    assert_eq!(members[0].acknowledge(&f, 2, (1, 1), RELEASE), 0);
    assert_eq!(waiting.each_ref().map(received), [None, Some(vec![(1, 1, 2)]), None]);
    pass(&mut f, 500);
    assert_eq!(received(&waiting[2]), Some(vec![]));
}

#[test]
fn a_bit_that_flips_before_the_response_is_sent_does_not_reach_the_member() {
    let mut brokers = Brokers::new("share.coordinator.state.topic.num.partitions=1");
    brokers.create("orders", &[1, 2], &[]);
    assert_eq!(brokers.produce(1, -1, 5), Ok(0));
    let id = brokers.nodes[&1].image().topic("orders").unwrap().id;
    let (find, initialize) = initialization(id, 1, 0);
    brokers.ask(1, 6, &find);
    brokers.run_for(500);
    let coordinator = brokers.ask(1, 6, &find).coordinators[0].node_id.0;
    assert_eq!(brokers.ask(coordinator, 0, &initialize).results[0].partitions[0].error_code, 0);

    let (intact, unsent) =
        (brokers.segment(1), brokers.send(1, 2, &Member::new("a").request_for(id).with_max_wait_ms(500)));
    brokers.run_for(100);
    brokers.corrupt(1, 1);
    let response = decode::<ShareFetchRequest>(2, unsent.try_recv().unwrap());
    assert_eq!(response.responses[0].partitions[0].records.as_deref(), Some(&intact[..]));
}

#[test]
fn records_return_when_their_lock_or_the_connection_of_their_session_ends() {
    let mut f = begin(&[], 0);
    let [mut a, mut b, mut b_again] = ["a", "b", "b"].map(Member::new);
    append(&f, 1);
    assert_eq!(a.fetch(&f), [(0, 0, 1)]);
    let (abandoned, waiting) = (a.wait(&f, 500), b.wait(&f, 500));
    f.node.disconnected(&a.connection);
    assert_eq!((received(&abandoned), received(&waiting)), (Some(vec![]), Some(vec![(0, 0, 2)])));

    assert_eq!(b_again.fetch(&f), []);
    f.node.disconnected(&b.connection);
    pass(&mut f, 29_999);
    assert_eq!(b_again.fetch(&f), []);
    pass(&mut f, 1);
    assert_eq!(b_again.acknowledge(&f, 2, (0, 0), ACCEPT), ErrorCode::InvalidRecordState.code());
    assert_eq!(b_again.fetch(&f), [(0, 0, 3)]);
}

#[test]
fn a_session_needs_its_epoch_and_room() {
    let mut f = begin(&[("group.share.max.share.sessions", "1"), ("group.share.max.size", "1")], 0);
    let [mut a, mut b] = ["a", "b"].map(Member::new);
    let request = a.request(&f);
    let error = |f: &Fixture, epoch| {
        ErrorCode::from_code(f.ask(2, &request.clone().with_share_session_epoch(epoch)).error_code)
    };
    assert_eq!(error(&f, 1), Some(ErrorCode::ShareSessionNotFound));
    assert_eq!(error(&f, 0), Some(ErrorCode::None));
    assert_eq!(error(&f, 2), Some(ErrorCode::InvalidShareSessionEpoch));

    let refused = b.wait(&f, 500);
    assert!(refused.try_recv().is_err());
    pass(&mut f, 500);
    let refused = decode::<ShareFetchRequest>(2, refused.try_recv().unwrap());
    assert_eq!(refused.error_code, ErrorCode::ShareSessionLimitReached.code());
    assert_eq!(error(&f, -1), Some(ErrorCode::None));
    assert_eq!(Member::new("b").fetch(&f), []);
}

#[test]
fn a_crash_keeps_the_chosen_start_offset_acknowledgements_and_delivery_counts() {
    let mut f = begin(&[], -1);
    append(&f, 2);
    assert_eq!(Member::new("a").fetch(&f), []);
    append(&f, 3);
    f.crash(&[]);
    let mut member = Member::new("a");
    assert_eq!(member.fetch(&f), [(2, 4, 1)]);
    assert_eq!([member.acknowledge(&f, 2, (3, 3), ACCEPT), member.acknowledge(&f, 2, (4, 4), RELEASE)], [0, 0]);
    f.crash(&[]);
    let mut member = Member::new("a");
    assert_eq!([member.fetch(&f), member.fetch(&f)], [[(2, 2, 1)], [(4, 4, 2)]]);
}

#[test]
fn a_new_session_sees_a_reset_and_one_beyond_the_log_skips_no_record() {
    let (f, mut member) = (begin(&[], 0), Member::new("a"));
    append(&f, 2);
    assert_eq!((member.fetch(&f), member.acknowledge(&f, 2, (0, 1), ACCEPT)), (vec![(0, 1, 1)], 0));
    initialize(&f, 2, 1);
    let mut member = Member::new("b");
    assert_eq!((member.fetch(&f), member.acknowledge(&f, 2, (1, 1), ACCEPT)), (vec![(1, 1, 1)], 0));

    initialize(&f, 3, 100);
    let waiting = Member::new("c").wait(&f, 500);
    append(&f, 1);
    assert_eq!(received(&waiting), Some(vec![(2, 2, 1)]));
}

#[test]
fn a_full_window_opens_with_a_higher_limit_or_the_deletion_of_its_records() {
    use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let (f, mut member) = (begin(&[("group.share.partition.max.record.locks", "100")], 0), Member::new("a"));
    (0..3).for_each(|_| append(&f, 100));
    assert_eq!(member.fetch(&f), [(0, 99, 1)]);
    let waiting = member.wait(&f, 500);
    assert_eq!(received(&waiting), None);

    let config = AlterableConfig::default().with_name(text("share.partition.max.record.locks"));
    let group = AlterConfigsResource::default().with_resource_type(32).with_resource_name(text(GROUP));
    let group = group.with_configs(vec![config.with_value(Some(text("200")))]);
    assert_eq!(
        f.ask(1, &IncrementalAlterConfigsRequest::default().with_resources(vec![group])).responses[0].error_code,
        0
    );
    assert_eq!((received(&waiting), member.fetch(&f)), (Some(vec![(100, 199, 1)]), vec![]));

    let partition = delete_records_request::DeleteRecordsPartition::default().with_offset(250);
    let topic = delete_records_request::DeleteRecordsTopic::default().with_name(name_of("orders"));
    f.ask(2, &DeleteRecordsRequest::default().with_topics(vec![topic.with_partitions(vec![partition])]));
    assert_eq!(member.fetch(&f), [(250, 299, 1)]);
}
