//! What the formats of files have in common: the options that choose files, the ways to treat rows that do not fit;
//! and for each format the options that Spark documents.

use crate::options::OptionUse::{Harmless, Honoured, Only, Refused};
use crate::options::{OptionTable, OptionUse};
use crate::{Exception, Options, SparkError};

/// Options of reading CSV.
pub const CSV_READ: &OptionTable = &[
    ("path", Honoured),
    ("sep", Honoured),
    ("delimiter", Honoured),
    ("encoding", Honoured),
    ("charset", Honoured),
    ("quote", Honoured),
    ("escape", Honoured),
    ("charToEscapeQuoteEscaping", Honoured),
    ("comment", Honoured),
    ("header", Honoured),
    ("inferSchema", Honoured),
    ("preferDate", Honoured),
    ("enforceSchema", Honoured),
    ("ignoreLeadingWhiteSpace", Honoured),
    ("ignoreTrailingWhiteSpace", Honoured),
    ("nullValue", Honoured),
    ("nanValue", Honoured),
    ("positiveInf", Honoured),
    ("negativeInf", Honoured),
    ("emptyValue", Honoured),
    ("dateFormat", Honoured),
    ("timestampFormat", Honoured),
    ("timestampNTZFormat", Honoured),
    ("enableDateTimeParsingFallback", Honoured),
    ("maxColumns", Honoured),
    ("maxCharsPerColumn", Honoured),
    ("mode", Honoured),
    ("columnNameOfCorruptRecord", Honoured),
    ("multiLine", Honoured),
    ("samplingRatio", Honoured),
    ("lineSep", Honoured),
    ("unescapedQuoteHandling", Honoured),
    ("timeZone", Honoured),
    ("locale", Only("en-US")),
    ("inputBufferSize", Harmless),
    // The ending of a file's name tells how it is compressed; these are for writing.
    ("compression", Harmless),
    ("codec", Harmless),
    ("quoteAll", Harmless),
    ("escapeQuotes", Harmless),
];

/// Options of reading JSON.
pub const JSON_READ: &OptionTable = &[
    ("path", Honoured),
    ("timeZone", Honoured),
    ("primitivesAsString", Honoured),
    ("prefersDecimal", Honoured),
    ("allowComments", Honoured),
    ("allowUnquotedFieldNames", Honoured),
    ("allowSingleQuotes", Honoured),
    ("allowNumericLeadingZeros", Honoured),
    ("allowBackslashEscapingAnyCharacter", Honoured),
    ("allowUnquotedControlChars", Honoured),
    ("allowNonNumericNumbers", Honoured),
    ("mode", Honoured),
    ("columnNameOfCorruptRecord", Honoured),
    ("dateFormat", Honoured),
    ("timestampFormat", Honoured),
    ("timestampNTZFormat", Honoured),
    ("enableDateTimeParsingFallback", Honoured),
    ("inferTimestamp", Honoured),
    ("multiLine", Honoured),
    ("lineSep", Honoured),
    ("samplingRatio", Honoured),
    ("dropFieldIfAllNull", Honoured),
    ("encoding", Honoured),
    ("charset", Honoured),
    ("locale", Only("en-US")),
    ("compression", Harmless),
    ("ignoreNullFields", Harmless),
];

/// Options of reading text.
pub const TEXT_READ: &OptionTable = &[
    ("path", Honoured),
    ("wholetext", Honoured),
    ("lineSep", Honoured),
    ("encoding", Honoured),
    ("compression", Harmless),
];

/// Options of reading parquet.
pub const PARQUET_READ: &OptionTable = &[
    ("path", Honoured),
    ("mergeSchema", Honoured),
    ("datetimeRebaseMode", Only("CORRECTED")),
    ("int96RebaseMode", Only("CORRECTED")),
    ("compression", Harmless),
];

/// Options of reading Avro.
pub const AVRO_READ: &OptionTable = &[
    ("path", Honoured),
    ("avroSchema", Honoured),
    ("avroSchemaUrl", Refused),
    ("ignoreExtension", Only("true")),
    ("mode", Only("FAILFAST")),
    ("datetimeRebaseMode", Only("CORRECTED")),
    ("positionalFieldMatching", Only("false")),
    ("enableStableIdentifiersForUnionType", Honoured),
    ("recursiveFieldMaxDepth", Honoured),
    ("compression", Harmless),
];

