//! The checks of a table's properties, and the properties that name columns.

use andiron_values::SparkError;

use super::find_field;
use crate::Properties;
use crate::draft::Draft;
use crate::errors::validation;
use crate::schema::Schema;

pub const FORMAT_VERSION: &str = "format-version";

/// Catalogs show parts of the metadata under these keys, so they are never stored.
const RESERVED: [&str; 9] = [
    FORMAT_VERSION,
    "uuid",
    "snapshot-count",
    "current-snapshot-id",
    "current-snapshot-summary",
    "current-snapshot-timestamp-ms",
    "current-schema",
    "default-partition-spec",
    "default-sort-order",
];
const RETRIES: [&str; 4] = [
    "commit.retry.num-retries",
    "commit.retry.min-wait-ms",
    "commit.retry.max-wait-ms",
    "commit.retry.total-timeout-ms",
];
const METRICS_PREFIX: &str = "write.metadata.metrics.column.";
/// The full name of a field follows each.
const COLUMN_PREFIXES: [&str; 3] =
    [METRICS_PREFIX, "write.parquet.bloom-filter-enabled.column.", "write.parquet.stats-enabled.column."];

/// SET TBLPROPERTIES. The keys for the format version, the location and the current snapshot change these.
pub fn set_properties(draft: &mut Draft, mut given: Properties) -> Result<(), SparkError> {
    if let Some(text) = given.get("current-snapshot-id") {
        let id = text.parse().map_err(|_| not_a_number(text))?;
        draft.check_snapshot(id)?;
        draft.set_current_snapshot(id);
    }
    if let Some(location) = given.remove("location") {
        draft.set_location(location);
    }
    if let Some(version) = format_version(&given)? {
        draft.upgrade(version)?;
    }

    let mut changed = unreserved(&given)?;
    changed.retain(|key, value| draft.metadata().properties.get(key) != Some(value));
    check_columns(&changed, draft.metadata().schema())?;
    draft.set_properties(changed);
    Ok(())
}

fn not_a_number(text: &str) -> SparkError {
    SparkError::illegal_argument(format!("For input string: \"{text}\""))
}

pub(super) fn format_version(given: &Properties) -> Result<Option<u8>, SparkError> {
    let Some(text) = given.get(FORMAT_VERSION) else { return Ok(None) };
    match text.parse::<i32>().map_err(|_| not_a_number(text))? {
        version @ 1..=4 => Ok(Some(version as u8)),
        version => Err(SparkError::illegal_argument(format!("Unsupported format version: v{version}"))),
    }
}

/// The properties to store. Refuses those with which the table could not be written.
pub(super) fn unreserved(given: &Properties) -> Result<Properties, SparkError> {
    for (key, value) in given {
        if key == "write.format.default" && !value.eq_ignore_ascii_case("parquet") {
            return Err(SparkError::unsupported(format!("Iceberg's data files in the format {value}")));
        }
        if key.starts_with("encryption.") {
            return Err(SparkError::unsupported(format!("Iceberg's encryption, which {key} asks for")));
        }
        if RETRIES.contains(&key.as_str()) && !value.parse::<i32>().is_ok_and(|number| number >= 0) {
            return Err(validation(format!("Table property {key} must have non negative integer value")));
        }
    }
    Ok(given.clone().into_iter().filter(|(key, _)| !RESERVED.contains(&key.as_str())).collect())
}

/// Fails if a mode of metrics is set for a column that does not exist.
pub(super) fn check_columns(properties: &Properties, schema: &Schema) -> Result<(), SparkError> {
    let mut columns = properties.keys().filter_map(|key| key.strip_prefix(METRICS_PREFIX));
    columns.find(|name| find_field(&schema.fields, name).is_none()).map_or(Ok(()), |name| {
        Err(validation(format!(
            "Invalid metrics config, could not find column {name} from table prop {METRICS_PREFIX}{name}"
        )))
    })
}

/// Renames or removes the properties of the fields that the current schema has renamed or dropped.
pub(super) fn follow_columns(draft: &mut Draft, old: &Schema) {
    let (mut removed, mut renamed) = (Vec::new(), Properties::new());
    for (key, value) in &draft.metadata().properties {
        let column = COLUMN_PREFIXES.iter().find_map(|prefix| Some((prefix, key.strip_prefix(prefix)?)));
        let Some((prefix, field)) = column.and_then(|(prefix, name)| Some((prefix, find_field(&old.fields, name)?)))
        else {
            continue;
        };
        let name = draft.metadata().schema().name_of(field.id);
        if name != old.name_of(field.id) {
            removed.push(key.clone());
            renamed.extend(name.map(|name| (format!("{prefix}{name}"), value.clone())));
        }
    }
    draft.remove_properties(&removed);
    draft.set_properties(renamed);
}
