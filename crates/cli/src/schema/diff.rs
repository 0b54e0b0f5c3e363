//! `andiron schema diff`: the lines that differ between two schemas in their canonical form.

use std::process::ExitCode;

use andiron_client::schema_registry::{Schema, optional};
use andiron_registry::canonical_text;
use anyhow::{Context as _, anyhow};
use clap::Args;
use serde_json::json;

use super::source::{FileOptions, indented, language};
use super::{LATEST, Session, explain, version};
use crate::tools::print::say;

/// Unchanged lines that are shown around a change.
const CONTEXT: usize = 3;
/// Pairs of lines that are compared; beyond it the whole changed part is shown as replaced.
const PAIRS_MAX: usize = 16_000_000;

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
        let hunks = unified(&self.text(session, &old.schema)?, &self.text(session, &new)?);
        let diff = if hunks.is_empty() { hunks } else { format!("--- {old_name}\n+++ {new_name}\n{hunks}") };
        if !session.json {
            say(if diff.is_empty() { "No differences." } else { &diff });
        }
        Ok(session.verdict(&old_name, &reasons, json!({"diff": diff})))
    }

    fn text(&self, session: &Session, schema: &Schema) -> anyhow::Result<String> {
        let kind = language(&schema.kind).map_err(|reason| anyhow!(reason))?;
        let canonical = canonical_text(kind, &schema.text, &session.client.resolve(&self.subject, schema)?);
        let references =
            schema.references.iter().map(|of| format!("reference {}={}:{}\n", of.name, of.subject, of.version));
        Ok(references.chain([indented(canonical.as_ref().unwrap_or(&schema.text))]).collect())
    }
}

/// All lines of both texts, each after `-`, `+` or a space, by their longest common subsequence.
fn edits<'a>(old: &[&'a str], new: &[&'a str]) -> Vec<(char, &'a str)> {
    let head = old.iter().zip(new).take_while(|(a, b)| a == b).count();
    let tail = old[head..].iter().rev().zip(new[head..].iter().rev()).take_while(|(a, b)| a == b).count();
    let (removed, added) = (&old[head..old.len() - tail], &new[head..new.len() - tail]);
    let mut out: Vec<_> = old[..head].iter().map(|line| (' ', *line)).collect();
    let (mut i, mut j) = (0, 0);
    if removed.len().saturating_mul(added.len()) <= PAIRS_MAX {
        let mut common = vec![vec![0u16; added.len() + 1]; removed.len() + 1];
        for (i, a) in removed.iter().enumerate().rev() {
            for (j, b) in added.iter().enumerate().rev() {
                common[i][j] = if a == b { common[i + 1][j + 1] + 1 } else { common[i + 1][j].max(common[i][j + 1]) };
            }
        }
        while let (Some(a), Some(b)) = (removed.get(i), added.get(j)) {
            let edit = if a == b {
                (' ', *a)
            } else if common[i + 1][j] >= common[i][j + 1] {
                ('-', *a)
            } else {
                ('+', *b)
            };
            (i, j) = (i + usize::from(edit.0 != '+'), j + usize::from(edit.0 != '-'));
            out.push(edit);
        }
    }
    for (sign, lines) in [('-', &removed[i..]), ('+', &added[j..]), (' ', &old[old.len() - tail..])] {
        out.extend(lines.iter().map(|line| (sign, *line)));
    }
    out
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
