//! The features that a table asks of its writers: which ones are done here, and which ones a new schema or property needs.

use andiron_plan::spec::{DataType as SparkType, StructType};
use andiron_values::SparkError;
use serde_json::{Map, Value, json};

use super::rules::generated;

/// What is done about a table feature when the table is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Support {
    /// All that the protocol asks.
    Done,
    /// Done as long as no column is one of these.
    Unless(&'static str),
    /// Such a table is not written.
    No,
}

/// Delta's table features by name; a name that is not here is not supported.
const FEATURES: &[(&str, Support)] = &[
    ("appendOnly", Support::Done),
    ("invariants", Support::Done),
    ("checkConstraints", Support::Done),
    ("generatedColumns", Support::Done),
    ("allowColumnDefaults", Support::Done),
    ("changeDataFeed", Support::Done),
    ("columnMapping", Support::Done),
    ("identityColumns", Support::Unless("delta.identity.start")),
    ("deletionVectors", Support::Done),
    ("timestampNtz", Support::Done),
    ("v2Checkpoint", Support::Done),
    ("domainMetadata", Support::Done),
    ("inCommitTimestamp", Support::Done),
    ("checkpointProtection", Support::Done),
    // The library that scans tables refuses it, so what was written could not be read.
    ("vacuumProtocolCheck", Support::No),
    ("clustering", Support::No),
    ("rowTracking", Support::No),
    ("typeWidening", Support::No),
    ("typeWidening-preview", Support::No),
    ("variantType", Support::No),
    ("variantType-preview", Support::No),
    ("variantShredding", Support::No),
    ("icebergCompatV1", Support::No),
    ("icebergCompatV2", Support::No),
    ("icebergCompatV3", Support::No),
    ("catalogManaged", Support::No),
    ("catalogOwned-preview", Support::No),
    ("materializePartitionColumns", Support::No),
    ("coordinatedCommits-preview", Support::No),
];

/// The oldest versions of readers and writers that have a feature without naming it; none if it must be named.
type Versions = Option<(u64, u64)>;

/// Properties that ask for a feature when a table is made with them, and the oldest writer that has it without naming it.
const PROPERTIES: &[(&str, &str, Versions)] = &[
    ("delta.enableChangeDataFeed", "changeDataFeed", Some((1, 4))),
    ("delta.enableDeletionVectors", "deletionVectors", None),
    ("delta.enableRowTracking", "rowTracking", None),
    ("delta.enableTypeWidening", "typeWidening", None),
    ("delta.enableInCommitTimestamps", "inCommitTimestamp", None),
    ("delta.enableIcebergCompatV1", "icebergCompatV1", None),
    ("delta.enableIcebergCompatV2", "icebergCompatV2", None),
    ("delta.enableIcebergCompatV3", "icebergCompatV3", None),
];

/// Features that readers must know too.
const OF_READERS: &[&str] = &["columnMapping", "deletionVectors", "timestampNtz", "v2Checkpoint"];

fn any_field(schema: &StructType, is: &dyn Fn(&andiron_plan::spec::StructField) -> bool) -> bool {
    fn within(data_type: &SparkType, is: &dyn Fn(&andiron_plan::spec::StructField) -> bool) -> bool {
        match data_type {
            SparkType::Struct(fields) => any_field(fields, is),
            SparkType::Array { element, .. } => within(element, is),
            SparkType::Map { key, value, .. } => within(key, is) || within(value, is),
            _ => false,
        }
    }
    schema.fields.iter().any(|field| is(field) || within(&field.data_type, is))
}

fn unsupported(path: &str, names: &[&str]) -> SparkError {
    let names = names.join(", ");
    SparkError::new(
        andiron_values::Exception::Unsupported,
        "DELTA_UNSUPPORTED_FEATURES_FOR_WRITE",
        "56038",
        format!(
            "Unsupported Delta write feature: table \"{path}\" requires writer table feature(s) that are unsupported by \
             Andiron \"{}\": {names}.",
            env!("CARGO_PKG_VERSION")
        ),
    )
    .with("tableNameOrPath", path)
    .with("unsupported", names)
}

