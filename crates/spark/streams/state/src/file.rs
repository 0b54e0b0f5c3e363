//! The bytes of one version's file: a header, the sections, the manifest, its length, and a checksum of all that.

use std::fmt::Display;
use std::hash::Hasher as _;
use std::io::{self, Read as _, SeekFrom};
use std::sync::Arc;

use andiron_store::{Location, NewFile, Reader};
use andiron_values::SparkError;
use arrow::array::{AsArray, Int64Array, Int64Builder, RecordBatch};
use arrow::compute::filter_record_batch;
use arrow::datatypes::{DataType, Field, Int64Type, Schema, SchemaRef};
use arrow::ipc::MetadataVersion;
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::{IpcWriteOptions, StreamWriter};
use twox_hash::XxHash3_64;

use crate::codec::{Codec, Decoder, Encoded};
use crate::manifest::{BucketRange, Kind, Manifest, Section};
use crate::shard::Shard;
use crate::table::{BUCKETS, KeyHash, NEVER, Row, Table};
use crate::{errors, types};

const MAGIC: &[u8; 8] = b"ANDSTATE";
const FORMAT: u64 = 1;
/// That of a file which refers to shards. A release that does not know them would take the state for empty.
const FORMAT_WITH_SHARDS: u64 = 2;
const ALIGNMENT: usize = 8;

/// The size of the magic, the format, the manifest's length and the checksum.
const FIELD_BYTES: u64 = 8;

/// A file is read in pieces of this size for its checksum.
const CHECKED_BYTES: u64 = 256 << 10;

/// A record batch ends after this many rows or encoded bytes, which bounds the memory for converting it.
const BATCH_ROWS: usize = 8192;
const BATCH_BYTES: usize = 4 << 20;

/// Returns the file's checksum. The manifest comes without sections.
pub(crate) fn write(mut manifest: Manifest, operators: &[Vec<Table>], file: &mut NewFile) -> Result<u64, SparkError> {
    let mut out = Output { file, length: 0, hasher: XxHash3_64::new() };
    let has_shards = manifest.operators.iter().any(|operator| !operator.shards.is_empty());
    let format = if has_shards { FORMAT_WITH_SHARDS } else { FORMAT };
    out.append(&[*MAGIC, format.to_le_bytes()].concat())?;

    for (operator, tables) in operators.iter().enumerate() {
        for (index, table) in tables.iter().enumerate() {
            for kind in [Kind::Removed, Kind::Changed, Kind::Copied] {
                let offset = out.length;
                write_section(table, kind, manifest.copied, &mut out)?;
                let length = out.length - offset;
                if length > 0 {
                    manifest.sections.push(Section { operator, table: index, kind, offset, length });
                }
            }
        }
    }

    let json = serde_json::to_vec(&manifest).map_err(|error| SparkError::internal(error.to_string()))?;
    out.append(&json)?;
    out.append(&(json.len() as u64).to_le_bytes())?;
    let checksum = out.hasher.finish();
    out.append(&checksum.to_le_bytes())?;
    Ok(checksum)
}

/// A file, with the length and the checksum of what was appended.
struct Output<'a> {
    file: &'a mut NewFile,
    length: usize,
    hasher: XxHash3_64,
}

impl Output<'_> {
    fn append(&mut self, bytes: &[u8]) -> Result<(), SparkError> {
        self.length += bytes.len();
        self.hasher.write(bytes);
        self.file.append(bytes)
    }
}

/// Writes nothing if there are no rows.
fn write_section(table: &Table, kind: Kind, copied: BucketRange, out: &mut Output<'_>) -> Result<(), SparkError> {
    let stored = |codec: &Codec| Codec::new(codec.types().iter().map(types::stored).collect());
    let keys = stored(&table.key_codec())?;
    let values = if kind == Kind::Removed { Codec::new(Vec::new())? } else { stored(&table.value_codec())? };
    let mut section = SectionWriter::new(&keys, &values);

    for bucket in if kind == Kind::Copied { copied } else { copied.others() }.iter() {
        match kind {
            Kind::Removed => table.visit_removed(bucket, |key| section.push(Row::of_key(key), out)),
            Kind::Changed => table.visit_put(bucket, |row| section.push(row, out)),
            Kind::Copied => table.visit_rows(bucket, |row| section.push(row, out)),
        }?;
    }
    section.finish(out)
}

/// Turns rows into an Arrow IPC stream, one record batch at a time.
struct SectionWriter<'a> {
    schema: SchemaRef,
    /// None before the first batch.
    stream: Option<StreamWriter<Vec<u8>>>,
    keys: Decoder<'a>,
    values: Decoder<'a>,
    expiries: Int64Builder,
    batch_rows: usize,
    batch_bytes: usize,
}

impl<'a> SectionWriter<'a> {
    fn new(keys: &'a Codec, values: &'a Codec) -> Self {
        Self {
            schema: Arc::new(schema(keys, values)),
            stream: None,
            keys: keys.decoder(),
            values: values.decoder(),
            expiries: Int64Builder::new(),
            batch_rows: 0,
            batch_bytes: 0,
        }
    }

