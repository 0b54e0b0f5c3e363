//! Registration: a submitted schema matches an existing version, becomes a new version, or is rejected.

use std::collections::BTreeSet;
use std::sync::Arc;

use andiron_schemas::{Parsed, Strictness};

use crate::compatibility::{EarlierVersion, check, parse_registered, resolve};
use crate::config::{Config, Mode};
use crate::error::RegistryError;
use crate::limits::RECORD_BYTES_MAX;
use crate::record::{Key, Record, SchemaValue};
use crate::request::{Reply, SchemaRequest};
use crate::schema::{Metadata, Reference, RuleSet, Schema};
use crate::state::{State, Version};
use crate::subject::{DEFAULT_CONTEXT, Subject};

/// A schema in its stored form, together with its parsed representation.
pub(crate) struct Canonical {
    pub(crate) schema: Schema,
    pub(crate) parsed: Parsed,
}

/// Parses a submitted schema and converts it to its stored form.
pub(crate) fn canonical(
    state: &State,
    subject: &str,
    schema: &Schema,
    normalize: bool,
    strictness: Strictness,
) -> Result<Canonical, RegistryError> {
    if schema.text.trim().is_empty() {
        return Err(RegistryError::InvalidSchema("Empty schema".to_owned()));
    }

    let type_name = schema.kind.word();
    let invalid = |reason: String| {
        let references = schema
            .references
            .iter()
            .map(|r| format!("{{name='{}', subject='{}', version={}}}", r.name, r.subject, r.version));
        let references = references.collect::<Vec<_>>().join(", ");
        RegistryError::InvalidSchema(format!(
            "Invalid schema of type {type_name}, details: Invalid schema {{subject={subject}}} with refs [{references}] of type {type_name}, details: {reason}"
        ))
    };

    let mut references = pin_latest_versions(state, subject, &schema.references);
    let resolved = resolve(state, subject, &references, strictness == Strictness::Known).map_err(invalid)?;
    let mut parsed = Parsed::parse(schema.kind, &schema.text, &resolved, strictness).map_err(invalid)?;
    if normalize {
        parsed = parsed.normalized();
        references.sort_by(|a, b| (&a.subject, a.version).cmp(&(&b.subject, b.version)));
        references.dedup();
    }

    let schema = Schema { text: parsed.canonical(), references, ..schema.clone() };
    Ok(Canonical { schema, parsed })
}

/// Replaces version -1 in references with the number of the latest version.
fn pin_latest_versions(state: &State, subject: &str, references: &[Reference]) -> Vec<Reference> {
    let pinned = references.iter().map(|reference| {
        let referred = Subject::parse(subject).relative(&reference.subject).qualified();
        let latest = state.version(&referred, None, false).filter(|_| reference.version == -1);
        Reference { version: latest.map_or(reference.version, |version| version.number), ..reference.clone() }
    });
    pinned.collect()
}

/// Finds the version of a subject that has this schema or an equivalent one.
pub(crate) fn find<'s>(
    state: &'s State,
    subject: &str,
    wanted: &Canonical,
    include_deleted: bool,
) -> Option<&'s Version> {
    let context = Subject::parse(subject).context;
    if let Some((_, usages)) = state.by_guid(context, wanted.schema.guid())
        && let Some(number) = usages.get(subject)
        && let Some(version) = state.version(subject, Some(*number), include_deleted)
    {
        return Some(version);
    }
    state
        .versions(subject)
        .rev()
        .filter(|version| include_deleted || !version.deleted)
        .find(|version| is_equivalent(state, wanted, version))
}

fn is_equivalent(state: &State, wanted: &Canonical, version: &Version) -> bool {
    let (new, old) = (&wanted.schema, &*version.schema);
    let inlines_references = new.references.is_empty() && !old.references.is_empty();
    let is_same_version = |metadata: &Option<Metadata>| {
        metadata
            .as_ref()
            .and_then(Metadata::confluent_version)
            .is_none_or(|number| number == version.number.to_string())
    };
    new.kind == old.kind
        && (new.references == old.references || inlines_references)
        && new.rule_set == old.rule_set
        && is_same_version(&new.metadata)
        && without_version(&new.metadata) == without_version(&old.metadata)
        && parse_registered(state, &version.subject, old).is_ok_and(|old| wanted.parsed.is_equivalent(&old))
}

