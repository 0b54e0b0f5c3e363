//! The default names of columns: expressions printed as Spark prints them.

mod functions;

use std::borrow::Cow;

use andiron_functions::scalar::properties::{DefaultArg, Spelling};
use andiron_plan::spec::{DataType, Expr, FrameBound, Function, Literal, SortOrder, SubqueryKind, Window};
use andiron_plan::types::sql_string;
use andiron_values::SparkError;
use andiron_values::print::interval_text;

use super::built_ins::{canonical, properties};

pub use functions::{cast_by_name, is_unsupported};

/// The qualifier of hidden columns, which the resolver adds and a star does not expand to.
pub const HIDDEN: &str = "\u{1}";

/// The column name of an element of a select list.
pub fn column_name(expr: &Expr) -> String {
    match expr {
        Expr::Alias { names, .. } => names.first().cloned().unwrap_or_default(),
        // A cast column keeps its name.
        Expr::Cast { expr, .. } if matches!(expr.as_ref(), Expr::Attribute { .. } | Expr::Alias { .. }) => {
            column_name(expr)
        }
        Expr::Attribute { name, .. } => name.last().cloned().unwrap_or_default(),
        other => pretty(other),
    }
}

/// The default arguments that Spark appends to a call with `count` arguments. They are part of the column name.
pub fn defaults(name: &str, count: usize) -> Vec<Expr> {
    let literal = |default: &DefaultArg| match *default {
        DefaultArg::Null => Literal::Null(DataType::Null),
        DefaultArg::Boolean(value) => Literal::Boolean(value),
        DefaultArg::Int(value) => Literal::Integer(value),
        DefaultArg::Float(value) => Literal::Float(value),
        DefaultArg::ZeroSeconds => Literal::Decimal { unscaled: 0, precision: 18, scale: 6 },
        DefaultArg::Text(value) => Literal::String(value.to_owned()),
    };
    properties(name).omitted(count).iter().map(literal).map(Expr::Literal).collect()
}

/// Moves named arguments to their positions.
pub fn positional<'a>(function: &str, arguments: &'a [Expr]) -> Result<Cow<'a, [Expr]>, SparkError> {
    let properties = properties(function);
    let parameters = properties.parameters;
    let required = properties.required_parameters();
    let is_named = |argument: &Expr| matches!(argument, Expr::NamedArgument { .. });
    let first_named = arguments.iter().position(is_named).unwrap_or(arguments.len());
    let fits = first_named < arguments.len() || arguments.len() >= required.max(1);
    if !fits || parameters.is_empty() || first_named > parameters.len() {
        return Ok(arguments.into());
    }

    let refuse = |class: &str, fault: String| {
        SparkError::analysis(class, "4274K", format!("Cannot invoke routine `{function}`: {fault}."))
    };
    let mut given: Vec<Option<&Expr>> = vec![None; parameters.len()];
    for (mut index, argument) in arguments.iter().enumerate() {
        if let Expr::NamedArgument { name, .. } = argument {
            let found = parameters.iter().position(|known| known.eq_ignore_ascii_case(name));
            index =
                found.ok_or_else(|| refuse("UNRECOGNIZED_PARAMETER_NAME", format!("it has no parameter `{name}`")))?;
        }
        let is_in_order = || arguments[first_named..].iter().all(is_named);
        if given.get(index).is_none_or(|earlier| earlier.is_some() && !is_in_order()) {
            return Err(refuse(
                "UNEXPECTED_POSITIONAL_ARGUMENT",
                "a positional argument follows a named one".to_owned(),
            ));
        }
        if let Some(earlier) = given[index].replace(argument) {
            let kind = if is_named(earlier) { "DOUBLE_NAMED_ARGUMENT_REFERENCE" } else { "BOTH_POSITIONAL_AND_NAMED" };
            let fault = format!("the parameter `{}` has several arguments", parameters[index]);
            return Err(refuse(&format!("DUPLICATE_ROUTINE_PARAMETER_ASSIGNMENT.{kind}"), fault));
        }
    }

    let defaults = defaults(function, required);
    let value = |(index, argument): (usize, Option<&Expr>)| {
        let found = argument.or_else(|| defaults.get(index.checked_sub(required)?)).cloned();
        let fault = || format!("the parameter `{}` is required", parameters[index]);
        found.ok_or_else(|| refuse("REQUIRED_PARAMETER_NOT_FOUND", fault()))
    };
    given.into_iter().take(required + defaults.len()).enumerate().map(value).collect()
}

