//! The file that a row comes from, as an additional column of a table.

use std::any::Any;
use std::sync::Arc;

use arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::catalog::TableProvider;
use datafusion::common::ScalarValue;
use datafusion::datasource::ViewTable;

use super::delta::scan::Filtered;
use super::files::parquet::ParquetTable;
use super::files::scan::{FileTable, TableFile};
use crate::SparkError;
use crate::bindings::BoundTable;

/// What a function says about a row's file. A file is one block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileProperty {
    Name,
    BlockStart,
    BlockLength,
}

impl FileProperty {
    pub(crate) const ALL: [Self; 3] = [Self::Name, Self::BlockStart, Self::BlockLength];

    pub(crate) const fn function(self) -> &'static str {
        match self {
            Self::Name => "input_file_name",
            Self::BlockStart => "input_file_block_start",
            Self::BlockLength => "input_file_block_length",
        }
    }

    /// The value for a row that comes from no file.
    pub(crate) fn absent(self) -> ScalarValue {
        if self == Self::Name { ScalarValue::Utf8View(Some(String::new())) } else { (-1i64).into() }
    }

    /// The schema with the property as its last column.
    pub(super) fn appended_to_schema(self, schema: &Schema, name: &str) -> SchemaRef {
        let field = Arc::new(Field::new(name, self.absent().data_type(), false));
        Arc::new(Schema::new(schema.fields().iter().cloned().chain([field]).collect::<Vec<_>>()))
    }

    /// The file with the property after the values of its partition.
    pub(super) fn appended_to_file(self, file: &TableFile) -> TableFile {
        let mut file = file.clone();
        file.values.push(match self {
            Self::Name => ScalarValue::Utf8View(Some(uri(&file.file.path))),
            Self::BlockStart => 0i64.into(),
            Self::BlockLength => i64::try_from(file.file.size).unwrap_or(i64::MAX).into(),
        });
        file
    }

    /// The table with the property as its last column; none if it has no files. `name` is one that no column has.
    pub(crate) async fn appended_to_table(
        self,
        table: Arc<dyn TableProvider>,
        name: &str,
    ) -> Result<Option<Arc<dyn TableProvider>>, SparkError> {
        let table: Arc<dyn Any + Send + Sync> = table;
        if let Some(bound) = table.downcast_ref::<BoundTable>() {
            return bound.with_property(self, name).await;
        }
        if let Some(files) = table.downcast_ref::<FileTable>() {
            return Ok(Some(Arc::new(files.with_property(self, name))));
        }
        if let Some(files) = table.downcast_ref::<ParquetTable>() {
            return Ok(Some(Arc::new(files.with_property(self, name))));
        }
        match table.downcast_ref::<Filtered>() {
            Some(delta) if self == Self::Name => delta.with_file_column().await.map(Some),
            None if !table.is::<ViewTable>() => Ok(None),
            _ => Err(SparkError::unsupported(format!("the function {} over this Delta table", self.function()))),
        }
    }
}

/// A path as `java.net.URI` prints it.
fn uri(path: &std::path::Path) -> String {
    let mut uri = "file://".to_owned();
    for c in std::path::absolute(path).as_deref().unwrap_or(path).to_string_lossy().chars() {
        if c.is_ascii_control() || " \"#%<>?[\\]^`{|}".contains(c) {
            uri += &format!("%{:02X}", u32::from(c));
        } else {
            uri.push(c);
        }
    }
    uri
}
