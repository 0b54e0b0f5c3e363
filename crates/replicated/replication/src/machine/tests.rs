//! Scenarios of a replicated counter.

use super::*;

/// Adds numbers up, and remembers how often it was asked (which is soft).
#[derive(Default)]
struct Counter {
    sum: i64,
    asked: usize,
    seen: Vec<(i64, i64)>,
}

impl StateMachine for Counter {
    type Request = Vec<i64>;
    type Response = i64;
    type Record = i64;
    type View = i64;
    type Event = std::convert::Infallible;
    fn handle(&mut self, _now: i64, ticket: Ticket, numbers: Vec<i64>) -> Decision<i64, i64> {
        self.asked += 1;
        let answer = self.sum + numbers.iter().sum::<i64>();
        Decision::change(ticket, numbers, answer)
    }
    fn replay(&mut self, offset: i64, record: &i64) {
        self.sum += record;
        self.seen.push((offset, *record));
    }
    fn view(&self) -> i64 {
        self.sum
    }
    fn next_deadline(&self) -> Option<i64> {
        (self.sum > 0).then_some(100)
    }
    fn on_deadline(&mut self, now: i64) -> Option<Decision<i64, i64>> {
        (now >= 100).then(|| Decision {
            records: vec![-self.sum],
            replies: vec![(Ticket(99), 0)],
            ..Decision::default()
        })
    }
}

fn log(from: i64) -> impl FnMut(&[i64]) -> Result<i64, ErrorCode> {
    let mut end = from;
    move |records| {
        end += records.len() as i64;
        Ok(end - records.len() as i64)
    }
}

const A: Ticket = Ticket(1);
const B: Ticket = Ticket(2);

#[test]
fn an_answer_waits_until_its_records_are_committed_and_the_view_with_it() {
    let mut replicated = ReplicatedMachine::new(Counter::default(), 10);
    let mut append = log(10);
    let outcome = replicated.request(0, A, vec![1, 2], &mut append);
    assert_eq!(outcome, Outcome { replies: vec![], appended: true, failed: None, events: vec![] });
    replicated.request(0, B, vec![4], &mut append);
    assert_eq!((replicated.latest().sum, *replicated.view(), replicated.waiting()), (7, 0, 2));
    assert_eq!(replicated.committed(11), []);
    assert_eq!(replicated.committed(12), [(A, 3)]);
    assert_eq!(*replicated.view(), 3);
    assert_eq!(replicated.committed(13), [(B, 7)]);
    assert_eq!((*replicated.view(), replicated.waiting()), (7, 0));
    assert_eq!(replicated.latest().seen, [(10, 1), (11, 2), (12, 4)]);
}

#[test]
fn a_question_waits_for_the_changes_it_saw() {
    let mut replicated = ReplicatedMachine::new(Counter::default(), 0);
    let mut append = log(0);
    replicated.request(0, A, vec![], &mut append);
    assert_eq!(replicated.committed(0), [(A, 0)]);
    replicated.request(0, A, vec![5], &mut append);
    replicated.request(0, B, vec![], &mut append);
    assert_eq!(replicated.committed(0), []);
    assert_eq!(replicated.committed(1), [(A, 5), (B, 5)]);
}

#[test]
fn a_failed_append_leaves_the_durable_state_as_it_was_and_names_who_is_to_be_told() {
    let mut replicated = ReplicatedMachine::new(Counter::default(), 0);
    let outcome = replicated.request(0, A, vec![5], |_| Err(ErrorCode::KafkaStorageError));
    assert_eq!(outcome.failed, Some((ErrorCode::KafkaStorageError, vec![A])));
    assert_eq!((replicated.latest().sum, replicated.end(), replicated.waiting()), (0, 0, 0));
}

#[test]
fn deadlines_are_decisions_too_and_replies_do_not_wait() {
    let mut replicated = ReplicatedMachine::new(Counter::default(), 0);
    let mut append = log(0);
    assert_eq!(replicated.next_deadline(), None);
    replicated.request(0, A, vec![5], &mut append);
    assert_eq!(replicated.next_deadline(), Some(100));
    assert_eq!(replicated.deadline(99, &mut append), None);
    let outcome = replicated.deadline(100, &mut append);
    assert_eq!(outcome, Some(Outcome { replies: vec![(Ticket(99), 0)], appended: true, failed: None, events: vec![] }));
    assert_eq!((replicated.latest().sum, *replicated.view()), (0, 0));
    assert_eq!(replicated.committed(1), [(A, 5)]);
    assert_eq!(*replicated.view(), 5);
    replicated.committed(2);
    assert_eq!(*replicated.view(), 0);
}

#[test]
fn what_is_replayed_from_the_log_is_seen_when_committed() {
    let mut replicated = ReplicatedMachine::new(Counter::default(), 0);
    replicated.replay(0, &3);
    replicated.replay(1, &4);
    assert_eq!(*replicated.view(), 0);
    replicated.committed(2);
    assert_eq!((*replicated.view(), replicated.end()), (7, 2));
}

#[test]
fn resigning_returns_all_pending_requests() {
    let mut replicated = ReplicatedMachine::new(Counter::default(), 0);
    replicated.request(0, A, vec![5], log(0));
    replicated.request(0, B, vec![], log(1));
    assert_eq!(replicated.resign().1, [A, B]);
}

#[test]
fn a_new_leader_answers_nothing_until_what_it_loaded_is_committed() {
    let mut replicated = ReplicatedMachine::with_uncommitted(Counter { sum: 7, ..Counter::default() }, 10, 3, 8);
    let immediate = Decision { replies: vec![(A, 7)], ..Decision::default() };
    assert_eq!(replicated.carry_out(0, immediate.clone(), log(10)).replies, []);
    replicated.request(0, B, vec![1], log(10));
    assert_eq!((replicated.committed(9), *replicated.view()), (vec![], 3));
    assert_eq!((replicated.committed(10), *replicated.view()), (vec![(A, 7)], 7));
    assert_eq!(replicated.carry_out(0, immediate, log(11)).replies, [(A, 7)]);
}

#[test]
fn a_request_times_out_but_its_records_and_actions_stay() {
    let mut replicated = ReplicatedMachine::new(Counter::default(), 0);
    let mut append = log(0);
    for (now, ticket) in [(10, Ticket::UNSOLICITED), (20, A), (30, B)] {
        replicated.request(now, ticket, vec![1], &mut append);
    }
    assert_eq!(replicated.waiting_since(), Some(20));
    assert_eq!((replicated.expire(29), replicated.waiting_since()), (vec![A], Some(30)));
    assert_eq!((replicated.committed(3), replicated.waiting()), (vec![(Ticket::UNSOLICITED, 1), (B, 3)], 0));
}
