//! Conditional functions and null tests.

use andiron_functions::scalar::conditional;
use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::properties::{Collated, IntervalFields};
use andiron_functions::scalar::restrictions::{Checked, WrittenCall};
use andiron_functions::scalar::table::Nulls;
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;

use super::super::scope::{Scope, Typed};
use super::arguments::type_of_first;
use super::operators::boolean_value;
use super::{Args, MANY, Resolution, Rule, rule};
use crate::coercion::check_ordered;

pub(super) const RULES: &[Rule] = &[
    rule(&["isnull"], 1..=1, |_, args| Ok(boolean_value(args.next()?.expr.is_null()))).collated(Collated::Generic),
    rule(&["isunknown"], 1..=1, |_, args| Ok(boolean_value(args.next()?.expr.is_null()))).restriction(check_boolean),
    rule(&["isnotnull"], 1..=1, |_, args| Ok(boolean_value(args.next()?.expr.is_not_null())))
        .collated(Collated::Generic),
    rule(&["isnotunknown"], 1..=1, |_, args| Ok(boolean_value(args.next()?.expr.is_not_null())))
        .restriction(check_boolean),
    rule(&["coalesce"], 1..=MANY, coalesce)
        .restriction(|call| check_field_names(call, 0))
        .collated(Collated::Generic)
        .prints_collations(true)
        .interval_fields(IntervalFields::All),
    rule(&["nvl"], 2..=2, coalesce)
        .aliases(&["ifnull"])
        .restriction(|call| check_field_names(call, 0))
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::All),
    rule(&["nvl2"], 3..=3, |scope, args| scope.case(vec![args.next()?.expr.is_not_null()], args.rest(), &args.sql()))
        .restriction(|call| check_field_names(call, 1))
        .collated(Collated::Generic)
        .interval_fields(IntervalFields::AllButFirst),
    rule(&["if"], 3..=3, |scope, args| {
        scope.case(vec![scope.boolean(args.next()?, &args.sql())?], args.rest(), &args.sql())
    })
    .restriction(|call| check_field_names(call, 1))
    .collated(Collated::Generic)
    .prints_collations(true)
    .interval_fields(IntervalFields::AllButFirst),
    rule(&["nullif"], 2..=2, nullif).collated(Collated::Generic).interval_fields(IntervalFields::First),
    rule(&["nullifzero", "zeroifnull"], 1..=1, with_zero),
    rule(&["decode"], 2..=MANY, decode).collated(Collated::Generic),
    rule(&["greatest", "least"], 2..=MANY, greatest)
        .restriction(|call| check_field_names(call, 0))
        .collated(Collated::Generic)
        .prints_collations(true)
        .interval_fields(IntervalFields::All),
];

fn check_boolean(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [value] if !matches!(value, DataType::Boolean | DataType::Null) => Err(call.wrong_type(0, "BOOLEAN")),
        _ => Ok(()),
    }
}

/// Refuses structs whose fields have different names, among the arguments from the index `first` on.
fn check_field_names(call: &dyn WrittenCall, first: usize) -> Checked {
    for pair in call.types().windows(2).skip(first) {
        if let [DataType::Struct(a), DataType::Struct(b)] = pair
            && a.iter().zip(b).any(|(a, b)| !call.same_name(a.name(), b.name()))
        {
            return Err(call.incompatible_types("DATA_DIFF_TYPES"));
        }
    }
    Ok(())
}

fn coalesce(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let values = scope.unify(args.rest(), &args.sql())?;
    let data_type = type_of_first(&values);
    let values = values.into_iter().map(|value| value.expr).collect();
    Ok(Typed { expr: conditional::coalesce(values, data_type.clone()), data_type })
}

fn nullif(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    scope.with_shared_value(args.next()?, |value| {
        let same = scope.compare(value.clone(), Operator::Eq, args.next()?, &args.sql())?;
        scope.case(vec![same.expr], vec![Typed::literal(ScalarValue::Null), value], &args.sql())
    })
}

fn with_zero(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let name = if args.name == "nullifzero" { "nullif" } else { "coalesce" };
    scope.call(name, vec![args.next()?, Typed::literal(0i32.into())], args.call_expr)
}

/// `decode(value, search, result, ..., default)`. With two arguments it decodes bytes in a character set instead.
fn decode(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    if args.count == 2 {
        return super::texts::recode(scope, args);
    }
    scope.with_shared_value(args.next()?, |value| {
        let sql = args.sql();
        let mut conditions = Vec::new();
        let mut values = Vec::new();
        for _ in 0..(args.count - 1) / 2 {
            conditions.push(scope.compare(value.clone(), Operator::IsNotDistinctFrom, args.next()?, &sql)?.expr);
            values.push(args.next()?);
        }
        values.extend(args.rest());
        scope.case(conditions, values, &sql)
    })
}

fn greatest(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let values = scope.unify_with(args.rest(), false, &args.sql())?;
    check_ordered(&type_of_first(&values), &args.sql())?;
    scope.apply(args.name, KernelId::Greatest, Nulls::All, type_of_first(&values), values)
}
