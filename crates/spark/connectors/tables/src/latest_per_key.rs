//! Which of a topic's records is the latest of its key, for the tables of topics and for upserts.

use andiron_plan::spec::{NamedExpr, Relation, RelationNode};
use andiron_plan::sql::expression;
use andiron_values::SparkError;

/// The transformation that keeps the last record of each key, and all records without a key. Of a key that is in
/// several partitions, as after partitions were added, the latest timestamp counts. It adds a column named `age`.
pub fn by_column(key: &str, age: &str) -> Result<impl FnOnce(Relation) -> Relation + use<>, SparkError> {
    let ages = [
        expression(&format!("row_number() OVER (PARTITION BY {key}, `partition` ORDER BY `offset` DESC)"))?,
        expression(&format!("row_number() OVER (PARTITION BY {key} ORDER BY `timestamp` DESC, `partition` DESC)"))?,
    ];
    let is_kept = expression(&format!("{age} = 1 OR {key} IS NULL"))?;
    let age = age.to_owned();

    Ok(move |mut records: Relation| {
        for expr in ages {
            let columns = vec![NamedExpr { name: age.clone(), expr, metadata: None }];
            let input = Box::new(RelationNode::WithColumns { input: Box::new(records), columns }.into());
            records = RelationNode::Filter { input, condition: is_kept.clone() }.into();
        }
        records
    })
}
