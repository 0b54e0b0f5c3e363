//! Each test shows a defect in DataFusion without any of our rules. If it fails, its workaround is no longer needed.

mod parquet;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Barrier};
use std::time::Duration;

use arrow::array::{ArrayRef, BooleanArray, Int64Array, RecordBatch, StructArray};
use arrow::datatypes::{DataType, Field, Fields};
use arrow::util::display::array_value_to_string;
use datafusion::common::{Result, ScalarValue};
use datafusion::datasource::MemTable;
use datafusion::execution::disk_manager::DiskManager;
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::execution::spill_file::{SpillFile, TempFileFactory};
use datafusion::functions_aggregate::expr_fn::{bit_xor, count, min};
use datafusion::functions_window::expr_fn::{lag, row_number};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprFunctionExt as _, JoinType, Operator, ScalarUDF, Volatility, binary_expr, col, create_udf,
    cube, lit,
};
use datafusion::optimizer::simplify_expressions::{ExprSimplifier, simplify_predicates};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, SpillMetrics};
use datafusion::physical_plan::spill::SpillManager;
use datafusion::physical_plan::spill::spill_pool::mpsc_channel;
use datafusion::prelude::{DataFrame, SessionConfig, SessionContext};
use futures::StreamExt as _;

/// A context with the table `t`, in two partitions:
///
/// | a    | b | p    | q     |
/// | ---- | - | ---- | ----- |
/// | 1    | 1 | true | false |
/// | NULL | 2 | true | false |
/// | 1    | 1 | true | false |
fn context() -> SessionContext {
    let context = SessionContext::new_with_config(SessionConfig::new().with_target_partitions(2));
    let batch = RecordBatch::try_from_iter([
        ("a", Arc::new(Int64Array::from(vec![Some(1), None, Some(1)])) as ArrayRef),
        ("b", Arc::new(Int64Array::from(vec![1, 2, 1]))),
        ("p", Arc::new(BooleanArray::from(vec![true; 3]))),
        ("q", Arc::new(BooleanArray::from(vec![false; 3]))),
    ])
    .unwrap();
    let table = MemTable::try_new(batch.schema(), vec![vec![batch.slice(0, 2)], vec![batch.slice(2, 1)]]).unwrap();
    context.register_table("t", Arc::new(table)).unwrap();
    context
}

/// The first column as text; null is empty.
async fn values(query: DataFrame) -> Result<Vec<String>> {
    let batches = query.collect().await?;
    let cells = batches.iter().flat_map(|batch| (0..batch.num_rows()).map(move |row| (batch.column(0), row)));
    Ok(cells.map(|(column, row)| array_value_to_string(column, row).unwrap()).collect())
}

async fn explained(query: DataFrame) -> String {
    let plan = query.create_physical_plan().await.unwrap();
    datafusion::physical_plan::displayable(plan.as_ref()).indent(false).to_string()
}

async fn table() -> DataFrame {
    context().table("t").await.unwrap()
}

async fn simplified(expr: Expr) -> Expr {
    let schema = Arc::new(table().await.schema().clone());
    ExprSimplifier::new(SimplifyContext::builder().with_schema(schema).build()).simplify(expr).unwrap()
}

/// The function `pair(x)`, a struct with `x` in both fields, and the number of rows that it has computed.
fn pair(volatility: Volatility) -> (ScalarUDF, Arc<AtomicUsize>) {
    let fields: Fields = ["x", "y"].into_iter().map(|name| Field::new(name, DataType::Int64, true)).collect();
    let (returns, rows) = (DataType::Struct(fields.clone()), Arc::new(AtomicUsize::new(0)));

    let counter = Arc::clone(&rows);
    let compute = move |args: &[ColumnarValue]| {
        let values = ColumnarValue::values_to_arrays(args)?.remove(0);
        counter.fetch_add(values.len(), Ordering::Relaxed);
        Ok(ColumnarValue::Array(Arc::new(StructArray::try_new(fields.clone(), vec![values; 2], None)?)))
    };
    (create_udf("pair", vec![DataType::Int64], returns, volatility, Arc::new(compute)), rows)
}

/// Workaround: [`super::configure`].
#[tokio::test]
async fn the_schema_check_rejects_is_true_below_an_aggregation() {
    let rows = table().await.select([col("a").eq(col("b")).is_true().alias("k")]).unwrap().limit(0, Some(2)).unwrap();
    let error = values(rows.aggregate(vec![], vec![count(col("k")), min(col("k"))]).unwrap()).await.unwrap_err();
    assert!(error.to_string().contains("Physical input schema"), "{error}");
}

/// Workaround: [`super::aggregates_from_statistics`].
#[tokio::test]
async fn an_aggregation_with_filter_gets_the_result_of_the_one_below() {
    let counted = table().await.aggregate(vec![], vec![count(lit(1i64)).alias("n")]).unwrap();
    let if_large = count(lit(1i64)).filter(col("n").gt(lit(100i64))).build().unwrap();
    assert_ne!(values(counted.aggregate(vec![], vec![if_large]).unwrap()).await.ok(), Some(vec!["0".to_owned()]));
}

