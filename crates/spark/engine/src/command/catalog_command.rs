//! The operations of `spark.catalog`, and the SHOW and DESCRIBE statements.

use andiron_catalog::tables::{self, CATALOG};
use andiron_catalog::{DEFAULT_DATABASE, GLOBAL_DATABASE};
use andiron_catalog::{databases, namespaces, restriction, views};
use andiron_plan::spec::{
    CatalogOperation as Op, CreateTable, DataType, Expr, Literal, LocalRelation, NameParts, Relation, RelationNode,
    SaveMode, StructField, StructType, clustering,
};
use andiron_plan::sql::name_parts;
use andiron_plan::types::{schema_from_text, simple_string};
use andiron_resolver::ResolverSession;
use andiron_values::options::redacted;
use andiron_values::{SparkError, settings};

use crate::command::table_command::{self, read};
use crate::command::{cache_command, show_table};

type Rows = Result<Relation, SparkError>;

const TABLE: &str =
    "name string, catalog string, namespace array<string>, description string, tableType string, isTemporary boolean";
const DATABASE: &str = "name string, catalog string, description string, locationUri string";
const COLUMN: &str = "name string, description string, dataType string, nullable boolean, isPartition boolean, isBucket boolean, isCluster boolean";

/// A relation of literal rows. The schema is in DDL.
pub(crate) fn rows(schema: &str, rows: impl IntoIterator<Item = Vec<Expr>>) -> Rows {
    let DataType::Struct(schema) = schema_from_text(schema)? else {
        return Err(SparkError::internal("the schema of a result is not a struct"));
    };
    let rows: Vec<_> = rows.into_iter().collect();
    if rows.is_empty() {
        return Ok(RelationNode::LocalRelation(LocalRelation { data: None, schema: Some(schema) }).into());
    }
    let columns = schema.fields.into_iter().map(|field| field.name).collect();
    Ok(RelationNode::ToDf { input: Box::new(RelationNode::Values { rows }.into()), columns }.into())
}

pub(crate) fn text(value: impl Into<String>) -> Expr {
    Expr::Literal(Literal::String(value.into()))
}

fn boolean(value: bool) -> Expr {
    Expr::Literal(Literal::Boolean(value))
}

fn optional(value: Option<&str>) -> Expr {
    value.map_or(Expr::Literal(Literal::Null(DataType::String)), text)
}

fn comment(field: &StructField) -> Expr {
    optional(field.metadata.get("comment").and_then(|comment| comment.as_str()))
}

fn flag(value: bool) -> Rows {
    rows("value boolean", [vec![boolean(value)]])
}

/// Matches a pattern of SHOW, in which `*` stands for any characters and `|` separates alternatives.
fn matches(pattern: &str, name: &str) -> bool {
    pattern.split('|').any(|pattern| {
        let pattern = regex::escape(pattern.trim()).replace("\\*", ".*");
        regex::Regex::new(&format!("(?i)^(?:{pattern})$")).is_ok_and(|pattern| pattern.is_match(name))
    })
}

fn matching(mut names: Vec<String>, pattern: Option<&str>) -> Vec<String> {
    names.retain(|name| pattern.is_none_or(|pattern| matches(pattern, name)));
    names.sort();
    names
}

