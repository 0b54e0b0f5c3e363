//! Changes of the voter set (KIP-853). Each adds or removes one voter and starts only when the previous one and a record of the
//! leader's epoch are committed, so that any two majorities overlap.

use andiron_protocol::ErrorCode;

use super::{Effect, Purpose, QuorumStorage, Replica, Role};
use crate::machine::Ticket;
use crate::quorum::{Body, ControlRecord, ReplicaKey, Response, Voter, VotersRecord, dynamic_voters};

type Refusal = (ErrorCode, String);

/// An operator's request in progress.
#[derive(Debug)]
pub(super) struct VoterChange {
    pub(super) ticket: Ticket,
    pub(super) deadline: i64,
    stage: Stage,
    ack_when_committed: bool,
}

#[derive(Clone, Debug)]
enum Stage {
    /// The new voter must answer at its endpoint, with its directory id.
    Checking(Voter),
    CatchingUp(Voter),
    Committing,
}

fn refusal(error: impl Into<ErrorCode>) -> Refusal {
    let error = error.into();
    (error, error.message())
}

impl<S: QuorumStorage> Replica<S> {
    /// Raises `kraft.version` to 1: writes the static voters into the log, with the directory ids from their fetches.
    pub fn make_voters_dynamic(&mut self, now: i64, validate_only: bool) -> Result<(), (ErrorCode, String)> {
        self.now = now;
        if self.log.voters().is_some() {
            return Ok(());
        }
        self.check_no_change_pending()?;
        let mut voters = self.voters().to_vec();
        for voter in &mut voters {
            voter.voter_directory_id = self.progress(voter.key()).directory;
            if voter.voter_directory_id.is_nil() {
                let message = format!("kraft.version cannot be upgraded while voter {} is offline.", voter.voter_id);
                return Err((ErrorCode::InvalidUpdateVersion, message));
            } else if voter.key() == self.config.key {
                voter.endpoints.clone_from(&self.config.endpoints);
            }
        }
        if validate_only {
            return Ok(());
        }
        self.append_control(&dynamic_voters(&voters)).map_err(refusal)?;
        if let Role::Leader(leadership) = &mut self.role {
            for mut progress in std::mem::take(&mut leadership.replicas).into_values() {
                progress.key.directory = progress.directory;
                leadership.replicas.insert(progress.key, progress);
            }
        }
        Ok(())
    }

    pub(super) fn add_voter(&mut self, ticket: Ticket, voter: Voter, timeout_ms: i64, ack_when_committed: bool) {
        let stage = self.check_new_voter(voter);
        self.begin_change(ticket, stage, timeout_ms, ack_when_committed);
    }

    fn check_new_voter(&mut self, voter: Voter) -> Result<Stage, Refusal> {
        let key = voter.key();
        self.check_change("Add", "adding", key)?;
        let Some(address) = self.address(&voter.endpoints).filter(|_| self.has_listener(&voter)) else {
            let given = voter.endpoints.iter().map(|at| format!("ListenerName({})={}:{}", at.name, at.host, at.port));
            let message = format!(
                "Add voter request didn't include the endpoint (Endpoints(endpoints={{{}}})) for the default listener ListenerName({})",
                given.collect::<Vec<_>>().join(", "),
                self.config.listener
            );
            return Err((ErrorCode::InvalidRequest, message));
        };
        if self.voter(key.id).is_some() {
            let message = format!("The voter id for {key} is already part of the set of voters {}.", self.voter_keys());
            return Err((ErrorCode::DuplicateVoter, message));
        }
        self.send(address, Purpose::CheckNewVoter(key), self.announcement(key));
        Ok(Stage::Checking(voter))
    }

    pub(super) fn on_new_voter_response(&mut self, key: ReplicaKey, response: Option<Response>) {
        let Some(change) = self.change() else { return };
        let Stage::Checking(voter) = &change.stage else { return };
        let (error, reason) = match response.map(|response| response.error) {
            _ if voter.key() != key => return,
            Some(ErrorCode::None) => {
                change.stage = Stage::CatchingUp(voter.clone());
                return;
            }
            Some(error) => (ErrorCode::InvalidRequest, format!("the node at its endpoint answers with {error}")),
            None => (ErrorCode::RequestTimedOut, "it does not answer at its endpoint".to_owned()),
        };
        self.end_change(Err((error, format!("Aborted add voter operation for {key} since {reason}"))));
    }

    pub(super) fn remove_voter(&mut self, ticket: Ticket, key: ReplicaKey) {
        let stage = self.check_change("Remove", "removing", key).and_then(|()| {
            let rest: Vec<Voter> = self.voters().iter().filter(|voter| voter.key() != key).cloned().collect();
            if rest.is_empty() || rest.len() == self.voters().len() {
                let message = format!("Cannot remove voter {key} from the set of voters {}", self.voter_keys());
                return Err((ErrorCode::VoterNotFound, message));
            }
            self.append_voters(rest).map(|()| Stage::Committing)
        });
        self.begin_change(ticket, stage, self.config.request_timeout_ms, true);
    }

