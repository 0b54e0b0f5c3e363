//! The steps from the rows of the Kafka source to those of a topic's table.

use std::collections::HashSet;

use andiron_plan::spec::{DataType, Expr, Relation, RelationNode, StructType};
use andiron_plan::sql::expression;
use andiron_tables::latest_per_key;
use andiron_values::SparkError;

/// Keeps what compaction would keep.
pub(super) fn latest_per_key(records: Relation) -> Result<Relation, SparkError> {
    let latest = latest_per_key::by_column("key", "age")?;
    filtered(latest(filtered(records, "key IS NOT NULL")?), "value IS NOT NULL")
}

fn filtered(input: Relation, condition: &str) -> Result<Relation, SparkError> {
    Ok(RelationNode::Filter { input: Box::new(input), condition: expression(condition)? }.into())
}

/// The columns of the table, with the whole value as the first.
pub(super) fn decoded(records: Relation, key: Expr, value: Expr, includes_raw: bool) -> Relation {
    let mut expressions = vec![value.alias("value"), key.alias("key")];
    expressions.extend(["partition", "offset", "timestamp", "headers"].map(|name| Expr::attribute([name])));
    if includes_raw {
        expressions.extend(["key", "value"].map(|name| Expr::attribute([name]).alias(format!("raw_{name}"))));
    }
    RelationNode::Project { input: Box::new(records), expressions }.into()
}

/// Replaces the first column with its fields, if it has any. A field with the name of another column gets a prefix.
pub(super) fn flattened(rows: Relation, schema: &StructType) -> Relation {
    let Some((value, others)) = schema.fields.split_first() else { return rows };
    let DataType::Struct(StructType { fields }) = &value.data_type else { return rows };

    let mut expressions = vec![Expr::Star { target: vec![value.name.clone()], plan_id: None, except: Vec::new() }];
    expressions.extend(others.iter().map(|column| Expr::attribute([&column.name])));
    let flat = RelationNode::Project { input: Box::new(rows), expressions }.into();

    let collides = |name: &str| others.iter().any(|column| column.name.eq_ignore_ascii_case(name));
    if !fields.iter().any(|field| collides(&field.name)) {
        return flat;
    }
    let mut columns: Vec<String> = fields.iter().chain(others).map(|field| field.name.clone()).collect();
    let mut taken: HashSet<String> = columns.iter().map(|name| name.to_lowercase()).collect();
    for name in columns[..fields.len()].iter_mut().filter(|name| collides(name)) {
        while !taken.insert(name.to_lowercase()) {
            name.insert_str(0, "value_");
        }
    }
    RelationNode::ToDf { input: Box::new(flat), columns }.into()
}
