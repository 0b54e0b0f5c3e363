//! SCD type 2: the table has a row for each run of upserts that agree in the tracked columns. The row starts at the run's first
//! event, has the values of its last, and ends at the next event. The second table has all events.
//!
//! A batch computes again those rows of a key that have not ended before its first event of that key. If all events of such a row
//! are earlier, the row itself stands for them. So a batch without late events needs no file of the second table.
//!
//! The table prevails over the second table, which may have the events of a failed batch, and knows nothing of an UPDATE or a
//! RESTORE. That adds only what no row shows: the earlier events of a run, and the deletes between rows.

use andiron_connector_api::connector::{Batch, ConnectorSession};
use andiron_plan::spec::StructType;
use andiron_plan::types::{quoted, simple_string};
use andiron_planner::Resolved;
use andiron_values::SparkError;

use super::{
    Conditions, Definition, END_AT, Events, HELD_START_AT, IS_DELETE, METADATA, Outcome, POSITION, PREFIX,
    RECORD_START_AT, SEQUENCE, START_AT, conformed, first_of_each, from_position, only_row, position, query,
};
use crate::merge::store_source;

/// The time of the batch that has brought an event.
const BATCH_MS: &str = "__spark_autocdc_batch_ms";
/// The sequence of the last event of a row.
const LAST_AT: &str = "__spark_autocdc_last_at";
/// Whether all events of a row precede those of the batch.
const IS_EARLIER: &str = "__spark_autocdc_is_earlier";
/// Whether an event begins a run, and whether it ends one. A delete is a run of its own.
const IS_FIRST: &str = "__spark_autocdc_is_first";
const IS_LAST: &str = "__spark_autocdc_is_last";
/// Whether an affected row is updated by the run before it.
const IS_UPDATED: &str = "__spark_autocdc_is_updated";

pub(super) async fn outcome(
    batch: &Batch<'_>,
    events: &Events,
    rows: &Resolved,
    table: &Resolved,
    log: Option<Resolved>,
) -> Result<Outcome, SparkError> {
    let session = batch.session;
    let definition = &events.definition;
    let keys = definition.key_list();
    let columns = rows.schema()?;
    let names = columns.fields.iter().map(|column| column.name.as_str());
    let own = names.filter(|name| !name.starts_with(PREFIX) && ![START_AT, END_AT].contains(name));
    let own = Vec::from_iter(own);
    let values = Vec::from_iter(own.iter().map(|name| quoted(name))).join(", ");

    let text = format!(
        "SELECT {} AS {POSITION}, {values}, {SEQUENCE}, {IS_DELETE}, {}L AS {BATCH_MS} FROM events",
        position(SEQUENCE, &events.sequence_type),
        batch.timestamp_ms
    );
    let new = query(session, &[("events", rows)], &text).await?;

    // A row of another writer has no metadata.
    let last = format!("coalesce(t.{METADATA}.{RECORD_START_AT}, t.{START_AT})");
    let text = format!(
        "SELECT t.*, {last} AS {LAST_AT}, {last} < e.{SEQUENCE} AS {IS_EARLIER}
         FROM t JOIN (SELECT {keys}, min({SEQUENCE}) AS {SEQUENCE} FROM events GROUP BY {keys}) e
         ON {} AND (t.{END_AT} IS NULL OR t.{END_AT} >= e.{SEQUENCE})",
        definition.same_key("t", "e")
    );
    let affected = store_source(session, &query(session, &[("t", table), ("events", rows)], &text).await?).await?;

    let mut inputs = vec![("events", &new), ("affected", &affected.rows)];
    // Of the events with one sequence, that with the highest value in the last column counts.
    let mut all = format!(
        "SELECT {values}, {SEQUENCE}, {IS_DELETE}, {SEQUENCE} AS {START_AT}, {highest}L AS {BATCH_MS} FROM events UNION ALL
         SELECT {values}, {LAST_AT}, false, if({IS_EARLIER}, {START_AT}, {LAST_AT}), {highest}L - 1 FROM affected UNION ALL
         SELECT {values}, {START_AT}, false, {START_AT}, 0L FROM affected WHERE NOT {IS_EARLIER} UNION ALL
         SELECT {values}, {END_AT}, true, {END_AT}, 0L FROM affected WHERE {END_AT} IS NOT NULL",
        highest = i64::MAX,
    );
    let logged;
    if let Some(log) = log {
        logged = needed_events(session, events, &new, &affected.rows, log).await?;
        inputs.push(("logged", &logged));
        all += &format!(" UNION ALL {}", hidden_events(definition, &own, &values));
    }
    let distinct =
        first_of_each(&format!("({all})"), &format!("{keys}, {SEQUENCE}"), &format!("{IS_DELETE}, {BATCH_MS} DESC"));

    let runs = runs(events, &columns, &own, &distinct);
    let source = query(session, &inputs, &changes(definition, &values, &runs)).await?;
    let conditions = Conditions {
        on: format!("{} AND t.{START_AT} = s.{HELD_START_AT}", definition.same_key("t", "s")),
        deletes: format!("s.{IS_DELETE}"),
        updates: format!("NOT s.{IS_DELETE}"),
    };
    Outcome::new(events, Some(new), source, &conditions)
}

