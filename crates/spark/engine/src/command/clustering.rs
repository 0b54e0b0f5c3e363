//! `clusterBy`. As in Spark, a table of files only records the columns.

use andiron_plan::spec::{Options, StructType};
use andiron_plan::sql::name_parts;
use andiron_values::SparkError;

const PROPERTY: &str = "clusteringColumns";

/// The properties of a table that is clustered by these of its columns.
pub(crate) fn properties(columns: &[String], schema: &StructType) -> Result<Options, SparkError> {
    let known: Vec<_> = schema.fields.iter().map(|field| field.name.clone()).collect();
    let mut paths = Vec::new();
    for column in columns {
        let path = name_parts(column)?;
        if !known.iter().any(|name| name.eq_ignore_ascii_case(&path[0])) {
            return Err(SparkError::unresolved_column(column, &known));
        }
        paths.push(path);
    }
    Ok(Vec::from_iter((!paths.is_empty()).then(|| (PROPERTY.to_owned(), serde_json::json!(paths).to_string()))))
}

pub(super) fn columns(properties: &Options) -> Vec<String> {
    let json = properties.iter().find(|(key, _)| key == PROPERTY);
    let paths: Option<Vec<Vec<String>>> = json.and_then(|(_, json)| serde_json::from_str(json).ok());
    paths.iter().flatten().map(|path| path.join(".")).collect()
}

/// Refuses what would be liquid clustering.
pub(super) fn check(columns: &[String], format: &str) -> Result<(), SparkError> {
    if !columns.is_empty() && format.eq_ignore_ascii_case(andiron_delta::NAME) {
        return Err(SparkError::unsupported("clusterBy of a Delta table"));
    }
    Ok(())
}
