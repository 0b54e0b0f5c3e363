//! Reader and writer options. As in Spark, keys are case-insensitive and values are strings.

mod table;

use std::collections::BTreeMap;

use andiron_secret::{HIDDEN, is_secret};
use serde::{Deserialize, Serialize};

pub use self::table::{
    Declared, Flag, Integer, OptionTable, OptionUse, OptionalFlag, OptionalInteger, OptionalText, Text,
};
use crate::{SparkError, option_table, units};

option_table! {
    /// The options that files, Delta and Iceberg share.
    pub mod location {
        "path" as PATH: Text;
        "partitionOverwriteMode" as PARTITION_OVERWRITE_MODE: Text;
    }

    /// The options for dates and timestamps in CSV, JSON and XML.
    pub mod times {
        "timeZone" as TIME_ZONE: Text;
        "dateFormat" as DATE_FORMAT: Text;
        "timestampFormat" as TIMESTAMP_FORMAT: Text;
        "timestampNTZFormat" as TIMESTAMP_NTZ_FORMAT: Text;
        "enableDateTimeParsingFallback" as PARSING_FALLBACK: Flag;
    }
}

/// The prefix of the settings that define catalogs.
pub const CATALOG_PREFIX: &str = "spark.sql.catalog.";

/// Options of a source or a sink, by lower-case key.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Options {
    by_key: BTreeMap<String, (String, String)>,
}

/// Hides secrets, because values that contain options may be logged.
impl std::fmt::Debug for Options {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let redact = |(key, value)| (key, if is_secret(key) { HIDDEN } else { redacted(key, value) });
        f.debug_map().entries(self.iter().map(redact)).finish()
    }
}

/// What is shown in place of a secret.
pub const REDACTED: &str = "*********(redacted)";

/// Returns the value of a setting, or a placeholder if it may be a secret.
pub fn redacted<'a>(key: &str, value: &'a str) -> &'a str {
    // Spark's default redaction patterns, which apply to both the key and the value.
    const SPARK_PATTERNS: [&str; 6] = ["secret", "password", "token", "access.key", "accesskey", "url"];
    // Object store secrets that Spark's patterns miss.
    const STORE_PATTERNS: [&str; 6] =
        ["account.key", "azure.sas.", "private.key", "encryption.key", "encryption-key", "provided-key"];
    // Elasticsearch's passwords and API keys.
    const HTTP_PATTERNS: [&str; 4] = [".pass", "_pass", "http.header.", "http_header_"];
    // Those of an Iceberg catalog and its store.
    const CATALOG_PATTERNS: [&str; 5] = [".credential", ".header.", ".sse.key", "-key", "connection-string"];

    let is_of_catalog = key.starts_with(CATALOG_PREFIX);
    let has_user_info = value.split_once("://").is_some_and(|(scheme, rest)| {
        (scheme.contains("mongodb") || is_of_catalog && scheme.starts_with("http")) && rest.contains('@')
    });
    let has = |text: &str, words: &[&str]| words.iter().any(|word| text.to_ascii_lowercase().contains(word));
    if has(key, &SPARK_PATTERNS)
        || has(value, &SPARK_PATTERNS)
        || has(key, &STORE_PATTERNS)
        || has(key, &HTTP_PATTERNS)
        || (is_of_catalog && has(key, &CATALOG_PATTERNS))
        || is_secret(key)
        || has_user_info
    {
        REDACTED
    } else {
        value
    }
}

impl Options {
    /// If a key is repeated, the last value wins.
    pub fn new<K: Into<String>, V: Into<String>>(pairs: impl IntoIterator<Item = (K, V)>) -> Self {
        let mut options = Self::default();
        for (key, value) in pairs {
            options.set(key, value);
        }
        options
    }

    pub fn set(&mut self, key: impl Into<String>, value: impl Into<String>) {
        let key = key.into();
        self.by_key.insert(key.to_lowercase(), (key, value.into()));
    }

    pub fn get(&self, key: &str) -> Option<&str> {
        self.by_key.get(&key.to_lowercase()).map(|(_, value)| value.as_str())
    }

    /// Iterates over the keys in their original case and their values, ordered by lower-case key.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.by_key.values().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// Parses `true` or `false`, ignoring case. The error for any other value names the option.
    pub fn bool(&self, key: &str) -> Result<Option<bool>, SparkError> {
        let invalid = |text| {
            SparkError::illegal_argument(format!("For input string: \"{text}\": option `{key}` is true or false"))
        };
        self.get(key).map(|text| units::flag(text).ok_or_else(|| invalid(text))).transpose()
    }

    /// Parses an integer. The error for any other value names the option.
    pub fn integer(&self, key: &str) -> Result<Option<i64>, SparkError> {
        let invalid = |text| {
            SparkError::illegal_argument(format!("Invalid value '{text}' for option '{key}', must be an integer"))
        };
        self.get(key).map(|text| text.trim().parse().map_err(|_| invalid(text))).transpose()
    }

