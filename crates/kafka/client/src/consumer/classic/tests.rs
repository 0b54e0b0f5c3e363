//! Scenarios of a member of a classic group.

use super::*;

/// A member with the coordinator and the application played by the test.
struct Scenario {
    member: Classic,
    now: Instant,
}

fn partitions(numbers: &[i32]) -> Vec<TopicPartition> {
    numbers.iter().map(|n| TopicPartition::new("t", *n)).collect()
}

fn topics(names: &[&str]) -> BTreeSet<Arc<str>> {
    names.iter().map(|name| Arc::from(*name)).collect()
}

impl Scenario {
    fn of(assignor: Assignor, instance_id: Option<&str>) -> Scenario {
        let now = Instant::now();
        let ms = Duration::from_millis;
        let settings = Settings {
            instance_id: instance_id.map(str::to_owned),
            rack: String::new(),
            assignors: vec![assignor],
            timeouts: Timeouts { heartbeat_interval: ms(3_000), max_poll_interval: ms(300_000) },
            backoff: Backoff::new(100, 1_000),
        };
        let mut member = Classic::new(settings, now);
        member.polled(now);
        member.subscribe(topics(&["t"]));
        Scenario { member, now }
    }

    fn next(&mut self) -> Next {
        self.member.next(self.now)
    }

    fn pass(&mut self, ms: u64) {
        self.now += Duration::from_millis(ms);
    }

    fn joins(&mut self) -> Join {
        match self.next() {
            Next::Join(join) => join,
            other => panic!("{other:?} instead of a join"),
        }
    }

    fn change(&mut self) -> Change {
        match self.next() {
            Next::Change(change) => change,
            other => panic!("{other:?} instead of a change"),
        }
    }

    /// The coordinator makes this member a follower of a generation.
    fn follows(&mut self, generation: i32) {
        let protocol = self.member.settings.assignors[0].name().to_owned();
        let joined = JoinResult {
            member_id: "me".to_owned(),
            generation,
            protocol,
            leader: "other".to_owned(),
            skip_assignment: false,
            members: Vec::new(),
        };
        self.member.joined(Ok(joined), self.now);
    }

    fn is_given(&mut self, numbers: &[i32]) -> Change {
        assert!(matches!(self.next(), Next::Sync(_)));
        let assigned_partitions = protocol::by_topic(&partitions(numbers));
        let bytes = protocol::write(&protocol::Assignment { assigned_partitions, user_data: None }).unwrap();
        self.member.synced(Ok(bytes), self.now).unwrap()
    }

    /// A member of generation 1 that holds these.
    fn stable(assignor: Assignor, numbers: &[i32]) -> Scenario {
        let mut scenario = Scenario::of(assignor, None);
        scenario.joins();
        scenario.follows(1);
        scenario.is_given(numbers);
        scenario.member.changed();
        assert!(matches!(scenario.next(), Next::Wait(_)));
        scenario
    }
}

#[test]
fn a_new_member_is_given_an_id_and_joins_again_with_it() {
    let mut scenario = Scenario::of(Assignor::Range, None);
    assert_eq!(scenario.joins().member_id, "");
    assert!(matches!(scenario.next(), Next::Wait(_)), "nothing while the join is under way");
    scenario.member.joined(Err((ErrorCode::MemberIdRequired, "me".to_owned())), scenario.now);
    let again = scenario.joins();
    assert_eq!((again.member_id.as_str(), again.protocols[0].0), ("me", "range"));
    scenario.follows(1);
    let change = scenario.is_given(&[1, 0]);
    let expected =
        Change { lost: false, revoked: vec![], assigned: Some(partitions(&[0, 1])), added: partitions(&[0, 1]) };
    assert_eq!(change, expected);
    assert_eq!(scenario.member.identity(), ("me", 1));
}

