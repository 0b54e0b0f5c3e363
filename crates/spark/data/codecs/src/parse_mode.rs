//! Options that the CSV and JSON readers share: the parse mode, and the sample for schema inference.

use andiron_values::{Exception, Options, SparkError};
use serde::{Deserialize, Serialize};

use crate::options::parsing;

/// How a malformed row is handled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ParseMode {
    /// Invalid values become null, and the row's text goes to the corrupt record column.
    Permissive,
    /// The row is dropped.
    DropMalformed,
    /// The query fails.
    FailFast,
}

impl ParseMode {
    /// Parses the option `mode`, ignoring case. Like Spark, treats an unknown mode as PERMISSIVE.
    pub fn parse(options: &Options) -> Self {
        match options.value(parsing::MODE).to_ascii_uppercase().as_str() {
            "DROPMALFORMED" => Self::DropMalformed,
            "FAILFAST" => Self::FailFast,
            _ => Self::Permissive,
        }
    }
}

/// Parses the option `samplingRatio`, which must be positive.
pub fn sampling_ratio(options: &Options) -> Result<f64, SparkError> {
    let text = options.value(parsing::SAMPLING_RATIO);
    match text.trim().parse::<f64>() {
        Ok(ratio) if ratio > 0.0 => Ok(ratio.min(1.0)),
        _ => Err(SparkError::illegal_argument(format!("samplingRatio ({text}) should be greater than 0"))),
    }
}

/// Whether a row is in the sample of the given ratio. The sample is evenly spread and the same in every run.
#[allow(clippy::cast_precision_loss, reason = "the sample need not be exact")]
pub fn sampled(row: u64, ratio: f64) -> bool {
    ratio >= 1.0 || row == 0 || ((row + 1) as f64 * ratio).floor() > (row as f64 * ratio).floor()
}

/// Spark's error for a malformed row in FAILFAST mode.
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