/// Runs an operation and returns its result.
pub(crate) async fn run(session: &ResolverSession, operation: &Op) -> Rows {
    let catalog = session.catalog();
    let qualified =
        |database: &Option<String>, name: &NameParts| database.iter().chain(name).cloned().collect::<NameParts>();

    match operation {
        Op::CurrentDatabase => rows("current_database string", [vec![text(catalog.database())]]),
        Op::CurrentCatalog => rows("current_catalog string", [vec![text(CATALOG)]]),
        Op::ListCatalogs { pattern } => {
            let names = matching(vec![CATALOG.to_owned()], pattern.as_deref());
            rows("name string, description string", names.iter().map(|name| vec![text(name), optional(None)]))
        }
        Op::ListDatabases { pattern } => {
            let names = matching(databases::names(session).await?, pattern.as_deref());
            rows(DATABASE, names.iter().map(|name| database_row(session, name)).collect::<Result<Vec<_>, _>>()?)
        }
        Op::GetDatabase { database } => {
            rows(DATABASE, [database_row(session, &databases::get(session, &name_parts(database)?).await?)?])
        }
        Op::DatabaseExists { database } => flag(databases::exists(session, &name_parts(database)?).await?),
        Op::ListTables { database, pattern } | Op::ListViews { database, pattern } => {
            let (database, mut found) = (database.as_deref().map(name_parts).transpose()?, Vec::new());
            let only_views = matches!(operation, Op::ListViews { .. });
            for name in listed(session, database.as_ref(), pattern.as_deref(), only_views).await? {
                found.push(table_row(session, &name).await?);
            }
            rows(TABLE, found)
        }
        Op::GetTable { table, database } => {
            let name = qualified(database, table);
            if is_topic(session, &name).await? {
                session.resolve(&read(&name)).await?;
            }
            rows(TABLE, [table_row(session, &name).await?])
        }
        Op::TableExists { table, .. } if table_command::as_path(session, table).is_some() => {
            flag(session.resolve(&read(table)).await.is_ok())
        }
        Op::TableExists { table, database } => flag(exists(session, &qualified(database, table)).await?),
        Op::IsDeltaTable { path } => flag(table_command::delta().schema(path, session.conf()).await?.is_some()),
        Op::Report(statement) => crate::command::rows_of(session, statement).await,
        Op::ListColumns { table, database } => columns(session, &qualified(database, table)).await,
        Op::ListPartitions { table } => show_table::partitions(session, table).await,
        Op::CreateTableText { table } => show_table::create_statement(session, table).await,
        Op::TableInformation { database, pattern } => {
            let mut found = Vec::new();
            for name in listed(session, database.as_ref(), Some(pattern), false).await? {
                let information = show_table::information(session, &name).await?;
                found.push([shown_table(session, &name), vec![text(information)]].concat());
            }
            rows("namespace string, tableName string, isTemporary boolean, information string", found)
        }
        Op::TableProperties { table } => {
            let properties = described(session, table).await?.into_iter().flat_map(|entry| entry.properties);
            rows("key string, value string", properties.map(|(key, value)| vec![text(key), text(value)]))
        }
        Op::FunctionExists { function, database } => {
            flag(andiron_resolver::resolve::function_exists(session, &qualified(database, function).join("."))?)
        }
        Op::DropTempView { view } => flag(catalog.drop_view(view)),
        Op::DropGlobalTempView { view } => {
            flag(views::drop_temporary(session, &[GLOBAL_DATABASE.to_owned(), view.clone()]))
        }
        Op::IsCached { table } => {
            entry(session, table).await?;
            flag(!cache_command::entries(session, &read(table)).await.is_empty())
        }
        Op::CreateTable { table, path, source, description, schema, options } => {
            let provider = source.clone().unwrap_or_else(|| session.conf().default_format());
            let has_log = session.connectors().table_format(&provider).is_some();
            let create = CreateTable {
                must_exist: false,
                name: table.clone(),
                schema: schema.as_ref().map(|schema| if has_log { schema.clone() } else { nullable_columns(schema) }),
                provider: Some(provider),
                location: path.clone(),
                options: options.clone(),
                properties: Vec::new(),
                partitioning: Vec::new(),
                comment: description.clone(),
                query: None,
                // The client sends the operation again whenever its DataFrame is used.
                mode: SaveMode::Ignore,
            };
            crate::command::create_table::create_table(session, &create).await?;
            Ok(read(table))
        }
        other => run_without_result(session, other).await.map(|()| RelationNode::OneRow.into()),
    }
}

/// Makes the top-level columns nullable, because file-based tables do not enforce NOT NULL.
fn nullable_columns(schema: &StructType) -> StructType {
    StructType::new(schema.fields.iter().map(|field| StructField { nullable: true, ..field.clone() }))
}

/// Runs an operation that has no result.
async fn run_without_result(session: &ResolverSession, operation: &Op) -> Result<(), SparkError> {
    match operation {
        Op::SetCurrentDatabase { database } => databases::set_current(session, &name_parts(database)?).await?,
        Op::CacheTable { table, level, is_eager } => {
            cache_command::persist(session, &read(table), *level, *is_eager).await?;
        }
        Op::UncacheTable { table, if_exists } => {
            if !if_exists {
                entry(session, table).await?;
            }
            cache_command::uncache(session, table)?;
        }
        Op::ClearCache => session.catalog().cache.clear(),
        Op::RefreshTable { table } | Op::RecoverPartitions { table } => {
            cache_command::refresh_table(session, table).await?
        }
        Op::RefreshByPath { path } => cache_command::refresh_path(session, path)?,
        Op::SetCurrentCatalog { catalog } => andiron_catalog::catalogs::set_current(session, catalog),
        Op::Statement(statement) => drop(crate::command::boxed_statement(session, statement).await?),
        Op::Other { name } => return Err(SparkError::unsupported(format!("the catalog operation {name}"))),
        other => return Err(SparkError::unsupported(format!("the catalog operation {other:?}"))),
    }
    Ok(())
}

fn is_temporary(session: &ResolverSession, name: &[String]) -> bool {
    views::temporary(session, name).is_some()
}