#[test]
fn a_leader_learns_what_there_is_and_deals_it_out() {
    let mut scenario = Scenario::of(Assignor::RoundRobin, None);
    let join = scenario.joins();
    let subscription = join.protocols[0].1.clone();
    let members = ["me", "other"].map(|id| (id.to_owned(), None, subscription.clone())).into_iter().collect::<Vec<_>>();
    let joined = JoinResult {
        member_id: "me".to_owned(),
        generation: 4,
        protocol: "roundrobin".to_owned(),
        leader: "me".to_owned(),
        skip_assignment: false,
        members,
    };
    scenario.member.joined(Ok(joined), scenario.now);
    assert_eq!(scenario.next(), Next::Learn(vec![Arc::from("t")]));
    scenario.member.learned(Some(Layout::from([(Arc::from("t"), 3)])), scenario.now);
    let Next::Sync(sync) = scenario.next() else { panic!("no sync") };
    let given: Vec<(&str, Vec<TopicPartition>)> =
        sync.assignments.iter().map(|(m, bytes)| (m.as_str(), protocol::read_assignment(bytes).unwrap())).collect();
    assert_eq!(given, [("me", partitions(&[0, 2])), ("other", partitions(&[1]))]);
    let own = sync.assignments[0].1.clone();
    scenario.member.synced(Ok(own), scenario.now);
    scenario.member.changed();
    scenario.member.layout_changed(&Layout::from([(Arc::from("t"), 3)]));
    assert!(matches!(scenario.next(), Next::Wait(_)), "nothing has changed");
    scenario.member.layout_changed(&Layout::from([(Arc::from("t"), 4)]));
    assert_eq!(scenario.change().revoked, partitions(&[0, 2]), "new partitions trigger a rebalance");
}

#[test]
fn an_eager_member_gives_up_everything_before_it_joins_again() {
    let mut scenario = Scenario::stable(Assignor::Range, &[0, 1]);
    scenario.pass(3_000);
    assert_eq!(scenario.next(), Next::Heartbeat);
    scenario.member.on_heartbeat_response(1, ErrorCode::RebalanceInProgress, scenario.now);
    let change = scenario.change();
    assert_eq!((change.lost, change.revoked, change.assigned), (false, partitions(&[0, 1]), None));
    assert_eq!(scenario.member.identity().1, 1, "what is given up can still be committed");
    scenario.pass(3_000);
    assert_eq!(scenario.next(), Next::Heartbeat, "the session is kept while the application says good-bye");
    scenario.member.on_heartbeat_response(1, ErrorCode::RebalanceInProgress, scenario.now);
    scenario.member.changed();
    scenario.joins();
    scenario.follows(2);
    assert_eq!(scenario.is_given(&[1, 2]).added, partitions(&[1, 2]));
}

#[test]
fn a_cooperative_member_keeps_what_it_has_and_joins_twice_when_it_loses_some() {
    let mut scenario = Scenario::stable(Assignor::CooperativeSticky, &[0, 1]);
    scenario.pass(3_000);
    scenario.next();
    scenario.member.on_heartbeat_response(1, ErrorCode::RebalanceInProgress, scenario.now);
    let join = scenario.joins();
    let told = Assignor::CooperativeSticky.member("me".to_owned(), None, &join.protocols[0].1).unwrap();
    assert_eq!((told.owned, told.generation), (partitions(&[0, 1]), 1));
    scenario.follows(2);
    let change = scenario.is_given(&[1]);
    assert_eq!((change.revoked, change.assigned, change.added), (partitions(&[0]), Some(partitions(&[1])), vec![]));
    scenario.member.changed();
    let again = scenario.joins();
    assert_eq!(again.reason, "need to revoke partitions and re-join");
    scenario.follows(3);
    assert_eq!(scenario.is_given(&[1]).revoked, []);
    scenario.member.changed();
    assert!(matches!(scenario.next(), Next::Wait(_)));
}

