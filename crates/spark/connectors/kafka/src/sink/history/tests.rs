//! Every sequence of runs and crashes up to a length, against a model of the checkpoint and the topics.

use std::collections::{BTreeMap, BTreeSet};

use super::{CheckpointAtStart, Claim, InDoubt};

type Id = Option<&'static str>;

const IDS: [Id; 3] = [Some("a"), Some("b"), None];
const RUNS_MAX: usize = 7;

/// The last step of a run with at most one batch.
#[derive(Debug, Clone, Copy, PartialEq, PartialOrd)]
enum End {
    Registered,
    Opened,
    Planned,
    Written,
    Committed,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Query {
    claim: Option<Claim>,
    batch: i64,
    is_planned: bool,
    /// The last batch in the topic of each id.
    topics: BTreeMap<&'static str, i64>,
    /// Whether the output has the rows of `batch`.
    is_written: bool,
    /// Who has begun `batch`, or run it again.
    writers: BTreeSet<Id>,
    has_lost_topic: bool,
}

impl Query {
    fn run(mut self, id: Id, end: End) -> Result<Self, InDoubt> {
        let history = CheckpointAtStart {
            claim: self.claim.clone(),
            batch: self.batch,
            is_planned: self.is_planned,
            next_entry: 0,
        };
        let claim = match id {
            Some(id) => history.claim_with_id(id, self.topics.get(id).copied())?,
            None => history.claim_without_id(),
        };
        let written = id.map(|id| *self.topics.entry(id).or_insert(-1));
        if end >= End::Opened {
            self.claim = claim.or(self.claim);
            self.is_planned |= end >= End::Planned;
            self.writers.extend(self.is_planned.then_some(id));
        }
        if end >= End::Written && written != Some(self.batch) {
            assert!(id.is_none() || !self.is_written, "{id:?} writes a batch again: {self:?}");
            self.topics.extend(id.map(|id| (id, self.batch)));
            self.is_written = true;
        }
        if end == End::Committed {
            assert!(self.is_written, "a batch is lost: {self:?}");
            self = Self { claim: self.claim, batch: self.batch + 1, topics: self.topics, ..Self::default() };
        }
        Ok(self)
    }

    fn successors(&self) -> Vec<Self> {
        let mut next = Vec::new();
        for id in IDS {
            for end in [End::Registered, End::Opened, End::Planned, End::Written, End::Committed] {
                let is_alone = self.writers.iter().all(|writer| *writer == id) && !self.has_lost_topic;
                match self.clone().run(id, end) {
                    Ok(query) => next.push(query),
                    Err(InDoubt) => assert!(self.is_planned && !is_alone, "{id:?} is refused in vain: {self:?}"),
                }
            }
            let mut deleted = Self { has_lost_topic: true, ..self.clone() };
            next.extend(id.and_then(|id| deleted.topics.remove(id)).map(|_| deleted));
        }
        next
    }
}

/// A checkpoint without claims, whose run with the id `a` has crashed in `batch`.
fn without_claims(batch: i64, written: i64) -> Query {
    let (topics, writers) = ([("a", written)].into(), [Some("a")].into());
    Query { batch, is_planned: true, topics, is_written: written == batch, writers, ..Query::default() }
}

#[test]
fn no_history_makes_a_transactional_run_write_a_batch_again_or_fail_without_need() {
    let earlier = [(0, -1), (5, -1), (5, 4), (5, 5)].map(|(batch, written)| without_claims(batch, written));
    let mut queries: BTreeSet<Query> = earlier.into_iter().chain([Query::default()]).collect();
    for _ in 0..RUNS_MAX {
        queries = queries.iter().flat_map(Query::successors).collect();
    }
    assert!(queries.len() > 1000, "{}", queries.len());
}

#[test]
fn batches_of_a_run_without_a_claim_put_only_an_uncommitted_one_in_doubt() {
    assert_eq!(without_claims(2, 0).run(Some("a"), End::Opened), Err(InDoubt));

    let after_spark = Query { batch: 5, ..Query::default().run(Some("a"), End::Committed).unwrap() };
    assert_eq!(Query { is_planned: true, ..after_spark.clone() }.run(Some("a"), End::Opened), Err(InDoubt));
    let crashed = after_spark.run(Some("a"), End::Planned).unwrap();
    assert_eq!(crashed.run(Some("a"), End::Committed).unwrap().batch, 6);
}

#[test]
fn a_commit_that_is_lost_after_the_next_run_has_started_puts_its_batch_in_doubt() {
    let runs = [(Some("a"), End::Committed), (None, End::Committed), (Some("a"), End::Opened)];
    let query = runs.into_iter().fold(Query::default(), |query, (id, end)| query.run(id, end).unwrap());
    assert_eq!(Query { batch: 1, is_planned: true, ..query }.run(Some("a"), End::Opened), Err(InDoubt));
}
