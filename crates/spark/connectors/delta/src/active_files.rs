//! The data files of a version.

use std::collections::HashMap;

use andiron_connectors::formats::files::partitions::unescaped;
use andiron_values::SparkError;
use arrow::array::AsArray;
use arrow::datatypes::DataType;
use deltalake::kernel::LogicalFileView;

use super::failed;
use super::log::Table;

/// Every file of a version.
pub(super) fn all_files(table: &Table) -> Result<Vec<LogicalFileView>, SparkError> {
    Ok(table.snapshot().map_err(failed)?.log_data().iter().collect())
}

/// Maps decoded paths to their spelling in the log, if any path needs encoding. A `remove` action must spell a path as
/// its `add` did.
pub(super) fn raw_paths(table: &Table) -> Result<HashMap<String, String>, SparkError> {
    let state = table.snapshot().map_err(failed)?;
    let is_plain = |path: &str| path.bytes().all(|b| b.is_ascii_alphanumeric() || b"/_-.=".contains(&b));
    let mut raw = HashMap::new();
    if state.log_data().iter().all(|file| is_plain(&file.path())) {
        return Ok(raw);
    }

    for batch in state.add_actions_batches(false).map_err(failed)? {
        let Some(paths) = batch.column_by_name("path") else { continue };
        let paths = arrow::compute::cast(paths, &DataType::Utf8View)?;
        raw.extend(paths.as_string_view().iter().flatten().map(|path| (unescaped(path), path.to_owned())));
    }
    Ok(raw)
}