    /// The value of an option, or else its default. A flag or an integer is a `Result`, since its text may be invalid.
    pub fn value<T: OptionType>(&self, option: Declared<T>) -> T::Value<'_> {
        T::read(self, option)
    }

    /// Whether an option is given, with any value.
    pub fn has<T>(&self, option: Declared<T>) -> bool {
        self.get(option.key).is_some()
    }

    /// Fails for an option or value that `known` does not support. Options that Spark does not know are ignored, as in
    /// Spark. `what` names the operation in the error, for example `reading delta`.
    pub fn check(&self, what: &str, known: &OptionTable) -> Result<(), SparkError> {
        self.iter().try_for_each(|(key, value)| refuse(key, value, what, known))
    }
}

/// A Rust type as which an option is read.
pub trait OptionType: Sized {
    type Value<'a>;

    fn read(options: &Options, option: Declared<Self>) -> Self::Value<'_>;
}

impl OptionType for bool {
    type Value<'a> = Result<bool, SparkError>;

    fn read(options: &Options, option: Declared<Self>) -> Self::Value<'_> {
        Ok(options.bool(option.key)?.unwrap_or(option.default))
    }
}

impl OptionType for Option<bool> {
    type Value<'a> = Result<Option<bool>, SparkError>;

    fn read(options: &Options, option: Declared<Self>) -> Self::Value<'_> {
        options.bool(option.key)
    }
}

impl OptionType for i64 {
    type Value<'a> = Result<i64, SparkError>;

    fn read(options: &Options, option: Declared<Self>) -> Self::Value<'_> {
        Ok(options.integer(option.key)?.unwrap_or(option.default))
    }
}

impl OptionType for Option<i64> {
    type Value<'a> = Result<Option<i64>, SparkError>;

    fn read(options: &Options, option: Declared<Self>) -> Self::Value<'_> {
        options.integer(option.key)
    }
}

impl OptionType for &'static str {
    type Value<'a> = &'a str;

    fn read(options: &Options, option: Declared<Self>) -> Self::Value<'_> {
        options.get(option.key).unwrap_or(option.default)
    }
}

impl OptionType for Option<&'static str> {
    type Value<'a> = Option<&'a str>;

    fn read(options: &Options, option: Declared<Self>) -> Self::Value<'_> {
        options.get(option.key)
    }
}

/// Fails if `known` does not support this key or value.
fn refuse(key: &str, value: &str, what: &str, known: &OptionTable) -> Result<(), SparkError> {
    let usage = known.iter().find(|(name, _)| name.eq_ignore_ascii_case(key)).map(|(_, usage)| *usage);
    match usage {
        Some(OptionUse::Refused) => Err(SparkError::unsupported(format!("the option `{key}` for {what}"))),
        Some(OptionUse::Only(only)) if !value.trim().eq_ignore_ascii_case(only) => Err(SparkError::unsupported(
            format!("the value `{value}` of the option `{key}` for {what}: it can only be `{only}`"),
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::Options;

    crate::option_table! {
        mod known {
            "header" as HEADER: Flag(true);
            "depth" as DEPTH: Integer(-1);
            "sep" as SEP: Text(",");
            "mergeSchema" as MERGE_SCHEMA: Flag;
            "maxRecordsPerFile": Harmless;
            "encoding": Only("UTF-8");
            "optimizeWrite": Refused;
        }
    }

    #[test]
    fn the_keys_of_object_stores_are_hidden() {
        let options = Options::new([("fs.azure.account.key.shop", "k3y"), ("fs.s3a.secret.key", "k3y"), ("sep", ";")]);
        let text = format!("{options:?}");
        assert!(!text.contains("k3y") && text.contains(';'), "{text}");
    }

    #[test]
    fn an_absent_option_has_the_default_of_its_row() {
        let options = Options::default();
        assert_eq!(options.value(known::HEADER), Ok(true));
        assert_eq!(options.value(known::DEPTH), Ok(-1));
        assert_eq!(options.value(known::SEP), ",");
        assert_eq!(options.value(known::MERGE_SCHEMA), Ok(None));
        assert!(!options.has(known::HEADER));
    }

    #[test]
    fn an_invalid_value_fails_only_when_it_is_read() {
        let options = Options::new([("HEADER", "False"), ("DEPTH", "deep"), ("sep", ";")]);
        assert_eq!(options.check("reading x", known::TABLE), Ok(()));
        assert_eq!(options.value(known::HEADER), Ok(false));
        assert_eq!(options.value(known::SEP), ";");
        assert!(options.value(known::DEPTH).unwrap_err().message().contains("'deep' for option 'depth'"));
    }

    #[test]
    fn unsupported_options_and_values_are_named_in_the_error() {
        let check = |key: &str, value: &str| Options::new([(key, value)]).check("writing x", known::TABLE);
        for (key, value) in [("mergeschema", "true"), ("maxRecordsPerFile", "1"), ("encoding", "utf-8"), ("mine", "1")]
        {
            assert_eq!(check(key, value), Ok(()), "{key}");
        }
        let refused = check("optimizewrite", "true").unwrap_err().to_string();
        assert!(refused.contains("`optimizewrite` for writing x"), "{refused}");
        let refused = check("encoding", "latin1").unwrap_err().to_string();
        assert!(refused.contains("`latin1`") && refused.contains("`UTF-8`"), "{refused}");
    }
}
