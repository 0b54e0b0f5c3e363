//! String functions whose type depends on their arguments, and functions that describe the session.

use andiron_catalog::plugins;
use andiron_connector_api::connector::FileProperty;
use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::number_format::NumberFormat;
use andiron_functions::scalar::properties::{Collated, IntervalFields, Spelling};
use andiron_functions::scalar::restrictions::{Checked, WrittenCall};
use andiron_functions::scalar::table::{Arg, Nulls};
use andiron_values::{settings, types};
use arrow::datatypes::DataType;
use datafusion::logical_expr::Expr;

use super::super::scope::{Scope, Typed, is_bytes, is_text};
use super::arguments::type_of_first;
use super::{Args, MANY, Resolution, Rule, rule};
use crate::coercion::decimal_for;

pub(super) const RULES: &[Rule] = &[
    rule(&["concat"], 0..=MANY, concat)
        .restriction(check_concat)
        .collated(Collated::Joins)
        .interval_fields(IntervalFields::All),
    rule(&["elt"], 2..=MANY, elt),
    rule(&["encode"], 2..=2, recode).collated(Collated::Reads),
    rule(&["regexp_replace"], 3..=4, regexp_replace),
    rule(&["is_valid_utf8", "validate_utf8", "try_validate_utf8"], 1..=1, utf8),
    rule(&["format_number"], 2..=2, format_number).restriction(check_format_number).collated(Collated::Reads),
    rule(&["to_char"], 2..=2, to_char).aliases(&["to_varchar"]).spelling(Spelling::Always("to_char")),
    rule(&["to_number", "try_to_number"], 2..=2, to_number).collated(Collated::Reads),
    rule(&["typeof"], 1..=1, type_name).collated(Collated::Generic),
    // A user-defined type is stored as its SQL type already.
    rule(&["unwrap_udt"], 1..=1, |_, args| args.next()),
    rule(&[FileProperty::Name.function()], 0..=0, |scope, _| Ok(scope.file_property(FileProperty::Name))),
    rule(&[FileProperty::BlockStart.function()], 0..=0, |scope, _| Ok(scope.file_property(FileProperty::BlockStart))),
    rule(&[FileProperty::BlockLength.function()], 0..=0, |scope, _| Ok(scope.file_property(FileProperty::BlockLength))),
    rule(&["to_binary"], 1..=2, to_binary),
    rule(&["version"], 0..=0, |scope, _| {
        let version = scope.session.conf().version();
        Ok(Typed::text(&format!("{}.{}.0 andiron", version.major, version.minor)))
    }),
    rule(&["user", "current_user", "session_user"], 0..=0, current_user),
    rule(&["current_database"], 0..=0, |scope, _| {
        Ok(Typed::text(&plugins::current_database(scope.session.at_action())))
    })
    .aliases(&["current_schema"])
    .spelling(Spelling::Always("current_schema")),
    rule(&["current_path"], 0..=0, |scope, _| {
        Ok(Typed::text(&format!(
            "system.builtin,system.session,{}",
            plugins::current(scope.session.at_action()).join(".")
        )))
    }),
    rule(&["current_catalog"], 0..=0, |scope, _| Ok(Typed::text(&plugins::current_catalog(scope.session.at_action())))),
];

fn check_concat(call: &dyn WrittenCall) -> Checked {
    let has_list = call.types().iter().any(|data_type| matches!(data_type, DataType::List(_)));
    if has_list && call.types().contains(&&DataType::Null) {
        return Err(call.incompatible_types("DATA_DIFF_TYPES"));
    }
    Ok(())
}

fn check_format_number(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [value, _] if is_text(value) => Err(call.wrong_type(0, "NUMERIC")),
        _ => Ok(()),
    }
}

fn type_name(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let declared = scope.with_interval_fields([args.written(0)], &args.peek());
    let spark_type = declared.map_or_else(|| types::from_arrow_type(&args.peek()), Ok)?.without_udts();
    Ok(Typed::text(&andiron_plan::types::simple_string(&spark_type)))
}

fn to_binary(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let values = args.rest();
    let format = values.get(1).map(|format| scope.folded(&scope.to_text(format.clone())?)).transpose()?.flatten();
    let nullable = match format.as_ref().and_then(Typed::as_text).map(str::to_lowercase).as_deref() {
        Some("base64") => scope.may_be_null(&values[0]),
        None | Some("hex" | "utf-8" | "utf8") => true,
        Some(_) => {
            return Err(args.mismatch("INVALID_ARG_VALUE", "the `fmt` must be 'hex', 'utf-8', 'utf8' or 'base64'"));
        }
    };
    Ok(scope.with_nullability(scope.call_definition(&mut args.with(values))?, nullable))
}

