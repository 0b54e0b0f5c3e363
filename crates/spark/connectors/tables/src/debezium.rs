//! The changes of a database table, as the table of a Debezium topic has them, and the rows that they leave.
//!
//! After the table's own columns come `_op`, `_key`, `_source` and `_unavailable`. A row of a table without a key has a
//! `_key` that begins with `#`, which only repeated records and identical rows of one statement share.

mod batches;
mod checks;
mod current;
mod divergence;
mod duplicates;
mod erased;
mod fold;
mod horizon;
mod keyless;
mod retype;
mod rows;
mod run;
mod upserts;

use andiron_connector_api::connector::ConnectorSession;
use andiron_plan::spec::{
    DataType, Expr, Join, JoinCriteria, JoinKind, Relation, RelationNode, StructField, StructType,
};
use andiron_plan::sql::expression;
use andiron_planner::Resolved;
use andiron_values::SparkError;

pub use self::current::current_rows;
pub use self::divergence::OnDivergence;
pub use self::keyless::key_of_insert;
pub(crate) use self::retype::conversion;
pub use self::retype::{check_hints, retyped};
pub use self::run::{Flag, RunParts};
pub use self::upserts::Upserts;

pub const OP: &str = "_op";
const KEY: &str = "_key";
const SOURCE: &str = "_source";
const UNAVAILABLE: &str = "_unavailable";

/// The options of `to_json` that keep the microseconds, which the default formats cut off.
const JSON_TIME_FORMATS: &str =
    r#"'timestampFormat', "yyyy-MM-dd'T'HH:mm:ss.SSSSSSXXX", 'timestampNTZFormat', "yyyy-MM-dd'T'HH:mm:ss.SSSSSS""#;

/// Whether these are the columns of changes, or of a table that they are merged into.
pub fn has_source(columns: &StructType) -> bool {
    matches!(columns.field(SOURCE), Some(StructField { data_type: DataType::Struct(of), .. }) if of.field("key_change").is_some())
}

/// The columns of the captured table.
pub fn captured_columns(columns: &StructType) -> impl Iterator<Item = &StructField> {
    columns.fields.iter().filter(|column| ![OP, KEY, SOURCE, UNAVAILABLE].contains(&column.name.as_str()))
}

/// Whether a value of the column can be one that Debezium leaves out.
fn may_be_unavailable(column: &StructField) -> bool {
    matches!(column.data_type, DataType::String | DataType::Binary | DataType::Array { .. } | DataType::Map { .. })
}

fn filtered(input: Relation, condition: Expr) -> Relation {
    RelationNode::Filter { input: Box::new(input), condition }.into()
}

fn projected(input: Relation, expressions: Vec<Expr>) -> Relation {
    RelationNode::Project { input: Box::new(input), expressions }.into()
}

async fn selected(
    session: &dyn ConnectorSession,
    rows: Resolved,
    condition: &str,
    columns: &[&str],
) -> Result<Resolved, SparkError> {
    let condition = expression(condition)?;
    let columns = columns.iter().map(|sql| expression(sql)).collect::<Result<_, _>>()?;
    session.resolved_over(rows, |rows| projected(filtered(rows, condition), columns)).await
}

async fn join(
    session: &dyn ConnectorSession,
    sides: [Resolved; 2],
    kind: JoinKind,
    on: &str,
) -> Result<Resolved, SparkError> {
    let criteria = JoinCriteria::On(expression(on)?);
    let joined = |[left, right]: [Relation; 2]| {
        RelationNode::Join(Join { left: Box::new(left), right: Box::new(right), kind, criteria, is_lateral: false })
            .into()
    };
    session.resolved_over_all(sides, joined).await
}

/// The semi or anti join of a table's rows, by the expression `lookup`, with the column `_key` of `keys`.
async fn by_keys(
    session: &dyn ConnectorSession,
    rows: Resolved,
    keys: Resolved,
    lookup: &str,
    kind: JoinKind,
) -> Result<Resolved, SparkError> {
    let keys = selected(session, keys, "true", &["_key AS _op"]).await?;
    join(session, [rows, keys], kind, &format!("{lookup} = _op")).await
}

fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\\', r"\\").replace('\'', r"\'"))
}
