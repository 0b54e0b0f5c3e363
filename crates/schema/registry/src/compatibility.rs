//! Resolves the references of a schema, and checks it against earlier versions.

use std::collections::HashSet;

use andiron_schemas::{DIFFERENT_TYPE, Parsed, Sides, Strictness};

use crate::config::{Config, Level};
use crate::limits::{QUOTED_SCHEMA_MAX, REFERENCED_BYTES_MAX};
use crate::schema::{Reference, Schema};
use crate::state::State;
use crate::subject::Subject;

/// Referenced schemas as pairs of name and text, in dependency order.
pub(crate) type Resolved = Vec<(String, String)>;

/// Parses a registered schema with its references.
pub(crate) fn parse_registered(state: &State, subject: &str, schema: &Schema) -> Result<Parsed, String> {
    let references = resolve(state, subject, &schema.references, true)?;
    Parsed::parse(schema.kind, &schema.text, &references, Strictness::Known)
}

/// Resolves references transitively, each name once. Registered schemas may reference soft-deleted versions:
/// `include_deleted`.
pub(crate) fn resolve(
    state: &State,
    subject: &str,
    references: &[Reference],
    include_deleted: bool,
) -> Result<Resolved, String> {
    // An iterative depth-first search: a schema is emitted after its dependencies.
    enum Step {
        Visit(String, Reference),
        Emit(String, String),
    }

    let visit = |subject: &str, references: &[Reference]| -> Vec<Step> {
        references.iter().rev().map(|reference| Step::Visit(subject.to_owned(), reference.clone())).collect()
    };
    let mut steps = visit(subject, references);
    let (mut seen, mut resolved, mut bytes) = (HashSet::new(), Resolved::new(), 0);

    while let Some(step) = steps.pop() {
        match step {
            Step::Emit(name, text) => resolved.push((name, text)),
            Step::Visit(subject, reference) => {
                let referred = Subject::parse(&subject).relative(&reference.subject).qualified();
                let number = Some(reference.version).filter(|version| *version != -1);
                let Some(version) = state.version(&referred, number, include_deleted) else {
                    return Err(format!(
                        "No schema reference found for subject \"{referred}\" and version {}",
                        reference.version
                    ));
                };

                if !seen.insert(reference.name.clone()) {
                    continue;
                }
                bytes += version.schema.text.len();
                if bytes > REFERENCED_BYTES_MAX {
                    return Err("the referenced schemas are too large".to_owned());
                }
                steps.push(Step::Emit(reference.name, version.schema.text.clone()));
                steps.extend(visit(&version.subject, &version.schema.references));
            }
        }
    }
    Ok(resolved)
}

/// An earlier schema to compare with.
pub(crate) struct EarlierVersion {
    pub(crate) number: i32,
    pub(crate) schema: Result<Parsed, String>,
    pub(crate) text: String,
}

/// Returns the incompatibilities of a new schema with earlier ones, which are ordered latest first and parsed lazily.
pub(crate) fn check(new: &Parsed, earlier: impl Iterator<Item = EarlierVersion>, config: &Config) -> Vec<String> {
    let level = config.level();
    if level == Level::None {
        return Vec::new();
    }
    let count = if level.is_transitive() { usize::MAX } else { 1 };
    for earlier in earlier.take(count) {
        let problems = check_one(new, &earlier, config.is_lenient(), level);
        if !problems.is_empty() {
            return problems;
        }
    }
    Vec::new()
}

fn check_one(new: &Parsed, earlier: &EarlierVersion, is_lenient: bool, level: Level) -> Vec<String> {
    let old = match &earlier.schema {
        Ok(old) => old,
        Err(reason) => return vec![format!("Version {} cannot be parsed: {reason}", earlier.number)],
    };
    if std::mem::discriminant(new) != std::mem::discriminant(old) {
        return vec![DIFFERENT_TYPE.to_owned()];
    }

    let forward = || old.incompatibilities(new, is_lenient, Sides::FORWARD);
    let backward = || new.incompatibilities(old, is_lenient, Sides::BACKWARD);
    let quote = |mut problems: Vec<String>| {
        if !problems.is_empty() {
            problems.push(format!("{{oldSchemaVersion: {}}}", earlier.number));
            problems.push(match earlier.text.char_indices().nth(QUOTED_SCHEMA_MAX) {
                None => format!("{{oldSchema: '{}'}}", earlier.text),
                Some((end, _)) => format!("{{oldSchema: <truncated> '{}...'}}", &earlier.text[..end]),
            });
        }
        problems
    };

    match level {
        Level::None => Vec::new(),
        Level::Backward | Level::BackwardTransitive => quote(backward()),
        Level::Forward | Level::ForwardTransitive => quote(forward()),
        Level::Full | Level::FullTransitive => {
            let mut problems = forward();
            problems.extend(quote(backward()));
            problems
        }
    }
}
