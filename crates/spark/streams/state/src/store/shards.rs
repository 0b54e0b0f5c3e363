//! State that is divided among tasks. Each shard has its own chain of files, whose attempts are random numbers. A file
//! counts only once the driver's file of that version names it, so any number of tasks may write the same shard.

use andiron_store::Location;
use andiron_values::SparkError;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::StateStore;
use crate::directory::{Directory, FileId};
use crate::file::Selection;
use crate::manifest::{Operator, Parent};
use crate::resources::Resources;
use crate::shard::{Shard, ShardFile};
use crate::spec::TableSpec;
use crate::table::Table;

pub(super) type NewResources<'a> = &'a (dyn Fn() -> Box<dyn Resources> + Sync);

/// The files that hold one version of an operator's state.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Origin {
    pub operator: usize,
    pub version: i64,
    /// The driver's file; none for a version without state.
    file: Option<Parent>,
    described: Operator,
}

impl Origin {
    /// None if the version is divided in another way.
    fn file_of(&self, shard: Shard) -> Option<Parent> {
        let files = &self.described.shards;
        files.get(shard.index).filter(|_| files.len() == shard.count).copied().map(as_parent)
    }

    /// Loads the rows of a shard. The result continues the shard's chain if there is one.
    async fn load(
        &self,
        root: &Directory,
        shard: Shard,
        keys: &[Vec<usize>],
        specs: &[TableSpec],
        resources: NewResources<'_>,
    ) -> Result<StateStore, SparkError> {
        let store_of = |directory, tables| {
            let described = Operator { shards: Vec::new(), ..self.described.clone() };
            StateStore::new(directory, vec![described], vec![tables], self.version)
        };
        let no_rows = || specs.iter().map(|spec| Table::new(spec, resources())).collect::<Result<Vec<_>, _>>();
        let mut store = store_of(root.of_shard(self.operator, shard), no_rows()?);
        if let Some(file) = self.file_of(shard) {
            store.load_exactly(file, None).await?;
            return Ok(store);
        }

        let mut chains = Vec::new();
        for (old, file) in self.described.shard_files() {
            chains.extend(old.overlaps(shard).then(|| (root.of_shard(self.operator, old), as_parent(file), 0)));
        }
        if self.described.shards.is_empty() {
            chains.extend(self.file.map(|file| (root.clone(), file, self.operator)));
        }
        for (directory, file, operator) in chains {
            // A chain empties the buckets that it copies, so it needs tables of its own.
            let mut old = store_of(directory, no_rows()?);
            old.load_exactly(file, Some(Selection { operator, shard, keys })).await?;
            for (table, rows) in store.tables(0).iter_mut().zip(old.tables.swap_remove(0)) {
                if table.is_empty() {
                    *table = rows;
                } else {
                    table.restore_all(rows)?;
                }
            }
        }
        Ok(store)
    }
}

fn as_parent(ShardFile { attempt, checksum, .. }: ShardFile) -> Parent {
    Parent { attempt, checksum }
}

/// The driver's part. Before each commit, an operator that has shards needs [`Self::set_shards`] or [`Self::gather`].
impl StateStore {
    /// 0 if the operator's rows are in [`Self::tables`].
    pub fn shard_count(&self, operator: usize) -> usize {
        self.operators[operator].shards.len()
    }

    /// Where tasks find the state with which the batch begins. None if that was converted, and is in no file yet.
    pub fn origin(&self, operator: usize) -> Option<Origin> {
        let (version, file, described) = (self.version, self.file, self.operators[operator].clone());
        (version == self.empty_version || file.is_some()).then_some(Origin { operator, version, file, described })
    }

    /// Makes these files, one for each shard, the operator's state in the next version.
    pub fn set_shards(&mut self, operator: usize, files: Vec<ShardFile>) -> Result<(), SparkError> {
        if std::mem::replace(&mut self.operators[operator].shards, files).is_empty() {
            self.has_moved_rows = true;
            self.tables(operator).iter_mut().try_for_each(Table::clear)?;
        }
        Ok(())
    }

