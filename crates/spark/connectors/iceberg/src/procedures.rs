//! CALL: the procedures of the namespace `system`, with Iceberg's parameters and results.

mod arguments;

use andiron_connector_api::connector::catalog_plugin::is_replaced;
use andiron_connector_api::connector::{ConnectorSession, catalog_plugin};
use andiron_iceberg_metadata::catalog::Table;
use andiron_iceberg_metadata::errors::validation;
use andiron_iceberg_metadata::maintenance::{self, DAY_MS, Expiry};
use andiron_iceberg_metadata::snapshot::MAIN;
use andiron_iceberg_metadata::{Properties, commit};
use andiron_plan::spec::{Expr, Relation};
use andiron_plan::sql::name_parts;
use andiron_tables::results::{relation, row};
use andiron_values::conf::Conf;
use andiron_values::datetime::now_ms;
use andiron_values::{Exception, SparkError};
use serde_json::{Value, json};

use crate::{compaction, reference};

#[derive(Clone, Copy)]
enum Procedure {
    AncestorsOf,
    ExpireSnapshots,
    RemoveOrphanFiles,
    RewriteDataFiles,
    RewriteManifests,
    RollbackToSnapshot,
    RollbackToTimestamp,
    SetCurrentSnapshot,
}

/// With the parameters that follow `table`.
const PROCEDURES: [(&str, Procedure, &str); 8] = [
    ("ancestors_of", Procedure::AncestorsOf, "snapshot_id long"),
    (
        "expire_snapshots",
        Procedure::ExpireSnapshots,
        "older_than timestamp, retain_last int, max_concurrent_deletes int, stream_results boolean, \
         snapshot_ids array<long>, clean_expired_metadata boolean",
    ),
    (
        "remove_orphan_files",
        Procedure::RemoveOrphanFiles,
        "older_than timestamp, location string, dry_run boolean, max_concurrent_deletes int, file_list_view string, \
         equal_schemes map<string, string>, equal_authorities map<string, string>, prefix_mismatch_mode string, \
         prefix_listing boolean, stream_results boolean",
    ),
    (
        "rewrite_data_files",
        Procedure::RewriteDataFiles,
        "strategy string, sort_order string, options map<string, string>, `where` string, branch string",
    ),
    ("rewrite_manifests", Procedure::RewriteManifests, "use_caching boolean, spec_id int, sort_by array<string>"),
    ("rollback_to_snapshot", Procedure::RollbackToSnapshot, "snapshot_id long NOT NULL"),
    ("rollback_to_timestamp", Procedure::RollbackToTimestamp, "`timestamp` timestamp NOT NULL"),
    ("set_current_snapshot", Procedure::SetCurrentSnapshot, "snapshot_id long, ref string"),
];

/// Arguments that are refused, unless they are false or name the main branch.
const REFUSED: [&str; 4] = ["clean_expired_metadata", "file_list_view", "branch", "sort_by"];

/// `name` follows that of the catalog. An argument may have a name.
pub(crate) async fn call(
    session: &dyn ConnectorSession,
    catalog: &str,
    name: &[String],
    arguments: &[(Option<String>, Expr)],
) -> Result<Relation, SparkError> {
    let name = name.join(".").to_lowercase();
    let known = PROCEDURES.iter().find(|(known, ..)| name.strip_prefix("system.") == Some(known));
    let Some((name, procedure, parameters)) = known else {
        let known = PROCEDURES.map(|(known, ..)| known).join(", ");
        let error = SparkError::unsupported(format!("the procedure {name}"));
        return Err(error.with_note(&format!("The procedures in {catalog}.system are {known}.")));
    };
    let given = arguments::evaluate(session, &format!("`table` string NOT NULL, {parameters}"), arguments).await?;
    if let Some(key) = REFUSED.iter().find(|key| given.get(key).is_some_and(|it| *it != false && *it != MAIN)) {
        return Err(SparkError::unsupported(format!("the argument {key} of {name}")));
    }
    if let Some(count @ ..=0) = given["max_concurrent_deletes"].as_i64() {
        return Err(SparkError::illegal_argument(format!(
            "max_concurrent_deletes should have value > 0, value: {count}"
        )));
    }

    let table = open(session.conf(), catalog, given["table"].as_str().unwrap_or_default()).await?;
    match procedure {
        Procedure::AncestorsOf => ancestors(&table, &given),
        Procedure::ExpireSnapshots => expire(&table, &given).await,
        Procedure::RemoveOrphanFiles => remove_orphans(session.conf(), &table, &given).await,
        Procedure::RewriteDataFiles => {
            let options = given["options"].as_object().into_iter().flatten();
            let options: Properties =
                options.filter_map(|(key, it)| Some((key.clone(), it.as_str()?.to_owned()))).collect();
            let [strategy, order, condition] = ["strategy", "sort_order", "where"].map(|key| given[key].as_str());
            Box::pin(compaction::rewrite_data_files(session, &table, strategy, order, &options, condition)).await
        }
        Procedure::RewriteManifests => rewrite_manifests(&table, &given).await,
        Procedure::RollbackToSnapshot | Procedure::RollbackToTimestamp => move_main(&table, &given, true).await,
        Procedure::SetCurrentSnapshot => move_main(&table, &given, false).await,
    }
}

