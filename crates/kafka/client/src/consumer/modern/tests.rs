//! Scenarios of a member whose coordinator assigns (KIP-848).

use super::*;

const INTERVAL: Duration = Duration::from_secs(5);

/// A member with the coordinator and the application played by the test.
struct Scenario {
    member: Modern,
    now: Instant,
}

fn id() -> Uuid {
    Uuid::from_u128(7)
}

fn by_id(numbers: &[i32]) -> ById {
    if numbers.is_empty() { ById::new() } else { ById::from([(id(), numbers.iter().copied().collect())]) }
}

fn partitions(numbers: &[i32]) -> Vec<TopicPartition> {
    numbers.iter().map(|n| TopicPartition::new("t", *n)).collect()
}

fn topics(names: &[&str]) -> MemberSubscription {
    MemberSubscription::Topics(names.iter().map(|name| Arc::from(*name)).collect())
}

impl Scenario {
    fn new(is_static: bool) -> Scenario {
        let now = Instant::now();
        let max_poll_interval = Duration::from_secs(300);
        let settings = Settings { is_static, max_poll_interval, backoff: Backoff::new(100, 1_000) };
        let mut member = Modern::new(settings, "me".to_owned(), now);
        member.polled(now);
        member.subscribe(topics(&["t"]), now);
        Scenario { member, now }
    }

    fn next_heartbeat(&mut self) -> HeartbeatData {
        match self.member.next(self.now) {
            Next::Heartbeat(heartbeat) => heartbeat,
            other => panic!("{other:?} instead of a heartbeat"),
        }
    }

    fn change(&mut self) -> Change {
        match self.member.next(self.now) {
            Next::Change(change) => change,
            other => panic!("{other:?} instead of a change"),
        }
    }

    fn waits(&mut self) {
        let next = self.member.next(self.now);
        assert!(matches!(next, Next::Wait(_)), "{next:?} instead of nothing");
    }

    fn respond(&mut self, number: u64, epoch: i32, assignment: Option<&[i32]>) {
        let assignment = assignment.map(by_id);
        self.member.on_heartbeat_response(
            number,
            Ok(HeartbeatResult { epoch, interval: INTERVAL, assignment }),
            None,
            self.now,
        );
    }

    /// A member of epoch 1 that owns these partitions and has reported that.
    fn stable(numbers: &[i32]) -> Scenario {
        let mut scenario = Scenario::new(false);
        let heartbeat = scenario.next_heartbeat();
        scenario.respond(heartbeat.number, 1, Some(numbers));
        scenario.member.on_topic_names([(id(), Arc::from("t"))]);
        scenario.change();
        scenario.member.changed(scenario.now);
        let heartbeat = scenario.next_heartbeat();
        assert_eq!((heartbeat.epoch, heartbeat.owned), (1, Some(by_id(numbers))), "what is held is said at once");
        scenario.respond(heartbeat.number, 1, None);
        scenario.waits();
        scenario
    }
}

#[test]
fn the_first_heartbeat_has_all_fields_and_later_ones_only_changes() {
    let mut scenario = Scenario::new(false);
    let first = scenario.next_heartbeat();
    assert_eq!((first.epoch, first.full, first.subscription), (0, true, Some(topics(&["t"]))));
    assert_eq!(first.owned, Some(ById::new()));
    scenario.waits();
    scenario.respond(first.number, 1, None);
    scenario.waits();
    scenario.now += INTERVAL;
    let second = scenario.next_heartbeat();
    assert_eq!((second.epoch, second.full, second.subscription, second.owned), (1, false, None, None));
}

#[test]
fn an_assignment_waits_for_its_topic_names() {
    let mut scenario = Scenario::new(false);
    let heartbeat = scenario.next_heartbeat();
    scenario.respond(heartbeat.number, 1, Some(&[0, 1]));
    assert_eq!(scenario.member.next(scenario.now), Next::ResolveNames);
    scenario.waits();
    scenario.member.on_topic_names([(id(), Arc::from("t"))]);
    assert_eq!(scenario.change().added, partitions(&[0, 1]));
}

