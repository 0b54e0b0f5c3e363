//! The properties that mean the same in every kind of catalog.

use andiron_values::SparkError;

use crate::Properties;
use crate::catalogs::property_table::{self, Scope};
use crate::errors::validation;
use crate::maintenance::is_deletable;
use crate::metadata::TableMetadata;
use crate::ownership::MIRROR_CREATED;

/// The properties of a table that name further folders.
pub const FOLDERS: [&str; 4] =
    ["write.data.path", "write.metadata.path", "write.object-storage.path", "write.folder-storage.path"];

/// None for an empty value.
pub(crate) fn given<'a>(properties: &'a Properties, key: &str) -> Option<&'a str> {
    properties.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
}

pub(crate) fn is_true(properties: &Properties, key: &str) -> bool {
    properties.get(key).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// The properties of a new table: a catalog's defaults, then the user's, then its overrides.
pub(crate) fn of_new_table(catalog: &Properties, given: Properties) -> Result<Properties, SparkError> {
    property_table::check(catalog, Scope::NewTables)?;
    let below = |prefix: &'static str| {
        catalog.iter().filter_map(move |(key, value)| Some((key.strip_prefix(prefix)?.to_owned(), value.clone())))
    };
    Ok(below("table-default.").chain(given).chain(below("table-override.")).collect())
}

/// The default location of a new table in the folder of its namespace. A unique one cannot be that of a renamed table.
pub(crate) fn table_location(catalog: &Properties, folder: &str, table: &str) -> String {
    let location = format!("{}/{table}", folder.trim_end_matches('/'));
    match is_true(catalog, "unique-table-location") {
        true => format!("{location}-{}", uuid::Uuid::new_v4().simple()),
        false => location,
    }
}

pub(crate) fn is_gzip(metadata: &TableMetadata) -> Result<bool, SparkError> {
    match metadata.properties.get("write.metadata.compression-codec").map_or("none", String::as_str) {
        codec if codec.eq_ignore_ascii_case("none") => Ok(false),
        codec if codec.eq_ignore_ascii_case("gzip") => Ok(true),
        codec => Err(SparkError::illegal_argument(format!("Invalid codec name: {codec}"))),
    }
}

/// Whether a commit deletes the metadata files that the table no longer lists.
pub(crate) fn deletes_old_versions(metadata: &TableMetadata) -> bool {
    // A mirror sets the property without being asked.
    let is_protected = metadata.properties.contains_key(MIRROR_CREATED) && !is_deletable(metadata);
    metadata.flag("write.metadata.delete-after-commit.enabled", false) && !is_protected
}

pub(crate) fn check_purgeable(metadata: &TableMetadata) -> Result<(), SparkError> {
    match metadata.flag("gc.enabled", true) {
        true => Ok(()),
        false => Err(validation("Cannot purge table: GC is disabled (deleting files may corrupt other tables)")),
    }
}