    fn push(&mut self, row: Row<'_>, out: &mut Output<'_>) -> Result<(), SparkError> {
        self.keys.push(row.key)?;
        self.values.push(row.value)?;
        self.expiries.append_option((row.expiry != NEVER).then_some(row.expiry));

        self.batch_rows += 1;
        self.batch_bytes += row.key.len() + row.value.len();
        if self.batch_rows == BATCH_ROWS || self.batch_bytes >= BATCH_BYTES { self.write_batch(out) } else { Ok(()) }
    }

    fn write_batch(&mut self, out: &mut Output<'_>) -> Result<(), SparkError> {
        let columns = [self.keys.finish()?, self.values.finish()?, vec![Arc::new(self.expiries.finish())]].concat();
        let batch = RecordBatch::try_new(Arc::clone(&self.schema), columns).map_err(errors::arrow)?;
        (self.batch_rows, self.batch_bytes) = (0, 0);

        let stream = match &mut self.stream {
            Some(stream) => stream,
            None => {
                let options = IpcWriteOptions::try_new(ALIGNMENT, false, MetadataVersion::V5).map_err(errors::arrow)?;
                let stream = StreamWriter::try_new_with_options(Vec::new(), &self.schema, options);
                self.stream.insert(stream.map_err(errors::arrow)?)
            }
        };
        stream.write(&batch).map_err(errors::arrow)?;
        out.append(stream.get_ref())?;
        stream.get_mut().clear();
        Ok(())
    }

    fn finish(mut self, out: &mut Output<'_>) -> Result<(), SparkError> {
        if self.batch_rows > 0 {
            self.write_batch(out)?;
        }
        self.stream.map_or(Ok(()), |stream| out.append(&stream.into_inner().map_err(errors::arrow)?))
    }
}

fn schema(keys: &Codec, values: &Codec) -> Schema {
    let mut fields = Vec::new();
    for (prefix, codec) in [("key", keys), ("value", values)] {
        let types = codec.types().iter().enumerate();
        fields.extend(types.map(|(index, of)| Field::new(format!("{prefix}{index}"), of.clone(), true)));
    }
    fields.push(Field::new("expiry", DataType::Int64, true));
    Schema::new(fields)
}

/// The rows of one operator of a file that belong to a shard.
#[derive(Clone, Copy)]
pub(crate) struct Selection<'a> {
    pub operator: usize,
    pub shard: Shard,
    pub keys: &'a [Vec<usize>],
}

impl Selection<'_> {
    /// None if the batch lacks the columns.
    fn filter(self, table: usize, batch: &RecordBatch) -> Option<RecordBatch> {
        let keys = batch.project(self.keys.get(table)?).ok()?;
        let codec = Codec::new(keys.columns().iter().map(|key| key.data_type().clone()).collect()).ok()?;
        let keys = codec.encode(keys.columns(), batch.num_rows()).ok()?;
        let is_selected = (0..batch.num_rows()).map(|row| Shard::of_key(keys.row(row), self.shard.count) == self.shard);
        filter_record_batch(batch, &Vec::from_iter(is_selected).into()).ok()
    }
}

/// A file whose checksum matches.
pub(crate) struct StateFile {
    pub location: Location,
    pub manifest: Manifest,
    pub checksum: u64,
    content: Box<dyn Reader>,
}

impl StateFile {
    /// `version` is the one in the file's name. Blocks.
    pub(crate) fn parse(location: Location, version: i64, mut content: Box<dyn Reader>) -> Result<Self, SparkError> {
        let damaged = |reason: &str| errors::damaged(&location, reason);
        let truncated = || damaged("it is truncated");
        let unreadable = |error| errors::cannot_read(&location, &error);

        // Every format begins and ends like this one, so damage is never taken for a newer format.
        let length = content.seek(SeekFrom::End(0)).map_err(unreadable)?;
        let covered =
            length.checked_sub(FIELD_BYTES).filter(|bytes| *bytes >= 2 * FIELD_BYTES).ok_or_else(truncated)?;
        let checksum = read_number(&mut *content, covered).map_err(unreadable)?;
        if checksum_of(&mut *content, covered).map_err(unreadable)? != checksum {
            return Err(damaged("its checksum does not match, so it was truncated or altered"));
        }
        if read_number(&mut *content, 0).map_err(unreadable)?.to_le_bytes() != *MAGIC {
            return Err(damaged("it is not a state file"));
        }
        let format = read_number(&mut *content, FIELD_BYTES).map_err(unreadable)?;
        if format != FORMAT && format != FORMAT_WITH_SHARDS {
            return Err(errors::newer_format(&location, format, FORMAT_WITH_SHARDS));
        }

        let json_end = covered - FIELD_BYTES;
        let json_length = read_number(&mut *content, json_end).map_err(unreadable)?;
        let json_start = json_end.checked_sub(json_length).ok_or_else(truncated)?;
        let mut json = vec![0; json_length as usize];
        read_at(&mut *content, json_start, &mut json).map_err(unreadable)?;
        let manifest: Manifest = serde_json::from_slice(&json).map_err(|error| errors::damaged(&location, error))?;
        if manifest.version != version {
            return Err(damaged(&format!("it holds version {}", manifest.version)));
        }
        let copied = manifest.copied;
        if !(1..=version).contains(&manifest.oldest) || copied.first >= BUCKETS || copied.count > BUCKETS {
            return Err(damaged("its manifest is invalid"));
        }

        Ok(Self { location, manifest, checksum, content })
    }