/// Workaround: [`super::hide_properties`].
#[tokio::test]
async fn a_constant_stays_constant_above_an_outer_join() {
    let right = table().await.select([col("a"), lit(7i64).alias("c")]).unwrap().alias("u").unwrap();
    let joined = table().await.join_on(right, JoinType::Left, [col("t.a").eq(col("u.a"))]).unwrap();
    let sorted = joined.select([col("c")]).unwrap().sort_by(vec![col("c")]).unwrap();
    let shown = explained(sorted).await;
    assert!(!shown.contains("SortExec"), "{shown}");
}

/// Workaround: [`super::hide_properties`].
#[tokio::test]
async fn a_constant_stays_constant_above_grouping_sets() {
    let rows = table().await.filter(col("b").eq(lit(1i64))).unwrap();
    let groups = rows.aggregate(vec![cube(vec![col("b"), col("a")])], vec![count(lit(1i64))]).unwrap();
    let shown = explained(groups).await;
    assert!(shown.contains("PartiallySorted"), "{shown}");
}

/// Workaround: [`super::without_dependencies`].
#[tokio::test]
async fn a_key_of_groups_determines_the_keys_of_later_groups() {
    let totals = table().await.aggregate(vec![col("p").alias("k")], vec![count(lit(1i64)).alias("n")]).unwrap();
    let joined = totals.join_on(table().await, JoinType::Inner, [col("k").eq(col("p"))]).unwrap();
    let groups = joined.aggregate(vec![col("k"), col("b")], vec![count(lit(1i64)).alias("m")]).unwrap();
    // There are two values of `b`.
    assert_eq!(groups.aggregate(vec![col("k"), col("b")], vec![]).unwrap().count().await.unwrap(), 1);
}

/// Workaround: `physical::sorts`.
#[tokio::test]
async fn a_sort_moves_below_an_offset() {
    let rest = table().await.sort_by(vec![col("b")]).unwrap().limit(1, Some(2)).unwrap();
    let sorted = rest.select_columns(&["b", "a"]).unwrap().sort_by(vec![col("b"), col("a")]).unwrap();
    assert_ne!(values(sorted).await.unwrap(), ["1", "2"]);
}

/// Workaround: [`super::is_null_safe_join`].
#[tokio::test]
async fn null_equals_null_beside_a_null_safe_key() {
    let null_safe = binary_expr(col("t.b"), Operator::IsNotDistinctFrom, col("u.b"));
    let joined = table().await.join_on(table().await.alias("u").unwrap(), JoinType::Inner, [null_safe]).unwrap();
    assert_eq!(joined.filter(col("t.a").eq(col("u.a"))).unwrap().count().await.unwrap(), 5);
}

/// Workaround: `optimizer::separation::EliminateCommonSubexpressions`.
#[tokio::test]
async fn common_parts_of_adjacent_windows_are_computed_below_both() {
    let numbered = table().await.window(vec![row_number().alias("n")]).unwrap();
    let lagged = [1, 2].map(|offset| lag(col("n") + col("n"), Some(offset), None).alias(format!("lag{offset}")));

    let error = numbered.window(lagged.to_vec()).unwrap().into_optimized_plan().unwrap_err();
    assert!(error.to_string().contains("No field named n"), "{error}");
}

/// Workaround: the kernel `math::xor`.
#[tokio::test]
async fn the_xor_of_null_with_itself_is_zero() {
    let with_null = table().await.filter(col("b").eq(lit(2i64))).unwrap();
    assert_eq!(values(with_null.select([(col("a") ^ col("a")) ^ col("b")]).unwrap()).await.unwrap(), ["2"]);
}

/// Workaround: `scalar::simplify` of the crate `functions`.
#[tokio::test]
async fn lists_with_columns_are_intersected_as_sets() {
    let is_in = |first: Expr, from: i64| {
        col("a").in_list([first].into_iter().chain((from..from + 4).map(lit)).collect(), false)
    };
    // True where `a` and `b` are 1.
    assert_eq!(simplified(is_in(col("b"), 10).and(is_in(lit(1i64), 20))).await, lit(false));
}

/// Workaround: `with_groups_accumulator` removes the repeated values before the function sees them.
#[tokio::test]
async fn bit_xor_of_groups_ignores_distinct() {
    let calls = vec![bit_xor(col("b")).distinct().build().unwrap().alias("x"), count(col("a")).alias("n")];
    let groups = table().await.filter(col("a").eq(lit(1i64))).unwrap().aggregate(vec![col("p")], calls).unwrap();
    assert_ne!(values(groups.select_columns(&["x", "n"]).unwrap()).await.ok(), Some(vec!["1".to_owned()]));
}

/// Workaround: `SparkFunction` declares `from_json` and bound kernels volatile, though they are deterministic.
#[tokio::test]
async fn planning_calls_any_function_that_is_not_volatile() {
    for volatility in [Volatility::Immutable, Volatility::Stable] {
        let (function, rows) = pair(volatility);
        simplified(function.call(vec![lit(1i64)])).await;
        assert_eq!(rows.load(Ordering::Relaxed), 1);
    }
}

