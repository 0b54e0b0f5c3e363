//! CREATE FUNCTION and DROP FUNCTION.

use andiron_analyzer::routines::body::{self, invalid};
use andiron_analyzer::{ResolverSession, resolve};
use andiron_catalog::cache::Source;
use andiron_catalog::routines::{Function, temporary_name};
use andiron_catalog::{catalogs, databases, functions};
use andiron_plan::spec::{DataType, Expr, RelationNode, SqlFunction, StructField, walk};
use andiron_values::SparkError;
use andiron_values::error::quote_name;

pub(super) async fn create(
    session: &ResolverSession,
    definition: &SqlFunction,
    is_temporary: bool,
    replace: bool,
    if_not_exists: bool,
) -> Result<(), SparkError> {
    check_signature(session, definition)?;
    let name = match is_temporary {
        true => vec![unqualified(&definition.name)?.to_owned()],
        false => catalogs::table_name(session, &definition.name)
            .map_err(|_| catalogs::nested_namespace(&definition.name))?
            .parts(),
    };
    if !is_temporary {
        databases::get(session, &name[..2]).await?;
        if name[2].contains('.') {
            return Err(SparkError::unsupported("a dot in the name of a function"));
        }
    }

    let function = analyzed(
        session,
        Function {
            name: name.clone(),
            definition: if is_temporary { definition.clone() } else { functions::parse(session, &definition.text)? },
            database: session.catalog().database(),
            settings: session.conf().settings(),
            temporary_views: is_temporary.then(|| session.catalog().view_names().into_iter().collect()),
            created_ms: andiron_values::datetime::now_ms(),
            has_earlier_names: false,
        },
    )
    .await?;

    if !is_temporary {
        return match !replace && functions::is_stored(session, &name).await? {
            true if if_not_exists => Ok(()),
            true => Err(exists(&name)),
            false => functions::store(session, function).await,
        };
    }
    let key = name[0].to_lowercase();
    match (is_python(session, &key), replace) {
        (true, true) => {
            let reason = format!("Cannot replace the non-SQL function {key} with a SQL function.");
            Err(invalid("CANNOT_REPLACE_NON_SQL_UDF_WITH_SQL_UDF", reason).with("name", key))
        }
        (is_python, false) if is_python || functions::temporary(session, &name).is_some() => Err(exists(&name)),
        _ => session.catalog().functions.insert(key, function),
    }
}

fn is_python(session: &ResolverSession, name: &str) -> bool {
    session.user_code().function(name).or_else(|| session.user_code().table_function(name)).is_some()
}

fn exists(name: &[String]) -> SparkError {
    let name = quote_name(&name.join("."));
    let message = format!(
        "Cannot create the routine {name} because a routine of that name already exists. Choose a different name, drop \
         or replace the existing routine, or add the IF NOT EXISTS clause to tolerate a pre-existing routine."
    );
    SparkError::analysis("ROUTINE_ALREADY_EXISTS", "42723", message)
        .with("routineName", name)
        .with("newRoutineType", "routine")
        .with("existingRoutineType", "routine")
}

fn unqualified(name: &[String]) -> Result<&str, SparkError> {
    temporary_name(name).ok_or_else(|| {
        let (qualifier, last) = name.split_at(name.len().saturating_sub(1));
        let (qualifier, last) = (quote_name(&qualifier.join(".")), quote_name(&last.concat()));
        let message = format!(
            "Temporary FUNCTION {last} cannot be qualified with {qualifier}. Temporary objects can only be qualified with \
             SESSION or SYSTEM.SESSION."
        );
        SparkError::analysis("INVALID_TEMP_OBJ_QUALIFIER", "42602", message)
            .with("objectType", "FUNCTION")
            .with("objectName", last)
            .with("qualifier", qualifier)
    })
}

/// Resolves the body, and completes the definition with what is inferred from it.
async fn analyzed(session: &ResolverSession, mut function: Function) -> Result<Function, SparkError> {
    let name = function.name.join(".");
    if function.definition.is_table {
        let declared = function.definition.returns.take();
        let inferred = resolve::new_function(session, function.clone()).await?.returns;
        let (found, expected) = (columns(Some(&inferred)).len(), columns(declared.as_ref()).len());
        if declared.is_none() {
            check_columns(session, &function.definition, &inferred)?;
        } else if found != expected {
            let reason = format!(
                "The number of columns produced by the RETURN clause (num: `{found}`) does not match the number of column \
                 names specified by the RETURNS clause (num: `{expected}`) of {name}."
            );
            return Err(invalid("RETURN_COLUMN_COUNT_MISMATCH", reason));
        }
        function.definition.returns = declared.or(Some(inferred));
    }

    let body = resolve::new_function(session, function.clone()).await?;
    let reads_data = body.sources.iter().any(|source| !matches!(source, Source::Routine(_)));
    if reads_data && function.definition.reads_data == Some(false) {
        let message = "Cannot create a SQL function with CONTAINS SQL that accesses a table/view or a SQL function that \
            reads SQL data. Please use READS SQL DATA instead.";
        return Err(SparkError::analysis("INVALID_SQL_FUNCTION_DATA_ACCESS", "42K0E", message));
    }
    function.definition.reads_data.get_or_insert(reads_data);
    function.definition.is_deterministic.get_or_insert(body.is_deterministic());
    function.definition.returns.get_or_insert(body.returns);
    Ok(function)
}

fn columns(returns: Option<&DataType>) -> &[StructField] {
    if let Some(DataType::Struct(schema)) = returns { &schema.fields } else { &[] }
}