/// The spelling of a function in column names, where it differs from the call.
fn display_name(name: &str) -> String {
    match properties(name).spelling {
        Spelling::UpperCase if canonical(name) == name => name.to_uppercase(),
        Spelling::UpperCase | Spelling::LowerCase => name.to_owned(),
        Spelling::Always(spelling) => spelling.to_owned(),
    }
}

/// The symbol of an infix operator.
fn infix(name: &str) -> Option<&str> {
    Some(match name {
        "==" => "=",
        "and" => "AND",
        "or" => "OR",
        "+" | "-" | "*" | "/" | "%" | "div" | "=" | "<=>" | "<" | "<=" | ">" | ">=" => name,
        "&" | "|" | "^" | "<<" | ">>" | ">>>" => name,
        _ => return None,
    })
}

/// The levels of an expression that [`for_errors`] prints.
const PRINTED_DEPTH_MAX: usize = 32;

/// The text of a call for the errors that its resolution may have. A deep one has only its name, or each level of it would
/// print all that is below.
pub fn for_errors(expr: &Expr) -> String {
    fn is_deeper(expr: &Expr, levels: usize) -> bool {
        levels == 0 || andiron_plan::spec::walk::parts(expr).into_iter().any(|part| is_deeper(part, levels - 1))
    }
    match expr {
        Expr::Function(call) if is_deeper(expr, PRINTED_DEPTH_MAX) => format!("{}(...)", call.name),
        Expr::Case { .. } if is_deeper(expr, PRINTED_DEPTH_MAX) => "CASE ... END".to_owned(),
        other => pretty(other),
    }
}

/// Prints an expression as Spark does in column names and error messages.
pub fn pretty(expr: &Expr) -> String {
    match expr {
        Expr::Literal(literal) => literal_text(literal),
        Expr::Attribute { name, .. } => match name.as_slice() {
            [hidden, rest @ ..] if hidden == HIDDEN => rest.join("."),
            name => name.join("."),
        },
        Expr::Star { target, .. } if target.is_empty() => "*".to_owned(),
        Expr::Star { target, .. } => format!("{}.*", target.join(".")),
        Expr::Regex { pattern, .. } => pattern.clone(),
        Expr::Function(call) if matches!(call.name.as_str(), "vector_to_array" | "array_to_vector") => {
            format!("UDF({})", call.arguments.first().map(pretty).unwrap_or_default())
        }
        Expr::Function(function) if function.collects_nulls => format!("{} RESPECT NULLS", function_text(function)),
        Expr::Function(function) => function_text(function),
        // A typed literal, such as `DATE '2024-01-02'`.
        Expr::Cast { expr, data_type, mode: andiron_plan::spec::CastMode::Ansi }
            if matches!(**expr, Expr::Literal(_)) =>
        {
            match **expr {
                _ if let DataType::Collated(collation) = data_type => format!("'{}' collate {collation}", pretty(expr)),
                Expr::Literal(Literal::YearMonthInterval(months)) => interval_text(months.into(), data_type),
                Expr::Literal(Literal::DayTimeInterval(us)) => interval_text(us, data_type),
                Expr::Literal(Literal::CalendarInterval { .. }) => pretty(expr),
                _ => format!("{} '{}'", cast_type(data_type), pretty(expr)),
            }
        }
        Expr::Cast { expr, data_type: DataType::Array { .. } | DataType::Map { .. } | DataType::Struct(_), .. } => {
            pretty(expr)
        }
        Expr::Cast { expr, data_type, mode } => {
            let name = if *mode == andiron_plan::spec::CastMode::Try { "TRY_CAST" } else { "CAST" };
            format!("{name}({} AS {})", pretty(expr), cast_type(data_type))
        }
        Expr::Alias { expr, names, .. } => match names.as_slice() {
            [one] => format!("{} AS {one}", pretty(expr)),
            _ => pretty(expr),
        },
        Expr::SortOrder(order) => sort_text(order),
        Expr::Window(window) => window_text(window),
        Expr::ExtractValue { child, extraction } => match extraction.as_ref() {
            Expr::Literal(Literal::String(name)) => format!("{}.{name}", pretty(child)),
            other => format!("{}[{}]", pretty(child), pretty(other)),
        },
        Expr::UpdateFields { .. } => format!("update_fields({})", updates_text(expr)),
        Expr::Lambda { body, arguments } => {
            let variables = vec!["namedlambdavariable()"; arguments.len()];
            format!("lambdafunction({}, {})", pretty(body), variables.join(", "))
        }
        Expr::LambdaVariable { .. } => "namedlambdavariable()".to_owned(),
        Expr::NamedArgument { value, .. } => pretty(value),
        Expr::PythonUdf(udf) => format!("{}({})", udf.name, list(&udf.arguments)),
        Expr::Plugged { arguments, .. } => format!("UDF({})", list(arguments)),
        Expr::Case { operand, branches, otherwise } => case_text(operand.as_deref(), branches, otherwise.as_deref()),
        Expr::Subquery { kind, .. } => subquery_text(kind, &[], pretty),
        Expr::Extension(_) => "extension".to_owned(),
    }
}

