//! The description of a file, which is stored in it as JSON. The names of the fields are part of the format.

use std::collections::BTreeMap;

use andiron_values::SparkError;
use serde::{Deserialize, Serialize};

use crate::shard::{Shard, ShardFile};
use crate::spec::{Details, OperatorSpec, TableSpec};
use crate::table::BUCKETS;
use crate::{errors, types};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub version: i64,
    /// The file of the version before; the first of a chain may have none.
    pub parent: Option<Parent>,
    /// The version of the oldest file that is needed to load this one.
    pub oldest: i64,
    /// The buckets whose rows are all in this file, in every table.
    pub copied: BucketRange,
    pub operators: Vec<Operator>,
    /// In the order in which they are applied.
    pub sections: Vec<Section>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Parent {
    pub attempt: u64,
    pub checksum: u64,
}

/// Consecutive buckets; the first bucket follows the last.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct BucketRange {
    pub first: usize,
    pub count: usize,
}

impl BucketRange {
    pub(crate) fn iter(self) -> impl Iterator<Item = usize> {
        (self.first..self.first + self.count).map(|bucket| bucket % BUCKETS)
    }

    pub(crate) fn contains(self, bucket: usize) -> bool {
        (bucket + BUCKETS - self.first) % BUCKETS < self.count
    }

    /// The buckets outside the range.
    pub(crate) fn others(self) -> Self {
        Self { first: self.end(), count: BUCKETS - self.count }
    }

    /// The bucket after the range.
    pub(crate) fn end(self) -> usize {
        (self.first + self.count) % BUCKETS
    }
}

/// An Arrow IPC stream with rows of one table.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Section {
    pub operator: usize,
    pub table: usize,
    pub kind: Kind,
    pub offset: usize,
    pub length: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Kind {
    /// The keys that were removed outside the copied buckets.
    Removed,
    /// The rows that were put outside the copied buckets.
    Changed,
    /// All rows of the copied buckets.
    Copied,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Operator {
    pub name: String,
    pub signature: Vec<(String, String)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub details: Option<Details>,
    pub tables: Vec<TableTypes>,
    /// If there are any, they have the operator's rows, and this file has none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shards: Vec<ShardFile>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct TableTypes {
    pub name: String,
    pub keys: Vec<String>,
    pub values: Vec<String>,
    /// Of the columns and their fields, as [`crate::fields`] says.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
}

impl Operator {
    pub(crate) fn new(spec: &OperatorSpec) -> Result<Self, SparkError> {
        let table = |table: &TableSpec| {
            let (keys, values) = (types::names(&table.keys)?, types::names(&table.values)?);
            Ok(TableTypes { name: table.name.to_owned(), keys, values, names: Vec::new() })
        };

        Ok(Self {
            name: spec.name.to_owned(),
            signature: spec.signature.iter().map(|(property, value)| ((*property).to_owned(), value.clone())).collect(),
            details: None,
            tables: spec.tables.iter().map(table).collect::<Result<_, SparkError>>()?,
            shards: Vec::new(),
        })
    }

    pub(crate) fn shard_files(&self) -> Vec<(Shard, ShardFile)> {
        let count = self.shards.len();
        self.shards.iter().enumerate().map(|(index, file)| (Shard { index, count }, *file)).collect()
    }

    /// The values of each property, which may occur more than once.
    fn properties(&self) -> BTreeMap<&str, Vec<&str>> {
        let mut properties = BTreeMap::<_, Vec<_>>::new();
        for (property, value) in &self.signature {
            properties.entry(property.as_str()).or_default().push(value.as_str());
        }
        properties
    }

    /// Types come before the signature, so that a change which Spark refuses too has Spark's error class.
    fn check(&self, planned: &Self, label: &str) -> Result<(), SparkError> {
        for (stored, planned) in self.tables.iter().zip(&planned.tables) {
            if stored.keys != planned.keys {
                return Err(errors::other_types("key", label, &stored.keys, &planned.keys));
            }
            if stored.values != planned.values {
                return Err(errors::other_types("value", label, &stored.values, &planned.values));
            }
        }

        let (before, now) = (self.properties(), planned.properties());
        if let Some(property) = before.keys().chain(now.keys()).find(|key| before.get(*key) != now.get(*key)) {
            let [before, now] = [&before, &now].map(|all| all.get(property).map(|v| v.join(", ")).unwrap_or_default());
            return Err(errors::other_signature(label, property, &before, &now));
        }

        let [before, now] = [self, planned].map(|of| of.tables.iter().map(|table| &*table.name).collect::<Vec<_>>());
        if before != now {
            return Err(errors::other_signature(label, "tables", &before.join(", "), &now.join(", ")));
        }
        Ok(())
    }
}

fn labels(operators: &[Operator]) -> Vec<String> {
    operators.iter().enumerate().map(|(index, operator)| format!("{index} ({})", operator.name)).collect()
}

/// Refuses a query whose operators cannot continue from the stored ones.
pub(crate) fn check_operators(stored: &[Operator], planned: &[Operator]) -> Result<(), SparkError> {
    let (before, now) = (labels(stored), labels(planned));
    if before != now {
        return Err(errors::other_operators(&before.join(", "), &now.join(", ")));
    }

    stored.iter().zip(planned).zip(&now).try_for_each(|((stored, planned), label)| stored.check(planned, label))
}
