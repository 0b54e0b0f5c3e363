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
    /// REORG with APPLY (PURGE).
    Purge {
        filters: Vec<String>,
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
            Self::Purge { .. } => "REORG",
            Self::Vacuum { .. } => "VACUUM",
            Self::Restore(_) => "RESTORE",
            Self::Convert { .. } => "CONVERT TO DELTA",
            Self::Generate { .. } => "GENERATE",
            Self::Alter(change) => change.name(),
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
    ChangeColumns(Vec<(NameParts, ColumnChange)>),
    AddConstraint { name: String, condition: String },
    DropConstraint { name: String, if_exists: bool },
    Layout(super::LayoutChange),
}

impl TableChange {
    /// The statement's name in messages.
    pub fn name(&self) -> &'static str {
        match self {
            Self::SetProperties(_) => "ALTER TABLE ... SET TBLPROPERTIES",
            Self::UnsetProperties { .. } => "ALTER TABLE ... UNSET TBLPROPERTIES",
            Self::ClusterBy(_) => "ALTER TABLE ... CLUSTER BY",
            Self::AddColumns(_) => "ALTER TABLE ... ADD COLUMNS",
            Self::DropColumns { .. } => "ALTER TABLE ... DROP COLUMNS",
            Self::RenameColumn { .. } => "ALTER TABLE ... RENAME COLUMN",
            Self::ChangeColumns(_) => "ALTER TABLE ... CHANGE COLUMN",
            Self::AddConstraint { .. } => "ALTER TABLE ... ADD CONSTRAINT",
            Self::DropConstraint { .. } => "ALTER TABLE ... DROP CONSTRAINT",
            Self::Layout(change) => change.name(),
        }
    }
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
    /// `Some(None)` removes it.
    pub comment: Option<Option<String>>,
    /// The SQL text of SET DEFAULT, or `Some(None)` for DROP DEFAULT.
    pub default: Option<Option<String>>,
    /// SYNC IDENTITY.
    pub syncs_identity: bool,
    pub position: Option<ColumnPosition>,
}

impl ColumnChange {
    /// Applies the comment and the default.
    pub fn set_metadata(&self, field: &mut StructField) {
        for (key, value) in [("comment", &self.comment), (StructField::DEFAULT, &self.default)] {
            match value {
                Some(Some(text)) => drop(field.metadata.insert(key.to_owned(), text.as_str().into())),
                Some(None) => field.metadata.retain(|own, _| own != key),
                None => {}
            }
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ColumnPosition {
    First,
    After(String),
}