fn case_text(operand: Option<&Expr>, branches: &[(Expr, Expr)], otherwise: Option<&Expr>) -> String {
    let mut text = "CASE".to_owned();
    let operand = operand.map(|operand| repeated(pretty(operand)));
    for (condition, value) in branches {
        let condition = match &operand {
            Some(operand) => format!("({operand} = {})", pretty(condition)),
            None => pretty(condition),
        };
        text.push_str(&format!(" WHEN {condition} THEN {}", pretty(value)));
    }
    if let Some(otherwise) = otherwise {
        text.push_str(&format!(" ELSE {}", pretty(otherwise)));
    }
    text.push_str(" END");
    text
}

/// The text of a subquery that refers to these columns of the outer query. `print` prints the values of IN.
pub fn subquery_text(kind: &SubqueryKind, outer: &[String], print: impl Fn(&Expr) -> String) -> String {
    let outer = outer.join(", ");
    let (text, negated) = match kind {
        SubqueryKind::Exists { negated } => (format!("exists({outer})"), *negated),
        SubqueryKind::In { values, negated } => {
            let field = |(index, value): (usize, &Expr)| match value {
                Expr::Attribute { .. } => format!("'{}', {}", column_name(value), print(value)),
                _ => format!("'_{index}', {}", print(value)),
            };
            let value = match values.as_slice() {
                [one] => print(one),
                all => format!("named_struct({})", Vec::from_iter(all.iter().enumerate().map(field)).join(", ")),
            };
            (format!("({value} IN (listquery({outer})))"), *negated)
        }
        SubqueryKind::Scalar | SubqueryKind::TableArgument(_) => (format!("scalarsubquery({outer})"), false),
    };
    if negated { format!("(NOT {text})") } else { text }
}

/// Elides the text of a long operand that a name repeats. Nested, such names would grow exponentially.
pub fn repeated(text: String) -> String {
    if text.len() > andiron_values::limits::REPEATED_NAME_BYTES_MAX { "...".to_owned() } else { text }
}

fn cast_type(data_type: &DataType) -> String {
    sql_string(if matches!(data_type, DataType::Char(_) | DataType::VarChar(_)) {
        &DataType::String
    } else {
        data_type
    })
}

fn list(exprs: &[Expr]) -> String {
    exprs.iter().map(pretty).collect::<Vec<_>>().join(", ")
}

/// A struct, and each change of its fields.
fn updates_text(expr: &Expr) -> String {
    match expr {
        Expr::UpdateFields { child, value: None, .. } => format!("{}, dropfield()", updates_text(child)),
        Expr::UpdateFields { child, value: Some(value), .. } => {
            format!("{}, WithField({})", updates_text(child), pretty(value))
        }
        other => pretty(other),
    }
}

