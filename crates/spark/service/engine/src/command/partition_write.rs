//! A write to a table of files: the directory that it goes to, and what it changes in the table's entry.

use std::collections::{BTreeMap, BTreeSet};

use andiron_analyzer::ResolverSession;
use andiron_catalog::partitions::{self, Partition};
use andiron_catalog::tables::{self, TableEntry};
use andiron_connector_api::connector::{Capability, SinkWrite};
use andiron_files::METADATA_FOLDER;
use andiron_files::write::overwrites_dynamically;
use andiron_plan::spec::{Expr, Relation, RelationNode, SaveMode};
use andiron_planner::Resolved;
use andiron_store::{Location, SUCCESS_MARKER, catalog};
use andiron_values::options::location::PATH;
use andiron_values::{Exception, SparkError};

use super::{cache_command, write_to};

/// `fixed` has the static values of a PARTITION clause, in the order of the table's partition columns.
pub(super) async fn write(
    session: &ResolverSession,
    name: &[String],
    table: &TableEntry,
    mut rows: Resolved,
    mut request: SinkWrite,
    fixed: &[(String, Option<String>)],
) -> Result<(), SparkError> {
    let is_whole = !fixed.is_empty() && fixed.len() == table.partition_by.len();
    let is_dynamic = overwrites_dynamically(session.conf(), &request)?;
    let replaces_all = request.mode == SaveMode::Overwrite && (is_whole || !is_dynamic);
    let is_relocated = is_relocated(session, table, fixed, is_whole)?;
    let target = Partition::named(session, table, partitions::name_of(fixed))?;

    let is_in_subfolder = !fixed.is_empty() && (replaces_all || is_relocated);
    if is_in_subfolder {
        if !fixed.iter().zip(&table.partition_by).all(|((given, _), column)| given.eq_ignore_ascii_case(column)) {
            let message = "All partition columns having constant values need to appear before other partition columns \
                           that do not have an assigned constant value.";
            return Err(SparkError::plain(Exception::Analysis, message));
        }
        let kept = rows.columns.iter().filter(|column| fixed.iter().all(|(name, _)| *name != column.name));
        let expressions = kept.map(|column| Expr::attribute([column.name.clone()])).collect();
        let make = |input| Relation::new(RelationNode::Project { input: Box::new(input), expressions });
        rows = session.resolved_over(rows, make).await?;
        request.partition_by.drain(..fixed.len());
        request.options.set(PATH.key, target.location.plain());
    }

    let dropped = dropped_files(session, table).await?;
    let write = Box::pin(write_to(session, session.connector(&table.provider, Capability::Write)?, &rows, &request));
    let root = table.folder(session)?;
    if is_in_subfolder {
        let replace = async {
            write.await?;
            if !is_relocated {
                for directory in partitions::other_spellings(&root, &target.name).await? {
                    catalog::remove_directory(&directory).await?;
                }
            }
            Ok(())
        };
        in_subfolders(&root, Box::pin(replace)).await?;
    } else {
        write.await?;
    }
    if is_whole {
        catalog::create_directory(&target.location).await?;
    } else if replaces_all && root.local().is_some() {
        // A local write removes only the directories that it has emptied.
        for partition in partitions::list(session, table, fixed).await? {
            if partition.location.local().is_some_and(andiron_store::local::is_directory)
                && catalog::is_empty(&partition.location).await?
            {
                catalog::remove_directory(&partition.location).await?;
            }
        }
    }
    cache_command::refresh_path(session, &table.location)?;

    // A partition that was dropped exists again when it gets rows.
    let now = dropped_files(session, table).await?;
    let mut outdated = BTreeSet::new();
    for (name, entry) in &table.partitions {
        let is_replaced = replaces_all && !is_whole && Partition::named(session, table, name.clone())?.matches(fixed);
        if is_replaced || dropped.get(name) != now.get(name) || entry.is_dropped && *name == target.name {
            outdated.insert(name);
        }
    }
    update_entry(session, name, table, outdated).await
}

/// Changes the files of partitions. Meanwhile the table's directory is not marked as complete.
pub(super) async fn in_subfolders<T>(
    root: &Location,
    change: impl Future<Output = Result<T, SparkError>>,
) -> Result<T, SparkError> {
    // The log would not name the new files, and would still name the old ones.
    if catalog::is_directory(&root.join(METADATA_FOLDER)).await? {
        return Err(SparkError::unsupported("changing the partitions that a streaming query has written"));
    }
    let marker = root.join(SUCCESS_MARKER);
    let was_marked = catalog::is_file(&marker).await?;
    catalog::remove_file(&marker).await?;
    let result = change.await?;
    if was_marked {
        catalog::replace(&marker, Vec::new()).await?;
    }
    Ok(result)
}

/// Whether the write goes to a partition with a location of its own, which only one with all values static can.
fn is_relocated(
    session: &ResolverSession,
    table: &TableEntry,
    fixed: &[(String, Option<String>)],
    is_whole: bool,
) -> Result<bool, SparkError> {
    for (name, _) in table.partitions.iter().filter(|(_, entry)| entry.location.is_some()) {
        if Partition::named(session, table, name.clone())?.matches(fixed) {
            let what = format!("a write with dynamic partitions that may reach {name}, which has its own location");
            return if is_whole { Ok(true) } else { Err(SparkError::unsupported(what)) };
        }
    }
    Ok(false)
}

/// The names of the files that dropped partitions have left.
async fn dropped_files<'a>(
    session: &ResolverSession,
    table: &'a TableEntry,
) -> Result<BTreeMap<&'a String, BTreeSet<String>>, SparkError> {
    let mut files = BTreeMap::new();
    for (name, _) in table.partitions.iter().filter(|(_, entry)| entry.is_dropped) {
        files.insert(name, BTreeSet::from_iter(catalog::names(&table.folder(session)?.join(name)).await?));
    }
    Ok(files)
}

/// Forgets the statistics of the table, and all about some partitions.
async fn update_entry(
    session: &ResolverSession,
    name: &[String],
    table: &TableEntry,
    outdated: BTreeSet<&String>,
) -> Result<(), SparkError> {
    // The name may be that of a temporary view of the table.
    if table.statistics.is_none() && outdated.is_empty() || andiron_catalog::views::temporary(session, name).is_some() {
        return Ok(());
    }
    let forget = |entry: &mut TableEntry| {
        entry.statistics = None;
        entry.partitions.retain(|name, _| !outdated.contains(name));
        Ok(())
    };
    tables::update(session, name, forget).await?;
    if outdated.is_empty() { Ok(()) } else { cache_command::recache(session, name, name).await }
}
