//! SET and RESET, the statements of functions and variables, and where these may not be used.

use andiron_analyzer::routines::references::References;
use andiron_analyzer::routines::variables;
use andiron_analyzer::{ResolverSession, resolve};
use andiron_catalog::functions;
use andiron_plan::spec::{RoutineStatement as Routine, Statement, StructField, TableChange, TableOperation};
use andiron_plan::sql::{self, name_parts};
use andiron_values::SparkError;
use andiron_values::conf::SparkVersion;
use andiron_values::error::quote_name;
use andiron_values::settings::{BUILDER_WAREHOUSE_DIR, CURRENT_NAMESPACE, ESCAPED_STRING_LITERALS};

use super::{CommandOutcome, boxed_statement, done, function_command, indirect, table_command, variable_command};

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
    if let Some(name) = key.strip_prefix("hivevar:") {
        session.set_setting(name, value)?;
    }
    session.set_setting(key, value)
}

/// RESET without a key.
pub(super) fn reset_all(session: &ResolverSession) -> CommandOutcome {
    let kept = [CURRENT_NAMESPACE.key, BUILDER_WAREHOUSE_DIR.key];
    for key in session.conf().all().into_keys().filter(|key| !kept.contains(&key.as_str())) {
        // That fails only for a static setting, which stays.
        let _ = session.conf().reset(&key);
    }
    CommandOutcome::Done
}

/// Fails if a statement gives a table a constraint, generated column or default that uses a variable or a function in
/// SQL. Other sessions and other engines could not write to the table.
pub(super) async fn check_table_rules(session: &ResolverSession, statement: &Statement) -> Result<(), SparkError> {
    let (texts, mut columns): (Vec<&str>, _) = match statement {
        Statement::CreateTable(create) if let Some(schema) = &create.schema => {
            let of_key = |key| schema.fields.iter().filter_map(move |field| field.metadata.get(key)?.as_str());
            (of_key(StructField::GENERATED).chain(of_key(StructField::DEFAULT)).collect(), schema.fields.clone())
        }
        Statement::OnTable { operation: TableOperation::Alter(change), .. } => match change {
            TableChange::AddConstraint { condition, .. } => (vec![condition], Vec::new()),
            TableChange::AddColumns(added) => {
                let defaults = added.iter().filter_map(|new| new.field.metadata.get(StructField::DEFAULT)?.as_str());
                (defaults.collect(), Vec::new())
            }
            TableChange::ChangeColumns(changes) => {
                (changes.iter().filter_map(|(_, change)| change.default.as_ref()?.as_deref()).collect(), Vec::new())
            }
            _ => return Ok(()),
        },
        _ => return Ok(()),
    };

    let refused = |what| SparkError::unsupported(format!("{what} in a constraint, generated column or default"));
    // The table stores only the text, which its writers parse with the default of that setting.
    if session.conf().value(ESCAPED_STRING_LITERALS) && texts.iter().any(|text| text.contains('\\')) {
        return Err(refused(format!("a backslash with {}=true", ESCAPED_STRING_LITERALS.key)));
    }
    for expr in texts.into_iter().flat_map(sql::expression) {
        let References { calls, attributes } = References::of(vec![&expr]);
        for (name, _) in calls.into_iter().filter(|(name, _)| !resolve::is_built_in(name)) {
            if functions::find(session, &Vec::from_iter(name.split('.').map(str::to_owned))).await?.is_some() {
                return Err(refused(format!("the SQL function {name}")));
            }
        }
        for name in attributes.into_iter().filter(|name| variables::at_start(session, name).is_some()) {
            if let Statement::OnTable { table, .. } = statement {
                columns = session.analyze_schema(&table_command::read(table)).await?.fields;
            }
            if !columns.iter().any(|column| column.name.eq_ignore_ascii_case(&name[0])) {
                return Err(refused(format!("the variable {}", name.join("."))));
            }
        }
    }
    Ok(())
}
