//! The active and the removed data files of a version, from the Arrow batches of the kernel's log replay.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, StructArray};
use arrow::datatypes::{Int32Type, Int64Type};
use delta_kernel::actions::get_commit_schema;
use delta_kernel::engine::arrow_data::EngineDataArrowExt;
use delta_kernel::scan::{ScanBuilder, StatsOptions};
use delta_kernel::{Engine, EngineData, KernelError, KernelResult, Snapshot};
use serde_json::{Value, json};

use super::engine::kernel_error;
use super::spellings::Spellings;
use crate::data_file::{DataFile, DeletionVector};

/// Those of the newest commit come first, those of the checkpoint last.
pub(super) fn active_files(snapshot: &Arc<Snapshot>, engine: &dyn Engine) -> KernelResult<Vec<Arc<DataFile>>> {
    let files = replay(snapshot, engine, StatsOptions::json_only())?;
    // A checkpoint may have statistics only as a struct. The kernel reads that only if it also parses those of all files.
    if snapshot.log_segment().checkpoint_version.is_some() && files.iter().any(|file| file.stats.is_none()) {
        return replay(snapshot, engine, StatsOptions::all());
    }
    Ok(files)
}

fn replay(snapshot: &Arc<Snapshot>, engine: &dyn Engine, stats: StatsOptions) -> KernelResult<Vec<Arc<DataFile>>> {
    let scan = ScanBuilder::new(Arc::clone(snapshot))
        .with_stats(stats)
        .without_row_transforms()
        .build()
        .map_err(kernel_error)?;
    let mut files = Vec::new();
    let mut spellings = Spellings::new(snapshot, engine);
    for batch in scan.scan_metadata(engine).map_err(kernel_error)? {
        let (batch, selected) = batch.map_err(kernel_error)?.scan_files.into_parts();
        let rows = StructArray::from(batch.try_into_record_batch()?);
        // The rows beyond the end of the selection are selected.
        for index in (0..rows.len()).filter(|&index| selected.get(index) != Some(&false)) {
            let file = Row { rows: &rows, index }.file()?;
            if spellings.is_current(&file)? {
                files.push(Arc::new(file));
            }
        }
    }
    Ok(files)
}

/// The files that were removed at or after a time, as far as the last checkpoint has kept their tombstones.
pub(super) fn removed_files(snapshot: &Snapshot, engine: &dyn Engine, since_ms: i64) -> KernelResult<Vec<DataFile>> {
    let mut files = Vec::new();
    for batch in snapshot.log_segment().read_actions(engine, get_commit_schema().project(&["remove"])?)? {
        let rows = StructArray::from(batch?.actions.try_into_record_batch()?);
        for remove in (0..rows.len()).filter_map(|index| Row { rows: &rows, index }.nested("remove")) {
            if remove.integer("deletionTimestamp").unwrap_or(0) >= since_ms && remove.text("path").is_some() {
                files.push(remove.file()?);
            }
        }
    }
    Ok(files)
}

/// The configuration of a metadata domain. The kernel does not give that of Delta's own domains.
pub(super) fn domain(snapshot: &Snapshot, engine: &dyn Engine, name: &str) -> KernelResult<Option<String>> {
    // The newest actions come first.
    for batch in snapshot.log_segment().read_actions(engine, get_commit_schema().project(&["domainMetadata"])?)? {
        let rows = StructArray::from(batch?.actions.try_into_record_batch()?);
        let mut actions = (0..rows.len()).filter_map(|index| Row { rows: &rows, index }.nested("domainMetadata"));
        if let Some(action) = actions.find(|action| action.text("domain").as_deref() == Some(name)) {
            return Ok(action.text("configuration").filter(|_| action.boolean("removed") != Some(true)));
        }
    }
    Ok(None)
}

