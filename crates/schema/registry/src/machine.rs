//! The registry as a replicated state machine. It turns changes into records of `_schemas`, which take effect when they
//! are replayed.

use std::sync::Arc;

use andiron_replication::machine::{Decision, StateMachine, Ticket};

use crate::config::Mode;
use crate::error::RegistryError;
use crate::record::{Key, Record};
use crate::register::register;
use crate::request::{Change, Reply};
use crate::state::State;
use crate::subject::Subject;

/// The state machine that owns the registry state.
#[derive(Debug, Default)]
pub struct Registry {
    state: State,
    wall_clock_offset: i64,
}

type DecisionResult = Result<(Vec<Record>, Reply), RegistryError>;

impl StateMachine for Registry {
    type Request = Change;
    type Response = Result<Reply, RegistryError>;
    type Record = Record;
    type View = State;
    type Event = std::convert::Infallible;

    fn handle(&mut self, now: i64, ticket: Ticket, change: Change) -> Decision<Record, Self::Response> {
        match self.decide(now.saturating_add(self.wall_clock_offset), change) {
            // A response without records also waits for the commit, because it may refer to an uncommitted version.
            Ok((records, reply)) => Decision::change(ticket, records, Ok(reply)),
            Err(error) => Decision::change(ticket, Vec::new(), Err(error)),
        }
    }

    fn set_wall_clock_offset(&mut self, offset_ms: i64) {
        self.wall_clock_offset = offset_ms;
    }

    fn replay(&mut self, _offset: i64, record: &Record) {
        // Other registries may have written malformed records. They are skipped, as in Confluent's registry.
        let _ = self.apply(record);
    }

    fn view(&self) -> State {
        self.state.clone()
    }
}

impl Registry {
    /// Applies a record. A malformed record has no effect and returns the reason.
    pub fn apply(&mut self, record: &Record) -> Result<(), String> {
        self.state.apply(record)
    }

    fn decide(&self, now: i64, change: Change) -> DecisionResult {
        let state = &self.state;
        match change {
            Change::Register { subject, request, normalize, force } => {
                register(state, now, &subject, &request, normalize, force)
            }
            Change::DeleteVersion { subject, number, permanent } => {
                delete_version(state, now, &subject, number, permanent)
            }
            Change::DeleteSubject { subject, permanent } => delete_subject(state, now, &subject, permanent),
            Change::SetConfig { subject, settings } => {
                check_writable(state, &subject)?;
                let old = if state.has_own_config(&subject) { state.config(&subject) } else { None };
                let config = old.unwrap_or_default().updated(&settings)?;
                Ok((vec![Record::config(now, &subject, &config)], Reply::Config(config)))
            }
            Change::DeleteConfig { subject } => {
                let Some(old) = state.config(&subject) else {
                    return Err(RegistryError::SubjectNotFound(subject.to_string()));
                };
                check_writable(state, &subject)?;
                let has_own = state.has_own_config(&subject);
                let record = has_own.then(|| Record::tombstone(now, &Key::Config { subject }));
                Ok((record.into_iter().collect(), Reply::OldConfig(old)))
            }
            Change::SetMode { subject, mode, force } => set_mode(state, now, &subject, mode, force),
            Change::DeleteMode { subject, recursive } => delete_mode(state, now, &subject, recursive),
            Change::DeleteContext { context } => {
                let parsed = Subject::parse(&context);
                if state.has_subject(&context, true) {
                    return Err(RegistryError::ContextNotEmpty(context.to_string()));
                }
                let name: Arc<str> = parsed.context.into();
                let record = state.has_context(&name).then(|| Record::tombstone(now, &Key::Context { context: name }));
                Ok((record.into_iter().collect(), Reply::Done))
            }
        }
    }
}

fn check_writable(state: &State, subject: &str) -> Result<(), RegistryError> {
    if state.mode_in_scope(subject).is_read_only() {
        return Err(RegistryError::mode(subject, "in read-only mode"));
    }
    Ok(())
}

fn version_key(subject: &Arc<str>, number: i32) -> Key {
    Key::Schema { subject: Arc::clone(subject), version: number }
}

/// Deletes a subject's mode and config. Called when its last version is permanently deleted.
fn delete_settings(state: &State, now: i64, subject: &Arc<str>, records: &mut Vec<Record>) {
    if state.has_own_mode(subject) {
        records.push(Record::tombstone(now, &Key::Mode { subject: Arc::clone(subject) }));
    }
    if state.has_own_config(subject) {
        records.push(Record::tombstone(now, &Key::Config { subject: Arc::clone(subject) }));
    }
}