/// The query for the source of the MERGE. A run updates the first affected row that starts within it, so a row whose start
/// a late event has moved keeps its identity value. Other runs are inserted, and other affected rows are deleted.
fn changes(definition: &Definition, values: &str, runs: &str) -> String {
    let columns = format!("{values}, {START_AT}, {END_AT}, {METADATA}");
    let order = format!("PARTITION BY {} ORDER BY {START_AT}, {IS_DELETE}", definition.key_list());
    let previous = |column: &str| format!("lag({column}) OVER ({order})");
    let next = |column: &str| format!("lead({column}) OVER ({order})");

    let next_start = next(START_AT);
    let updates_next =
        format!("NOT {IS_DELETE} AND {} AND ({END_AT} IS NULL OR {next_start} < {END_AT})", next(IS_DELETE));
    let previous_end = previous(END_AT);
    let is_within_previous = format!(
        "{IS_DELETE} AND NOT {} AND ({previous_end} IS NULL OR {START_AT} < {previous_end})",
        previous(IS_DELETE)
    );
    format!(
        "SELECT {columns}, {IS_DELETE}, {HELD_START_AT}
         FROM (
             SELECT *, if({updates_next}, {next_start}, {START_AT}) AS {HELD_START_AT},
                 {} = {START_AT} OR {is_within_previous} AS {IS_UPDATED}
             FROM ({runs} UNION ALL SELECT {columns}, true FROM affected))
         WHERE NOT coalesce({IS_UPDATED}, false)",
        previous(START_AT)
    )
}

/// The query for the logged events that agree with the affected rows, but that these do not show.
fn hidden_events(definition: &Definition, columns: &[&str], values: &str) -> String {
    let of_run = |name: &&str| format!("{}.{}", if definition.tracks(name) { "a" } else { "l" }, quoted(name));
    let of_run = Vec::from_iter(columns.iter().map(of_run)).join(", ");
    let has_begun = format!("{} AND l.{SEQUENCE} >= a.{START_AT}", definition.same_key("l", "a"));
    format!(
        "SELECT {of_run}, {SEQUENCE}, false, {SEQUENCE}, {BATCH_MS}
         FROM logged l JOIN affected a ON {has_begun} AND l.{SEQUENCE} < {LAST_AT}
         WHERE NOT {IS_DELETE} AND a.{START_AT} < {LAST_AT}
         UNION ALL
         SELECT {values}, {SEQUENCE}, true, {SEQUENCE}, {BATCH_MS}
         FROM logged l LEFT ANTI JOIN affected a ON {has_begun} AND (a.{END_AT} IS NULL OR l.{SEQUENCE} < a.{END_AT})
         WHERE {IS_DELETE}"
    )
}

