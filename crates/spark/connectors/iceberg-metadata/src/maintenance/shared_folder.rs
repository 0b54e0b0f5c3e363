//! Finds a second table in a table's folder. Glue and some REST catalogs give the folder of a renamed table to the next
//! table of its old name, and each table would take the other's files for orphans.

use std::collections::BTreeMap;

use andiron_store::Store;
use andiron_values::SparkError;
use serde::Deserialize;

use crate::catalog::{Pending, Table};
use crate::compression::decompressed;
use crate::errors::validation;

const METADATA_SUFFIX: &str = ".metadata.json";

#[derive(Deserialize)]
struct Identity {
    #[serde(rename = "table-uuid")]
    table_uuid: String,
}

/// Fails if the table's folder has a metadata file of another table.
pub fn check_only_table(table: &Table) -> Pending<'_, ()> {
    Box::pin(async move {
        // If the name determines the folder, no other table can be there.
        if table.catalog.location(&table.identifier).is_some() {
            return Ok(());
        }

        let folder = format!("{}/metadata", table.metadata.location.trim_end_matches('/'));
        let store = Store::new(table.io.location(&folder)?);
        let names = store.list("").await?;
        for name in suspects(&names) {
            if is_of_other_table(table, &store, name).await? {
                return Err(validation(format!(
                    "Cannot remove the orphan files of {}: {folder}/{name} belongs to another table, whose files would \
                     be deleted too. Give one of them its own LOCATION. If the other table was dropped, delete its \
                     metadata files first.",
                    table.name()
                )));
            }
        }
        Ok(())
    })
}

/// The metadata files among which a second table must have one, so that not all need to be read.
///
/// The files of one table have consecutive version numbers. A file of another table therefore repeats a number, or the
/// other table has the lowest or the highest one.
fn suspects(names: &[String]) -> Vec<&str> {
    let mut by_version = BTreeMap::<Option<u64>, Vec<&str>>::new();
    for name in names.iter().filter(|name| name.ends_with(METADATA_SUFFIX)) {
        let version = name.split_once('-').and_then(|(number, _)| number.parse().ok());
        by_version.entry(version).or_default().push(name);
    }

    let lowest = by_version.keys().flatten().next().copied();
    let highest = by_version.keys().flatten().next_back().copied();
    let is_suspect = |version: Option<u64>, count: usize| count > 1 || [None, lowest, highest].contains(&version);
    let groups = by_version.into_iter().filter(|(version, names)| is_suspect(*version, names.len()));
    groups.flat_map(|(_, names)| names).collect()
}

/// False for a file that has been deleted meanwhile, or that a failed writer has left incomplete.
async fn is_of_other_table(table: &Table, folder: &Store, name: &str) -> Result<bool, SparkError> {
    let Some(content) = folder.get(name).await? else { return Ok(false) };
    let json = decompressed(content, name).unwrap_or_default();
    let identity = serde_json::from_slice::<Identity>(&json);
    Ok(identity.is_ok_and(|identity| identity.table_uuid != table.metadata.table_uuid))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_ends_and_repeated_or_missing_version_numbers_are_read() {
        let stems = ["00003-a", "00004-a", "00005-a", "00005-b.gz", "00006-a", "00007-a", "v2"];
        let mut names = Vec::from_iter(stems.map(|stem| format!("{stem}{METADATA_SUFFIX}")));
        names.push("snap-1.avro".to_owned());

        let read = Vec::from_iter(suspects(&names).into_iter().map(|name| name.trim_end_matches(METADATA_SUFFIX)));
        assert_eq!(read, ["v2", "00003-a", "00005-a", "00005-b.gz", "00007-a"]);
    }
}
