//! CLUSTER BY, which reaches a table as one of its properties, as in Spark.

use super::NameParts;

pub const PROPERTY: &str = "clusteringColumns";

/// None without columns.
pub fn property(columns: &[NameParts]) -> Option<(String, String)> {
    (!columns.is_empty()).then(|| (PROPERTY.to_owned(), serde_json::json!(columns).to_string()))
}

/// The columns among a table's properties, as dotted names.
pub fn columns(properties: &[(String, String)]) -> Vec<String> {
    let json = properties.iter().find(|(key, _)| key == PROPERTY);
    let paths: Option<Vec<NameParts>> = json.and_then(|(_, json)| serde_json::from_str(json).ok());
    paths.iter().flatten().map(|path| path.join(".")).collect()
}
