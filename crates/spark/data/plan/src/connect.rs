//! Lowers Spark Connect messages to the unresolved plan.
//!
//! Messages are destructured without `..`, so that a field from a newer protocol version causes a compile error until
//! it is handled.

mod as_of;
mod catalog;
mod command;
mod delta;
mod expression;
mod join_with;
mod literal;
mod pandas;
mod pipeline;
mod relation;
mod transformations;
mod types;
mod wire;

use std::collections::HashMap;

use bytes::Bytes;

use crate::{
    PlanError,
    depth::Depth,
    proto,
    spec::{Command, Expr, Options, PipelineCommand, Plugged, Relation},
    sql::Dialect,
};

pub use types::{data_type_from_proto, data_type_to_proto, schema_to_proto};
pub use wire::decode;

/// The objects of a session that messages refer to. A lowered plan holds them, so the client may then release them.
pub trait SessionObjects {
    /// An artifact that the client has uploaded as `cache/<hash>`.
    fn artifact(&self, hash: &str) -> Option<Bytes>;

    /// The transformation of a relation of `pyspark.ml`. Its errors are raised when it is resolved.
    fn transformation(&self, message: &proto::MlRelation) -> Plugged;

    /// How the texts in a relation are parsed, if not as those of its parent.
    fn dialect_of(&self, _plan_id: i64) -> Option<Dialect> {
        None
    }

    /// Replaces `${key}` with the settings of a relation that has its own dialect, or else with the session's. In the
    /// definition of a flow, the flow's settings take precedence over the session's.
    fn substituted(&self, text: &str, _plan_id: Option<i64>, _of_flow: &Options) -> Result<String, PlanError> {
        Ok(text.to_owned())
    }
}

/// Lowers a relation and parses the SQL text in it.
pub fn relation(message: &proto::Relation) -> Result<Relation, PlanError> {
    Lower::default().relation(message)
}

pub fn command(message: &proto::Command) -> Result<Command, PlanError> {
    Lower::default().command(message)
}

/// Like [`relation`], and replaces references by the objects of a session.
pub fn relation_with(
    message: &proto::Relation,
    session: &dyn SessionObjects,
    dialect: Dialect,
) -> Result<Relation, PlanError> {
    Lower { session: Some(session), dialect, ..Lower::default() }.relation(message)
}

/// Like [`command`], and replaces references by the objects of a session.
pub fn command_with(
    message: &proto::Command,
    session: &dyn SessionObjects,
    dialect: Dialect,
) -> Result<Command, PlanError> {
    Lower { session: Some(session), dialect, ..Lower::default() }.command(message)
}

pub fn pipeline_command(
    message: &proto::PipelineCommand,
    session: &dyn SessionObjects,
    dialect: Dialect,
) -> Result<PipelineCommand, PlanError> {
    let dialect = Dialect { stream_is_keyword: true, ..dialect };
    Lower { session: Some(session), dialect, ..Lower::default() }.pipeline_command(message)
}

pub fn expression(message: &proto::Expression) -> Result<Expr, PlanError> {
    Lower::default().expression(message)
}

/// The state of lowering one message.
#[derive(Default)]
struct Lower<'a> {
    depth: Depth,
    session: Option<&'a dyn SessionObjects>,
    dialect: Dialect,
    /// The plan id of the innermost relation that has its own dialect.
    frame: Option<i64>,
    /// The settings of the flow that the message defines.
    flow_settings: Options,
}

impl Lower<'_> {
    fn substituted(&self, text: &str) -> Result<String, PlanError> {
        let Some(session) = self.session else { return Ok(text.to_owned()) };
        session.substituted(text, self.frame, &self.flow_settings)
    }

    fn table_name(&self, text: &str) -> Result<Vec<String>, PlanError> {
        crate::sql::name_parts(&self.substituted(text)?)
    }
}

/// Sorts a protobuf map, which has no order, so that a message is always lowered to the same plan.
fn sorted_options(map: &HashMap<String, String>) -> Options {
    let mut options: Options = map.iter().map(|(k, v)| (k.clone(), v.clone())).collect();
    options.sort();
    options
}

fn required<'a, T>(part: Option<&'a T>, what: &'static str) -> Result<&'a T, PlanError> {
    part.ok_or_else(|| PlanError::invalid(format!("{what} is missing")))
}

#[cfg(test)]
mod tests;
