//! The operations of the catalog API.

use super::{NameParts, Options, StructType};
use crate::proto::StorageLevel;

/// A catalog lookup or change. Names are as the user wrote them, split into parts.
#[derive(Debug, Clone, PartialEq)]
pub enum CatalogOperation {
    CurrentDatabase,
    SetCurrentDatabase {
        database: String,
    },
    ListDatabases {
        pattern: Option<String>,
    },
    ListTables {
        database: Option<String>,
        pattern: Option<String>,
    },
    ListFunctions {
        database: Option<String>,
        pattern: Option<String>,
    },
    ListColumns {
        table: NameParts,
        database: Option<String>,
    },
    GetDatabase {
        database: String,
    },
    GetTable {
        table: NameParts,
        database: Option<String>,
    },
    GetFunction {
        function: NameParts,
        database: Option<String>,
    },
    DatabaseExists {
        database: String,
    },
    TableExists {
        table: NameParts,
        database: Option<String>,
    },
    FunctionExists {
        function: NameParts,
        database: Option<String>,
    },
    CreateTable {
        table: NameParts,
        path: Option<String>,
        source: Option<String>,
        description: Option<String>,
        schema: Option<StructType>,
        options: Options,
    },
    DropTempView {
        view: String,
    },
    DropGlobalTempView {
        view: String,
    },
    AnalyzeTable {
        table: NameParts,
        analysis: super::Analysis,
    },
    IsCached {
        table: NameParts,
    },
    CacheTable {
        table: NameParts,
        level: Option<StorageLevel>,
    },
    UncacheTable {
        table: NameParts,
        if_exists: bool,
    },
    ClearCache,
    RefreshTable {
        table: NameParts,
    },
    RefreshByPath {
        path: String,
    },
    CurrentCatalog,
    SetCurrentCatalog {
        catalog: String,
    },
    ListCatalogs {
        pattern: Option<String>,
    },
    ListViews {
        database: Option<String>,
        pattern: Option<String>,
    },
    /// An operation that is equivalent to a SQL statement.
    Statement(Box<super::Statement>),
    /// A statement that changes nothing, and whose rows are the result.
    Report(Box<super::Statement>),
    /// The query that an [indirect](super::RoutineStatement::is_indirect) statement stands for.
    IndirectQuery(Box<super::Statement>),
    /// Whether a Delta table is at a path.
    IsDeltaTable {
        path: String,
    },
    Other {
        name: &'static str,
    },
}
