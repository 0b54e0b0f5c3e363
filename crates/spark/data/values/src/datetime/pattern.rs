//! The datetime patterns of `date_format`, `to_timestamp` and the options `timestampFormat` and `dateFormat`: Java's
//! `DateTimeFormatter` as Spark configures it, and the legacy formats of `spark.sql.legacy.timeParserPolicy`.

mod compile;
mod format;
mod legacy;
mod parse;

use compile::{Invalid, Part};
use legacy::LegacyPattern;
use serde::{Deserialize, Serialize};

use super::{Reader, Zone};
use crate::{Exception, SparkError};

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const SHORT_MONTHS: [&str; 12] = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
const DAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
const SHORT_DAYS: [&str; 7] = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];
const SHORT_ERAS: [&str; 2] = ["BC", "AD"];
const HALF_DAYS: [&str; 2] = ["AM", "PM"];

/// `spark.sql.legacy.timeParserPolicy`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ParserPolicy {
    /// The patterns of Spark 3 and later.
    Corrected,
    /// Like `Corrected`, but a string that only the legacy parser accepts is an error.
    Exception,
    /// The patterns of Spark 2.
    Legacy,
}

/// The use of a pattern, which determines its syntax and leniency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Purpose {
    pub policy: ParserPolicy,
    pub is_parsing: bool,
    /// For TIMESTAMP_NTZ, which has no legacy format.
    pub is_ntz: bool,
    /// For an option of JSON or CSV, whose legacy format is the lenient `FastDateFormat`.
    pub is_option: bool,
}

/// A value to be formatted.
#[derive(Debug, Clone, Copy)]
pub enum Temporal {
    /// Days since 1970-01-01.
    Date(i32),
    /// Microseconds of a wall-clock time.
    Local(i64),
    /// Microseconds since the epoch, and the zone in which they are shown.
    Instant(i64, Zone),
}

/// A parsed timestamp. Missing fields default to those of 1970-01-01 00:00.
#[derive(Debug, Clone, Copy)]
pub struct Parsed {
    pub local_us: i64,
    pub zone: Option<Zone>,
}

impl Parsed {
    /// Microseconds since the epoch; `zone` applies if the text has none.
    pub fn instant(self, zone: Zone) -> i64 {
        self.zone.unwrap_or(zone).to_utc(self.local_us)
    }
}

/// A compiled pattern. As in Spark, an invalid one is an error only when it is applied to a value.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(into = "(String, Purpose)", from = "(String, Purpose)")]
pub struct Pattern {
    text: String,
    purpose: Purpose,
    syntax: Syntax,
}

impl From<Pattern> for (String, Purpose) {
    fn from(pattern: Pattern) -> Self {
        (pattern.text, pattern.purpose)
    }
}

