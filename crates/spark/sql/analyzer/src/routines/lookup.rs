//! Which function a name means, also within the definition of a view or of another function.

use std::sync::Arc;

use andiron_catalog::routines::Function;
use andiron_catalog::{CatalogSession, functions, restriction};
use andiron_values::SparkError;
use andiron_values::error::quote_name;

/// The view or function whose definition is being resolved.
#[derive(Debug, Clone, Copy)]
pub struct Owner<'a> {
    pub name: &'a str,
    pub is_function: bool,
    /// The database of unqualified names.
    pub database: &'a str,
    pub is_permanent: bool,
    /// Whether it is being created.
    pub is_new: bool,
}

impl Owner<'_> {
    /// The error for a permanent object that refers to a temporary one. `kind` is VIEW, FUNCTION or VARIABLE.
    pub fn refers_to_temporary(&self, kind: &str, name: &str) -> SparkError {
        let (permanent, temporary) = (quote_name(self.name), quote_name(name));
        let own = if self.is_function { "FUNCTION" } else { "VIEW" };
        let message = format!(
            "Cannot create the persistent object {permanent} of the type {own} because it references to the temporary \
             object {temporary} of the type {kind}. Please make the temporary object {temporary} persistent, or make the \
             persistent object {permanent} temporary."
        );
        SparkError::analysis("INVALID_TEMP_OBJ_REFERENCE", "42K0F", message)
            .with("obj", own)
            .with("objName", permanent)
            .with("tempObj", kind)
            .with("tempObjName", temporary)
    }
}

/// Finds the function of a call whose name is not built in. `is_python` tells whether the session has registered a
/// Python function of that name.
pub async fn function(
    session: &CatalogSession,
    (name, is_table): (&str, bool),
    is_python: bool,
    owner: Option<Owner<'_>>,
) -> Result<Option<Arc<Function>>, SparkError> {
    let mut parts = Vec::from_iter(name.split('.').map(str::to_owned));
    let temporary = functions::temporary(session, &parts);
    let found = match owner.filter(|owner| owner.is_permanent) {
        Some(owner) if owner.is_new && (temporary.is_some() || is_python && owner.is_function) => {
            return Err(owner.refers_to_temporary("FUNCTION", name));
        }
        None if temporary.is_some() || is_python => temporary,
        _ if restriction::is_confined(session) => None,
        _ if parts.len() > 3 && !is_python => {
            let message = format!("{} is not a valid identifier as it has more than 3 name parts.", quote_name(name));
            return Err(SparkError::analysis("IDENTIFIER_TOO_MANY_NAME_PARTS", "42601", message));
        }
        _ => {
            if let (Some(owner), [_]) = (owner, parts.as_slice()) {
                parts.insert(0, owner.database.to_owned());
            }
            functions::stored(session, &parts).await?
        }
    };

    match found {
        Some(function) if function.definition.is_table != is_table => Err(wrong_kind(&function)),
        found => Ok(found),
    }
}

fn wrong_kind(function: &Function) -> SparkError {
    let name = quote_name(&function.name.join("."));
    let (class, used, defined) = match function.definition.is_table {
        true => ("NOT_A_SCALAR_FUNCTION", "scalar expression", "table"),
        false => ("NOT_A_TABLE_FUNCTION", "table function", "scalar"),
    };
    let message = format!("{name} appears as a {used} here, but the function was defined as a {defined} function.");
    SparkError::analysis(class, "42887", message).with("functionName", name)
}

/// The error for a function that calls itself. `path` ends with the function that occurs again.
pub fn cycle(path: &[String]) -> SparkError {
    let path = path.join(" -> ").replace("()", "");
    SparkError::analysis("CYCLIC_FUNCTION_REFERENCE", "42887", format!("Cyclic function reference detected: {path}."))
        .with("path", path)
}
