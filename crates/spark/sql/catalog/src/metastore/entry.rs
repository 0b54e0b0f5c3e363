//! What a catalog knows of a table.

use std::collections::BTreeMap;

use andiron_connector_api::connector::{Capability, TableFormat};
use andiron_plan::spec::{DataType, StructType};
use andiron_store::Location;
use andiron_store::replacement::Replacement;
use andiron_values::SparkError;
use andiron_values::conf::Conf;
use serde::{Deserialize, Serialize};

use crate::session::CatalogSession;

/// The catalog entry of a table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableEntry {
    /// The format: `delta`, `parquet`, `csv`, `json`, `text`.
    pub provider: String,
    /// The table's directory, or its reference if it [is a plug-in's](TableEntry::is_plugged).
    pub location: String,
    /// Whether DROP TABLE keeps the directory.
    pub external: bool,
    /// The schema in Spark's JSON form; `None` if it is inferred from the files.
    pub schema: Option<String>,
    #[serde(default)]
    pub partition_by: Vec<String>,
    /// Options for reading and writing its files.
    #[serde(default)]
    pub options: Vec<(String, String)>,
    /// COMMENT.
    #[serde(default)]
    pub comment: Option<String>,
    /// TBLPROPERTIES.
    #[serde(default)]
    pub properties: Vec<(String, String)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub buckets: Option<Buckets>,
    /// Unknown for a table with a transaction log and for one that an earlier version created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created_ms: Option<i64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub statistics: Option<Statistics>,
    /// What the directories do not tell about partitions, by names such as `k=1/j=2`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub partitions: BTreeMap<String, PartitionEntry>,
    /// DEFAULT COLLATION, which the strings of new columns get.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub collation: Option<String>,
    /// Whether Spark would have made a partitioned table of Hive, in which INSERT OVERWRITE is always dynamic.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_like_hive: bool,
    /// Set from the commit of an overwrite until its files are in place. A lookup of the table completes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replacement: Option<Replacement>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PartitionEntry {
    /// The directory, if it is not the one of the partition's name. A relative one is below the table's.
    pub location: Option<String>,
    /// Whether DROP PARTITION has left its files, as in an external table.
    pub is_dropped: bool,
    pub statistics: Option<Statistics>,
}

/// The result of ANALYZE TABLE.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Statistics {
    pub size_bytes: u64,
    pub rows: Option<u64>,
    pub columns: BTreeMap<String, ColumnStatistics>,
}

/// The values are text, as DESCRIBE shows them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ColumnStatistics {
    pub min: Option<String>,
    pub max: Option<String>,
    pub null_count: Option<String>,
    pub distinct_count: Option<String>,
    pub average_length: Option<String>,
    pub max_length: Option<String>,
}

/// CLUSTERED BY and SORTED BY, or `bucketBy` and `sortBy`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Buckets {
    pub count: i32,
    pub columns: Vec<String>,
    pub order: Vec<String>,
}

/// Leaves any text but a relative path as it is.
pub(super) fn absolute(path: &str, conf: &Conf) -> String {
    let path = Location::for_node(path, conf);
    if Location::is_local(&path)
        && let Ok(location) = Location::parse_catalog(&path, conf)
        && location.local().is_some_and(std::path::Path::is_relative)
    {
        return location.absolute().plain();
    }
    path
}

impl TableEntry {
    /// An entry without metadata, which is all that a table with a transaction log needs.
    pub fn new(provider: impl Into<String>, location: impl Into<String>, external: bool) -> Self {
        Self {
            provider: provider.into(),
            location: location.into(),
            external,
            schema: None,
            partition_by: Vec::new(),
            options: Vec::new(),
            comment: None,
            properties: Vec::new(),
            buckets: None,
            created_ms: None,
            statistics: None,
            partitions: BTreeMap::new(),
            collation: None,
            is_like_hive: false,
            replacement: None,
        }
    }

    /// The table format, if the table has a transaction log.
    pub fn format(&self, session: &CatalogSession) -> Option<&'static dyn TableFormat> {
        session.connectors().table_format(&self.provider)
    }

    /// Whether the table is of a format with catalogs of its own, and so has Spark's rules for V2 tables.
    pub fn is_plugged(&self, session: &CatalogSession) -> bool {
        self.format(session).is_some_and(|format| format.catalogs().is_some())
    }

    /// The parsed location, with the session's credentials.
    pub fn folder(&self, session: &CatalogSession) -> Result<Location, SparkError> {
        Location::parse_catalog(&self.location, session.conf())
    }

    /// Whether a path names the table's directory, although only one of the two may be relative.
    pub fn is_at(&self, session: &CatalogSession, path: &str) -> bool {
        absolute(&self.location, session.conf()) == absolute(path, session.conf())
    }

    /// Makes a relative location absolute, so that a process in another directory finds the table.
    pub fn with_absolute_location(self, conf: &Conf) -> Self {
        Self { location: absolute(&self.location, conf), ..self }
    }

    /// Whether the table is a directory of plain files.
    pub fn is_of_files(&self, session: &CatalogSession) -> bool {
        session.connectors().get(&self.provider, Capability::ListsFiles).is_ok()
    }

    /// The schema, if the entry has one.
    pub fn columns(&self) -> Result<Option<StructType>, SparkError> {
        let stored = self.schema.as_deref().map(andiron_plan::types::schema_from_json).transpose()?;
        Ok(stored.as_ref().map(andiron_values::lengths::declared))
    }

    /// The table's columns as they are written. An entry without a creation time has partitions whose names are not
    /// padded, and a second directory for the same value would survive when it is overwritten or dropped.
    pub fn as_written(&self, mut columns: StructType) -> StructType {
        for field in columns.fields.iter_mut().filter(|_| self.created_ms.is_none()) {
            if let DataType::Char(length) = field.data_type
                && self.partition_by.iter().any(|name| name.eq_ignore_ascii_case(&field.name))
            {
                field.data_type = DataType::VarChar(length);
            }
        }
        columns
    }
}
