//! `persist`, CACHE TABLE and `checkpoint`, and what writes do to cached rows.

use std::sync::Arc;

use andiron_analyzer::{ResolverSession, resolve};
use andiron_catalog::bindings;
use andiron_catalog::cache::{CacheEntry, Source, is_named};
use andiron_catalog::{tables, views};
use andiron_plan::proto::StorageLevel;
use andiron_plan::spec::{CreateView, NameParts, Options, Relation, View, ViewScope};
use andiron_values::SparkError;
use futures::TryStreamExt as _;

use super::{CommandOutcome, catalog_command, view_command};

const MEMORY_AND_DISK: StorageLevel =
    StorageLevel { use_disk: true, use_memory: true, use_off_heap: false, deserialized: true, replication: 1 };

pub(crate) async fn persist(
    session: &ResolverSession,
    relation: &Relation,
    level: Option<StorageLevel>,
    is_eager: bool,
) -> Result<(), SparkError> {
    let (rows, key) = resolve::keyed(session, relation).await?;
    let level = level.unwrap_or(MEMORY_AND_DISK);
    let is_eager = is_eager && !rows.is_streaming();
    if level.use_memory || level.use_disk {
        session.catalog().cache.insert(key, rows, level);
    }
    if is_eager {
        // All rows are stored before the first is returned.
        session.run(&session.resolve(relation).await?).await?.try_next().await?;
    }
    Ok(())
}

/// CACHE TABLE.
pub(super) async fn cache_table(
    session: &ResolverSession,
    name: &NameParts,
    view: Option<&View>,
    options: &Options,
    is_eager: bool,
) -> Result<(), SparkError> {
    let level = options.iter().rfind(|(key, _)| key.eq_ignore_ascii_case("storageLevel"));
    let level = level.map(|(_, level)| storage_level(&level.to_uppercase())).transpose()?;
    if let Some(view) = view.cloned() {
        let create =
            CreateView { name: name.clone(), view, scope: ViewScope::Session, replace: false, if_not_exists: false };
        view_command::create(session, &create).await?;
    }

    let cached = persist(session, &super::table_command::read(name), level, is_eager).await;
    if cached.is_err() && view.is_some() {
        views::drop_temporary(session, name);
    }
    cached
}

fn storage_level(name: &str) -> Result<StorageLevel, SparkError> {
    let (kind, replication) = match name.rsplit_once('_') {
        Some((kind, "2")) if kind.contains("_ONLY") || kind.contains("_AND_") => (kind, 2),
        Some((kind @ "DISK_ONLY", "3")) => (kind, 3),
        _ => (name, 1),
    };
    let (use_disk, use_memory, deserialized) = match kind {
        "NONE" => (false, false, false),
        "DISK_ONLY" => (true, false, false),
        "MEMORY_ONLY" => (false, true, true),
        "MEMORY_ONLY_SER" => (false, true, false),
        "MEMORY_AND_DISK" => (true, true, true),
        "MEMORY_AND_DISK_SER" | "OFF_HEAP" => (true, true, false),
        _ => return Err(SparkError::illegal_argument(format!("Invalid StorageLevel: {name}"))),
    };
    Ok(StorageLevel { use_disk, use_memory, use_off_heap: kind == "OFF_HEAP", deserialized, replication })
}

/// The entries of a DataFrame or table. A DataFrame is not resolved, since its files may be gone.
pub(crate) async fn entries(session: &ResolverSession, relation: &Relation) -> Vec<Arc<CacheEntry>> {
    let cache = &session.catalog().cache;
    if is_named(relation) {
        Vec::from_iter(resolve::keyed(session, relation).await.ok().and_then(|(_, key)| cache.get(&key)))
    } else {
        cache.of_frame(relation)
    }
}

fn source(session: &ResolverSession, name: &[String]) -> Result<Source, SparkError> {
    match views::temporary(session, name) {
        Some(view) => Ok(Source::View(view.id)),
        None => tables::cache_key(session, name).map(Source::Table),
    }
}

/// UNCACHE TABLE, and what a DROP does first.
pub(super) fn uncache(session: &ResolverSession, name: &[String]) -> Result<(), SparkError> {
    source(session, name).map(|source| uncache_source(session, &source))
}

pub(super) fn uncache_source(session: &ResolverSession, source: &Source) {
    session.all_caches().iter().for_each(|cache| cache.uncache(source));
}

/// After a change of a table's definition or name: what was cached of it is dropped, and a table that was cached as a
/// whole is cached again.
pub(super) async fn recache(session: &ResolverSession, old: &[String], new: &[String]) -> Result<(), SparkError> {
    let source = Source::Table(tables::cache_key(session, old)?);
    let table = super::table_command::read(&new.to_vec());
    let cached = session.catalog().cache.of_table(&source);
    uncache_source(session, &source);
    match cached {
        Some(cached) => Box::pin(persist(session, &table, Some(cached.level), false)).await,
        None => Ok(()),
    }
}

/// REFRESH TABLE.
pub(super) async fn refresh_table(session: &ResolverSession, name: &NameParts) -> Result<(), SparkError> {
    if let Some(view) = views::temporary(session, name) {
        bindings::refresh(&view.rows)?;
        invalidate(view.id.0.iter().flat_map(|frame| session.catalog().cache.built_on(frame)))?;
    } else if let Some(table) = catalog_command::entry(session, name).await? {
        refresh_path(session, &table.location)?;
    }
    refresh(session, &source(session, name)?)
}

/// REFRESH of a path. Unlike in Spark, it also refreshes a table or view of that name.
pub(super) async fn refresh_resource(session: &ResolverSession, path: &str) -> Result<(), SparkError> {
    if !path.contains('/')
        && let Ok(name) = andiron_plan::sql::name_parts(path)
        && catalog_command::entry(session, &name).await.is_ok()
    {
        refresh_table(session, &name).await?;
    }
    refresh_path(session, path)
}

/// After a write: the cached relations that read this location or a part of it are computed again.
pub(super) fn refresh_path(session: &ResolverSession, path: &str) -> Result<(), SparkError> {
    refresh(session, &Source::path(path, session.conf()))
}

fn refresh(session: &ResolverSession, source: &Source) -> Result<(), SparkError> {
    invalidate(session.all_caches().iter().flat_map(|cache| cache.reading(source)))
}

fn invalidate(mut entries: impl Iterator<Item = Arc<CacheEntry>>) -> Result<(), SparkError> {
    entries.try_for_each(|entry| bindings::refresh(&entry.relation).map(|()| entry.rows.invalidate()))
}

/// `checkpoint` and `localCheckpoint`. The rows are computed at once, and kept until the client releases them.
pub(super) async fn checkpoint(session: &ResolverSession, input: &Relation) -> Result<CommandOutcome, SparkError> {
    let mut rows = session.resolve(input).await?;
    if !rows.is_streaming() {
        let plan = session.physical_plan(&rows).await?;
        rows = andiron_planner::cached::checkpoint(rows, plan, session.runner().context().task_ctx()).await?;
    }
    let relation_id = uuid::Uuid::new_v4().to_string();
    session.catalog().remember(&relation_id, rows)?;
    Ok(CommandOutcome::Remembered { relation_id })
}
