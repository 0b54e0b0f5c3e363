//! Creates and alters temporary and permanent views.

use std::hash::RandomState;
use std::sync::Arc;

use andiron_analyzer::{ResolverSession, resolve};
use andiron_catalog::cache::{Source, ViewId};
use andiron_catalog::{Definition, GLOBAL_DATABASE, TemporaryView, databases, tables, views};
use andiron_plan::spec::{CreateView, NameParts, Relation, RelationNode, SchemaMode, View, ViewChange, ViewScope};
use andiron_values::datetime::now_ms;
use andiron_values::error::quote_name;
use andiron_values::{Exception, SparkError, settings};

use super::cache_command;
use super::table_command::read;

/// `createTempView` and its variants.
pub(crate) async fn from_dataframe(
    session: &ResolverSession,
    input: &Relation,
    name: &str,
    is_global: bool,
    replace: bool,
) -> Result<(), SparkError> {
    let (rows, key) = resolve::keyed(session, input).await?;
    // As in Spark, each read of the view has the same random values.
    let rows = rows.with_seeds(&RandomState::new())?;
    let view = TemporaryView { rows, definition: None, id: ViewId(Arc::new(Some(key))) };
    views::add_temporary(session, name, view, is_global, replace)
}

/// CREATE VIEW.
pub(super) async fn create(session: &ResolverSession, create: &CreateView) -> Result<(), SparkError> {
    let CreateView { name, scope, replace, if_not_exists, .. } = create;
    let mut view = create.view.clone();
    if view.schema_mode.is_some() {
        check_schema_modes_enabled(session)?;
    }

    if *scope != ViewScope::Permanent {
        let database = (*scope == ViewScope::Global).then_some(GLOBAL_DATABASE.to_owned());
        let name = Vec::from_iter(database.into_iter().chain(name.last().cloned()));
        return set_temporary(session, &name, view, *replace).await;
    }

    andiron_catalog::plugins::require_warehouse(session, name, "a view")?;
    databases::get(session, &[tables::parts(session, name)?.0]).await?;
    let is_table = tables::find(session, name).await?.is_some();
    if is_table || !replace && views::is_stored(session, name).await? {
        return match (if_not_exists, replace) {
            (true, _) => Ok(()),
            (false, true) => Err(not_a_view(name, "CREATE OR REPLACE VIEW", false)),
            (false, false) => Err(tables::exists(name)),
        };
    }

    let conf = session.conf();
    view.schema_mode = match view.schema_mode {
        Some(SchemaMode::Evolution) if !view.aliases.is_empty() => Some(SchemaMode::TypeEvolution),
        None if conf.version().major < 4 => None,
        None if conf.value(settings::VIEW_SCHEMA_MODES) => Some(Definition::default_schema_mode(conf)),
        None => Some(SchemaMode::Binding),
        stated => stated,
    };
    set_permanent(session, name, view, Some(now_ms())).await
}

/// Resolves a view with the session's database and settings.
async fn define(
    session: &ResolverSession,
    name: &[String],
    view: View,
    is_temporary: bool,
) -> Result<(Definition, andiron_planner::Resolved), SparkError> {
    let mut definition = Definition {
        name: name.join(".").to_lowercase(),
        view,
        columns: None,
        database: session.catalog().database(),
        settings: Some(session.conf().settings()),
        temporary_views: is_temporary.then(|| session.catalog().view_names().into_iter().collect()),
        created_ms: Some(now_ms()),
        has_earlier_names: false,
    };
    let rows = resolve::new_view(session, &definition).await?;
    let (columns, aliases) = (rows.schema()?, &definition.view.aliases);

    if !aliases.is_empty() && aliases.len() != columns.fields.len() {
        let (class, reason) = match aliases.len() < columns.fields.len() {
            true => ("TOO_MANY_DATA_COLUMNS", "too many"),
            false => ("NOT_ENOUGH_DATA_COLUMNS", "not enough"),
        };
        let message = format!(
            "Cannot create view {}, the reason is {reason} data columns:\nView columns: {}.\nData columns: {}.",
            quote_name(&definition.name),
            Vec::from_iter(aliases.iter().map(|(name, _)| quote_name(name))).join(", "),
            Vec::from_iter(columns.fields.iter().map(|field| quote_name(&field.name))).join(", "),
        );
        return Err(SparkError::analysis(&format!("CREATE_VIEW_COLUMN_ARITY_MISMATCH.{class}"), "21S01", message));
    }
    definition.columns = Some(columns);
    Ok((definition, rows))
}

/// `name` has two parts for a global view, and else one.
async fn set_temporary(
    session: &ResolverSession,
    name: &[String],
    view: View,
    replace: bool,
) -> Result<(), SparkError> {
    let columns = Vec::from_iter(view.aliases.iter().map(|(name, _)| name.clone()));
    let (definition, mut rows) = define(session, name, view, true).await?;
    if !columns.is_empty() {
        rows =
            session.resolved_over(rows, |input| RelationNode::ToDf { input: Box::new(input), columns }.into()).await?;
    }
    let view = TemporaryView { rows, definition: Some(Arc::new(definition)), id: ViewId::default() };
    views::add_temporary(session, name.last().map_or("", String::as_str), view, name.len() > 1, replace)
}

async fn set_permanent(
    session: &ResolverSession,
    name: &[String],
    view: View,
    created_ms: Option<i64>,
) -> Result<(), SparkError> {
    let name = views::full_name(session, name)?;
    let (definition, _) = define(session, &name, views::as_stored(session, &name, &view)?, false).await?;
    store(session, &name, Definition { created_ms, ..definition }).await
}

