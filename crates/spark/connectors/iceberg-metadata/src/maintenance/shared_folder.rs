//! Finds another table in a table's folder. Glue and some REST catalogs give the folder of a renamed table to the next
//! table of its old name, and each table would take the other's files for orphans.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use andiron_store::{REQUESTS_IN_FLIGHT_MAX, is_denied};
use andiron_values::SparkError;
use futures::{StreamExt as _, stream};
use serde::Deserialize;

use crate::catalog::{Catalog, Identifier, Pending, Table};
use crate::compression::decompressed;
use crate::errors::validation;
use crate::io::file_name;
use crate::metadata::TableMetadata;
use crate::ownership::mark;

const METADATA_SUFFIX: &str = ".metadata.json";

#[derive(Deserialize)]
struct Identity {
    #[serde(rename = "table-uuid")]
    table_uuid: String,
}

/// Fails if another table of the catalog keeps files in the folder in which these orphans were found.
pub fn check_only_table<'a>(table: &'a Table, folder: &'a str, orphans: &'a [String]) -> Pending<'a, ()> {
    Box::pin(async move {
        // If the name determines the folder, no other table can be there.
        let has_exclusive_folder = table.catalog.location(&table.identifier).is_some();
        if has_exclusive_folder || are_own(table, orphans).await? {
            return Ok(());
        }

        // Foreign files may also be what a dropped table has left, which only the catalog can tell.
        let Some(other) = other_table_in(table, folder).await? else { return Ok(()) };
        Err(validation(format!(
            "Cannot remove the orphan files of {}: the table {other} also has files in {folder}, which would be deleted. \
             Copy one of them to a table with its own LOCATION, and drop the original.",
            table.name()
        )))
    })
}

/// Whether the table itself has written all these files. That saves loading every table of the catalog.
async fn are_own(table: &Table, orphans: &[String]) -> Result<bool, SparkError> {
    let (versions, others): (Vec<_>, Vec<_>) = orphans.iter().partition(|path| path.ends_with(METADATA_SUFFIX));
    let own_mark = mark(&table.metadata);
    if !others.iter().all(|path| !own_mark.is_empty() && file_name(path).contains(&own_mark)) {
        return Ok(false);
    }

    for path in suspects(&versions) {
        if is_of_other_table(table, path).await? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The metadata files to read: if another table shares the folder, it has written at least one of them.
///
/// The files of one table have consecutive version numbers. A file of another table therefore repeats a number, or the
/// other table has the lowest or the highest one.
fn suspects<'a>(paths: &[&'a String]) -> Vec<&'a str> {
    let mut by_version = BTreeMap::<Option<u64>, Vec<&str>>::new();
    for path in paths {
        let version = file_name(path).split_once('-').and_then(|(number, _)| number.parse().ok());
        by_version.entry(version).or_default().push(path);
    }

    let lowest = by_version.keys().flatten().next().copied();
    let highest = by_version.keys().flatten().next_back().copied();
    let is_suspect = |version: Option<u64>, count: usize| count > 1 || [None, lowest, highest].contains(&version);
    let groups = by_version.into_iter().filter(|(version, paths)| is_suspect(*version, paths.len()));
    groups.flat_map(|(_, paths)| paths).collect()
}

/// False for a file that has been deleted meanwhile, or that a failed writer has left incomplete.
async fn is_of_other_table(table: &Table, path: &str) -> Result<bool, SparkError> {
    let (folder, name) = table.io.folder(path)?;
    let Some(content) = folder.get(name).await? else { return Ok(false) };
    let json = decompressed(content, name).unwrap_or_default();
    let identity = serde_json::from_slice::<Identity>(&json);
    Ok(identity.is_ok_and(|identity| identity.table_uuid != table.metadata.table_uuid))
}

/// The name of another table that writes to the folder, among the tables that the user may load.
async fn other_table_in(table: &Table, folder: &str) -> Result<Option<String>, SparkError> {
    let mut identifiers = all_tables(&*table.catalog, &table.identifier.namespace).await?;
    identifiers.retain(|identifier| *identifier != table.identifier);

    let loads = identifiers.iter().map(|identifier| Arc::clone(&table.catalog).load(identifier));
    let mut loads = stream::iter(Vec::from_iter(loads)).buffered(REQUESTS_IN_FLIGHT_MAX);
    while let Some(loaded) = loads.next().await {
        if let Some(other) = unless_denied(loaded)?
            && other.metadata.table_uuid != table.metadata.table_uuid
            && writes_to(&other.metadata, folder)
        {
            return Ok(Some(other.name()));
        }
    }
    Ok(None)
}

async fn all_tables(catalog: &dyn Catalog, own_namespace: &[String]) -> Result<Vec<Identifier>, SparkError> {
    let mut tables = Vec::new();
    // The table's own namespace is searched even if the user may not list namespaces.
    let mut namespaces = BTreeSet::from([Vec::new(), own_namespace.to_vec()]);
    while let Some(namespace) = namespaces.pop_first() {
        let children = unless_denied(catalog.namespaces(&namespace).await)?.unwrap_or_default();
        namespaces.extend(children.into_iter().map(|child| [namespace.as_slice(), &[child]].concat()));
        if !namespace.is_empty() {
            let names = unless_denied(catalog.tables(&namespace).await)?.unwrap_or_default();
            tables.extend(names.into_iter().map(|name| Identifier { namespace: namespace.clone(), name }));
        }
    }
    Ok(tables)
}

fn unless_denied<T>(result: Result<Option<T>, SparkError>) -> Result<Option<T>, SparkError> {
    result.or_else(|error| if is_denied(&error) { Ok(None) } else { Err(error) })
}

/// Whether the table's data files or metadata files go into the folder, or below it.
fn writes_to(metadata: &TableMetadata, folder: &str) -> bool {
    let own_folders = [metadata.data_folder(), metadata.metadata_path("")];
    own_folders.iter().any(|own| without_scheme(own).starts_with(without_scheme(folder)))
}

/// A folder may be spelt with `s3://` or `s3a://`, and with or without `file:`.
fn without_scheme(path: &str) -> &Path {
    let rest = path.split_once(":/").map_or(path, |(_, rest)| rest);
    Path::new(rest.trim_start_matches('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_ends_and_repeated_or_missing_version_numbers_are_read() {
        let stems = ["00003-a", "00004-a", "00005-a", "00005-b.gz", "00006-a", "00007-a", "v2"];
        let paths = stems.map(|stem| format!("/t/metadata/{stem}{METADATA_SUFFIX}"));

        let read = suspects(&paths.each_ref());
        let read = Vec::from_iter(read.into_iter().map(|path| file_name(path).trim_end_matches(METADATA_SUFFIX)));
        assert_eq!(read, ["v2", "00003-a", "00005-a", "00005-b.gz", "00007-a"]);
    }

    #[test]
    fn a_table_writes_to_its_folder_in_any_spelling_and_to_those_above() {
        let metadata = TableMetadata { location: "s3://lake/db/t".to_owned(), ..TableMetadata::default() };
        for (folder, expected) in [
            ("s3a://lake/db/t/", true),
            ("s3://lake/db/t/data", true),
            ("s3://lake/db", true),
            ("s3://lake/db/t2", false),
            ("s3://lake/db/t/nested", false),
        ] {
            assert_eq!(writes_to(&metadata, folder), expected, "{folder}");
        }
    }
}
