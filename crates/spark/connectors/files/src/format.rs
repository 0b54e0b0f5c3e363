//! The interface of a file format.

use std::fmt::Debug;
use std::io::Write;
use std::sync::Arc;

use andiron_plan::spec::StructType;
use andiron_values::conf::Conf;
use andiron_values::{Options, SparkError};
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion::catalog::TableProvider;

use super::listing::Listing;
use super::scan::RowReader;
use andiron_connector_api::connector::{ConnectorSession, Pending};

/// Reads and writes the files of one format.
pub trait FileFormat: Debug + Send + Sync {
    /// The name in `format(name)`, in lower case.
    fn name(&self) -> &'static str;

    /// The name in messages.
    fn title(&self) -> &'static str;

    /// Whether the schema is known without any file.
    fn has_fixed_schema(&self) -> bool {
        false
    }

    /// Whether the files record user-defined types. The encoders of other formats get their SQL types.
    fn stores_udts(&self) -> bool {
        false
    }

    /// Checks the reader's options, infers the schema unless the listing has one, and opens the files as a table.
    fn table<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        options: &'a Options,
        listing: Listing,
    ) -> Pending<'a, Arc<dyn TableProvider>>;

    /// The reader of a row format for these columns. Opens no file.
    fn reader(&self, _conf: &Conf, _options: &Options, _columns: StructType) -> Result<Arc<dyn RowReader>, SparkError> {
        Err(SparkError::internal(format!("{} is not a row format", self.title())))
    }

    /// Checks the writer's options and the columns, which do not include partition columns.
    fn encoder(&self, conf: &Conf, options: &Options, columns: &StructType) -> Result<Arc<dyn Encoder>, SparkError>;
}

/// Receives the bytes of a file.
pub type Output = Box<dyn Write + Send>;

/// A format with the options of one write. All tasks of the write share it.
pub trait Encoder: Send + Sync {
    /// The end of the file names, such as `.snappy.parquet`.
    fn extension(&self) -> String;

    /// Begins a file for batches of this schema.
    fn create(&self, output: Output, schema: &SchemaRef) -> Result<Box<dyn FileWriter>, SparkError>;
}

/// A file that is being written. Its methods block.
pub trait FileWriter: Send {
    fn write(&mut self, batch: &RecordBatch) -> Result<(), SparkError>;

    /// The memory that [`FileWriter::flush`] would free.
    fn buffered_bytes(&self) -> usize {
        0
    }

    /// Writes buffered rows.
    fn flush(&mut self) -> Result<(), SparkError> {
        Ok(())
    }

    /// Writes buffered rows and the end of the file. Does not sync it.
    fn finish(self: Box<Self>) -> Result<(), SparkError>;
}
