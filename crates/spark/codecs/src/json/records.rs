//! Records of JSON files: each row of text is an object, or a list of objects that are rows themselves.

use std::borrow::Cow;

use andiron_plan::spec::DataType as SparkType;
use andiron_values::SparkError;
use arrow::array::{Array, RecordBatch, RecordBatchOptions, StructArray};
use arrow::compute::filter_record_batch;
use arrow::datatypes::Schema;
use simd_json::{Buffers, Node, Tape};

use super::JsonReader;
use super::columns::{Fit, Shared, StructColumn};
use super::lenient;
use super::reader::PADDING_BYTES;
use super::tape::{TapeNode, Token};
use crate::parse_mode::{ParseMode, malformed};

/// A record's text, in whichever form of Unicode its first bytes show it to be; none if it is not text.
pub(super) fn text_of(record: &[u8]) -> Option<Cow<'_, str>> {
    let utf16 = |big: bool, from: usize| {
        let (units, _) = record[from..].as_chunks::<2>();
        let units = units.iter().map(|unit| if big { u16::from_be_bytes(*unit) } else { u16::from_le_bytes(*unit) });
        let text: String = char::decode_utf16(units).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)).collect();
        Some(Cow::Owned(text))
    };
    match record {
        [0xff, 0xfe, ..] => utf16(false, 2),
        [0xfe, 0xff, ..] => utf16(true, 2),
        [0, second, ..] if *second != 0 => utf16(true, 0),
        [first, 0, ..] if *first != 0 => utf16(false, 0),
        _ => std::str::from_utf8(record).ok().map(Cow::Borrowed),
    }
}

/// Rows under construction.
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
            Some(Token::Object(_)) => self.objects(tape, &[0], record),
            Some(Token::Array(len)) => {
                // One element that is no object makes the record a malformed one.
                let mut places = Vec::with_capacity(len);
                let mut next = 1;
                for _ in 0..len {
                    places.push(next);
                    next += tape[next].size();
                }
                if !places.iter().all(|at| matches!(tape[*at].token(), Token::Object(_))) {
                    return self.malformed(record);
                }
                self.objects(tape, &places, record)
            }
            _ => self.malformed(record),
        }
    }

    /// The rows of one record: if one of them does not fit, the record's text goes with all.
    fn objects<N: TapeNode>(&mut self, tape: &[N], places: &[usize], record: &[u8]) -> Result<(), SparkError> {
        let mut fits = true;
        for at in places {
            fits &= self.columns.append(tape, *at, tape[*at].token(), &mut self.shared) == Fit::Whole;
        }
        let text = (!fits).then(|| String::from_utf8_lossy(record));
        for _ in places {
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
    /// Reads records into one batch; a blank one is none.
    pub fn read_records<'a>(
        &self,
        records: impl Iterator<Item = &'a [u8]>,
        mode: ParseMode,
    ) -> Result<RecordBatch, SparkError> {
        let SparkType::Struct(schema) = self.data_type() else {
            return Err(SparkError::internal("records that are no structs"));
        };
        let mut rows = Rows {
            columns: StructColumn::new(schema, self.corrupt_field(schema), 0)?,
            shared: Shared::new(self.options().clone()),
            mode,
            keep: Vec::new(),
            dropped: false,
        };
        let mut buffers = Buffers::new(1024);
        let mut copy: Vec<u8> = Vec::new();
        let mut spare: Tape<'static> = Tape(Vec::new());
        for record in records {
            if record.iter().all(u8::is_ascii_whitespace) {
                continue;
            }
            let mut done = false;
            if !self.is_exact() {
                copy.clear();
                copy.reserve(record.len() + PADDING_BYTES);
                copy.extend_from_slice(record);
                copy.resize(record.len() + PADDING_BYTES, b' ');
                let mut tape: Tape<'_> = spare.reset();
                if simd_json::fill_tape_padded(&mut copy, record.len(), &mut buffers, &mut tape).is_ok() {
                    rows.add::<Node<'_>>(&tape.0, record)?;
                    done = true;
                }
                spare = tape.reset();
            }
            if !done {
                let text = text_of(record);
                match text.as_deref().and_then(|text| lenient::parse(text, self.options())) {
                    Some(tape) => rows.add(&tape, record)?,
                    None => rows.malformed(record)?,
                }
            }
        }
        let read: StructArray = rows.columns.finish()?;
        let options = RecordBatchOptions::new().with_row_count(Some(read.len()));
        let schema = Schema::new(read.fields().clone());
        let batch = RecordBatch::try_new_with_options(schema.into(), read.columns().to_vec(), &options)?;
        if rows.dropped { Ok(filter_record_batch(&batch, &rows.keep.into())?) } else { Ok(batch) }
    }
}
