//! The properties that mean the same in every kind of catalog.

use andiron_values::SparkError;

use crate::Properties;
use crate::errors::validation;
use crate::metadata::TableMetadata;

pub(crate) fn is_true(properties: &Properties, key: &str) -> bool {
    properties.get(key).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// The properties of a new table: a catalog's defaults, then the user's, then its overrides.
pub(crate) fn of_new_table(catalog: &Properties, given: Properties) -> Properties {
    let below = |prefix: &'static str| {
        catalog.iter().filter_map(move |(key, value)| Some((key.strip_prefix(prefix)?.to_owned(), value.clone())))
    };
    below("table-default.").chain(given).chain(below("table-override.")).collect()
}

pub(crate) fn check_purgeable(metadata: &TableMetadata) -> Result<(), SparkError> {
    match metadata.flag("gc.enabled", true) {
        true => Ok(()),
        false => Err(validation("Cannot purge table: GC is disabled (deleting files may corrupt other tables)")),
    }
}
