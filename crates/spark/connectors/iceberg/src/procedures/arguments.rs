//! Matches the arguments of a CALL with a procedure's parameters, and computes their values.

use andiron_connector_api::connector::ConnectorSession;
use andiron_functions::scalar::cast_rules::is_up_cast;
use andiron_plan::spec::{CastMode, DataType, Expr, Literal, RelationNode, StructField};
use andiron_plan::types::{schema_from_ddl, simple_string};
use andiron_tables::relations::projected;
use andiron_values::{Exception, SparkError, types};
use arrow::array::AsArray as _;
use futures::TryStreamExt as _;
use serde_json::Value;

fn invalid(message: impl Into<String>) -> SparkError {
    SparkError::plain(Exception::Analysis, message)
}

/// The arguments as a JSON object without nulls, in which a timestamp is milliseconds. `parameters` are in DDL, and the
/// required ones are NOT NULL.
pub(super) async fn evaluate(
    session: &dyn ConnectorSession,
    parameters: &str,
    arguments: &[(Option<String>, Expr)],
) -> Result<Value, SparkError> {
    let parameters = schema_from_ddl(parameters)?.fields;
    let given = bind(&parameters, arguments)?;
    let select = |values| projected(RelationNode::OneRow.into(), values);

    let found =
        session.resolve(&select(given.iter().map(|(_, value)| Expr::clone(value)).collect())).await?.schema()?;
    let mut members = Vec::new();
    for ((StructField { name, data_type, .. }, value), found) in given.into_iter().zip(&found.fields) {
        if !is_accepted(&found.data_type, data_type)? {
            let (from, to) = (simple_string(&found.data_type), simple_string(data_type));
            return Err(invalid(format!("Wrong arg type for {name}: cannot cast {from} to {to}")));
        }
        let mut value =
            Expr::Cast { expr: Box::new(value.clone()), data_type: data_type.clone(), mode: CastMode::Ansi };
        if *data_type == DataType::Timestamp {
            value = Expr::function("unix_millis", vec![value]);
        }
        members.extend([Expr::Literal(Literal::String(name.clone())), value]);
    }

    let object = Expr::function("to_json", vec![Expr::function("named_struct", members)]);
    let batches: Vec<_> = session.run(&session.resolve(&select(vec![object])).await?).await?.try_collect().await?;
    let text = batches.iter().find_map(|batch| batch.column(0).as_string_view_opt()?.iter().next()?);
    let mut values: Value = serde_json::from_str(text.unwrap_or_default()).map_err(SparkError::unexpected)?;
    values.as_object_mut().into_iter().for_each(|values| values.retain(|_, value| !value.is_null()));
    match parameters.iter().find(|parameter| !parameter.nullable && values.get(&parameter.name).is_none()) {
        Some(parameter) => Err(SparkError::illegal_argument(format!("Parameter '{}' is not set", parameter.name))),
        None => Ok(values),
    }
}

fn is_accepted(from: &DataType, to: &DataType) -> Result<bool, SparkError> {
    Ok(match (from, to) {
        (DataType::Null, _) | (DataType::Map { .. }, DataType::Map { .. }) => true,
        _ => is_up_cast(&types::to_arrow(from)?, &types::to_arrow(to)?),
    })
}

fn bind<'a>(
    parameters: &'a [StructField],
    arguments: &'a [(Option<String>, Expr)],
) -> Result<Vec<(&'a StructField, &'a Expr)>, SparkError> {
    if arguments.windows(2).any(|pair| pair[0].0.is_some() != pair[1].0.is_some()) {
        return Err(invalid("Named and positional arguments cannot be mixed"));
    }
    let mut given = Vec::<(&StructField, _)>::new();
    let is_given =
        |given: &[(&StructField, _)], name: &str| given.iter().any(|(it, _)| it.name.eq_ignore_ascii_case(name));
    let unbound = |reason: &str, name: &str| invalid(format!("Could not build name to arg map: {reason}: {name}"));
    for (position, (name, value)) in arguments.iter().enumerate() {
        let parameter = match name {
            None => parameters.get(position).ok_or_else(|| invalid("Too many arguments for procedure"))?,
            Some(name) if is_given(&given, name) => return Err(unbound("Duplicate procedure argument", name)),
            Some(name) => {
                let parameter = parameters.iter().find(|it| it.name.eq_ignore_ascii_case(name));
                parameter.ok_or_else(|| unbound("Unknown argument", name))?
            }
        };
        given.push((parameter, value));
    }
    let missing = parameters.iter().filter(|it| !it.nullable && !is_given(&given, &it.name));
    match Vec::from_iter(missing.map(|parameter| parameter.name.as_str())).join(",") {
        missing if missing.is_empty() => Ok(given),
        missing => Err(invalid(format!("Missing required parameters: [{missing}]"))),
    }
}