async fn open(conf: &Conf, catalog: &str, text: &str) -> Result<Table, SparkError> {
    if text.trim().is_empty() {
        return Err(SparkError::illegal_argument("Cannot handle an empty identifier for parameter 'table'"));
    }
    let (current, is_plugged) =
        (catalog_plugin::current_namespace(conf)?, andiron_iceberg_metadata::catalogs::names(conf));
    let name = catalog_plugin::table_name(&current, &name_parts(text)?, &|name| is_plugged.iter().any(|it| it == name));
    let (other, rest) = (&name[0], name[1..].join("."));
    if other != catalog {
        let message = format!("Cannot run procedure in catalog '{catalog}': '{rest}' is a table in catalog '{other}'");
        return Err(SparkError::illegal_argument(message));
    }
    let table = reference::find(conf, &catalog_plugin::reference(&name)).await?;
    table.ok_or_else(|| {
        SparkError::plain(Exception::Spark, format!("Couldn't load table '{rest}' in catalog '{catalog}'"))
    })
}

fn ancestors(table: &Table, given: &Value) -> Result<Relation, SparkError> {
    let id = given["snapshot_id"].as_i64().or(table.metadata.current_snapshot_id).unwrap_or(-1);
    let rows = table.metadata.ancestors(Some(id));
    match Vec::from_iter(rows.map(|it| json!({"snapshot_id": it.snapshot_id, "timestamp": it.timestamp_ms}))) {
        rows if rows.is_empty() => Err(SparkError::illegal_argument(format!("Cannot find snapshot: {id}"))),
        rows => relation("snapshot_id long, `timestamp` long", &rows),
    }
}

async fn expire(table: &Table, given: &Value) -> Result<Relation, SparkError> {
    if let Some(count @ ..=0) = given["retain_last"].as_i64() {
        let message = format!("Number of snapshots to retain must be at least 1, cannot be: {count}");
        return Err(SparkError::illegal_argument(message));
    }
    let expiry = Expiry {
        older_than_ms: given["older_than"].as_i64(),
        main_older_than_ms: None,
        retain_last: given["retain_last"].as_u64().map(|count| count as usize),
        snapshot_ids: given["snapshot_ids"].as_array().into_iter().flatten().filter_map(Value::as_i64).collect(),
    };
    let (_, deleted) = maintenance::expire(table, &expiry).await?;
    let [data, positions, equalities] = deleted.content_files;
    let counts = [
        ("deleted_data_files_count", data),
        ("deleted_position_delete_files_count", positions),
        ("deleted_equality_delete_files_count", equalities),
        ("deleted_manifest_files_count", deleted.manifests),
        ("deleted_manifest_lists_count", deleted.manifest_lists),
        ("deleted_statistics_files_count", deleted.statistics_files),
    ];
    row(&counts.map(|(name, count)| (name, "long", count.into())))
}