    pub(super) fn on_update_voter(&mut self, epoch: i32, update: Voter) -> Result<Body, ErrorCode> {
        self.check_leader(epoch)?;
        if update.voter_directory_id.is_nil() || !self.has_listener(&update) {
            return Err(ErrorCode::InvalidRequest);
        }
        let mut voters = self.voters().to_vec();
        let voter =
            voters.iter_mut().find(|voter| voter.key().matches(update.key())).ok_or(ErrorCode::VoterNotFound)?;
        if self.log.voters().is_some() && *voter != update {
            *voter = update;
            self.check_no_change_pending().and_then(|()| self.append_voters(voters)).map_err(|(error, _)| error)?;
        }
        Ok(Body::Empty)
    }

    pub(super) fn poll_voter_change(&mut self) {
        let Some((stage, deadline)) = self.change().map(|change| (change.stage.clone(), change.deadline)) else {
            return;
        };
        match stage {
            Stage::Committing if self.high_watermark >= self.log.voters_end() => self.end_change(Ok(())),
            Stage::CatchingUp(voter) if self.is_caught_up(voter.key()) => {
                let appended = self.append_voters([self.voters(), &[voter]].concat());
                match (appended, self.change()) {
                    (Ok(()), Some(change)) if change.ack_when_committed => change.stage = Stage::Committing,
                    (outcome, _) => self.end_change(outcome),
                }
            }
            _ if self.now < deadline => {}
            Stage::CatchingUp(voter) => {
                let message = format!("Aborted add voter operation for {} since it is lagging behind", voter.key());
                self.end_change(Err((ErrorCode::RequestTimedOut, message)));
            }
            _ => self.end_change(Err(refusal(ErrorCode::RequestTimedOut))),
        }
    }

    fn is_caught_up(&self, key: ReplicaKey) -> bool {
        self.progress(key).last_caught_up >= (self.now - self.config.fetch_timeout_ms).max(0)
    }

    fn has_listener(&self, voter: &Voter) -> bool {
        voter.endpoints.iter().any(|endpoint| endpoint.name.eq_ignore_ascii_case(&self.config.listener))
    }

    fn check_change(&mut self, name: &str, verb: &str, key: ReplicaKey) -> Result<(), Refusal> {
        if key.id < 0 || key.directory.is_nil() {
            return Err((ErrorCode::InvalidRequest, format!("{name} voter request didn't include a valid voter")));
        }
        self.check_no_change_pending()?;
        if self.log.voters().is_none() {
            let message = format!(
                "Cluster doesn't support {verb} voter because the kraft.version feature is 0. Run `kafka-features upgrade --feature kraft.version=1` first."
            );
            return Err((ErrorCode::UnsupportedVersion, message));
        }
        Ok(())
    }

    fn check_no_change_pending(&mut self) -> Result<(), Refusal> {
        self.check_leader(self.election.epoch).map_err(refusal)?;
        if self.change().is_some() || !self.is_established_leader() || self.high_watermark < self.log.voters_end() {
            let message = "Request timed out waiting for leader to handle previous voter change request";
            return Err((ErrorCode::RequestTimedOut, message.to_owned()));
        }
        Ok(())
    }

    fn append_voters(&mut self, voters: Vec<Voter>) -> Result<(), Refusal> {
        self.append_control(&[ControlRecord::Voters(VotersRecord { version: 0, voters })]).map_err(refusal)
    }

    fn change(&mut self) -> Option<&mut VoterChange> {
        let Role::Leader(leadership) = &mut self.role else { return None };
        leadership.change.as_mut()
    }

    fn begin_change(
        &mut self,
        ticket: Ticket,
        stage: Result<Stage, Refusal>,
        timeout_ms: i64,
        ack_when_committed: bool,
    ) {
        match (stage, &mut self.role) {
            (Ok(stage), Role::Leader(leadership)) => {
                leadership.change =
                    Some(VoterChange { ticket, deadline: self.now + timeout_ms, stage, ack_when_committed });
            }
            (refused, _) => self.effects.push(Effect::VotersChanged(ticket, refused.map(drop))),
        }
    }

    fn end_change(&mut self, result: Result<(), Refusal>) {
        if let Role::Leader(leadership) = &mut self.role {
            self.effects.extend(leadership.change.take().map(|change| Effect::VotersChanged(change.ticket, result)));
        }
    }

    fn voter_keys(&self) -> String {
        let keys: Vec<String> = self.voters().iter().map(|voter| voter.key().to_string()).collect();
        format!("[{}]", keys.join(", "))
    }
}
