//! The registry state, materialized from the `_schemas` topic. Structural sharing makes clones cheap.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use andiron_schemas::json::Json;
use rpds::{HashTrieMapSync, RedBlackTreeMapSync};

use crate::config::{Config, Mode};
use crate::record::{Key, Record, SchemaValue};
use crate::schema::{Guid, Schema};
use crate::subject::{GLOBAL_CONTEXT, Subject};

/// A version of a subject.
#[derive(Clone, Debug)]
pub struct Version {
    /// The context-qualified subject name.
    pub subject: Arc<str>,
    /// The version number, starting at 1.
    pub number: i32,
    /// The schema's id in the subject's context.
    pub id: i32,
    /// The schema's GUID.
    pub guid: Guid,
    pub schema: Arc<Schema>,
    /// Whether the version is soft-deleted.
    pub deleted: bool,
    /// The record's timestamp, in milliseconds.
    pub timestamp: i64,
}

/// A schema that has an id.
#[derive(Clone, Debug)]
struct IdEntry {
    guid: Guid,
    schema: Arc<Schema>,
    /// Maps each subject that uses the schema to its latest version that does.
    usages: Arc<BTreeMap<Arc<str>, i32>>,
}

impl Version {
    /// The `_schemas` record value for this version, with the given soft-delete flag.
    pub(crate) fn value(&self, deleted: bool) -> SchemaValue {
        SchemaValue { id: self.id, guid: self.guid, schema: (*self.schema).clone(), deleted }
    }
}

type Context = Arc<str>;
type Versions = Arc<BTreeMap<i32, Version>>;
/// The ids of schemas, each with its context.
type Ids = Arc<BTreeSet<(Context, i32)>>;

/// All subjects, schemas, configs, modes and contexts.
#[derive(Clone, Debug, Default)]
pub struct State {
    subjects: RedBlackTreeMapSync<Arc<str>, Versions>,
    ids: HashTrieMapSync<(Context, i32), IdEntry>,
    guids: HashTrieMapSync<(Context, Guid), i32>,
    last_ids: HashTrieMapSync<Context, i32>,
    referenced_by: HashTrieMapSync<(Arc<str>, i32), Ids>,
    configs: RedBlackTreeMapSync<Arc<str>, Arc<Config>>,
    modes: RedBlackTreeMapSync<Arc<str>, Mode>,
    contexts: RedBlackTreeMapSync<Arc<str>, ()>,
}

fn context_of(subject: &str) -> Context {
    Arc::from(Subject::parse(subject).context)
}

impl State {
    /// The versions of all subjects, soft-deleted ones too.
    pub fn all_versions(&self) -> impl Iterator<Item = &Version> {
        self.subjects.values().flat_map(|versions| versions.values())
    }

    /// Applies a record. Unknown and malformed records have no effect, as in Confluent's registry; malformed ones
    /// return an error for the caller to log.
    pub fn apply(&mut self, record: &Record) -> Result<(), String> {
        let key = Key::read(&record.key).map_err(|error| error.to_string())?;
        let value = record.value.as_deref().map(Json::parse).transpose().map_err(|error| error.to_string())?;
        let members = value.as_ref().and_then(Json::as_object);

        match (key, members) {
            (Key::Schema { subject, version }, None) => self.remove_version(&subject, version),
            (Key::Schema { subject, version }, Some(members)) => {
                let value = SchemaValue::read(members).ok_or("a version without a schema or an id")?;
                self.set_version(subject, version, value, record.timestamp)?;
            }
            (Key::Config { subject }, None) => {
                self.configs.remove_mut(&subject);
            }
            (Key::Config { subject }, Some(members)) => {
                self.configs.insert_mut(subject, Arc::new(Config::from_record(members)));
            }
            (Key::Mode { subject }, None) => {
                self.modes.remove_mut(&subject);
            }
            (Key::Mode { subject }, Some(members)) => {
                let mode = members.get("mode").and_then(Json::as_str).and_then(Mode::from_word);
                self.modes.insert_mut(subject, mode.ok_or("an unknown mode")?);
            }
            (Key::DeleteSubject { subject }, Some(members)) => {
                let until = members.get("version").and_then(Json::as_int).ok_or("a deletion without a version")?;
                self.update_versions(&subject, |number, version| version.deleted |= number <= until);
            }
            (Key::ClearSubject { subject }, Some(_)) => self.clear(&subject),
            (Key::Context { context }, None) => {
                self.contexts.remove_mut(&context);
            }
            (Key::Context { context }, Some(_)) => self.contexts.insert_mut(context, ()),
            (Key::DeleteSubject { .. } | Key::ClearSubject { .. }, None) | (Key::Other, _) => {}
        }
        Ok(())
    }

