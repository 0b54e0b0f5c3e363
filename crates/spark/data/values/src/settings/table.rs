//! The table of settings, read from the files beside this module. Their columns, where `-` is nothing:
//!
//! 1. The key.
//! 2. The [`Type`].
//! 3. The default. `~` is none, and `false;4.0=true` changes with Spark 4.0.
//! 4. The [`Scope`]: `static`, `kept` or `-`.
//! 5. Another key, whose value applies unless this one is set.
//! 6. The [`Support`]: `honoured`, `unlisted`, `internal`, `harmless`, or `only` or `among` and the supported values,
//!    where `~` is none.
//! 7. The operations that refuse other values. Without any, setting such a value fails.

use std::collections::HashMap;
use std::sync::LazyLock;

use super::SparkVersion;
use super::types::Type;
use crate::SparkError;

const FILES: [&str; 4] =
    [include_str!("spark.tsv"), include_str!("delta.tsv"), include_str!("iceberg.tsv"), include_str!("own.tsv")];

pub(super) static DEFINITIONS: LazyLock<Vec<Definition>> =
    LazyLock::new(|| rows().filter_map(Definition::parse).collect());

static BY_KEY: LazyLock<HashMap<&str, &Definition>> = LazyLock::new(|| {
    let by_other_key = DEFINITIONS.iter().filter_map(|definition| Some((definition.other_key?, definition)));
    // A key's own row comes last, and so wins.
    by_other_key.chain(DEFINITIONS.iter().map(|definition| (definition.key, definition))).collect()
});

static BY_OPERATION: LazyLock<HashMap<&str, Vec<&Definition>>> = LazyLock::new(|| {
    let mut by_operation = HashMap::<_, Vec<_>>::new();
    for definition in DEFINITIONS.iter() {
        for operation in definition.operations.iter().flat_map(|operations| operations.split(',')) {
            by_operation.entry(operation).or_default().push(definition);
        }
    }
    by_operation
});

pub(super) fn rows() -> impl Iterator<Item = &'static str> {
    FILES.iter().flat_map(|file| file.lines()).filter(|line| !line.starts_with('#'))
}

/// When a setting's value is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// When the server starts.
    Static,
    /// When a view or a read is made, which keeps it.
    Kept,
    /// Whenever it is used.
    Session,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Support {
    Honoured,
    /// The engine reads it, but treats its key as an unknown one otherwise: a session takes any value and shows no
    /// default, and the server's configuration cannot set it.
    Unlisted,
    /// Like [`Self::Unlisted`], but only the engine can set it.
    Internal,
    /// Without effect, and no right result depends on it.
    Harmless,
    /// Any value but these, which are separated by `|`, would change results and is refused.
    Only(&'static str),
    /// The value is a list with commas, which may have only these elements.
    Among(&'static str),
}

/// A row of the table.
#[derive(Debug)]
pub struct Definition {
    pub key: &'static str,
    pub(crate) value_type: Type,
    defaults: &'static str,
    pub scope: Scope,
    pub(crate) other_key: Option<&'static str>,
    pub support: Support,
    operations: Option<&'static str>,
}

impl Definition {
    /// Finds a setting by either of its keys, unless it is unlisted or internal. Keys are case-sensitive.
    pub fn find(key: &str) -> Option<&'static Self> {
        Self::find_any(key).filter(|definition| !matches!(definition.support, Support::Unlisted | Support::Internal))
    }

    pub(crate) fn find_any(key: &str) -> Option<&'static Self> {
        BY_KEY.get(key).copied()
    }

    /// The settings that an operation refuses.
    pub(crate) fn of_operation(operation: &str) -> &'static [&'static Self] {
        BY_OPERATION.get(operation).map_or(&[], Vec::as_slice)
    }

    fn parse(row: &'static str) -> Option<Self> {
        let columns: Vec<_> = row.split('\t').collect();
        let [key, value_type, defaults, scope, other_key, support, operations] = columns[..] else { return None };
        let given = |column| (column != "-").then_some(column);
        let scope = match scope {
            "static" => Scope::Static,
            "kept" => Scope::Kept,
            "-" => Scope::Session,
            _ => return None,
        };
        let support = match support {
            "honoured" => Support::Honoured,
            "unlisted" => Support::Unlisted,
            "internal" => Support::Internal,
            "harmless" => Support::Harmless,
            _ if let Some(elements) = support.strip_prefix("among ") => Support::Among(elements),
            only => Support::Only(only.strip_prefix("only ")?),
        };

        let other_key = given(other_key);
        let operations = given(operations);
        Some(Self { key, value_type: Type::parse(value_type)?, defaults, scope, other_key, support, operations })
    }

    pub fn default(&self, version: SparkVersion) -> Option<&'static str> {
        let mut defaults = self.defaults.split(';');
        let oldest = defaults.next();
        let changed = defaults.rev().find_map(|change| {
            let (since, default) = change.split_once('=')?;
            let (major, minor) = since.split_once('.')?;
            (version >= SparkVersion { major: major.parse().ok()?, minor: minor.parse().ok()? }).then_some(default)
        });
        changed.or(oldest).filter(|default| *default != "~")
    }

    /// Fails if a value is not of the setting's type.
    pub fn check_type(&self, key: &str, value: &str) -> Result<(), SparkError> {
        self.value_type.check(key, value)
    }

    /// Fails if a session cannot take this value.
    pub fn check_value(&self, key: &str, value: &str) -> Result<(), SparkError> {
        self.check_type(key, value)?;
        if self.operations.is_none() { self.check_support(value, "a session") } else { Ok(()) }
    }

    /// Fails if a value that has an effect still refers to the environment. A script of `andiron run` replaces such references.
    pub fn check_references(&self, value: &str) -> Result<(), SparkError> {
        if self.support == Support::Harmless {
            return Ok(());
        }
        Ok(super::check_references(value)?)
    }

    /// Fails if a session cannot change the setting.
    pub fn check_modifiable(&self) -> Result<(), SparkError> {
        // The values that any other static setting accepts change nothing.
        if self.scope != Scope::Static || self.support != Support::Honoured {
            return Ok(());
        }
        let key = format!("\"{}\"", self.key);
        let message = format!("Cannot modify the value of the static Spark config: {key}.");
        Err(SparkError::analysis("CANNOT_MODIFY_STATIC_CONFIG", "46110", message).with("key", key))
    }

    pub(crate) fn check_support(&self, value: &str, operation: &str) -> Result<(), SparkError> {
        let remedy = match self.support {
            Support::Only("~") => "it can only be unset".to_owned(),
            Support::Only(values) if !values.split('|').any(|only| only.eq_ignore_ascii_case(value.trim())) => {
                format!("it can only be `{}`", values.replace('|', "` or `"))
            }
            Support::Among("~") if !value.trim().is_empty() => "it can only be empty".to_owned(),
            Support::Among(elements) if !is_list_of(elements, value) => {
                format!("it can only list `{}`", elements.replace('|', "`, `"))
            }
            _ => return Ok(()),
        };
        let key = self.key;
        Err(SparkError::unsupported(format!("the value `{value}` of the setting `{key}` for {operation}: {remedy}")))
    }
}

/// Whether a list with commas has only the `supported` elements, which are separated by `|`.
fn is_list_of(supported: &str, list: &str) -> bool {
    let mut elements = list.split(',').map(str::trim).filter(|element| !element.is_empty());
    elements.all(|element| supported.split('|').any(|known| known == element))
}