impl From<(String, Purpose)> for Pattern {
    fn from((text, purpose): (String, Purpose)) -> Self {
        Self::new(&text, purpose)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Syntax {
    /// With the legacy pattern if the policy is EXCEPTION.
    Current(Vec<Part>, Option<LegacyPattern>),
    Legacy(LegacyPattern),
    Invalid(Invalid),
}

impl Pattern {
    pub fn new(text: &str, purpose: Purpose) -> Self {
        let legacy = || LegacyPattern::new(text, purpose.is_option);
        let syntax = if purpose.policy == ParserPolicy::Legacy && !purpose.is_ntz {
            legacy().map_or(Syntax::Invalid(Invalid::Unrecognized), Syntax::Legacy)
        } else {
            match compile::compile(text, purpose.is_parsing) {
                Ok(parts) => Syntax::Current(parts, (purpose.policy == ParserPolicy::Exception).then(legacy).flatten()),
                Err(_) if purpose.is_ntz => Syntax::Invalid(Invalid::Unrecognized),
                Err(_) if legacy().is_some() => Syntax::Invalid(Invalid::LegacyOnly),
                Err(invalid) => Syntax::Invalid(invalid),
            }
        };
        Self { text: text.to_owned(), purpose, syntax }
    }

    /// The pattern as written.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns `None` if the text does not match. `zone` is the session time zone, which the legacy parser needs.
    pub fn parse(&self, text: &str, zone: Zone) -> Result<Option<Parsed>, SparkError> {
        match &self.syntax {
            Syntax::Current(parts, legacy) => match parse::parse(parts, text)? {
                None if legacy.as_ref().is_some_and(|legacy| legacy.parse(text, zone).is_some()) => {
                    Err(only_legacy_parses(text))
                }
                parsed => Ok(parsed),
            },
            Syntax::Legacy(legacy) => Ok(legacy.parse(text, zone)),
            Syntax::Invalid(invalid) => Err(invalid.error(&self.text)),
        }
    }

    /// Appends a value. Fails if the pattern needs a time or a time zone that the value lacks.
    pub fn format(&self, out: &mut String, value: Temporal) -> Result<(), SparkError> {
        let moment = format::Moment::new(value);
        match &self.syntax {
            Syntax::Current(parts, legacy) => format::format(parts, &moment, out).ok_or_else(|| {
                if let (Some(legacy), Temporal::Date(_)) = (legacy, value) {
                    let mut text = String::new();
                    legacy.format(&moment, &mut text);
                    return only_legacy_parses(&text);
                }
                let message = format!("Unsupported field: the value has no time or no zone for '{}'", self.text);
                SparkError::plain(Exception::DateTime, message)
            }),
            Syntax::Legacy(legacy) => {
                legacy.format(&moment, out);
                Ok(())
            }
            Syntax::Invalid(invalid) => Err(invalid.error(&self.text)),
        }
    }
}

impl Invalid {
    fn error(&self, pattern: &str) -> SparkError {
        const GUIDE: &str = "'https://spark.apache.org/docs/latest/sql-ref-datetime-pattern.html'";
        let illegal = |subclass: &str, detail: String| {
            let message = format!("Unrecognized datetime pattern: '{pattern}'. {detail}");
            let class = format!("INVALID_DATETIME_PATTERN.{subclass}");
            SparkError::new(Exception::IllegalArgument, &class, "22007", message).with("pattern", pattern)
        };

        match self {
            Self::LegacyOnly => upgrade_error(
                "INCONSISTENT_BEHAVIOR_CROSS_VERSION.DATETIME_PATTERN_RECOGNITION",
                &format!(
                    "Fail to recognize '{pattern}' pattern in the DateTimeFormatter.\n1) You can set {POLICY} to \"LEGACY\" \
                     to restore the behavior before Spark 3.0.\n2) You can form a valid datetime pattern with the guide \
                     from {GUIDE}."
                ),
            )
            .with("pattern", format!("'{pattern}'")),
            Self::WeekBased(letter) => SparkError::new(
                Exception::IllegalArgument,
                "INCONSISTENT_BEHAVIOR_CROSS_VERSION.DATETIME_WEEK_BASED_PATTERN",
                "42K0B",
                format!(
                    "All week-based patterns are unsupported since Spark 3.0, detected week-based character: {letter}.\n\
                     Please use the SQL function EXTRACT instead."
                ),
            )
            .with("c", letter.to_string()),
            Self::Letter(letter) => illegal(
                "ILLEGAL_CHARACTER",
                format!("Illegal pattern character found in datetime pattern: {letter}. Please provide legal character."),
            )
            .with("c", letter.to_string()),
            Self::Length => {
                illegal("LENGTH", "Too many letters in datetime pattern. Please reduce pattern length.".to_owned())
            }
            Self::Unrecognized => {
                illegal("WITH_SUGGESTION", format!("You can form a valid datetime pattern with the guide from {GUIDE}."))
            }
        }
    }
}

const POLICY: &str = "\"spark.sql.legacy.timeParserPolicy\"";

fn upgrade_error(class: &str, detail: &str) -> SparkError {
    let message = format!("You may get a different result due to the upgrading to Spark >= 3.0:\n{detail}");
    SparkError::new(Exception::Upgrade, class, "42K0B", message).with("config", POLICY)
}

fn only_legacy_parses(text: &str) -> SparkError {
    upgrade_error(
        "INCONSISTENT_BEHAVIOR_CROSS_VERSION.PARSE_DATETIME_BY_NEW_PARSER",
        &format!(
            "Fail to parse '{text}' in the new parser.\nYou can set {POLICY} to \"LEGACY\" to restore the behavior before \
             Spark 3.0, or set to \"CORRECTED\" and treat it as an invalid datetime string."
        ),
    )
    .with("datetime", format!("'{text}'"))
}

impl Reader<'_> {
    /// Consumes a word, ignoring ASCII case.
    fn take_word(&mut self, word: &str) -> bool {
        let found = self.rest.get(..word.len()).is_some_and(|head| head.eq_ignore_ascii_case(word.as_bytes()));
        if found {
            self.rest = &self.rest[word.len()..];
        }
        found
    }

    /// Consumes one of the words and returns its index.
    fn one_of(&mut self, words: &[&str]) -> Option<i64> {
        words.iter().zip(0..).find_map(|(word, index)| self.take_word(word).then_some(index))
    }

    /// Consumes `+` or `-` and returns 1 or -1.
    fn sign(&mut self) -> Option<i32> {
        if self.take(b'+') { Some(1) } else { self.take(b'-').then_some(-1) }
    }

    /// Consumes a separator and two digits below 60, or nothing.
    fn sexagesimal(&mut self, separator: &str) -> Option<i32> {
        let [tens @ b'0'..=b'5', ones @ b'0'..=b'9', rest @ ..] = self.rest.strip_prefix(separator.as_bytes())? else {
            return None;
        };
        self.rest = rest;
        Some(i32::from((tens - b'0') * 10 + (ones - b'0')))
    }
}
