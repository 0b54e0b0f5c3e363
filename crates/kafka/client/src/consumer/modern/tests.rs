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

    fn beats(&mut self) -> HeartbeatData {
        match self.member.next(self.now) {
            Next::Heartbeat(beat) => beat,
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

    fn is_told(&mut self, number: u64, epoch: i32, assignment: Option<&[i32]>) {
        let assignment = assignment.map(by_id);
        self.member.on_heartbeat_response(
            number,
            Ok(HeartbeatResult { epoch, interval: INTERVAL, assignment }),
            None,
            self.now,
        );
    }

    /// A member of epoch 1 that holds these and has said so.
    fn stable(numbers: &[i32]) -> Scenario {
        let mut scenario = Scenario::new(false);
        let beat = scenario.beats();
        scenario.is_told(beat.number, 1, Some(numbers));
        scenario.member.named([(id(), Arc::from("t"))]);
        scenario.change();
        scenario.member.changed(scenario.now);
        let beat = scenario.beats();
        assert_eq!((beat.epoch, beat.held), (1, Some(by_id(numbers))), "what is held is said at once");
        scenario.is_told(beat.number, 1, None);
        scenario.waits();
        scenario
    }
}

#[test]
fn the_first_heartbeat_says_everything_and_the_next_ones_what_has_changed() {
    let mut scenario = Scenario::new(false);
    let first = scenario.beats();
    assert_eq!((first.epoch, first.full, first.wanted), (0, true, Some(topics(&["t"]))));
    assert_eq!(first.held, Some(ById::new()));
    scenario.waits();
    scenario.is_told(first.number, 1, None);
    scenario.waits();
    scenario.now += INTERVAL;
    let second = scenario.beats();
    assert_eq!((second.epoch, second.full, second.wanted, second.held), (1, false, None, None));
}

#[test]
fn a_topic_without_a_name_waits_for_it() {
    let mut scenario = Scenario::new(false);
    let beat = scenario.beats();
    scenario.is_told(beat.number, 1, Some(&[0, 1]));
    assert_eq!(scenario.member.next(scenario.now), Next::Name);
    scenario.waits();
    scenario.member.named([(id(), Arc::from("t"))]);
    assert_eq!(scenario.change().added, partitions(&[0, 1]));
}

#[test]
fn a_member_moves_to_what_it_is_given_and_says_so() {
    let mut scenario = Scenario::stable(&[0, 1]);
    scenario.now += INTERVAL;
    let beat = scenario.beats();
    scenario.is_told(beat.number, 2, Some(&[1, 2]));
    let change = scenario.change();
    assert_eq!((change.revoked, change.added), (partitions(&[0]), partitions(&[2])));
    assert_eq!(scenario.member.identity(), ("me", 2));
    scenario.now += INTERVAL;
    assert_eq!(scenario.beats().held, None, "heartbeats go on while the application is told");
    scenario.member.changed(scenario.now);
    scenario.is_told(scenario.member.beats, 2, None);
    assert_eq!(scenario.beats().held, Some(by_id(&[1, 2])));
}

#[test]
fn a_fenced_member_loses_its_partitions_and_rejoins() {
    for code in [ErrorCode::FencedMemberEpoch, ErrorCode::UnknownMemberId] {
        let mut scenario = Scenario::stable(&[0]);
        scenario.now += INTERVAL;
        let beat = scenario.beats();
        scenario.member.on_heartbeat_response(beat.number, Err(code), None, scenario.now);
        assert_eq!(scenario.member.identity().1, -1);
        let change = scenario.change();
        assert!(change.lost);
        assert_eq!(change.revoked, partitions(&[0]));
        scenario.waits();
        scenario.member.changed(scenario.now);
        let again = scenario.beats();
        assert_eq!((again.epoch, again.full, again.held), (0, true, Some(ById::new())));
    }
}

#[test]
fn an_application_that_does_not_poll_is_out_until_it_does() {
    let mut scenario = Scenario::stable(&[0]);
    scenario.now += Duration::from_secs(300);
    assert_eq!(scenario.member.next(scenario.now), Next::Leave(-1));
    assert!(scenario.change().lost);
    scenario.member.changed(scenario.now);
    scenario.waits();
    scenario.member.polled(scenario.now);
    assert_eq!(scenario.beats().epoch, 0);
}

#[test]
fn leaving_says_whether_one_will_be_back() {
    let mut scenario = Scenario::stable(&[0]);
    assert_eq!(scenario.member.unsubscribe(), Some(Next::Leave(-1)));
    let mut scenario = Scenario::new(true);
    let beat = scenario.beats();
    scenario.is_told(beat.number, 1, None);
    assert_eq!(scenario.member.unsubscribe(), Some(Next::Leave(-2)));
    assert_eq!(scenario.member.unsubscribe(), None);
}

#[test]
fn after_a_lost_heartbeat_everything_is_said_again() {
    let mut scenario = Scenario::stable(&[0]);
    scenario.now += INTERVAL;
    let beat = scenario.beats();
    scenario.member.on_heartbeat_response(beat.number, Err(ErrorCode::NetworkException), None, scenario.now);
    scenario.waits();
    scenario.now += Duration::from_millis(121);
    let beat = scenario.beats();
    assert_eq!((beat.full, beat.epoch, beat.held), (true, 1, Some(by_id(&[0]))));
    scenario.member.on_heartbeat_response(beat.number - 1, Err(ErrorCode::FencedMemberEpoch), None, scenario.now);
    assert_eq!(scenario.member.identity().1, 1, "an answer to an older one says nothing");
}

#[test]
fn what_no_repeat_mends_is_told() {
    let mut scenario = Scenario::new(false);
    let beat = scenario.beats();
    scenario.member.on_heartbeat_response(beat.number, Err(ErrorCode::UnsupportedAssignor), None, scenario.now);
    scenario.waits();
    assert_eq!(scenario.member.take_fatal(), Some(ErrorCode::UnsupportedAssignor));
    assert_eq!(scenario.beats().epoch, 0);
}
