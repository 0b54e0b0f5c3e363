//! The catalogs of Iceberg tables: folders in the layout `hadoop`, and the client and server of the REST protocol.
#![allow(dead_code, unused)]

use std::sync::Arc;

use andiron_iceberg_metadata::catalog::{Catalog, Identifier};
use andiron_values::SparkError;
use andiron_values::conf::Conf;

/// OWNER: catalogs. The sorted names of a session's Iceberg catalogs. `spark_catalog` is among them if it is a
/// `SparkSessionCatalog`.
pub fn names(conf: &Conf) -> Vec<String> {
    Vec::new()
}

/// OWNER: catalogs. None if the name is not that of an Iceberg catalog, and an error if its kind is not supported. Does
/// no I/O.
pub fn named(conf: &Conf, name: &str) -> Result<Option<Arc<dyn Catalog>>, SparkError> {
    Ok(None)
}

/// OWNER: catalogs. A catalog with an empty name, and in it the table in a folder or of a `.metadata.json` file.
pub fn at_path(conf: &Conf, path: &str) -> Result<(Arc<dyn Catalog>, Identifier), SparkError> {
    Err(SparkError::unsupported("at_path"))
}