fn concat(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    if args.count == 0 {
        return Ok(Typed::text(""));
    }
    if !args.all(|data_type| !matches!(data_type, DataType::List(_))) {
        let values = scope.unify(args.rest(), &args.sql())?;
        return scope.apply("array_concat", KernelId::ArrayConcat, Nulls::Given, type_of_first(&values), values);
    }
    let (kind, returns) = if args.all(is_bytes) && !scope.session.conf().value(settings::CONCAT_BINARY_AS_STRING) {
        (Arg::Bytes, DataType::BinaryView)
    } else {
        (Arg::Text, DataType::Utf8View)
    };
    scope.apply(args.name, KernelId::Concat, Nulls::Given, returns, scope.take_all(args, &[kind])?)
}

fn elt(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    if !scope.session.conf().value(settings::ELT_OUTPUT_AS_STRING) {
        return scope.call_definition(args);
    }
    let values = scope.take_all(args, &[Arg::Int, Arg::Text])?;
    scope.call_definition(&mut args.with(values))
}

/// `encode` and `decode` with a character set. Spark 3 behaves as Spark 4 does with both of its legacy settings.
pub(super) fn recode(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let (kind, kernel, returns) = match args.name {
        "encode" => (Arg::Text, KernelId::Encode, DataType::BinaryView),
        _ => (Arg::Bytes, KernelId::Decode, DataType::Utf8View),
    };
    let mut values = scope.take_all(args, &[kind, Arg::Text])?;
    for setting in [settings::JAVA_CHARSETS, settings::REPLACE_CODING_ERRORS] {
        values.push(Typed::literal((!scope.settings().spark_4 || scope.session.conf().value(setting)).into()));
    }
    scope.apply(args.name, kernel, Nulls::Spark4, returns, values)
}

fn regexp_replace(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let values = vec![args.next()?, args.next()?, args.next()?, scope.take_constant(args, Arg::Int, "position")?];
    if values[3].as_integer().is_some_and(|position| position <= 0) {
        return Err(args.mismatch("VALUE_OUT_OF_RANGE", "the `position` must be positive"));
    }
    scope.call_definition(&mut args.with(values))
}

/// A cast to STRING repairs invalid UTF-8, so these functions look at the bytes before it.
fn utf8(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let mut value = args.next()?;
    if let Expr::ScalarFunction(call) = &value.expr
        && call.name() == "cast"
        && let source = scope.typed(call.args[0].clone())?
        && is_bytes(&source.data_type)
    {
        value = source;
    }
    scope.call_definition(&mut args.with(vec![value]))
}

fn format_number(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let value = scope.take(args, Arg::Number)?;
    let format = scope.take(args, if is_text(&args.peek()) { Arg::Text } else { Arg::Int })?;
    scope.apply(args.name, KernelId::FormatNumber, Nulls::Always, DataType::Utf8View, vec![value, format])
}

fn to_char(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    match args.peek() {
        DataType::Date32 | DataType::Timestamp(..) => scope.call("date_format", args.rest(), args.call_expr),
        data_type if is_bytes(&data_type) => {
            let values = scope.take_all(args, &[Arg::Bytes, Arg::Text])?;
            let decodes = values[1].as_text().is_some_and(|format| format.eq_ignore_ascii_case("utf-8"));
            scope.apply(
                args.name,
                KernelId::BytesToChar,
                if decodes { Nulls::Always } else { Nulls::Given },
                DataType::Utf8View,
                values,
            )
        }
        data_type => {
            let values = vec![scope.cast(args.next()?, &decimal_for(&data_type))?, scope.take(args, Arg::Text)?];
            scope.apply(args.name, KernelId::ToChar, Nulls::Given, DataType::Utf8View, values)
        }
    }
}

fn to_number(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let value = scope.take(args, Arg::Text)?;
    let format = scope.take_constant(args, Arg::Text, "fmt")?;
    let (precision, scale) =
        format.as_text().map(NumberFormat::parse).transpose()?.map_or((10, 0), |format| format.decimal());
    let nulls = if args.name == "to_number" { Nulls::Given } else { Nulls::Always };
    scope.apply(args.name, KernelId::ToNumber, nulls, DataType::Decimal128(precision, scale), vec![value, format])
}

/// The user that the client names. Otherwise it is the user of the process, as in Spark. The session's user in a job only tells the run.
fn current_user(scope: &Scope<'_>, _: &mut Args<'_>) -> Resolution {
    if !scope.user.is_empty() && scope.session.conf().job().is_none() {
        return Ok(Typed::text(scope.user));
    }
    let of_process = std::env::var("SPARK_USER").ok().or_else(|| whoami::username().ok());
    // Java has this name for a user id without an entry.
    Ok(Typed::text(of_process.as_deref().unwrap_or("?")))
}
