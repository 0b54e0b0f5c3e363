//! The manifests of a new snapshot: those of its parent, without the removed files, with the added ones, and merged.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use andiron_values::SparkError;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};

use super::retry::Attempt;
use super::summary::Counts;
use super::{Change, Removal};
use crate::Properties;
use crate::catalog::Table;
use crate::draft::Draft;
use crate::errors::validation;
use crate::limits::MANIFEST_ENTRIES_MAX;
use crate::manifest::{Content, Entry, Manifest, Status, encode_list, encode_manifest, read_list, read_manifests};
use crate::ownership::mark_of_new_files;
use crate::predicate::Predicate;
use crate::scan::applies;
use crate::snapshot::{Operation, Snapshot};

/// A manifest of the parent, or a new one with its entries and content. Those are written only at the end.
struct Part {
    manifest: Manifest,
    new: Option<(Vec<Entry>, Vec<u8>)>,
}

impl Part {
    fn stored(&self) -> Option<&Manifest> {
        self.new.is_none().then_some(&self.manifest)
    }

    /// The entries as this snapshot has them: what earlier ones added exists, and what they deleted is gone. A stored
    /// manifest takes the next item of `stored`.
    async fn entries(
        &self,
        stored: &mut BoxStream<'_, Result<Vec<Entry>, SparkError>>,
    ) -> Result<Vec<Entry>, SparkError> {
        if let Some((entries, _)) = &self.new {
            return Ok(entries.clone());
        }
        let entries = stored.try_next().await?.ok_or_else(|| SparkError::internal("a manifest was not read"))?;
        Ok(entries
            .into_iter()
            .filter(Entry::is_live)
            .map(|entry| Entry { status: Status::Existing, ..entry })
            .collect())
    }
}

pub(super) struct Manifests {
    /// Has the metadata of the draft.
    table: Table,
    draft: Draft,
    snapshot: Snapshot,
    parts: Vec<Part>,
    parent_count: usize,
    /// The lowest sequence number that an added file gets; delete files from that on stay.
    oldest_added: i64,
    counts: Counts,
}

impl Manifests {
    /// Begins with the parent's manifests for which `is_kept` holds.
    pub(super) async fn load(
        mut table: Table,
        draft: Draft,
        snapshot_id: i64,
        is_kept: fn(&Manifest) -> bool,
    ) -> Result<Self, SparkError> {
        table.metadata = Arc::new(draft.metadata().clone());
        let metadata = &table.metadata;
        metadata.check_writable()?;
        let snapshot = Snapshot {
            sequence_number: if metadata.format_version == 1 { 0 } else { metadata.last_sequence_number + 1 },
            snapshot_id,
            parent_snapshot_id: metadata.current_snapshot_id,
            timestamp_ms: metadata.last_updated_ms,
            schema_id: Some(metadata.current_schema_id),
            ..Snapshot::default()
        };
        let listed = match metadata.current_snapshot() {
            Some(parent) => read_list(&table, parent).await?,
            None => Vec::new(),
        };

        let (oldest_added, counts) = (metadata.last_sequence_number, Counts::default());
        let mut this = Self { table, draft, snapshot, parts: Vec::new(), parent_count: 0, oldest_added, counts };
        for manifest in listed.into_iter().filter(is_kept) {
            let is_counted = manifest.file_counts.iter().chain(&manifest.row_counts).all(Option::is_some);
            let part = Part { manifest, new: None };
            let part = if is_counted { Some(part) } else { this.part(this.entries(&[part]).await?)? };
            this.parts.extend(part);
            this.parent_count += 1;
        }
        Ok(this)
    }

    /// None for no entries.
    fn part(&self, entries: Vec<Entry>) -> Result<Option<Part>, SparkError> {
        if entries.is_empty() {
            return Ok(None);
        }
        let path = self.table.metadata.metadata_path(&format!("{}-m0.avro", unique_name(&self.table)));
        let (manifest, content) = encode_manifest(&self.table.metadata, &self.snapshot, path, &entries)?;
        Ok(Some(Part { manifest, new: Some((entries, content)) }))
    }

