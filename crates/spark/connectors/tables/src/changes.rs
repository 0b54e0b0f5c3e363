//! The changes of a database table, as the table of a Debezium topic has them, and the rows that they leave.
//!
//! After the table's own columns come `_op`, `_key`, `_source` and `_unavailable`. A row of a table without a key has a
//! `_key` that begins with `#`, which only repeated records and identical rows of one statement share.

mod fold;
mod rows;
mod upserts;

use andiron_plan::spec::{DataType, Expr, NamedExpr, Relation, RelationNode, StructField, StructType};
use andiron_plan::sql::expression;
use andiron_values::SparkError;

pub use self::upserts::Upserts;

pub const OP: &str = "_op";
const KEY: &str = "_key";
const SOURCE: &str = "_source";
const UNAVAILABLE: &str = "_unavailable";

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

/// The condition that a row is gone after a truncation, or after a new snapshot of a table without a key. The arguments
/// are structs with fields of `_source`, or null. A later time outweighs a lower position, since a new database starts low.
/// [`fold::Horizon::supersedes`] has the same rule.
fn is_superseded(truncation: &str, snapshot: &str) -> String {
    format!(
        "(coalesce(if(_source.position IS NULL, _source.committed_at < {truncation}.committed_at, \
            _source.position < {truncation}.position AND (_source.committed_at <= {truncation}.committed_at \
                OR _source.timestamp <= {truncation}.timestamp)), false) \
        OR coalesce(startswith(_key, '#') AND if(_source.snapshot, _source.committed_at < {snapshot}.committed_at, \
            _source.timestamp < {snapshot}.committed_at AND coalesce(_source.position <= {snapshot}.position, true)), false))"
    )
}

fn filtered(input: Relation, condition: Expr) -> Relation {
    RelationNode::Filter { input: Box::new(input), condition }.into()
}

fn projected(input: Relation, expressions: Vec<Expr>) -> Relation {
    RelationNode::Project { input: Box::new(input), expressions }.into()
}

fn with_columns<'a>(
    input: Relation,
    columns: impl IntoIterator<Item = (&'a str, String)>,
) -> Result<Relation, SparkError> {
    let named =
        |(name, sql): (&str, String)| Ok(NamedExpr { name: name.to_owned(), expr: expression(&sql)?, metadata: None });
    let columns = columns.into_iter().map(named).collect::<Result<_, SparkError>>()?;
    Ok(RelationNode::WithColumns { input: Box::new(input), columns }.into())
}

fn quoted(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\\', r"\\").replace('\'', r"\'"))
}

/// The rows that all changes of a topic leave. A large value is not followed through a change of its row's key.
pub fn current_rows(changes: Relation, columns: &StructType) -> Result<Relation, SparkError> {
    let unique = uuid::Uuid::new_v4().simple();
    let [truncation, snapshot, place, is_kept] = ["t", "s", "p", "k"].map(|name| format!("{name}_{unique}"));
    let mark = "named_struct('committed_at', _source.committed_at, 'position', _source.position, 'timestamp', _source.timestamp)";
    let latest = |condition: &str| format!("max(if({condition}, {mark}, NULL)) OVER ()");
    let marks = [(&*truncation, latest("_op = 't'")), (&*snapshot, latest("_op = 'r' AND startswith(_key, '#')"))];
    let remains = expression(&format!("_key IS NOT NULL AND NOT {}", is_superseded(&truncation, &snapshot)))?;
    let changes = filtered(with_columns(changes, marks)?, remains);

    // Within a partition the offset decides, whatever the timestamps are.
    let so_far = "OVER (PARTITION BY _key, _source.partition ORDER BY _source.offset)";
    let order = format!(
        "struct(max(_source.timestamp) {so_far}, max(_source.position) {so_far}, _source.partition, _source.offset)"
    );
    let changes = with_columns(changes, [(&*place, order)])?;

    let is_delete = "_op IN ('d', 'tombstone')";
    let of_key = "OVER (PARTITION BY _key)";
    let is_inserted_once = format!(
        "(_source.captured_ns IS NULL OR {place} = max({place}) OVER (PARTITION BY _key, _source.captured_ns)) \
        AND (_source.snapshot OR _source.position IS NULL OR {place} = max({place}) {of_key} \
            OR _source.run = max_by(_source.run, {place}) {of_key})"
    );
    let mut computed = vec![(
        &*is_kept,
        format!("if(startswith(_key, '#'), {is_inserted_once}, {place} = max({place}) {of_key} AND NOT {is_delete})"),
    )];
    let mut unknown = vec!["CAST(NULL AS STRING)".to_owned()];
    for column in captured_columns(columns).filter(|column| may_be_unavailable(column)) {
        let name = quoted(&column.name);
        let text = literal(&column.name);
        let is_left_out = format!("array_contains(_unavailable, {text})");
        let last = format!(
            "max_by(if({is_delete}, NULL, {name}), if({is_left_out} AND NOT {is_delete}, NULL, {place})) {of_key}"
        );
        computed.push((&column.name, last));
        unknown.push(format!("if({is_left_out} AND {name} IS NULL, {text}, NULL)"));
    }
    let rows = filtered(with_columns(changes, computed)?, Expr::attribute([&is_kept]));

    let unknown = format!("array_compact(array({}))", unknown.join(", "));
    let rows = with_columns(rows, [(UNAVAILABLE, format!("if(size({unknown}) > 0, {unknown}, NULL)"))])?;
    let kept = columns.fields.iter().filter(|column| column.name != OP);
    Ok(projected(rows, kept.map(|column| Expr::attribute([&column.name])).collect()))
}
