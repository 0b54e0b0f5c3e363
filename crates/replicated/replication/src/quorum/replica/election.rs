//! Elections, and the changes of role that follow from timeouts and from news of other epochs.

use std::collections::BTreeSet;

use andiron_backoff::Backoff;
use andiron_protocol::ErrorCode;

use super::{Effect, Election, Fault, Purpose, QuorumStorage, Replica, Role, StorageError};
use crate::quorum::{Address, Body, ReplicaKey, Request, Response, Vote, VoterEndpoint};

/// The unit of the delays that keep voters from starting elections at the same moment.
const STAGGER_MS: i64 = 50;

/// The votes or pre-votes of one round.
#[derive(Debug, Default)]
pub(super) struct Tally {
    granted: BTreeSet<i32>,
    rejected: usize,
    unreachable: usize,
}

impl<S: QuorumStorage> Replica<S> {
    pub(super) fn on_timeout(&mut self) -> Result<(), StorageError> {
        match &self.role {
            _ if !self.may_campaign() => self.become_unattached(),
            Role::Prospective(tally) if tally.rejected == 0 && self.is_majority(tally.granted.len()) => {
                self.become_candidate()?;
            }
            Role::Prospective(_) => self.back_off(),
            _ => self.become_prospective()?,
        }
        Ok(())
    }

    /// Takes in another replica's epoch and leader. Returns whether the role has changed.
    pub(super) fn learn(
        &mut self,
        epoch: i32,
        leader: Option<i32>,
        told: Option<Address>,
    ) -> Result<bool, StorageError> {
        let (me, is_newer) = (self.config.key.id, epoch > self.election.epoch);
        if leader == Some(me) && is_newer && self.recovery.is_none() {
            self.effects.extend(told.clone().map(|address| Effect::Fault(Fault::LeaderWithOwnId(address))));
        }
        let leader = leader.filter(|leader| *leader != me);
        if let Some(leader) = leader.filter(|_| self.must_lead) {
            self.effects.push(Effect::Fault(Fault::ConflictingLeader(leader)));
            return Ok(false);
        }
        // An epoch has one leader, so a stored one that differs is corrupt. An unattached replica has not acted on it.
        let is_news = leader.is_some() && (self.election.leader.is_none() || matches!(self.role, Role::Unattached));
        if !(is_newer || (is_news && epoch == self.election.epoch)) {
            return Ok(false);
        }
        // A static list says how this node reaches a voter; the log's list may be out of date.
        let listed = leader.and_then(|leader| self.address(&self.voter(leader)?.endpoints));
        let address = if self.log.voters().is_some() { told.or(listed) } else { listed.or(told) };
        self.store(Election { epoch, leader, voted: self.election.voted.filter(|_| !is_newer) })?;
        self.leader_address = leader.and(address);
        if self.leader_address.is_some() {
            self.become_follower();
        } else if is_newer {
            // A candidate that cannot win must not keep the others from standing.
            let deadline = self.deadline;
            self.become_unattached();
            self.deadline = self.deadline.min(deadline);
        }
        Ok(is_newer || self.leader_address.is_some())
    }

    pub(super) fn on_vote(&mut self, vote: Vote) -> Result<Body, ErrorCode> {
        let Vote { epoch, candidate, voter, log_end, pre_vote } = vote;
        if log_end.offset < 0 || log_end.epoch < 0 || log_end.epoch > epoch || (log_end.epoch == epoch && !pre_vote) {
            return Err(ErrorCode::InvalidRequest);
        }
        self.check_sender(epoch, candidate.id, voter)?;
        self.check_receiver(voter)?;
        self.learn(epoch, None, None)?;
        let is_up_to_date = log_end >= self.log.end().max(self.storage.synced_end()) && !self.must_lead;
        let granted = match self.election {
            _ if self.recovery.is_some() => false,
            _ if pre_vote => is_up_to_date && !self.has_live_leader(),
            Election { leader: Some(_), .. } => false,
            Election { voted: Some(voted), .. } => voted.matches(candidate),
            Election { voted: None, .. } => is_up_to_date,
        };
        if granted && !pre_vote {
            self.store(Election { voted: Some(candidate), ..self.election })?;
            self.become_unattached();
        } else if pre_vote && !is_up_to_date && matches!(self.role, Role::Prospective(_)) {
            // The sender has lost the leader too, and would now grant what it may have rejected.
            self.become_prospective()?;
        }
        Ok(if granted { Body::Granted } else { Body::Empty })
    }