/// The action `protocol`, if the batch has one.
pub(super) fn protocol(actions: Box<dyn EngineData>) -> KernelResult<Option<Value>> {
    let rows = StructArray::from(actions.try_into_record_batch()?);
    Ok((0..rows.len()).find_map(|index| {
        let action = Row { rows: &rows, index }.nested("protocol")?;
        Some(json!({
            "minReaderVersion": action.integer("minReaderVersion")?,
            "minWriterVersion": action.integer("minWriterVersion")?,
            "readerFeatures": action.texts("readerFeatures"),
            "writerFeatures": action.texts("writerFeatures"),
        }))
    }))
}

/// A row whose fields are read by name. Each method returns none for a field that is null or missing.
#[derive(Clone, Copy)]
pub(super) struct Row<'a> {
    pub(super) rows: &'a StructArray,
    pub(super) index: usize,
}

impl<'a> Row<'a> {
    pub(super) fn file(self) -> KernelResult<DataFile> {
        let constants = self.nested("fileConstantValues").unwrap_or(self);
        Ok(DataFile {
            path: self.text("path").ok_or_else(|| KernelError::missing_data("the path of a file"))?,
            partition_values: constants.map("partitionValues").unwrap_or_default(),
            size: self.integer("size").unwrap_or(0).unsigned_abs(),
            modification_time: self.integer("modificationTime").unwrap_or(0),
            stats: self.text("stats").filter(|stats| !stats.is_empty()),
            tags: constants.map("tags"),
            deletion_vector: self.nested("deletionVector").and_then(Self::vector).transpose()?,
            base_row_id: constants.integer("baseRowId"),
            default_row_commit_version: constants.integer("defaultRowCommitVersion"),
            clustering_provider: constants.text("clusteringProvider"),
        })
    }

    fn vector(self) -> Option<KernelResult<DeletionVector>> {
        let vector = json!({
            "storageType": self.text("storageType")?, "pathOrInlineDv": self.text("pathOrInlineDv"),
            "offset": self.integer("offset"), "sizeInBytes": self.integer("sizeInBytes"),
            "cardinality": self.integer("cardinality"),
        });
        Some(serde_json::from_value(vector).map_err(KernelError::MalformedJson))
    }

    fn column(self, name: &str) -> Option<&'a ArrayRef> {
        self.rows.column_by_name(name).filter(|column| column.is_valid(self.index))
    }

    pub(super) fn nested(self, name: &str) -> Option<Self> {
        Some(Self { rows: self.column(name)?.as_struct_opt()?, ..self })
    }

    pub(super) fn text(self, name: &str) -> Option<String> {
        text(self.rows.column_by_name(name)?, self.index)
    }

    fn texts(self, name: &str) -> Option<Vec<String>> {
        let list = self.column(name)?.as_list_opt::<i32>()?.value(self.index);
        (0..list.len()).map(|index| text(&list, index)).collect()
    }

    fn boolean(self, name: &str) -> Option<bool> {
        Some(self.column(name)?.as_boolean_opt()?.value(self.index))
    }

    fn integer(self, name: &str) -> Option<i64> {
        let column = self.column(name)?;
        match column.as_primitive_opt::<Int32Type>() {
            Some(narrow) => Some(narrow.value(self.index).into()),
            None => Some(column.as_primitive_opt::<Int64Type>()?.value(self.index)),
        }
    }

    fn map(self, name: &str) -> Option<HashMap<String, Option<String>>> {
        let map = self.column(name)?.as_map_opt()?;
        let [start, end] = [self.index, self.index + 1].map(|at| map.value_offsets()[at] as usize);
        (start..end).map(|entry| Some((text(map.keys(), entry)?, text(map.values(), entry)))).collect()
    }
}

fn text(column: &ArrayRef, index: usize) -> Option<String> {
    let plain = || Some(column.as_string_opt::<i32>()?.value(index));
    let large = || Some(column.as_string_opt::<i64>()?.value(index));
    let view = || Some(column.as_string_view_opt()?.value(index));
    plain().or_else(large).or_else(view).filter(|_| column.is_valid(index)).map(str::to_owned)
}
