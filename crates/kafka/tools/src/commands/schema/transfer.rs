//! `andiron schema export` and `import`. Ids and version numbers are kept, as records and references name them.
//!
//! An export is `{"config": …, "subjects": {NAME: {"config": …, "mode": …, "versions": […]}}}` with the API's own objects.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use andiron_registry_client::{
    Method, RegistryClient, RegistryError, Schema, SchemaId, SchemaVersion, context_of, escape, optional,
};
use anyhow::{Context as _, bail, ensure};
use serde_json::{Map, Value, json};

use crate::print::print_error;

/// The members of a version that a registration takes.
const MEMBERS: [&str; 7] = ["version", "id", "schemaType", "schema", "references", "metadata", "ruleSet"];

fn registration(version: &Value) -> Value {
    MEMBERS.into_iter().filter_map(|name| Some((name, version.get(name)?.clone()))).collect()
}

/// A subject's own `config` or `mode`.
fn setting(client: &RegistryClient, kind: &str, subject: &str) -> Result<Option<Value>, RegistryError> {
    optional(client.get(&format!("/{kind}/{}", escape(subject))))
}

/// The named subjects and those that they refer to; without names, the whole registry.
pub(super) fn export(client: &RegistryClient, mut names: Vec<String>) -> anyhow::Result<Value> {
    let (mut export, mut subjects) = (json!({}), BTreeMap::new());
    if names.is_empty() {
        names = client.subjects(true)?;
        export["config"] = client.get("/config")?;
    }
    while let Some(name) = names.pop() {
        if subjects.contains_key(&name) {
            continue;
        }
        let live = optional(client.versions(&name, false))?.unwrap_or_default();
        let mut versions = Vec::new();
        for number in client.versions(&name, true)? {
            let mut version = registration(&client.version_json(&name, number)?);
            let schema =
                Schema::from_json(&version).with_context(|| format!("{name} version {number} has no schema"))?;
            names.extend(schema.references.iter().map(|reference| reference.qualified_subject(&name)));
            version["deleted"] = json!(!live.contains(&number));
            versions.push(version);
        }
        let (config, mode) = (setting(client, "config", &name)?, setting(client, "mode", &name)?);
        subjects.insert(name, json!({"config": config, "mode": mode, "versions": versions}));
    }
    export["subjects"] = json!(subjects);
    Ok(export)
}

/// A version in an export.
struct Entry<'a> {
    subject: &'a str,
    parsed: SchemaVersion,
    json: &'a Value,
}

/// Loads an export: the numbers of versions that were added and that were there. A conflict is found before anything is written.
pub(super) fn import(client: &RegistryClient, text: &str) -> anyhow::Result<(usize, usize)> {
    const NO_EXPORT: &str = "the file is not the output of andiron schema export";
    let export: Value = serde_json::from_str(text).context(NO_EXPORT)?;
    let subjects = export["subjects"].as_object().context(NO_EXPORT)?;
    let entries = entries(subjects).context(NO_EXPORT)?;
    let (total, mut missing) = (entries.len(), Vec::new());
    for entry in entries {
        if !is_present(client, &entry).context("nothing was imported")? {
            missing.push(entry);
        }
    }

    let missing = in_dependency_order(missing)?;
    if export["config"].is_object() && client.get("/config")? != export["config"] {
        if client.subjects(true)?.is_empty() {
            put_config(client, "/config", &export["config"])?;
        } else {
            print_error(
                "andiron: the registry has subjects already and keeps its global configuration, which differs from the export's",
            );
        }
    }

    for entry in &missing {
        add(client, entry).with_context(|| format!("importing {} version {}", entry.subject, entry.parsed.version))?;
    }
    // What refers to a version must be deleted before it.
    for entry in missing.iter().rev().filter(|entry| entry.json["deleted"] == true) {
        let path = format!("/subjects/{}/versions/{}", escape(entry.subject), entry.parsed.version);
        client.request(Method::DELETE, &path, None)?;
    }
    for (name, subject) in subjects {
        if subject["config"].is_object() && setting(client, "config", name)?.is_none() {
            put_config(client, &format!("/config/{}", escape(name)), &subject["config"])?;
        }
        if subject["mode"].is_object() && setting(client, "mode", name)?.is_none() {
            put_mode(client, name, &subject["mode"])?;
        }
    }
    Ok((missing.len(), total - missing.len()))
}