fn delete_version(state: &State, now: i64, subject: &Arc<str>, number: Option<i32>, permanent: bool) -> DecisionResult {
    let name = || subject.to_string();
    let Some(version) = state.version(subject, number, true) else {
        return Err(match number {
            _ if !state.has_subject(subject, true) => RegistryError::SubjectNotFound(name()),
            number => RegistryError::VersionNotFound(number.unwrap_or(-1)),
        });
    };

    if version.deleted && !permanent {
        return Err(RegistryError::VersionSoftDeleted(name(), version.number));
    }
    check_writable(state, subject)?;
    if !state.referenced_by(subject, version.number, permanent).is_empty() {
        return Err(RegistryError::ReferenceExists(name(), version.number));
    }
    if permanent && !version.deleted {
        return Err(RegistryError::VersionNotSoftDeleted(name(), version.number));
    }

    let mut records = Vec::new();
    if permanent {
        records.push(Record::tombstone(now, &version_key(subject, version.number)));
        if state.versions(subject).count() == 1 {
            delete_settings(state, now, subject, &mut records);
        }
    } else {
        records.push(Record::schema(now, subject, version.number, &version.value(true)));
    }
    Ok((records, Reply::Version(version.number)))
}

fn delete_subject(state: &State, now: i64, subject: &Arc<str>, permanent: bool) -> DecisionResult {
    let name = || subject.to_string();
    if !state.has_subject(subject, true) {
        return Err(RegistryError::SubjectNotFound(name()));
    }
    if !permanent && !state.has_subject(subject, false) {
        return Err(RegistryError::SubjectSoftDeleted(name()));
    }
    check_writable(state, subject)?;

    let mut numbers = Vec::new();
    for version in state.versions(subject).filter(|version| permanent || !version.deleted) {
        let referring = state.referenced_by(subject, version.number, permanent);
        let mut users = referring.iter().flat_map(|(context, id)| state.usages(context, *id));
        if users.any(|user| user.subject != *subject && (permanent || !user.deleted)) {
            return Err(RegistryError::ReferenceExists(name(), version.number));
        }
        if permanent && !version.deleted {
            return Err(RegistryError::SubjectNotSoftDeleted(name()));
        }
        numbers.push(version.number);
    }

    let mut records = Vec::new();
    if permanent {
        // A later version may refer to an earlier one.
        records.extend(numbers.iter().rev().map(|number| Record::tombstone(now, &version_key(subject, *number))));
        delete_settings(state, now, subject, &mut records);
    } else {
        records.push(Record::delete_subject(now, subject, numbers.last().copied().unwrap_or_default()));
    }
    Ok((records, Reply::Versions(numbers)))
}

fn set_mode(state: &State, now: i64, subject: &Arc<str>, mode: Option<Mode>, force: bool) -> DecisionResult {
    let mut records = Vec::new();
    if mode == Some(Mode::Import) && state.mode_in_scope(subject) != Mode::Import && !force {
        if state.has_subject(subject, false) {
            return Err(RegistryError::NotPermitted("Cannot import since found existing subjects".to_owned()));
        }
        // Soft-deleted versions would conflict with the imported ids and versions.
        for version in state.versions_in(subject) {
            if !state.referenced_by(&version.subject, version.number, true).is_empty() {
                return Err(RegistryError::ReferenceExists(version.subject.to_string(), version.number));
            }
            records.push(Record::tombstone(now, &version_key(&version.subject, version.number)));
        }
        records.push(Record::clear_subject(now, subject));
    }

    records.push(match mode {
        Some(mode) => Record::mode(now, subject, mode),
        None => Record::tombstone(now, &Key::Mode { subject: Arc::clone(subject) }),
    });
    Ok((records, Reply::Mode(mode)))
}

fn delete_mode(state: &State, now: i64, subject: &Arc<str>, recursive: bool) -> DecisionResult {
    let old = state.mode(subject);
    if old.is_none() && !recursive {
        return Err(RegistryError::SubjectNotFound(subject.to_string()));
    }

    let within = Subject::parse(subject);
    let is_within = |other: &str| {
        let other = Subject::parse(other);
        recursive && within.is_context() && other.context == within.context
    };
    let modes = state.subjects_with_mode().filter(|other| *other == subject || is_within(other));
    let records = modes.map(|subject| Record::tombstone(now, &Key::Mode { subject: Arc::clone(subject) })).collect();
    Ok((records, Reply::Mode(old)))
}