fn sort_text(order: &SortOrder) -> String {
    let direction = if order.ascending { "ASC" } else { "DESC" };
    let nulls = if order.nulls_first { "NULLS FIRST" } else { "NULLS LAST" };
    format!("{} {direction} {nulls}", pretty(&order.child))
}

fn window_text(window: &Window) -> String {
    let mut clauses = Vec::new();
    if !window.partition_by.is_empty() {
        clauses.push(format!("PARTITION BY {}", list(&window.partition_by)));
    }
    if !window.order_by.is_empty() {
        clauses.push(format!("ORDER BY {}", window.order_by.iter().map(sort_text).collect::<Vec<_>>().join(", ")));
    }
    clauses.push(frame_text(window));
    format!("{} OVER ({})", pretty(&window.function), clauses.join(" "))
}

/// The frame of a window, explicit or default.
fn frame_text(window: &Window) -> String {
    let Some(frame) = &window.frame else {
        let name = match &window.function {
            Expr::Function(function) => function.name.to_lowercase(),
            _ => String::new(),
        };
        let distance = || match &window.function {
            Expr::Function(function) => function.arguments.get(1).map_or_else(|| "1".to_owned(), pretty),
            _ => "1".to_owned(),
        };
        return match name.as_str() {
            "row_number" | "rank" | "dense_rank" | "percent_rank" | "ntile" | "counter_diff" => {
                "ROWS BETWEEN UNBOUNDED PRECEDING AND CURRENT ROW".to_owned()
            }
            "lag" => format!("ROWS BETWEEN {0} FOLLOWING AND {0} FOLLOWING", -distance().parse::<i128>().unwrap_or(0)),
            "lead" => format!("ROWS BETWEEN {0} FOLLOWING AND {0} FOLLOWING", distance()),
            _ if window.order_by.is_empty() => "ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING".to_owned(),
            _ => "RANGE BETWEEN UNBOUNDED PRECEDING AND CURRENT ROW".to_owned(),
        };
    };

    let bound = |bound: &FrameBound, unbounded: &str| match bound {
        FrameBound::CurrentRow => "CURRENT ROW".to_owned(),
        FrameBound::Unbounded => format!("UNBOUNDED {unbounded}"),
        FrameBound::Value(Expr::Function(call)) if call.name == "negative" => {
            format!("{} PRECEDING", list(&call.arguments))
        }
        FrameBound::Value(value) => format!("{} FOLLOWING", pretty(value)),
    };
    let units = if frame.is_rows { "ROWS" } else { "RANGE" };
    format!("{units} BETWEEN {} AND {}", bound(&frame.lower, "PRECEDING"), bound(&frame.upper, "FOLLOWING"))
}

/// The column name of an aggregate or window call, where Spark's differs from the text of the call.
fn aggregate_text(call: &Function) -> Option<String> {
    if call.name == "nth_value"
        && let [value, offset, flag @ ..] = call.arguments.as_slice()
    {
        let nulls =
            if call.ignore_nulls || flag == [Expr::Literal(Literal::Boolean(true))] { " ignore nulls" } else { "" };
        return Some(format!("nth_value({}, {}){nulls}", pretty(value), pretty(offset)));
    }

    let written = call.name.to_lowercase();
    let name = match written.as_str() {
        "first_value" | "any_value" => "first",
        "last_value" => "last",
        "string_agg" => "listagg",
        other => other,
    };
    let (order, args): (Vec<_>, Vec<_>) = call.arguments.iter().partition(|a| matches!(a, Expr::SortOrder(_)));
    let listed = |exprs: &[&Expr]| exprs.iter().map(|e| pretty(e)).collect::<Vec<_>>().join(", ");
    let (args, order) = match (name, args.as_slice(), order.as_slice()) {
        ("listagg", [value], _) => (format!("{}, NULL", pretty(value)), listed(&order)),
        ("listagg", ..) => (listed(&args), listed(&order)),
        // Spark names the opposite direction for `mode`.
        ("mode", [value, Expr::Literal(Literal::Boolean(true))], _) => {
            (String::new(), format!("{} DESC", pretty(value)))
        }
        (_, _, [Expr::SortOrder(by)]) => {
            (listed(&args), pretty(&by.child) + if by.ascending == (name == "mode") { " DESC" } else { "" })
        }
        ("mode" | "approx_count_distinct" | "first" | "last", [value, ..], _) => (pretty(value), String::new()),
        ("count", [Expr::Star { .. }], _) if !call.is_distinct => ("1".to_owned(), String::new()),
        _ => return None,
    };

    let distinct = if call.is_distinct { "DISTINCT " } else { "" };
    let order = if order.is_empty() { order } else { format!(" WITHIN GROUP (ORDER BY {order})") };
    let filter = call.filter.as_ref().map_or_else(String::new, |f| format!(" FILTER (WHERE {})", pretty(f)));
    Some(format!("{written}({distinct}{args}){order}{filter}"))
}

