//! SQL statements that are not queries.

use super::{Expr, MergeIntoTable, NameParts, Options, Relation, SaveMode, StructType, TableOperation, Transform};

/// A parsed SQL statement.
#[derive(Debug, Clone, PartialEq)]
pub enum Statement {
    /// SELECT, VALUES or WITH. The rows are computed lazily.
    Query(Box<Relation>),
    CreateView(Box<super::CreateView>),
    AlterView {
        name: NameParts,
        change: super::ViewChange,
    },
    /// CREATE TEMPORARY VIEW .. USING, which names a read of a data source.
    CreateViewUsing {
        name: String,
        read: Box<Relation>,
        is_global: bool,
        replace: bool,
    },
    /// CREATE TABLE, with or without AS SELECT.
    CreateTable(Box<CreateTable>),
    /// CREATE DATABASE or SCHEMA.
    CreateDatabase {
        name: NameParts,
        clauses: Vec<super::DatabaseChange>,
        if_not_exists: bool,
    },
    AlterDatabase {
        name: NameParts,
        change: super::DatabaseChange,
    },
    /// The other actions of ALTER TABLE are [`TableOperation::Alter`].
    AlterTable {
        table: NameParts,
        change: super::StorageChange,
    },
    AnalyzeTable {
        table: NameParts,
        /// The columns of the PARTITION clause that have values.
        partition: Option<super::PartitionValues>,
        analysis: super::Analysis,
    },
    AnalyzeTables {
        database: Option<NameParts>,
        analysis: super::Analysis,
    },
    /// DROP TABLE, VIEW, DATABASE or FUNCTION.
    Drop {
        kind: DropKind,
        name: NameParts,
        if_exists: bool,
        cascade: bool,
        purge: bool,
    },
    /// INSERT INTO or OVERWRITE.
    Insert {
        table: NameParts,
        /// The target columns in the order of the query; empty for all.
        columns: Vec<String>,
        /// The PARTITION clause: each column, with its value if that is static.
        partition: Vec<(String, Option<Expr>)>,
        query: Box<Relation>,
        overwrite: bool,
    },
    Delete {
        target: ChangedTable,
        condition: Option<Expr>,
    },
    Update {
        target: ChangedTable,
        assignments: Vec<(Expr, Expr)>,
        condition: Option<Expr>,
    },
    Merge(Box<MergeIntoTable>),
    Truncate {
        table: NameParts,
        /// Empty for the whole table.
        partition: super::PartitionValues,
    },
    /// A statement that only tables with a transaction log have.
    OnTable {
        table: NameParts,
        operation: TableOperation,
    },
    /// CALL of a catalog's procedure. An argument may have a name.
    Call {
        procedure: NameParts,
        arguments: Vec<(Option<String>, Expr)>,
    },
    Show(super::Show),
    Describe(super::Describe),
    /// CACHE TABLE. With AS SELECT, the table is a new temporary view.
    Cache {
        table: NameParts,
        view: Option<Box<super::View>>,
        options: Options,
        is_eager: bool,
    },
    RefreshPath {
        path: String,
    },
    RefreshFunction {
        name: NameParts,
    },
    /// A statement that is equivalent to a catalog operation, such as UNCACHE TABLE.
    Catalog(super::CatalogOperation),
    Explain {
        query: Box<Relation>,
        extended: bool,
        cost: bool,
    },
    /// `SET key = value`. Without a value it returns the key's setting, and without a key all settings.
    Set {
        key: Option<String>,
        value: Option<String>,
    },
    /// SET TIME ZONE LOCAL.
    SetLocalTimeZone,
    Routine(super::RoutineStatement),
    /// `RESET key`. Without a key it resets all settings.
    Reset {
        key: Option<String>,
    },
    Use {
        name: NameParts,
    },
    /// An unsupported statement.
    Other {
        /// Its first words, for the error message.
        name: String,
    },
}

/// The table of a DELETE, UPDATE or MERGE.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChangedTable {
    pub name: NameParts,
    pub alias: Option<String>,
    /// The DataFrames of the table, whose columns the statement may use.
    pub plan_ids: Vec<i64>,
}

impl From<NameParts> for ChangedTable {
    fn from(name: NameParts) -> Self {
        Self { name, ..Self::default() }
    }
}

/// The name ``delta.`path` ``, which is told from a table of a database by its slash.
pub fn delta_path(path: &str) -> NameParts {
    vec!["delta".to_owned(), if path.contains('/') { path.to_owned() } else { format!("./{path}") }]
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DropKind {
    Table,
    View,
    Database,
    Function { is_temporary: bool },
}

#[derive(Debug, Clone, PartialEq)]
pub struct CreateTable {
    pub name: NameParts,
    pub schema: Option<StructType>,
    /// USING format.
    pub provider: Option<String>,
    pub location: Option<String>,
    pub options: Options,
    /// TBLPROPERTIES.
    pub properties: Options,
    /// PARTITIONED BY, if it has only columns.
    pub partitioning: Vec<String>,
    /// All of PARTITIONED BY otherwise. See [`CreateTable::partition_transforms`].
    pub transforms: Vec<Transform>,
    pub comment: Option<String>,
    /// AS SELECT.
    pub query: Option<Box<Relation>>,
    /// IF NOT EXISTS is `Ignore`, OR REPLACE is `Overwrite`.
    pub mode: SaveMode,
    /// REPLACE TABLE without CREATE OR.
    pub must_exist: bool,
    /// CLUSTERED BY: the columns and the number of buckets.
    pub bucket_by: Option<(Vec<String>, i32)>,
    /// SORTED BY.
    pub sort_columns: Vec<String>,
    /// The table or view of LIKE.
    pub like: Option<NameParts>,
    /// DEFAULT COLLATION, unless it is UTF8_BINARY. The columns of `schema` have it already.
    pub collation: Option<String>,
}

impl CreateTable {
    /// The statement without any clause.
    pub fn new(name: NameParts, mode: SaveMode) -> Self {
        Self {
            name,
            schema: None,
            provider: None,
            location: None,
            options: Vec::new(),
            properties: Vec::new(),
            partitioning: Vec::new(),
            transforms: Vec::new(),
            comment: None,
            query: None,
            mode,
            must_exist: false,
            bucket_by: None,
            sort_columns: Vec::new(),
            like: None,
            collation: None,
        }
    }

    /// PARTITIONED BY, whether or not it has only columns.
    pub fn partition_transforms(&self) -> Vec<Transform> {
        let columns = self.partitioning.iter().map(|name| Transform::identity(vec![name.clone()]));
        columns.chain(self.transforms.clone()).collect()
    }

    pub fn set_partition_transforms(&mut self, transforms: Vec<Transform>) {
        (self.partitioning, self.transforms) = match transforms.iter().map(|it| it.as_column().cloned()).collect() {
            Some(columns) => (columns, Vec::new()),
            None => (Vec::new(), transforms),
        };
    }
}
