//! Rows as bytes, as the tables hold them.
//!
//! A row is its values, one after the other. A value is a header, which is 0 for null and else a length or a count plus
//! 1, and a body. Files hold Arrow columns instead, but the bucket of a key is a hash of these bytes. So they are part
//! of the format, and docs/development/decisions/0009-state-in-memory-and-a-chain-of-files.md specifies them.

mod decode;
mod encode;

use andiron_values::SparkError;
use arrow::array::ArrayRef;
use arrow::datatypes::DataType;

use self::decode::Builder;
use crate::{errors, types};

/// Converts between columns of given types and rows of bytes. Equal values give equal bytes and null equals null.
/// Floating-point numbers are compared by their bits, and maps by their entries in order.
#[derive(Debug)]
pub struct Codec {
    types: Vec<DataType>,
    type_names: Vec<String>,
}

/// The rows that [`Codec::encode`] returns.
#[derive(Debug, Clone)]
pub struct Encoded {
    bytes: Vec<u8>,
    offsets: Vec<usize>,
}

impl Encoded {
    /// The index must be less than the number of rows that were encoded.
    #[inline]
    pub fn row(&self, index: usize) -> &[u8] {
        &self.bytes[self.offsets[index]..self.offsets[index + 1]]
    }
}

impl Codec {
    /// Refuses types that state cannot hold.
    pub fn new(types: Vec<DataType>) -> Result<Self, SparkError> {
        Ok(Self { type_names: types::names(&types)?, types })
    }

    pub(crate) fn types(&self) -> &[DataType] {
        &self.types
    }

    /// Encodes the first `rows` rows. The columns may differ from the codec's types in layout, field names and
    /// nullability.
    pub fn encode(&self, columns: &[ArrayRef], rows: usize) -> Result<Encoded, SparkError> {
        let given = types::names(columns.iter().map(|column| column.data_type()))?;
        if given != self.type_names || columns.iter().any(|column| column.len() < rows) {
            let expected = &self.type_names;
            return Err(SparkError::internal(format!("state expects {rows} rows of {expected:?}, and got {given:?}")));
        }

        let writers = columns.iter().map(|column| encode::writer(column)).collect::<Result<Vec<_>, _>>()?;
        let mut encoded = Encoded { bytes: Vec::new(), offsets: Vec::with_capacity(rows + 1) };
        encoded.offsets.push(0);
        for row in 0..rows {
            writers.iter().for_each(|write| write(row, &mut encoded.bytes));
            encoded.offsets.push(encoded.bytes.len());
        }
        Ok(encoded)
    }

    /// Returns columns of exactly the codec's types.
    pub fn decode(&self, rows: impl IntoIterator<Item: AsRef<[u8]>>) -> Result<Vec<ArrayRef>, SparkError> {
        let mut decoder = self.decoder();
        rows.into_iter().try_for_each(|row| decoder.push(row.as_ref()))?;
        decoder.finish()
    }

    pub(crate) fn decoder(&self) -> Decoder<'_> {
        Decoder { codec: self, builders: self.types.iter().map(Builder::new).collect() }
    }
}

/// Columns that grow by one row at a time.
pub(crate) struct Decoder<'a> {
    codec: &'a Codec,
    builders: Vec<Builder<'a>>,
}

impl Decoder<'_> {
    #[inline]
    pub(crate) fn push(&mut self, mut row: &[u8]) -> Result<(), SparkError> {
        let is_read = self.builders.iter_mut().all(|builder| builder.read(&mut row).is_some());
        if !is_read || !row.is_empty() {
            let types = &self.codec.type_names;
            return Err(SparkError::internal(format!("a row of state is not of the types {types:?}")));
        }
        Ok(())
    }

    /// Takes the columns, and starts new ones.
    pub(crate) fn finish(&mut self) -> Result<Vec<ArrayRef>, SparkError> {
        let Self { builders, .. } = std::mem::replace(self, self.codec.decoder());
        builders.into_iter().map(|builder| builder.finish().map_err(errors::arrow)).collect()
    }
}

/// Appends an unsigned LEB128 number.
#[inline]
pub(crate) fn write_number(mut number: usize, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Takes an unsigned LEB128 number from the front of the bytes.
#[inline]
pub(crate) fn read_number(bytes: &mut &[u8]) -> Option<usize> {
    match **bytes {
        [byte @ ..0x80, ref rest @ ..] => {
            *bytes = rest;
            Some(usize::from(byte))
        }
        _ => read_long_number(bytes),
    }
}

/// Apart from [`read_number`], so that the common case is small enough to be inlined.
#[inline(never)]
fn read_long_number(bytes: &mut &[u8]) -> Option<usize> {
    let mut number = 0;
    let mut shift = 0;
    loop {
        let byte = *bytes.split_off_first()?;
        number |= usize::from(byte & 0x7f).checked_shl(shift)?;
        if byte < 0x80 {
            return Some(number);
        }
        shift += 7;
    }
}

#[cfg(test)]
pub(crate) mod tests;
