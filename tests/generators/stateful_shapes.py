"""The streaming queries that stateful_cases.py runs on Apache Spark and on Andiron.

A query is a function of a stream with the columns s (the side of a join, L or R), k (a key, a to d), t (the event time) and v (0 to 9).
k, t and v may be null.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from pyspark.sql import functions as F

Frame = Any
Query = Callable[[Frame], Frame]
MODES = {"A": "append", "U": "update", "C": "complete"}
NO_EMPTY_BATCHES = {"spark.sql.streaming.noDataMicroBatches.enabled": "false"}
POLICY_MAX = {"spark.sql.streaming.multipleWatermarkPolicy": "max"}
ONE_WATERMARK = {"spark.sql.streaming.statefulOperator.allowMultiple": "false"}
STORED_SINKS = ["delta", "parquet", "json", "csv", "text", "avro"]


class Shape(NamedTuple):
    """`steps` are fixed events in place of random ones; `ordered` says that the query defines the order of its rows.
    `changed` runs in place of this shape after a restart."""

    family: str
    query: Query
    mode: str
    settings: dict[str, str]
    steps: str | None
    ordered: bool
    sink: str = "kafka"
    changed: Shape | None = None


SHAPES: dict[str, Shape] = {}


def define(
    name: str, modes: str, query: Query, settings: dict[str, str] | None = None, steps: str | None = None, ordered: bool = False, **others: Any
) -> None:
    """One shape for each output mode. The name begins with the family, which has a file of recorded answers."""
    for mode in map(MODES.__getitem__, modes):
        SHAPES[f"{name}.{mode}"] = Shape(name.split(".")[0], query, mode, settings or {}, steps, ordered, **others)


def marked(events: Frame, seconds: float = 3) -> Frame:
    return events.withWatermark("t", f"{seconds} seconds")


def window(seconds: int = 5, column: Any = "t") -> Any:
    return F.window(column, f"{seconds} seconds")


def counts(events: Frame, *keys: Any) -> Frame:
    return events.groupBy(*keys).count()


def aggregated(grouped: Any, calls: str) -> Frame:
    return grouped.agg(*(F.expr(call).alias(f"c{number}") for number, call in enumerate(calls.split(";"))))


def sql(text: str) -> Query:
    """The query over the view `events`, which has a watermark."""

    def query(events: Frame) -> Frame:
        marked(events).createOrReplaceTempView("events")
        return events.sparkSession.sql(text)

    return query


def table(events: Frame) -> Frame:
    return events.sparkSession.sql("SELECT * FROM VALUES ('a', 'x'), ('b', 'x'), ('b', 'y'), (NULL, 'z') AS names(k, name)")


def side(events: Frame, name: str, delay: float | None) -> Frame:
    """The columns lk, lt, lv or rk, rt, rv; without a delay there is no watermark."""
    rows = events.where(f"s = '{name.upper()}'").selectExpr(*(f"{column} AS {name}{column}" for column in "ktv"))
    return rows if delay is None else rows.withWatermark(f"{name}t", f"{delay} seconds")


def join(kind: str, condition: str, left: float | None = 2, right: float | None = 3) -> Query:
    return lambda events: side(events, "l", left).join(side(events, "r", right), F.expr(condition), kind)


def window_join(kind: str) -> Query:
    def query(events: Frame) -> Frame:
        left, right = (side(events, name, 2).withColumn(f"{name}w", window(10, f"{name}t")).drop(f"{name}t") for name in "lr")
        return left.join(right, F.expr("lk = rk AND lw = rw"), kind)

    return query


def joined_counts(events: Frame) -> Frame:
    left, right = (counts(side(events, name, 2), window(5, f"{name}t")).withColumnRenamed("count", name) for name in "lr")
    return left.join(right, "window")


def using_join(events: Frame) -> Frame:
    left, right = (marked(events.where(f"s = '{name}'")).select("k", window(10), F.col("v").alias(name)) for name in "LR")
    return left.join(right, ["k", "window"], "left")


def three_streams(events: Frame) -> Frame:
    third = marked(events).selectExpr("k AS xk", "t AS xt")
    return join("inner", RANGE)(events).select("lk", "lt").join(third, F.expr("lk = xk AND xt BETWEEN lt - INTERVAL 1 SECOND AND lt"))


def sessions(gap: Any, delay: float = 3) -> Query:
    return lambda events: aggregated(marked(events, delay).groupBy("k", F.session_window("t", gap())), "count(*); sum(v)")


def two_windows(events: Frame, delay: float = 0) -> Frame:
    return counts(marked(events, delay), "k", window()).groupBy(window(10, F.window_time("window"))).sum("count")


def union_counts(events: Frame) -> Frame:
    return counts(marked(events.where("s = 'L'"), 0).union(marked(events.where("s = 'R'"), 10)), window())


RANGE = "lk = rk AND rt BETWEEN lt AND lt + INTERVAL 5 SECONDS"
EQUAL_TIME = "lk = rk AND lt = rt"
BEFORE_1970 = "a-1577836801 a-1577836800 a-1577836799; b-1577836801 b-1577836800; b1; c-1577836801"
KINDS = ["inner", "left", "right", "full", "semi"]
DOUBLE = "CASE k WHEN 'a' THEN double('NaN') WHEN 'b' THEN double('-0.0') WHEN 'c' THEN 0D WHEN 'd' THEN 1.5D END"


def program(number: str, modes: str, query: Query, steps: str, settings: dict[str, str] | None = None) -> None:
    """A small query with events that show one rule, and the same query with random events."""
    define(f"examples.{number}", modes, query, settings, steps)
    define(f"basic.{number}", modes, query, settings)


LATE = "a1 a3 a7; a21; a2 a2 a9 a12"
PAIRS = "La1 Lb2 Ra3; Lx20 Rx20; Rb4 Lc21; Lx40 Rx50"
program("01_window", "A", lambda e: counts(marked(e, 10), window()), f"{LATE}; a40")
program("02_window", "U", lambda e: counts(marked(e, 10), window()), LATE)
program("03_window", "C", lambda e: counts(marked(e, 10), window()), LATE)
program("04_no_empty_batches", "A", lambda e: counts(marked(e, 10), window()), LATE, NO_EMPTY_BATCHES)
program("05_sliding", "A", lambda e: counts(marked(e, 0), F.window("t", "10 seconds", "5 seconds")), "a7; a16")
program("06_session", "A", lambda e: counts(marked(e, 10), "k", F.session_window("t", "5 seconds")), "a1 a8 b2; a5; a26; a12 a20")
program("07_two_windows", "A", two_windows, "a1 a6 b7; a12")
program("08_duplicates", "A", lambda e: marked(e, 0).dropDuplicates(["k"]).select("k", "t"), "a1 b9; a20; c3 a30")
program("09_duplicates_time", "A", lambda e: marked(e, 0).dropDuplicates(["k", "t"]).select("k", "t"), "a1 a1 b9; a1 b9 b12; b12")
program("10_within_watermark", "A", lambda e: marked(e, 10).dropDuplicatesWithinWatermark(["k"]).select("k", "t"), "a1 a3; a9 b12; a13; a30; a18")
program("11_global", "U", lambda e: counts(marked(e, 0)), "a1; b5")
program("12_join_inner", "A", join("inner", RANGE, 0, 0), PAIRS)
program("13_join_left", "A", join("left", RANGE, 0, 0), PAIRS)
program("13_join_full", "A", join("full", RANGE, 0, 0), PAIRS)
program("14_join_semi", "A", join("semi", RANGE, 0, 0), "La1 Lb2 Ra3; Lx20 Rx20")
program("15_join_equal_time", "A", join("left", EQUAL_TIME, 0, 0), "La1 Lb2 Ra1; Lx20 Rx20")
program("16_join_window", "A", lambda e: counts(join("inner", RANGE, 0, 0)(e), window(5, "lt")), "La1 Lb2 Ra3; Lx20 Rx20; Lx40 Rx50")
program("17_union", "A", union_counts, "La1 Ra3; La30; Ra25; La31 Ra60")
program("18_union_max", "A", union_counts, "La1 Ra3; La30; Ra25", POLICY_MAX)

define("aggregates.key_window", "AUC", lambda e: aggregated(marked(e).groupBy("k", window(10)), "count(v); sum(v)"))
define("aggregates.key", "UC", lambda e: aggregated(marked(e).groupBy("k"), "count(*); max(t)"))
define("aggregates.no_watermark", "U", lambda e: counts(e, window()))
define("aggregates.global", "UC", lambda e: aggregated(marked(e).where("v > 6").groupBy(), "count(*); sum(v); min(k); avg(v)"))
define("aggregates.double_key", "U", lambda e: counts(e, F.expr(DOUBLE).alias("d")))
define("aggregates.struct_key", "U", lambda e: counts(e, F.expr(f"IF(v = 0, NULL, named_struct('d', {DOUBLE}, 'odd', v % 2))").alias("x")))
define("aggregates.array_key", "U", lambda e: counts(e, F.expr(f"IF(v = 0, NULL, array_repeat({DOUBLE}, v % 3))").alias("x")))
define("aggregates.other_keys", "U", lambda e: counts(e.selectExpr("binary(k) b", "date(t) d", "v > 4 f", "CAST(v % 2 AS DEC(25, 2)) n"), *"bdfn"))
define("aggregates.sliding_offset", "AU", lambda e: counts(marked(e), F.window("t", "7 seconds", "3 seconds", "1 second")))
define("aggregates.event_time", "AU", lambda e: counts(marked(e), "t"))
define("aggregates.event_time_alias", "A", lambda e: counts(marked(e, 0.5).selectExpr("t AS u", "k"), "k", "u"))
define("aggregates.derived_time", "U", lambda e: counts(marked(e), F.expr("date_trunc('minute', t)").alias("u")))
define("aggregates.window_start", "U", lambda e: counts(marked(e), window().start.alias("u")))
define("aggregates.window_time", "A", lambda e: counts(marked(e), window()).select(F.window_time("window").alias("u"), "count"))
define("aggregates.window_of_window", "A", lambda e: counts(marked(e), "k", window()).groupBy(window(15, "window")).max("count"))
define("aggregates.filter_before", "A", lambda e: counts(marked(e.where("v < 6")), window()))
define("aggregates.filter_after", "A", lambda e: counts(marked(e).where("v < 6"), window()))
define("aggregates.filter_time", "A", lambda e: counts(marked(e).where("second(t) % 4 < 2"), window()))
define("aggregates.filter_result", "AU", lambda e: counts(marked(e), "k", window(10)).where("count > 1 AND k <> 'b'"))
define("aggregates.unused_results", "U", lambda e: aggregated(marked(e).groupBy("k", window(10)), "sum(v); max(v)").select("c1"))
define("aggregates.rollup", "UC", lambda e: aggregated(e.rollup("s", "k"), "count(*); grouping_id()"))
define("aggregates.cube_window", "AU", lambda e: marked(e).cube("s", window(20)).count())
define("aggregates.rollup_time", "A", lambda e: aggregated(marked(e).rollup("t", "s"), "count(*); grouping_id()"))
define("aggregates.sql_grouping_sets", "A", sql(
    "SELECT w, k, sum(v) n FROM (SELECT window(t, '10 seconds') w, * FROM events) GROUP BY GROUPING SETS ((w, k), (w))"
))
define("aggregates.one_watermark", "A", lambda e: counts(marked(e), window()), {**ONE_WATERMARK, **NO_EMPTY_BATCHES})
define("aggregates.two_windows_one_watermark", "A", two_windows, ONE_WATERMARK, "a1 a2; a20")
define("aggregates.second_watermark", "A", lambda e: counts(marked(marked(e, 1).dropDuplicates(["k", "t"]), 4), window()), ONE_WATERMARK)
define("aggregates.before_1970", "AU", lambda e: counts(marked(e), "t"), steps=BEFORE_1970)
define("aggregates.constant_key", "U", lambda e: counts(marked(e).where("v > 4"), F.lit("x")), steps="a1=1; a2=5; a3=1; restart a9=6")
define("aggregates.union_of_windows", "A", lambda e: counts(marked(e, 1), window()).union(counts(marked(e.where("v > 4")), window(10))))
define("aggregates.having_window", "A", lambda e: counts(marked(e), window()).where("second(window.start) % 10 = 0"))
define("aggregates.exploded", "A", lambda e: counts(marked(e).selectExpr("t", "explode(array_repeat(k, v % 3)) AS x"), "x", window(10)))
define("aggregates.repartitioned", "U", lambda e: counts(marked(e).repartition(3), "s", window()))
define("aggregates.time_in_function", "U", lambda e: aggregated(marked(e, 0).groupBy("k"), "max(t)"), steps="a1 b9; c20; a3 d3")
define("aggregates.watermark_on_window", "A", lambda e: counts(e.select(window()).withWatermark("window", "3 seconds"), "window"))
define("aggregates.table", "AU", lambda e: counts(marked(e).join(table(e), "k"), "name", window(10)))
define("aggregates.table_left", "C", lambda e: counts(e.join(table(e), "k", "left"), "name"))
define("aggregates.table_after", "U", lambda e: counts(e, "k").join(table(e), "k"))
define("aggregates.sort", "C", lambda e: counts(e, "k").orderBy(F.desc("count"), "k"), ordered=True)
define("aggregates.sort_limit", "C", lambda e: counts(marked(e), "k", window(10)).orderBy(F.desc("count"), "k", "window").limit(3), ordered=True)
define("aggregates.limit", "C", lambda e: counts(e, "k", "s").limit(3).selectExpr("count > 0 AS positive"))
define("aggregates.sql_window", "A", sql("SELECT window.start, k, sum(v) n FROM events GROUP BY window(t, '10 seconds'), k"))
define("aggregates.sql_having", "U", sql("SELECT k, count(*) n FROM events GROUP BY k HAVING sum(v) % 2 = 0"))
define("aggregates.sql_distinct", "AU", sql("SELECT DISTINCT k, t FROM events"))
define("aggregates.sql_distinct_key", "UC", sql("SELECT DISTINCT k FROM events"))

FUNCTIONS = {
    "plain": "count(v); sum(v); avg(v); min(v); max(k); min(t); count_if(v > 4); sum(v) FILTER (WHERE k = 'a'); try_sum(v); try_avg(v); count(k, v)",
    "decimal": "sum(CAST(v / 7 AS DECIMAL(9, 3))); avg(CAST(v / 7 AS DECIMAL(9, 3))); sum(CAST(v AS DECIMAL(38, 10))); "
    "avg(CAST(v AS DECIMAL(30, 2))); max(CAST(v AS DECIMAL(20, 1))); try_sum(CAST(v * 1e37 AS DECIMAL(38, 0)))",
    "moments": "stddev(v); var_pop(v); skewness(v); kurtosis(v); corr(v, ascii(k)); covar_samp(v, ascii(k))",
    "regression": "regr_count(v, ascii(k)); regr_avgx(v, ascii(k)); regr_slope(v, ascii(k)); regr_r2(v, ascii(k)); regr_sxy(v, ascii(k))",
    "bits": "bit_and(v); bit_or(v); bit_xor(v); bool_and(v > 0); bool_or(v > 8)",
    "positions": "first(v); last(v); first(k, true); last(k, true); max_by(v, struct(t, v)); min_by(k, struct(v, k)); any_value(s)",
    "collections": "array_join(sort_array(collect_list(v)), ''); array_join(sort_array(collect_set(k)), ''); max(array(v, 1)); min(struct(k, v))",
    "percentiles": "percentile(v, 0.3); median(v); percentile_approx(v, array(0.25, 0.5)); approx_count_distinct(v); mode(length(k))",
    "others": f"sum(make_dt_interval(0, 0, 0, v)); avg(make_ym_interval(0, v)); max({DOUBLE}); sum(float(v / 4))",
    "sketches": "hll_sketch_estimate(hll_sketch_agg(v)); bitmap_count(bitmap_construct_agg(v))",
}
# The other aggregate functions of Spark 3.5, and other types of arguments.
MORE_FUNCTIONS = {
    "synonyms": "mean(v); std(v); variance(v); every(v > 1); some(v > 8); any(v = 7); first_value(v); last_value(v, true); "
    "sort_array(array_agg(v)); approx_percentile(v, 0.5, 100)",
    "more_moments": "stddev_pop(v); stddev_samp(v); var_samp(v); covar_pop(v, second(t)); regr_avgy(v, second(t)); "
    "regr_intercept(v, second(t)); regr_sxx(v, second(t)); regr_syy(v, second(t))",
    "within_group": "percentile_cont(0.3) WITHIN GROUP (ORDER BY v); percentile_disc(0.3) WITHIN GROUP (ORDER BY v DESC); "
    "percentile(v, array(0.2, 0.9), ascii(k) - 96); median(make_dt_interval(0, v)); percentile_approx(t, 0.5); median(CAST(v AS DEC(4, 1)))",
    "histogram": "histogram_numeric(v, 3)",
    "bitmaps": "bitmap_count(bitmap_construct_agg(v)); bitmap_count(bitmap_or_agg(binary(k)))",
    "count_min_sketch": "md5(count_min_sketch(v, 0.5D, 0.5D, 1))",
    "nested": "first(array(k)); last(struct(k, v)); first(map('v', v)); max_by(array(k), t); min_by(map('k', k), t); "
    "sort_array(collect_list(struct(k, v))); sort_array(collect_set(array(v))); approx_count_distinct(k); approx_count_distinct(t, 0.2)",
    "types": f"max(binary(k)); min(date(t)); max(v > 8); sum(tinyint(v)); avg(t); min({DOUBLE}); sum({DOUBLE}); bit_xor(bigint(v)); "
    "max(make_ym_interval(v)); try_avg(CAST(v AS DEC(5, 1))); try_sum(make_dt_interval(v)); mode(date(t)); sum(string(v)); max(NULL)",
}
RESTARTS = "La1=3 Lb2=7 R_3=_; restart Lc4=9 Ra5=2 La6=3; restart Rd7=8 L_8=_ Rb9=5 Lb10=1"


def by_side(calls: str) -> Query:
    return lambda events: aggregated(events.groupBy("s"), calls)


for group, calls in FUNCTIONS.items():
    define(f"functions.{group}", "U", by_side(calls))
    define(f"functions.{group}_of_nulls", "U", by_side(calls), steps="L_1=_ Ra2=_; La3=4 R__=_; restart L_4=_ Rb5=2")
for group, calls in MORE_FUNCTIONS.items():
    define(f"functions.{group}", "U", by_side(calls), steps=RESTARTS)
define("functions.product", "U", lambda e: e.groupBy("s").agg(F.product("v").alias("p")), steps=RESTARTS)
define("functions.global", "C", lambda e: aggregated(e.where("v > 6").groupBy(), "; ".join(FUNCTIONS[n] for n in ["plain", "collections"])))
define("functions.window", "A", lambda e: aggregated(marked(e).groupBy(window(10)), "; ".join(FUNCTIONS[n] for n in ["decimal", "percentiles"])))

define("duplicates.all_columns", "AU", lambda e: marked(e).select("k", "t").distinct())
define("duplicates.no_watermark", "A", lambda e: e.dropDuplicates(["k", "s"]))
define("duplicates.double_key", "A", lambda e: e.selectExpr(f"{DOUBLE} AS d").dropDuplicates())
define("duplicates.nested_key", "A", lambda e: e.selectExpr("array(k) a", "struct(v % 2 AS odd) x").dropDuplicates())
define("duplicates.window_key", "A", lambda e: marked(e).select("k", window(10)).dropDuplicates())
define("duplicates.filter_after", "A", lambda e: marked(e).dropDuplicates(["k", "t"]).where("k <> 'a' AND v < 7"))
define("duplicates.within", "AU", lambda e: marked(e, 4).dropDuplicatesWithinWatermark(["k"]))
define("duplicates.within_time", "A", lambda e: marked(e).select("k", "t").dropDuplicatesWithinWatermark())
define("duplicates.then_window", "AU", lambda e: counts(marked(e).dropDuplicates(["k", "t"]), window()))
define("duplicates.then_count", "C", lambda e: counts(marked(e).dropDuplicates(["k", "v"]), "k"))
define("duplicates.within_then_window", "A", lambda e: counts(marked(e).dropDuplicatesWithinWatermark(["k"]), window()))
define("duplicates.after_window", "A", lambda e: counts(marked(e), "k", window()).select("window").dropDuplicates())
define("duplicates.after_count", "UC", lambda e: counts(e, "k").dropDuplicates(), steps="a1 b2; a20")
define("duplicates.before_1970", "A", lambda e: marked(e).dropDuplicates(["k", "t"]), steps=BEFORE_1970)
define("duplicates.time_unused", "A", lambda e: marked(e, 0).dropDuplicates(["k"]).select("k"), steps="a1 b9; c20; d3")
define("duplicates.within_time_unused", "A", lambda e: marked(e, 2).dropDuplicatesWithinWatermark(["k"]).select("k"), steps="a1 b9; c20; d3 a21")
define("duplicates.within_null_time", "A", lambda e: marked(e).dropDuplicatesWithinWatermark(["k"]), steps="a_ b1; a2 c_; b20; a21 c_")
define("duplicates.time_projected_away", "A", lambda e: marked(e, 0).select("k").distinct(), steps="a1 b9; c20; d3")
define("duplicates.one_watermark", "A", lambda e: marked(e).dropDuplicatesWithinWatermark(["k"]), {**ONE_WATERMARK, **NO_EMPTY_BATCHES})
define("duplicates.limit", "A", lambda e: e.limit(14))
define("duplicates.then_limit", "A", lambda e: marked(e).dropDuplicates(["k", "t"]).limit(9).selectExpr("1 AS one"))
define("duplicates.window_limit", "A", lambda e: counts(marked(e), window()).limit(3).selectExpr("1 AS one"))
define("duplicates.watermark_only", "A", lambda e: marked(e).select("t"))

for kind in KINDS:
    define(f"joins.range_{kind}", "A", join(kind, "lk = rk AND rt > lt - INTERVAL 3 SECONDS AND rt < lt + INTERVAL 4 SECONDS"))
    define(f"joins.equal_time_{kind}", "A", join(kind, "lt = rt"))
    define(f"joins.window_{kind}", "A", window_join(kind))
    define(f"joins.one_side_{kind}", "A", join(kind, f"{RANGE} AND lv > 2 AND rv < 8"))
define("joins.both_sides", "A", join("full", f"{RANGE} AND lv <= rv"))
define("joins.no_watermark", "A", join("inner", "lk = rk AND lv = rv", None, None))
define("joins.no_bound", "A", join("inner", "lk = rk AND lv = rv"))
define("joins.one_bound", "A", join("inner", "lk = rk AND lv < rv AND lt >= rt - INTERVAL 2 SECONDS"))
define("joins.right_watermark", "A", join("left", RANGE, None, 2))
define("joins.left_watermark", "A", join("left", EQUAL_TIME, 2, None))
define("joins.null_safe", "A", join("left", RANGE.replace("lk = rk", "lk <=> rk")))
define("joins.seconds", "A", join("inner", "lk = rk AND bigint(rt) >= bigint(lt) AND bigint(rt) <= bigint(lt) + 5"))
define("joins.policy_max", "A", join("left", RANGE, 0, 6), POLICY_MAX)
define("joins.no_empty_batches", "A", join("full", RANGE), NO_EMPTY_BATCHES)
define("joins.filter_after", "A", lambda e: join("left", RANGE)(e).where("rv > 2"))
define("joins.of_counts", "A", joined_counts)
define("joins.of_deduplicated", "A", lambda e: side(e, "l", 2).dropDuplicates(["lk", "lt"]).join(side(e, "r", 2), F.expr(RANGE)))
define("joins.outer_then_window", "A", lambda e: aggregated(join("left", RANGE)(e).drop("rt").groupBy(window(5, "lt")), "count(*); count(rk)"))
define("joins.one_watermark", "A", lambda e: counts(join("left", RANGE)(e).drop("rt"), window(5, "lt")), ONE_WATERMARK)
define("joins.left_condition", "A", join("left", f"{RANGE} AND lv < 6"))
define("joins.filter_before", "A", lambda e: side(e, "l", 2).where("lk <> 'a'").join(side(e, "r", 2), F.expr(RANGE)))
define("joins.no_time_selected", "A", lambda e: join("inner", "lk = rk AND lv = rv")(e).select("lk", "rv"))
define("joins.using", "A", using_join)
define("joins.three_streams", "A", three_streams)
define("joins.sql_where", "A", sql(
    "SELECT l.t, r.v FROM events l, events r WHERE l.k = r.k AND l.k <> 'b' AND r.t BETWEEN l.t AND l.t + INTERVAL 2 SECONDS"
))
define("joins.computed_keys", "A", join("left", RANGE.replace("lk = rk", "upper(lk) = upper(rk) AND lv % 2 = bigint(rv) % 2")))
define("joins.coalesce_key", "A", join("inner", RANGE.replace("lk = rk", "coalesce(lk, 'a') = rk")))
define("joins.concat_key", "A", join("inner", RANGE.replace("lk = rk", "concat(lk, 'x') = concat(rk, 'x')")))
define("joins.full_one_bound", "A", join("full", "lk = rk AND lt >= rt - INTERVAL 2 SECONDS"))
define("joins.full_filter_after", "A", lambda e: join("full", RANGE)(e).where("lv < 7"))
define("joins.key_filter_after", "A", lambda e: join("left", RANGE)(e).where("lk <> 'a'"))
define("joins.months", "A", join("inner", "lk = rk AND rt >= lt AND rt <= lt + INTERVAL 1 MONTH"))
define("joins.or_condition", "A", join("inner", f"{RANGE} AND (lv < 3 AND rv < 5 OR lv > 6 AND rv > 4)"))
define("joins.table_null_keys", "A", lambda e: counts(marked(e, 0).join(table(e), "k"), window()), steps="a1 _30; a7 c12; _50 a21")
NULL_KEYS = "L_1 R_2 La1 Ra2; L_30 R_30 Lb4 Rb5; L_3 La12 Ra12; La60 Ra60"
for kind in KINDS:
    define(f"joins.null_keys_{kind}", "A", join(kind, RANGE, 0, 0), steps=NULL_KEYS)
define("joins.sql", "A", sql("SELECT l.k, l.t, r.v FROM events l JOIN events r ON l.k = r.k AND r.t > l.t AND r.t <= l.t + INTERVAL 2 SECONDS"))

define("sessions.fixed", "AC", sessions(lambda: "4 seconds"))
define("sessions.no_delay", "A", sessions(lambda: "2 seconds", 0))
define("sessions.computed", "AC", sessions(lambda: F.expr("CASE v WHEN 0 THEN '0 seconds' WHEN 1 THEN '-1 second' ELSE string(v) || ' seconds' END")))
define("sessions.no_watermark", "C", lambda e: counts(e, "s", F.session_window("t", "3 seconds")))
define("sessions.no_empty_batches", "A", sessions(lambda: "4 seconds"), NO_EMPTY_BATCHES)
define("sessions.functions", "A", lambda e: aggregated(marked(e).groupBy("s", F.session_window("t", "2 seconds")), FUNCTIONS["collections"]))
define("sessions.then_window", "A", lambda e: counts(sessions(lambda: "3 seconds")(e), window(10, F.window_time("session_window"))))
define("sessions.touching", "A", sessions(lambda: "5 seconds", 0), steps="a0 a5 b0 b5.000001; a10 c10; a15 b10; restart a4 a10 a16; c40")
define("sessions.double_key", "C", lambda e: counts(e, F.expr(DOUBLE).alias("d"), F.session_window("t", "9 seconds")), steps="a1 b1 c2 _3; a2 c3 _4")
define("sessions.filter_result", "A", lambda e: sessions(lambda: "4 seconds")(e).where("k <> 'b' AND c0 > 1"))
define("sessions.ordered", "AC", lambda e: aggregated(marked(e).groupBy("k", F.session_window("t", "3 seconds")), "min(t); first(t); last(t)"))
define("sessions.selected_first", "A", lambda e: marked(e).select("k", F.session_window("t", "3 seconds")).groupBy("k", "session_window").count())
define("sessions.of_windows", "A", lambda e: counts(counts(marked(e), "k", window(2)), "k", F.session_window("window", "5 seconds")))
define("sessions.one_watermark", "A", sessions(lambda: "4 seconds"), {**ONE_WATERMARK, **NO_EMPTY_BATCHES})
define("sessions.sql", "A", sql("SELECT s, session_window.end, avg(v) mean FROM events GROUP BY s, session_window(t, '2 seconds')"))


def keyed(kind: str, key: str) -> None:
    """Each operator with a key that is made of k and v. The steps have every key before and after a restart."""
    steps = "La1=1 Lb1=1 L_1=1 La1=0 Rc1=2 Ra1=2; restart Ra2=1 Rc2=1 R_2=1 Rb2=0 Lb2=2 La2=2 Lc2=1; Ld30=1 Rd30=1"
    queries: dict[str, Query] = {
        "count": lambda e: counts(marked(e), "k", window()),
        "sessions": sessions(lambda: "4 seconds"),
        "duplicates": lambda e: marked(e).dropDuplicatesWithinWatermark(["k"]),
        "join": join("left", RANGE.replace("BETWEEN lt", "BETWEEN lt - INTERVAL 2 SECONDS")),
        "null_safe_join": join("full", RANGE.replace("lk = rk", "lk <=> rk")),
    }

    def over_keys(query: Query) -> Query:
        return lambda events: query(events.withColumn("k", F.expr(f"IF(v = 0, NULL, {key})")))

    for name, query in queries.items():
        define(f"keys.{kind}_{name}", "A", over_keys(query), steps=steps)


keyed("float", f"float({DOUBLE})")
keyed("struct", f"named_struct('d', {DOUBLE}, 'a', array(nullif(v, 2)))")
keyed("array", f"array_repeat({DOUBLE}, v)")

for sink in ["kafka", "memory", "console", "noop", "foreachBatch", *STORED_SINKS]:
    define(f"sinks.{sink}", "AUC", lambda e: counts(marked(e), "k", window()), steps="a1 a2 b7; a3 b12; restart b13 c20", sink=sink)


def changed(name: str, modes: str, before: Query, after: Query, settings: dict[str, str] | None = None) -> None:
    """A restart with another query, in the second of `modes` if there are two, and with these settings."""
    later = Shape("changes", after, MODES[modes[-1]], settings or {}, None, False)
    define(f"changes.{name}", modes[0], before, steps="La1=1 Lb7=2 Ra6=3; restart La2=4 Lb8=5 Rb9=6 La20=7 Ra21=8", changed=later)


def by_window(calls: str = "sum(v)", key: str = "k", delay: float = 3, seconds: int = 5) -> Query:
    return lambda events: aggregated(marked(events, delay).groupBy(F.expr(key).alias("key"), window(seconds)), calls)


def unique(*keys: str) -> Query:
    return lambda events: marked(events).dropDuplicates(list(keys))


changed("filter", "A", by_window(), lambda e: by_window()(e.where("k = 'b' OR v > 6")).where("c0 > 1"))
changed("delay", "A", by_window(), by_window(delay=30))
changed("no_watermark", "U", by_window(), lambda e: aggregated(e.groupBy("k", window()), "sum(v)"))
changed("first_watermark", "U", lambda e: aggregated(e.groupBy("k", window()), "sum(v)"), by_window())
changed("window_length", "A", by_window(), by_window(seconds=10))
changed("gap", "A", sessions(lambda: "4 seconds"), sessions(lambda: "1 second"))
changed("range", "A", join("left", RANGE), join("left", RANGE.replace("5 SECONDS", "1 SECOND")))
changed("to_update", "AU", by_window(), by_window())
changed("to_complete", "AC", by_window(), by_window())
changed("to_append", "CA", by_window(), by_window())
changed("partitions", "A", by_window(), by_window(), {"spark.sql.shuffle.partitions": "3"})
changed("policy", "A", join("left", RANGE, 0, 6), join("left", RANGE, 0, 6), POLICY_MAX)
changed("one_watermark", "A", by_window(), by_window(), ONE_WATERMARK)
changed("limit", "A", lambda e: e.limit(2), lambda e: e.limit(4))
changed("other_argument", "U", by_window(), by_window("sum(v * 10)"))
changed("other_key", "U", by_window(), by_window(key="s"))
changed("other_columns", "A", lambda e: unique("k")(e).select("k", "t"), unique("k"))
changed("other_function", "U", by_window("max(v)"), by_window("min(v)"))
changed("join_type", "A", join("inner", RANGE), join("left", RANGE))
changed("key_type", "U", by_window(), by_window(key="v"))
changed("key_added", "A", unique("k"), unique("k", "s"))
changed("argument_type", "U", by_window(), by_window("sum(v / 2)"))
changed("function_added", "U", by_window(), by_window("sum(v); count(*)"))
changed("join_column_added", "A", lambda e: join("inner", RANGE)(e).drop("lv"), join("inner", RANGE))
changed("first_operator", "A", marked, unique("k"))
changed("operator_added", "A", by_window(), lambda e: aggregated(unique("k", "t")(e).groupBy("k", window()), "sum(v)"))
changed("operator_exchanged", "A", unique("k"), by_window())
changed("operator_removed", "A", unique("k"), marked)


def refused(name: str, modes: str, query: Query, settings: dict[str, str] | None = None) -> None:
    define(f"refused.{name}", modes, query, settings, "La1 Ra2; La20 Ra20")


refused("no_aggregation", "C", lambda e: e)
refused("duplicates", "C", lambda e: e.dropDuplicates())
refused("no_watermark", "A", lambda e: counts(e, window()))
refused("key_without_time", "A", lambda e: counts(marked(e), "k"))
refused("global", "A", lambda e: counts(marked(e)))
refused("derived_time", "A", lambda e: counts(marked(e), window().start))
refused("watermark_after", "A", lambda e: marked(counts(e, "t")))
refused("session", "U", sessions(lambda: "4 seconds"))
refused("session_no_watermark", "A", lambda e: counts(e, "k", F.session_window("t", "3 seconds")))
refused("session_no_key", "A", lambda e: counts(marked(e), F.session_window("t", "3 seconds")))
refused("two_aggregations", "UC", two_windows)
refused("pivot", "C", lambda e: e.groupBy("k").pivot("s", ["L", "R"]).count())
refused("limit", "U", lambda e: e.limit(1))
refused("sort", "A", lambda e: e.orderBy("k"))
refused("sort_aggregation", "U", lambda e: counts(e, "k").orderBy("k"))
refused("sort_before_aggregation", "C", lambda e: counts(e.orderBy("v"), "k"))
refused("table_right", "A", lambda e: e.join(table(e), "k", "right"))
refused("table_full", "A", lambda e: e.join(table(e), "k", "full"))
for kind in ["left", "semi", "anti"]:
    refused(f"table_first_{kind}", "A", lambda e, kind=kind: table(e).join(e, "k", kind))  # type: ignore[misc]
refused("join", "UC", join("inner", RANGE))
refused("join_left", "U", join("left", RANGE))
for kind in KINDS[1:]:
    refused(f"join_no_bound_{kind}", "A", join(kind, "lk = rk"))
refused("join_wrong_watermark", "A", join("left", RANGE, 2, None))
refused("join_anti", "A", join("anti", RANGE))
refused("join_no_equality", "A", join("inner", "lt < rt"))
refused("join_cross", "A", lambda e: side(e, "l", 1).crossJoin(side(e, "r", 1)))
refused("join_two_times", "A", lambda e: join("inner", RANGE)(e).dropDuplicates(["lt", "rt"]))
refused("distinct_count", "U", lambda e: aggregated(e.groupBy("k"), "count(DISTINCT v)"))
refused("offset", "A", lambda e: e.offset(1))
refused("sample", "A", lambda e: e.sample(0.5, 1))
refused("intersect", "A", lambda e: e.select("k").intersect(e.select("s")))
refused("except", "A", lambda e: e.select("k").subtract(e.select("s")))
refused("union_table", "A", lambda e: e.select("k", "s").union(table(e)))
refused("within_no_watermark", "A", lambda e: e.dropDuplicatesWithinWatermark(["k"]))
refused("increasing_id", "A", lambda e: e.select(F.monotonically_increasing_id().alias("id")))
refused("ranking", "A", lambda e: e.selectExpr("row_number() OVER (PARTITION BY k ORDER BY t) AS n"))
refused("second_watermark", "A", lambda e: counts(marked(marked(e, 1).dropDuplicates(["k", "t"]), 2), window()))
refused("watermark_type", "A", lambda e: e.withWatermark("v", "1 second"))
refused("watermark_without_zone", "A", lambda e: marked(e.selectExpr("CAST(t AS TIMESTAMP_NTZ) AS t")))
refused("watermark_negative", "A", lambda e: marked(e, -1))
refused("watermark_text", "A", lambda e: e.withWatermark("t", "soon"))
