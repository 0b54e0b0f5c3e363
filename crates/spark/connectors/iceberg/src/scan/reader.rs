//! Reads Parquet files with the columns of a table, which it finds by their ids. Workers can run its plans.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use andiron_connector_api::connector::Pending;
use andiron_files::parquet::conversion::Matching;
use andiron_files::parquet::field_ids::{FieldIds, NumberedField};
use andiron_files::parquet::listed::{self, ListedFiles, OpenedFile, Planning, without};
use andiron_files::parquet::scan::ParquetScan;
use andiron_files::paths::FoundFile;
use andiron_iceberg_metadata::catalog::Table;
use andiron_iceberg_metadata::evolution::{Mapped, name_mapping, partition_fields};
use andiron_iceberg_metadata::manifest::{Content, DataFile, Entry, PUFFIN};
use andiron_iceberg_metadata::partition::PartitionField;
use andiron_iceberg_metadata::scan::AVRO;
use andiron_iceberg_metadata::schema::{Field, Schema, Type};
use andiron_iceberg_metadata::transform::Transform;
use andiron_iceberg_metadata::value::Value;
use andiron_operators::codec::Plan;
use andiron_values::SparkError;
use arrow::datatypes::{DataType, Field as ArrowField, FieldRef, Schema as ArrowSchema, SchemaRef};
use datafusion::catalog::Session;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::datasource::table_schema::TableSchema;
use datafusion::logical_expr::{Expr, ident, lit};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::union::UnionExec;
use parquet::arrow::RowNumber;
use roaring::RoaringTreemap;

use super::nested_partitions::NestedPartitions;
use crate::types;

/// A column that no file has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Added {
    Path,
    Zero,
    Size,
    Position,
    SpecId,
    Partition,
    SequenceNumber,
    FirstRowId,
    /// This and the next are [computed](super::inherited) from other columns.
    RowId,
    LastUpdated,
    /// See [`FileRows::partition_number`].
    PartitionNumber,
}

/// A data file without its deleted positions, or a file of equality deletes.
#[derive(Debug)]
pub(super) struct FileRows {
    pub(super) entry: Entry,
    pub(super) deleted: RoaringTreemap,
    /// The same for the files of a partition, if they are joined.
    pub(super) partition_number: i64,
}

#[derive(Debug, Clone)]
pub(super) struct Reader {
    pub(super) table: Table,
    pub(super) columns: Vec<Field>,
    /// Of the columns, by their names.
    indexes: HashMap<String, usize>,
    /// The columns, followed by the added ones.
    pub(super) schema: SchemaRef,
    added: Vec<(String, Added)>,
    /// Of the files that it reads.
    nested: NestedPartitions,
}

impl Reader {
    pub(super) fn new(table: Table, columns: Vec<Field>) -> Result<Self, SparkError> {
        let schema = types::to_arrow(&Schema::new(columns.clone()))?;
        let indexes = columns.iter().map(|column| column.name.clone()).zip(0..).collect();
        Ok(Self { table, columns, indexes, schema, added: Vec::new(), nested: NestedPartitions::default() })
    }

    /// The same reader with a further column at the end.
    pub(super) fn with(mut self, name: &str, added: Added) -> Result<Self, SparkError> {
        let data_type = match added {
            Added::Path => DataType::Utf8View,
            Added::SpecId => DataType::Int32,
            Added::Partition => types::arrow_type(&Type::Struct(partition_fields(&self.table.metadata)?))?,
            _ => DataType::Int64,
        };
        let is_nullable = matches!(added, Added::Partition | Added::FirstRowId | Added::RowId | Added::LastUpdated);
        let field = Arc::new(ArrowField::new(name, data_type, is_nullable));
        self.schema = Arc::new(ArrowSchema::new(Vec::from_iter(self.schema.fields().iter().cloned().chain([field]))));
        self.added.push((name.to_owned(), added));
        Ok(self)
    }

    /// The same reader, which also reads these columns.
    pub(super) fn with_columns(&self, columns: Vec<Field>) -> Result<Self, SparkError> {
        let wider = Self::new(self.table.clone(), [self.columns.clone(), columns].concat())?;
        self.added.iter().try_fold(wider, |reader, (name, added)| reader.with(name, *added))
    }

    pub(super) fn column(&self, name: &str) -> Option<&Field> {
        self.columns.get(*self.indexes.get(name)?)
    }