/// Whether the name is one for a topic, which need not exist.
pub(super) async fn is_topic(session: &ResolverSession, name: &[String]) -> Result<bool, SparkError> {
    Ok(!is_temporary(session, name) && namespaces::of_table(session, name).await?.is_some())
}

/// The catalog entry of a table; none for a view or a topic.
pub(crate) async fn entry(
    session: &ResolverSession,
    name: &[String],
) -> Result<Option<tables::TableEntry>, SparkError> {
    if is_temporary(session, name) || views::is_stored(session, name).await? || is_topic(session, name).await? {
        return Ok(None);
    }
    table_command::get(session, name).await.map(Some)
}

/// Whether a table or view exists. An unreachable object store is an error.
async fn exists(session: &ResolverSession, name: &[String]) -> Result<bool, SparkError> {
    match entry(session, name).await {
        Err(error)
            if error.exception() != andiron_values::Exception::Analysis && session.warehouse()?.remote().is_some() =>
        {
            Err(error)
        }
        // A program that asks before it creates its own database `kafka` must not find a topic.
        found => Ok(found.is_ok() && !is_topic(session, name).await?),
    }
}

/// Like [`entry`], with the metadata from the table's transaction log.
pub(super) async fn described(
    session: &ResolverSession,
    name: &[String],
) -> Result<Option<tables::TableEntry>, SparkError> {
    let mut found = entry(session, name).await?;
    if let Some(table) = &mut found {
        let details = table_command::details(session, table).await?;
        (table.partition_by, table.comment, table.properties) =
            (details.partition_by, details.comment, details.properties);
    }
    Ok(found)
}

/// The tables and views of a database, and then the temporary views.
async fn listed(
    session: &ResolverSession,
    database: Option<&NameParts>,
    pattern: Option<&str>,
    only_views: bool,
) -> Result<Vec<NameParts>, SparkError> {
    let database = match database {
        Some(name) if name.join(".").eq_ignore_ascii_case(GLOBAL_DATABASE) => GLOBAL_DATABASE.to_owned(),
        Some(name) if namespaces::find(session, name).await?.is_some() => databases::normalized_name(name),
        Some(name) => databases::get(session, name).await?,
        None => session.catalog().database(),
    };

    let is_confined = restriction::is_confined(session);
    let mut names = if is_confined { Vec::new() } else { views::stored_names(session, &database).await? };
    if database == GLOBAL_DATABASE {
        names.extend(session.shared().global_views.read().keys().cloned());
    } else if !only_views {
        names.extend(match namespaces::find(session, std::slice::from_ref(&database)).await? {
            Some(namespace) => {
                let topics = namespace.table_names(session, &session.shared().table_options).await?;
                restriction::only_readable(session, topics)
            }
            None => tables::names(session, &database).await?,
        });
    }

    let temporary = matching(session.catalog().view_names(), pattern).into_iter().map(|name| vec![name]);
    Ok(matching(names, pattern).into_iter().map(|name| vec![database.clone(), name]).chain(temporary).collect())
}

fn database_row(session: &ResolverSession, name: &str) -> Result<Vec<Expr>, SparkError> {
    let location = databases::folder(session, name)?.absolute().to_string();
    Ok(vec![
        text(name),
        text(CATALOG),
        text(if name == DEFAULT_DATABASE { "default database" } else { "" }),
        text(location.trim_end_matches('/')),
    ])
}

/// Like [`described`], but a table whose log cannot be read is still listed.
pub(super) async fn listed_entry(
    session: &ResolverSession,
    name: &[String],
) -> Result<Option<tables::TableEntry>, SparkError> {
    match described(session, name).await {
        Ok(table) => Ok(table),
        Err(_) => entry(session, name).await,
    }
}

async fn table_row(session: &ResolverSession, name: &[String]) -> Result<Vec<Expr>, SparkError> {
    let table = listed_entry(session, name).await?;
    let (is_temporary, (database, table_name)) = (is_temporary(session, name), tables::parts(session, name)?);
    let is_topic = is_topic(session, name).await?;
    // Topics may differ only in case.
    let table_name = name.last().filter(|_| is_topic).cloned().unwrap_or(table_name);
    let kind = match &table {
        Some(table) if table.external => "EXTERNAL",
        Some(_) => "MANAGED",
        None if is_temporary => "TEMPORARY",
        None if is_topic => "EXTERNAL",
        None => "VIEW",
    };
    let elements = if is_temporary && name.len() == 1 { Vec::new() } else { vec![Literal::String(database)] };
    let namespace = Expr::Literal(Literal::Array { element_type: DataType::String, elements });
    let description = optional(table.and_then(|table| table.comment).as_deref());

    Ok(vec![
        text(table_name),
        optional((!is_temporary).then_some(CATALOG)),
        namespace,
        description,
        text(kind),
        boolean(is_temporary),
    ])
}