    async fn entries(&self, parts: &[Part]) -> Result<Vec<Entry>, SparkError> {
        let mut stored = read_manifests(&self.table, parts.iter().filter_map(Part::stored));
        let mut entries = Vec::new();
        for part in parts {
            entries.extend(part.entries(&mut stored).await?);
        }
        Ok(entries)
    }

    /// Marks the files that a change removes as deleted. `read` is the sequence number of the snapshot that it has read.
    pub(super) async fn remove(&mut self, change: &Change<'_>, read: i64) -> Result<(), SparkError> {
        let metadata = Arc::clone(&self.table.metadata);
        self.oldest_added = change.sequence_number.unwrap_or(self.oldest_added);
        match &change.removed {
            Removal::Nothing => Ok(()),
            Removal::Files(files) => self.remove_files(change, files, read).await,
            Removal::Rows(filter) => self.remove_rows(filter).await,
            Removal::Partitions => match change.replaced_partitions(&metadata) {
                Some(is_replaced) => self.filter(&|_| true, &mut |entry| Ok(is_replaced(&entry.file))).await,
                None => self.remove_rows(&Predicate::True).await,
            },
        }
    }

    async fn remove_rows(&mut self, filter: &Predicate) -> Result<(), SparkError> {
        let metadata = Arc::clone(&self.table.metadata);
        let mut is_removed = |Entry { file, .. }: &Entry| {
            let may_match = filter.may_match(&metadata, file);
            match may_match && filter.must_match(&metadata, file) {
                false if may_match && file.content == Content::Data => Err(validation(format!(
                    "Cannot delete file where some, but not all, rows match filter: {}",
                    file.path
                ))),
                matches => Ok(matches),
            }
        };
        self.filter(&|manifest| filter.may_match_manifest(&metadata, manifest), &mut is_removed).await
    }

    async fn remove_files(&mut self, change: &Change<'_>, files: &[Entry], read: i64) -> Result<(), SparkError> {
        let keys: HashSet<_> = files.iter().map(|entry| entry.file.key()).collect();
        let data = Vec::from_iter(files.iter().filter(|entry| entry.file.content == Content::Data));
        let mut missing: HashSet<&str> = data.iter().map(|entry| entry.file.path.as_str()).collect();
        let Some(oldest) = files.iter().map(|entry| entry.sequence_number).min() else { return Ok(()) };

        let table = self.table.clone();
        let mut is_removed = |entry: &Entry| {
            missing.remove(entry.file.path.as_str());
            // An equality delete also applies to the new files, if they keep the old sequence number.
            let is_lost = match entry.file.content {
                Content::Data => false,
                Content::PositionDeletes => true,
                Content::EqualityDeletes => change.sequence_number.is_none(),
            };
            let is_new = entry.file_sequence_number.unwrap_or(entry.sequence_number) > read;
            match data.iter().find(|data| is_lost && is_new && applies(&table, entry, data)) {
                Some(data) => Err(validation(format!(
                    "Cannot commit, found new delete for replaced data file: {}",
                    data.file.path
                ))),
                None => Ok(keys.contains(&entry.file.key())),
            }
        };
        self.filter(&|manifest| manifest.has_deletes || manifest.sequence_number >= oldest, &mut is_removed).await?;
        match missing.into_iter().min() {
            Some(path) => Err(validation(format!("Missing required files to delete: {path}"))),
            None => Ok(()),
        }
    }

