//! ADD, DROP, RENAME and TRUNCATE of partitions, their locations, and REPAIR TABLE.

use std::collections::BTreeMap;

use andiron_analyzer::ResolverSession;
use andiron_catalog::partitions::{self, Partition};
use andiron_catalog::tables::{self, PartitionEntry, TableEntry};
use andiron_plan::spec::{Expr, Literal, NameParts, PartitionChange, PartitionValues};
use andiron_store::{catalog, durable};
use andiron_values::{Exception, SparkError};

use super::alter_table::shown;
use super::insert::partition_values;
use super::log_partitions;
use super::partition_write::in_subfolders;
use super::table_command::columns;

/// A change of the partitions of one table.
struct Change<'a> {
    session: &'a ResolverSession,
    name: &'a [String],
    table: &'a TableEntry,
    /// What replaces the entries of some partitions.
    entries: BTreeMap<String, PartitionEntry>,
}

pub(super) async fn change(
    session: &ResolverSession,
    name: &NameParts,
    table: &TableEntry,
    change: &PartitionChange,
) -> Result<(), SparkError> {
    if let PartitionChange::Drop { partitions, if_exists } = change
        && let Some(table) = log_partitions::partitioned(session, table).await?
    {
        return log_partitions::delete(session, name, &table, partitions, !if_exists).await;
    }
    if !matches!(change, PartitionChange::Repair { .. }) {
        require_partitions(session, name, table, change.name())?;
    }
    let mut changed = Change { session, name, table, entries: BTreeMap::new() };
    match change {
        PartitionChange::Add { partitions, if_not_exists } => changed.add(partitions, *if_not_exists).await?,
        PartitionChange::Drop { partitions, if_exists } => changed.drop(partitions, *if_exists).await?,
        PartitionChange::Rename { from, to } => changed.rename(from, to).await?,
        PartitionChange::SetLocation { partition, location } => {
            let found = partitions::get(session, name, table, partition).await?;
            changed.place(found, Some(location.clone()))?;
        }
        PartitionChange::Repair { adds, drops } => changed.repair(*adds, *drops).await?,
    }

    let keeps_statistics = matches!(change, PartitionChange::Rename { .. } | PartitionChange::Repair { .. });
    if changed.entries.is_empty() && (keeps_statistics || table.statistics.is_none()) {
        return Ok(());
    }
    let store = |entry: &mut TableEntry| {
        entry.partitions.extend(changed.entries);
        entry.partitions.retain(|_, partition| *partition != PartitionEntry::default());
        entry.statistics.take_if(|_| !keeps_statistics);
        Ok(())
    };
    tables::update(session, name, store).await
}

/// Fails unless the table is of files and partitioned.
pub(super) fn require_partitions(
    session: &ResolverSession,
    name: &[String],
    table: &TableEntry,
    operation: &str,
) -> Result<(), SparkError> {
    let shown = shown(session, name);
    if !table.is_of_files(session) {
        let message = format!("The partition command is invalid. Table {shown} does not support partition management.");
        let class = "INVALID_PARTITION_OPERATION.PARTITION_MANAGEMENT_IS_UNSUPPORTED";
        let note = format!("It is a {} table. A table that is created USING parquet supports it.", table.provider);
        return Err(SparkError::analysis(class, "42601", message).with("name", shown).with_note(&note));
    }
    if table.partition_by.is_empty() {
        let message =
            format!("Operation {operation} is not allowed for {shown} because it is not a partitioned table.");
        let error = SparkError::analysis("NOT_A_PARTITIONED_TABLE", "42809", message);
        return Err(error.with("operation", operation).with("tableIdentWithDB", shown));
    }
    Ok(())
}

