//! The options of CSV files, by Spark's names.

use andiron_values::datetime::{TimeFormats, TimeSettings};
use andiron_values::{Options, SparkError};
use serde::{Deserialize, Serialize};

use crate::csv::option_tables::CSV_READ;
use crate::parse_mode::{ParseMode, sampling_ratio};

/// What is done with a quote in a quoted value that neither closes it nor is escaped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnescapedQuotes {
    /// The value goes on to the next quote with a separator behind it.
    StopAtClosingQuote,
    /// The value is plain text up to the next separator, quotes included.
    StopAtDelimiter,
    /// So it is, and separators before that quote count too.
    BackToDelimiter,
    /// The value is null.
    SkipValue,
    /// The read fails.
    RaiseError,
}

/// The signs of the format and what is done with blanks: each sign is one byte.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CsvFormat {
    /// `sep`.
    pub delimiter: u8,
    /// `quote`; zero if there is none.
    pub quote: u8,
    /// `escape`.
    pub escape: u8,
    /// `charToEscapeQuoteEscaping`.
    pub escape_escape: u8,
    /// `comment`.
    pub comment: Option<u8>,
    /// `ignoreLeadingWhiteSpace`.
    pub trim_leading: bool,
    /// `ignoreTrailingWhiteSpace`.
    pub trim_trailing: bool,
    /// `unescapedQuoteHandling`.
    pub unescaped_quotes: UnescapedQuotes,
    /// `maxColumns`.
    pub max_columns: usize,
    /// `maxCharsPerColumn`.
    pub max_chars: Option<usize>,
    /// A line without quotes can be cut at its separators without a look at anything else.
    pub is_plain: bool,
    /// Signs longer than a byte, each with the byte that stands for it.
    pub signs: Vec<(u8, String)>,
}

impl CsvFormat {
    /// The byte that stands for a sign.
    fn byte_of(signs: &mut Vec<(u8, String)>, sign: &str) -> u8 {
        match sign.as_bytes() {
            [] => 0,
            [one] => *one,
            _ => {
                if let Some((byte, _)) = signs.iter().find(|(_, known)| known == sign) {
                    return *byte;
                }
                let byte = 0xf8 + u8::try_from(signs.len()).unwrap_or(7);
                signs.push((byte, sign.to_owned()));
                byte
            }
        }
    }
}

/// How CSV files are read.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CsvReadOptions {
    /// The signs.
    pub format: CsvFormat,
    /// The first line holds names.
    pub header: bool,
    /// Columns without a given type take that of their values.
    pub infer_schema: bool,
    /// Names in the file do not matter beside a given schema.
    pub enforce_schema: bool,
    /// The part of the rows that types are taken from.
    pub sampling_ratio: f64,
    /// Values may have line ends in them.
    pub multi_line: bool,
    /// What is done with rows that do not fit.
    pub mode: ParseMode,
    /// The column that takes the text of a row that does not fit.
    pub corrupt_column: String,
    /// Text that stands for null.
    pub null_value: String,
    /// What `""` stands for.
    pub empty_value: String,
    /// Text of not-a-number.
    pub nan_value: String,
    /// Text of infinity.
    pub positive_inf: String,
    /// Text of minus infinity.
    pub negative_inf: String,
    /// Dates are looked for before timestamps.
    pub prefer_date: bool,
    /// The forms of dates and timestamps.
    pub times: TimeFormats,
}

/// One character, or none for an empty text.
pub(super) fn sign(options: &Options, key: &str, default: &str) -> Result<String, SparkError> {
    match options.get(key) {
        None => Ok(default.to_owned()),
        Some("\u{0}") => Ok(String::new()),
        Some(text) if text.chars().count() <= 1 => Ok(text.to_owned()),
        Some(_) => Err(SparkError::plain(
            andiron_values::Exception::Spark,
            format!("{key} cannot be more than one character."),
        )),
    }
}

