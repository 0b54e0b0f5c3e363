"""Pivots with an empty cell and a cell of nulls: each aggregate alone, beside a number, and beside an array."""
import functools

from pyspark.sql import functions as F

IS_GENERATED = True
AGGREGATES = [
    *(f"{name}(n)" for name in """count sum avg min max first last any_value stddev var_pop skewness kurtosis median mode collect_list
                                  approx_count_distinct bit_or bit_xor try_sum try_avg array_agg""".split()),
    *(f"{name}(s)" for name in "min first last any_value mode".split()),
    "count(*)", "count(DISTINCT n)", "count(n, s)", "sum(DISTINCT n)", "sort_array(collect_set(n))", "size(collect_list(n))", "count_if(n > 1)",
    "bool_and(n > 1)", "bool_or(n > 1)", "max_by(s, n)", "min_by(n, s)", "corr(n, n)", "covar_pop(n, n)", "regr_count(n, n)", "first(s, true)",
    "concat_ws(',', collect_list(s))", "coalesce(sum(n), 0)", "count(n) + 1", "string(count(n))", "sum(CAST(n AS DECIMAL(5, 2)))",
    "max(date_from_unix_date(n))", "struct(count(n) AS c, sum(n) AS t)", "sum(make_dt_interval(n))", "percentile(n, 0.5)",
    "percentile_approx(n, 0.5)", "percentile(n, array(0.5))", "count(n) FILTER (WHERE n > 1)", "max(n) IS NULL", "sum(coalesce(n, 9))",
]
ROWS = "('a', 'y', NULL, NULL), ('a', 'x', NULL, NULL), ('a', 'x', 2, 'q'), ('a', 'x', 2, 'q'), ('a', 'x', 1, 'p'), ('a', 'w', 5, 'r')"


def cells(rows, texts):
    aggregates = [F.expr(text).alias(f"a{index}") for index, text in enumerate(texts)]
    row = rows.groupBy("k").pivot("p", ["x", "y", "z"]).agg(*aggregates).first()
    return [round(cell, 9) if isinstance(cell, float) else cell for cell in row[1:]]


def cases(spark):
    rows = spark.sql(f"SELECT * FROM VALUES {ROWS} AS t(k, p, n, s)").coalesce(1)
    for text in AGGREGATES:
        for texts in [text], [text, "count(n)"], [text, "collect_list(n)"]:
            yield " and ".join(texts), functools.partial(cells, rows, texts)
