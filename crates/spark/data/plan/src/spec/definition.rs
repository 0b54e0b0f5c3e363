//! The statements that change the catalog's entry of a table or database.

use super::{NameParts, Options};

/// Partition columns, each with its value as text; none for null.
pub type PartitionValues = Vec<(String, Option<String>)>;

/// The actions of ALTER TABLE that concern a table's name and the place of its files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StorageChange {
    Rename(NameParts),
    SetLocation(String),
    /// SET SERDEPROPERTIES.
    SetOptions(Options),
    Partitions(PartitionChange),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PartitionChange {
    Add {
        /// Each may have a location.
        partitions: Vec<(PartitionValues, Option<String>)>,
        if_not_exists: bool,
    },
    Drop {
        partitions: Vec<PartitionValues>,
        if_exists: bool,
    },
    Rename {
        from: PartitionValues,
        to: PartitionValues,
    },
    SetLocation {
        partition: PartitionValues,
        location: String,
    },
    /// REPAIR TABLE and RECOVER PARTITIONS.
    Repair {
        adds: bool,
        drops: bool,
    },
}

impl StorageChange {
    /// RECOVER PARTITIONS.
    pub const RECOVER: Self = Self::Partitions(PartitionChange::Repair { adds: true, drops: false });

    /// The statement's name in messages.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Rename(_) => "ALTER TABLE ... RENAME TO",
            Self::SetLocation(_) => "ALTER TABLE ... SET LOCATION ...",
            Self::SetOptions(_) => "ALTER TABLE ... SET [SERDE|SERDEPROPERTIES]",
            Self::Partitions(change) => change.name(),
        }
    }
}

impl PartitionChange {
    /// The statement's name in messages.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Add { .. } => "ALTER TABLE ... ADD PARTITION ...",
            Self::Drop { .. } => "ALTER TABLE ... DROP PARTITION ...",
            Self::Rename { .. } => "ALTER TABLE ... RENAME TO PARTITION",
            Self::SetLocation { .. } => "ALTER TABLE ... SET LOCATION ...",
            Self::Repair { .. } => "MSCK REPAIR TABLE",
        }
    }
}

/// An action of ALTER DATABASE, or a clause of CREATE DATABASE. As in Spark, the comment is the property `comment`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DatabaseChange {
    SetProperties(Options),
    UnsetProperties(Vec<String>),
    SetLocation(String),
}

/// What ANALYZE computes. Each includes those before it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Analysis {
    /// NOSCAN.
    Size,
    Rows,
    /// All if there is no name.
    Columns(Vec<String>),
}
