//! Logical, comparison and bitwise operators.

use andiron_functions::scalar::effects::Effects;
use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::properties::Collated;
use andiron_functions::scalar::restrictions::{Checked, WrittenCall};
use andiron_functions::scalar::table::{Arg, Nulls};
use andiron_values::SparkError;
use arrow::datatypes::DataType;
use datafusion::logical_expr::{Expr, Operator, binary_expr, lit};

use super::super::scope::{Scope, Typed};
use super::{Args, MANY, Resolution, Rule, rule};
use crate::coercion::operand_mismatch;

pub(super) const RULES: &[Rule] = &[
    rule(&["=", "==", "<", "<=", ">", ">=", "<=>"], 2..=2, comparison)
        .restriction(check_nested_operands)
        .collated(Collated::Generic)
        .prints_collations(true),
    rule(&["!=", "<>"], 2..=2, comparison).collated(Collated::Generic).prints_collations(true),
    rule(&["equal_null"], 2..=2, comparison).collated(Collated::Generic),
    rule(&["and", "or"], 2..=2, logical),
    rule(&["not", "!"], 1..=1, |scope, args| {
        Ok(boolean_value(Expr::Not(Box::new(scope.take(args, Arg::Boolean)?.expr))))
    }),
    rule(&["between"], 3..=3, between).collated(Collated::Generic),
    rule(&["likeany", "likeall", "notlikeany", "notlikeall"], 2..=MANY, like_any_or_all).collated(Collated::Generic),
    rule(&["in"], 1..=MANY, is_in).collated(Collated::Alike),
    rule(&["&", "|", "^"], 2..=2, bitwise),
];

fn check_nested_operands(call: &dyn WrittenCall) -> Checked {
    match call.types() {
        [a, b] if a.is_nested() && !call.has_exact_common_type(a, b) => {
            Err(call.incompatible_types("BINARY_OP_DIFF_TYPES"))
        }
        _ => Ok(()),
    }
}

pub(super) fn boolean_value(expr: Expr) -> Typed {
    Typed { expr, data_type: DataType::Boolean }
}

fn comparison(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let operator = match args.name {
        "==" | "=" => Operator::Eq,
        "!=" | "<>" => Operator::NotEq,
        "<" => Operator::Lt,
        "<=" => Operator::LtEq,
        ">" => Operator::Gt,
        ">=" => Operator::GtEq,
        _ => Operator::IsNotDistinctFrom,
    };

    let left = args.next()?;
    let right = args.next()?;
    // Spark casts an integer literal to the narrowest decimal and considers that cast nullable.
    let narrows = |a: &Typed, b: &Typed| {
        a.as_integer().is_some() && a.data_type != DataType::Int8 && matches!(b.data_type, DataType::Decimal128(..))
    };
    let is_narrowed = narrows(&left, &right) || narrows(&right, &left);
    let compared = scope.compare(left, operator, right, &args.sql())?;
    if is_narrowed && matches!(operator, Operator::Eq | Operator::NotEq) && !scope.may_be_null(&compared) {
        return Ok(scope.with_nullability(compared, true));
    }

    // A null-safe comparison is never null, but DataFusion derives that only with IS TRUE.
    Ok(if operator == Operator::IsNotDistinctFrom { boolean_value(compared.expr.is_true()) } else { compared })
}

/// Casts both operands to their common type, which must satisfy `test`. Two nulls get the type `default`.
fn operands(
    scope: &Scope<'_>,
    args: &mut Args<'_>,
    default: DataType,
    test: fn(&DataType) -> bool,
) -> Result<(Typed, Typed), SparkError> {
    let left = args.next()?;
    let right = args.next()?;
    let common = match scope.wider_type(&left.data_type, &right.data_type, scope.rules.ansi) {
        Some(DataType::Null) => default,
        Some(common) if test(&common) => common,
        _ if scope.rules.ansi || default.is_integer() => {
            return Err(scope.coercion().operand_error(&args.sql(), &left.data_type, &right.data_type));
        }
        _ => return Err(operand_mismatch(&args.sql(), &left.data_type, &right.data_type)),
    };
    Ok((scope.cast(left, &common)?, scope.cast(right, &common)?))
}

fn logical(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let (left, right) = operands(scope, args, DataType::Boolean, |data_type| data_type == &DataType::Boolean)?;
    let operator = if args.name == "and" { Operator::And } else { Operator::Or };
    Ok(boolean_value(binary_expr(left.expr, operator, right.expr)))
}

fn like_any_or_all(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    scope.with_shared_value(args.next()?, |value| {
        let mut conditions = Vec::new();
        for pattern in args.rest() {
            let matches = scope.call("like", vec![value.clone(), pattern], args.call_expr)?.expr;
            conditions.push(if args.name.starts_with("not") { Expr::Not(Box::new(matches)) } else { matches });
        }
        let combine = if args.name.ends_with("any") { Expr::or } else { Expr::and };
        Ok(boolean_value(conditions.into_iter().reduce(combine).unwrap_or_default()))
    })
}

fn between(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    scope.with_shared_value(args.next()?, |value| {
        let above = scope.compare(value.clone(), Operator::GtEq, args.next()?, &args.sql())?;
        Ok(boolean_value(above.expr.and(scope.compare(value, Operator::LtEq, args.next()?, &args.sql())?.expr)))
    })
}

fn is_in(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let sql = args.sql();
    let mut list = Vec::with_capacity(args.count);
    for value in scope.unify(scope.padded(args.rest()), &sql)? {
        list.push(scope.ordered_key(value, &sql)?);
    }

    // Only constants form a list, whose values are looked up in a set and can skip files.
    let value = list.remove(0);
    if list.is_empty() && scope.session.conf().null_in_empty_list_is_null() {
        return scope.case(vec![value.expr.is_not_null()], vec![Typed::literal(false.into())], &sql);
    }
    let mut constants = Vec::new();
    let mut others = Vec::new();
    for item in list {
        match scope.constant_value(&item.expr) {
            // The literal must not change the nullability of the result.
            Ok(Some(constant)) if !constant.is_null() && !scope.may_be_null(&item) => constants.push(lit(constant)),
            Ok(Some(constant)) if !constant.is_null() => constants.push(item.expr),
            _ => others.push(item.expr),
        }
    }
    if others.is_empty() && (constants.is_empty() || Effects::of(&value.expr).is_deterministic()) {
        return Ok(boolean_value(value.expr.in_list(constants, false)));
    }

    scope.with_shared_value(value, |value| {
        let constants = (!constants.is_empty()).then(|| value.expr.clone().in_list(constants, false));
        let tests = constants.into_iter().chain(others.into_iter().map(|item| value.expr.clone().eq(item)));
        Ok(boolean_value(tests.reduce(Expr::or).unwrap_or_default()))
    })
}

fn bitwise(scope: &Scope<'_>, args: &mut Args<'_>) -> Resolution {
    let (left, right) = operands(scope, args, DataType::Int32, DataType::is_integer)?;
    let operator = match args.name {
        "&" => Operator::BitwiseAnd,
        "|" => Operator::BitwiseOr,
        _ => {
            return scope.apply("xor", KernelId::Xor, Nulls::Given, left.data_type.clone(), vec![left, right]);
        }
    };
    Ok(Typed { expr: binary_expr(left.expr, operator, right.expr), data_type: left.data_type })
}