/// Options that choose files, for every format.
pub const CHOOSING: &OptionTable = &[
    ("basePath", Honoured),
    ("recursiveFileLookup", Honoured),
    ("pathGlobFilter", Honoured),
    ("modifiedBefore", Honoured),
    ("modifiedAfter", Honoured),
    ("ignoreMissingFiles", Honoured),
    ("ignoreCorruptFiles", Only("false")),
];

/// Options of writing CSV.
pub const CSV_WRITE: &OptionTable = &[
    ("path", Honoured),
    ("sep", Honoured),
    ("delimiter", Honoured),
    ("quote", Honoured),
    ("quoteAll", Honoured),
    ("escape", Honoured),
    ("escapeQuotes", Honoured),
    ("charToEscapeQuoteEscaping", Honoured),
    ("comment", Honoured),
    ("header", Honoured),
    ("ignoreLeadingWhiteSpace", Honoured),
    ("ignoreTrailingWhiteSpace", Honoured),
    ("nullValue", Honoured),
    ("emptyValue", Honoured),
    ("dateFormat", Honoured),
    ("timestampFormat", Honoured),
    ("timestampNTZFormat", Honoured),
    ("timeZone", Honoured),
    ("lineSep", Honoured),
    ("compression", Honoured),
    ("codec", Honoured),
    ("encoding", Only("UTF-8")),
    ("charset", Only("UTF-8")),
    ("locale", Only("en-US")),
    ("maxRecordsPerFile", Harmless),
];

/// Options of writing JSON.
pub const JSON_WRITE: &OptionTable = &[
    ("path", Honoured),
    ("dateFormat", Honoured),
    ("timestampFormat", Honoured),
    ("timestampNTZFormat", Honoured),
    ("timeZone", Honoured),
    ("ignoreNullFields", Honoured),
    ("lineSep", Honoured),
    ("compression", Honoured),
    ("encoding", Only("UTF-8")),
    ("charset", Only("UTF-8")),
    ("locale", Only("en-US")),
    ("maxRecordsPerFile", Harmless),
];

/// Options of writing text.
pub const TEXT_WRITE: &OptionTable =
    &[("path", Honoured), ("lineSep", Honoured), ("compression", Honoured), ("maxRecordsPerFile", Harmless)];

/// Options of writing parquet.
pub const PARQUET_WRITE: &OptionTable =
    &[("path", Honoured), ("compression", Honoured), ("maxRecordsPerFile", Harmless)];

/// Options of writing Avro.
pub const AVRO_WRITE: &OptionTable = &[
    ("path", Honoured),
    ("avroSchema", Honoured),
    ("avroSchemaUrl", Refused),
    ("recordName", Honoured),
    ("recordNamespace", Honoured),
    ("compression", Honoured),
    ("positionalFieldMatching", Only("false")),
    ("maxRecordsPerFile", Harmless),
];

/// What is done with a row that does not fit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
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

/// Spark has nothing to tell about a file that only the column of corrupt records is asked of.
pub fn only_corrupt_records(format: &str) -> SparkError {
    SparkError::analysis(
        "UNSUPPORTED_FEATURE.QUERY_ONLY_CORRUPT_RECORD_COLUMN",
        "0A000",
        format!(
            "Since Spark 2.3, the queries from raw JSON/CSV files are disallowed when the referenced columns only include \
             the internal corrupt record column (named _corrupt_record by default). For example: \
             spark.read.schema(schema).{format}(file).filter($\"_corrupt_record\".isNotNull).count() and \
             spark.read.schema(schema).{format}(file).select(\"_corrupt_record\").show(). Instead, you can cache or save the \
             parsed results and then send the same query."
        ),
    )
}

/// One table out of two.
pub fn check(options: &Options, what: &str, tables: [&OptionTable; 2]) -> Result<(), SparkError> {
    let all: Vec<(&'static str, OptionUse)> = tables.into_iter().flatten().copied().collect();
    options.check(what, &all)
}