async fn store(session: &ResolverSession, name: &[String], definition: Definition) -> Result<(), SparkError> {
    views::store(session, name, definition).await?;
    cache_command::uncache_source(session, &Source::Table(tables::parts(session, name)?));
    Ok(())
}

/// ALTER VIEW.
pub(super) async fn alter(session: &ResolverSession, name: &NameParts, change: &ViewChange) -> Result<(), SparkError> {
    let (operation, suggests_table) = match change {
        ViewChange::Query(_) => ("ALTER VIEW ... AS", false),
        ViewChange::Rename(_) => ("ALTER VIEW ... RENAME TO", true),
        ViewChange::SetProperties(_) => ("ALTER VIEW ... SET TBLPROPERTIES", true),
        ViewChange::UnsetProperties(_) => ("ALTER VIEW ... UNSET TBLPROPERTIES", true),
        ViewChange::SchemaMode(_) => {
            check_schema_modes_enabled(session).map(|()| ("ALTER VIEW ... WITH SCHEMA", false))?
        }
    };
    if let Some(old) = views::temporary(session, name) {
        return match change {
            ViewChange::Query(new) => {
                let collation = old.definition.and_then(|old| old.view.collation.clone());
                set_temporary(session, name, View { collation, ..View::clone(new) }, true).await
            }
            ViewChange::Rename(to) => views::rename(session, name, to).await,
            ViewChange::SchemaMode(_) => Err(SparkError::analysis(
                "UNSUPPORTED_FEATURE.TEMPORARY_VIEW_WITH_SCHEMA_BINDING_MODE",
                "0A000",
                "The feature is not supported: Temporary views cannot have the WITH SCHEMA clause.",
            )),
            _ => Err(not_permanent(name, operation)),
        };
    }

    let Some(mut definition) = views::stored(session, name).await? else {
        tables::get(session, name).await?;
        return Err(not_a_view(name, operation, suggests_table));
    };
    let view = &mut definition.view;
    match change {
        ViewChange::Query(new) => {
            let view =
                View { query: new.query.clone(), text: new.text.clone(), aliases: Vec::new(), ..definition.view };
            return set_permanent(session, name, view, definition.created_ms).await;
        }
        ViewChange::Rename(to) => {
            views::rename(session, name, to).await?;
            return cache_command::uncache(session, name);
        }
        ViewChange::SetProperties(pairs) => {
            view.properties.retain(|(key, _)| pairs.iter().all(|(set, _)| set != key));
            for (key, value) in pairs.iter().cloned() {
                if key == "comment" { view.comment = Some(value) } else { view.properties.push((key, value)) }
            }
        }
        ViewChange::UnsetProperties(keys) => {
            view.properties.retain(|(key, _)| !keys.contains(key));
            view.comment.take_if(|_| keys.iter().any(|key| key == "comment"));
        }
        ViewChange::SchemaMode(mode) => {
            evolve(session, name, &mut definition).await?;
            definition.view.schema_mode = Some(*mode);
            definition.view.aliases.retain(|_| *mode != SchemaMode::Evolution);
            return store(session, name, definition).await;
        }
    }
    views::store(session, name, definition).await
}

/// Gives a permanent view that evolves the columns that it has now. One that cannot be read keeps its stored columns.
pub(super) async fn evolve(
    session: &ResolverSession,
    name: &[String],
    definition: &mut Definition,
) -> Result<(), SparkError> {
    let mode = definition.schema_mode(session.conf());
    if matches!(mode, SchemaMode::Evolution | SchemaMode::TypeEvolution)
        && let Ok(current) = session.analyze_schema(&read(&views::full_name(session, name)?)).await
    {
        match &mut definition.columns {
            Some(stored) if mode == SchemaMode::TypeEvolution => {
                for (stored, current) in stored.fields.iter_mut().zip(current.fields) {
                    (stored.data_type, stored.nullable) = (current.data_type, current.nullable);
                }
            }
            stored => *stored = Some(current),
        }
    }
    Ok(())
}

fn check_schema_modes_enabled(session: &ResolverSession) -> Result<(), SparkError> {
    if session.conf().value(settings::VIEW_SCHEMA_MODES) {
        return Ok(());
    }
    let message = format!(
        "The feature VIEW ... WITH SCHEMA ... is not enabled. Consider setting the config {} to true to enable this \
         capability.",
        settings::VIEW_SCHEMA_MODES.key
    );
    Err(SparkError::new(Exception::Parse, "FEATURE_NOT_ENABLED", "56038", message))
}

fn not_a_view(name: &[String], operation: &str, suggests_table: bool) -> SparkError {
    let (class, advice) =
        if suggests_table { ("USE_ALTER_TABLE", " Please use ALTER TABLE instead.") } else { ("NO_ALTERNATIVE", "") };
    let table = quote_name(&name.join("."));
    let message = format!("The table {table} does not support {operation}.{advice}");
    SparkError::analysis(&format!("EXPECT_VIEW_NOT_TABLE.{class}"), "42809", message)
        .with("tableName", table)
        .with("operation", operation)
}

/// The error of an operation on a temporary view that only permanent ones have.
pub(super) fn not_permanent(name: &[String], operation: &str) -> SparkError {
    let view = quote_name(&name.join("."));
    let message = format!("'{operation}' expects a permanent view but {view} is a temp view.");
    SparkError::analysis("EXPECT_PERMANENT_VIEW_NOT_TEMP", "42809", message)
        .with("viewName", view)
        .with("operation", operation)
}
