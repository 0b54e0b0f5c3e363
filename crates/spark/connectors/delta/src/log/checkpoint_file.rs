//! Writes the actions that Delta's kernel selects for a checkpoint. The kernel's own writer would keep up to a million of
//! them in memory, and its reader as many when it writes the next checkpoint.

use std::sync::Arc;

use andiron_store::NewFile;
use delta_kernel::checkpoint::LastCheckpointHintStats;
use delta_kernel::engine::arrow_data::EngineDataArrowExt as _;
use delta_kernel::{Engine, KernelError, KernelResult, Snapshot};
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::basic::Compression;
use parquet::file::properties::WriterProperties;
use tokio::runtime::Handle;

use super::Log;
use super::engine::kernel_error;
use super::spellings::Spellings;

pub(super) const ROW_GROUP_ACTIONS: usize = 2000;

impl Log {
    /// Writes the checkpoint of a snapshot unless it exists, and then `_last_checkpoint`. Blocks.
    pub fn write_checkpoint(&self, snapshot: Arc<Snapshot>, engine: &dyn Engine) -> KernelResult<()> {
        let file = self.files().new_file(&format!("{:020}.checkpoint.parquet", snapshot.version()));
        let mut spellings = Spellings::new(&snapshot, engine);
        let checkpoint = Arc::clone(&snapshot).create_checkpoint_writer(engine).map_err(kernel_error)?;
        let actions = checkpoint.checkpoint_data(engine)?;
        let counts = actions.state();

        let (mut file, mut writer) = (Appender(file), None);
        let mut output = Some(&mut file);
        for batch in actions {
            let batch = spellings.current_actions(&batch?.apply_selection_vector()?.try_into_record_batch()?)?;
            if let Some(output) = output.take() {
                writer = Some(ArrowWriter::try_new_with_options(output, batch.schema(), options())?);
            }
            writer.iter_mut().try_for_each(|writer| writer.write(&batch))?;
        }
        let mut writer = writer.ok_or_else(|| KernelError::generic("a checkpoint has no actions"))?;
        writer.finish()?;
        let bytes = writer.bytes_written() as u64;
        drop(writer);

        if !Handle::current().block_on(file.0.publish()).map_err(KernelError::generic)? {
            return Ok(());
        }
        let counts =
            Arc::into_inner(counts).ok_or_else(|| KernelError::generic("a checkpoint's actions are still read"))?;
        checkpoint.finalize(engine, &LastCheckpointHintStats::from_reconciliation_state(counts, bytes, 0)?)
    }
}

fn options() -> ArrowWriterOptions {
    let properties = WriterProperties::builder()
        .set_max_row_group_row_count(Some(ROW_GROUP_ACTIONS))
        .set_compression(Compression::SNAPPY)
        .set_dictionary_enabled(false);
    ArrowWriterOptions::new().with_properties(properties.build()).with_skip_arrow_metadata(true)
}

struct Appender(NewFile);

impl std::io::Write for Appender {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.append(bytes).map(|()| bytes.len()).map_err(std::io::Error::other)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}
