//! What keeps a mirror's table small however long it runs: compaction, expiry of snapshots, and the deletion of files.
//!
//! Snapshots expire by their number, so one can expire while a reader still uses it. The files that an expiry frees are
//! therefore listed in the table's folder `_upkeep`, and deleted later. Only files that are surely the table's own are deleted.

use std::collections::{BTreeMap, HashSet};

use andiron_connector_api::connector::{ConnectorSession, Pending};
use andiron_iceberg_metadata::catalog::Table;
use andiron_iceberg_metadata::io::file_name;
use andiron_iceberg_metadata::maintenance::{self, Expiry};
use andiron_iceberg_metadata::metadata::TableMetadata;
use andiron_iceberg_metadata::ownership::{MIRROR_CREATED, Ownership};
use andiron_iceberg_metadata::predicate::Predicate;
use andiron_iceberg_metadata::scan::{ScanFile, plan};
use andiron_store::Store;
use andiron_tables::mirror::TableLock;
use andiron_tables::rewrite::packed;
use andiron_values::datetime::now_ms;
use andiron_values::{Options, SparkError};

use crate::compaction::{Compaction, file_size};
use crate::limits::{
    MIRROR_COMPACTION_BYTES_MAX, MIRROR_EXPIRED_FILE_AGE_MS, MIRROR_FILE_BYTES, MIRROR_FILES_PER_BATCH_MAX,
    MIRROR_MERGED_FILES_MIN, MIRROR_ORPHAN_AGE_MS, MIRROR_SNAPSHOTS_MAX,
};
use crate::options::writing;

const FOLDER: &str = "_upkeep";
/// Followed by a time, the name of a list of the files that an expiry has freed then.
const FREED: &str = "freed-";
/// Followed by a time, the name of an empty file that marks the last search for orphans.
const SEARCHED: &str = "searched-";

/// The properties with which a mirror creates a table. Each commit then merges manifests and deletes old metadata.
pub(super) fn table_properties() -> impl Iterator<Item = (String, String)> {
    let properties = [
        (MIRROR_CREATED, now_ms().to_string()),
        ("commit.manifest.min-count-to-merge", 30.to_string()),
        ("commit.manifest.target-size-bytes", (1 << 20).to_string()),
        ("write.metadata.delete-after-commit.enabled", true.to_string()),
        ("write.target-file-size-bytes", MIRROR_FILE_BYTES.to_string()),
    ];
    properties.into_iter().map(|(key, value)| (key.to_owned(), value))
}

/// It is due after the first batch of a run, so that short runs have it too.
#[derive(Default)]
pub(super) struct Upkeep {
    batches_left: i64,
}

impl Upkeep {
    /// Counts a batch, and returns whether a round is due.
    pub(super) fn count_batch(&mut self, table: &Table) -> bool {
        self.batches_left -= 1;
        if self.batches_left > 0 {
            return false;
        }
        // A round reads all manifests.
        let files = table.metadata.current_snapshot().and_then(|snapshot| snapshot.count("total-data-files"));
        self.batches_left = (files.unwrap_or(0) / MIRROR_FILES_PER_BATCH_MAX).max(MIRROR_MERGED_FILES_MIN as i64);
        true
    }
}