    /// Rewrites the manifests that have files to remove. Delete files that are older than all data go too, and so do
    /// the deletion vectors of removed files.
    async fn filter(
        &mut self,
        may_have: &(dyn Fn(&Manifest) -> bool + Sync),
        is_removed: &mut (dyn FnMut(&Entry) -> Result<bool, SparkError> + Send),
    ) -> Result<(), SparkError> {
        self.parts.sort_by_key(|part| part.manifest.has_deletes);
        let mut oldest_data = self.oldest_added;
        let mut removed = HashSet::new();
        let wanted = Vec::from_iter(self.parts.iter().filter_map(Part::stored).filter(|it| may_have(it)).cloned());
        let mut stored = read_manifests(&self.table, &wanted);
        for index in 0..self.parts.len() {
            let has_deletes = self.parts[index].manifest.has_deletes;
            if may_have(&self.parts[index].manifest) {
                let mut entries = self.parts[index].entries(&mut stored).await?;
                let mut is_changed = false;
                for entry in &mut entries {
                    let is_outdated = has_deletes && (1..oldest_data).contains(&entry.sequence_number);
                    let has_lost_file = entry.file.is_deletion_vector()
                        && entry.file.referenced_data_file.as_ref().is_some_and(|path| removed.contains(path));
                    if is_removed(entry)? || is_outdated || has_lost_file {
                        removed.insert(entry.file.path.clone());
                        (entry.status, entry.snapshot_id, is_changed) =
                            (Status::Deleted, self.snapshot.snapshot_id, true);
                        self.counts.count(&entry.file, true);
                    }
                }
                if is_changed && let Some(part) = self.part(entries)? {
                    self.parts[index] = part;
                }
            }
            if !has_deletes {
                oldest_data = oldest_data.min(self.parts[index].manifest.min_sequence_number);
            }
        }
        Ok(())
    }

    /// Puts the manifests of the added files first.
    pub(super) fn add(&mut self, change: &Change<'_>) -> Result<(), SparkError> {
        let Snapshot { snapshot_id, sequence_number, .. } = self.snapshot;
        let mut by_spec = BTreeMap::<_, Vec<_>>::new();
        for file in &change.added {
            self.counts.count(file, false);
            by_spec.entry(file.spec_id).or_default().push(Entry {
                status: Status::Added,
                snapshot_id,
                sequence_number: change.sequence_number.unwrap_or(sequence_number),
                file_sequence_number: Some(sequence_number),
                file: Arc::new(file.clone()),
            });
        }
        for entries in by_spec.values().flat_map(|entries| entries.chunks(MANIFEST_ENTRIES_MAX)).rev() {
            let part = self.part(entries.to_vec())?;
            self.parts.splice(..0, part);
        }
        Ok(())
    }

    fn target_size(&self) -> Result<u64, SparkError> {
        Ok(self.table.metadata.property("commit.manifest.target-size-bytes", 8_u64 << 20)?.max(1))
    }

