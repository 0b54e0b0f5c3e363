//! Sends the rows that the expectations of a table drop to a topic.

use andiron_analyzer::resolve;
use andiron_engine::Session;
use andiron_engine::query::SideOutput;
use andiron_plan::spec::{Expr, Literal, Relation, RelationNode};
use andiron_plan::sql::expression;
use andiron_tables::relations::{extended, fails, filtered, only_if, projected};
use andiron_values::SparkError;

use super::definitions::{Name, TOPICS};
use super::expectations::{Counted, without};
use super::graph::{Edge, Node};
use super::statements::check_topic_name;
use super::topic;

/// The table property that names the topic.
pub(super) const TOPIC: &str = "pipelines.deadLetterTopic";

/// The column with the names of the expectations for which a row is dropped.
const VIOLATED: &str = "__violated_expectations";

/// Returns the rows that the target keeps. If it has dead letters, these rows refer to the input of the side output, which the
/// session's catalog has until the flow starts.
pub(super) async fn divide(
    session: &Session,
    node: &Node,
    edge: &Edge,
    counted: Counted,
) -> Result<(Relation, Option<SideOutput>), SparkError> {
    let Some(topic) = node.dataset.property(TOPIC) else {
        if !counted.drops.is_empty() && session.conf().get(TOPIC).is_some() {
            return Err(SparkError::unsupported(format!("{TOPIC} as a setting; it is a property of a table")));
        }
        return Ok((counted.kept(), None));
    };
    check(topic, node, edge)?;
    if counted.drops.is_empty() {
        return Ok((counted.kept(), None));
    }

    let names = counted.drops.iter().map(|(name, condition)| only_if(fails(condition), text(name)));
    let violated = Expr::function("array_compact", vec![Expr::function("array", names.collect())]);
    let input = extended(counted.query, [violated.alias(VIOLATED)]);
    let input_id = format!("the rows of the flow {}", edge.flow.name);
    session.catalog().remember(&input_id, resolve::stored(session, &input).await?)?;

    let all = Relation::new(RelationNode::CachedRemoteRelation { relation_id: input_id.clone() });
    let is_kept = expression(&format!("size({VIOLATED}) = 0"))?;
    let rows = letters(filtered(all.clone(), fails(&is_kept)), &edge.flow.target)?;
    resolve::stored(session, &rows).await?;
    let options = topic::producer_options(session, &edge.flow, topic);
    let output = SideOutput { input, input_id, rows, format: TOPICS.to_owned(), options };
    Ok((without(filtered(all, is_kept), VIOLATED), Some(output)))
}

fn check(topic: &str, node: &Node, edge: &Edge) -> Result<(), SparkError> {
    if node.is_materialized() {
        return Err(SparkError::unsupported(format!(
            "{TOPIC} for a materialized view, whose refreshes repeat its rows"
        )));
    }
    if edge.topics.contains(topic) {
        let message = format!("the flow reads its own dead-letter topic '{topic}'; choose another name");
        return Err(SparkError::illegal_argument(message));
    }
    check_topic_name(topic)
}

/// The columns of the Kafka sink.
fn letters(dropped: Relation, table: &Name) -> Result<Relation, SparkError> {
    let headers = vec![
        header("reason", text("expectation")),
        header("message", expression(&format!("array_join({VIOLATED}, ', ')"))?),
        header("table", text(&table.to_string())),
    ];
    // By default JSON has only milliseconds.
    let time = "yyyy-MM-dd'T'HH:mm:ss.SSSSSS";
    let formats = ["timestampFormat", &format!("{time}XXX"), "timestampNTZFormat", time].map(text);
    let row = expression(&format!("struct(* EXCEPT ({VIOLATED}))"))?;
    let value = Expr::function("to_json", vec![row, Expr::function("map", formats.into())]);
    Ok(projected(dropped, vec![value.alias("value"), Expr::function("array", headers).alias("headers")]))
}

fn header(name: &str, value: Expr) -> Expr {
    let key = text(&format!("andiron.dead.letter.{name}"));
    Expr::function("struct", vec![key.alias("key"), Expr::function("binary", vec![value]).alias("value")])
}

fn text(value: &str) -> Expr {
    Expr::Literal(Literal::String(value.to_owned()))
}