/// Refuses a table that asks of its writers what is not done here, by the names of the features.
pub(super) fn check_writable(path: &str, protocol: &Value, schema: &StructType) -> Result<(), SparkError> {
    let version = protocol["minWriterVersion"].as_u64().unwrap_or(0);
    let listed: Vec<&str> = match protocol["writerFeatures"].as_array() {
        Some(names) => names.iter().filter_map(Value::as_str).collect(),
        None if version == 6 => vec!["identityColumns"],
        None => Vec::new(),
    };
    if version > 7 {
        return Err(unsupported(path, &[&format!("writer version {version}")]));
    }
    let is_missing = |name: &&str| match FEATURES.iter().find(|(known, _)| known == name) {
        Some((_, Support::Done)) => false,
        Some((_, Support::Unless(key))) => any_field(schema, &|field| field.metadata.contains_key(*key)),
        Some((_, Support::No)) | None => true,
    };
    let missing: Vec<&str> = listed.into_iter().filter(is_missing).collect();
    if missing.is_empty() { Ok(()) } else { Err(unsupported(path, &missing)) }
}

/// Refuses a table that asks of its readers what is not done here, by the names of the features.
pub(super) fn check_readable(path: &str, protocol: &Value) -> Result<(), SparkError> {
    let listed = protocol["readerFeatures"].as_array().map(Vec::as_slice).unwrap_or_default();
    let missing: Vec<&str> =
        listed.iter().filter_map(Value::as_str).filter(|name| !OF_READERS.contains(name)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let names = missing.join(", ");
    Err(SparkError::new(
        andiron_values::Exception::Unsupported,
        "DELTA_UNSUPPORTED_FEATURES_FOR_READ",
        "56038",
        format!(
            "Unsupported Delta read feature: table \"{path}\" requires reader table feature(s) that are unsupported by \
             Andiron \"{}\": {names}.",
            env!("CARGO_PKG_VERSION")
        ),
    )
    .with("tableNameOrPath", path)
    .with("unsupported", names))
}

/// The protocol's spelling of a feature's name.
pub(super) fn name(in_any_case: &str) -> Option<&'static str> {
    FEATURES.iter().map(|(name, _)| *name).find(|name| name.eq_ignore_ascii_case(in_any_case))
}

/// Whether a new protocol lacks a feature that the old one names.
pub(super) fn drops_any(old: &Value, new: &Value) -> bool {
    let names = |protocol: &Value| protocol["writerFeatures"].as_array().cloned().unwrap_or_default();
    names(old).iter().any(|name| !names(new).contains(name))
}

