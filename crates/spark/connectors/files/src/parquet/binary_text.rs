//! Notices binary columns that are read as strings. Workaround: DataFusion relabels their bytes as text without
//! validating them, before the adapter sees the file's schema, so only the footer shows which strings need a check.

use std::sync::atomic::{AtomicBool, Ordering};

use andiron_values::types::is_text;
use arrow::datatypes::SchemaRef;
use parquet::basic::{ConvertedType, Type};
use parquet::file::metadata::ParquetMetaData;

/// Whether a scan has opened a file with a binary column where the table has a string.
#[derive(Debug)]
pub(super) struct BinaryText {
    table: SchemaRef,
    is_found: AtomicBool,
}

impl BinaryText {
    pub(super) fn new(table: SchemaRef) -> Self {
        Self { table, is_found: AtomicBool::new(false) }
    }

    pub(super) fn is_found(&self) -> bool {
        self.is_found.load(Ordering::Relaxed)
    }

    pub(super) fn inspect(&self, footer: &ParquetMetaData) {
        let is_string = |name: &str| self.table.field_with_name(name).is_ok_and(|field| is_text(field.data_type()));
        let is_found = footer.file_metadata().schema_descr().columns().iter().any(|column| {
            let is_binary =
                column.physical_type() == Type::BYTE_ARRAY && column.converted_type() != ConvertedType::UTF8;
            is_binary && matches!(column.path().parts(), [name] if is_string(name))
        });
        self.is_found.fetch_or(is_found, Ordering::Relaxed);
    }
}
