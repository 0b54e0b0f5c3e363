//! The statements of a pipeline's file.

use super::{CreateTable, NameParts, Options, Relation, Statement};

#[derive(Debug, Clone, PartialEq)]
pub enum PipelineStatement {
    /// CREATE STREAMING TABLE, with or without a query.
    Table(Box<CreateTable>),
    Flow(Box<CreateFlow>),
    /// A statement that also exists outside pipelines.
    Other(Statement),
}

/// `CREATE FLOW name AS INSERT INTO target BY NAME query`.
#[derive(Debug, Clone, PartialEq)]
pub struct CreateFlow {
    pub name: NameParts,
    pub target: NameParts,
    /// WITH after the target.
    pub options: Options,
    pub query: Relation,
}

/// A table or view that a statement reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableRead {
    pub name: NameParts,
    pub options: Options,
    pub is_streaming: bool,
}
