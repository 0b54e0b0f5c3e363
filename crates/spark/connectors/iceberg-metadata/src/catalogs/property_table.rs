//! The table of catalog properties, read from `property_table.tsv`. Its columns, where `-` is nothing:
//!
//! 1. The key. One that ends with `*` is a prefix.
//! 2. The [`Support`]: `supported`, `ignored`, or `only` and the supported values, where `~` is none.
//! 3. The names of the [`Scope`]s that reject other values.
//! 4. What the property does, why it is ignored, or the remedy if it is rejected.
//!
//! An empty value counts as not set, so a user can cancel a default of the server.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use andiron_values::SparkError;
use andiron_values::settings::CATALOG_PREFIX;
use parking_lot::Mutex;

use crate::Properties;
use crate::catalogs::limits::LOGGED_KEYS_MAX;

const TABLE: &str = include_str!("property_table.tsv");

/// Iceberg defines all keys that begin like this, so an unknown one is a mistake or meant for another client.
const RESERVED_PREFIXES: [&str; 7] = ["adls.", "client.", "gcs.", "glue.", "http-client.", "rest.", "s3."];

/// A misspelling of a shorter key has one edit, and of any other key up to two.
const LONG_KEY_BYTES_MIN: usize = 8;

static DEFINITIONS: LazyLock<Vec<Definition>> = LazyLock::new(|| rows().filter_map(Definition::parse).collect());

/// The unknown keys that this process has logged.
static LOGGED_KEYS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// What a property makes impossible if its value is not supported. Everything else still works.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    Catalogs,
    GlueCatalogs,
    CatalogRequests,
    RestTables,
    NewTables,
    HadoopCommits,
    Files,
    S3,
    S3Writes,
    Azure,
    Gcs,
    GcsWrites,
}

