//! The datasets and flows of a pipeline, and their names.

use andiron_catalog::tables::CATALOG;
use andiron_catalog::{DEFAULT_DATABASE, catalogs};
use andiron_plan::spec::{self, AutoCdc, CreateTable, CreateView, DataflowGraph, Expectation, FlowMode, Relation};
use andiron_values::SparkError;
use andiron_values::conf::Settings;

use super::reads::Reads;

/// The database of the tables of topics.
pub(super) const TOPICS: &str = "kafka";

/// The name of a temporary view or of a sink has no database.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    /// None in the session's catalog, whose names are in lower case.
    pub catalog: Option<String>,
    pub database: Option<String>,
    pub table: String,
}

impl Name {
    pub fn temporary(name: &str) -> Self {
        Self { catalog: None, database: None, table: name.to_lowercase() }
    }

    pub fn parts(&self) -> Vec<String> {
        self.catalog.iter().chain(&self.database).chain([&self.table]).cloned().collect()
    }

    pub fn is_topic(&self) -> bool {
        self.catalog.is_none() && self.database.as_deref() == Some(TOPICS)
    }
}

impl std::fmt::Display for Name {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.catalog.is_none() && self.database.as_deref() == Some(DEFAULT_DATABASE) {
            return formatter.write_str(&self.table);
        }
        formatter.write_str(&self.parts().join("."))
    }
}

/// Where a statement stands, and what holds there.
#[derive(Debug, Clone)]
pub(super) struct Context {
    /// `file:line`.
    pub place: String,
    pub database: String,
    /// What differs from the settings of the job.
    pub settings: Settings,
}

impl Context {
    /// What holds before the first definition.
    pub fn of(graph: &DataflowGraph) -> Self {
        let database = graph.database.as_deref().unwrap_or(DEFAULT_DATABASE).to_lowercase();
        Self { place: "the pipeline".to_owned(), database, settings: Settings::new() }
    }

    /// Puts the place before the message.
    pub fn locate(&self, error: SparkError) -> SparkError {
        let message = format!("{}: {}", self.place, error.message());
        match (error.class(), error.sql_state()) {
            (Some(class), Some(state)) => SparkError::new(error.exception(), class, state, message),
            _ => SparkError::plain(error.exception(), message),
        }
    }

    pub fn error(&self, class: &str, sql_state: &str, message: String) -> SparkError {
        self.locate(SparkError::analysis(class, sql_state, message))
    }

    pub fn qualify(&self, name: &[String]) -> Result<Name, SparkError> {
        let (database, table) = match name {
            [table] => (&self.database, table),
            [database, table] => (database, table),
            [catalog, database, table] if catalog.eq_ignore_ascii_case(CATALOG) => (database, table),
            [catalog, database, table] => {
                return Ok(Name {
                    catalog: Some(catalog.clone()),
                    database: Some(database.clone()),
                    table: table.clone(),
                });
            }
            _ => return Err(catalogs::nested_namespace(name)),
        };
        Ok(Name { catalog: None, database: Some(database.to_lowercase()), table: table.to_lowercase() })
    }

    /// The name of a table or permanent view that the pipeline stores.
    pub fn stored_name(&self, written: &[String]) -> Result<Name, SparkError> {
        let name = self.qualify(written)?;
        if name.is_topic() {
            let what = format!("a table or view in the database {TOPICS}; write to the topic with CREATE FLOW");
            return Err(SparkError::unsupported(what));
        }
        if name.parts().iter().any(|part| part.is_empty() || part.contains('/') || part.starts_with('.')) {
            let message = format!("`{name}` is not a valid name for a table. A path goes after LOCATION.");
            return Err(SparkError::analysis("INVALID_SCHEMA_OR_RELATION_NAME", "42602", message));
        }
        Ok(name)
    }
}

pub(super) enum Kind {
    /// The statement has the full name, and no query.
    Table {
        create: Box<CreateTable>,
        is_materialized: bool,
    },
    View(Box<CreateView>),
    Topic,
    /// Any sink of streaming queries.
    Sink {
        format: String,
        options: spec::Options,
    },
}

/// What flows write to.
pub(super) struct Dataset {
    pub name: Name,
    pub kind: Kind,
    /// Those of a table. The query of a view has them in it.
    pub expectations: Vec<Expectation>,
    pub context: Context,
}

impl Dataset {
    pub fn property(&self, key: &str) -> Option<&String> {
        let Kind::Table { create, .. } = &self.kind else { return None };
        create.properties.iter().find(|(own, _)| own.eq_ignore_ascii_case(key)).map(|(_, value)| value)
    }
}

/// The query of a flow, of a table or of a view.
pub(super) struct Flow {
    pub name: Name,
    pub target: Name,
    /// The last part of the target's name as it is written, since the names of topics have a case.
    pub written_target: String,
    pub options: spec::Options,
    pub query: Relation,
    pub mode: FlowMode,
    pub expectations: Vec<Expectation>,
    /// Whether an aggregate of a stream without a watermark replaces its table's rows, as on Databricks.
    pub may_replace: bool,
    pub reads: Reads,
    pub context: Context,
}

impl Flow {
    /// The flow that has the name of its dataset.
    pub fn of(name: &Name, context: &Context, query: Relation, reads: Reads) -> Self {
        Self {
            name: name.clone(),
            target: name.clone(),
            written_target: name.table.clone(),
            options: Vec::new(),
            query,
            mode: FlowMode::Plain,
            expectations: Vec::new(),
            may_replace: false,
            reads,
            context: context.clone(),
        }
    }

    pub fn auto_cdc(&self) -> Option<&AutoCdc> {
        match &self.mode {
            FlowMode::AutoCdc(clauses) => Some(clauses),
            FlowMode::Plain | FlowMode::Once => None,
        }
    }
}
