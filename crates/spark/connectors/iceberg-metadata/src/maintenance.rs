//! Expiry of snapshots, removal of orphan files, and rollback.

mod shared_folder;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use andiron_store::{Listing, Store};
use andiron_values::SparkError;
use andiron_values::datetime::now_ms;
use futures::TryStreamExt as _;

pub use self::shared_folder::check_only_table;
use crate::catalog::{Pending, Table};
use crate::commit::{record_epochs, update};
use crate::draft::Draft;
use crate::errors::validation;
use crate::io::file_name;
use crate::manifest::{DataFile, Manifest, read_lists, read_manifests};
use crate::metadata::TableMetadata;
use crate::snapshot::{MAIN, ReferenceKind, Snapshot};

pub const DAY_MS: i64 = 86_400_000;

/// Which snapshots expire. What is not given comes from the table's properties.
#[derive(Debug, Clone, Default)]
pub struct Expiry {
    pub older_than_ms: Option<i64>,
    /// Stands in for `older_than_ms` on the branch `main` alone.
    pub main_older_than_ms: Option<i64>,
    pub retain_last: Option<usize>,
    pub snapshot_ids: BTreeSet<i64>,
}

/// The files that only expired snapshots had: their number, or their paths.
#[derive(Debug, Clone, Default)]
pub struct Expired<T = usize> {
    /// By [`crate::manifest::Content`].
    pub content_files: [T; 3],
    pub manifests: T,
    pub manifest_lists: T,
    pub statistics_files: T,
}

impl Expired<Vec<String>> {
    pub fn into_paths(self) -> Vec<String> {
        [self.content_files.concat(), self.manifests, self.manifest_lists, self.statistics_files].concat()
    }
}

/// Tables that share their files with others switch deletions off.
pub fn is_deletable(metadata: &TableMetadata) -> bool {
    metadata.flag("gc.enabled", true)
}

fn check_deletable(metadata: &TableMetadata, action: &str) -> Result<(), SparkError> {
    match is_deletable(metadata) {
        true => Ok(()),
        false => Err(validation(format!("Cannot {action}: GC is disabled (deleting files may corrupt other tables)"))),
    }
}

/// The age from which a table lets snapshots expire.
pub fn snapshot_age_ms(metadata: &TableMetadata) -> Result<i64, SparkError> {
    metadata.property("history.expire.max-snapshot-age-ms", 5 * DAY_MS)
}

impl Expiry {
    fn apply(&self, draft: &mut Draft) -> Result<(), SparkError> {
        let (metadata, now) = (draft.metadata().clone(), now_ms());
        check_deletable(&metadata, "expire snapshots")?;
        let age = snapshot_age_ms(&metadata)?;
        let older_than = self.older_than_ms.unwrap_or(now.saturating_sub(age));
        let count =
            self.retain_last.map_or_else(|| metadata.property("history.expire.min-snapshots-to-keep", 1), Ok)?;
        let reference_age = metadata.property("history.expire.max-ref-age-ms", i64::MAX)?;

        let (mut kept, mut referenced) = (HashSet::new(), HashSet::new());
        for (name, reference) in &metadata.refs {
            let id = reference.snapshot_id;
            let age = metadata.snapshot(id).map_or(i64::MAX, |snapshot| now.saturating_sub(snapshot.timestamp_ms));
            if name != MAIN && age > reference.max_ref_age_ms.unwrap_or(reference_age) {
                draft.remove_reference(name);
                continue;
            }
            if self.snapshot_ids.contains(&id) {
                return Err(SparkError::illegal_argument(format!(
                    "Cannot expire {id}. Still referenced by refs: [{name}]"
                )));
            }
            kept.insert(id);
            if reference.kind == ReferenceKind::Branch {
                let older_than = self.main_older_than_ms.filter(|_| name == MAIN).unwrap_or(older_than);
                let older_than = reference.max_snapshot_age_ms.map_or(older_than, |age| now.saturating_sub(age));
                let count = reference.min_snapshots_to_keep.map_or(count, |count| count.max(1) as usize);
                let ancestors = Vec::from_iter(metadata.ancestors(Some(id)));
                let recent =
                    ancestors.iter().enumerate().take_while(|(at, it)| *at < count || it.timestamp_ms >= older_than);
                kept.extend(recent.map(|(_, snapshot)| snapshot.snapshot_id));
                referenced.extend(ancestors.iter().map(|snapshot| snapshot.snapshot_id));
            }
        }
        let stays = |Snapshot { snapshot_id: id, timestamp_ms, .. }: &Snapshot| {
            !self.snapshot_ids.contains(id)
                && (kept.contains(id) || !referenced.contains(id) && *timestamp_ms >= older_than)
        };
        record_epochs(draft);
        draft.remove_snapshots(&metadata.snapshots.iter().filter(|it| !stays(it)).map(|it| it.snapshot_id).collect());
        Ok(())
    }
}

