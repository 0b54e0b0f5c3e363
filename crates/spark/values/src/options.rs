//! Reader and writer options: Spark compares their keys without regard to case and keeps their values as text.

use std::collections::BTreeMap;

use andiron_client::secret::{HIDDEN, is_secret};
use serde::{Deserialize, Serialize};

use crate::SparkError;

/// Options of a source or a sink, by lower-case key.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Options {
    by_key: BTreeMap<String, (String, String)>,
}

/// Passwords are not shown: what holds options may be printed.
impl std::fmt::Debug for Options {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let shown = |(key, value)| (key, if is_secret(key) { HIDDEN } else { value });
        f.debug_map().entries(self.iter().map(shown)).finish()
    }
}

impl Options {
    /// Options from pairs; the last one of a key wins.
    pub fn new<K: Into<String>, V: Into<String>>(pairs: impl IntoIterator<Item = (K, V)>) -> Self {
        let mut options = Self::default();
        for (key, value) in pairs {
            options.set(key, value);
        }
        options
    }

    /// Sets one option.
    pub fn set(&mut self, key: impl Into<String>, value: impl Into<String>) {
        let key = key.into();
        self.by_key.insert(key.to_lowercase(), (key, value.into()));
    }

    /// The value of a key in any case.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.by_key.get(&key.to_lowercase()).map(|(_, value)| value.as_str())
    }

    /// Keys as they were given, with their values, in the order of their lower-case form.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.by_key.values().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// `true`, `True`, `FALSE` and so on; anything else is refused by name.
    pub fn bool(&self, key: &str) -> Result<Option<bool>, SparkError> {
        match self.get(key).map(|text| (text, text.to_ascii_lowercase())) {
            None => Ok(None),
            Some((_, lower)) if lower == "true" => Ok(Some(true)),
            Some((_, lower)) if lower == "false" => Ok(Some(false)),
            Some((text, _)) => Err(SparkError::illegal_argument(format!(
                "For input string: \"{text}\": option `{key}` is true or false"
            ))),
        }
    }

    /// A whole number; anything else is refused by name.
    pub fn integer(&self, key: &str) -> Result<Option<i64>, SparkError> {
        self.get(key)
            .map(|text| {
                text.trim().parse::<i64>().map_err(|_| {
                    SparkError::illegal_argument(format!(
                        "Invalid value '{text}' for option '{key}', must be an integer"
                    ))
                })
            })
            .transpose()
    }
}

/// What a format does with an option that Spark documents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OptionUse {
    /// The format does what it says.
    Honoured,
    /// It may change how fast something is done or how files are laid out, never the result: nothing is done with it.
    Harmless,
    /// Only this value, which is also what happens without the option.
    Only(&'static str),
    /// Spark has it and Andiron does not.
    Refused,
}

/// The options that Spark documents for reading or writing a format, each with what is done with it.
pub type OptionTable = [(&'static str, OptionUse)];

impl Options {
    /// Refuses by name what the table does not have done. An option that Spark does not know either is ignored, as Spark
    /// does. `what` says whose options these are, for example `reading delta`.
    pub fn check(&self, what: &str, known: &OptionTable) -> Result<(), SparkError> {
        self.iter().try_for_each(|(key, value)| refuse("option", key, value, what, known))
    }
}

/// Refuses an option or setting that the table does not have done; `kind` says which of the two it is.
pub fn refuse(kind: &str, key: &str, value: &str, what: &str, known: &OptionTable) -> Result<(), SparkError> {
    match known.iter().find(|(name, _)| name.eq_ignore_ascii_case(key)).map(|(_, usage)| usage) {
        Some(OptionUse::Refused) => Err(SparkError::unsupported(format!("the {kind} `{key}` for {what}"))),
        Some(OptionUse::Only(only)) if !value.trim().eq_ignore_ascii_case(only) => Err(SparkError::unsupported(
            format!("the value `{value}` of the {kind} `{key}` for {what}: it can only be `{only}`"),
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

    use super::{OptionTable, OptionUse, Options};

    #[test]
    fn what_is_not_done_is_refused_by_name() {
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
