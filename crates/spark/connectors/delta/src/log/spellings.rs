//! The kernel compares paths as they are spelled, so it keeps a file `/a` after a `remove` of `file:///a`. Delta does not.

use std::collections::HashMap;

use arrow::array::{Array, BooleanArray, RecordBatch, StructArray};
use arrow::compute::filter_record_batch;
use delta_kernel::actions::get_commit_schema;
use delta_kernel::engine::arrow_data::EngineDataArrowExt as _;
use delta_kernel::{Engine, KernelError, KernelResult, Snapshot};

use super::replay::Row;
use crate::data_file::{DataFile, DeletionVector, local_path};

/// A [`local_path`] and the id of a deletion vector.
type FileId = (String, Option<(String, Option<usize>)>);

/// Tells which of the kernel's active files a later action has replaced under another spelling.
pub(super) struct Spellings<'a> {
    snapshot: &'a Snapshot,
    engine: &'a dyn Engine,
    /// The path in the newest action for each file. The commits are read again only if a path is absolute and local.
    newest: Option<HashMap<FileId, String>>,
}

impl<'a> Spellings<'a> {
    pub(super) fn new(snapshot: &'a Snapshot, engine: &'a dyn Engine) -> Self {
        Self { snapshot, engine, newest: None }
    }

    pub(super) fn is_current(&mut self, file: &DataFile) -> KernelResult<bool> {
        let Some(id) = file_id(file) else { return Ok(true) };
        if self.newest.is_none() {
            self.newest = Some(self.read_commits()?);
        }
        Ok(self.newest.as_ref().and_then(|paths| paths.get(&id)).is_none_or(|path| *path == file.path))
    }

    /// The actions of a new checkpoint, without the `add` of each replaced file.
    pub(super) fn current_actions(&mut self, actions: &RecordBatch) -> KernelResult<RecordBatch> {
        let rows = StructArray::from(actions.clone());
        let mut kept = Vec::with_capacity(rows.len());
        for index in 0..rows.len() {
            let add = Row { rows: &rows, index }.nested("add").filter(has_local_path);
            kept.push(match add {
                Some(add) => self.is_current(&add.file()?)?,
                None => true,
            });
        }
        filter_record_batch(actions, &BooleanArray::from(kept)).map_err(KernelError::generic)
    }

    fn read_commits(&self) -> KernelResult<HashMap<FileId, String>> {
        // A file stays if one commit both removes and adds it.
        let kinds = ["add", "remove"];
        let mut newest = HashMap::new();
        for batch in self.snapshot.log_segment().read_actions(self.engine, get_commit_schema().project(&kinds)?)? {
            let batch = batch?;
            if !batch.is_log_batch {
                break;
            }
            let rows = StructArray::from(batch.actions.try_into_record_batch()?);
            for kind in kinds {
                let actions = (0..rows.len()).filter_map(|index| Row { rows: &rows, index }.nested(kind));
                for action in actions.filter(has_local_path) {
                    let file = action.file()?;
                    if let Some(id) = file_id(&file) {
                        newest.entry(id).or_insert(file.path);
                    }
                }
            }
        }
        Ok(newest)
    }
}

fn has_local_path(action: &Row<'_>) -> bool {
    action.text("path").is_some_and(|path| local_path(&path).is_some())
}

fn file_id(file: &DataFile) -> Option<FileId> {
    let path = local_path(&file.path)?.to_owned();
    let vector = file.deletion_vector.as_ref().map(DeletionVector::id);
    Some((path, vector.map(|(name, offset)| (name.to_owned(), offset))))
}