    /// Takes the manifests out, by content and spec.
    fn groups(&mut self) -> BTreeMap<(bool, Reverse<i32>), Vec<Part>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for part in self.parts.drain(..) {
            groups.entry((part.manifest.has_deletes, Reverse(part.manifest.spec_id))).or_default().push(part);
        }
        groups
    }

    /// Merges neighbours up to the target size, from the oldest on. Those beside the newest wait until they are many.
    pub(super) async fn merge(&mut self) -> Result<(), SparkError> {
        if !self.table.metadata.flag("commit.manifest-merge.enabled", true) {
            return Ok(());
        }
        let count_min = self.table.metadata.property("commit.manifest.min-count-to-merge", 100)?;
        let first = |has_deletes| self.parts.iter().find(|part| part.manifest.has_deletes == has_deletes);
        let newest = [false, true].map(|has_deletes| first(has_deletes).map(|part| part.manifest.path.clone()));
        let target_size = self.target_size()?;

        for mut group in self.groups().into_values() {
            let mut bins = Vec::new();
            while !group.is_empty() {
                let mut size = 0_u64;
                let excess = group.iter().rposition(|part| {
                    size = size.saturating_add(part.manifest.length);
                    size > target_size
                });
                bins.push(group.split_off(excess.map_or(0, |index| (index + 1).min(group.len() - 1))));
            }
            for bin in bins.into_iter().rev() {
                let is_newest = newest.iter().flatten().any(|path| *path == bin[0].manifest.path);
                match bin.len() == 1 || is_newest && bin.len() < count_min {
                    true => self.parts.extend(bin),
                    false => self.parts.extend(self.part(self.entries(&bin).await?)?),
                }
            }
        }
        Ok(())
    }

    /// Sorts the entries of a spec by partition, into manifests of the target size. Returns their number, or none if the
    /// spec has at most one small manifest of each content.
    pub(super) async fn regroup(&mut self, spec_id: i32) -> Result<Option<usize>, SparkError> {
        let (mut regrouped, target_size) = (None, self.target_size()?);
        for ((_, Reverse(id)), group) in self.groups() {
            let count = group.iter().map(|part| part.manifest.length).sum::<u64>().div_ceil(target_size).max(1);
            if id != spec_id || count == 1 && group.len() == 1 {
                self.parts.extend(group);
                continue;
            }
            let mut entries = self.entries(&group).await?;
            entries.sort_by(|a, b| a.file.partition.cmp(&b.file.partition));
            *regrouped.get_or_insert(0) += entries.len();
            for entries in entries.chunks(entries.len().div_ceil(count as usize).max(1)) {
                self.parts.extend(self.part(entries.to_vec())?);
            }
        }
        Ok(regrouped)
    }

    /// Writes the new manifests and the manifest list, and adds the snapshot to the draft.
    pub(super) async fn finish(self, operation: Operation, mut summary: Properties) -> Result<Attempt, SparkError> {
        let Self { table, mut draft, mut snapshot, parts, parent_count, counts, .. } = self;
        let (mut manifests, mut contents) = (Vec::new(), Vec::new());
        for Part { manifest, new } in parts {
            contents.extend(new.map(|(_, content)| (manifest.path.clone(), content)));
            manifests.push(manifest);
        }

        if let Some(first) = table.metadata.next_row_id.filter(|_| table.metadata.has_row_lineage()) {
            snapshot.first_row_id = Some(first);
            snapshot.added_rows = Some(assign_row_ids(&mut manifests, first)? - first);
        }

        let kept = manifests.len() - contents.len();
        counts.add_to(&mut summary, table.metadata.current_snapshot());
        let described = [
            ("operation", operation.name().to_owned()),
            ("manifests-created", contents.len().to_string()),
            ("manifests-kept", kept.to_string()),
            ("manifests-replaced", (parent_count - kept).to_string()),
            ("engine-name", "andiron".to_owned()),
            ("engine-version", env!("CARGO_PKG_VERSION").to_owned()),
        ];
        summary.extend(described.map(|(key, value)| (key.to_owned(), value)));
        let list =
            table.metadata.metadata_path(&format!("snap-{}-1-{}.avro", snapshot.snapshot_id, unique_name(&table)));
        contents.push((list.clone(), encode_list(&table.metadata, &snapshot, &manifests)?));
        (snapshot.summary, snapshot.manifest_list) = (summary, Some(list));

        let files = Vec::from_iter(contents.iter().map(|(path, _)| path.clone()));
        contents.iter().for_each(|(path, content)| table.io.cache_manifest(path, content));
        let writes =
            Vec::from_iter(files.iter().zip(contents).map(|(path, (_, content))| table.io.create(path, content)));
        let results: Vec<_> = futures::stream::iter(writes).buffered(table.concurrent_requests()).collect().await;
        if let Some(error) = results.into_iter().find_map(Result::err) {
            table.io.discard(&files).await;
            return Err(error);
        }
        draft.add_snapshot(snapshot);
        Ok(Attempt { draft, files })
    }
}

/// Gives each data manifest without row ids a range for all its rows, since files from before an upgrade have none either.
/// Returns the next free id.
fn assign_row_ids(manifests: &mut [Manifest], mut next: i64) -> Result<i64, SparkError> {
    for manifest in manifests.iter_mut().filter(|it| !it.has_deletes && it.first_row_id.is_none()) {
        manifest.first_row_id = Some(next);
        for status in [Status::Added, Status::Existing] {
            let end = manifest.row_counts[status as usize].and_then(|rows| next.checked_add(rows.max(0)));
            next = end.ok_or_else(|| validation("The table has used all row ids"))?;
        }
    }
    Ok(next)
}

fn unique_name(table: &Table) -> String {
    format!("{}{}", uuid::Uuid::new_v4(), mark_of_new_files(table, &table.metadata))
}