    pub(super) fn on_vote_response(&mut self, voter: i32, response: Option<Response>) -> Result<(), StorageError> {
        let (voters, is_candidate) = (self.voters().len(), matches!(self.role, Role::Candidate(_)));
        let (Role::Prospective(tally) | Role::Candidate(tally)) = &mut self.role else { return Ok(()) };
        match response.filter(|response| response.error.is_none()) {
            Some(Response { body: Body::Granted, .. }) => _ = tally.granted.insert(voter),
            Some(_) => tally.rejected += 1,
            None => tally.unreachable += 1,
        }
        let (granted, rejected, missing) = (tally.granted.clone(), tally.rejected, tally.rejected + tally.unreachable);
        // Voters with empty logs defer to any voter that has records, so that new disks do not outvote the only copy.
        let defers = self.log.end().offset == 0;
        let (won, lost) = (self.is_majority(granted.len()), !self.is_majority(voters.saturating_sub(missing)));
        if is_candidate {
            if won {
                return self.become_leader(self.election.epoch, granted);
            } else if lost || rejected > 0 {
                self.deadline = self.deadline.min(self.now + self.backoff());
            }
        } else if lost || (defers && rejected > 0) {
            self.back_off();
        } else if won && (!defers || granted.len() + missing == voters) {
            return self.become_candidate();
        }
        Ok(())
    }

    pub(super) fn on_begin_epoch(
        &mut self,
        epoch: i32,
        leader: i32,
        endpoints: &[VoterEndpoint],
        voter: ReplicaKey,
    ) -> Result<Body, ErrorCode> {
        self.check_sender(epoch, leader, voter)?;
        if matches!(self.role, Role::Prospective(_)) {
            self.become_unattached();
        }
        self.learn(epoch, Some(leader), self.address(endpoints))?;
        self.fetcher.pause_until(self.now);
        self.check_receiver(voter).map(|()| Body::Empty)
    }

    pub(super) fn on_end_epoch(
        &mut self,
        epoch: i32,
        leader: i32,
        endpoints: &[VoterEndpoint],
        successors: &[ReplicaKey],
    ) -> Result<Body, ErrorCode> {
        self.check_sender(epoch, leader, successors.first().copied().unwrap_or(self.config.key))?;
        self.learn(epoch, Some(leader), self.address(endpoints))?;
        if let Role::Follower { .. } = self.role {
            let rank = successors.iter().position(|key| key.matches(self.config.key)).unwrap_or(successors.len());
            self.set_role(Role::Follower { leader_alive: false }, STAGGER_MS / 5 + 2 * STAGGER_MS * rank as i64);
            self.fetcher.pause_until(self.deadline);
        }
        Ok(Body::Empty)
    }

    /// The leader's process is gone or no longer leads: the voters stand in the order of their list, without the fetch timeout.
    pub(super) fn on_leader_gone(&mut self) {
        let Role::Follower { leader_alive } = &mut self.role else { return };
        *leader_alive = false;
        let mut others = self.voters().iter().filter(|voter| Some(voter.voter_id) != self.election.leader);
        let rank = others.position(|voter| voter.voter_id == self.config.key.id).unwrap_or(0) as i64;
        let delay = if self.attempts == 0 { STAGGER_MS / 2 + 2 * STAGGER_MS * rank } else { self.backoff() };
        self.deadline = self.deadline.min(self.now + delay);
        self.fetcher.pause_until(self.deadline);
    }

