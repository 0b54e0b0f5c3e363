//! Rewrites groups of files with the same rows, for the procedure `rewrite_data_files` and for mirrors.

mod options;
mod procedure;

use std::sync::Arc;

use andiron_connector_api::connector::{ConnectorSession, WriteInput};
use andiron_iceberg_metadata::catalog::Table;
use andiron_iceberg_metadata::commit::{Change, ReadSet, Removal};
use andiron_iceberg_metadata::manifest::DataFile;
use andiron_iceberg_metadata::metadata::TableMetadata;
use andiron_iceberg_metadata::predicate::Predicate;
use andiron_iceberg_metadata::scan::ScanFile;
use andiron_iceberg_metadata::snapshot::Operation;
use andiron_plan::spec::NameParts;
use andiron_tables::rewrite::{in_one_task, in_z_order, rewrites_at_once};
use andiron_values::{Options, SparkError};
use futures::StreamExt as _;

pub(crate) use self::procedure::rewrite_data_files;
use crate::{files, lineage, scan};

pub(crate) fn file_size(file: &ScanFile) -> i64 {
    file.data.file.size.cast_signed()
}

pub(crate) struct Compaction<'a> {
    pub(crate) session: &'a dyn ConnectorSession,
    /// The version from which the groups are.
    pub(crate) read: &'a Table,
    /// Its metadata, with the sort order of the new files as the default one.
    pub(crate) sorted: Arc<TableMetadata>,
    pub(crate) z_order: Vec<NameParts>,
    /// Those of the write.
    pub(crate) options: Options,
    /// Whether the new files get the sequence number of `read`, so that later equality deletes apply to them.
    pub(crate) keeps_sequence_number: bool,
}

impl<'a> Compaction<'a> {
    /// Keeps the table's own order.
    pub(crate) fn new(session: &'a dyn ConnectorSession, read: &'a Table) -> Self {
        let (sorted, options) = (Arc::clone(&read.metadata), Options::default());
        Self { session, read, sorted, z_order: Vec::new(), options, keeps_sequence_number: true }
    }

    /// Rewrites the groups, if there are any, in one commit to `table`. Returns the latest version and the number of new
    /// files.
    pub(crate) async fn run(&self, table: &Table, groups: &[Vec<ScanFile>]) -> Result<(Table, usize), SparkError> {
        let added = self.rewrite_all(groups).await?;
        self.commit(table, groups, added).await
    }

    /// Writes the new files of the groups.
    pub(crate) async fn rewrite_all(&self, groups: &[Vec<ScanFile>]) -> Result<Vec<DataFile>, SparkError> {
        let rewrites = Vec::from_iter(groups.iter().map(|group| self.rewrite(group)));
        let mut rewrites = futures::stream::iter(rewrites).buffered(self.groups_at_once(groups));
        let mut added = Vec::new();
        while let Some(written) = rewrites.next().await {
            match written {
                Ok(written) => added.extend(written),
                Err(error) => {
                    self.read.io.discard(&Vec::from_iter(added.into_iter().map(|file| file.path))).await;
                    return Err(error);
                }
            }
        }
        Ok(added)
    }

    /// Replaces the groups by their new files.
    pub(crate) async fn commit(
        &self,
        table: &Table,
        groups: &[Vec<ScanFile>],
        added: Vec<DataFile>,
    ) -> Result<(Table, usize), SparkError> {
        let Some(snapshot) = self.read.metadata.current_snapshot().filter(|_| !groups.is_empty()) else {
            return Ok((table.clone(), 0));
        };
        let snapshot_id = Some(snapshot.snapshot_id);
        let change = Change {
            operation: Operation::Replace,
            added,
            removed: Removal::Files(groups.iter().flatten().map(|file| file.data.clone()).collect()),
            read: Some(ReadSet { snapshot_id, filter: Predicate::True, is_serializable: false }),
            sequence_number: self.keeps_sequence_number.then_some(snapshot.sequence_number),
            ..Change::default()
        };
        Ok((files::commit(table, &change).await?, change.added.len()))
    }

    fn groups_at_once(&self, groups: &[Vec<ScanFile>]) -> usize {
        // Each sort reserves memory, however small its input is.
        if !self.z_order.is_empty() || !self.sorted.sort_order().fields.is_empty() {
            return self.session.partitions();
        }
        let requests = self.read.io.location(&self.read.metadata.location).map_or(1, |root| root.requests_in_flight());
        let sizes = |group: &Vec<ScanFile>| {
            let entries = group.iter().flat_map(|file| file.deletes.iter().chain([&file.data]));
            entries.map(|entry| entry.file.size).collect()
        };
        rewrites_at_once(self.session, self.session.partitions(), requests, &Vec::from_iter(groups.iter().map(sizes)))
    }

    /// Writes the rows of some files in one task.
    async fn rewrite(&self, group: &[ScanFile]) -> Result<Vec<DataFile>, SparkError> {
        let Self { session, read, .. } = *self;
        let mut rows = session.table(scan::to_copy(read, group.to_vec())?, &[])?;
        if !self.z_order.is_empty() {
            let count = group.iter().map(|file| file.data.file.record_count).sum();
            rows = in_z_order(session, rows, &self.z_order, count).await?;
        }
        let rows = in_one_task(WriteInput::new(session, &rows).await?);
        let mut written = files::write(session, read, &lineage::for_copies(&self.sorted), rows, &self.options).await?;
        files::forget_footers(session, read, group);
        if !read.metadata.sort_orders.contains(self.sorted.sort_order()) {
            written.iter_mut().for_each(|file| file.sort_order_id = Some(0));
        }
        Ok(written)
    }
}
