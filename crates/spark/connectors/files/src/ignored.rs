//! `ignoreMissingFiles` and `ignoreCorruptFiles`, as options and as settings.

use andiron_codecs::file_errors::{CORRUPT_FILE, MISSING_FILE};
use andiron_values::conf::Conf;
use andiron_values::settings::{IGNORE_CORRUPT_FILES, IGNORE_MISSING_FILES};
use andiron_values::{Options, SparkError};
use serde::{Deserialize, Serialize};

use crate::options::selection;

/// The files that a read skips instead of failing. The rows that were read from one before its error stay.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IgnoredFiles {
    pub missing: bool,
    pub corrupt: bool,
}

impl IgnoredFiles {
    /// An option overrides the setting.
    pub fn parse(conf: &Conf, options: &Options) -> Result<Self, SparkError> {
        Ok(Self {
            missing: options
                .value(selection::IGNORE_MISSING_FILES)?
                .unwrap_or_else(|| conf.value(IGNORE_MISSING_FILES)),
            corrupt: options
                .value(selection::IGNORE_CORRUPT_FILES)?
                .unwrap_or_else(|| conf.value(IGNORE_CORRUPT_FILES)),
        })
    }

    /// The result of reading one file; none if the file is skipped.
    pub(super) fn skip<T>(self, read: Result<T, SparkError>) -> Result<Option<T>, SparkError> {
        let is = |error: &SparkError, mark| error.parameters().contains_key(mark);
        match read {
            Err(error) if self.missing && is(&error, MISSING_FILE) || self.corrupt && is(&error, CORRUPT_FILE) => {
                tracing::warn!(error = error.message(), "skipping the rest of a file");
                Ok(None)
            }
            read => read.map(Some),
        }
    }
}