fn function_text(function: &Function) -> String {
    if let Some(name) = aggregate_text(function) {
        return name;
    }

    let name = function.name.to_lowercase();
    let arguments = &*positional(&name, &function.arguments).unwrap_or(Cow::Borrowed(&function.arguments));
    match (name.as_str(), arguments) {
        ("-", [one]) => format!("(- {})", pretty(one)),
        ("positive" | "+", [one]) => format!("(+ {})", pretty(one)),
        ("if", [condition, a, b]) => format!("(IF({}, {}, {}))", pretty(condition), pretty(a), pretty(b)),
        ("log", [one]) => format!("LOG(E(), {})", pretty(one)),
        ("extract", [field, source]) => format!("extract({} FROM {})", pretty(field), pretty(source)),
        ("datepart", [field, source]) => format!("datepart({} FROM {})", pretty(field), pretty(source)),
        ("trim", [characters, source]) => format!("TRIM(BOTH {} FROM {})", pretty(characters), pretty(source)),
        ("ltrim", [characters, source]) => format!("TRIM(LEADING {} FROM {})", pretty(characters), pretty(source)),
        ("rtrim", [characters, source]) => format!("TRIM(TRAILING {} FROM {})", pretty(characters), pretty(source)),
        ("ceil" | "floor", [_, _]) => format!("{name}({})", list(arguments)),
        ("not" | "!", [one]) => format!("(NOT {})", pretty(one)),
        ("!=" | "<>", [a, b]) => format!("(NOT ({} = {}))", pretty(a), pretty(b)),
        ("~" | "bitwise_not", [one]) => format!("~{}", pretty(one)),
        ("isnull", [one]) => format!("({} IS NULL)", pretty(one)),
        ("isnotnull", [one]) => format!("({} IS NOT NULL)", pretty(one)),
        ("in", [one, rest @ ..]) => format!("({} IN ({}))", pretty(one), list(rest)),
        ("like", [a, b]) => format!("{} LIKE {}", pretty(a), pretty(b)),
        ("rlike" | "regexp" | "regexp_like", [a, b]) => {
            format!("{}({}, {})", name.to_uppercase(), pretty(a), pretty(b))
        }
        ("between", [a, low, high]) => {
            format!("(({0} >= {1}) AND ({0} <= {2}))", repeated(pretty(a)), pretty(low), pretty(high))
        }
        ("when", branches) => {
            let mut text = "CASE".to_owned();
            for pair in branches.chunks(2) {
                match pair {
                    [condition, value] => text.push_str(&format!(" WHEN {} THEN {}", pretty(condition), pretty(value))),
                    [otherwise] => text.push_str(&format!(" ELSE {}", pretty(otherwise))),
                    _ => {}
                }
            }
            text.push_str(" END");
            text
        }
        // Spark omits the schema and the options of the format functions.
        ("from_avro" | "to_avro" | "from_protobuf" | "to_protobuf", [value, ..])
        | ("from_xml" | "to_xml" | "schema_of_xml", [value, ..])
        | ("from_json" | "to_json" | "from_csv" | "to_csv" | "schema_of_json" | "schema_of_csv", [value, ..]) => {
            format!("{name}({})", pretty(value))
        }
        ("variant_get" | "try_variant_get", [value, path, _]) => format!("{name}({}, {})", pretty(value), pretty(path)),
        ("struct", fields) => {
            let fields: Vec<_> = fields
                .iter()
                .map(|f| match f {
                    Expr::Alias { expr, names, .. } => format!("{} AS {}", pretty(expr), names.join(", ")),
                    other => pretty(other),
                })
                .collect();
            format!("struct({})", fields.join(", "))
        }
        (name, [a, b]) if infix(name).is_some() => {
            format!("({} {} {})", pretty(a), infix(name).unwrap_or_default(), pretty(b))
        }
        (_, arguments) => call_text(function, &name, arguments),
    }
}

