//! Applies equality deletes: an anti join of the data files with the delete files, one for each set of key columns.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use andiron_files::parquet::listed::{self, Planning};
use andiron_functions::scalar::field::field;
use andiron_iceberg_metadata::errors::damaged;
use andiron_iceberg_metadata::manifest::{Content, DataFile, Entry};
use andiron_iceberg_metadata::partition::Partition;
use andiron_iceberg_metadata::scan::{ScanFile, is_global};
use andiron_iceberg_metadata::schema::{Field, Schema, Type};
use andiron_operators::table_scan::{Planned, table_scan};
use andiron_planner::plans::{column, joined, not_distinct, projected};
use andiron_values::SparkError;
use arrow::datatypes::{Schema as ArrowSchema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::{Column, project_schema};
use datafusion::datasource::{TableType, provider_as_source};
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan, LogicalPlanBuilder, and};
use roaring::RoaringTreemap;

use super::reader::{Added, FileRows, Reader};

/// The name of each scan in the join.
const FILES: &str = "files";
const SEQUENCE_NUMBER: &str = "__andiron_sequence_number";
const PARTITION_NUMBER: &str = "__andiron_partition_number";

/// The ids of the key columns, and whether the deletes apply to all partitions.
type Key = (Vec<i32>, bool);

pub(super) fn deletes_of(file: &ScanFile) -> impl Iterator<Item = &Entry> {
    file.deletes.iter().filter(|delete| delete.file.content == Content::EqualityDeletes)
}

/// The columns `output` of the remaining rows of files, each of which comes with its deleted positions.
pub(super) fn remaining(
    reader: &Reader,
    files: Vec<(ScanFile, RoaringTreemap)>,
    output: &ArrowSchema,
) -> Result<LogicalPlan, SparkError> {
    let mut numbers = HashMap::<(i32, Partition), i64>::new();
    let mut rows_of = |entry: &Entry, deleted| {
        let next = numbers.len() as i64;
        let partition_number = *numbers.entry((entry.file.spec_id, entry.file.partition.clone())).or_insert(next);
        FileRows { entry: entry.clone(), deleted, partition_number }
    };
    let (mut data, mut deletes) = (Vec::new(), BTreeMap::<Key, BTreeMap<&str, FileRows>>::new());
    for (file, deleted) in &files {
        data.push(rows_of(&file.data, deleted.clone()));
        for delete in deletes_of(file) {
            let same_key = deletes.entry((delete.file.equality_ids.clone(), is_global(&reader.table, &delete.file)));
            same_key.or_default().entry(&delete.file.path).or_insert_with(|| rows_of(delete, RoaringTreemap::new()));
        }
    }

    let mut reader = reader.clone();
    for delete in deletes.values().filter_map(|files| files.values().next()) {
        reader = reader.with_columns(dropped_keys(&reader, &delete.entry.file)?)?;
    }
    let reader = reader.with(SEQUENCE_NUMBER, Added::SequenceNumber)?.with(PARTITION_NUMBER, Added::PartitionNumber)?;
    let (columns, reader) = (Schema::new(reader.columns.clone()), Arc::new(reader));
    let keys = BTreeSet::from_iter(deletes.keys().flat_map(|(ids, _)| ids.clone()));
    let scan = |files| {
        let table = provider_as_source(Arc::new(Files { reader: Arc::clone(&reader), files }));
        let keys = keys.iter().filter_map(|id| Some(value_of(&columns, *id)?.alias(key_name(*id))));
        let kept = output.fields().iter().map(|field| field.name().as_str()).chain([SEQUENCE_NUMBER, PARTITION_NUMBER]);
        let values = kept.map(|name| qualified(name).alias(name)).chain(keys);
        projected(LogicalPlanBuilder::scan(FILES, table, None)?.build()?, values)
    };

    let mut rows = scan(data)?;
    for ((ids, is_global), files) in deletes {
        let mut keys = Vec::from_iter(ids.iter().map(|id| column(&key_name(*id))));
        keys.extend((!is_global).then(|| column(PARTITION_NUMBER)));
        let names = Vec::from_iter((0..=keys.len()).map(|index| format!("__andiron_deleted_{index}")));

        let values = std::iter::once(column(SEQUENCE_NUMBER)).chain(keys.clone());
        let values = values.zip(&names).map(|(value, name)| value.alias(name));
        let deleted = projected(scan(files.into_values().collect())?, values)?;
        let is_older = column(SEQUENCE_NUMBER).lt(column(&names[0]));
        let is_same = not_distinct(keys, names[1..].iter().map(|name| column(name)));
        rows = joined(rows, deleted, JoinType::LeftAnti, is_same.map(|is_same| and(is_same, is_older)))?;
    }
    projected(rows, output.fields().iter().map(|field| column(field.name())))
}

fn qualified(name: &str) -> Expr {
    Expr::Column(Column::new(Some(FILES), name))
}

fn key_name(id: i32) -> String {
    format!("__andiron_key_{id}")
}

/// A column, or a field of its structs.
fn value_of(columns: &Schema, id: i32) -> Option<Expr> {
    let path = columns.path(id)?;
    let (key, parents) = path.split_last()?;
    let is_key = !key.field_type.is_nested() && parents.iter().all(|it| matches!(it.field_type, Type::Struct(_)));
    is_key.then(|| path[1..].iter().fold(qualified(&path[0].name), |parent, inner| field(parent, &inner.name)))
}

/// The key columns of a delete file that the reader lacks. They have been dropped, but the deletes still hold.
fn dropped_keys(reader: &Reader, delete: &DataFile) -> Result<Vec<Field>, SparkError> {
    let (mut columns, path) = (Schema::new(reader.columns.clone()), &delete.path);
    if delete.equality_ids.is_empty() {
        return Err(damaged(path, "its manifest names no key columns"));
    }
    for &id in &delete.equality_ids {
        if columns.field(id).is_none() {
            let mut all = reader.table.metadata.schemas.iter().rev().flat_map(|schema| &schema.fields);
            let name = format!("__andiron_dropped_{id}");
            columns.fields.extend(all.find(|it| it.id == id).map(|it| Field { name, required: false, ..it.clone() }));
        }
        if value_of(&columns, id).is_none() {
            let what =
                format!("the equality deletes of {path} by the field {id}, which is no value in the table's rows");
            return Err(SparkError::unsupported(what));
        }
    }
    Ok(columns.fields.split_off(reader.columns.len()))
}

/// One side of a join.
#[derive(Debug)]
struct Files {
    reader: Arc<Reader>,
    files: Vec<FileRows>,
}

impl Files {
    fn planned<'a>(
        &'a self,
        state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        limit: Option<usize>,
    ) -> Planned<'a> {
        Box::pin(async move {
            let (output, files) = (project_schema(&self.reader.schema, projection)?, self.files.iter().collect());
            listed::plan(&*self.reader, files, output, state, filters, Planning::of_batch(state, limit)).await
        })
    }
}

impl TableProvider for Files {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.reader.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    table_scan!(planned);
}
