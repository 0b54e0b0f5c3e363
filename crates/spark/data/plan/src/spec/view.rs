//! The statements that create and change views.

use super::{NameParts, Options, Relation};

/// CREATE [OR REPLACE] [GLOBAL] [TEMPORARY] VIEW.
#[derive(Debug, Clone, PartialEq)]
pub struct CreateView {
    pub name: NameParts,
    pub view: View,
    pub scope: ViewScope,
    pub replace: bool,
    pub if_not_exists: bool,
}

/// What CREATE VIEW says after the name.
#[derive(Debug, Clone, PartialEq)]
pub struct View {
    pub query: Relation,
    /// The query as it was written.
    pub text: String,
    /// New column names, each with its comment; empty to keep those of the query.
    pub aliases: Vec<(String, Option<String>)>,
    pub comment: Option<String>,
    /// DEFAULT COLLATION.
    pub collation: Option<String>,
    pub properties: Options,
    pub schema_mode: Option<SchemaMode>,
}

impl View {
    /// A view without clauses.
    #[must_use]
    pub fn new(query: Relation, text: String) -> Self {
        let (aliases, properties) = (Vec::new(), Vec::new());
        Self { query, text, aliases, comment: None, collation: None, properties, schema_mode: None }
    }
}

/// The visibility of a view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ViewScope {
    /// Stored in the catalog.
    Permanent,
    /// Temporary, and visible to one session.
    Session,
    /// Temporary, and visible to all sessions of the server in the database `global_temp`.
    Global,
}

/// WITH SCHEMA: what a view does when the columns of its query change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SchemaMode {
    /// It keeps its types, and fails if a cast to them can lose information.
    Binding,
    /// It keeps its types, by any valid cast.
    Compensation,
    /// It keeps its columns, and takes their new types.
    TypeEvolution,
    /// It takes the new columns.
    Evolution,
}

impl SchemaMode {
    #[must_use]
    pub fn sql(self) -> &'static str {
        match self {
            Self::Binding => "BINDING",
            Self::Compensation => "COMPENSATION",
            Self::TypeEvolution => "TYPE EVOLUTION",
            Self::Evolution => "EVOLUTION",
        }
    }
}

/// ALTER VIEW.
#[derive(Debug, Clone, PartialEq)]
pub enum ViewChange {
    /// AS: a view without clauses.
    Query(Box<View>),
    Rename(NameParts),
    SetProperties(Options),
    UnsetProperties(Vec<String>),
    SchemaMode(SchemaMode),
}
