//! SHOW FUNCTIONS, DESCRIBE FUNCTION and REFRESH FUNCTION, and their forms in `spark.catalog`.

use std::sync::Arc;

use andiron_analyzer::{ResolverSession, resolve};
use andiron_catalog::routines::Function;
use andiron_catalog::{databases, ddl, functions, views};
use andiron_plan::spec::{DataType, Expr, Literal, NameParts, StructField};
use andiron_plan::types::sql_string;
use andiron_values::{Exception, SparkError};

use super::catalog_command::{Rows, boolean, optional, rows, text};

/// The built-in functions and operators under the names that Spark lists, separated by white space.
pub(crate) const BUILT_IN: &str = include_str!("show_functions.txt");

/// What Spark shows for a function without a description.
const NO_USAGE: &str = "N/A.";

struct Found {
    /// Three parts for a permanent function, and else one.
    name: NameParts,
    /// None for a built-in function and for one in Python.
    sql: Option<Arc<Function>>,
}

/// The functions that match a pattern, sorted. Those of the database have their full names.
pub(super) async fn names(
    session: &ResolverSession,
    database: Option<&NameParts>,
    pattern: Option<&str>,
    (user, system): (bool, bool),
) -> Result<Vec<NameParts>, SparkError> {
    let database = match database {
        Some(database) => databases::get(session, database).await?,
        None => session.catalog().database(),
    };
    let (mut bare, mut found) =
        (Vec::from_iter(BUILT_IN.split_whitespace().filter(|_| system).map(str::to_owned)), Vec::new());
    if user {
        bare.extend(session.user_code().function_names().into_iter().chain(session.catalog().functions.names()));
        for name in super::show::matching(functions::stored_names(session, &database).await?, pattern) {
            found.push(views::full_name(session, &[database.clone(), name])?);
        }
    }
    found.extend(super::show::matching(bare, pattern).into_iter().map(|name| vec![name]));
    found.sort();
    found.dedup();
    Ok(found)
}

async fn find(session: &ResolverSession, name: &[String]) -> Result<Option<Found>, SparkError> {
    let bare = name.join(".").to_lowercase();
    if BUILT_IN.split_whitespace().any(|own| own == bare) || session.user_code().function_names().contains(&bare) {
        return Ok(Some(Found { name: vec![bare], sql: None }));
    }
    if let Some(function) = functions::find(session, name).await? {
        return Ok(Some(Found { name: function.name.clone(), sql: Some(function) }));
    }
    Ok(resolve::function_exists(session, &bare)?.then(|| Found { name: vec![bare], sql: None }))
}

async fn get(session: &ResolverSession, name: &[String]) -> Result<Found, SparkError> {
    find(session, name).await?.ok_or_else(|| SparkError::unresolved_routine(&name.join(".")))
}

/// `functionExists`.
pub(super) async fn exists(session: &ResolverSession, name: &[String]) -> Result<bool, SparkError> {
    Ok(find(session, name).await?.is_some())
}

pub(super) async fn describe(session: &ResolverSession, name: &[String], extended: bool) -> Rows {
    let Found { name, sql } = get(session, name).await?;
    let name = name.join(".");
    let lines = match sql {
        Some(function) => describe_sql(name, &function, extended),
        None => {
            let more = extended.then(|| format!("Extended Usage:\n    No example/argument for {name}.\n"));
            [format!("Function: {name}"), format!("Usage: {NO_USAGE}")].into_iter().chain(more).collect()
        }
    };
    rows("function_desc string", lines.into_iter().map(|line| vec![text(line)]))
}

/// Labels and values in two aligned columns. A list has a line for each item.
fn describe_sql(name: String, function: &Function, extended: bool) -> Vec<String> {
    let definition = &function.definition;
    let column = |field: &StructField, default: Option<&String>| {
        let default = default.map(|text| format!(" DEFAULT {text}"));
        let more =
            default.into_iter().chain(ddl::comment_of(field).map(|text| format!(" '{text}'"))).filter(|_| extended);
        format!("{} {}{}", field.name, sql_string(&field.data_type), more.collect::<String>())
    };
    let inputs =
        Vec::from_iter(definition.parameters.iter().map(|it| column(&it.field, it.default.as_ref().map(|it| &it.1))));
    let returns = match &definition.returns {
        Some(DataType::Struct(columns)) if definition.is_table => {
            columns.fields.iter().map(|it| column(it, None)).collect()
        }
        other => other.iter().map(sql_string).collect(),
    };

    let mut facts = vec![
        ("Function:", vec![name]),
        ("Type:", vec![if definition.is_table { "TABLE" } else { "SCALAR" }.to_owned()]),
        ("Input:", if inputs.is_empty() { vec!["()".to_owned()] } else { inputs }),
        ("Returns:", returns),
    ];
    if extended {
        let access =
            definition.reads_data.map(|reads| if reads { "READS SQL DATA" } else { "CONTAINS SQL" }.to_owned());
        facts.extend([
            ("Comment:", Vec::from_iter(definition.comment.clone())),
            ("Deterministic:", Vec::from_iter(definition.is_deterministic.map(|it| it.to_string()))),
            ("Data Access:", Vec::from_iter(access)),
            ("Body:", vec![definition.body_text.clone()]),
        ]);
    }
    let width = facts.iter().map(|(label, _)| label.len()).max().unwrap_or_default();
    let lines = |(label, values): (&'static str, Vec<String>)| {
        values
            .into_iter()
            .enumerate()
            .map(move |(at, value)| format!("{:width$} {value}", if at == 0 { label } else { "" }))
    };
    facts.into_iter().flat_map(lines).collect()
}

/// The result of `listFunctions` and `getFunction`.
pub(super) async fn catalog_rows(session: &ResolverSession, names: &[NameParts]) -> Rows {
    let mut found = Vec::new();
    for name in names {
        let Found { name, sql } = get(session, name).await?;
        let (catalog, namespace) = match &name[..] {
            [catalog, database, _] => {
                let elements = vec![Literal::String(database.clone())];
                (Some(catalog.as_str()), Literal::Array { element_type: DataType::String, elements })
            }
            _ => (None, Literal::Null(DataType::Array { element: Box::new(DataType::String), contains_null: true })),
        };
        found.push(vec![
            optional(name.last().map(String::as_str)),
            optional(catalog),
            Expr::Literal(namespace),
            text(sql.and_then(|function| function.definition.comment.clone()).unwrap_or_else(|| NO_USAGE.to_owned())),
            optional(None),
            boolean(catalog.is_none()),
        ]);
    }
    let schema = "name string, catalog string, namespace array<string>, description string, className string, isTemporary boolean";
    rows(schema, found)
}

/// A permanent function is read from the warehouse for each statement, so it only has to exist.
pub(super) async fn refresh(session: &ResolverSession, name: &[String]) -> Result<(), SparkError> {
    match &get(session, name).await?.name[..] {
        [name] => Err(SparkError::plain(
            Exception::Analysis,
            format!("Cannot refresh the built-in or temporary function {name}."),
        )),
        _ => Ok(()),
    }
}