/// Metadata without the optional property `confluent:version`.
fn without_version(metadata: &Option<Metadata>) -> Metadata {
    let mut metadata = metadata.clone().unwrap_or_default();
    metadata.set_confluent_version(None);
    metadata
}

/// Returns the records that register a schema, and the reply. There are no records if it is already registered.
pub(crate) fn register(
    state: &State,
    now: i64,
    subject: &Arc<str>,
    request: &SchemaRequest,
    normalize: bool,
    force: bool,
) -> Result<(Vec<Record>, Reply), RegistryError> {
    let (mode, config) = (state.mode_in_scope(subject), state.config_in_scope(subject));
    check_mode(subject, mode, request)?;

    let latest = state.version(subject, None, false);
    let next = state.versions(subject).next_back().map_or(1, |version| version.number.saturating_add(1));
    let mut schema = request.schema.clone();
    if !mode.is_import() {
        inherit(&config, &mut schema, latest, request.version, next)?;
    }
    let is_new = request.id.is_none() && config.flag("validateNewSchemas").unwrap_or(true);
    let strictness = if is_new { Strictness::New } else { Strictness::Known };
    let new = canonical(state, subject, &schema, normalize && !mode.is_import(), strictness)?;

    let context = Subject::parse(subject).context;
    let guid = new.schema.guid();
    let known = state.by_guid(context, guid).filter(|(id, _)| request.id.is_none_or(|wanted| wanted == *id));
    if request.version == 0
        && let Some(version) = find(state, subject, &new, false)
        && request.id.is_none_or(|wanted| wanted == version.id)
    {
        return Ok((Vec::new(), registered(version)));
    }

    if !mode.is_import() && !force {
        let problems = incompatibilities(state, &config, &new, state.versions(subject).rev().filter(|v| !v.deleted));
        if !problems.is_empty() {
            return Err(RegistryError::Incompatible { subject: subject.to_string(), details: problems });
        }
    }

    let number = if request.version > 0 { request.version } else { next };
    if number != next && !mode.is_import() {
        return Err(RegistryError::InvalidSchema("Version is not one more than previous version".to_owned()));
    }
    let id = known.map(|(id, _)| id).or(request.id);
    let id = match id {
        Some(id) => check_id(state, context, id, &new.schema)?,
        None => state.last_id(context).checked_add(1).ok_or_else(|| {
            RegistryError::Store(
                "Error while registering the schema due to generating an ID that is already in use.".to_owned(),
            )
        })?,
    };

    let value = SchemaValue { id, guid, schema: new.schema, deleted: false };
    let records = records(state, now, subject, number, &value)?;
    Ok((records, Reply::Registered { schema: Arc::new(value.schema), number, id, guid }))
}

fn registered(version: &Version) -> Reply {
    Reply::Registered {
        schema: Arc::clone(&version.schema),
        number: version.number,
        id: version.id,
        guid: version.guid,
    }
}

fn check_mode(subject: &str, mode: Mode, request: &SchemaRequest) -> Result<(), RegistryError> {
    if mode.is_read_only() {
        Err(RegistryError::mode(subject, "in read-only mode"))
    } else if request.id.is_some() && !mode.is_import() {
        Err(RegistryError::mode(subject, "not in import mode"))
    } else if request.id.is_none() && mode != Mode::ReadWrite {
        Err(RegistryError::mode(subject, "not in read-write mode"))
    } else {
        Ok(())
    }
}

/// Fills in what the request omits from the latest version, and applies the config's metadata and rules.
fn inherit(
    config: &Config,
    schema: &mut Schema,
    latest: Option<&Version>,
    wanted: i32,
    next: i32,
) -> Result<(), RegistryError> {
    if schema.text.trim().is_empty() {
        let Some(latest) = latest else { return Err(RegistryError::InvalidSchema("Empty schema".to_owned())) };
        schema.text = latest.schema.text.clone();
        schema.kind = latest.schema.kind;
        schema.references = latest.schema.references.clone();
    }
    merge_settings(config, schema, latest);
    let has_version = schema.metadata.as_ref().is_some_and(|metadata| metadata.confluent_version().is_some());
    if wanted != 0 || has_version {
        schema.metadata.get_or_insert_default().set_confluent_version(Some(next));
    }
    Ok(())
}