    /// Checks a request that only voters send. In a dynamic quorum the sender may be a voter that is not in this log yet.
    fn check_sender(&mut self, epoch: i32, sender: i32, receiver: ReplicaKey) -> Result<(), ErrorCode> {
        if sender < 0 || epoch == i32::MAX {
            return Err(ErrorCode::InvalidRequest);
        }
        if receiver.directory.is_nil() && !self.voters().is_empty() && self.voter(sender).is_none() {
            self.effects.push(Effect::Fault(Fault::UnknownVoter(sender)));
            return Err(ErrorCode::InconsistentVoterSet);
        }
        self.heard_from(sender);
        if epoch < self.election.epoch { Err(ErrorCode::FencedLeaderEpoch) } else { Ok(()) }
    }

    fn check_receiver(&self, voter: ReplicaKey) -> Result<(), ErrorCode> {
        if voter.id < 0 || voter.matches(self.config.key) { Ok(()) } else { Err(ErrorCode::InvalidVoterKey) }
    }

    /// A voter whose removal may be uncommitted still stands, without a vote of its own: it may have the only log that can win.
    fn may_campaign(&self) -> bool {
        let changed_at = self.log.voters_end();
        let previous = self.log.voters_at(changed_at - 1).filter(|_| self.high_watermark < changed_at);
        (self.is_voter() || previous.is_some_and(|voters| self.is_among(voters)))
            && !self.shutting_down
            && !self.has_lost_records()
            && self.recovery.is_none()
            && self.election.epoch < i32::MAX
    }

    fn is_majority(&self, count: usize) -> bool {
        count * 2 > self.voters().len()
    }

    pub(super) fn become_unattached(&mut self) {
        let timeout = self.election_timeout();
        self.set_role(Role::Unattached, timeout);
    }

    fn become_follower(&mut self) {
        self.set_role(Role::Follower { leader_alive: false }, self.config.fetch_timeout_ms);
    }

    /// After a lost pre-vote: looks for a leader for a while.
    fn back_off(&mut self) {
        let backoff = self.backoff();
        self.set_role(Role::Unattached, backoff);
    }

    fn become_prospective(&mut self) -> Result<(), StorageError> {
        if self.is_only_voter() {
            return self.become_leader(self.election.epoch + 1, BTreeSet::from([self.config.key.id]));
        }
        self.attempts = self.attempts.saturating_add(1);
        self.request_votes(true);
        Ok(())
    }

    fn become_candidate(&mut self) -> Result<(), StorageError> {
        self.store(Election { epoch: self.election.epoch + 1, leader: None, voted: Some(self.config.key) })?;
        self.request_votes(false);
        Ok(())
    }

    fn request_votes(&mut self, pre_vote: bool) {
        let (candidate, timeout) = (self.config.key, self.election_timeout());
        let tally = Tally { granted: BTreeSet::from_iter(self.is_voter().then_some(candidate.id)), ..Tally::default() };
        self.set_role(if pre_vote { Role::Prospective(tally) } else { Role::Candidate(tally) }, timeout);
        for (voter, address) in self.other_voters() {
            let vote = Vote { epoch: self.election.epoch, candidate, voter, log_end: self.log.end(), pre_vote };
            self.send(address, Purpose::Vote(voter.id), Request::Vote(vote));
        }
    }

    pub(super) fn election_timeout(&mut self) -> i64 {
        self.config.election_timeout_ms.max(1) + self.jitter(self.config.election_timeout_ms)
    }

    /// A random delay whose range doubles with each failed election.
    pub(super) fn backoff(&mut self) -> i64 {
        let range = Backoff::new(2 * STAGGER_MS, self.config.election_backoff_max_ms);
        STAGGER_MS + self.jitter(range.after_ms(self.attempts.min(10) + 1))
    }
}