    pub(super) fn added(&self, name: &str) -> Option<Added> {
        self.added.iter().find(|(known, _)| known == name).map(|(_, added)| *added)
    }

    /// Plans the scan of the columns `output`.
    pub(super) async fn plan(
        &self,
        files: &[FileRows],
        output: SchemaRef,
        state: &dyn Session,
        filters: &[Expr],
        planning: Planning,
    ) -> Result<Plan> {
        let columns = Vec::from_iter(output.fields().iter().filter_map(|field| self.column(field.name())));
        let mut groups = BTreeMap::<NestedPartitions, Vec<&FileRows>>::new();
        for rows in files {
            let nested = NestedPartitions::of(&self.table.metadata, &rows.entry.file, &columns);
            groups.entry(nested).or_default().push(rows);
        }
        if groups.is_empty() {
            return listed::plan(self, Vec::new(), output, state, filters, planning).await;
        }

        let mut plans = Vec::new();
        for (nested, files) in groups {
            let reader = Self { nested, ..self.clone() };
            plans.push(listed::plan(&reader, files, Arc::clone(&output), state, filters, planning).await?);
        }
        UnionExec::try_new(plans)
    }

    /// The value of the first partition field of a file that passes a test.
    fn partition_value<'a>(
        &self,
        file: &'a DataFile,
        test: &dyn Fn(&PartitionField) -> bool,
    ) -> Option<Option<&'a Value>> {
        let index = self.table.metadata.spec_by_id(file.spec_id)?.fields.iter().position(test)?;
        file.partition.get(index).map(Option::as_ref)
    }

    fn partition(&self, file: &DataFile, data_type: &DataType) -> Result<ScalarValue, SparkError> {
        let value = |field: &Field| {
            types::to_scalar(self.partition_value(file, &|it| it.field_id == field.id).flatten(), &field.field_type)
        };
        let values = partition_fields(&self.table.metadata)?.iter().map(value).collect::<Result<Vec<_>, _>>()?;
        if values.is_empty() { Ok(ScalarValue::try_new_null(data_type)?) } else { types::to_struct(values, data_type) }
    }

    fn matching(&self, stored: &[FieldRef]) -> Result<Matching, SparkError> {
        let mapping = name_mapping(&self.table.metadata)?;
        let (mut columns, mut defaults) = (Vec::new(), HashMap::new());
        for column in stored.iter().filter_map(|field| self.column(field.name())) {
            columns.push(numbered(column, mapping.as_deref().unwrap_or_default()));
            collect_defaults(&self.nested, column, column.name.clone(), &mut defaults)?;
        }
        let ids = FieldIds { columns, has_mapping: mapping.is_some(), refuses_unmatched: false };
        Ok(Matching { case_sensitive: true, ids: Some(Arc::new(ids)), defaults })
    }
}

fn numbered(field: &Field, mapping: &[Mapped]) -> NumberedField {
    let mapped = mapping.iter().find(|mapped| mapped.field_id == Some(field.id));
    let (names, inner) = mapped.map_or((&[][..], &[][..]), |mapped| (&mapped.names, &mapped.fields));
    let children = field.field_type.children().iter().map(|child| numbered(child, inner)).collect();
    NumberedField { id: field.id, name: field.name.clone(), mapped_names: names.to_vec(), children }
}

fn collect_defaults(
    nested: &NestedPartitions,
    field: &Field,
    path: String,
    found: &mut HashMap<String, ScalarValue>,
) -> Result<(), SparkError> {
    for child in field.field_type.children() {
        collect_defaults(nested, child, format!("{path}, {}", child.name), found)?;
    }
    found.extend(nested.default_of(field)?.map(|value| (path, value)));
    Ok(())
}

pub(super) fn check_readable(file: &DataFile) -> Result<(), SparkError> {
    let DataFile { path, format, content, .. } = file;
    if file.key_metadata.is_some() {
        return Err(SparkError::unsupported(format!("Iceberg's encryption, which {path} uses")));
    }
    match (format.as_str(), content) {
        ("PARQUET", _) | (AVRO | PUFFIN, Content::PositionDeletes) | (AVRO, Content::EqualityDeletes) => Ok(()),
        _ => Err(SparkError::unsupported(format!("{format} files in an Iceberg table, such as {path}"))),
    }
}

