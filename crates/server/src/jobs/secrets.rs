//! The secrets that concern all jobs of a node. Every script inherits the node's environment, and the errors of queries and the
//! output of Python functions go to the node's log.

use std::ffi::OsString;

use andiron_connect::Tokens;
use andiron_job_runner::secrets::{Redactor, secrets_of};
use parking_lot::Mutex;

/// A shorter secret that is not a job's own is not hidden in its log, where it would match other text.
const INHERITED_BYTES_MIN: usize = 8;

/// A shorter number is not hidden in the node's log, where it would match times and ports.
const DIGITS_MIN: usize = 7;

/// Beyond so many secrets the half that was resolved longest ago is forgotten.
const KNOWN_MAX: usize = 20_000;

pub(crate) struct NodeSecrets {
    /// The values of the variables that the engine process inherits.
    environment: Vec<String>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The server's tokens, and the secrets in the environment: those that look like one, and those that a job has referred to.
    inherited: Vec<String>,
    /// The secrets of all runs, also of ended ones, whose functions may still print. The latest is last.
    known: Vec<String>,
    /// None until the node has had a run.
    redactor: Option<Redactor>,
}

impl NodeSecrets {
    pub(crate) fn new(tokens: Option<&Tokens>, withheld_variables: &[OsString]) -> NodeSecrets {
        let mut inherited =
            Vec::from_iter(tokens.into_iter().flat_map(Tokens::all).map(|token| token.expose().to_owned()));
        let mut environment = Vec::new();
        for (name, value) in std::env::vars_os().filter(|(name, _)| !withheld_variables.contains(name)) {
            let value = value.to_string_lossy().into_owned();
            inherited.extend(secrets_of(&name.to_string_lossy(), &value).into_iter().map(str::to_owned));
            environment.push(value);
        }
        NodeSecrets { environment, state: Mutex::new(State { inherited, ..State::default() }) }
    }

    /// Adds those that a run inherits to its secrets, and keeps all of them out of the node's log from now on. Blocks.
    pub(super) fn add_run(&self, secrets: &mut Vec<String>) {
        let State { inherited, known, redactor } = &mut *self.state.lock();
        for secret in secrets.iter() {
            if self.environment.contains(secret) && !inherited.contains(secret) {
                inherited.push(secret.clone());
            }
        }
        secrets.extend(inherited.iter().filter(|secret| secret.len() >= INHERITED_BYTES_MIN).cloned());

        known.retain(|secret| !secrets.contains(secret));
        if known.len() > KNOWN_MAX {
            known.drain(..known.len() / 2);
            *redactor = None;
        }
        let redactor = redactor.get_or_insert_with(|| Redactor::new(known));
        for secret in secrets.iter().filter(|secret| !is_common_in_logs(secret.trim())) {
            redactor.add(secret);
            known.push(secret.clone());
        }
    }

    /// Removes the output of the engine process that is ready for the node's log. Blocks.
    pub(crate) fn take_ready(&self, pending: &mut Vec<u8>, has_ended: bool) -> Vec<u8> {
        match &self.state.lock().redactor {
            Some(redactor) => redactor.take_ready(pending, has_ended),
            None => std::mem::take(pending),
        }
    }
}

/// A job may refer to any value, but the node's log must stay readable for programs.
fn is_common_in_logs(value: &str) -> bool {
    let is_small_number = value.len() < DIGITS_MIN && value.bytes().all(|byte| byte.is_ascii_digit());
    is_small_number || ["true", "false", "null", "DEBUG", "INFO", "WARN", "ERROR"].contains(&value)
}
