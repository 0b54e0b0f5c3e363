//! The files that one version gives a stream, and the changes of a table that end the stream.

use andiron_connectors::formats::files::partitions::unescaped;
use andiron_plan::spec::{DataType, StructType};
use andiron_plan::types::{simple_string, to_ddl};
use andiron_values::{Exception, SparkError};
use serde_json::Value;

use super::offset::check_table;
use super::options::StreamOptions;
use crate::commit::{self, TableState};
use crate::log::Table;
use crate::{failed, features, mapping, schema};

pub(super) struct DataFile {
    /// Without escapes.
    pub(super) path: String,
    pub(super) size: i64,
    /// In a change feed: its rows were deleted.
    pub(super) is_removed: bool,
    /// Its line of the log, if a commit has added it.
    pub(super) line: String,
}

#[derive(Default)]
pub(super) struct Changes {
    /// In the order of their indexes in offsets.
    pub(super) files: Vec<DataFile>,
    /// All files that the commit adds or removes.
    pub(super) touched: Vec<String>,
    /// In a change feed: the files are those of change data, or have deletion vectors, and so must be in one batch.
    pub(super) is_whole: bool,
    /// The files are the rows added by a commit that changes neither protocol nor metadata.
    pub(super) keeps_definition: bool,
}

impl Changes {
    /// All files of a table, oldest first.
    pub(super) fn of_snapshot(table: &Table) -> Result<Self, SparkError> {
        let files = table.snapshot().map_err(failed)?.log_data();
        let mut files: Vec<_> =
            files.iter().map(|file| (file.modification_time(), file.path().into_owned(), file.size())).collect();
        files.sort_unstable();
        let files = files
            .into_iter()
            .map(|(_, path, size)| DataFile { path, size, is_removed: false, line: String::new() })
            .collect();
        Ok(Self { files, ..Self::default() })
    }

    /// The files of a commit. Fails if it removes rows and the options do not allow that.
    pub(super) fn of_commit(
        actions: &[Value],
        version: u64,
        table: &str,
        options: &StreamOptions,
    ) -> Result<Self, SparkError> {
        let all = |kinds: &'static [&str]| {
            actions.iter().filter_map(move |action| kinds.iter().find_map(|kind| Some((*kind, action.get(kind)?))))
        };
        let path = |action: &Value| unescaped(action["path"].as_str().unwrap_or_default());
        let file = |(kind, action): (&str, &Value)| DataFile {
            path: path(action),
            size: action["size"].as_i64().unwrap_or(0),
            is_removed: kind == "remove",
            line: if kind == "add" { commit::add_line(action) } else { String::new() },
        };
        let changing = |kinds| all(kinds).filter(|(_, action)| action["dataChange"] == true);
        let touched = all(&["add", "remove"]).map(|(_, action)| path(action)).collect();

        if options.change_feed {
            let recorded: Vec<_> = all(&["cdc"]).map(file).collect();
            if !recorded.is_empty() {
                return Ok(Self { files: recorded, touched, is_whole: true, keeps_definition: false });
            }
            let is_whole = changing(&["add", "remove"]).any(|(_, action)| action["deletionVector"].is_object());
            return Ok(Self {
                files: changing(&["add", "remove"]).map(file).collect(),
                touched,
                is_whole,
                keeps_definition: false,
            });
        }

        let mut files: Vec<_> = changing(&["add"]).map(file).collect();
        if let Some(DataFile { path, .. }) = changing(&["remove"]).map(file).next() {
            let refused = |class: &str, what: &str, option: &str| {
                let message = format!(
                    "Detected {what} (for example {path}) in the source table {table} at version {version}. To skip such \
                     commits, set the option '{option}' to 'true'; to read the table again, use a new checkpoint."
                );
                Err(SparkError::new(Exception::Unsupported, class, "0A000", message))
            };
            if files.is_empty() && !options.allows_deletes {
                return refused("DELTA_SOURCE_IGNORE_DELETE", "deleted data", "ignoreDeletes");
            } else if !files.is_empty() && !options.allows_changes {
                return refused("DELTA_SOURCE_TABLE_IGNORE_CHANGES", "a data update", "skipChangeCommits");
            } else if options.skips_changes {
                files.clear();
            }
        }
        Ok(Self { files, touched, is_whole: false, keeps_definition: commit::keeps_definition(actions) })
    }
}

/// The table as a stream knows it.
pub(super) struct Expected {
    pub(super) id: String,
    pub(super) schema: StructType,
    pub(super) partition_by: Vec<String>,
}

impl Expected {
    /// Fails if the metadata of a version has columns that the stream does not have.
    pub(super) fn check(&self, state: &TableState, version: u64) -> Result<(), SparkError> {
        check_table(&self.id, state.id())?;
        check_supported(state)?;
        let found = state.schema()?;
        if has_fields_of(&self.schema, &found) && self.partition_by == state.partition_by() {
            return Ok(());
        }
        let message = format!(
            "Detected a change of the schema or the partitioning in version {version}. The stream has the columns {}, and that \
             version has {}. If columns were added, start the query again; otherwise use a new checkpoint.",
            to_ddl(&self.schema),
            to_ddl(&found)
        );
        Err(SparkError::new(Exception::Spark, "DELTA_SCHEMA_CHANGED_WITH_VERSION", "KD007", message))
    }

    /// Checks the metadata and the protocol that a commit sets.
    pub(super) fn check_commit(&self, actions: &[Value], version: u64, table: &str) -> Result<(), SparkError> {
        for action in actions {
            if let Some(metadata) = action.get("metaData") {
                self.check(&TableState { metadata: metadata.clone(), protocol: Value::Null }, version)?;
            }
            action.get("protocol").map_or(Ok(()), |protocol| features::check_readable(table, protocol))?;
        }
        Ok(())
    }
}

pub(super) fn check_supported(state: &TableState) -> Result<(), SparkError> {
    match mapping::is_mapped(&state.configuration())? {
        true => Err(SparkError::unsupported("a stream from a table with delta.columnMapping.mode")),
        false => Ok(()),
    }
}

fn has_fields_of(known: &StructType, found: &StructType) -> bool {
    found
        .fields
        .iter()
        .all(|field| schema::field(known, &field.name).is_some_and(|known| holds(&known.data_type, &field.data_type)))
}

fn holds(known: &DataType, found: &DataType) -> bool {
    match (known, found) {
        (DataType::Struct(known), DataType::Struct(found)) => has_fields_of(known, found),
        (DataType::Array { element: known, .. }, DataType::Array { element: found, .. }) => holds(known, found),
        (DataType::Map { key, value, .. }, DataType::Map { key: found_key, value: found_value, .. }) => {
            holds(key, found_key) && holds(value, found_value)
        }
        _ => simple_string(known) == simple_string(found),
    }
}
