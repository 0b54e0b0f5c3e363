//! The folders of tables: the names of partitions, such as `k=1`, and the options by which a catalog describes them to a connector.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

/// The option by which a path that does not exist has no files.
pub const OPTIONAL_PATH: &str = "andiron.optionalPath";

/// The option with the partitions of a table that are not in their folders: a JSON object of folders such as `k=1/j=2`,
/// each with its location, or null if it has none.
pub const PARTITION_LOCATIONS: &str = "andiron.partitionLocations";

/// The value in the name of a folder that means null.
pub const NULL_PARTITION: &str = "__HIVE_DEFAULT_PARTITION__";

/// A folder of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Folder {
    /// The name of the partition column.
    pub name: String,
    /// None for null.
    pub value: Option<String>,
}

impl Folder {
    /// Parses the last run of `name=value` folders in a path.
    pub fn all_of(path: &Path) -> Vec<Self> {
        let mut found = Vec::new();
        for part in path.components().rev() {
            let part = part.as_os_str().to_string_lossy();
            match part.split_once('=') {
                Some((name, value)) if !name.is_empty() && !value.is_empty() => {
                    let value = (value != NULL_PARTITION).then(|| unescaped(value));
                    found.push(Self { name: unescaped(name), value });
                }
                _ if found.is_empty() => {}
                _ => break,
            }
        }
        found.reverse();
        found
    }
}

/// Decodes escapes such as `%20`.
pub fn unescaped(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// The folders of a path, with their values escaped as Spark does. Other programs escape more characters.
pub fn with_spark_escapes(path: &Path) -> PathBuf {
    let respelled = |part: &OsStr| match part.to_str().and_then(|part| part.split_once('=')) {
        Some((name, value)) => format!("{name}={}", escaped(&unescaped(value))).into(),
        None => part.to_owned(),
    };
    path.iter().map(respelled).collect()
}

/// A name or value as Spark writes it in the name of a folder.
pub fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if c < ' ' || c == '\u{7f}' || "\"#%'*/:=?\\{[]^".contains(c) {
            out.push_str(&format!("%{:02X}", u32::from(c)));
        } else {
            out.push(c);
        }
    }
    out
}