/// `sep` as written: `\t` and its likes stand for what they do in Java.
pub(super) fn separator(options: &Options) -> Result<String, SparkError> {
    let text = options.get("sep").or_else(|| options.get("delimiter")).unwrap_or(",");
    if text.is_empty() {
        return Err(SparkError::new(
            andiron_values::Exception::IllegalArgument,
            "INVALID_DELIMITER_VALUE.EMPTY_STRING",
            "42602",
            "Invalid value for delimiter. Delimiter cannot be empty string.",
        ));
    }
    let mut out = String::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        if c != '\\' {
            out.push(c);
            continue;
        }
        let rest = chars.as_str();
        out.push(match chars.next() {
            Some('t') => '\t',
            Some('r') => '\r',
            Some('n') => '\n',
            Some('b') => '\u{8}',
            Some('f') => '\u{c}',
            Some(c @ ('"' | '\'' | '\\')) => c,
            Some('u') if rest == "u0000" => {
                chars = "".chars();
                '\u{0}'
            }
            None => {
                return Err(SparkError::new(
                    andiron_values::Exception::IllegalArgument,
                    "INVALID_DELIMITER_VALUE.SINGLE_BACKSLASH",
                    "42602",
                    "Invalid value for delimiter. Single backslash is prohibited. It has special meaning as beginning of an escape sequence. To get the backslash character, pass a string with two backslashes as the delimiter.",
                ));
            }
            Some(_) => {
                return Err(SparkError::new(
                    andiron_values::Exception::IllegalArgument,
                    "INVALID_DELIMITER_VALUE.UNSUPPORTED_SPECIAL_CHARACTER",
                    "42602",
                    format!("Invalid value for delimiter. Unsupported special character for delimiter: {text}."),
                ));
            }
        });
    }
    Ok(out)
}

impl CsvReadOptions {
    /// What the user gave, over Spark's defaults.
    pub fn parse(
        options: &Options,
        corrupt_column: &str,
        settings: impl Into<TimeSettings>,
    ) -> Result<Self, SparkError> {
        options.check("reading csv", CSV_READ)?;
        let mut signs = Vec::new();
        let delimiter = CsvFormat::byte_of(&mut signs, &separator(options)?);
        let quote = CsvFormat::byte_of(&mut signs, &sign(options, "quote", "\"")?);
        let escape = CsvFormat::byte_of(&mut signs, &sign(options, "escape", "\\")?);
        let escape_escape = match sign(options, "charToEscapeQuoteEscaping", "")?.as_str() {
            "" if quote == escape => 0,
            "" => escape,
            text => CsvFormat::byte_of(&mut signs, text),
        };
        let comment = match sign(options, "comment", "")?.as_str() {
            "" => None,
            text => Some(CsvFormat::byte_of(&mut signs, text)),
        };
        let unescaped = options.get("unescapedQuoteHandling").unwrap_or("STOP_AT_DELIMITER").to_ascii_uppercase();
        let unescaped_quotes = match unescaped.as_str() {
            "STOP_AT_CLOSING_QUOTE" => UnescapedQuotes::StopAtClosingQuote,
            "STOP_AT_DELIMITER" => UnescapedQuotes::StopAtDelimiter,
            "BACK_TO_DELIMITER" => UnescapedQuotes::BackToDelimiter,
            "SKIP_VALUE" => UnescapedQuotes::SkipValue,
            "RAISE_ERROR" => UnescapedQuotes::RaiseError,
            other => {
                return Err(SparkError::illegal_argument(format!(
                    "No enum constant com.univocity.parsers.csv.UnescapedQuoteHandling.{other}"
                )));
            }
        };
        let size = |key: &str, default: i64| -> Result<Option<usize>, SparkError> {
            Ok(usize::try_from(options.integer(key)?.unwrap_or(default)).ok())
        };
        let text = |key: &str, default: &str| options.get(key).unwrap_or(default).to_owned();
        let flag = |key: &str, default: bool| Ok::<bool, SparkError>(options.bool(key)?.unwrap_or(default));
        let (trim_leading, trim_trailing) =
            (flag("ignoreLeadingWhiteSpace", false)?, flag("ignoreTrailingWhiteSpace", false)?);
        Ok(Self {
            format: CsvFormat {
                delimiter,
                quote,
                escape,
                escape_escape,
                comment,
                trim_leading,
                trim_trailing,
                is_plain: !trim_leading && !trim_trailing && comment.is_none() && signs.is_empty(),
                unescaped_quotes,
                max_columns: size("maxColumns", 20_480)?.unwrap_or(20_480),
                max_chars: size("maxCharsPerColumn", -1)?,
                signs,
            },
            header: flag("header", false)?,
            infer_schema: flag("inferSchema", false)?,
            enforce_schema: flag("enforceSchema", true)?,
            sampling_ratio: sampling_ratio(options)?,
            multi_line: flag("multiLine", false)?,
            mode: ParseMode::parse(options),
            corrupt_column: text("columnNameOfCorruptRecord", corrupt_column),
            null_value: text("nullValue", ""),
            empty_value: text("emptyValue", ""),
            nan_value: text("nanValue", "NaN"),
            positive_inf: text("positiveInf", "Inf"),
            negative_inf: text("negativeInf", "-Inf"),
            prefer_date: flag("preferDate", true)?,
            times: TimeFormats::for_reading(options, settings.into())?,
        })
    }
}
