//! The messages of the package `delta.connect`. Of a group of alternatives, one field is set.

use std::collections::BTreeMap;

use prost::Message;

use crate::proto::{DataType, Expression, Relation};

#[derive(Clone, PartialEq, Message)]
pub(super) struct Table {
    #[prost(message, optional, tag = "1")]
    pub(super) path: Option<Path>,
    #[prost(string, tag = "2")]
    pub(super) name: String,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Path {
    #[prost(string, tag = "1")]
    pub(super) path: String,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct OfTable {
    #[prost(message, optional, tag = "1")]
    pub(super) table: Option<Table>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Empty {}

#[derive(Clone, PartialEq, Message)]
pub(super) struct DeltaRelation {
    #[prost(oneof = "RelationKind", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10")]
    pub(super) kind: Option<RelationKind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum RelationKind {
    #[prost(message, tag = "1")]
    Scan(OfTable),
    #[prost(message, tag = "2")]
    History(OfTable),
    #[prost(message, tag = "3")]
    Detail(OfTable),
    #[prost(message, tag = "4")]
    Convert(Convert),
    #[prost(message, tag = "5")]
    Restore(Restore),
    #[prost(message, tag = "6")]
    IsDeltaTable(Path),
    #[prost(message, tag = "7")]
    Delete(Box<Update>),
    #[prost(message, tag = "8")]
    Update(Box<Update>),
    #[prost(message, tag = "9")]
    Merge(Box<Merge>),
    #[prost(message, tag = "10")]
    Optimize(Optimize),
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Convert {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, optional, tag = "2")]
    pub(super) partition_ddl: Option<String>,
    #[prost(message, optional, tag = "3")]
    pub(super) partition_type: Option<DataType>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Restore {
    #[prost(message, optional, tag = "1")]
    pub(super) table: Option<Table>,
    #[prost(int64, optional, tag = "2")]
    pub(super) version: Option<i64>,
    #[prost(string, tag = "3")]
    pub(super) timestamp: String,
}

/// Also a DELETE, which has no assignments.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Update {
    #[prost(message, optional, tag = "1")]
    pub(super) target: Option<Relation>,
    #[prost(message, optional, tag = "2")]
    pub(super) condition: Option<Expression>,
    #[prost(message, repeated, tag = "3")]
    pub(super) assignments: Vec<Assignment>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Assignment {
    #[prost(message, optional, tag = "1")]
    pub(super) field: Option<Expression>,
    #[prost(message, optional, tag = "2")]
    pub(super) value: Option<Expression>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Assignments {
    #[prost(message, repeated, tag = "1")]
    pub(super) all: Vec<Assignment>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Merge {
    #[prost(message, optional, tag = "1")]
    pub(super) target: Option<Relation>,
    #[prost(message, optional, tag = "2")]
    pub(super) source: Option<Relation>,
    #[prost(message, optional, tag = "3")]
    pub(super) condition: Option<Expression>,
    #[prost(message, repeated, tag = "4")]
    pub(super) matched: Vec<Action>,
    #[prost(message, repeated, tag = "5")]
    pub(super) not_matched: Vec<Action>,
    #[prost(message, repeated, tag = "6")]
    pub(super) not_matched_by_source: Vec<Action>,
    #[prost(bool, tag = "7")]
    pub(super) with_schema_evolution: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Action {
    #[prost(message, optional, tag = "1")]
    pub(super) condition: Option<Expression>,
    #[prost(oneof = "ActionKind", tags = "2, 3, 4, 5, 6")]
    pub(super) kind: Option<ActionKind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum ActionKind {
    #[prost(message, tag = "2")]
    Delete(Empty),
    #[prost(message, tag = "3")]
    Update(Assignments),
    #[prost(message, tag = "4")]
    UpdateStar(Empty),
    #[prost(message, tag = "5")]
    Insert(Assignments),
    #[prost(message, tag = "6")]
    InsertStar(Empty),
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Optimize {
    #[prost(message, optional, tag = "1")]
    pub(super) table: Option<Table>,
    #[prost(string, repeated, tag = "2")]
    pub(super) filters: Vec<String>,
    #[prost(string, repeated, tag = "3")]
    pub(super) z_order: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct DeltaCommand {
    #[prost(oneof = "CommandKind", tags = "1, 2, 3, 4, 5, 6, 7")]
    pub(super) kind: Option<CommandKind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum CommandKind {
    #[prost(message, tag = "1")]
    Clone(Empty),
    #[prost(message, tag = "2")]
    Vacuum(Vacuum),
    #[prost(message, tag = "3")]
    UpgradeProtocol(UpgradeProtocol),
    #[prost(message, tag = "4")]
    Generate(WithName),
    #[prost(message, tag = "5")]
    Create(Create),
    #[prost(message, tag = "6")]
    AddFeature(WithName),
    #[prost(message, tag = "7")]
    DropFeature(Empty),
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Vacuum {
    #[prost(message, optional, tag = "1")]
    pub(super) table: Option<Table>,
    #[prost(double, optional, tag = "2")]
    pub(super) retain_hours: Option<f64>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct UpgradeProtocol {
    #[prost(message, optional, tag = "1")]
    pub(super) table: Option<Table>,
    #[prost(int32, tag = "2")]
    pub(super) reader: i32,
    #[prost(int32, tag = "3")]
    pub(super) writer: i32,
}

/// A table with the name of a mode or a feature.
#[derive(Clone, PartialEq, Message)]
pub(super) struct WithName {
    #[prost(message, optional, tag = "1")]
    pub(super) table: Option<Table>,
    #[prost(string, tag = "2")]
    pub(super) name: String,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Create {
    /// 1 is CREATE, 2 with IF NOT EXISTS, 3 REPLACE, 4 CREATE OR REPLACE.
    #[prost(int32, tag = "1")]
    pub(super) mode: i32,
    #[prost(string, optional, tag = "2")]
    pub(super) name: Option<String>,
    #[prost(string, optional, tag = "3")]
    pub(super) location: Option<String>,
    #[prost(string, optional, tag = "4")]
    pub(super) comment: Option<String>,
    #[prost(message, repeated, tag = "5")]
    pub(super) columns: Vec<Column>,
    #[prost(string, repeated, tag = "6")]
    pub(super) partitioning: Vec<String>,
    #[prost(btree_map = "string, string", tag = "7")]
    pub(super) properties: BTreeMap<String, String>,
    #[prost(string, repeated, tag = "8")]
    pub(super) clustering: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Column {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(message, optional, tag = "2")]
    pub(super) data_type: Option<DataType>,
    #[prost(bool, tag = "3")]
    pub(super) nullable: bool,
    #[prost(string, optional, tag = "4")]
    pub(super) generated: Option<String>,
    #[prost(string, optional, tag = "5")]
    pub(super) comment: Option<String>,
    #[prost(message, optional, tag = "6")]
    pub(super) identity: Option<Identity>,
    /// A JSON object. Delta's message has no such field; `andiron run` sends it for `addColumns`.
    #[prost(string, optional, tag = "1000")]
    pub(super) metadata: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Identity {
    #[prost(int64, tag = "1")]
    pub(super) start: i64,
    #[prost(int64, tag = "2")]
    pub(super) step: i64,
    #[prost(bool, tag = "3")]
    pub(super) allows_explicit_insert: bool,
}