/// The names in the table and in messages.
const SCOPES: [(&str, Scope); 12] = [
    ("all catalogs", Scope::Catalogs),
    ("Glue catalogs", Scope::GlueCatalogs),
    ("requests to catalogs", Scope::CatalogRequests),
    ("tables of REST catalogs", Scope::RestTables),
    ("new tables", Scope::NewTables),
    ("commits to hadoop catalogs", Scope::HadoopCommits),
    ("files", Scope::Files),
    ("S3", Scope::S3),
    ("writes to S3", Scope::S3Writes),
    ("Azure", Scope::Azure),
    ("Cloud Storage", Scope::Gcs),
    ("writes to Cloud Storage", Scope::GcsWrites),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Support {
    Supported,
    /// Without effect, and neither results nor the safety of data depend on it.
    Ignored,
    /// Any value but these, which are separated by `|`, is rejected.
    Only(&'static str),
}

/// A row of the table.
struct Definition {
    key: &'static str,
    support: Support,
    /// With their names.
    scopes: Vec<(&'static str, Scope)>,
    note: &'static str,
}

fn rows() -> impl Iterator<Item = &'static str> {
    TABLE.lines().filter(|line| !line.starts_with('#'))
}

impl Definition {
    fn parse(row: &'static str) -> Option<Self> {
        let columns: Vec<_> = row.split('\t').collect();
        let [key, support, scopes, note] = columns[..] else { return None };
        let support = match support {
            "supported" => Support::Supported,
            "ignored" => Support::Ignored,
            only => Support::Only(only.strip_prefix("only ")?),
        };

        let names = scopes.split(',').filter(|name| *name != "-");
        let scopes = names.map(|name| SCOPES.into_iter().find(|(known, _)| *known == name));
        Some(Self { key, support, scopes: scopes.collect::<Option<_>>()?, note })
    }

    fn find(key: &str) -> Option<&'static Self> {
        DEFINITIONS.iter().find(|definition| definition.matches(key))
    }

    fn matches(&self, key: &str) -> bool {
        match self.key.strip_suffix('*') {
            Some(prefix) => key.starts_with(prefix),
            None => key == self.key,
        }
    }

    /// The number of edits by which a key misspells this one; none if they are too different.
    fn edits_from(&self, key: &str) -> Option<usize> {
        let key = key.to_ascii_lowercase().replace('_', "-");
        let (known, compared) = match self.key.strip_suffix(".*") {
            // What follows a prefix is the user's choice.
            Some(prefix) => {
                let parts: Vec<&str> = key.split('.').take(prefix.split('.').count()).collect();
                (prefix, parts.join("."))
            }
            None => (self.key, key),
        };
        let edits_max = if known.len() < LONG_KEY_BYTES_MIN { 1 } else { 2 };
        Some(strsim::osa_distance(known, &compared)).filter(|edits| *edits <= edits_max)
    }

    /// The message does not repeat the value, which may be a secret.
    fn check(&self, key: &str, value: &str, scope: Scope) -> Result<(), SparkError> {
        let Support::Only(values) = self.support else { return Ok(()) };
        let Some((scope_name, _)) = self.scopes.iter().find(|(_, own)| *own == scope) else { return Ok(()) };

        let allowed = match values {
            "~" => "unset or empty".to_owned(),
            _ if values.split('|').any(|only| only.eq_ignore_ascii_case(value)) => return Ok(()),
            _ => format!("`{}`", values.replace('|', "` or `")),
        };
        Err(SparkError::unsupported(format!(
            "the Iceberg property `{key}` for {scope_name} (it can only be {allowed}: {})",
            self.note
        )))
    }
}

/// The properties that have a value.
fn entries(properties: &Properties) -> impl Iterator<Item = (&str, &str)> {
    let trimmed = properties.iter().map(|(key, value)| (key.as_str(), value.trim()));
    trimmed.filter(|(_, value)| !value.is_empty())
}

fn unknown_keys(properties: &Properties) -> impl Iterator<Item = &str> {
    entries(properties).map(|(key, _)| key).filter(|key| Definition::find(key).is_none())
}

fn is_reserved(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    RESERVED_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

/// The property that an unknown key probably stands for.
fn closest(key: &str) -> Option<&'static Definition> {
    let candidates = DEFINITIONS.iter().filter_map(|definition| Some((definition.edits_from(key)?, definition)));
    candidates.min_by_key(|(edits, _)| *edits).map(|(_, definition)| definition)
}

/// True only the first time for each key, since a catalog is created for every statement.
fn is_new_to_log(key: &str) -> bool {
    let mut logged = LOGGED_KEYS.lock();
    logged.len() < LOGGED_KEYS_MAX && logged.insert(key.to_owned())
}

/// Fails if a property has a value that is not supported in a scope.
pub(crate) fn check(properties: &Properties, scope: Scope) -> Result<(), SparkError> {
    for (key, value) in entries(properties) {
        if let Some(definition) = Definition::find(key) {
            definition.check(key, value, scope)?;
        }
    }
    Ok(())
}

/// Fails for an unknown key from the user that is probably a mistake. Iceberg passes any key on to custom classes, so other
/// unknown keys are only logged.
pub(crate) fn check_user_keys(catalog: &str, properties: &Properties) -> Result<(), SparkError> {
    for key in unknown_keys(properties) {
        let intended = closest(key);
        let loses_effect = intended.is_some_and(|intended| intended.support != Support::Ignored);
        if loses_effect || is_reserved(key) {
            let remedy = match intended {
                Some(intended) => format!("Did you mean `{}`?", intended.key),
                None => "Correct or remove it.".to_owned(),
            };
            return Err(SparkError::illegal_argument(format!(
                "`{CATALOG_PREFIX}{catalog}.{key}` is not a property of Iceberg catalogs. {remedy}"
            )));
        }
        if is_new_to_log(key) {
            tracing::warn!(catalog, key, "unknown property of an Iceberg catalog has no effect");
        }
    }
    Ok(())
}

/// A server also sends keys for other clients and for itself, and the user cannot remove them. So none is an error, and only
/// those are logged that could concern a store or a login.
pub(crate) fn log_server_keys(properties: &Properties) {
    for key in unknown_keys(properties).filter(|key| is_reserved(key)) {
        if is_new_to_log(key) {
            tracing::info!(key, "unknown property from an Iceberg catalog's server has no effect");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn property(key: &str, value: &str) -> Properties {
        Properties::from([(key.to_owned(), value.to_owned())])
    }

    #[test]
    fn every_row_is_valid_and_is_the_only_one_for_its_key() {
        assert_eq!(DEFINITIONS.len(), rows().count());
        for definition in DEFINITIONS.iter() {
            let key = definition.key;
            assert_eq!(DEFINITIONS.iter().filter(|other| other.matches(key)).count(), 1, "{key}");
            assert_eq!(matches!(definition.support, Support::Only(_)), !definition.scopes.is_empty(), "{key}");
        }
    }

    #[test]
    fn a_value_is_rejected_only_in_its_scope_and_is_not_shown() {
        let encrypted = property("gcs.encryption-key", "hunter2");
        for (name, scope) in SCOPES {
            assert_eq!(check(&encrypted, scope).is_err(), scope == Scope::GcsWrites, "{name}");
        }
        let error = check(&encrypted, Scope::GcsWrites).unwrap_err().to_string();
        assert!(error.contains("`gcs.encryption-key`") && !error.contains("hunter2"), "{error}");

        for (key, value, is_accepted) in [
            ("s3.write.storage-class", " STANDARD", true),
            ("s3.write.storage-class", "GLACIER", false),
            ("s3.write.namespace-tag-enabled", "true", false),
            ("s3.write.tags.team", "~", false),
            ("s3.write.tags.team", "", true),
        ] {
            assert_eq!(check(&property(key, value), Scope::S3Writes).is_ok(), is_accepted, "{key}={value}");
        }
    }

    #[test]
    fn a_misspelt_or_reserved_key_is_an_error_and_a_custom_one_is_not() {
        for (key, remedy) in [
            ("url", "`uri`"),
            ("Warehouse", "`warehouse`"),
            ("credentials", "`credential`"),
            ("unique_table_location", "`unique-table-location`"),
            ("table-defaults.format-version", "`table-default.*`"),
            ("s3.delete.enabled", "`s3.delete-enabled`"),
            ("s3.retry.num-retry", "remove it"),
            ("glue.catalog-id", "remove it"),
        ] {
            let error = check_user_keys("lake", &property(key, "x")).unwrap_err().to_string();
            assert!(error.contains(&format!("lake.{key}`")) && error.contains(remedy), "{error}");
        }
        for key in ["ref", "py-io-impl", "com.example.audit", "cache_enabled", "header.X-Team", "s3.staging-dir"] {
            check_user_keys("lake", &property(key, "x")).unwrap();
        }
    }
}
