//! Earlier releases gave some columns without an alias other names than Spark does. If the query resumed under
//! Spark's names, its table or files would get a second column, and the first would be null from then on.

use andiron_analyzer::{ResolverSession, resolve};
use andiron_connector_api::checkpoint::CheckpointStore;
use andiron_plan::spec::Relation;
use andiron_planner::Resolved;
use andiron_values::{SparkError, settings};

/// Fails if a column of the query may have had another name in the batches of its checkpoint.
pub(super) async fn check(
    session: &ResolverSession,
    query: &Relation,
    rows: &Resolved,
    checkpoint: &CheckpointStore,
) -> Result<(), SparkError> {
    let has_generated_name = rows.columns.iter().any(|column| column.name.contains(['(', '[']));
    if !has_generated_name || checkpoint.has_spark_names().await? {
        return Ok(());
    }
    if !checkpoint.is_at_start().await?
        && let Some((earlier, present)) = renamed_column(session, query).await?
    {
        return Err(SparkError::illegal_argument(format!(
            "The column `{present}` has no alias, and earlier releases of Andiron named it `{earlier}`. To continue from \
             the checkpoint {}, give the column the name that its output has as an alias.",
            checkpoint.root().plain()
        )));
    }
    checkpoint.note_spark_names().await
}

/// The earlier and the present name of a column of a stream.
async fn renamed_column(session: &ResolverSession, query: &Relation) -> Result<Option<(String, String)>, SparkError> {
    let present = resolve::stored(session, query).await?;
    let earlier_session = session.with_settings(&session.conf().settings());
    earlier_session.conf().insert(settings::EARLIER_NAMES.key, "true");
    // A query that refers to a column by Spark's name has never run with the earlier ones.
    let Ok(earlier) = resolve::stored(&earlier_session, query).await else { return Ok(None) };
    if !earlier.is_streaming() {
        return Ok(None);
    }
    let mut names =
        earlier.columns.into_iter().zip(present.columns).map(|(earlier, present)| (earlier.name, present.name));
    Ok(names.find(|(earlier, present)| earlier != present))
}
