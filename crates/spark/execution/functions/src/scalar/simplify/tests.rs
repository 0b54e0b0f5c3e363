//! Random expressions have the same values before and after they are simplified.

use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray, Int32Array, RecordBatch};
use arrow::datatypes::DataType;
use datafusion_common::{DFSchema, ScalarValue};
use datafusion_expr::execution_props::ExecutionProps;
use datafusion_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion_expr::simplify::SimplifyContext;
use datafusion_expr::{ColumnarValue, Expr, Operator, Volatility, binary_expr, cast, col, create_udf, lit};
use datafusion_physical_expr::create_physical_expr;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::simplified;

/// Each combination of null and some values in `a`, `b` and `p`, and a column `n` without nulls.
fn rows() -> RecordBatch {
    let number = |digit: i32| (digit % 6 > 0).then_some(digit % 6 - 1);
    let all = || 0..6 * 6 * 3;
    let column = |values: Int32Array| Arc::new(values) as ArrayRef;
    let flags: BooleanArray = all().map(|row| (row / 36 > 0).then_some(row / 36 == 1)).collect();
    RecordBatch::try_from_iter([
        ("a", column(all().map(number).collect())),
        ("b", column(all().map(|row| number(row / 6)).collect())),
        ("n", column(all().map(|row| row % 5).collect())),
        ("p", Arc::new(flags)),
    ])
    .unwrap()
}

fn schema() -> DFSchema {
    DFSchema::try_from(rows().schema()).unwrap()
}

fn simple(expr: Expr) -> Expr {
    simplified(expr, &SimplifyContext::builder().with_schema(Arc::new(schema())).build()).unwrap()
}

fn values(expr: &Expr) -> ArrayRef {
    let physical = create_physical_expr(expr, &schema(), &ExecutionProps::new(), &PhysicalPlanningContext::default());
    physical.unwrap().evaluate(&rows()).unwrap().into_array(rows().num_rows()).unwrap()
}

fn constant() -> impl Strategy<Value = Expr> {
    prop::option::weighted(0.9, 0..5).prop_map(|number| lit(ScalarValue::Int32(number)))
}

fn operand() -> impl Strategy<Value = Expr> {
    prop_oneof![3 => select(&["a", "a", "b", "n"][..]).prop_map(col), 2 => constant()]
}

fn test() -> impl Strategy<Value = Expr> {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    let operator = || select(&[Eq, Eq, Eq, NotEq, Lt, LtEq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom][..]);
    let long = (operand(), operator(), select(&[1, 3, 1 << 40][..]))
        .prop_map(|(value, op, bound): (_, _, i64)| binary_expr(cast(value, DataType::Int64), op, lit(bound)));
    let decimal = (operand(), operator(), 9..22).prop_map(|(value, op, tenths)| {
        binary_expr(
            lit(ScalarValue::Decimal128(Some(i128::from(tenths)), 11, 1)),
            op,
            cast(value, DataType::Decimal128(11, 1)),
        )
    });
    let equalities = prop::collection::vec(operand(), 2..7)
        .prop_map(|others| others.into_iter().map(|other| col("a").eq(other)).reduce(Expr::or).unwrap());
    prop_oneof![
        (operand(), operator(), operand()).prop_map(|(left, op, right)| binary_expr(left, op, right)),
        (operand(), prop::collection::vec(constant(), 1..6), any::<bool>())
            .prop_map(|(value, list, negated)| value.in_list(list, negated)),
        operand().prop_map(Expr::is_null),
        any::<Option<bool>>().prop_map(|value| lit(ScalarValue::Boolean(value))),
        Just(col("p")),
        long,
        decimal,
        equalities,
    ]
}

fn condition() -> impl Strategy<Value = Expr> {
    test().prop_recursive(4, 16, 3, |part| {
        prop_oneof![
            (part.clone(), part.clone()).prop_map(|(a, b)| a.and(b)),
            (part.clone(), part.clone()).prop_map(|(a, b)| a.or(b)),
            (part.clone(), part.clone(), part.clone()).prop_map(|(a, b, c)| a.clone().and(b).or(c.and(a))),
            (part.clone(), part.clone()).prop_map(|(a, b)| a.clone().or(b.and(a))),
            (part.clone(), any::<bool>(), any::<bool>()).prop_map(|(a, value, equal)| if equal {
                a.eq(lit(value))
            } else {
                lit(value).not_eq(a)
            }),
            part.clone().prop_map(|a| !a),
            part.prop_map(Expr::is_null),
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_simplified_condition_has_the_same_values(condition in condition()) {
        prop_assert_eq!(&values(&simple(condition.clone())), &values(&condition));
    }
}

#[test]
fn a_constant_comes_last_and_in_the_type_of_the_column() {
    let long = || cast(col("a"), DataType::Int64);
    assert_eq!(simple(!(lit(1i64) + lit(2i64)).lt(long())), col("a").lt_eq(lit(3)));
    assert_eq!(simple(long().lt(lit(1i64 << 40))), long().lt(lit(1i64 << 40)));
}

#[test]
fn many_equalities_become_a_list() {
    let any = (1..=4).map(|number| col("a").eq(lit(number))).reduce(Expr::or).unwrap();
    assert_eq!(simple(any), col("a").in_list((1..=4).map(lit).collect(), false));
}

#[test]
fn a_common_condition_leaves_an_or_unless_it_can_fail_behind_a_guard() {
    let (p, q, key) = (|| col("p"), || col("n").gt(lit(1)), || col("a").eq(col("b")));
    assert_eq!(simple(p().and(key()).or(q().and(key()))), key().and(p().or(q())));

    let compute = Arc::new(|args: &[ColumnarValue]| Ok(args[0].clone()));
    let function = create_udf("can_fail", vec![DataType::Boolean], DataType::Boolean, Volatility::Immutable, compute);
    let failing = || function.call(vec![key()]);
    let guarded = p().and(failing()).or(q().and(failing()));
    assert_eq!(simple(guarded.clone()), guarded);
    assert_eq!(simple(failing().and(p()).or(failing().and(q()))), failing().and(p().or(q())));
    assert_eq!(simple(p().and(failing().and(p()))), p().and(failing()));
}