/// Workaround: `compiled::compile` adds an argument that is not constant.
#[tokio::test]
async fn a_volatile_call_with_constant_arguments_counts_as_constant() {
    let (context, (function, _)) = (context(), pair(Volatility::Volatile));
    let call = context.create_physical_expr(function.call(vec![lit(1i64)]), table().await.schema()).unwrap();

    let plan = table().await.create_physical_plan().await.unwrap();
    assert!(plan.properties().eq_properties.is_expr_constant(&call).is_some());
}

/// Creates spill files only in pairs, so that two writers have a file each.
struct TwoAtOnce(Barrier, Arc<DiskManager>);

impl TempFileFactory for TwoAtOnce {
    fn create_temp_file(&self, description: &str) -> Result<Arc<dyn SpillFile>> {
        self.0.wait();
        self.1.create_tmp_file(description)
    }
}

/// Workaround: `ParallelRepartitionExec` of the crate `operators`.
#[tokio::test]
async fn the_reader_of_spills_waits_for_one_writer_while_another_has_rows() {
    let files = TwoAtOnce(Barrier::new(2), Arc::new(DiskManager::builder().build().unwrap()));
    let disk = DiskManager::builder().with_temp_file_factory(Arc::new(files));
    let runtime = RuntimeEnvBuilder::new().with_disk_manager_builder(disk).build_arc().unwrap();
    let batch = table().await.collect().await.unwrap().remove(0);
    let spills = SpillManager::new(runtime, SpillMetrics::new(&ExecutionPlanMetricsSet::new(), 0), batch.schema());

    let (writer, mut reader) = mpsc_channel(usize::MAX, Arc::new(spills));
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| writer.push_batch(&batch).unwrap());
        }
    });

    reader.next().await.unwrap().unwrap();
    assert!(tokio::time::timeout(Duration::from_millis(300), reader.next()).await.is_err());
    drop(writer);
    reader.next().await.unwrap().unwrap();
}

/// Workaround: [`super::has_unordered_bound`].
#[test]
fn a_null_is_taken_for_the_least_bound() {
    let above = |bound: Option<i32>| col("a").gt(lit(ScalarValue::Int32(bound)));
    assert_eq!(simplify_predicates(vec![above(None), above(Some(0))]).unwrap(), [above(Some(0))]);
}

/// Workaround: [`super::has_key_of_no_single_column`].
#[tokio::test]
async fn a_key_from_two_tables_is_dropped_when_joins_are_reordered() {
    let named = async |name: &str| table().await.alias(name).unwrap();
    let pairs = named("u").await.join_on(named("v").await, JoinType::Inner, [col("u.b").eq(col("v.b"))]).unwrap();
    let never = col("t.b").eq(col("u.b") - col("v.b") + lit(9i64));
    let joined = table().await.join_on(pairs, JoinType::Inner, [never]).unwrap();
    assert!(joined.count().await.unwrap() > 0);
}

/// Workaround: `with_constant_last`.
#[test]
fn comparisons_that_start_with_a_constant_are_merged_wrongly() {
    let (a, one) = (|| col("a"), || lit(1));
    assert_eq!(simplify_predicates(vec![a().eq(one()), one().eq(a())]).unwrap(), [lit(false)]);
    assert_eq!(simplify_predicates(vec![a().gt_eq(one()), one().lt(a())]).unwrap(), [a().gt_eq(one())]);
}

/// These defects cost only time, which no test measures reliably. With each major version, try without:
///
/// - `table_scan!`: `async_trait` on `TableProvider::scan` costs seconds of compilation.
/// - `Conditional`: deriving the type of nested CASEs takes exponential time.
#[test]
fn workarounds_without_a_test_were_reviewed_for_this_version() {
    assert_eq!(datafusion::DATAFUSION_VERSION.split('.').next(), Some("55"));
}

#[tokio::test]
async fn a_struct_without_fields_cannot_be_a_grouping_key() {
    let keys = Arc::new(StructArray::new_empty_fields(2, None)) as ArrayRef;
    let rows = RecordBatch::try_from_iter([("key", keys)]).unwrap();
    let groups = SessionContext::new().read_batch(rows).unwrap().distinct().unwrap();
    // A repartitioning turns the panic into an error.
    assert!(!matches!(tokio::spawn(groups.collect()).await, Ok(Ok(_))));
}

#[tokio::test]
async fn a_filter_fails_above_a_constant_array_of_arrays() {
    let list = |item: ScalarValue| {
        ScalarValue::List(ScalarValue::new_list_nullable(std::slice::from_ref(&item), &item.data_type()))
    };
    let rows = table().await.with_column("c", lit(list(list(1.into())))).unwrap();
    let numbered = rows.window(vec![row_number().alias("n")]).unwrap();
    let error = values(numbered.filter(col("n").eq(lit(1_u64))).unwrap()).await.unwrap_err();
    assert!(error.to_string().contains("lower bound"), "{error}");
}
