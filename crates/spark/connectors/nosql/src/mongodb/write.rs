//! Writes. Each partition has a connection, and sends its rows in order as `insert` and `update` commands.

use std::sync::Arc;

use andiron_connector_api::connector::{DataWriter, Pending, WriteTask};
use andiron_plan::spec::SaveMode;
use andiron_planner::resolved::BatchStream;
use andiron_values::{Exception, SparkError};
use arrow::datatypes::Schema;
use bson::oid::ObjectId;
use bson::raw::RawDocumentBuf;
use bson::{Document, doc, rawdoc};
use futures::TryStreamExt as _;

use super::encode::distinct_columns;
use super::options::{Operation, Output};
use super::retry::Commands;
use crate::destination::{Destination, failure};
use crate::limits::DOCUMENT_BYTES_MAX;
use crate::value::{Row, Rows};

const NAMESPACE_NOT_FOUND: i32 = 26;
const DUPLICATE_KEY: i32 = 11_000;

impl Output {
    fn command(&self, name: &str, arguments: Document) -> Document {
        let mut command = doc! {name: &self.collection, "$db": &self.database};
        command.extend(arguments);
        if !self.write_concern.is_empty() {
            command.insert("writeConcern", &self.write_concern);
        }
        if let Some(comment) = &self.comment {
            command.insert("comment", comment);
        }
        command
    }

    async fn clear(&self) -> Result<(), SparkError> {
        let command = match self.drops {
            true => self.command("drop", doc! {}),
            false => self.command("delete", doc! {"deletes": [{"q": {}, "limit": 0}]}),
        };
        self.deployment.command(&command, Some(NAMESPACE_NOT_FOUND)).await.map(drop)
    }

    async fn exists(&self) -> Result<bool, SparkError> {
        let list =
            doc! {"listCollections": 1, "filter": {"name": &self.collection}, "nameOnly": true, "$db": &self.database};
        let reply = self.deployment.command(&list, None).await?;
        Ok(!reply.get_document("cursor").and_then(|cursor| cursor.get_array("firstBatch")).map_err(failure)?.is_empty())
    }
}

impl Destination for Output {
    type Writer = Writer;

    fn description(&self) -> String {
        format!("MongoTable({}.{})", self.database, self.collection)
    }

    fn table(&self) -> Option<String> {
        Some(format!("{}.{}", self.database, self.collection))
    }

    fn begin<'a>(self: Arc<Self>, input: &'a Schema, mode: SaveMode) -> Pending<'a, Option<Arc<Writer>>> {
        Box::pin(async move {
            match mode {
                SaveMode::Overwrite => self.clear().await?,
                SaveMode::Ignore if self.exists().await? => return Ok(None),
                SaveMode::ErrorIfExists if self.exists().await? => {
                    return Err(SparkError::plain(Exception::Unsupported, "MongoCollection already exists"));
                }
                _ => {}
            }

            let columns = distinct_columns(input.fields());
            let position = |name: &String| columns.iter().copied().find(|column| input.field(*column).name() == name);
            let ids = self
                .id_fields
                .iter()
                .map(position)
                .collect::<Option<Vec<_>>>()
                .filter(|_| self.operation != Operation::Insert);
            let updated = columns
                .iter()
                .copied()
                .filter(|column| !self.id_fields.contains(input.field(*column).name()))
                .collect();
            Ok(Some(Arc::new(Writer { output: self, columns, ids, updated })))
        })
    }
}

pub(super) struct Writer {
    output: Arc<Output>,
    columns: Vec<usize>,
    /// The id fields; none if all rows are inserted.
    ids: Option<Vec<usize>>,
    /// The columns without the id fields.
    updated: Vec<usize>,
}

/// The statements of the next command.
#[derive(Default)]
struct Statements {
    are_updates: bool,
    count: usize,
    bytes: Vec<u8>,
}

impl Writer {
    /// Returns none for a row that is inserted.
    fn update(&self, row: Row<'_>) -> Result<Option<RawDocumentBuf>, SparkError> {
        let encoder = &self.output.encoder;
        let Some(ids) = self.ids.as_ref().filter(|ids| ids.iter().all(|id| encoder.is_written(row, *id))) else {
            return Ok(None);
        };

        let mut filter = RawDocumentBuf::new();
        for field in &encoder.document(row, ids)? {
            let (name, value) = field.map_err(failure)?;
            // Without `$eq`, an id such as {"$ne": 0} would be a condition that other documents match.
            match value.as_document() {
                Some(document) => filter.append(name, rawdoc! {"$eq": document.to_owned()}),
                None => filter.append(name, value),
            }
        }
        let change = match self.output.operation {
            Operation::Update => rawdoc! {"$set": encoder.document(row, &self.updated)?},
            Operation::Replace | Operation::Insert => encoder.document(row, &self.columns)?,
        };
        Ok(Some(rawdoc! {"q": filter, "u": change, "upsert": self.output.upserts}))
    }

    /// A router would give a document another `_id`, and so perhaps another shard, each time that it is sent.
    fn insert(&self, row: Row<'_>) -> Result<RawDocumentBuf, SparkError> {
        let document = self.output.encoder.document(row, &self.columns)?;
        if document.get("_id").map_err(failure)?.is_some() {
            return Ok(document);
        }
        let mut bytes = rawdoc! {"_id": ObjectId::new()}.into_bytes();
        // A document is its length, its fields and a zero.
        bytes.pop();
        bytes.extend(&document.as_bytes()[4..]);
        let length = bytes.len() as u32;
        bytes[..4].copy_from_slice(&length.to_le_bytes());
        RawDocumentBuf::from_bytes(bytes).map_err(failure)
    }

    async fn flush(&self, statements: &mut Statements, commands: &mut Commands<'_>) -> Result<(), SparkError> {
        if statements.count == 0 {
            return Ok(());
        }
        let (name, array) = if statements.are_updates { ("update", "updates") } else { ("insert", "documents") };
        let command = self.output.command(name, doc! {"ordered": self.output.is_ordered});
        let ignored = self.output.ignores_duplicates.then_some(DUPLICATE_KEY);
        commands.write(&command, (array, &statements.bytes), ignored).await?;

        statements.count = 0;
        statements.bytes.clear();
        Ok(())
    }
}

impl DataWriter for Writer {
    type Message = i64;

    fn write(&self, _: WriteTask, mut rows: BatchStream) -> Pending<'_, i64> {
        Box::pin(async move {
            let mut commands = Commands::new(&self.output.deployment, self.output.retries_writes);
            let (mut statements, mut count) = (Statements::default(), 0);
            while let Some(batch) = rows.try_next().await? {
                for row in Rows::new(&batch)?.iter() {
                    let update = self.update(row)?;
                    let is_update = update.is_some();
                    let statement = update.map_or_else(|| self.insert(row), Ok)?;
                    if statement.as_bytes().len() > DOCUMENT_BYTES_MAX {
                        return Err(failure(format!(
                            "Payload document size is larger than maximum of {DOCUMENT_BYTES_MAX}."
                        )));
                    }

                    let is_full = statements.count >= self.output.batch_documents_max
                        || statements.bytes.len() >= DOCUMENT_BYTES_MAX;
                    if is_full || statements.are_updates != is_update {
                        self.flush(&mut statements, &mut commands).await?;
                    }
                    statements.are_updates = is_update;
                    statements.count += 1;
                    statements.bytes.extend(statement.as_bytes());
                }
                count += batch.num_rows() as i64;
            }
            self.flush(&mut statements, &mut commands).await.map(|()| count)
        })
    }
}
