//! The options of `from_json` and `to_json`, by Spark's names.

use andiron_values::datetime::{TimeFormats, TimeSettings, Zone};
use andiron_values::{Exception, Options, SparkError};
use serde::{Deserialize, Serialize};

/// What is done with a row that does not fit the schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum JsonMode {
    /// Null where it does not fit, its text in the column for corrupt records.
    Permissive,
    /// The query fails.
    FailFast,
}

/// How text is read.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct JsonReadOptions {
    /// What is done with a row that does not fit.
    pub mode: JsonMode,
    /// The column of the schema that takes the text of a row that does not fit.
    pub corrupt_record_column: String,
    /// How dates and timestamps are read.
    pub times: TimeFormats,
    /// `{a: 1}`.
    pub unquoted_names: bool,
    /// `{'a': 1}`.
    pub single_quotes: bool,
    /// `007`.
    pub leading_zeros: bool,
    /// `NaN`, `Infinity`.
    pub non_numeric_numbers: bool,
    /// `\x` stands for `x`.
    pub any_escape: bool,
    /// Control characters within strings.
    pub control_characters: bool,
    /// Java's comments.
    pub comments: bool,
    /// Every number and truth value is read as text.
    pub primitives_as_string: bool,
}

impl JsonReadOptions {
    /// Spark's defaults in a zone.
    pub fn new(zone: Zone) -> Self {
        Self {
            mode: JsonMode::Permissive,
            corrupt_record_column: "_corrupt_record".to_owned(),
            times: TimeFormats::new(zone),
            unquoted_names: false,
            single_quotes: true,
            leading_zeros: false,
            non_numeric_numbers: true,
            any_escape: false,
            control_characters: false,
            comments: false,
            primitives_as_string: false,
        }
    }

    /// What the user gave, over the defaults.
    pub fn parse(options: &Options, settings: impl Into<TimeSettings>) -> Result<Self, SparkError> {
        let mut read = Self { times: TimeFormats::for_reading(options, settings.into())?, ..Self::new(Zone::UTC) };
        if let Some(mode) = options.get("mode") {
            read.mode = match mode.to_ascii_uppercase().as_str() {
                "FAILFAST" => JsonMode::FailFast,
                "DROPMALFORMED" => {
                    return Err(SparkError::analysis(
                        "PARSE_MODE_UNSUPPORTED",
                        "42601",
                        "The function `from_json` doesn't support the DROPMALFORMED mode. Acceptable modes are PERMISSIVE and FAILFAST.",
                    )
                    .with("funcName", "`from_json`")
                    .with("mode", "DROPMALFORMED"));
                }
                // Spark warns about an unknown mode and takes PERMISSIVE.
                _ => JsonMode::Permissive,
            };
        }
        if let Some(name) = options.get("columnNameOfCorruptRecord") {
            name.clone_into(&mut read.corrupt_record_column);
        }
        for (key, flag) in [
            ("allowUnquotedFieldNames", &mut read.unquoted_names),
            ("allowSingleQuotes", &mut read.single_quotes),
            ("allowNumericLeadingZeros", &mut read.leading_zeros),
            ("allowNonNumericNumbers", &mut read.non_numeric_numbers),
            ("allowBackslashEscapingAnyCharacter", &mut read.any_escape),
            ("allowUnquotedControlChars", &mut read.control_characters),
            ("allowComments", &mut read.comments),
            ("primitivesAsString", &mut read.primitives_as_string),
        ] {
            if let Some(value) = options.bool(key)? {
                *flag = value;
            }
        }
        Ok(read)
    }
}

/// How values are written.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct JsonWriteOptions {
    /// How dates and timestamps are written.
    pub times: TimeFormats,
    /// Fields that are null are left out.
    pub ignore_null_fields: bool,
}

impl JsonWriteOptions {
    /// Spark's defaults in a zone.
    pub fn new(zone: Zone) -> Self {
        Self { times: TimeFormats::new(zone), ignore_null_fields: true }
    }

    /// What the user gave, over the defaults.
    pub fn parse(options: &Options, settings: impl Into<TimeSettings>) -> Result<Self, SparkError> {
        let mut write = Self { times: TimeFormats::for_writing(options, settings.into())?, ..Self::new(Zone::UTC) };
        if let Some(value) = options.bool("ignoreNullFields")? {
            write.ignore_null_fields = value;
        }
        if options.bool("pretty")? == Some(true) {
            return Err(SparkError::unsupported("the option pretty of to_json"));
        }
        Ok(write)
    }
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
