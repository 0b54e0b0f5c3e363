//! ALTER TABLE. No data file changes.

mod columns;

use andiron_connector_api::connector::ConnectorSession;
use andiron_iceberg_metadata::Properties;
use andiron_iceberg_metadata::catalog::Table;
use andiron_iceberg_metadata::commit;
use andiron_iceberg_metadata::draft::Draft;
use andiron_iceberg_metadata::evolution::{self, Dropped, SchemaUpdate, Term, change_partitioning};
use andiron_iceberg_metadata::partition::{Direction, NullOrder, SortField};
use andiron_iceberg_metadata::schema::Schema;
use andiron_iceberg_metadata::transform::Transform;
use andiron_plan::spec::{self, LayoutChange, NameParts, StructType, TableChange, TransformKind};
use andiron_store::Location;
use andiron_values::conf::Conf;
use andiron_values::{Exception, SparkError};

use self::columns::Columns;
use crate::types;

/// Commits one statement. After a conflict it is applied to the latest version. SET LOCATION is the property `location`.
pub(crate) async fn alter(
    session: &dyn ConnectorSession,
    table: &Table,
    change: &TableChange,
) -> Result<(), SparkError> {
    table.metadata.check_writable()?;
    let (conf, name) = (session.conf(), table.name());
    match commit::update(table, &|draft| edit(draft, conf, &name, change)).await.map_err(SparkError::from) {
        // Spark runs the other statements itself, and wraps this exception.
        Err(error) if error.exception() == Exception::IllegalArgument && !matches!(change, TableChange::Layout(_)) => {
            Err(SparkError::plain(Exception::Spark, format!("Unsupported table change: {}", error.message())))
        }
        committed => committed.map(drop),
    }
}

fn edit(draft: &mut Draft, conf: &Conf, table: &str, change: &TableChange) -> Result<(), SparkError> {
    let columns = |draft: &mut Draft, change: &dyn Fn(&mut Columns<'_>) -> Result<(), SparkError>| {
        let update = SchemaUpdate::new(draft.metadata());
        let mut columns = Columns { update, table, is_case_sensitive: conf.case_sensitive() };
        change(&mut columns)?;
        columns.update.apply(draft)
    };
    match change {
        TableChange::AddColumns(added) => columns(draft, &|columns| columns.add(added)),
        TableChange::DropColumns { names, if_exists } => columns(draft, &|columns| columns.delete(names, *if_exists)),
        TableChange::RenameColumn { name, to } => columns(draft, &|columns| columns.rename(name, to)),
        TableChange::ChangeColumns(changes) => {
            columns(draft, &|columns| changes.iter().try_for_each(|(name, change)| columns.change(name, change)))
        }
        TableChange::SetProperties(pairs) => set_properties(draft, conf, pairs),
        // A key that is not set is no error.
        TableChange::UnsetProperties { keys, .. } => {
            let set = keys.iter().filter(|key| draft.metadata().properties.contains_key(*key));
            draft.remove_properties(&Vec::from_iter(set.cloned()));
            Ok(())
        }
        TableChange::Layout(change) => change_layout(draft, conf, change),
        TableChange::ClusterBy(_) | TableChange::AddConstraint { .. } | TableChange::DropConstraint { .. } => {
            Err(SparkError::unsupported(format!("{} of an Iceberg table", change.name())))
        }
    }
}

fn set_properties(draft: &mut Draft, conf: &Conf, pairs: &[(String, String)]) -> Result<(), SparkError> {
    let reserved = |key, statement| {
        let message = format!(
            "Cannot specify the '{key}' because it's a reserved table property. Use ALTER TABLE ... {statement} instead."
        );
        Err(SparkError::plain(Exception::Unsupported, message))
    };
    let mut properties = Properties::new();
    for (key, value) in pairs {
        match key.to_ascii_lowercase().as_str() {
            "sort-order" => return reserved(key, "WRITE ORDERED BY"),
            "identifier-fields" => return reserved(key, "SET IDENTIFIER FIELDS"),
            "cherry-pick-snapshot-id" => return Err(SparkError::unsupported("cherry-picking an Iceberg snapshot")),
            lower @ "location" => properties.insert(lower.to_owned(), absolute(conf, value)?),
            lower @ "current-snapshot-id" => properties.insert(lower.to_owned(), value.clone()),
            _ => properties.insert(key.clone(), value.clone()),
        };
    }
    evolution::set_properties(draft, properties)
}

