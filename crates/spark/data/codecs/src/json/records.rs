//! Reads the records of JSON files. A record is an object, which is one row, or an array of objects, which is one row
//! for each.

use andiron_plan::spec::DataType as SparkType;
use andiron_values::SparkError;
use arrow::array::{Array, RecordBatch, RecordBatchOptions, StructArray};
use arrow::compute::filter_record_batch;
use arrow::datatypes::Schema;

use super::JsonReader;
use super::columns::{Fit, Shared, StructColumn};
use super::flat::FlatParser;
use super::lenient::{self, LenientNode};
use super::strict::StrictParser;
use super::tape::{TapeNode, Token};
use crate::parse_mode::{ParseMode, malformed};

/// The builder of a batch.
struct Rows {
    columns: StructColumn,
    shared: Shared,
    mode: ParseMode,
    keep: Vec<bool>,
    dropped: bool,
}

impl Rows {
    fn add<N: TapeNode>(&mut self, tape: &[N], record: &[u8]) -> Result<(), SparkError> {
        match tape.first().map(TapeNode::token) {
            Some(Token::Object(_)) => self.add_objects(tape, &[0], record),
            Some(Token::Array(len)) => {
                // The record is malformed if any element is not an object.
                let mut indexes = Vec::with_capacity(len);
                let mut next = 1;
                for _ in 0..len {
                    indexes.push(next);
                    next += tape[next].size();
                }
                if !indexes.iter().all(|at| matches!(tape[*at].token(), Token::Object(_))) {
                    return self.malformed(record);
                }
                self.add_objects(tape, &indexes, record)
            }
            _ => self.malformed(record),
        }
    }

    fn add_objects<N: TapeNode>(&mut self, tape: &[N], indexes: &[usize], record: &[u8]) -> Result<(), SparkError> {
        let mut fits = true;
        for at in indexes {
            fits &= self.columns.append(tape, *at, tape[*at].token(), &mut self.shared) == Fit::Full;
        }
        self.end_objects(indexes.len(), fits, record)
    }

    /// Ends the rows of one record. If any is malformed, all of them get the record's text as their corrupt record.
    fn end_objects(&mut self, count: usize, fits: bool, record: &[u8]) -> Result<(), SparkError> {
        let text = (!fits).then(|| String::from_utf8_lossy(record));
        for _ in 0..count {
            self.columns.set_corrupt(text.as_deref());
            self.end_row(fits, record)?;
        }
        Ok(())
    }

    fn malformed(&mut self, record: &[u8]) -> Result<(), SparkError> {
        self.columns.append_corrupt(&String::from_utf8_lossy(record));
        self.end_row(false, record)
    }

    fn end_row(&mut self, fits: bool, record: &[u8]) -> Result<(), SparkError> {
        if let Some(error) = self.shared.failure.take() {
            return Err(error);
        }
        if !fits && self.mode == ParseMode::FailFast {
            return Err(malformed(&String::from_utf8_lossy(record)));
        }
        let keep = fits || self.mode != ParseMode::DropMalformed;
        self.dropped |= !keep;
        self.keep.push(keep);
        Ok(())
    }
}

impl JsonReader {
    /// Reads records into one batch. Blank records are skipped.
    pub fn read_records<'a>(
        &self,
        records: impl Iterator<Item = &'a [u8]>,
        mode: ParseMode,
    ) -> Result<RecordBatch, SparkError> {
        self.read_batch(&Vec::from_iter(records), mode, self.is_exact())
    }

    /// `is_exact` leaves out the strict parser, which does not keep the text of values.
    fn read_batch(&self, records: &[&[u8]], mode: ParseMode, is_exact: bool) -> Result<RecordBatch, SparkError> {
        let SparkType::Struct(schema) = self.data_type() else {
            return Err(SparkError::internal("the schema of JSON records is not a struct"));
        };
        let mut rows = Rows {
            columns: StructColumn::new(schema, self.corrupt_field(schema), 0)?,
            shared: Shared::new(self.options().clone()),
            mode,
            keep: Vec::new(),
            dropped: false,
        };
        let (mut flat, mut strict) = (FlatParser::new(schema, self.corrupt_field(schema)), StrictParser::new());

        for &record in records {
            if record.iter().all(u8::is_ascii_whitespace) {
                continue;
            }
            if self.options().single_variant_column.is_none()
                && let Some(object) = flat.parse(record)
            {
                let fit = rows.columns.append_flat(object, &mut rows.shared);
                rows.end_objects(1, fit == Fit::Full, record)?;
                continue;
            }
            if !is_exact && let Some(added) = strict.parse(record, |tape| rows.add(tape, record)) {
                added?;
                if rows.shared.lacks_source {
                    return self.read_batch(records, mode, true);
                }
                continue;
            }

            let text = andiron_text::decode_json(record);
            match text.as_deref().and_then(|text| lenient::parse(text, self.options())) {
                Some(mut tape) if let Some(name) = &self.options().single_variant_column => {
                    let object = LenientNode::Object { len: 1, count: tape.len() + 1, source: "" };
                    tape.splice(..0, [object, LenientNode::Text(name.into())]);
                    rows.add(&tape, record)?;
                }
                Some(tape) => rows.add(&tape, record)?,
                None => rows.malformed(record)?,
            }
        }

        let read: StructArray = rows.columns.finish()?;
        let options = RecordBatchOptions::new().with_row_count(Some(read.len()));
        let schema = Schema::new(read.fields().clone());
        let batch = RecordBatch::try_new_with_options(schema.into(), read.columns().to_vec(), &options)?;
        if rows.dropped { Ok(filter_record_batch(&batch, &rows.keep.into())?) } else { Ok(batch) }
    }
}
