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

    fn advance(&mut self, ms: u64) {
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

    fn is_assigned(&mut self, numbers: &[i32]) -> Change {
        assert!(matches!(self.next(), Next::Sync(_)));
        let assigned_partitions = protocol::by_topic(&partitions(numbers));
        let bytes = protocol::write(&protocol::Assignment { assigned_partitions, user_data: None }).unwrap();
        self.member.synced(Ok(bytes), self.now).unwrap()
    }

    /// A member of generation 1 that owns these partitions.
    fn stable(assignor: Assignor, numbers: &[i32]) -> Scenario {
        let mut scenario = Scenario::of(assignor, None);
        scenario.joins();
        scenario.follows(1);
        scenario.is_assigned(numbers);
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
    let change = scenario.is_assigned(&[1, 0]);
    let expected =
        Change { lost: false, revoked: vec![], assigned: Some(partitions(&[0, 1])), added: partitions(&[0, 1]) };
    assert_eq!(change, expected);
    assert_eq!(scenario.member.identity(), ("me", 1));
}

#[test]
fn a_leader_fetches_partition_counts_and_assigns() {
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
    assert_eq!(scenario.next(), Next::FetchMetadata(vec![Arc::from("t")]));
    scenario.member.on_partition_counts(Some(PartitionCounts::from([(Arc::from("t"), 3)])), scenario.now);
    let Next::Sync(sync) = scenario.next() else { panic!("no sync") };
    let given: Vec<(&str, Vec<TopicPartition>)> =
        sync.assignments.iter().map(|(m, bytes)| (m.as_str(), protocol::read_assignment(bytes).unwrap())).collect();
    assert_eq!(given, [("me", partitions(&[0, 2])), ("other", partitions(&[1]))]);
    let own = sync.assignments[0].1.clone();
    scenario.member.synced(Ok(own), scenario.now);
    scenario.member.changed();
    scenario.member.counts_changed(&PartitionCounts::from([(Arc::from("t"), 3)]));
    assert!(matches!(scenario.next(), Next::Wait(_)), "nothing has changed");
    scenario.member.counts_changed(&PartitionCounts::from([(Arc::from("t"), 4)]));
    assert_eq!(scenario.change().revoked, partitions(&[0, 2]), "new partitions trigger a rebalance");
}

#[test]
fn an_eager_member_revokes_everything_before_it_rejoins() {
    let mut scenario = Scenario::stable(Assignor::Range, &[0, 1]);
    scenario.advance(3_000);
    assert_eq!(scenario.next(), Next::Heartbeat);
    scenario.member.on_heartbeat_response(1, ErrorCode::RebalanceInProgress, scenario.now);
    let change = scenario.change();
    assert_eq!((change.lost, change.revoked, change.assigned), (false, partitions(&[0, 1]), None));
    assert_eq!(scenario.member.identity().1, 1, "what is given up can still be committed");
    scenario.advance(3_000);
    assert_eq!(scenario.next(), Next::Heartbeat, "the session is kept while the application says good-bye");
    scenario.member.on_heartbeat_response(1, ErrorCode::RebalanceInProgress, scenario.now);
    scenario.member.changed();
    scenario.joins();
    scenario.follows(2);
    assert_eq!(scenario.is_assigned(&[1, 2]).added, partitions(&[1, 2]));
}

#[test]
fn a_cooperative_member_keeps_what_it_has_and_joins_twice_when_it_loses_some() {
    let mut scenario = Scenario::stable(Assignor::CooperativeSticky, &[0, 1]);
    scenario.advance(3_000);
    scenario.next();
    scenario.member.on_heartbeat_response(1, ErrorCode::RebalanceInProgress, scenario.now);
    let join = scenario.joins();
    let decoded = Assignor::CooperativeSticky.member("me".to_owned(), None, &join.protocols[0].1).unwrap();
    assert_eq!((decoded.owned, decoded.generation), (partitions(&[0, 1]), 1));
    scenario.follows(2);
    let change = scenario.is_assigned(&[1]);
    assert_eq!((change.revoked, change.assigned, change.added), (partitions(&[0]), Some(partitions(&[1])), vec![]));
    scenario.member.changed();
    let again = scenario.joins();
    assert_eq!(again.reason, "need to revoke partitions and re-join");
    scenario.follows(3);
    assert_eq!(scenario.is_assigned(&[1]).revoked, []);
    scenario.member.changed();
    assert!(matches!(scenario.next(), Next::Wait(_)));
}

#[test]
fn an_evicted_member_loses_its_partitions_and_rejoins() {
    for (code, id) in [(ErrorCode::UnknownMemberId, ""), (ErrorCode::IllegalGeneration, "me")] {
        let mut scenario = Scenario::stable(Assignor::CooperativeSticky, &[0, 1]);
        scenario.advance(3_000);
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
    scenario.advance(299_999);
    assert_eq!(scenario.next(), Next::Heartbeat);
    scenario.member.on_heartbeat_response(1, ErrorCode::None, scenario.now);
    scenario.advance(1);
    assert!(matches!(scenario.next(), Next::Leave { member_id, .. } if member_id == "me"));
    assert!(matches!(scenario.next(), Next::Wait(_)), "asleep");
    scenario.member.polled(scenario.now);
    assert!(scenario.change().lost);
    scenario.member.changed();
    assert_eq!(scenario.joins().member_id, "");
}

#[test]
fn a_static_member_sends_no_leave_group() {
    let mut scenario = Scenario::of(Assignor::Range, Some("one"));
    scenario.joins();
    scenario.follows(1);
    scenario.is_assigned(&[0]);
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
    scenario.advance(121);
    scenario.joins();
    scenario.follows(1);
    assert!(matches!(scenario.next(), Next::Sync(_)));
    scenario.member.synced(Err(ErrorCode::RebalanceInProgress), scenario.now);
    scenario.advance(300);
    scenario.joins();
}

#[test]
fn a_fatal_error_is_reported_before_the_next_attempt() {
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
    let decoded = Assignor::CooperativeSticky.member("me".to_owned(), None, &join.protocols[0].1).unwrap();
    assert_eq!((decoded.topics, decoded.owned), (vec![Arc::from("u")], vec![]));
}

#[test]
fn a_heartbeat_response_of_an_older_generation_is_ignored() {
    let mut scenario = Scenario::stable(Assignor::Range, &[0]);
    scenario.advance(3_000);
    scenario.next();
    scenario.member.on_heartbeat_response(0, ErrorCode::UnknownMemberId, scenario.now);
    assert_eq!(scenario.member.identity(), ("me", 1));
}