/// The logged events of each key from its first new one on, and those of a run that has begun earlier and goes on until there.
async fn needed_events(
    session: &dyn ConnectorSession,
    events: &Events,
    new: &Resolved,
    affected: &Resolved,
    log: Resolved,
) -> Result<Resolved, SparkError> {
    let keys = events.definition.key_list();
    let text = format!(
        "SELECT {keys}, min({SEQUENCE}) AS {SEQUENCE}
         FROM (SELECT {keys}, {SEQUENCE} FROM events UNION ALL SELECT {keys}, {START_AT} FROM affected WHERE NOT {IS_EARLIER})
         GROUP BY {keys}"
    );
    let bounds = query(session, &[("events", new), ("affected", affected)], &text).await?;
    let position = position(SEQUENCE, &events.sequence_type);
    let text = format!("SELECT {position} FROM (SELECT min({SEQUENCE}) AS {SEQUENCE} FROM bounds)");
    let [lowest] = only_row(session, &query(session, &[("bounds", &bounds)], &text).await?).await?;

    let log = conformed(session, from_position(log, &lowest)?, &new.schema()?).await?;
    let same_key = events.definition.same_key("l", "b");
    let text = format!("SELECT * FROM l LEFT SEMI JOIN b ON {same_key} AND l.{SEQUENCE} >= b.{SEQUENCE}");
    query(session, &[("l", &log), ("b", &bounds)], &text).await
}

/// The query for the rows of the table that the events of another query make.
fn runs(batch: &Events, columns: &StructType, own: &[&str], events: &str) -> String {
    let definition = &batch.definition;
    let keys = definition.key_list();
    let order = format!("PARTITION BY {keys} ORDER BY {SEQUENCE}");
    let mut begins = format!("{IS_DELETE} OR coalesce(lag({IS_DELETE}) OVER ({order}), true)");
    let mut tracked = Vec::new();
    for column in columns.fields.iter().filter(|column| definition.tracks(&column.name)) {
        let name = quoted(&column.name);
        let type_text = simple_string(&column.data_type);
        let has_equality = !type_text.contains("map<") && !type_text.contains("variant");
        // JSON tells strings apart that the cast does not, and the cast keeps microseconds.
        tracked.push(if has_equality { name } else { format!("to_json({name}), CAST({name} AS STRING)") });
    }
    if !tracked.is_empty() {
        begins += &format!(" OR NOT (struct({0}) <=> lag(struct({0})) OVER ({order}))", tracked.join(", "));
    }

    // New events have null in a column that the source lacks, so the run keeps its last value.
    let so_far = "ROWS BETWEEN UNBOUNDED PRECEDING AND CURRENT ROW";
    let of_run = format!("PARTITION BY {keys}, {START_AT} ORDER BY {SEQUENCE} {so_far}");
    let last_value = |name: &&str| match quoted(name) {
        column if batch.has_column(name) => column,
        column => format!("last({column}, true) OVER ({of_run}) AS {column}"),
    };
    let last_values = Vec::from_iter(own.iter().map(last_value)).join(", ");
    let values = Vec::from_iter(own.iter().map(|name| quoted(name))).join(", ");
    format!(
        "SELECT {values}, {START_AT}, {END_AT}, named_struct('{RECORD_START_AT}', {SEQUENCE}) AS {METADATA}, {IS_DELETE}
         FROM (
             SELECT {last_values}, {SEQUENCE}, {IS_DELETE}, {START_AT}, {END_AT}, {IS_LAST}
             FROM (
                 SELECT {values}, {SEQUENCE}, {IS_DELETE},
                     max(CASE WHEN {IS_FIRST} THEN {START_AT} END) OVER ({order} {so_far}) AS {START_AT},
                     lead({SEQUENCE}) OVER ({order}) AS {END_AT},
                     coalesce(lead({IS_FIRST}) OVER ({order}), true) AS {IS_LAST}
                 FROM (SELECT *, {begins} AS {IS_FIRST} FROM ({events}))))
         WHERE {IS_LAST} AND NOT {IS_DELETE}"
    )
}
