//! The procedure `rewrite_data_files`.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use andiron_connector_api::connector::ConnectorSession;
use andiron_iceberg_metadata::Properties;
use andiron_iceberg_metadata::catalog::Table;
use andiron_iceberg_metadata::commit::{Change, Removal};
use andiron_iceberg_metadata::manifest::{read_entries, read_list};
use andiron_iceberg_metadata::predicate::Predicate;
use andiron_iceberg_metadata::scan::{ScanFile, plan};
use andiron_iceberg_metadata::snapshot::Operation;
use andiron_iceberg_metadata::transform::Transform;
use andiron_plan::spec::{Expr, LayoutChange, NameParts, Parameters, Relation, Statement, TableChange, TableOperation};
use andiron_plan::sql;
use andiron_tables::relations::projected;
use andiron_tables::results;
use andiron_tables::same_name;
use andiron_values::{Options, SparkError};
use serde_json::json;

use super::options::{RewriteOptions, Strategy};
use super::{Compaction, file_size};
use crate::options::writing;
use crate::{alter, files, scan};

#[derive(Default)]
struct Counts {
    rewritten: usize,
    added: usize,
    bytes: i64,
    failed: usize,
    removed_deletes: usize,
}

/// The texts are its arguments `strategy`, `sort_order` and `where`. Returns its row.
pub(crate) async fn rewrite_data_files(
    session: &dyn ConnectorSession,
    table: &Table,
    strategy: Option<&str>,
    sort_order: Option<&str>,
    options: &Properties,
    condition: Option<&str>,
) -> Result<Relation, SparkError> {
    table.metadata.check_writable()?;
    let mut compaction = Compaction::new(session, table);
    let strategy = choose_order(&mut compaction, strategy, sort_order).await?;
    let filter = match condition {
        Some(text) => filter(session, table, text).await.map_err(|error| {
            SparkError::illegal_argument(format!("Cannot parse predicates in where option: {text}"))
                .with_note(error.message())
        })?,
        None => Predicate::True,
    };
    let options = RewriteOptions::new(options, &table.metadata, strategy)?;
    compaction.keeps_sequence_number = options.keeps_sequence_number;
    compaction.options = Options::new([
        (writing::TARGET_FILE_SIZE_BYTES.key, options.file_bytes().to_string()),
        (writing::OUTPUT_SPEC_ID.key, options.spec_id.to_string()),
        (writing::USE_TABLE_DISTRIBUTION_AND_ORDERING.key, (strategy != Strategy::ZOrder).to_string()),
    ]);

    // The files of earlier specs count as one partition, since their rows may belong to any.
    let mut partitions = BTreeMap::<_, Vec<_>>::new();
    for file in plan(table, table.metadata.current_snapshot(), &filter).await? {
        let data = &file.data.file;
        let partition = (data.spec_id == table.metadata.default_spec_id).then(|| data.partition.clone());
        partitions.entry(partition.filter(|values| values.iter().any(Option::is_some))).or_default().push(file);
    }
    let counts = rewrite(&compaction, &options.groups(partitions.into_values()), &options).await?;
    results::row(&[
        ("rewritten_data_files_count", "int NOT NULL", json!(counts.rewritten)),
        ("added_data_files_count", "int NOT NULL", json!(counts.added)),
        ("rewritten_bytes_count", "long NOT NULL", json!(counts.bytes)),
        ("failed_data_files_count", "int NOT NULL", json!(counts.failed)),
        ("removed_delete_files_count", "int NOT NULL", json!(counts.removed_deletes)),
    ])
}

async fn filter(session: &dyn ConnectorSession, table: &Table, text: &str) -> Result<Predicate, SparkError> {
    let columns = scan::without_rows(session, table)?;
    match scan::predicate(session, table, &columns, &sql::expression_in(text, session.conf().dialect())?).await? {
        (Predicate::True, false) => Err(SparkError::illegal_argument("It is no comparison of columns with constants.")),
        (predicate, _) => Ok(predicate),
    }
}