#[test]
fn an_evicted_member_loses_its_partitions_and_rejoins() {
    for (code, id) in [(ErrorCode::UnknownMemberId, ""), (ErrorCode::IllegalGeneration, "me")] {
        let mut scenario = Scenario::stable(Assignor::CooperativeSticky, &[0, 1]);
        scenario.pass(3_000);
        scenario.next();
        scenario.member.on_heartbeat_response(1, code, scenario.now);
        assert_eq!(scenario.member.identity().1, -1, "nothing can be committed any more");
        let change = scenario.change();
        assert!(change.lost);
        assert_eq!(change.revoked, partitions(&[0, 1]));
        scenario.member.changed();
        assert_eq!(scenario.joins().member_id, id);
    }
}

#[test]
fn an_application_that_does_not_poll_leaves_the_group_until_it_polls_again() {
    let mut scenario = Scenario::stable(Assignor::Range, &[0]);
    scenario.pass(299_999);
    assert_eq!(scenario.next(), Next::Heartbeat);
    scenario.member.on_heartbeat_response(1, ErrorCode::None, scenario.now);
    scenario.pass(1);
    assert!(matches!(scenario.next(), Next::Leave { member_id, .. } if member_id == "me"));
    assert!(matches!(scenario.next(), Next::Wait(_)), "asleep");
    scenario.member.polled(scenario.now);
    assert!(scenario.change().lost);
    scenario.member.changed();
    assert_eq!(scenario.joins().member_id, "");
}

#[test]
fn a_static_member_neither_leaves_nor_forgets() {
    let mut scenario = Scenario::of(Assignor::Range, Some("one"));
    scenario.joins();
    scenario.follows(1);
    scenario.is_given(&[0]);
    scenario.member.changed();
    assert_eq!(scenario.member.unsubscribe("closing"), None);
    let mut dynamic = Scenario::stable(Assignor::Range, &[0]);
    assert!(matches!(dynamic.member.unsubscribe("closing"), Some(Next::Leave { .. })));
}

#[test]
fn a_coordinator_that_moves_is_tried_again_after_a_wait() {
    let mut scenario = Scenario::of(Assignor::Range, None);
    scenario.joins();
    scenario.member.joined(Err((ErrorCode::NotCoordinator, String::new())), scenario.now);
    let Next::Wait(until) = scenario.next() else { panic!("no wait") };
    assert!(until > scenario.now && until <= scenario.now + Duration::from_millis(121));
    scenario.pass(121);
    scenario.joins();
    scenario.follows(1);
    assert!(matches!(scenario.next(), Next::Sync(_)));
    scenario.member.synced(Err(ErrorCode::RebalanceInProgress), scenario.now);
    scenario.pass(300);
    scenario.joins();
}

#[test]
fn what_no_repeat_mends_is_told_and_then_tried_again() {
    let mut scenario = Scenario::of(Assignor::Range, None);
    scenario.joins();
    scenario.member.joined(Err((ErrorCode::InconsistentGroupProtocol, String::new())), scenario.now);
    assert!(matches!(scenario.next(), Next::Wait(_)));
    assert_eq!(scenario.member.take_fatal(), Some(ErrorCode::InconsistentGroupProtocol));
    scenario.joins();
}

#[test]
fn another_subscription_is_a_reason_to_join_again() {
    let mut scenario = Scenario::stable(Assignor::CooperativeSticky, &[0]);
    scenario.member.subscribe(topics(&["u"]));
    assert_eq!(scenario.change().revoked, partitions(&[0]), "of a topic no longer wanted");
    scenario.member.changed();
    let join = scenario.joins();
    let told = Assignor::CooperativeSticky.member("me".to_owned(), None, &join.protocols[0].1).unwrap();
    assert_eq!((told.topics, told.owned), (vec![Arc::from("u")], vec![]));
}

#[test]
fn an_answer_to_an_older_heartbeat_says_nothing() {
    let mut scenario = Scenario::stable(Assignor::Range, &[0]);
    scenario.pass(3_000);
    scenario.next();
    scenario.member.on_heartbeat_response(0, ErrorCode::UnknownMemberId, scenario.now);
    assert_eq!(scenario.member.identity(), ("me", 1));
}