/// Whether a feature is on that has a property of its own.
pub(super) fn is_on(configuration: &Map<String, Value>, property: &str) -> bool {
    configuration.get(property).and_then(Value::as_str).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// The protocol that a table of this schema and configuration needs, starting from the one that it has.
pub(super) fn needed(own: &Value, schema: &StructType, configuration: &Map<String, Value>) -> Value {
    let mut wanted: Vec<(&str, Versions)> = Vec::new();
    if any_field(schema, &|field| has_ntz(&field.data_type)) {
        wanted.push(("timestampNtz", None));
    }
    if any_field(schema, &|field| generated(field).is_some()) {
        wanted.push(("generatedColumns", Some((1, 4))));
    }
    if any_field(schema, &|field| field.metadata.contains_key("CURRENT_DEFAULT")) {
        wanted.push(("allowColumnDefaults", None));
    }
    if configuration.keys().any(|key| key.starts_with("delta.constraints.")) {
        wanted.push(("checkConstraints", Some((1, 3))));
    }
    if configuration.get("delta.columnMapping.mode").and_then(Value::as_str).is_some_and(|mode| mode != "none") {
        wanted.push(("columnMapping", Some((2, 5))));
    }
    if configuration.get("delta.checkpointPolicy").and_then(Value::as_str) == Some("v2") {
        wanted.push(("v2Checkpoint", None));
    }
    let of_properties = PROPERTIES.iter().filter(|(property, ..)| is_on(configuration, property));
    wanted.extend(of_properties.map(|(_, name, legacy)| (*name, *legacy)));
    for key in configuration.keys() {
        if let Some(name) = key.strip_prefix("delta.feature.") {
            wanted.push((name, None));
        }
    }
    with_features(own, &wanted, configuration)
}

fn has_ntz(data_type: &SparkType) -> bool {
    match data_type {
        SparkType::TimestampNtz => true,
        SparkType::Array { element, .. } => has_ntz(element),
        SparkType::Map { key, value, .. } => has_ntz(key) || has_ntz(value),
        // The fields of a struct are looked at one by one.
        _ => false,
    }
}

fn with_features(own: &Value, wanted: &[(&str, Versions)], configuration: &Map<String, Value>) -> Value {
    let asked = |key: &str| configuration.get(key).and_then(Value::as_str).and_then(|v| v.parse::<u64>().ok());
    let mut reader = own["minReaderVersion"].as_u64().unwrap_or(1).max(asked("delta.minReaderVersion").unwrap_or(1));
    let mut writer = own["minWriterVersion"].as_u64().unwrap_or(2).max(asked("delta.minWriterVersion").unwrap_or(2));
    let list = |key: &str| -> Vec<String> {
        let names = own[key].as_array().map(Vec::as_slice).unwrap_or_default();
        names.iter().filter_map(Value::as_str).map(str::to_owned).collect()
    };
    let (mut readers, mut writers) = (list("readerFeatures"), list("writerFeatures"));
    let by_name = writer >= 7 || wanted.iter().any(|(_, legacy)| legacy.is_none());
    if !by_name {
        for (r, w) in wanted.iter().filter_map(|(_, legacy)| *legacy) {
            (reader, writer) = (reader.max(r), writer.max(w));
        }
        return json!({"minReaderVersion": reader, "minWriterVersion": writer});
    }
    let mut add = |name: &str| {
        if !writers.iter().any(|known| known == name) {
            writers.push(name.to_owned());
        }
        if OF_READERS.contains(&name) && !readers.iter().any(|known| known == name) {
            readers.push(name.to_owned());
        }
    };
    if own["writerFeatures"].is_null() {
        // Naming features now, the table names all those that its version had without names.
        for (feature, since) in [
            ("appendOnly", 2),
            ("invariants", 2),
            ("checkConstraints", 3),
            ("changeDataFeed", 4),
            ("generatedColumns", 4),
            ("columnMapping", 5),
            ("identityColumns", 6),
        ] {
            if own["minWriterVersion"].as_u64().unwrap_or(2).min(6) >= since {
                add(feature);
            }
        }
    }
    wanted.iter().for_each(|(name, _)| add(name));
    writer = 7;
    let mut protocol = json!({"minReaderVersion": reader, "minWriterVersion": writer, "writerFeatures": writers});
    if !readers.is_empty() || reader >= 3 {
        protocol["minReaderVersion"] = 3.into();
        protocol["readerFeatures"] = readers.into();
    }
    protocol
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use andiron_plan::types::schema_from_ddl;
    use serde_json::{Map, json};

    use super::{check_writable, needed};

    #[test]
    fn a_schema_brings_the_features_it_needs() {
        let plain = schema_from_ddl("a INT").unwrap();
        let own = json!({"minReaderVersion": 1, "minWriterVersion": 2});
        assert_eq!(needed(&own, &plain, &Map::new()), own);
        let ntz = schema_from_ddl("a INT, s STRUCT<t: ARRAY<TIMESTAMP_NTZ>>").unwrap();
        let protocol = needed(&own, &ntz, &Map::new());
        assert_eq!(
            protocol,
            json!({
                "minReaderVersion": 3,
                "minWriterVersion": 7,
                "writerFeatures": ["appendOnly", "invariants", "timestampNtz"],
                "readerFeatures": ["timestampNtz"]
            })
        );
        assert_eq!(needed(&protocol, &ntz, &Map::new()), protocol);
        let mut mapped = Map::new();
        mapped.insert("delta.columnMapping.mode".to_owned(), json!("name"));
        assert_eq!(needed(&own, &plain, &mapped), json!({"minReaderVersion": 2, "minWriterVersion": 5}));
    }

    #[test]
    fn what_is_not_done_is_refused_by_the_name_of_the_feature() {
        let schema = schema_from_ddl("a INT").unwrap();
        let of = |features: &[&str]| json!({"minReaderVersion": 3, "minWriterVersion": 7, "writerFeatures": features});
        check_writable("t", &of(&["appendOnly", "columnMapping", "identityColumns"]), &schema).unwrap();
        for feature in ["rowTracking", "icebergCompatV2", "typeWidening", "vacuumProtocolCheck", "somethingNew"] {
            let refused = check_writable("t", &of(&["appendOnly", feature]), &schema).unwrap_err().to_string();
            assert!(refused.contains(feature) && !refused.contains("appendOnly"), "{refused}");
        }
        let mut identity = schema.clone();
        identity.fields[0].metadata.insert("delta.identity.start".to_owned(), json!(1));
        let old = json!({"minReaderVersion": 1, "minWriterVersion": 6});
        assert!(check_writable("t", &old, &identity).unwrap_err().to_string().contains("identityColumns"));
        check_writable("t", &old, &schema).unwrap();
    }
}
