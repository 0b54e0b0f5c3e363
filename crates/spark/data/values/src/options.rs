//! Reader and writer options. As in Spark, keys are case-insensitive and values are strings.

use std::collections::BTreeMap;

use andiron_secret::{HIDDEN, is_secret};
use serde::{Deserialize, Serialize};

use crate::{SparkError, units};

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
        self.number(key, "an integer", |text| text.trim().parse().ok())
    }

    /// Parses a time that is not negative, such as `15m`, to milliseconds.
    pub fn time_ms(&self, key: &str) -> Result<Option<i64>, SparkError> {
        self.number(key, "a time such as 10m", |text| units::time_ms(text, 1).filter(|ms| *ms >= 0))
    }

    fn number(&self, key: &str, expected: &str, parse: fn(&str) -> Option<i64>) -> Result<Option<i64>, SparkError> {
        let invalid = |text| {
            SparkError::illegal_argument(format!("Invalid value '{text}' for option '{key}', must be {expected}"))
        };
        self.get(key).map(|text| parse(text).ok_or_else(|| invalid(text))).transpose()
    }

    /// Reads the options with the types and defaults of a table.
    pub fn typed<'a>(&'a self, table: &'a OptionTable) -> TypedOptions<'a> {
        TypedOptions { options: self, table }
    }
}

/// Options whose defaults are in a table. Reading one that the table has with another type is an internal error.
#[derive(Debug, Clone, Copy)]
pub struct TypedOptions<'a> {
    options: &'a Options,
    table: &'a OptionTable,
}

impl<'a> TypedOptions<'a> {
    pub fn flag(self, key: &str) -> Result<bool, SparkError> {
        match usage(self.table, key) {
            Some(OptionUse::Flag(default)) => Ok(self.options.bool(key)?.unwrap_or(default)),
            _ => Err(undeclared(key)),
        }
    }

    /// An integer, or a time in milliseconds.
    pub fn number(self, key: &str) -> Result<i64, SparkError> {
        match usage(self.table, key) {
            Some(OptionUse::Integer(default)) => Ok(self.options.integer(key)?.unwrap_or(default)),
            Some(OptionUse::TimeMs(default)) => Ok(self.options.time_ms(key)?.unwrap_or(default)),
            _ => Err(undeclared(key)),
        }
    }

    pub fn text(self, key: &str) -> Result<&'a str, SparkError> {
        match usage(self.table, key) {
            Some(OptionUse::Text(default)) => Ok(self.options.get(key).unwrap_or(default)),
            _ => Err(undeclared(key)),
        }
    }
}

fn usage(table: &OptionTable, key: &str) -> Option<OptionUse> {
    table.iter().find(|(name, _)| name.eq_ignore_ascii_case(key)).map(|(_, usage)| *usage)
}

fn undeclared(key: &str) -> SparkError {
    SparkError::internal(format!("the option `{key}` is not in its table with this type"))
}

/// How far an option is supported, and the type and default of one that has a default of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OptionUse {
    /// Implemented, without a default or with one that a setting or another option gives.
    Honoured,
    /// Implemented: `true` or `false`.
    Flag(bool),
    /// Implemented: an integer.
    Integer(i64),
    /// Implemented: a time such as `7d`, in milliseconds.
    TimeMs(i64),
    /// Implemented: any text.
    Text(&'static str),
    /// Ignored, because it affects only performance or file layout, never the result.
    Harmless,
    /// Only this value is supported, which is also the default.
    Only(&'static str),
    /// Not supported.
    Refused,
}

/// The options that Spark documents for reading or writing a format, and how far each is supported.
pub type OptionTable = [(&'static str, OptionUse)];

impl Options {
    /// Fails for an option or value that `known` does not support. Options that Spark does not know are ignored, as in
    /// Spark. `what` names the operation in the error, for example `reading delta`.
    pub fn check(&self, what: &str, known: &OptionTable) -> Result<(), SparkError> {
        self.iter().try_for_each(|(key, value)| refuse(key, value, what, known))
    }
}

/// Fails if `known` does not support this key or value.
fn refuse(key: &str, value: &str, what: &str, known: &OptionTable) -> Result<(), SparkError> {
    match usage(known, key) {
        Some(OptionUse::Refused) => Err(SparkError::unsupported(format!("the option `{key}` for {what}"))),
        Some(OptionUse::Only(only)) if !value.trim().eq_ignore_ascii_case(only) => Err(SparkError::unsupported(
            format!("the value `{value}` of the option `{key}` for {what}: it can only be `{only}`"),
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::{OptionTable, OptionUse, Options};

    #[test]
    fn the_keys_of_object_stores_are_hidden() {
        let options = Options::new([("fs.azure.account.key.shop", "k3y"), ("fs.s3a.secret.key", "k3y"), ("sep", ";")]);
        let text = format!("{options:?}");
        assert!(!text.contains("k3y") && text.contains(';'), "{text}");
    }

    #[test]
    fn typed_options_have_the_defaults_of_their_table() {
        let table: &OptionTable =
            &[("header", OptionUse::Flag(true)), ("age", OptionUse::TimeMs(5)), ("sep", OptionUse::Text(","))];
        let read = |options: Options| {
            let typed = options.typed(table);
            Ok::<_, crate::SparkError>((typed.flag("header")?, typed.number("age")?, typed.text("sep")?.to_owned()))
        };
        assert_eq!(read(Options::default()), Ok((true, 5, ",".to_owned())));
        let given = Options::new([("HEADER", "False"), ("age", "2s"), ("sep", ";")]);
        assert_eq!(read(given), Ok((false, 2000, ";".to_owned())));
        assert!(read(Options::new([("age", "-1")])).unwrap_err().message().contains("'-1' for option 'age'"));
        assert!(Options::default().typed(table).flag("sep").is_err());
    }

    #[test]
    fn unsupported_options_and_values_are_named_in_the_error() {
        let known: &OptionTable = &[
            ("mergeSchema", OptionUse::Honoured),
            ("maxRecordsPerFile", OptionUse::Harmless),
            ("encoding", OptionUse::Only("UTF-8")),
            ("optimizeWrite", OptionUse::Refused),
        ];
        let check = |key: &str, value: &str| Options::new([(key, value)]).check("writing x", known);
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
