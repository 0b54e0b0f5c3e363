//! `from_csv` and `to_csv` as calls: two of them are the same if their schemas and options are.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use andiron_plan::spec::StructType;
use arrow::array::ArrayRef;

use super::table::{Out, text};
use crate::formats::csv::options::CsvReadOptions;
use crate::formats::csv::{CsvWriteOptions, texts};

/// What one call does.
pub(crate) struct CsvKernel {
    key: String,
    how: How,
}

enum How {
    Read(StructType, Box<CsvReadOptions>),
    Write(Box<CsvWriteOptions>),
}

impl CsvKernel {
    pub(crate) fn read(fields: StructType, options: CsvReadOptions) -> Arc<Self> {
        let key = format!("{fields:?} {options:?}");
        Arc::new(Self { key, how: How::Read(fields, Box::new(options)) })
    }

    pub(crate) fn write(options: CsvWriteOptions) -> Arc<Self> {
        Arc::new(Self { key: format!("{options:?}"), how: How::Write(Box::new(options)) })
    }

    pub(crate) fn run(&self, values: &ArrayRef) -> Out {
        match &self.how {
            How::Read(fields, options) => texts::read_texts(&text(values)?, fields, options),
            How::Write(options) => Ok(Arc::new(texts::write_texts(values, options)?)),
        }
    }
}

impl fmt::Debug for CsvKernel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.key)
    }
}

impl PartialEq for CsvKernel {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

impl Eq for CsvKernel {}

impl Hash for CsvKernel {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.key.hash(state);
    }
}
