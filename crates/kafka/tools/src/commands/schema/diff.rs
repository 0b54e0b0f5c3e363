//! `andiron schema diff`: the lines that differ between two schemas in their canonical form.

use std::process::ExitCode;

use andiron_inspect::serdes::comparable_text;
use andiron_registry::lines::edits;
use andiron_registry_client::optional;
use anyhow::Context as _;
use clap::Args;
use serde_json::json;

use super::{LATEST, Session, explain, version};
use crate::input::schema_file::FileOptions;
use crate::print::print_line;

/// Unchanged lines that are shown around a change.
const CONTEXT: usize = 3;

#[derive(Debug, Args)]
pub(super) struct Diff {
    /// The subject
    subject: String,
    /// The new schema: a file, a version number or latest
    #[arg(value_name = "FILE|VERSION", default_value = "latest")]
    new: String,
    /// The old version (default: the latest for a file, else the version before)
    #[arg(long, value_name = "VERSION", value_parser = version)]
    from: Option<i32>,
    #[command(flatten)]
    options: FileOptions,
}

impl Diff {
    pub(super) fn run(&self, session: &Session) -> anyhow::Result<ExitCode> {
        let (client, subject) = (&session.client, &self.subject);
        let (mut new, new_name, previous) = match version(&self.new) {
            Ok(number) => {
                let found = client.version(subject, number)?;
                let previous =
                    client.versions(subject, false)?.into_iter().filter(|other| *other < found.version).max();
                (found.schema, format!("{subject} version {}", found.version), previous)
            }
            Err(_) => (self.options.read(self.new.as_ref())?, self.new.clone(), Some(LATEST)),
        };
        let from = self.from.or(previous).with_context(|| format!("there is no version before {new_name}"))?;
        let old = client.version(subject, from)?;
        let reasons = optional(client.incompatibilities(subject, Some(old.version), &new, false)).map_err(explain)?;
        let old_name = format!("{subject} version {}", old.version);
        let reasons = reasons.with_context(|| format!("{old_name} is deleted"))?;

        for reference in new.references.iter_mut().filter(|reference| reference.version == LATEST) {
            reference.version = client.version(&reference.qualified_subject(subject), LATEST)?.version;
        }
        let hunks = unified(&comparable_text(client, subject, &old.schema)?, &comparable_text(client, subject, &new)?);
        let diff = if hunks.is_empty() { hunks } else { format!("--- {old_name}\n+++ {new_name}\n{hunks}") };
        if !session.json {
            print_line(if diff.is_empty() { "No differences." } else { &diff });
        }
        Ok(session.verdict(&old_name, &reasons, json!({"diff": diff})))
    }
}

/// The hunks of a unified diff.
fn unified(old: &str, new: &str) -> String {
    let edits = edits(&old.lines().collect::<Vec<_>>(), &new.lines().collect::<Vec<_>>());
    let is_shown = |at: &usize| {
        edits[at.saturating_sub(CONTEXT)..edits.len().min(at + CONTEXT + 1)].iter().any(|edit| edit.0 != ' ')
    };
    let shown: Vec<usize> = (0..edits.len()).filter(is_shown).collect();
    let mut out = String::new();
    for run in shown.chunk_by(|a, b| a + 1 == *b) {
        let (before, hunk) = (&edits[..run[0]], &edits[run[0]..run[0] + run.len()]);
        let range = |other: char| {
            let count = |part: &[(char, &str)]| part.iter().filter(|edit| edit.0 != other).count();
            format!("{},{}", count(before) + 1, count(hunk))
        };
        out.push_str(&format!("@@ -{} +{} @@\n", range('+'), range('-')));
        out.extend(hunk.iter().map(|(sign, line)| format!("{sign}{line}\n")));
    }
    out
}