/// A call in the usual notation, with its default arguments.
fn call_text(function: &Function, name: &str, arguments: &[Expr]) -> String {
    let distinct = if function.is_distinct { "DISTINCT " } else { "" };
    let mut texts: Vec<String> = arguments.iter().map(pretty).collect();
    texts.extend(defaults(name, arguments.len()).iter().map(pretty));
    if matches!(name, "aggregate" | "reduce") && arguments.len() == 3 {
        texts.push("lambdafunction(namedlambdavariable(), namedlambdavariable())".to_owned());
    }
    let filter = function.filter.as_ref().map_or_else(String::new, |f| format!(" FILTER (WHERE {})", pretty(f)));
    format!("{}({distinct}{}){filter}", display_name(name), texts.join(", "))
}

fn literal_text(literal: &Literal) -> String {
    match literal {
        Literal::Null(_) => "NULL".to_owned(),
        Literal::Boolean(value) => value.to_string(),
        Literal::Byte(value) => value.to_string(),
        Literal::Short(value) => value.to_string(),
        Literal::Integer(value) => value.to_string(),
        Literal::Long(value) => value.to_string(),
        Literal::Float(value) => {
            let mut text = String::new();
            andiron_values::number::write_float(&mut text, *value);
            text
        }
        Literal::Double(value) => {
            let mut text = String::new();
            andiron_values::number::write_double(&mut text, *value);
            text
        }
        Literal::Decimal { unscaled, scale, .. } => {
            let mut text = String::new();
            andiron_values::number::write_java_decimal(&mut text, *unscaled, *scale);
            text
        }
        Literal::String(text) | Literal::TimestampText(text) => text.clone(),
        Literal::Binary(bytes) => {
            let hex: String = bytes.iter().map(|b| format!("{b:02X}")).collect();
            format!("X'{hex}'")
        }
        Literal::Date(days) => {
            let mut text = "DATE '".to_owned();
            andiron_values::datetime::write_date(&mut text, i64::from(*days));
            text.push('\'');
            text
        }
        Literal::Timestamp(us) | Literal::TimestampNtz(us) => {
            let mut text = "TIMESTAMP '".to_owned();
            andiron_values::datetime::write_local_timestamp(&mut text, *us);
            text.push('\'');
            text
        }
        Literal::YearMonthInterval(months) => interval_text((*months).into(), &literal.data_type()),
        Literal::DayTimeInterval(us) => interval_text(*us, &literal.data_type()),
        Literal::CalendarInterval { months, days, microseconds } => {
            format!("INTERVAL '{}'", andiron_values::print::calendar_interval_text(*months, *days, *microseconds))
        }
        Literal::Array { elements, .. } => {
            format!("array({})", elements.iter().map(literal_text).collect::<Vec<_>>().join(", "))
        }
        Literal::Map { entries, .. } => {
            let parts = entries.iter().flat_map(|(key, value)| [literal_text(key), literal_text(value)]);
            format!("map({})", parts.collect::<Vec<_>>().join(", "))
        }
        Literal::Struct { struct_type, values } => {
            let parts =
                struct_type.fields.iter().zip(values).flat_map(|(it, value)| [it.name.clone(), literal_text(value)]);
            format!("named_struct({})", parts.collect::<Vec<_>>().join(", "))
        }
        other => format!("{other:?}"),
    }
}