/// Runs one round. If it gets the lock, it lets batches append while it rewrites files. A failure is only logged: the next
/// round does what this one has left.
pub(super) async fn run(session: &dyn ConnectorSession, table: &Table, lock: Option<&mut TableLock>) {
    let steps: [(_, Pending<'_, ()>); 3] = [
        ("compaction", Box::pin(compact(session, table, lock))),
        ("expiry", Box::pin(expire(table))),
        ("deletion", Box::pin(delete(table))),
    ];
    for (step, outcome) in steps {
        if let Err(error) = outcome.await {
            tracing::warn!(%error, table = table.name(), step, "upkeep of a mirror failed; the mirror continues");
        }
    }
}

async fn compact(
    session: &dyn ConnectorSession,
    table: &Table,
    lock: Option<&mut TableLock>,
) -> Result<(), SparkError> {
    let table = &table.refresh().await?;
    let metadata = &table.metadata;
    let file_bytes = metadata.property("write.target-file-size-bytes", MIRROR_FILE_BYTES)?;
    let mut partitions = BTreeMap::<_, Vec<_>>::new();
    for file in plan(table, metadata.current_snapshot(), &Predicate::True).await? {
        partitions.entry((file.data.file.spec_id, file.data.file.partition.clone())).or_default().push(file);
    }

    let kept: HashSet<i64> = metadata.snapshots.iter().map(|snapshot| snapshot.snapshot_id).collect();
    let groups = partitions.into_values().flat_map(|mut files| {
        let is_idle = files.iter().all(|file| !kept.contains(&file.data.snapshot_id));
        files.retain(|file| file_size(file) < file_bytes / 2);
        if is_idle { last_groups(files, file_bytes) } else { tiered_groups(files, file_bytes) }
    });
    let mut bytes = 0;
    let within_limit = |group: &Vec<ScanFile>| {
        let before = bytes;
        bytes += group.iter().map(file_size).sum::<i64>();
        before < MIRROR_COMPACTION_BYTES_MAX
    };
    // A file may get a little larger than its target, so that no small one is split off.
    let options =
        Options::new([(writing::TARGET_FILE_SIZE_BYTES.key, file_bytes.saturating_add(file_bytes / 2).to_string())]);
    let compaction = Compaction { options, ..Compaction::new(session, table) };
    let groups = Vec::from_iter(groups.take_while(within_limit));
    let Some(lock) = lock.filter(|_| !groups.is_empty()) else { return compaction.run(table, &groups).await.map(drop) };

    lock.release();
    let added = compaction.rewrite_all(&groups).await;
    // The next steps need the lock also after a failure.
    lock.acquire().await;
    let latest = table.refresh().await?;
    compaction.commit(&latest, &groups, added?).await.map(drop)
}

/// Merges only files whose numbers of rows have as many digits, and enough of them to gain a digit or to reach the final
/// size. So a row is written again at most once for each digit.
fn tiered_groups(small: Vec<ScanFile>, file_bytes: i64) -> Vec<Vec<ScanFile>> {
    let mut tiers = BTreeMap::<_, Vec<_>>::new();
    for file in small {
        tiers.entry(file.data.file.record_count.checked_ilog(MIRROR_MERGED_FILES_MIN as u64)).or_default().push(file);
    }
    let groups = tiers.into_values().flat_map(|files| packed(files, file_size, file_bytes, usize::MAX));
    let is_enough = |group: &Vec<_>| {
        group.len() >= MIRROR_MERGED_FILES_MIN || group.iter().map(file_size).sum::<i64>() >= file_bytes / 2
    };
    groups.filter(is_enough).collect()
}

/// For a partition that gets no new files, such as a past day. A file is left out if it has more rows than all smaller ones
/// together, so that a late record does not cause a rewrite of all.
fn last_groups(mut small: Vec<ScanFile>, file_bytes: i64) -> Vec<Vec<ScanFile>> {
    small.sort_by_key(|file| file.data.file.record_count);
    let mut rows: u64 = small.iter().map(|file| file.data.file.record_count).sum();
    while let Some(largest) = small.pop_if(|file| file.data.file.record_count > rows / 2) {
        rows -= largest.data.file.record_count;
    }
    packed(small, file_size, file_bytes, usize::MAX).into_iter().filter(|group| group.len() > 1).collect()
}

/// The time before which snapshots expire. None until a tenth more than the limits allow has gathered, because an expiry
/// reads the manifests of all snapshots.
fn expiry_time(metadata: &TableMetadata, now_ms: i64) -> Result<Option<i64>, SparkError> {
    let count_min = metadata.property("history.expire.min-snapshots-to-keep", 1_usize)?.max(1);
    let count_max = metadata.property("andiron.mirror.max-snapshots-to-keep", MIRROR_SNAPSHOTS_MAX)?.max(count_min);
    let age_ms = maintenance::snapshot_age_ms(metadata)?;

    let times = Vec::from_iter(metadata.ancestors(metadata.current_snapshot_id).map(|snapshot| snapshot.timestamp_ms));
    let is_too_old = |time_ms: &i64| now_ms.saturating_sub(*time_ms) > age_ms.saturating_add(age_ms / 10);
    let is_due = times.len() > count_max.saturating_add(count_max / 10) || times.iter().skip(count_min).any(is_too_old);
    Ok(is_due.then(|| now_ms.saturating_sub(age_ms).max(times.get(count_max - 1).copied().unwrap_or(0))))
}

fn folder(table: &Table, ownership: &Ownership) -> String {
    format!("{}/{FOLDER}{}", table.metadata.location.trim_end_matches('/'), ownership.suffix())
}

/// None if no file may be deleted.
fn deletable(table: &Table) -> Result<Option<Ownership>, SparkError> {
    Ok(Ownership::of(table)?.filter(|_| maintenance::is_deletable(&table.metadata)))
}

/// Other branches and staged snapshots are those of other writers, and expire only as the table's properties say.
async fn expire(table: &Table) -> Result<(), SparkError> {
    let table = table.refresh().await?;
    let main_older_than_ms = expiry_time(&table.metadata, now_ms())?;
    let Some(ownership) = deletable(&table)?.filter(|_| main_older_than_ms.is_some()) else { return Ok(()) };
    let (_, freed) = maintenance::free(&table, &Expiry { main_older_than_ms, ..Expiry::default() }).await?;
    // The list would never be used, nor deleted.
    if !table.io.deletes(&table.metadata.location) {
        return Ok(());
    }
    let list = serde_json::to_vec(&freed.into_paths()).map_err(SparkError::unexpected)?;
    table.io.create(&format!("{}/{FREED}{}", folder(&table, &ownership), now_ms()), list).await
}

/// Deletes the files that expiries have freed long enough ago, and now and then those that killed runs have left.
async fn delete(table: &Table) -> Result<(), SparkError> {
    let table = &table.refresh().await?;
    let metadata = &table.metadata;
    if !table.io.deletes(&metadata.location) {
        return Ok(());
    }
    let Some(ownership) = deletable(table)? else { return Ok(()) };
    let folder = Store::new(table.io.location(&folder(table, &ownership))?);
    let now_ms = now_ms();
    let freed_age_ms = metadata.property("andiron.mirror.expired-file-age-ms", MIRROR_EXPIRED_FILE_AGE_MS)?;
    let orphan_age_ms = metadata.property("andiron.mirror.orphan-file-age-ms", MIRROR_ORPHAN_AGE_MS)?;
    let age_ms = |name: &str, kind| Some(now_ms.saturating_sub(name.strip_prefix(kind)?.parse().ok()?));
    // A damaged list leaves orphans.
    let listed = async |name: &str| {
        let content = folder.get(name).await?.unwrap_or_default();
        Ok::<Vec<String>, SparkError>(serde_json::from_slice(&content).unwrap_or_default())
    };

    let names = folder.list("").await?;
    let lists = names.iter().filter(|name| name.starts_with(FREED));
    let (due, waiting): (Vec<_>, Vec<_>) = lists.partition(|name| age_ms(name, FREED) >= Some(freed_age_ms));
    // Another writer may have imported a file again since it was freed.
    let needed = if due.is_empty() { Vec::new() } else { maintenance::reachable_files(table).await? };
    let needed: HashSet<&str> = needed.iter().map(|path| file_name(path)).collect();
    for name in due {
        let mut freed = listed(name).await?;
        freed.retain(|path| ownership.owns_expired(path) && !needed.contains(file_name(path)));
        table.io.discard(&freed).await;
        folder.discard(name).await;
    }

    let marks = Vec::from_iter(names.iter().filter(|name| name.starts_with(SEARCHED)).cloned());
    if marks.iter().filter_map(|name| age_ms(name, SEARCHED)).any(|age_ms| age_ms < orphan_age_ms / 3) {
        return Ok(());
    }
    // The mark comes first, so that a search that fails is not repeated in each round.
    folder.discard_many(&marks).await;
    folder.put_hint(&format!("{SEARCHED}{now_ms}"), Vec::new()).await?;
    let mut spared = HashSet::new();
    for name in waiting {
        spared.extend(listed(name).await?.iter().map(|path| file_name(path).to_owned()));
    }
    let period_ms = metadata.property(MIRROR_CREATED, i64::MAX)?..now_ms.saturating_sub(orphan_age_ms);
    // Whatever else is in the table's folder may be another table, or a checkpoint.
    for part in ["data", "metadata"] {
        let part = format!("{}/{part}", metadata.location.trim_end_matches('/'));
        let mut orphans = maintenance::orphans(table, &part, period_ms.clone()).await?;
        orphans.retain(|path| ownership.owns_orphan(path) && !spared.contains(file_name(path)));
        table.io.discard(&orphans).await;
    }
    Ok(())
}
