//! The recovery of a controller that has lost its election state.
//!
//! It may have voted in any epoch. The candidate had stored that epoch before it asked, so the highest epoch of all other voters
//! is a bound. Until each of them has answered, the replica stores nothing, does not vote or stand, and fetches without its id:
//! a leader that its forgotten vote has deposed must not count its log.

use std::collections::BTreeSet;

use andiron_protocol::ErrorCode;

use super::{Election, NEVER, Purpose, QuorumStorage, Replica};
use crate::quorum::{Request, Response, Vote};

/// The pause before a voter that has not answered is asked again.
const RETRY_MS: i64 = 200;

#[derive(Debug, Default)]
pub(super) struct Recovery {
    answered: BTreeSet<i32>,
    next_attempt: i64,
}

impl<S: QuorumStorage> Replica<S> {
    /// The voters whose epochs this replica needs before it takes part again; none if it has its election state.
    pub fn awaited_voters(&self) -> Vec<i32> {
        let Some(recovery) = &self.recovery else { return Vec::new() };
        let ids = self.voters().iter().map(|voter| voter.voter_id);
        ids.filter(|id| *id != self.config.key.id && !recovery.answered.contains(id)).collect()
    }

    pub(super) fn recovery_deadline(&self) -> i64 {
        self.recovery.as_ref().map_or(NEVER, |recovery| recovery.next_attempt)
    }

    pub(super) fn poll_recovery(&mut self) {
        if self.recovery.is_none() {
            return;
        }
        let awaited = self.awaited_voters();
        let knows_voters = self.is_only_voter() || !self.other_voters().is_empty();
        if awaited.is_empty() && knows_voters {
            // As if it had stood in this epoch. It grants no vote anyway if the leader is known.
            let voted = self.election.leader.is_none().then_some(self.config.key);
            if self.write_state(Election { voted, ..self.election }).is_ok() {
                self.recovery = None;
                return;
            }
        }

        let Some(recovery) = self.recovery.as_mut().filter(|recovery| recovery.next_attempt <= self.now) else {
            return;
        };
        recovery.next_attempt = self.now + RETRY_MS;
        for (voter, address) in self.other_voters() {
            if awaited.contains(&voter.id) && !self.is_in_flight(Purpose::AskEpoch(voter.id)) {
                // A pre-vote binds neither side.
                let (epoch, candidate) = (self.election.epoch, self.config.key);
                let vote = Vote { epoch, candidate, voter, log_end: self.log.end(), pre_vote: true };
                self.send(address, Purpose::AskEpoch(voter.id), Request::Vote(vote));
            }
        }
    }

    /// To be called with a response whose epoch this replica learns in the same step.
    pub(super) fn note_epoch_of(&mut self, voter: i32, response: &Response) {
        let has_epoch =
            matches!(response.error, ErrorCode::None | ErrorCode::FencedLeaderEpoch | ErrorCode::InvalidVoterKey);
        if let Some(recovery) = self.recovery.as_mut().filter(|_| has_epoch) {
            recovery.answered.insert(voter);
        }
    }
}
