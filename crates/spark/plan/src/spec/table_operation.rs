//! The statements that inspect, maintain or alter a table with a transaction log.

use super::{DataType, NameParts, Options, StructField, StructType};

#[derive(Debug, Clone, PartialEq)]
pub enum TableOperation {
    History {
        limit: Option<usize>,
    },
    Detail,
    Optimize {
        /// SQL conditions on partition columns, all of which must hold.
        filters: Vec<String>,
        z_order: Vec<NameParts>,
    },
    Vacuum {
        retain_hours: Option<f64>,
        is_dry_run: bool,
    },
    Restore(RestorePoint),
    /// CONVERT TO DELTA.
    Convert {
        partition_columns: StructType,
    },
    Generate {
        mode: String,
    },
    Alter(TableChange),
}

impl TableOperation {
    /// The statement's name in messages.
    pub fn name(&self) -> &'static str {
        match self {
            Self::History { .. } => "DESCRIBE HISTORY",
            Self::Detail => "DESCRIBE DETAIL",
            Self::Optimize { .. } => "OPTIMIZE",
            Self::Vacuum { .. } => "VACUUM",
            Self::Restore(_) => "RESTORE",
            Self::Convert { .. } => "CONVERT TO DELTA",
            Self::Generate { .. } => "GENERATE",
            Self::Alter(_) => "ALTER TABLE",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RestorePoint {
    Version(i64),
    Timestamp(String),
}

/// The action of ALTER TABLE. The name of a column is followed by those of nested fields.
#[derive(Debug, Clone, PartialEq)]
pub enum TableChange {
    SetProperties(Options),
    ClusterBy(Vec<String>),
    UnsetProperties { keys: Vec<String>, if_exists: bool },
    AddColumns(Vec<NewColumn>),
    DropColumns { names: Vec<NameParts>, if_exists: bool },
    RenameColumn { name: NameParts, to: String },
    ChangeColumn { name: NameParts, change: ColumnChange },
    AddConstraint { name: String, condition: String },
    DropConstraint { name: String, if_exists: bool },
}

#[derive(Debug, Clone, PartialEq)]
pub struct NewColumn {
    /// The struct that gets the field; empty for a column.
    pub parent: NameParts,
    pub field: StructField,
    /// None for the end.
    pub position: Option<ColumnPosition>,
}

/// What is not given stays as it is.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ColumnChange {
    pub data_type: Option<DataType>,
    pub nullable: Option<bool>,
    pub comment: Option<String>,
    pub position: Option<ColumnPosition>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ColumnPosition {
    First,
    After(String),
}
