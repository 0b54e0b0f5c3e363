//! The statements that show and describe what the catalog has.

use super::{NameParts, Relation};

/// A PARTITION clause: each column with its value as text, none for null.
type Partition = Vec<(String, Option<String>)>;

/// SHOW. In a pattern, `*` stands for any characters and `|` separates alternatives.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Show {
    Catalogs { pattern: Option<String> },
    CurrentDatabase,
    Databases { parent: Option<NameParts>, pattern: Option<String> },
    Tables { database: Option<NameParts>, pattern: Option<String> },
    Views { database: Option<NameParts>, pattern: Option<String> },
    TableExtended { database: Option<NameParts>, pattern: String, partition: Partition },
    Columns { table: NameParts, database: Option<NameParts> },
    Properties { table: NameParts, key: Option<String> },
    Partitions { table: NameParts, partition: Partition },
    CreateTable { table: NameParts, as_serde: bool },
    Functions { database: Option<NameParts>, pattern: Option<String>, user: bool, system: bool },
}

/// DESCRIBE.
#[derive(Debug, Clone, PartialEq)]
pub enum Describe {
    Table {
        table: NameParts,
        partition: Partition,
        extended: bool,
    },
    /// AS JSON.
    TableAsJson {
        table: NameParts,
        partition: Partition,
    },
    Column {
        table: NameParts,
        column: NameParts,
        extended: bool,
    },
    Database {
        name: NameParts,
        extended: bool,
    },
    Function {
        name: NameParts,
        extended: bool,
    },
    Query(Box<Relation>),
}