#[test]
fn a_member_reconciles_and_acknowledges_its_assignment() {
    let mut scenario = Scenario::stable(&[0, 1]);
    scenario.now += INTERVAL;
    let heartbeat = scenario.next_heartbeat();
    scenario.respond(heartbeat.number, 2, Some(&[1, 2]));
    let change = scenario.change();
    assert_eq!((change.revoked, change.added), (partitions(&[0]), partitions(&[2])));
    assert_eq!(scenario.member.identity(), ("me", 2));
    scenario.now += INTERVAL;
    assert_eq!(scenario.next_heartbeat().owned, None, "heartbeats go on while the application is told");
    scenario.member.changed(scenario.now);
    scenario.respond(scenario.member.heartbeats, 2, None);
    assert_eq!(scenario.next_heartbeat().owned, Some(by_id(&[1, 2])));
}

#[test]
fn a_fenced_member_loses_its_partitions_and_rejoins() {
    for code in [ErrorCode::FencedMemberEpoch, ErrorCode::UnknownMemberId] {
        let mut scenario = Scenario::stable(&[0]);
        scenario.now += INTERVAL;
        let heartbeat = scenario.next_heartbeat();
        scenario.member.on_heartbeat_response(heartbeat.number, Err(code), None, scenario.now);
        assert_eq!(scenario.member.identity().1, -1);
        let change = scenario.change();
        assert!(change.lost);
        assert_eq!(change.revoked, partitions(&[0]));
        scenario.waits();
        scenario.member.changed(scenario.now);
        let again = scenario.next_heartbeat();
        assert_eq!((again.epoch, again.full, again.owned), (0, true, Some(ById::new())));
    }
}

#[test]
fn an_application_that_does_not_poll_leaves_until_it_polls() {
    let mut scenario = Scenario::stable(&[0]);
    scenario.now += Duration::from_secs(300);
    assert_eq!(scenario.member.next(scenario.now), Next::Leave(-1));
    assert!(scenario.change().lost);
    scenario.member.changed(scenario.now);
    scenario.waits();
    scenario.member.polled(scenario.now);
    assert_eq!(scenario.next_heartbeat().epoch, 0);
}

#[test]
fn only_a_static_member_leaves_temporarily() {
    let mut scenario = Scenario::stable(&[0]);
    assert_eq!(scenario.member.unsubscribe(), Some(Next::Leave(-1)));
    let mut scenario = Scenario::new(true);
    let heartbeat = scenario.next_heartbeat();
    scenario.respond(heartbeat.number, 1, None);
    assert_eq!(scenario.member.unsubscribe(), Some(Next::Leave(-2)));
    assert_eq!(scenario.member.unsubscribe(), None);
}

#[test]
fn after_a_lost_heartbeat_all_fields_are_sent_again() {
    let mut scenario = Scenario::stable(&[0]);
    scenario.now += INTERVAL;
    let heartbeat = scenario.next_heartbeat();
    scenario.member.on_heartbeat_response(heartbeat.number, Err(ErrorCode::NetworkException), None, scenario.now);
    scenario.waits();
    scenario.now += Duration::from_millis(121);
    let heartbeat = scenario.next_heartbeat();
    assert_eq!((heartbeat.full, heartbeat.epoch, heartbeat.owned), (true, 1, Some(by_id(&[0]))));
    scenario.member.on_heartbeat_response(heartbeat.number - 1, Err(ErrorCode::FencedMemberEpoch), None, scenario.now);
    assert_eq!(scenario.member.identity().1, 1, "an answer to an older one says nothing");
}

#[test]
fn a_fatal_error_is_reported() {
    let mut scenario = Scenario::new(false);
    let heartbeat = scenario.next_heartbeat();
    scenario.member.on_heartbeat_response(heartbeat.number, Err(ErrorCode::UnsupportedAssignor), None, scenario.now);
    scenario.waits();
    assert_eq!(scenario.member.take_fatal(), Some(ErrorCode::UnsupportedAssignor));
    assert_eq!(scenario.next_heartbeat().epoch, 0);
}
