//! SET and RESET, and the statements of functions and variables.

use andiron_plan::spec::{RoutineStatement as Routine, Statement};
use andiron_plan::sql::name_parts;
use andiron_resolver::ResolverSession;
use andiron_routines::variables;
use andiron_values::SparkError;
use andiron_values::conf::SparkVersion;
use andiron_values::error::quote_name;

use super::{CommandOutcome, boxed_statement, done, function_command, indirect, variable_command};

pub(super) async fn run(session: &ResolverSession, routine: &Routine) -> Result<CommandOutcome, SparkError> {
    match routine {
        Routine::CreateFunction { function, is_temporary, replace, if_not_exists } => {
            function_command::create(session, function, *is_temporary, *replace, *if_not_exists).await.map(done)
        }
        Routine::Declare { names, data_type, default, replace } => {
            variable_command::declare(session, names, data_type.as_ref(), default.as_ref(), *replace).await.map(done)
        }
        Routine::DropVariable { name, if_exists } => variable_command::drop(session, name, *if_exists).map(done),
        Routine::SetVariables { names, query } => variable_command::assign(session, names, query).await.map(done),
        Routine::ExecuteImmediate { text, into, arguments } if !into.is_empty() => {
            indirect::execute_into(session, text, into, arguments).await.map(done)
        }
        Routine::ExecuteImmediate { .. } | Routine::WithIdentifier { .. } => {
            boxed_statement(session, &indirect::direct(session, &Statement::Routine(routine.clone())).await?).await
        }
    }
}

/// `SET key = value`.
pub(super) fn set(session: &ResolverSession, key: &str, value: &str) -> Result<(), SparkError> {
    if key == "PATH" && session.conf().version() >= (SparkVersion { major: 4, minor: 2 }) {
        let message = "The feature is not supported: SET PATH.";
        return Err(SparkError::analysis("UNSUPPORTED_FEATURE.SET_PATH_WHEN_DISABLED", "0A000", message));
    }
    if name_parts(key).is_ok_and(|name| variables::find(session, &name).is_some()) {
        let name = quote_name(key);
        let message = format!(
            "The feature is not supported: {name} is a VARIABLE and cannot be updated using the SET statement. Use SET \
             VARIABLE {name} = ... instead."
        );
        let error = SparkError::analysis("UNSUPPORTED_FEATURE.SET_VARIABLE_USING_SET", "0A000", message);
        return Err(error.with("variableName", name));
    }
    session.conf().set(key, value)
}

/// RESET without a key.
pub(super) fn reset_all(session: &ResolverSession) -> CommandOutcome {
    for key in session.conf().all().into_keys() {
        // That fails only for a static setting, which stays.
        let _ = session.conf().reset(&key);
    }
    CommandOutcome::Done
}
