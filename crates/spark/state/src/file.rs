//! The bytes of one version's file: a header, the sections, the manifest, its length, and a checksum of all that.

use std::sync::Arc;

use andiron_store::Location;
use andiron_values::SparkError;
use arrow::array::{AsArray, Int64Array, RecordBatch};
use arrow::datatypes::{DataType, Field, Int64Type, Schema};
use arrow::ipc::MetadataVersion;
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::{IpcWriteOptions, StreamWriter};
use twox_hash::XxHash3_64;

use crate::codec::Codec;
use crate::manifest::{Kind, Manifest, Section};
use crate::table::{BUCKETS, Entry, NEVER, Table, bucket_of};
use crate::{errors, types};

const MAGIC: &[u8; 8] = b"ANDSTATE";
const FORMAT: u64 = 1;
const ALIGNMENT: usize = 8;

/// A record batch ends after this many rows or encoded bytes, which bounds the memory for converting it.
const BATCH_ROWS: usize = 8192;
const BATCH_BYTES: usize = 4 << 20;

/// Returns the file's content and checksum. The manifest comes without sections.
pub(crate) fn write(mut manifest: Manifest, operators: &[Vec<Table>]) -> Result<(Vec<u8>, u64), SparkError> {
    let mut out = [*MAGIC, FORMAT.to_le_bytes()].concat();
    let copied = manifest.copied;
    let is_outside = |key: &[u8]| !copied.contains(bucket_of(key));

    for (operator, tables) in operators.iter().enumerate() {
        for (index, table) in tables.iter().enumerate() {
            for kind in [Kind::Removed, Kind::Changed, Kind::Copied] {
                let rows: Box<dyn Iterator<Item = _>> = match kind {
                    Kind::Removed => {
                        let keys = table.removed_keys().filter(|key| is_outside(key));
                        Box::new(keys.map(|key| (key, Entry { value: &[], expiry: NEVER })))
                    }
                    Kind::Changed => Box::new(table.changed_rows().filter(|(key, _)| is_outside(key))),
                    Kind::Copied => Box::new(copied.iter().flat_map(|bucket| table.bucket_rows(bucket))),
                };

                let offset = out.len();
                write_section(table, kind, rows, &mut out)?;
                if out.len() > offset {
                    manifest.sections.push(Section {
                        operator,
                        table: index,
                        kind,
                        offset,
                        length: out.len() - offset,
                    });
                }
            }
        }
    }

    let json = serde_json::to_vec(&manifest).map_err(|error| SparkError::internal(error.to_string()))?;
    out.extend_from_slice(&json);
    out.extend((json.len() as u64).to_le_bytes());
    let checksum = XxHash3_64::oneshot(&out);
    out.extend(checksum.to_le_bytes());
    Ok((out, checksum))
}