/// Merges the metadata and rules of a new version. In ascending precedence: the config's defaults, the schema's own (or
/// else the latest version's), the config's overrides.
pub(crate) fn merge_settings(config: &Config, schema: &mut Schema, latest: Option<&Version>) {
    let metadata = schema.metadata.take().or_else(|| latest.and_then(|latest| latest.schema.metadata.clone()));
    let metadata = Metadata::merge(config.metadata("defaultMetadata"), metadata);
    schema.metadata = Metadata::merge(metadata, config.metadata("overrideMetadata"));
    let rules = schema.rule_set.take().or_else(|| latest.and_then(|latest| latest.schema.rule_set.clone()));
    let rules = RuleSet::merge(config.rule_set("defaultRuleSet"), rules);
    schema.rule_set = RuleSet::merge(rules, config.rule_set("overrideRuleSet"));
}

/// Returns the incompatibilities of a schema with earlier versions, which are ordered latest first.
pub(crate) fn incompatibilities<'s>(
    state: &'s State,
    config: &Config,
    new: &Canonical,
    earlier: impl Iterator<Item = &'s Version>,
) -> Vec<String> {
    let group = |schema: &Schema| {
        let name = config.text("compatibilityGroup")?;
        schema.metadata.as_ref()?.properties.get(name).cloned()
    };
    let own = group(&new.schema);

    let mut earlier = earlier.peekable();
    let validates_fields = config.flag("validateFields").unwrap_or_default();
    let mut problems = Vec::new();
    if validates_fields {
        problems = reserved_fields(new, earlier.peek().map(|latest| &*latest.schema));
    }

    let earlier = earlier.filter(|version| group(&version.schema) == own).map(|version| EarlierVersion {
        number: version.number,
        schema: parse_registered(state, &version.subject, &version.schema),
        text: version.schema.text.clone(),
    });
    problems.extend(check(&new.parsed, earlier, config));
    if !problems.is_empty() {
        let level = config.level().word();
        problems.push(format!("{{validateFields: '{validates_fields}', compatibility: '{level}'}}"));
    }
    problems
}

/// Checks that reserved fields stay reserved and are not used.
fn reserved_fields(new: &Canonical, latest: Option<&Schema>) -> Vec<String> {
    let reserved = |schema: &Schema| -> BTreeSet<String> {
        let list = schema.metadata.as_ref().and_then(|metadata| metadata.properties.get("confluent:reserved"));
        let names = list.into_iter().flat_map(|list| list.split(',')).map(str::trim).filter(|name| !name.is_empty());
        names.map(str::to_owned).collect()
    };
    let new_names = reserved(&new.schema);
    let removed = latest.map(reserved).unwrap_or_default().into_iter().filter(|name| !new_names.contains(name));
    let removed = removed.map(|name| {
        format!("The new schema has reserved field {name} removed from its metadata which is present in the old schema's metadata.")
    });
    let used = new_names.iter().filter(|name| new.parsed.has_field(name));
    let used = used.map(|name| format!("The new schema has field that conflicts with the reserved field {name}."));
    removed.chain(used).collect()
}

/// Checks that an id supplied by the client is not assigned to another schema.
fn check_id(state: &State, context: &str, id: i32, schema: &Schema) -> Result<i32, RegistryError> {
    match state.usages(context, id).next() {
        Some(version) if *version.schema != *schema => {
            let context = Subject { context, name: "" }.prefix();
            Err(RegistryError::NotPermitted(format!(
                "Overwrite new schema with id {id} in context {context} is not permitted."
            )))
        }
        _ => Ok(id),
    }
}

fn records(
    state: &State,
    now: i64,
    subject: &Arc<str>,
    number: i32,
    value: &SchemaValue,
) -> Result<Vec<Record>, RegistryError> {
    let mut records = Vec::new();
    let context = Subject::parse(subject).context;
    if context != DEFAULT_CONTEXT && !state.has_context(context) {
        records.push(Record::context(now, &context.into()));
    }

    // The new version replaces soft-deleted versions of the same schema.
    let replaced = state.versions(subject).filter(|old| old.deleted && old.id == value.id && old.number < number);
    for old in replaced.filter(|old| state.referenced_by(subject, old.number, true).is_empty()) {
        let key = Key::Schema { subject: Arc::clone(subject), version: old.number };
        records.push(Record::tombstone(now, &key));
    }

    let record = Record::schema(now, subject, number, value);
    if record.key.len() + record.value.as_ref().map_or(0, String::len) > RECORD_BYTES_MAX {
        return Err(RegistryError::SchemaTooLarge);
    }
    records.push(record);
    Ok(records)
}