async fn columns(session: &ResolverSession, name: &NameParts) -> Rows {
    let (schema, partitions, buckets, clusters) = match described(session, name).await? {
        Some(table) => (
            table_command::columns(session, &table).await?,
            table.partition_by,
            table.buckets,
            clustering::columns(&table.properties),
        ),
        None => (session.analyze_schema(&read(name)).await?, Vec::new(), None, Vec::new()),
    };
    let row = |field: &StructField| {
        let is_in = |columns: &[String]| columns.iter().any(|column| column.eq_ignore_ascii_case(&field.name));
        let flags = [
            field.nullable,
            is_in(&partitions),
            buckets.as_ref().is_some_and(|it| is_in(&it.columns)),
            is_in(&clusters),
        ];
        [text(&field.name), comment(field), text(simple_string(&field.data_type))]
            .into_iter()
            .chain(flags.map(boolean))
            .collect()
    };
    rows(COLUMN, schema.fields.iter().map(row))
}

/// SHOW TABLES and SHOW VIEWS.
pub(crate) async fn show_tables(
    session: &ResolverSession,
    database: Option<&NameParts>,
    pattern: Option<&str>,
    only_views: bool,
) -> Rows {
    let schema =
        format!("namespace string, {}Name string, isTemporary boolean", if only_views { "view" } else { "table" });
    rows(&schema, listed(session, database, pattern, only_views).await?.iter().map(|name| shown_table(session, name)))
}

fn shown_table(session: &ResolverSession, name: &[String]) -> Vec<Expr> {
    let (namespace, table_name) = name.split_at(name.len() - 1);
    vec![text(namespace.concat()), text(table_name.concat()), boolean(is_temporary(session, name))]
}

pub(crate) async fn show_databases(session: &ResolverSession, pattern: Option<&str>) -> Rows {
    rows(
        "namespace string",
        matching(databases::names(session).await?, pattern).into_iter().map(|name| vec![text(name)]),
    )
}

pub(crate) async fn show_columns(session: &ResolverSession, table: &NameParts) -> Rows {
    let schema = session.analyze_schema(&read(table)).await?;
    rows("col_name string", schema.fields.into_iter().map(|field| vec![text(field.name)]))
}

pub(crate) async fn describe_query(session: &ResolverSession, query: &Relation) -> Rows {
    let schema = session.analyze_schema(query).await?;
    let row = |field: &StructField| vec![text(&field.name), text(simple_string(&field.data_type)), comment(field)];
    rows("col_name string, data_type string, comment string", schema.fields.iter().map(row))
}

/// The result of SET: one setting, or all that were set.
pub(crate) fn settings(session: &ResolverSession, key: Option<&str>) -> Rows {
    let conf = session.conf();
    let value = |key: &str| match key {
        _ if key == settings::WAREHOUSE_DIR.key => session.shared().warehouse_dir.display().to_string(),
        _ => {
            conf.get_or_default(key).map_or_else(|| "<undefined>".to_owned(), |value| redacted(key, &value).to_owned())
        }
    };
    let keys = key.map_or_else(|| conf.all().into_keys().collect(), |key| vec![key.to_owned()]);
    rows("key string, value string", keys.iter().map(|key| vec![text(key), text(value(key))]))
}

/// DROP FUNCTION. Every registered function is temporary.
pub(super) fn drop_function(
    session: &ResolverSession,
    name: &[String],
    is_temporary: bool,
    if_exists: bool,
) -> Result<(), SparkError> {
    let (code, name) = (session.user_code(), name.join(".").to_lowercase());
    if is_temporary && code.unregister(&name) {
        return Ok(());
    }

    if code.function(&name).or_else(|| code.table_function(&name)).is_some() {
        let message = format!(
            "`{name}` is a temporary function. 'DROP FUNCTION' expects a persistent function. Please use DROP TEMPORARY FUNCTION to drop a temporary function."
        );
        Err(SparkError::analysis("EXPECT_PERSISTENT_FUNCTION_NOT_TEMP", "42809", message))
    } else if if_exists && is_temporary {
        Ok(())
    } else if andiron_resolver::resolve::function_exists(session, &name)? {
        let message = format!("The operation DROP is not allowed on the FUNCTION: `{name}`.");
        Err(SparkError::analysis("FORBIDDEN_OPERATION", "42809", message))
    } else if if_exists {
        Ok(())
    } else {
        let message =
            format!("The routine `{name}` cannot be found. To tolerate the error on drop use DROP ... IF EXISTS.");
        Err(SparkError::analysis("ROUTINE_NOT_FOUND", "42883", message))
    }
}
