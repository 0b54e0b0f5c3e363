//! The definitions of a pipeline, from its files of SQL and from the commands of `pyspark.pipelines`.

use super::{CreateTable, CreateView, Expr, NameParts, Options, Relation, Statement};

#[derive(Debug, Clone, PartialEq)]
pub enum PipelineStatement {
    Table(Box<PipelineTable>),
    /// A temporary view in one of Databricks' forms.
    View(Box<CreateView>, Vec<Expectation>),
    Flow(Box<CreateFlow>),
    /// A statement that also exists outside pipelines.
    Other(Statement),
}

/// CREATE STREAMING TABLE, with or without a query, or CREATE MATERIALIZED VIEW.
#[derive(Debug, Clone, PartialEq)]
pub struct PipelineTable {
    pub create: CreateTable,
    pub is_materialized: bool,
    pub expectations: Vec<Expectation>,
    /// How the rows of its query are written.
    pub mode: FlowMode,
}

impl PipelineTable {
    /// The property of a table that no other pipeline may define.
    pub const PRIVATE: &str = "pipelines.private";
}

/// `CONSTRAINT name EXPECT (condition)`.
#[derive(Debug, Clone, PartialEq)]
pub struct Expectation {
    pub name: String,
    pub condition: Expr,
    pub on_violation: OnViolation,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnViolation {
    Count,
    Drop,
    Fail,
}

#[derive(Debug, Clone, PartialEq)]
pub struct CreateFlow {
    /// That of the target, if the flow has none of its own.
    pub name: NameParts,
    pub target: NameParts,
    /// WITH after the target.
    pub options: Options,
    pub query: Relation,
    pub mode: FlowMode,
}

#[derive(Debug, Clone, PartialEq)]
pub enum FlowMode {
    /// Appends a stream, or gives a view its rows.
    Plain,
    /// Appends the rows of a query without a stream, one time.
    Once,
    AutoCdc(Box<AutoCdc>),
}

/// The clauses of AUTO CDC after its source.
#[derive(Debug, Clone, PartialEq)]
pub struct AutoCdc {
    pub keys: Vec<Expr>,
    pub sequence: Expr,
    pub delete_when: Option<Expr>,
    pub columns: Option<ColumnSelection>,
    /// SCD type 2.
    pub keeps_history: bool,
    pub tracked: Option<ColumnSelection>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct ColumnSelection {
    pub columns: Vec<Expr>,
    /// Whether it selects all other columns.
    pub is_except: bool,
}

/// A table or view that a statement reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableRead {
    pub name: NameParts,
    pub options: Options,
    pub is_streaming: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub enum PipelineCommand {
    Create(DataflowGraph),
    Define { graph_id: String, element: PipelineElement },
    Run { graph_id: String, run: PipelineRun },
    Drop { graph_id: String },
}

/// All definitions of a pipeline, with their defaults.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct DataflowGraph {
    pub catalog: Option<String>,
    pub database: Option<String>,
    pub settings: Options,
    pub elements: Vec<PipelineElement>,
}

/// A `place` is `file:line`.
#[derive(Debug, Clone, PartialEq)]
pub enum PipelineElement {
    Sql {
        file: String,
        text: String,
    },
    Table {
        place: String,
        table: Box<PipelineTable>,
    },
    /// A temporary view, whose query is the flow of the same name.
    View {
        place: String,
        name: NameParts,
    },
    Sink {
        place: String,
        name: NameParts,
        format: String,
        options: Options,
    },
    Flow {
        place: String,
        settings: Options,
        flow: Box<CreateFlow>,
    },
}

/// The arguments of `spark-pipelines run` and `dry-run`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PipelineRun {
    pub refresh: Vec<NameParts>,
    pub full_refresh: Vec<NameParts>,
    pub full_refresh_all: bool,
    pub is_dry: bool,
    pub storage: String,
}