/// The first name that occurs twice.
fn duplicate(session: &ResolverSession, fields: &[StructField]) -> Option<String> {
    let (mut seen, is_exact) = (std::collections::HashSet::new(), session.conf().case_sensitive());
    let mut names = fields.iter().map(|field| if is_exact { field.name.clone() } else { field.name.to_lowercase() });
    names.find(|name| !seen.insert(name.clone())).map(|name| quote_name(&name))
}

/// Checks the columns of a table function's result.
fn check_columns(session: &ResolverSession, function: &SqlFunction, returns: &DataType) -> Result<(), SparkError> {
    let name = function.name.join(".");
    if let Some(column) = duplicate(session, columns(Some(returns))) {
        let message = format!(
            "Found duplicate column(s) in the RETURNS clause column list of the user-defined routine {name}: {column}."
        );
        return Err(SparkError::analysis("DUPLICATE_ROUTINE_RETURNS_COLUMNS", "42711", message));
    }
    let is_named = |item: &Expr| matches!(item, Expr::Alias { .. } | Expr::Attribute { .. } | Expr::Star { .. });
    match body::query(function).map(|query| &query.node) {
        Some(RelationNode::Project { expressions, .. })
            if function.returns.is_none() && !expressions.iter().all(is_named) =>
        {
            let reason = format!("A column of the query of {name} has no name. Give it an alias, or list the columns.");
            Err(invalid("SQL_TABLE_UDF_MISSING_COLUMN_NAMES", reason).with("functionName", name))
        }
        _ => Ok(()),
    }
}

pub(super) fn has_subquery(expr: &Expr) -> bool {
    matches!(expr, Expr::Subquery { .. }) || walk::parts(expr).into_iter().any(has_subquery)
}

fn check_signature(session: &ResolverSession, function: &SqlFunction) -> Result<(), SparkError> {
    let (name, parameters) = (function.name.join("."), &function.parameters);
    let mut fields = Vec::from_iter(parameters.iter().map(|parameter| parameter.field.clone()));
    if let Some(parameter) = duplicate(session, &fields) {
        let message =
            format!("Found duplicate name(s) in the parameter list of the user-defined routine {name}: {parameter}.");
        return Err(SparkError::analysis("DUPLICATE_ROUTINE_PARAMETER_NAMES", "42734", message));
    }
    if let Some(returns) = function.returns.as_ref().filter(|_| function.is_table) {
        check_columns(session, function, returns)?;
        fields.extend_from_slice(columns(Some(returns)));
    }
    if let Some(field) = fields.iter().find(|field| !field.nullable) {
        let reason = format!("Cannot specify NOT NULL on function parameters: {}", field.name);
        return Err(invalid("NOT_NULL_ON_FUNCTION_PARAMETERS", reason));
    }
    if fields.iter().map(|field| &field.data_type).chain(&function.returns).any(|it| without_lengths(it) != *it) {
        let message = "The char/varchar type can't be used in the signature of a function. Use STRING instead.";
        return Err(SparkError::analysis("UNSUPPORTED_CHAR_OR_VARCHAR_AS_STRING", "0A000", message));
    }

    for (index, parameter) in parameters.iter().enumerate() {
        let (Some((default, _)), own) = (&parameter.default, &parameter.field.name) else { continue };
        if has_subquery(default) {
            let reason =
                format!("The DEFAULT expression of `{name}`.`{own}` is not supported because it contains a subquery.");
            return Err(invalid("NOT_A_VALID_DEFAULT_EXPRESSION", reason));
        }
        if let Some(next) = parameters.get(index + 1).filter(|next| next.default.is_none()) {
            let reason = format!(
                "In routine `{name}` parameter `{own}` with DEFAULT must not be followed by parameter `{}` without DEFAULT.",
                next.field.name
            );
            return Err(invalid("NOT_A_VALID_DEFAULT_PARAMETER_POSITION", reason));
        }
    }
    Ok(())
}

/// With STRING for CHAR and VARCHAR.
pub(super) fn without_lengths(data_type: &DataType) -> DataType {
    data_type.replaced(&|part| matches!(part, DataType::Char(_) | DataType::VarChar(_)).then_some(DataType::String))
}

/// DROP FUNCTION.
pub(super) async fn drop(
    session: &ResolverSession,
    name: &[String],
    is_temporary: bool,
    if_exists: bool,
) -> Result<(), SparkError> {
    // `spark.udf.register` takes a name with dots too.
    let key = temporary_name(name).map_or_else(|| name.join("."), str::to_owned).to_lowercase();
    if is_temporary {
        if session.catalog().functions.remove(&key) || session.user_code().unregister(&key) {
            return Ok(());
        }
    } else if is_python(session, &key) || functions::temporary(session, name).is_some() {
        let message = format!(
            "`{key}` is a temporary function. 'DROP FUNCTION' expects a persistent function. Please use DROP TEMPORARY FUNCTION to drop a temporary function."
        );
        return Err(SparkError::analysis("EXPECT_PERSISTENT_FUNCTION_NOT_TEMP", "42809", message));
    }

    if if_exists && is_temporary {
        Ok(())
    } else if is_temporary && let Err(qualified) = unqualified(name) {
        Err(qualified)
    } else if resolve::function_exists(session, &key)? {
        let message = format!("The operation DROP is not allowed on the FUNCTION: `{key}`.");
        Err(SparkError::analysis("FORBIDDEN_OPERATION", "42809", message))
    } else if !is_temporary && name.len() <= 3 && functions::drop_stored(session, name).await? || if_exists {
        Ok(())
    } else {
        let message =
            format!("The routine `{key}` cannot be found. To tolerate the error on drop use DROP ... IF EXISTS.");
        Err(SparkError::analysis("ROUTINE_NOT_FOUND", "42883", message))
    }
}