/// Sets the order of the new files.
async fn choose_order(
    compaction: &mut Compaction<'_>,
    strategy: Option<&str>,
    sort_order: Option<&str>,
) -> Result<Strategy, SparkError> {
    let (session, table) = (compaction.session, compaction.read);
    let invalid = |message: String| Err(SparkError::illegal_argument(message));
    let text = match (strategy.map(str::to_lowercase).as_deref(), sort_order) {
        (None | Some("binpack"), None) => return Ok(Strategy::BinPack),
        (Some("sort"), None) if table.metadata.sort_order().fields.is_empty() => {
            return invalid(format!(
                "Cannot sort data without a valid sort order, table '{}' is unsorted and no sort order is provided",
                table.name()
            ));
        }
        (Some("sort"), None) => return Ok(Strategy::Sort),
        (None | Some("sort"), Some(text)) => text,
        (Some("binpack"), Some(_)) => {
            return invalid(format!(
                "Cannot set rewrite mode, it has already been set to {}",
                Strategy::BinPack.name()
            ));
        }
        (Some(other), _) => {
            return invalid(format!("unsupported strategy: {other}. Only binpack or sort is supported"));
        }
    };

    if let Some(mut names) = z_order(text) {
        let columns = scan::without_rows(session, table)?;
        let chosen = |rows| projected(rows, names.iter().map(Expr::attribute).collect());
        if let Err(error) = session.resolved_over(columns, chosen).await {
            return invalid(format!("Cannot find a column of {text}: {}", error.message()));
        }
        let (schema, fields) = (table.metadata.schema(), &table.metadata.spec().fields);
        let constants = fields.iter().filter(|field| field.transform == Transform::Identity);
        let constants = Vec::from_iter(constants.filter_map(|field| schema.name_of(field.source_id)));
        names.retain(|name| !constants.iter().any(|constant| same_name(constant, &name.join("."))));
        if names.is_empty() {
            return invalid("Cannot ZOrder, all columns provided were identity partition columns".to_owned());
        }
        compaction.z_order = names;
        return Ok(Strategy::ZOrder);
    }
    match sql::statement(&format!("ALTER TABLE t WRITE ORDERED BY {text}"), &Parameters::default()) {
        Ok(Statement::OnTable {
            operation: TableOperation::Alter(TableChange::Layout(LayoutChange::Write { order, .. })),
            ..
        }) => {
            let mut draft = table.draft();
            draft.set_sort_order(alter::sort_fields(session.conf(), table.metadata.schema(), &order)?);
            compaction.sorted = Arc::new(draft.metadata().clone());
            Ok(Strategy::Sort)
        }
        _ if text.to_lowercase().contains("zorder") => {
            invalid(format!("Cannot mix identity sort columns and a Zorder sort expression: {text}"))
        }
        _ => invalid(format!("Unable to parse sortOrder: {text}")),
    }
}

/// The columns of `zorder(a, b)`.
fn z_order(text: &str) -> Option<Vec<NameParts>> {
    let Ok(Expr::Function(call)) = sql::expression(text) else { return None };
    let name = |argument: &Expr| match argument {
        Expr::Attribute { name, .. } => Some(name.clone()),
        _ => None,
    };
    let is_z_order = call.name.eq_ignore_ascii_case("zorder") && !call.arguments.is_empty();
    call.arguments.iter().map(name).collect::<Option<_>>().filter(|_| is_z_order)
}

/// With partial progress the groups are spread over several commits, of which some may fail.
async fn rewrite(
    compaction: &Compaction<'_>,
    groups: &[Vec<ScanFile>],
    options: &RewriteOptions,
) -> Result<Counts, SparkError> {
    let (mut table, mut counts, mut failures) = (compaction.read.clone(), Counts::default(), 0);
    if groups.is_empty() {
        return Ok(counts);
    }
    let (commits_max, failures_max) = options.commits_max.unwrap_or((1, 0));
    for groups in groups.chunks(groups.len().div_ceil(commits_max)) {
        let files = || groups.iter().flatten();
        match compaction.run(&table, groups).await {
            Ok((latest, added)) => {
                table = latest;
                counts.rewritten += files().count();
                counts.added += added;
                counts.removed_deletes +=
                    files().flat_map(|file| &file.deletes).filter(|it| it.file.is_deletion_vector()).count();
                counts.bytes += files().map(file_size).sum::<i64>();
            }
            Err(error) if failures < failures_max => {
                tracing::warn!(%error, table = table.name(), "a part of a compaction failed; its files stay");
                counts.failed += files().count();
                failures += 1;
            }
            Err(error) => return Err(error),
        }
    }
    if options.removes_dangling_deletes {
        counts.removed_deletes += remove_dangling_deletes(&table).await?;
    }
    Ok(counts)
}

/// Removes the delete files that apply to no data file, and returns their number.
async fn remove_dangling_deletes(table: &Table) -> Result<usize, SparkError> {
    let metadata = &table.metadata;
    // Iceberg leaves those of a table that has never had partitions to the commits that remove data files.
    let has_partitions = metadata.partition_specs.len() > 1 || !metadata.spec().is_unpartitioned();
    let Some(snapshot) = metadata.current_snapshot().filter(|_| has_partitions) else { return Ok(0) };
    let files = plan(table, Some(snapshot), &Predicate::True).await?;
    let needed: HashSet<_> = files.iter().flat_map(|file| &file.deletes).map(|delete| delete.file.key()).collect();

    let mut dangling = Vec::new();
    for manifest in read_list(table, snapshot).await?.iter().filter(|manifest| manifest.has_deletes) {
        let entries = read_entries(table, manifest).await?.into_iter();
        dangling.extend(entries.filter(|entry| entry.is_live() && !needed.contains(&entry.file.key())));
    }
    let count = dangling.len();
    if count > 0 {
        let change = Change { operation: Operation::Replace, removed: Removal::Files(dangling), ..Change::default() };
        files::commit(table, &change).await?;
    }
    Ok(count)
}
