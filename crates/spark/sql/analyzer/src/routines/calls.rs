//! Matches the arguments of a call with a function's parameters.

use andiron_catalog::routines::Function;
use andiron_plan::spec::{Expr, SubqueryKind};
use andiron_values::SparkError;
use andiron_values::error::quote_name;

/// The argument for each parameter; `None` where its default applies.
pub fn by_position<'a>(function: &Function, arguments: &'a [Expr]) -> Result<Vec<Option<&'a Expr>>, SparkError> {
    let (parameters, routine) = (&function.definition.parameters, function.name.join("."));
    let wrong_count = || SparkError::wrong_num_args(&routine, &parameters.len().to_string(), arguments.len());
    let refused = |class: &str, parameter: &str, reason: &str| {
        let (routine, parameter) = (quote_name(&routine), quote_name(parameter));
        let message = format!("Cannot invoke routine {routine} because {}.", reason.replace("{}", &parameter));
        SparkError::analysis(class, "4274K", message).with("routineName", routine).with("parameterName", parameter)
    };

    let positional = arguments.iter().take_while(|argument| !is_named(argument)).count();
    if positional > parameters.len() {
        return Err(wrong_count());
    }
    let mut values = Vec::from_iter(arguments[..positional].iter().map(Some));
    values.resize(parameters.len(), None);
    let mut last_name = "";
    for argument in &arguments[positional..] {
        let Expr::NamedArgument { name, value } = argument else {
            let reason = "a positional argument follows the named argument {}";
            return Err(refused("UNEXPECTED_POSITIONAL_ARGUMENT", last_name, reason));
        };
        let Some(index) = parameters.iter().position(|it| it.field.name.eq_ignore_ascii_case(name)) else {
            let error = refused("UNRECOGNIZED_PARAMETER_NAME", name, "it has no parameter {}");
            return Err(error.with("argumentName", quote_name(name)));
        };
        if values[index].replace(value).is_some() {
            let subclass =
                if index < positional { "BOTH_POSITIONAL_AND_NAMED" } else { "DOUBLE_NAMED_ARGUMENT_REFERENCE" };
            let class = format!("DUPLICATE_ROUTINE_PARAMETER_ASSIGNMENT.{subclass}");
            return Err(refused(&class, name, "the call has several arguments for the parameter {}"));
        }
        last_name = name;
    }

    if values.iter().flatten().any(|value| matches!(value, Expr::Subquery { kind: SubqueryKind::TableArgument(_), .. }))
    {
        let message = format!("Cannot call SQL user-defined function {} with TABLE arguments.", quote_name(&routine));
        let class = "TABLE_VALUED_ARGUMENTS_NOT_YET_IMPLEMENTED_FOR_SQL_FUNCTIONS";
        return Err(SparkError::analysis(class, "0A000", message));
    }
    match parameters.iter().zip(&values).find(|(parameter, value)| value.is_none() && parameter.default.is_none()) {
        None => Ok(values),
        Some(_) if positional == arguments.len() => Err(wrong_count()),
        Some((missing, _)) => {
            Err(refused("REQUIRED_PARAMETER_NOT_FOUND", &missing.field.name, "the required parameter {} has no value"))
        }
    }
}

fn is_named(argument: &Expr) -> bool {
    matches!(argument, Expr::NamedArgument { .. })
}

/// A call in the name of a column. Only one with named arguments shows the defaults.
pub fn printed(function: &Function, arguments: &[Expr], print: &dyn Fn(&Expr) -> String) -> Option<String> {
    let shows_defaults = arguments.iter().any(is_named);
    let values = by_position(function, arguments).ok()?.into_iter().zip(&function.definition.parameters);
    let shown =
        values.filter_map(|(value, it)| value.or(it.default.as_ref().filter(|_| shows_defaults).map(|it| &it.0)));
    Some(format!("{}({})", function.name.join("."), shown.map(print).collect::<Vec<_>>().join(", ")))
}