/// The manifests of some snapshots, by their paths.
async fn manifests(table: &Table, snapshots: &[Arc<Snapshot>]) -> Result<HashMap<String, Manifest>, SparkError> {
    let mut lists = read_lists(table, snapshots.iter().map(Arc::as_ref));
    let mut all = HashMap::new();
    while let Some(list) = lists.try_next().await? {
        all.extend(list.into_iter().map(|manifest| (manifest.path.clone(), manifest)));
    }
    Ok(all)
}

async fn visit_live_files(
    table: &Table,
    manifests: &HashMap<String, Manifest>,
    visit: &mut (dyn FnMut(&DataFile) + Send),
) -> Result<(), SparkError> {
    let mut lists = read_manifests(table, manifests.values());
    while let Some(entries) = lists.try_next().await? {
        entries.iter().filter(|entry| entry.is_live()).for_each(|entry| visit(&entry.file));
    }
    Ok(())
}

/// Removes snapshots, and then the files that only they had. Returns the latest version, and the numbers of the files that
/// were deleted.
pub fn expire<'a>(table: &'a Table, expiry: &'a Expiry) -> Pending<'a, (Table, Expired)> {
    Box::pin(async move {
        let ((latest, freed), mut counts) = (free(table, expiry).await?, Expired::default());
        for (count, paths) in counts.content_files.iter_mut().zip(&freed.content_files) {
            *count = table.io.discard(paths).await;
        }
        counts.manifests = table.io.discard(&freed.manifests).await;
        counts.manifest_lists = table.io.discard(&freed.manifest_lists).await;
        counts.statistics_files = table.io.discard(&freed.statistics_files).await;
        Ok((latest, counts))
    })
}

/// [`expire`] that leaves the deletion of the files to the caller.
pub fn free<'a>(table: &'a Table, expiry: &'a Expiry) -> Pending<'a, (Table, Expired<Vec<String>>)> {
    Box::pin(async move {
        table.io.check_write(&table.metadata.location)?;
        let latest = update(table, &|draft| expiry.apply(draft)).await?;
        let kept: HashSet<i64> = latest.metadata.snapshots.iter().map(|snapshot| snapshot.snapshot_id).collect();
        let mut expired = table.metadata.snapshots.clone();
        expired.retain(|snapshot| !kept.contains(&snapshot.snapshot_id));
        if expired.is_empty() {
            return Ok((latest, Expired::default()));
        }

        let (mut old, needed) =
            futures::try_join!(manifests(table, &expired), manifests(&latest, &latest.metadata.snapshots))?;
        old.retain(|path, _| !needed.contains_key(path));
        // A file that was imported again may have another spelling of its folder, but has its name and size.
        let identity = |file: &DataFile| (file_name(&file.path).to_owned(), file.size);
        let mut files = HashMap::<_, HashMap<_, _>>::new();
        let mut add =
            |file: &DataFile| _ = files.entry(identity(file)).or_default().insert(file.path.clone(), file.content);
        visit_live_files(table, &old, &mut add).await?;
        if !files.is_empty() {
            visit_live_files(&latest, &needed, &mut |file| _ = files.remove(&identity(file))).await?;
        }

        let mut content_files: [Vec<String>; 3] = Default::default();
        files.into_values().flatten().for_each(|(path, content)| content_files[content as usize].push(path));
        let is_needed = |path: &&str| latest.metadata.statistics_files().any(|kept| kept == *path);
        let freed = Expired {
            content_files,
            manifests: old.into_keys().collect(),
            manifest_lists: expired.iter().filter_map(|snapshot| snapshot.manifest_list.clone()).collect(),
            statistics_files: table
                .metadata
                .statistics_files()
                .filter(|path| !is_needed(path))
                .map(str::to_owned)
                .collect(),
        };
        Ok((latest, freed))
    })
}