async fn remove_orphans(conf: &Conf, table: &Table, given: &Value) -> Result<Relation, SparkError> {
    let older_than_ms = given["older_than"].as_i64().unwrap_or(now_ms() - 3 * DAY_MS);
    let is_testing = conf.get("spark.testing").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    if older_than_ms > now_ms() - DAY_MS && !is_testing {
        return Err(SparkError::illegal_argument(
            "Cannot remove orphan files with an interval less than 24 hours. A running write has files that are not \
             committed yet, and would lose them.",
        ));
    }
    // All files of the real table would be orphans of the local one.
    if given["location"].is_string() && is_replaced(conf, table.catalog.name()) {
        return Err(SparkError::unsupported("the `location` of remove_orphan_files with `--local-catalog`"));
    }
    let folder = given["location"].as_str().unwrap_or(&table.metadata.location);
    let is_dry_run = given["dry_run"] == true;
    if !is_dry_run {
        table.io.check_deletion(folder, "remove orphan files")?;
    }
    let orphans = maintenance::orphans(table, folder, i64::MIN..older_than_ms).await?;
    maintenance::check_only_table(table, folder, &orphans).await?;
    if !is_dry_run {
        delete_orphans(table, folder, &orphans).await?;
    }
    // Hadoop lists a local file with its scheme.
    let shown = |path: &String| if path.starts_with('/') { format!("file:{path}") } else { path.clone() };
    let rows = Vec::from_iter(orphans.iter().map(|path| json!({"orphan_file_location": shown(path)})));
    relation("orphan_file_location string NOT NULL", &rows)
}

/// Fails unless all are gone, since the procedure's result lists them as deleted.
async fn delete_orphans(table: &Table, folder: &str, orphans: &[String]) -> Result<(), SparkError> {
    let deleted = table.io.discard(orphans).await;
    if deleted == orphans.len() {
        return Ok(());
    }
    let message = format!(
        "Only {deleted} of {} orphan files in {folder} could be deleted. Check the permission to delete there; \
         `dry_run => true` lists the rest.",
        orphans.len()
    );
    Err(SparkError::plain(Exception::Spark, message))
}

async fn rewrite_manifests(table: &Table, given: &Value) -> Result<Relation, SparkError> {
    let id = given["spec_id"].as_i64().map_or(table.metadata.default_spec_id, |id| id as i32);
    if table.metadata.spec_by_id(id).is_none() {
        return Err(SparkError::illegal_argument(format!("Invalid spec id {id}")));
    }
    let snapshot = commit::rewrite_manifests(table, id).await?;
    let count = |key| snapshot.as_ref().and_then(|snapshot| snapshot.count(key)).unwrap_or(0).into();
    row(&[
        ("rewritten_manifests_count", "int NOT NULL", count("manifests-replaced")),
        ("added_manifests_count", "int NOT NULL", count("manifests-created")),
    ])
}

/// Makes the snapshot the current one that the arguments give by its id, a reference or a time.
async fn move_main(table: &Table, given: &Value, is_rollback: bool) -> Result<Relation, SparkError> {
    let (metadata, previous) = (&table.metadata, table.metadata.current_snapshot_id);
    let id = match (given["snapshot_id"].as_i64(), given["ref"].as_str(), given["timestamp"].as_i64()) {
        (Some(id), None, _) => id,
        (None, Some(name), _) => {
            let missing = || validation(format!("Cannot find matching snapshot ID for ref {name}"));
            metadata.refs.get(name).ok_or_else(missing)?.snapshot_id
        }
        (None, None, Some(time)) => {
            let missing =
                || SparkError::illegal_argument(format!("Cannot roll back, no valid snapshot older than: {time}"));
            metadata.ancestors(previous).find(|snapshot| snapshot.timestamp_ms < time).ok_or_else(missing)?.snapshot_id
        }
        _ => return Err(SparkError::illegal_argument("Either snapshot_id or ref must be provided, not both")),
    };
    maintenance::set_current_snapshot(table, id, is_rollback).await?;
    row(&[
        ("previous_snapshot_id", if is_rollback { "long NOT NULL" } else { "long" }, previous.into()),
        ("current_snapshot_id", "long NOT NULL", id.into()),
    ])
}