    fn set_version(
        &mut self,
        subject: Arc<str>,
        number: i32,
        value: SchemaValue,
        timestamp: i64,
    ) -> Result<(), String> {
        let context = context_of(&subject);
        let SchemaValue { id, guid, schema, deleted } = value;
        let known = self.ids.get(&(Arc::clone(&context), id));
        if known.is_some_and(|known| known.schema.text != schema.text) {
            return Err(format!("id {id} has another schema already"));
        }
        let schema = match known.filter(|known| known.guid == guid && *known.schema == schema) {
            Some(known) => Arc::clone(&known.schema),
            None => Arc::new(schema),
        };

        if self.subjects.get(&subject).and_then(|versions| versions.get(&number)).is_some_and(|old| old.id != id) {
            self.remove_version(&subject, number);
        }

        let mut usages =
            self.ids.get(&(Arc::clone(&context), id)).map(|known| Arc::clone(&known.usages)).unwrap_or_default();
        let last = Arc::make_mut(&mut usages).entry(Arc::clone(&subject)).or_insert(number);
        *last = number.max(*last);

        for reference in &schema.references {
            let target = (Subject::parse(&subject).relative(&reference.subject).qualified(), reference.version);
            let mut ids = self.referenced_by.get(&target).cloned().unwrap_or_default();
            Arc::make_mut(&mut ids).insert((Arc::clone(&context), id));
            self.referenced_by.insert_mut(target, ids);
        }

        let entry = IdEntry { guid, schema: Arc::clone(&schema), usages };
        self.ids.insert_mut((Arc::clone(&context), id), entry);
        self.guids.insert_mut((Arc::clone(&context), guid), id);
        let last = self.last_ids.get(&context).copied().unwrap_or_default();
        self.last_ids.insert_mut(context, last.max(id));

        let mut versions = self.subjects.get(&subject).cloned().unwrap_or_default();
        let version = Version { subject: Arc::clone(&subject), number, id, guid, schema, deleted, timestamp };
        Arc::make_mut(&mut versions).insert(number, version);
        self.subjects.insert_mut(subject, versions);
        Ok(())
    }

    fn update_versions(&mut self, subject: &Arc<str>, change: impl Fn(i32, &mut Version)) {
        let Some(mut versions) = self.subjects.get(subject).cloned() else { return };
        Arc::make_mut(&mut versions).iter_mut().for_each(|(number, version)| change(*number, version));
        self.subjects.insert_mut(Arc::clone(subject), versions);
    }

    fn remove_version(&mut self, subject: &Arc<str>, number: i32) {
        let Some(mut versions) = self.subjects.get(subject).cloned() else { return };
        let Some(version) = Arc::make_mut(&mut versions).remove(&number) else { return };
        let remaining = versions.values().filter(|other| other.id == version.id).map(|other| other.number).max();
        if versions.is_empty() {
            self.subjects.remove_mut(subject);
        } else {
            self.subjects.insert_mut(Arc::clone(subject), versions);
        }

        let id = (context_of(subject), version.id);
        let Some(mut entry) = self.ids.get(&id).cloned() else { return };
        let usages = Arc::make_mut(&mut entry.usages);
        match remaining {
            Some(remaining) => usages.insert(Arc::clone(subject), remaining),
            None => usages.remove(subject),
        };
        if !usages.is_empty() {
            self.ids.insert_mut(id, entry);
            return;
        }

        self.ids.remove_mut(&id);
        let guid = (Arc::clone(&id.0), entry.guid);
        if self.guids.get(&guid) == Some(&id.1) {
            self.guids.remove_mut(&guid);
        }

        for reference in &entry.schema.references {
            let target = (Subject::parse(subject).relative(&reference.subject).qualified(), reference.version);
            let Some(mut ids) = self.referenced_by.get(&target).cloned() else { continue };
            Arc::make_mut(&mut ids).remove(&id);
            if ids.is_empty() {
                self.referenced_by.remove_mut(&target);
            } else {
                self.referenced_by.insert_mut(target, ids);
            }
        }
    }

