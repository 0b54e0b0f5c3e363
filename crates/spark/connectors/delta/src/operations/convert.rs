//! CONVERT TO DELTA: a log for the Parquet files of a directory, which stay as they are.

use std::collections::HashMap;

use andiron_connector_api::connector::{ConnectorSession, SinkWrite, TableWrite, TargetTable};
use andiron_connector_api::folders::{NULL_PARTITION, unescaped};
use andiron_files::options::{parquet_read, selection};
use andiron_functions::scalar::cast::{CastRules, cast_array};
use andiron_plan::spec::{DataType, ReadSource, RelationNode, SaveMode, StructType};
use andiron_plan::types::simple_string;
use andiron_store::{Listing, Store, StoredFile, unaliased};
use andiron_values::datetime::Zone;
use andiron_values::{Exception, Options, SparkError, types};
use arrow::array::{ArrayRef, RecordBatch, StringViewArray};
use serde_json::json;

use crate::commit::Operation;
use crate::data_file::{DataFile, FileChanges};
use crate::log::Log;
use crate::partition_values::partition_texts;
use crate::plan::WritePlan;
use crate::schema::same_name;
use crate::transaction::Transaction;
use crate::{NAME, options};

/// Does nothing to a Delta table.
pub(super) async fn convert(
    session: &dyn ConnectorSession,
    target: &TargetTable,
    partition_columns: &StructType,
) -> Result<(), SparkError> {
    let log = Log::at(&target.path, session.conf())?;
    if log.open().await?.is_some() {
        return Ok(());
    }
    let store = Store::new(log.root());
    if !store.try_exists("").await? {
        return Err(SparkError::path_not_found(&target.path));
    }
    // Such a directory may have files that its own log does not list.
    if store.try_exists("_spark_metadata").await? {
        return Err(SparkError::unsupported("CONVERT TO DELTA of the output of a streaming query"));
    }
    // The directories of these name a local time, which the log would take for UTC.
    if partition_columns.fields.iter().any(|column| column.data_type == DataType::Timestamp) {
        return Err(SparkError::unsupported("CONVERT TO DELTA with a partition column of the type TIMESTAMP"));
    }

    let is_visible = |name: &str| !name.starts_with(['_', '.']) || name.contains('=');
    let mut files = store.files(Listing::ALL).await?;
    files.retain(|file| file.size > 0 && file.key.split('/').all(is_visible));
    if files.is_empty() {
        let message = format!("No file found in the directory: {}.", target.path);
        return Err(SparkError::new(Exception::Spark, "DELTA_EMPTY_DIRECTORY", "42K03", message));
    }
    if let Some(file) = files.iter().find(|file| unaliased(&file.key) != file.key) {
        let key = unaliased(&file.key);
        return Err(SparkError::unsupported(format!("CONVERT TO DELTA of {key:?}, a key with a control character")));
    }
    let added: Vec<DataFile> = files.into_iter().map(|file| add(file, partition_columns)).collect::<Result<_, _>>()?;

    let read = ReadSource {
        format: Some("parquet".to_owned()),
        schema: None,
        options: [parquet_read::MERGE_SCHEMA.key, selection::RECURSIVE_FILE_LOOKUP.key]
            .map(|key| (key.to_owned(), "true".to_owned()))
            .into(),
        paths: vec![target.path.clone()],
        predicates: Vec::new(),
        source_name: None,
        is_streaming: false,
    };
    let mut schema = session.resolve(&RelationNode::ReadSource(read).into()).await?.schema()?.without_udts();
    // Some writers also store the partition columns in the files.
    for column in &partition_columns.fields {
        match schema.fields.iter().position(|field| same_name(&field.name, &column.name)) {
            Some(index) => schema.fields[index].clone_from(column),
            None => schema.fields.push(column.clone()),
        }
    }
    let partition_by: Vec<String> = partition_columns.fields.iter().map(|column| column.name.clone()).collect();

    let count = added.len() as u64;
    let parameters = [
        ("numFiles", count.to_string()),
        ("partitionedBy", json!(partition_by).to_string()),
        ("collectStats", "false".to_owned()),
        ("sourceFormat", "parquet".to_owned()),
    ];
    let operation = Operation::new("CONVERT", parameters, [("numConvertedFiles", count)]);
    let (format, table) = (NAME.to_owned(), TableWrite::default());
    let request = SinkWrite { format, options: Options::default(), mode: SaveMode::ErrorIfExists, partition_by, table };
    let plan = WritePlan::new(session, None, &schema, &options::write(session, &target.path, &request)?)?;

    let changes = FileChanges { added, ..FileChanges::default() };
    let transaction = Transaction::begin_plain(session, &log.unloaded()?).await?;
    transaction.commit(&plan, &Operation { must_create: true, ..operation }, &changes).await.map(drop)
}

/// The action for a file, with the partition values of its directories.
fn add(file: StoredFile, columns: &StructType) -> Result<DataFile, SparkError> {
    let mut directories: Vec<&str> = file.key.split('/').collect();
    directories.pop();
    let found: Vec<(&str, &str)> = directories.iter().filter_map(|name| name.split_once('=')).collect();
    if found.len() != columns.fields.len() {
        let (expected, found, path) = (columns.fields.len(), found.len(), &file.key);
        let message = format!("Expecting {expected} partition column(s), but found {found} in the file name: {path}");
        return Err(SparkError::analysis("DELTA_UNEXPECTED_NUM_PARTITION_COLUMNS_FROM_FILE_NAME", "KD009", message));
    }

    let mut partition_values = HashMap::new();
    for (column, (name, value)) in columns.fields.iter().zip(found) {
        if !same_name(&column.name, &unescaped(name)) {
            let message = format!(
                "Expecting partition column `{}`, but found `{name}` in the file name: {}",
                column.name, file.key
            );
            return Err(SparkError::analysis("DELTA_UNEXPECTED_PARTITION_COLUMN_FROM_FILE_NAME", "KD009", message));
        }
        // `month=03` is 3 in the log.
        let text: ArrayRef =
            std::sync::Arc::new(StringViewArray::from(vec![(value != NULL_PARTITION).then(|| unescaped(value))]));
        let typed = cast_array(&text, &types::to_arrow(&column.data_type)?, CastRules { ansi: true, zone: Zone::UTC });
        let typed = typed.map_err(|_| {
            let message = format!("Failed to cast partition value `{value}` to {}", simple_string(&column.data_type));
            SparkError::new(Exception::Runtime, "DELTA_FAILED_CAST_PARTITION_VALUE", "22018", message)
        })?;
        let texts = partition_texts(&RecordBatch::try_from_iter([("value", typed)])?, &[0])?;
        partition_values.insert(column.name.clone(), texts.into_iter().flatten().next().flatten());
    }

    Ok(DataFile::new(&file.key, partition_values, file.size, file.modified_ms()))
}