fn entries(subjects: &Map<String, Value>) -> Option<Vec<Entry<'_>>> {
    let mut entries = Vec::new();
    for (subject, content) in subjects {
        for json in content["versions"].as_array()? {
            let parsed = SchemaVersion::from_json(json).filter(|parsed| parsed.version > 0 && !subject.is_empty())?;
            entries.push(Entry { subject, parsed, json });
        }
    }
    Some(entries)
}

/// Whether the registry has the version; an error if it cannot take it.
fn is_present(client: &RegistryClient, entry: &Entry<'_>) -> anyhow::Result<bool> {
    let (subject, SchemaVersion { id, version, schema }) = (entry.subject, &entry.parsed);
    // For a subject without a context, a registry looks in all contexts.
    let existing = optional(client.version_json(subject, *version))?.filter(|json| json["subject"] == subject);
    if let Some(existing) = existing {
        let is_same = SchemaVersion::from_json(&existing).as_ref() == Some(&entry.parsed);
        ensure!(is_same, "{subject} version {version} exists with another schema or id");
        return Ok(true);
    }
    let context = context_of(subject);
    let users = optional(client.get(&format!("/schemas/ids/{id}/subjects?deleted=true&subject={}", escape(context))))?;
    let is_taken = users.is_some_and(|users| users[0].as_str().is_some_and(|user| context_of(user) == context));
    if is_taken && client.by_id(SchemaId::Number(*id), context)?.is_some_and(|other| other != *schema) {
        bail!("the id {id} of {subject} version {version} belongs to another schema in this registry");
    }
    let mode = client.get(&format!("/mode/{}?defaultToGlobal=true", escape(subject)))?;
    ensure!(!mode["mode"].as_str().is_some_and(|mode| mode.starts_with("READONLY")), "{subject} is read-only");
    Ok(false)
}

/// Each version after those that it refers to, and after the earlier ones of its subject.
fn in_dependency_order(mut rest: Vec<Entry<'_>>) -> anyhow::Result<Vec<Entry<'_>>> {
    let mut ordered = Vec::new();
    let mut pending: BTreeSet<_> = rest.iter().map(|entry| (entry.subject.to_owned(), entry.parsed.version)).collect();
    while !rest.is_empty() {
        let (before, mut blocked) = (ordered.len(), HashSet::new());
        for entry in std::mem::take(&mut rest) {
            let mut references = entry.parsed.schema.references.iter();
            if blocked.contains(entry.subject)
                || references.any(|of| pending.contains(&(of.qualified_subject(entry.subject), of.version)))
            {
                blocked.insert(entry.subject);
                rest.push(entry);
            } else {
                pending.remove(&(entry.subject.to_owned(), entry.parsed.version));
                ordered.push(entry);
            }
        }
        ensure!(ordered.len() > before, "the references in the export form a cycle");
    }
    Ok(ordered)
}

/// Registers a version in the mode IMPORT, which the subject has only for this request.
fn add(client: &RegistryClient, entry: &Entry<'_>) -> Result<(), RegistryError> {
    let (name, before) = (escape(entry.subject), setting(client, "mode", entry.subject)?);
    put_mode(client, entry.subject, &json!({"mode": "IMPORT"}))?;
    let registered =
        client.request(Method::POST, &format!("/subjects/{name}/versions"), Some(&registration(entry.json)));
    let restored = match before {
        Some(mode) => put_mode(client, entry.subject, &mode),
        None => client.request(Method::DELETE, &format!("/mode/{name}"), None).map(drop),
    };
    registered.and(restored)
}

fn put_mode(client: &RegistryClient, subject: &str, mode: &Value) -> Result<(), RegistryError> {
    client.request(Method::PUT, &format!("/mode/{}?force=true", escape(subject)), Some(mode)).map(drop)
}

/// The level has one name in responses and another in requests.
fn put_config(client: &RegistryClient, path: &str, config: &Value) -> Result<(), RegistryError> {
    let members = config.as_object().into_iter().flatten();
    let body: Value =
        members.map(|(name, value)| (name.replace("compatibilityLevel", "compatibility"), value.clone())).collect();
    client.request(Method::PUT, path, Some(&body)).map(drop)
}
