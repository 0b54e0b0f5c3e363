//! Renames that survive a crash. They need the atomic rename of a file system.
//!
//! A managed table changes its directory and its entry file. The move of the directory decides: a record of the rename
//! is written before it, and any use of the warehouse that finds the record first adjusts the entry files to where the
//! directory is.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use andiron_store::durable::{self, io_error};
use andiron_store::{Location, local};
use andiron_values::SparkError;
use serde::{Deserialize, Serialize};

use super::entry::TableEntry;
use super::tables;

/// The name of the record among the entry files.
const RECORD: &str = "rename";

/// The rename of a managed table. Each pair has the old and the new path.
#[derive(Serialize, Deserialize)]
pub(super) struct Move {
    directories: [PathBuf; 2],
    entry_files: [PathBuf; 2],
    /// None if the table needs no entry file.
    entry: Option<TableEntry>,
}

fn local_paths([old, new]: [&Location; 2]) -> Result<[PathBuf; 2], SparkError> {
    let path = |location: &Location| location.absolute().require_local("RENAME TO").map(Path::to_owned);
    Ok([path(old)?, path(new)?])
}

/// False if the new name is taken. Blocks.
pub(super) fn rename_file(from: &Location, to: &Location) -> Result<bool, SparkError> {
    let [from, to] = local_paths([from, to])?;
    durable::rename(&from, &to)
}

impl Move {
    pub(super) fn new(
        directories: [&Location; 2],
        entry_files: [&Location; 2],
        entry: Option<TableEntry>,
    ) -> Result<Self, SparkError> {
        Ok(Self { directories: local_paths(directories)?, entry_files: local_paths(entry_files)?, entry })
    }

    /// Blocks.
    pub(super) fn run(&self) -> Result<(), SparkError> {
        let ([old, new], record) = (&self.directories, self.entry_files[0].with_file_name(RECORD));
        let entries = record.parent().unwrap_or(&record);
        durable::create_directory(entries)?;
        let _lock = lock(entries)?;
        finish_recorded(&record)?;

        // Without a directory to move, a rename that another has overtaken would give the table two names.
        if !local::exists(old) && !local::exists(&self.entry_files[0]) {
            return Err(SparkError::path_not_found(&old.display().to_string()));
        }
        if local::exists(new) {
            return Err(location_exists(new));
        }
        durable::replace_private(&record, &tables::serialized(self)?)?;
        let moved = if local::exists(old) { durable::rename(old, new) } else { Ok(true) };
        self.finish(&record, *moved.as_ref().unwrap_or(&self.seems_moved()))?;
        if moved? { Ok(()) } else { Err(location_exists(new)) }
    }

    /// A program that writes by path may have created the old directory again.
    fn seems_moved(&self) -> bool {
        let [old, new] = &self.directories;
        local::exists(new) || !local::exists(old)
    }

    fn finish(&self, record: &Path, is_moved: bool) -> Result<(), SparkError> {
        let ([old, new], [old_file, new_file]) = (&self.directories, &self.entry_files);
        if is_moved {
            durable::sync_names(&[old, new])?;
            if let Some(entry) = &self.entry {
                durable::replace_private(new_file, &tables::serialized(entry)?)?;
            }
            durable::remove_file(old_file)?;
            // A killed process may have removed the file without a sync.
            durable::sync_names(&[old_file])?;
        }
        durable::remove_file(record)
    }
}

/// Completes or abandons an interrupted rename, and waits for one that is running. Blocks.
pub(super) fn recover(entries: &Path) -> Result<(), SparkError> {
    let record = entries.join(RECORD);
    if !local::exists(&record) {
        return Ok(());
    }
    let _lock = lock(entries)?;
    finish_recorded(&record)
}

fn lock(entries: &Path) -> Result<std::fs::File, SparkError> {
    local::lock(entries).map_err(|error| io_error("lock", entries, &error))
}

fn finish_recorded(record: &Path) -> Result<(), SparkError> {
    match local::read(record).and_then(|text| Ok(serde_json::from_slice::<Move>(&text)?)) {
        Ok(recorded) => recorded.finish(record, recorded.seems_moved()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(io_error("read", record, &error)),
    }
}

fn location_exists(directory: &Path) -> SparkError {
    let location = format!("'{}'", Location::from(directory.to_owned()));
    let message = format!("Cannot rename the managed table, as its new location {location} already exists.");
    SparkError::analysis("LOCATION_ALREADY_EXISTS", "42710", message).with("location", location)
}