    /// Permanently deletes the soft-deleted versions in a subject or context.
    fn clear(&mut self, subject: &Arc<str>) {
        let deleted: Vec<(Arc<str>, i32)> = self
            .versions_in(subject)
            .filter(|version| version.deleted)
            .map(|version| (Arc::clone(&version.subject), version.number))
            .collect();
        for (subject, number) in deleted {
            self.remove_version(&subject, number);
        }
    }

    /// All versions of a subject or, if `subject` names a context, of all subjects in it.
    pub(crate) fn versions_in<'s>(&'s self, subject: &str) -> impl Iterator<Item = &'s Version> + use<'s> {
        let parsed = Subject::parse(subject);
        let everywhere = parsed.is_default_context() || (parsed.is_context() && parsed.context == GLOBAL_CONTEXT);
        let prefix = if parsed.is_context() && !everywhere { Some(parsed.prefix()) } else { None };
        let qualified = parsed.qualified();
        let single = (!everywhere && prefix.is_none()).then(|| self.subjects.get(&qualified)).flatten();
        let scanned = (everywhere || prefix.is_some()).then(|| self.subjects.iter());
        let scanned =
            scanned.into_iter().flatten().filter(move |(name, _)| prefix.as_ref().is_none_or(|p| name.starts_with(p)));
        single.into_iter().chain(scanned.map(|(_, versions)| versions)).flat_map(|versions| versions.values())
    }

    /// The versions of a subject, in order.
    pub(crate) fn versions(&self, subject: &str) -> impl DoubleEndedIterator<Item = &Version> {
        self.subjects.get(subject).into_iter().flat_map(|versions| versions.values())
    }

    /// Whether a subject or context has any versions.
    pub(crate) fn has_subject(&self, subject: &str, include_deleted: bool) -> bool {
        self.versions_in(subject).any(|version| include_deleted || !version.deleted)
    }

    /// Every subject with its versions, sorted by name.
    pub(crate) fn subjects(&self) -> impl Iterator<Item = (&Arc<str>, &BTreeMap<i32, Version>)> {
        self.subjects.iter().map(|(name, versions)| (name, &**versions))
    }

    /// Looks up a version, or the latest non-deleted one if `number` is `None`.
    pub(crate) fn version(&self, subject: &str, number: Option<i32>, include_deleted: bool) -> Option<&Version> {
        match number {
            Some(number) => {
                let version = self.subjects.get(subject)?.get(&number)?;
                Some(version).filter(|version| include_deleted || !version.deleted)
            }
            None => self.versions(subject).rev().find(|version| !version.deleted),
        }
    }

    /// The subject's latest version with schema id `id`. If `subject` names a context, any subject in it matches.
    pub(crate) fn version_by_id(&self, id: i32, subject: &str) -> Option<&Version> {
        let parsed = Subject::parse(subject);
        let entry = self.ids.get(&(Arc::from(parsed.context), id))?;
        let (subject, number) = if parsed.is_context() {
            entry.usages.iter().next()?
        } else {
            entry.usages.get_key_value(&*parsed.qualified())?
        };
        self.subjects.get(subject)?.get(number)
    }

    /// Looks up a GUID in a context. Returns the schema id and the subject versions that use it.
    pub(crate) fn by_guid(&self, context: &str, guid: Guid) -> Option<(i32, &BTreeMap<Arc<str>, i32>)> {
        let context: Context = Arc::from(context);
        let id = *self.guids.get(&(Arc::clone(&context), guid))?;
        Some((id, &*self.ids.get(&(context, id))?.usages))
    }

    /// For each subject in the context that uses schema `id`, its latest version that does.
    pub(crate) fn usages(&self, context: &str, id: i32) -> impl Iterator<Item = &Version> {
        let entry = self.ids.get(&(Arc::from(context), id));
        let usages = entry.into_iter().flat_map(|entry| entry.usages.iter());
        usages.filter_map(|(subject, number)| self.subjects.get(subject)?.get(number))
    }

    /// The ids of the schemas that refer to a version, with their contexts.
    pub(crate) fn referenced_by(&self, subject: &str, number: i32, include_deleted: bool) -> Vec<(Context, i32)> {
        let ids = self.referenced_by.get(&(Arc::from(subject), number));
        let is_live =
            |(context, id): &&(Context, i32)| include_deleted || self.usages(context, *id).any(|v| !v.deleted);
        ids.into_iter().flat_map(|ids| ids.iter()).filter(is_live).cloned().collect()
    }

    /// The highest schema id assigned in a context.
    pub(crate) fn last_id(&self, context: &str) -> i32 {
        self.last_ids.get(context).copied().unwrap_or_default()
    }

    /// The contexts besides the default one.
    pub(crate) fn contexts(&self) -> impl Iterator<Item = &Arc<str>> {
        self.contexts.keys()
    }

    pub(crate) fn has_context(&self, context: &str) -> bool {
        self.contexts.contains_key(context)
    }

    /// The subject-level config, without inheritance.
    pub(crate) fn config(&self, subject: &str) -> Option<Config> {
        match self.configs.get(subject) {
            Some(config) => Some((**config).clone().with_level()),
            None => has_defaults(subject).then(|| Config::default().with_level()),
        }
    }

    /// The effective config of a subject.
    pub(crate) fn config_in_scope(&self, subject: &str) -> Config {
        match self.configs.get(subject) {
            Some(config) if !subject.is_empty() => {
                let global = self.config("").unwrap_or_default();
                (**config).clone().with_level().inheriting(&global)
            }
            _ => {
                let found = scopes(subject).into_iter().find_map(|scope| self.configs.get(&*scope));
                found.map(|config| (**config).clone()).unwrap_or_default().with_level()
            }
        }
    }

    /// The subject-level mode, without inheritance.
    pub(crate) fn mode(&self, subject: &str) -> Option<Mode> {
        self.modes.get(subject).copied().or_else(|| has_defaults(subject).then_some(Mode::ReadWrite))
    }

    /// Whether a mode was set for exactly this subject or context.
    pub(crate) fn has_own_mode(&self, subject: &str) -> bool {
        self.modes.contains_key(subject)
    }

    /// Whether a config was set for exactly this subject or context.
    pub(crate) fn has_own_config(&self, subject: &str) -> bool {
        self.configs.contains_key(subject)
    }

    /// The subjects and contexts for which a mode was set.
    pub(crate) fn subjects_with_mode(&self) -> impl Iterator<Item = &Arc<str>> {
        self.modes.keys()
    }

    /// The aliases of subjects, as (subject, alias).
    pub(crate) fn aliases(&self) -> impl Iterator<Item = (&Arc<str>, &str)> {
        self.configs.iter().filter_map(|(subject, config)| Some((subject, config.text("alias")?)))
    }

    /// The effective mode of a subject.
    pub(crate) fn mode_in_scope(&self, subject: &str) -> Mode {
        scopes(subject).into_iter().find_map(|scope| self.modes.get(&*scope).copied()).unwrap_or(Mode::ReadWrite)
    }
}

/// Whether this scope has a default config and mode.
fn has_defaults(subject: &str) -> bool {
    subject.is_empty() || Subject::parse(subject).context == GLOBAL_CONTEXT
}

/// The scopes searched for a config or mode, in order: subject, context, global.
fn scopes(subject: &str) -> [Arc<str>; 3] {
    let context = Subject::parse(subject).prefix();
    [Arc::from(subject), Arc::from(context), Arc::from(format!(":{GLOBAL_CONTEXT}:"))]
}
