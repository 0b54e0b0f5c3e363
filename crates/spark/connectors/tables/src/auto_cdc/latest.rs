//! SCD type 1: the table has the last event of each key, unless that is a delete. The second table has the deletes.

use andiron_connector_api::connector::ConnectorSession;
use andiron_planner::Resolved;
use andiron_values::SparkError;

use super::{
    Conditions, Events, IS_DELETE, METADATA, Outcome, POSITION, SEQUENCE, UPSERT_SEQUENCE, from_position, position,
    query,
};

pub(super) async fn outcome(
    session: &dyn ConnectorSession,
    events: &Events,
    rows: &Resolved,
    deletes: Option<Resolved>,
) -> Result<Outcome, SparkError> {
    let definition = &events.definition;
    let mut source = rows.clone();
    if let Some(deletes) = deletes {
        let deletes = from_position(deletes, &events.lowest_position)?;
        let same_key = definition.same_key("e", "d");
        let text = format!("SELECT * FROM e LEFT ANTI JOIN d ON {same_key} AND d.{SEQUENCE} > e.{SEQUENCE}");
        source = query(session, &[("e", rows), ("d", &deletes)], &text).await?;
    }

    let mut remembered = None;
    if events.has_deletes {
        let position = position(SEQUENCE, &events.sequence_type);
        let keys = definition.key_list();
        let text = format!("SELECT {position} AS {POSITION}, {keys}, {SEQUENCE} FROM events WHERE {IS_DELETE}");
        remembered = Some(query(session, &[("events", rows)], &text).await?);
    }

    // A row of another writer has no sequence, and is older than every event.
    let held = format!("t.{METADATA}.{UPSERT_SEQUENCE}");
    let conditions = Conditions {
        on: definition.same_key("t", "s"),
        deletes: format!("s.{IS_DELETE} AND coalesce(s.{SEQUENCE} > {held}, true)"),
        updates: format!("NOT s.{IS_DELETE} AND coalesce(s.{SEQUENCE} >= {held}, true)"),
    };
    Outcome::new(events, remembered, source, &conditions)
}