/// The paths of the files below `folder` that were written in a period and that the latest version does not refer to.
/// `FileIo::discard` deletes them.
///
/// Files are compared by their names alone. A folder has many spellings, such as by a symbolic link or by `s3a:`, and
/// under the wrong one every file would be an orphan.
pub fn orphans<'a>(table: &'a Table, folder: &'a str, period_ms: Range<i64>) -> Pending<'a, Vec<String>> {
    Box::pin(async move {
        check_deletable(&table.metadata, "delete orphan files")?;
        let listed = Store::new(table.io.location(folder)?).files(Listing::ALL).await?;
        let needed = reachable_files(&table.refresh().await?).await?;
        let needed: HashSet<&str> = needed.iter().map(|path| file_name(path)).chain(["version-hint.text"]).collect();

        // On a local disk, a writer that was killed leaves `.NAME.tmp`.
        let is_hidden = |part: &str| part.starts_with(['.', '_']) && !part.contains('=') && !part.ends_with(".tmp");
        let old = listed.into_iter().filter(|file| period_ms.contains(&file.modified_ms()));
        let orphans = old.filter(|file| !needed.contains(file_name(&file.key)) && !file.key.split('/').any(is_hidden));
        Ok(orphans.map(|file| format!("{}/{}", folder.trim_end_matches('/'), file.key)).collect())
    })
}

/// The paths of all files that a version refers to.
pub fn reachable_files(table: &Table) -> Pending<'_, Vec<String>> {
    Box::pin(async move {
        let metadata = &table.metadata;
        let (listed, mut paths) = (manifests(table, &metadata.snapshots).await?, BTreeSet::new());
        visit_live_files(table, &listed, &mut |file| _ = paths.insert(file.path.clone())).await?;
        paths.extend(listed.into_keys());
        paths.extend(metadata.snapshots.iter().filter_map(|snapshot| snapshot.manifest_list.clone()));
        paths.extend(metadata.statistics_files().map(str::to_owned));
        paths.extend(
            metadata.metadata_log.iter().map(|entry| entry.metadata_file.clone()).chain(table.metadata_file.clone()),
        );
        Ok(Vec::from_iter(paths))
    })
}

/// Makes a snapshot the current one. For a rollback it must be an ancestor of that.
pub fn set_current_snapshot(table: &Table, id: i64, is_rollback: bool) -> Pending<'_, Table> {
    Box::pin(async move {
        let edit = |draft: &mut Draft| {
            draft.check_snapshot(id)?;
            let metadata = draft.metadata();
            if is_rollback && metadata.ancestors(metadata.current_snapshot_id).all(|it| it.snapshot_id != id) {
                return Err(validation(format!(
                    "Cannot roll back to snapshot, not an ancestor of the current state: {id}"
                )));
            }
            draft.set_current_snapshot(id);
            Ok(())
        };
        Ok(update(table, &edit).await?)
    })
}
