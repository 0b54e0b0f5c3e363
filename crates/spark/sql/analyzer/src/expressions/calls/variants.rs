//! The variant functions that need more than their definitions.

use andiron_functions::scalar::cast_rules::cannot_cast;
use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::table::{Arg, Nulls};
use andiron_functions::variant::cast::is_convertible;
use andiron_plan::spec;
use andiron_values::SparkError;
use andiron_values::types::{self, is_complex, is_variant, variant_type};

use super::super::scope::{Scope, Typed};
use super::{Args, Resolution, Rule, rule};

pub(super) const RULES: &[Rule] = &[
    rule(&["parse_json", "try_parse_json"], 1..=1, parse_json),
    rule(&["variant_get", "try_variant_get"], 2..=3, get),
    rule(&["to_variant_object"], 1..=1, |scope, args| match args.peek() {
        from if is_complex(&from) && is_convertible(&from, true) => scope.call_definition(args),
        from => Err(cannot_cast("CAST_WITHOUT_SUGGESTION", &from, &variant_type())),
    }),
];

fn parse_json(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let values = vec![args.next()?, Typed::literal(scope.session.conf().allows_duplicate_variant_keys().into())];
    scope.call_definition(&mut args.with(values))
}

fn get(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    if matches!(args.call_expr, spec::Expr::Function(call) if call.is_internal) && !is_variant(&args.peek()) {
        let message =
            "The semi-structured extraction operator (`:`) can only be applied to a column of the VARIANT type.";
        return Err(SparkError::analysis("COLUMN_IS_NOT_VARIANT_TYPE", "42K09", message));
    }
    let values = vec![scope.take(args, Arg::Variant)?, scope.take(args, Arg::Only(&Arg::Text))?];
    let to = args.rest().first().map_or(Ok(spec::DataType::Variant), |schema| scope.constant_schema(schema))?;
    let to = types::to_arrow(&types::nullable(&to))?;
    if !is_convertible(&to, true) {
        return Err(cannot_cast("CAST_WITHOUT_SUGGESTION", &variant_type(), &to));
    }
    scope.apply(args.name, KernelId::VariantGet, Nulls::Always, to, values)
}
