//! The names of session variables.

use std::sync::Arc;

use andiron_catalog::CatalogSession;
use andiron_catalog::routines::{Variable, temporary_name};
use andiron_plan::spec::DataType;
use andiron_plan::types::sql_string;
use andiron_values::SparkError;
use andiron_values::datetime::Zone;
use andiron_values::error::quote_name;

/// The name under which a variable is kept; `None` if the qualifier is not that of variables.
pub fn key(session: &CatalogSession, name: &[String]) -> Option<String> {
    temporary_name(name).map(|name| if session.conf().case_sensitive() { name.to_owned() } else { name.to_lowercase() })
}

pub fn find(session: &CatalogSession, name: &[String]) -> Option<Arc<Variable>> {
    session.catalog().variables.get(&key(session, name)?)
}

/// The variable that a name begins with, and how many of its parts name that. The others are nested fields.
pub fn at_start(session: &CatalogSession, name: &[String]) -> Option<(Arc<Variable>, usize)> {
    (1..=name.len()).rev().find_map(|parts| Some((find(session, &name[..parts])?, parts)))
}

pub fn unresolved(name: &[String]) -> SparkError {
    let (name, path) = (quote_name(&name.join(".")), "`system`.`session`");
    SparkError::analysis(
        "UNRESOLVED_VARIABLE",
        "42883",
        format!("Cannot resolve variable {name} on search path {path}."),
    )
    .with("variableName", name)
    .with("searchPath", path)
}

/// A variable in the name of a column, where Spark shows its value as a literal.
pub(crate) fn printed(variable: &Variable, zone: Zone) -> Option<String> {
    let text = andiron_values::print::to_text(&variable.value.to_array().ok()?, zone).ok()?;
    let (text, type_name) = (text.value(0), sql_string(&variable.data_type));
    let literal = match variable.data_type {
        DataType::Null => "NULL".to_owned(),
        _ if variable.value.is_null() => format!("CAST(NULL AS {type_name})"),
        DataType::String => format!("'{}'", text.replace('\\', "\\\\").replace('\'', "\\'")),
        DataType::Byte => format!("{text}Y"),
        DataType::Short => format!("{text}S"),
        DataType::Long => format!("{text}L"),
        DataType::Float => format!("CAST('{text}' AS FLOAT)"),
        DataType::Double => format!("{text}D"),
        DataType::Decimal { .. } => format!("{text}BD"),
        DataType::Date | DataType::Timestamp | DataType::TimestampNtz => format!("{type_name} '{text}'"),
        _ => text.to_owned(),
    };
    Some(format!("variablereference(system.session.{}={literal})", variable.name))
}