impl Change<'_> {
    /// The partition that a clause would add, and whether it exists.
    async fn new_partition(&self, values: &PartitionValues) -> Result<(Partition, bool), SparkError> {
        let values = partitions::complete(self.session, self.name, self.table, values)?;
        if values.iter().any(|(_, value)| value.as_deref() == Some("")) {
            let name = partitions::name_of(&values);
            let message =
                format!("Partition spec is invalid. The spec {name} contains an empty partition column value.");
            return Err(SparkError::plain(Exception::Analysis, message));
        }

        // Fails if a value does not fit its column.
        let texts = values
            .iter()
            .filter_map(|(column, value)| Some((column.as_str(), Expr::Literal(Literal::String(value.clone()?)))));
        let columns = self.table.as_written(columns(self.session, self.table).await?);
        partition_values(self.session, &columns, &Vec::from_iter(texts)).await?;

        let exists = !partitions::list(self.session, self.table, &values).await?.is_empty();
        Ok((Partition::named(self.session, self.table, partitions::name_of(&values))?, exists))
    }

    /// Records the location of a partition; none for the directory of its name. Returns the partition as it is then.
    fn place(&mut self, partition: Partition, location: Option<String>) -> Result<Partition, SparkError> {
        let Partition { name, statistics, .. } = partition;
        let entry = PartitionEntry { location: location.filter(|path| *path != name), is_dropped: false, statistics };
        let table = TableEntry { partitions: BTreeMap::from([(name.clone(), entry.clone())]), ..self.table.clone() };
        if self.table.partitions.get(&name).cloned().unwrap_or_default() != entry {
            self.entries.insert(name.clone(), entry);
        }
        Partition::named(self.session, &table, name)
    }

    /// Records that a partition is gone, although the directory of its name may be left.
    async fn forget(&mut self, name: String) -> Result<(), SparkError> {
        let is_dropped = catalog::is_directory(&self.table.folder(self.session)?.join(&name)).await?;
        if is_dropped || self.table.partitions.contains_key(&name) {
            self.entries.insert(name, PartitionEntry { is_dropped, ..PartitionEntry::default() });
        }
        Ok(())
    }

    async fn add(
        &mut self,
        added: &[(PartitionValues, Option<String>)],
        if_not_exists: bool,
    ) -> Result<(), SparkError> {
        let mut directories = Vec::new();
        for (values, location) in added {
            match self.new_partition(values).await? {
                (_, true) if if_not_exists => {}
                (partition, true) => return Err(partitions::exists(self.session, self.name, &partition.values)),
                (partition, false) => directories.push(self.place(partition, location.clone())?.location),
            }
        }
        for directory in directories {
            catalog::create_directory(&directory).await?;
        }
        Ok(())
    }

    async fn drop(&mut self, dropped: &[PartitionValues], if_exists: bool) -> Result<(), SparkError> {
        let mut found = Vec::new();
        for values in dropped {
            let values = partitions::normalized(self.session, self.name, self.table, values)?;
            let matching = partitions::list(self.session, self.table, &values).await?;
            if matching.is_empty() && !if_exists {
                return Err(partitions::not_found(self.session, self.name, &values));
            }
            found.extend(matching);
        }
        let remove = async {
            for partition in &found {
                if catalog::is_directory(&partition.location).await? {
                    catalog::remove_directory(&partition.location).await?;
                }
            }
            Ok(())
        };
        if !self.table.external && !found.is_empty() {
            in_subfolders(&self.table.folder(self.session)?, remove).await?;
        }
        for partition in &found {
            self.forget(partition.name.clone()).await?;
        }
        Ok(())
    }

    /// As in Spark, only the files of a managed table move.
    async fn rename(&mut self, from: &PartitionValues, to: &PartitionValues) -> Result<(), SparkError> {
        let old = partitions::get(self.session, self.name, self.table, from).await?;
        let (new, exists) = self.new_partition(to).await?;
        let mut location = None;
        let is_renamed = if exists {
            false
        } else if self.table.external {
            let own = self.table.partitions.get(&old.name).and_then(|entry| entry.location.clone());
            location = Some(own.unwrap_or_else(|| old.name.clone()));
            true
        } else {
            let operation = "RENAME TO PARTITION of a managed table";
            let (from, to) = (old.location.require_local(operation)?, new.location.require_local(operation)?);
            in_subfolders(&self.table.folder(self.session)?, async { durable::rename(from, to) }).await?
        };
        if !is_renamed {
            return Err(partitions::exists(self.session, self.name, &new.values));
        }
        self.place(Partition { statistics: old.statistics, ..new }, location)?;
        self.forget(old.name).await
    }

    async fn repair(&mut self, adds: bool, drops: bool) -> Result<(), SparkError> {
        for (name, entry) in &self.table.partitions {
            let partition = Partition::named(self.session, self.table, name.clone())?;
            if adds && entry.is_dropped {
                self.place(partition, None)?;
            } else if drops && entry.location.is_some() && !catalog::is_directory(&partition.location).await? {
                self.forget(partition.name).await?;
            }
        }
        Ok(())
    }
}

/// TRUNCATE TABLE of a table of files. Its partitions stay, without rows.
pub(super) async fn truncate(
    session: &ResolverSession,
    name: &[String],
    table: &TableEntry,
    values: &PartitionValues,
) -> Result<(), SparkError> {
    if table.external {
        let message = format!("Operation not allowed: TRUNCATE TABLE on external tables: {}.", shown(session, name));
        return Err(SparkError::plain(Exception::Analysis, message));
    }
    let matching = if !values.is_empty() && values.len() == table.partition_by.len() {
        vec![partitions::get(session, name, table, values).await?]
    } else {
        partitions::list(session, table, &partitions::normalized(session, name, table, values)?).await?
    };
    if values.is_empty() {
        catalog::clear_directory(&table.folder(session)?).await?;
    }
    let clear = async {
        for partition in matching {
            catalog::create_directory(&partition.location).await?;
            catalog::clear_directory(&partition.location).await?;
        }
        Ok(())
    };
    in_subfolders(&table.folder(session)?, clear).await?;

    if table.statistics.is_none() {
        return Ok(());
    }
    let forget = |entry: &mut TableEntry| {
        entry.statistics = None;
        Ok(())
    };
    tables::update(session, name, forget).await
}
