//! `name=value` pairs on the command line, and options that set properties (`CommandLineUtils`, `ToolsUtils`).

use crate::clients::session::{with, with_default};

/// `parseKeyValueArgs`: a name without a value has an empty one.
pub(crate) fn key_values(words: &[String]) -> Vec<(String, String)> {
    let pair = |word: &String| {
        let (name, value) = word.split_once('=').unwrap_or((word, ""));
        (name.to_owned(), value.to_owned())
    };
    words.iter().map(pair).collect()
}

/// `maybeMergeOptions`: an explicit option overrides the property; its default applies only if the property is absent.
pub(crate) fn merge(
    properties: Vec<(String, String)>,
    name: &str,
    is_explicit: bool,
    value: &str,
) -> Vec<(String, String)> {
    if is_explicit { with(properties, name, value) } else { with_default(properties, name, value) }
}