    /// Applies the file to the tables. Changes are skipped in buckets that are not loaded: a later file copies them.
    /// With a selection, `operators` has only the selected one.
    pub(crate) fn apply(
        &mut self,
        operators: &mut [Vec<Table>],
        selection: Option<Selection<'_>>,
        is_loaded: impl Fn(usize) -> bool,
    ) -> Result<(), SparkError> {
        for table in operators.iter_mut().flatten() {
            self.manifest.copied.iter().try_for_each(|bucket| table.clear_bucket(bucket))?;
        }

        let Self { location, manifest, content, .. } = self;
        let damaged = |reason: &dyn Display| errors::damaged(location, reason);
        for section in &manifest.sections {
            let operator = match selection {
                Some(selection) if selection.operator != section.operator => continue,
                Some(_) => 0,
                None => section.operator,
            };
            let table = operators.get_mut(operator).and_then(|tables| tables.get_mut(section.table));
            let table = table.ok_or_else(|| damaged(&"a section has no table"))?;
            let start = SeekFrom::Start(section.offset as u64);
            content.seek(start).map_err(|error| errors::cannot_read(location, &error))?;

            let batches = StreamReader::try_new(content.take(section.length as u64), None);
            for batch in batches.map_err(|error| damaged(&error))? {
                let batch = batch.map_err(|error| damaged(&error))?;
                let batch = match selection {
                    Some(selection) if selection.shard != Shard::WHOLE => selection.filter(section.table, &batch),
                    _ => Some(batch),
                };
                let rows = batch.and_then(|batch| Rows::encode(&batch, section.kind, table));
                let rows = rows.ok_or_else(|| damaged(&"its columns do not match its manifest"))?;

                for (row, expiry) in rows.expiries.iter().enumerate() {
                    let (key, expiry) = (rows.keys.row(row), expiry.unwrap_or(NEVER));
                    let hash = KeyHash::of(key);
                    if manifest.copied.contains(hash.bucket()) != (section.kind == Kind::Copied) {
                        return Err(damaged(&"a key is in the wrong bucket"));
                    }

                    match &rows.values {
                        _ if !is_loaded(hash.bucket()) => {}
                        Some(values) => table.restore(hash, Row { key, value: values.row(row), expiry })?,
                        None => table.restore_removal(hash, key)?,
                    }
                }
            }
        }
        Ok(())
    }

    pub(crate) fn damaged(&self, reason: impl Display) -> SparkError {
        errors::damaged(&self.location, reason)
    }
}

/// A record batch of a section, in the encoding of its table.
struct Rows {
    keys: Encoded,
    /// None for removed keys.
    values: Option<Encoded>,
    expiries: Int64Array,
}

impl Rows {
    /// None if the columns are not those of the table.
    fn encode(batch: &RecordBatch, kind: Kind, table: &Table) -> Option<Self> {
        let (expiries, columns) = batch.columns().split_last()?;
        let (keys, values) = columns.split_at_checked(table.key_codec().types().len())?;
        let values = (kind != Kind::Removed).then(|| table.value_codec().encode(values, batch.num_rows()));

        Some(Self {
            keys: table.key_codec().encode(keys, batch.num_rows()).ok()?,
            values: values.transpose().ok()?,
            expiries: expiries.as_primitive_opt::<Int64Type>()?.clone(),
        })
    }
}

fn read_at(content: &mut dyn Reader, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
    content.seek(SeekFrom::Start(offset))?;
    content.read_exact(bytes)
}

fn read_number(content: &mut dyn Reader, offset: u64) -> io::Result<u64> {
    let mut bytes = [0; FIELD_BYTES as usize];
    read_at(content, offset, &mut bytes)?;
    Ok(u64::from_le_bytes(bytes))
}

/// The checksum of the first `length` bytes.
fn checksum_of(content: &mut dyn Reader, length: u64) -> io::Result<u64> {
    let (mut hasher, mut buffer) = (XxHash3_64::new(), vec![0; length.min(CHECKED_BYTES) as usize]);
    for offset in (0..length).step_by(CHECKED_BYTES as usize) {
        let piece = &mut buffer[..(length - offset).min(CHECKED_BYTES) as usize];
        read_at(content, offset, piece)?;
        hasher.write(piece);
    }
    Ok(hasher.finish())
}
