//! Columns that tell where a row is stored, and its id and commit version under row tracking.

use std::sync::Arc;

use andiron_operators::codec::Plan;
use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use datafusion::catalog::Session;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::{Expr, ident, lit, when};
use datafusion::physical_plan::projection::ProjectionExec;
use parquet::arrow::RowNumber;

use crate::data_file::DataFile;
use crate::row_tracking::MaterializedColumns;

/// The inputs of these columns, beside the materialized ones.
const POSITION: &str = "__andiron_position";
const FILE_NUMBER: &str = "__andiron_file_number";
const BASE_ROW_ID: &str = "__andiron_base_row_id";
const DEFAULT_VERSION: &str = "__andiron_default_row_commit_version";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RowColumn {
    /// The index of the row's file among the files of the version.
    File,
    /// The index of the row in its file, in which deleted rows count.
    Index,
    Id,
    CommitVersion,
}

impl RowColumn {
    /// What a deletion vector is made from.
    pub(crate) const POSITION: [Self; 2] = [Self::File, Self::Index];
    /// What a rewrite preserves.
    pub(crate) const TRACKED: [Self; 2] = [Self::Id, Self::CommitVersion];

    /// Its name in the scans of a transaction.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::File => "__andiron_row_file",
            Self::Index => "__andiron_row_index",
            Self::Id => "__andiron_row_id",
            Self::CommitVersion => "__andiron_row_commit_version",
        }
    }
}

/// The row columns of a scan, each with its name and the expression that computes it.
#[derive(Debug, Clone, Default)]
pub(super) struct RowColumns(Vec<(String, Expr)>);

impl RowColumns {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a column and returns its field. None if it needs row tracking, and the table has not enabled that.
    pub(super) fn add(
        &mut self,
        column: RowColumn,
        name: &str,
        materialized: Option<&MaterializedColumns>,
    ) -> Result<Option<FieldRef>> {
        let stored_or = |stored: &str, default| when(ident(stored).is_null(), default).otherwise(ident(stored));
        let value = match (column, materialized) {
            (RowColumn::File, _) => ident(FILE_NUMBER),
            // A computed column does not keep the reader's metadata, which the table's column lacks.
            (RowColumn::Index, _) => ident(POSITION) + lit(0_i64),
            (RowColumn::Id, Some(names)) => stored_or(&names.id, ident(BASE_ROW_ID) + ident(POSITION))?,
            (RowColumn::CommitVersion, Some(names)) => stored_or(&names.commit_version, ident(DEFAULT_VERSION))?,
            (RowColumn::Id | RowColumn::CommitVersion, None) => return Ok(None),
        };
        self.0.push((name.to_owned(), value));
        Ok(Some(long(name)))
    }

    fn value(&self, field: &Field) -> Option<&Expr> {
        self.0.iter().find(|(name, _)| name == field.name()).map(|(_, value)| value)
    }

    /// The columns from which those of `output` are computed.
    pub(super) fn inputs(&self, output: &Schema) -> SchemaRef {
        let values = output.fields().iter().filter_map(|field| self.value(field));
        let mut names = Vec::from_iter(values.flat_map(Expr::column_refs).map(|column| column.name.as_str()));
        names.sort_unstable();
        names.dedup();
        let plain = output.fields().iter().filter(|field| self.value(field).is_none()).cloned();
        Arc::new(Schema::new(Vec::from_iter(plain.chain(names.into_iter().map(long)))))
    }

    /// Computes `output` from a scan of its [`Self::inputs`].
    pub(super) fn computed(&self, scan: Plan, output: &Schema, state: &dyn Session) -> Result<Plan> {
        let inputs = DFSchema::try_from(scan.schema())?;
        let columns = output.fields().iter().map(|field| {
            let value = self.value(field).cloned().unwrap_or_else(|| ident(field.name()));
            Ok((state.create_physical_expr(value, &inputs)?, field.name().clone()))
        });
        Ok(Arc::new(ProjectionExec::try_new(columns.collect::<Result<Vec<_>>>()?, scan)?))
    }
}

fn long(name: &str) -> FieldRef {
    Arc::new(Field::new(name, DataType::Int64, name != POSITION))
}

/// The inputs that have one value in all rows of a file.
pub(super) fn constants(file: &DataFile, number: Option<i64>) -> Vec<(&'static str, ScalarValue)> {
    vec![
        (FILE_NUMBER, number.into()),
        (BASE_ROW_ID, file.base_row_id.into()),
        (DEFAULT_VERSION, file.default_row_commit_version.into()),
    ]
}

/// Takes out the column that the Parquet reader computes.
pub(super) fn take_virtual(stored: &mut Vec<FieldRef>) -> Vec<FieldRef> {
    let positions = stored.extract_if(.., |field| field.name() == POSITION);
    positions.map(|field| Arc::new(Field::clone(&field).with_extension_type(RowNumber))).collect()
}
