//! Options that the CSV and JSON readers share: the parse mode, and the sample for schema inference.

use andiron_values::{Exception, Options, SparkError};
use serde::{Deserialize, Serialize};

/// What is done with a row that does not fit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ParseMode {
    /// Null where it does not fit, its text in the column for corrupt records.
    Permissive,
    /// It is left out.
    DropMalformed,
    /// The query fails.
    FailFast,
}

impl ParseMode {
    /// `mode` in any case; Spark warns about an unknown one and takes PERMISSIVE.
    pub fn parse(options: &Options) -> Self {
        match options.get("mode").map(str::to_ascii_uppercase).as_deref() {
            Some("DROPMALFORMED") => Self::DropMalformed,
            Some("FAILFAST") => Self::FailFast,
            _ => Self::Permissive,
        }
    }
}

/// `samplingRatio`, which is above zero.
pub fn sampling_ratio(options: &Options) -> Result<f64, SparkError> {
    let Some(text) = options.get("samplingRatio") else { return Ok(1.0) };
    match text.trim().parse::<f64>() {
        Ok(ratio) if ratio > 0.0 => Ok(ratio.min(1.0)),
        _ => Err(SparkError::illegal_argument(format!("samplingRatio ({text}) should be greater than 0"))),
    }
}

/// Whether a row is in a sample of the given part of all rows: evenly spread, and the same in every run.
#[allow(clippy::cast_precision_loss, reason = "the sample need not be exact")]
pub fn sampled(row: u64, ratio: f64) -> bool {
    ratio >= 1.0 || row == 0 || ((row + 1) as f64 * ratio).floor() > (row as f64 * ratio).floor()
}

/// A row that does not fit, in FAILFAST.
pub fn malformed(record: &str) -> SparkError {
    SparkError::new(
        Exception::Spark,
        "MALFORMED_RECORD_IN_PARSING.WITHOUT_SUGGESTION",
        "22023",
        format!(
            "Malformed records are detected in record parsing: {record}.\n\
             Parse Mode: FAILFAST. To process malformed records as null result, try setting the option 'mode' as 'PERMISSIVE'."
        ),
    )
    .with("badRecord", record)
    .with("failFastMode", "FAILFAST")
}