/// Writes nothing if there are no rows.
fn write_section<'a>(
    table: &Table,
    kind: Kind,
    rows: impl Iterator<Item = (&'a [u8], Entry<'a>)>,
    out: &mut Vec<u8>,
) -> Result<(), SparkError> {
    let mut rows = rows.peekable();
    if rows.peek().is_none() {
        return Ok(());
    }

    let stored = |codec: &Codec| Codec::new(codec.types().iter().map(types::stored).collect());
    let keys = stored(&table.key_codec())?;
    let values = if kind == Kind::Removed { Codec::new(Vec::new())? } else { stored(&table.value_codec())? };
    let schema = Arc::new(schema(&keys, &values));
    let options = IpcWriteOptions::try_new(ALIGNMENT, false, MetadataVersion::V5).map_err(errors::arrow)?;
    let mut writer = StreamWriter::try_new_with_options(out, &schema, options).map_err(errors::arrow)?;

    while rows.peek().is_some() {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while let Some((key, entry)) = rows.next_if(|_| batch.len() < BATCH_ROWS && bytes < BATCH_BYTES) {
            bytes += key.len() + entry.value.len();
            batch.push((key, entry));
        }

        let mut columns = keys.decode(batch.iter().map(|(key, _)| *key))?;
        columns.extend(values.decode(batch.iter().map(|(_, entry)| entry.value))?);
        let expiries = batch.iter().map(|(_, entry)| (entry.expiry != NEVER).then_some(entry.expiry));
        columns.push(Arc::new(expiries.collect::<Int64Array>()));
        let batch = RecordBatch::try_new(Arc::clone(&schema), columns).map_err(errors::arrow)?;
        writer.write(&batch).map_err(errors::arrow)?;
    }
    writer.finish().map_err(errors::arrow)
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

/// A file whose checksum matches.
pub(crate) struct StateFile {
    pub location: Location,
    pub manifest: Manifest,
    pub checksum: u64,
    content: Vec<u8>,
}

impl StateFile {
    /// `version` is the one in the file's name.
    pub(crate) fn parse(location: Location, version: i64, content: Vec<u8>) -> Result<Self, SparkError> {
        let damaged = |reason: &str| errors::damaged(&location, reason);
        let truncated = || damaged("it is truncated");

        // Every format begins and ends like this one, so damage is never taken for a newer format.
        let (covered, checksum) = content.split_last_chunk().ok_or_else(truncated)?;
        let checksum = u64::from_le_bytes(*checksum);
        if XxHash3_64::oneshot(covered) != checksum {
            return Err(damaged("its checksum does not match, so it was truncated or altered"));
        }
        let rest = covered.strip_prefix(MAGIC).ok_or_else(|| damaged("it is not a state file"))?;
        let (format, rest) = rest.split_first_chunk().ok_or_else(truncated)?;
        let format = u64::from_le_bytes(*format);
        if format != FORMAT {
            return Err(errors::newer_format(&location, format, FORMAT));
        }

        let (rest, length) = rest.split_last_chunk().ok_or_else(truncated)?;
        let start = (rest.len() as u64).checked_sub(u64::from_le_bytes(*length)).ok_or_else(truncated)?;
        let manifest: Manifest =
            serde_json::from_slice(&rest[start as usize..]).map_err(|error| errors::damaged(&location, error))?;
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
    pub(crate) fn apply(
        &self,
        operators: &mut [Vec<Table>],
        is_loaded: impl Fn(usize) -> bool,
    ) -> Result<(), SparkError> {
        for table in operators.iter_mut().flatten() {
            self.manifest.copied.iter().for_each(|bucket| table.clear_bucket(bucket));
        }

        for section in &self.manifest.sections {
            let table = operators.get_mut(section.operator).and_then(|tables| tables.get_mut(section.table));
            let bytes = self.content.get(section.offset..).and_then(|rest| rest.get(..section.length));
            let (table, bytes) = table.zip(bytes).ok_or_else(|| self.damaged("a section does not exist"))?;

            for batch in StreamReader::try_new(bytes, None).map_err(|error| self.damaged(error))? {
                self.apply_batch(&batch.map_err(|error| self.damaged(error))?, section.kind, table, &is_loaded)?;
            }
        }
        Ok(())
    }

    fn apply_batch(
        &self,
        batch: &RecordBatch,
        kind: Kind,
        table: &mut Table,
        is_loaded: impl Fn(usize) -> bool,
    ) -> Result<(), SparkError> {
        let mismatch = || self.damaged("its columns do not match its manifest");
        let (expiries, columns) = batch.columns().split_last().ok_or_else(mismatch)?;
        let expiries = expiries.as_primitive_opt::<Int64Type>().ok_or_else(mismatch)?;
        let (keys, values) = columns.split_at_checked(table.key_codec().types().len()).ok_or_else(mismatch)?;

        let rows = batch.num_rows();
        let keys = table.key_codec().encode(keys, rows).map_err(|_| mismatch())?;
        let values = (kind != Kind::Removed).then(|| table.value_codec().encode(values, rows));
        let values = values.transpose().map_err(|_| mismatch())?;

        for (row, expiry) in expiries.iter().enumerate() {
            let key = keys.row(row);
            let bucket = bucket_of(key);
            if self.manifest.copied.contains(bucket) != (kind == Kind::Copied) {
                return Err(self.damaged("a key is in the wrong bucket"));
            }

            match &values {
                _ if !is_loaded(bucket) => {}
                Some(values) => table.restore(key, Entry { value: values.row(row), expiry: expiry.unwrap_or(NEVER) }),
                None => table.restore_removal(key),
            }
        }
        Ok(())
    }

    pub(crate) fn damaged(&self, reason: impl std::fmt::Display) -> SparkError {
        errors::damaged(&self.location, reason)
    }
}