    /// Loads an operator's shards, if it has any, into its tables.
    pub async fn gather(
        &mut self,
        operator: usize,
        specs: &[TableSpec],
        resources: NewResources<'_>,
    ) -> Result<(), SparkError> {
        if self.shard_count(operator) == 0 {
            return Ok(());
        }
        let origin = self.origin(operator).ok_or_else(|| SparkError::internal("converted state has shards"))?;
        let mut whole = origin.load(&self.directory, Shard::WHOLE, &[], specs, resources).await?;
        self.tables[operator] = whole.tables.swap_remove(0);
        self.operators[operator].shards.clear();
        self.has_moved_rows = true;
        Ok(())
    }

    /// Writes each shard of an operator as a later version that starts a new chain.
    pub(super) async fn copy_shards(
        &mut self,
        operator: usize,
        specs: &[TableSpec],
        version: i64,
        resources: NewResources<'_>,
    ) -> Result<(), SparkError> {
        let origin = self.origin(operator).ok_or_else(|| SparkError::internal("converted state is copied"))?;
        for (shard, _) in origin.described.shard_files() {
            let mut store = origin.load(&self.directory, shard, &[], specs, resources).await?;
            (store.version, store.file) = (version - 1, None);
            self.operators[operator].shards[shard.index] = ShardStore { store, shard }.write().await?.1;
        }
        Ok(())
    }

    async fn load_exactly(&mut self, file: Parent, selection: Option<Selection<'_>>) -> Result<(), SparkError> {
        let id = FileId { version: self.version, attempt: file.attempt };
        let (newest, listing) = futures::try_join!(self.directory.read(id), self.directory.list())?;
        if newest.checksum != file.checksum {
            return Err(newest.damaged("it is not the file that was committed under this name"));
        }
        self.replay_chain(id, newest, &listing, selection).await
    }
}

/// A task's copy of one shard.
#[derive(Debug)]
pub struct ShardStore {
    pub(super) store: StateStore,
    shard: Shard,
}

impl ShardStore {
    /// Loads a shard, however the origin is divided. `keys` are the operator's [`crate::ShardKeys`].
    pub async fn open(
        checkpoint: &Location,
        origin: &Origin,
        shard: Shard,
        keys: &[Vec<usize>],
        specs: &[TableSpec],
        resources: NewResources<'_>,
    ) -> Result<Self, SparkError> {
        let store = origin.load(&Directory::new(checkpoint), shard, keys, specs, resources).await?;
        Ok(Self { store, shard })
    }

    pub fn version(&self) -> i64 {
        self.store.version
    }

    /// Whether it has the rows that [`Self::open`] would load.
    pub fn is_at(&self, origin: &Origin) -> bool {
        self.version() == origin.version
            && origin.file_of(self.shard).is_some_and(|file| self.store.file == Some(file))
            && self.store.tables.iter().flatten().all(Table::is_unchanged)
    }

    pub fn tables(&mut self) -> &mut [Table] {
        self.store.tables(0)
    }

    /// The start of unique keys in the checkpoint, for files that only this batch needs. Those that the caller does not
    /// delete are deleted with the batch's state.
    pub fn temporary_prefix(&self) -> String {
        self.store.directory.key(&format!("{}.{}", self.version().saturating_add(1), new_attempt()))
    }

    /// Makes the tables durable as a candidate for the next version.
    pub async fn write(mut self) -> Result<(Self, ShardFile), SparkError> {
        let id = FileId { version: self.version().saturating_add(1), attempt: new_attempt() };
        let starts_chain = self.store.file.is_none();
        let checksum = self.store.write(id).await?;
        if starts_chain {
            self.store.directory.sync_shards().await?;
        }
        let oldest = self.store.oldest_needed();
        Ok((self, ShardFile { attempt: id.attempt, checksum, oldest }))
    }
}

fn new_attempt() -> u64 {
    Uuid::new_v4().as_u64_pair().1
}