impl ListedFiles for Reader {
    type File = FileRows;

    const COUNTED: &'static str = "IcebergManifestScanExec";

    fn count(rows: &FileRows) -> Option<usize> {
        let all = rows.entry.file.record_count;
        (all - all.checked_sub(1).map_or(0, |last| rows.deleted.rank(last))).try_into().ok()
    }

    fn size(rows: &FileRows) -> u64 {
        rows.entry.file.size
    }

    fn constant(&self, rows: &FileRows, column: &FieldRef) -> Result<Option<ScalarValue>, SparkError> {
        let file = &*rows.entry.file;
        Ok(Some(match self.added(column.name()) {
            Some(Added::Position) => return Ok(None),
            Some(Added::Path) => ScalarValue::Utf8View(Some(file.path.clone())),
            Some(Added::RowId | Added::LastUpdated) => return Err(SparkError::internal("row lineage is not computed")),
            Some(Added::FirstRowId) => file.first_row_id.into(),
            Some(Added::Zero) => 0_i64.into(),
            Some(Added::Size) => file.size.cast_signed().into(),
            Some(Added::SpecId) => file.spec_id.into(),
            Some(Added::Partition) => self.partition(file, column.data_type())?,
            Some(Added::SequenceNumber) => rows.entry.sequence_number.into(),
            Some(Added::PartitionNumber) => rows.partition_number.into(),
            None => {
                let Some(field) = self.column(column.name()) else { return Ok(None) };
                let is_same = |it: &PartitionField| it.source_id == field.id && it.transform == Transform::Identity;
                let Some(value) = self.partition_value(file, &is_same) else { return Ok(None) };
                types::to_scalar(value, &field.field_type)?
            }
        }))
    }

    fn empty_scan(&self, stored: Vec<FieldRef>, constants: Vec<FieldRef>) -> Result<ParquetScan, SparkError> {
        let (positions, stored): (Vec<_>, Vec<_>) = stored.into_iter().partition(|it| self.added(it.name()).is_some());
        let positions = positions.iter().map(|field| ArrowField::clone(field).with_extension_type(RowNumber));
        let matching = self.matching(&stored)?;
        let table = TableSchema::builder(Arc::new(ArrowSchema::new(stored))).with_table_partition_cols(constants);
        Ok(ParquetScan::matching(table.with_virtual_columns(Vec::from_iter(positions)).build(), matching))
    }

    fn open<'a>(&'a self, files: Vec<&'a FileRows>) -> Pending<'a, Vec<Option<OpenedFile>>> {
        Box::pin(async move {
            let mut opened = Vec::new();
            for FileRows { entry: Entry { file, snapshot_id, .. }, deleted, .. } in files {
                check_readable(file)?;
                let location = self.table.io.location_for_tasks(&file.path).await?;
                let kept = (!deleted.is_empty()).then(|| without(deleted.iter(), file.record_count));
                // A manifest has no times, so bits of the snapshot's random id tell files apart.
                let modified_ms = snapshot_id.rem_euclid(1 << 40);
                opened.push(Some((FoundFile::logged(location, file.size, modified_ms), kept)));
            }
            Ok(opened)
        })
    }

    /// The column of positions has metadata that the table's lacks, and that a computed one does not keep.
    fn finish(&self, scan: Plan, output: &ArrowSchema, state: &dyn Session) -> Result<Plan> {
        let is_position = |field: &FieldRef| self.added(field.name()) == Some(Added::Position);
        if !output.fields().iter().any(is_position) {
            return Ok(scan);
        }
        let value =
            |field: &FieldRef| if is_position(field) { ident(field.name()) + lit(0_i64) } else { ident(field.name()) };
        projected(scan, output.fields().iter().map(value).collect(), output, state)
    }
}

/// Computes one value for each column of `output`.
pub(super) fn projected(scan: Plan, values: Vec<Expr>, output: &ArrowSchema, state: &dyn Session) -> Result<Plan> {
    let given = DFSchema::try_from(scan.schema())?;
    let columns = values.into_iter().zip(output.fields());
    let columns = columns.map(|(value, field)| Ok((state.create_physical_expr(value, &given)?, field.name().clone())));
    Ok(Arc::new(ProjectionExec::try_new(columns.collect::<Result<Vec<_>>>()?, scan)?))
}