/// As in Iceberg, the case of names matters here, except in a sort order.
fn change_layout(draft: &mut Draft, conf: &Conf, change: &LayoutChange) -> Result<(), SparkError> {
    let dotted = |names: &[NameParts]| Vec::from_iter(names.iter().map(|name| name.join(".")));
    let mut update = SchemaUpdate::new(draft.metadata());
    let dropped = |given: &spec::Transform| match given.as_column() {
        Some(name) if evolution::find_field(&update.schema().fields, name).is_none() => Ok(Dropped::Name(name.clone())),
        _ => term(given).map(Dropped::Term),
    };
    match change {
        LayoutChange::AddPartitionField { transform, name } => {
            change_partitioning(draft, None, Some((&term(transform)?, name.as_deref())))
        }
        LayoutChange::DropPartitionField(transform) => change_partitioning(draft, Some(dropped(transform)?), None),
        LayoutChange::ReplacePartitionField { from, to, name } => {
            change_partitioning(draft, Some(dropped(from)?), Some((&term(to)?, name.as_deref())))
        }
        LayoutChange::Write { distribution, order } => {
            draft.set_sort_order(sort_fields(conf, update.schema(), order)?);
            let mode = distribution.map(|mode| ("write.distribution-mode".to_owned(), mode.to_owned()));
            evolution::set_properties(draft, mode.into_iter().collect())
        }
        LayoutChange::SetIdentifierFields(names) => {
            update.set_identifiers(&dotted(names)).and_then(|()| update.apply(draft))
        }
        LayoutChange::DropIdentifierFields(names) => {
            update.drop_identifiers(&dotted(names)).and_then(|()| update.apply(draft))
        }
    }
}

/// Iceberg's form of a sort order in a statement.
pub(crate) fn sort_fields(
    conf: &Conf,
    schema: &Schema,
    order: &[spec::SortField],
) -> Result<Vec<SortField>, SparkError> {
    let field = |spec::SortField { transform, ascending, nulls_first }: &spec::SortField| {
        let term = term(transform)?;
        Ok(SortField {
            source_id: evolution::sort_source(schema, &term, conf.case_sensitive())?,
            transform: term.transform,
            direction: if *ascending { Direction::Asc } else { Direction::Desc },
            null_order: if *nulls_first { NullOrder::NullsFirst } else { NullOrder::NullsLast },
        })
    };
    order.iter().map(field).collect()
}

/// A location as the metadata stores it.
pub(crate) fn absolute(conf: &Conf, location: &str) -> Result<String, SparkError> {
    if !Location::is_local(location) {
        return Ok(location.trim_end_matches('/').to_owned());
    }
    Ok(format!("file:{}", Location::parse_catalog(location, conf)?.absolute().plain().trim_end_matches('/')))
}

/// Iceberg's form of a transform in a statement.
pub(crate) fn term(given: &spec::Transform) -> Result<Term, SparkError> {
    let transform = match given.kind {
        TransformKind::Bucket(..=0) | TransformKind::Truncate(..=0) => {
            return Err(SparkError::illegal_argument(format!("Unsupported width for transform: {given}")));
        }
        TransformKind::Identity => Transform::Identity,
        TransformKind::Bucket(count) => Transform::Bucket(count),
        TransformKind::Truncate(width) => Transform::Truncate(width),
        TransformKind::Year => Transform::Year,
        TransformKind::Month => Transform::Month,
        TransformKind::Day => Transform::Day,
        TransformKind::Hour => Transform::Hour,
    };
    Ok(Term { transform, column: given.column.join(".") })
}

/// Adds the columns and fields that the table lacks, promotes types, and makes optional what `columns` has nullable.
pub(crate) fn union_by_name(
    draft: &mut Draft,
    columns: &StructType,
    is_case_sensitive: bool,
) -> Result<(), SparkError> {
    let mut update = SchemaUpdate::new(draft.metadata());
    update.union(&types::from_spark(&columns.without_collations())?, is_case_sensitive)?;
    update.apply(draft)
}
