//! The options that Spark documents for each file format, and those that all formats share.

use andiron_values::conf::Conf;
use andiron_values::options::OptionTable;
use andiron_values::options::OptionUse::{self, Flag, Harmless, Honoured, Only, Refused};
use andiron_values::{Options, SparkError, settings};

pub const JSON_READ: &OptionTable = &[
    ("path", Honoured),
    ("timeZone", Honoured),
    ("primitivesAsString", Honoured),
    ("singleVariantColumn", Honoured),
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
    ("multiLine", Flag(false)),
    ("lineSep", Honoured),
    ("samplingRatio", Honoured),
    ("dropFieldIfAllNull", Honoured),
    ("encoding", Honoured),
    ("charset", Honoured),
    ("locale", Only("en-US")),
    ("compression", Harmless),
    ("ignoreNullFields", Harmless),
];

pub const TEXT_READ: &OptionTable = &[
    ("path", Honoured),
    ("wholetext", Flag(false)),
    ("lineSep", Honoured),
    ("encoding", Honoured),
    ("compression", Harmless),
];

pub const XML_WRITE: &OptionTable = &[("encoding", Only("UTF-8")), ("charset", Only("UTF-8"))];

pub const PARQUET_READ: &OptionTable = &[
    ("path", Honoured),
    ("mergeSchema", Honoured),
    ("datetimeRebaseMode", Only("CORRECTED")),
    ("int96RebaseMode", Only("CORRECTED")),
    ("compression", Harmless),
];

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

/// Options that select files, for every format.
pub const FILE_SELECTION: &OptionTable = &[
    ("basePath", Honoured),
    ("recursiveFileLookup", Flag(false)),
    ("pathGlobFilter", Honoured),
    ("modifiedBefore", Honoured),
    ("modifiedAfter", Honoured),
    ("ignoreMissingFiles", Honoured),
    ("ignoreCorruptFiles", Honoured),
];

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

pub const TEXT_WRITE: &OptionTable =
    &[("path", Honoured), ("lineSep", Honoured), ("compression", Honoured), ("maxRecordsPerFile", Harmless)];

pub const PARQUET_WRITE: &OptionTable =
    &[("path", Honoured), ("compression", Honoured), ("maxRecordsPerFile", Harmless)];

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

/// Spark's error for a query that reads only the column of corrupt records.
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

/// The session's name for the column of corrupt records.
pub(super) fn corrupt_column(conf: &Conf) -> String {
    conf.value(settings::CORRUPT_RECORD_COLUMN)
}

/// Checks options against the union of two tables.
pub fn check(options: &Options, what: &str, tables: [&OptionTable; 2]) -> Result<(), SparkError> {
    let all: Vec<(&'static str, OptionUse)> = tables.into_iter().flatten().copied().collect();
    options.check(what, &all)
}
