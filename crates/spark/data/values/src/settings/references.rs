//! Rejects the references to the server's process in SQL text and in the values of settings.

use andiron_plan::PlanError;

/// References with these prefixes are errors, because their values would show the server's process to every session.
const PROCESS_PREFIXES: [&str; 2] = ["env:", "system:"];

/// Fails if a text has `${env:NAME}` or `${system:NAME}`, which Spark would replace.
pub fn check_references(text: &str) -> Result<(), PlanError> {
    let references = text.split("${").skip(1).filter_map(|rest| Some(rest.split_once('}')?.0));
    let mut references = references.filter(|reference| !reference.contains(char::is_whitespace));
    let is_of_process = |reference: &&str| PROCESS_PREFIXES.iter().any(|prefix| reference.starts_with(prefix));
    let Some(reference) = references.find(is_of_process) else { return Ok(()) };
    let what = format!(
        "`${{{reference}}}` without a value from a Python script's launch, since a session cannot read the server's \
         environment. Give the value itself, or as a setting with `--conf key=VALUE` for `${{key}}`"
    );
    Err(PlanError::Unsupported { what })
}
