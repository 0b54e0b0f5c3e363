"""Stateful queries that are restarted on their checkpoint with one change, or none.

A case is two queries, and the rows that each reads. The answer has the output and the number of stored rows of each batch, or the error.
Spark compares only the types of its state, so it continues wrongly after some changes. Andiron's answer therefore also has `fresh`: the
result if the second query had run from the start. That tells whether a result that Spark does not have is right.
"""

from __future__ import annotations

import copy
import datetime
import itertools
import json
import os
import pathlib
import random
import re
from collections.abc import Callable
from typing import Any

from harness import Difference, speed_up
from pyspark.sql import SparkSession, functions

Query = dict[str, Any]

CASES, SAMPLE = 500, [4, 9, 13, 42, 44, 58, 86, 100, 104, 235, 292]
SPARK_SETTINGS = {
    "spark.sql.extensions": "",
    "spark.sql.codegen.wholeStage": "false",
    "spark.sql.codegen.factoryMode": "NO_CODEGEN",
    "spark.sql.streaming.checkpointFileManagerClass": "org.apache.spark.sql.execution.streaming.FileSystemBasedCheckpointFileManager",
    "spark.broadcast.blockSize": "64k",
    "spark.broadcast.compress": "false",
    "spark.shuffle.compress": "false",
    "spark.buffer.pageSize": "256k",
    "spark.sql.ui.explainMode": "simple",
    "spark.sql.ui.retainedExecutions": "10",
}

TYPES = {"k": "STRING", "s": "STRING", "a": "INT", "b": "INT", "v": "BIGINT", "w": "BIGINT", "d": "DOUBLE", "m": "DECIMAL(10,2)", "f": "BOOLEAN",
         "t": "TIMESTAMP", "n": "TIMESTAMP_NTZ", "p": "STRUCT<x: INT, y: STRING>", "l": "ARRAY<INT>"}
OTHER_TYPES = {"a": "BIGINT", "b": "SMALLINT", "v": "INT", "w": "DOUBLE", "d": "FLOAT", "m": "DECIMAL(12,2)", "p": "STRUCT<x: BIGINT, y: STRING>"}
# Half an hour before New York's clocks skip an hour, on its wall clock.
START = datetime.datetime(2024, 3, 10, 1, 30)
ZONES = ["UTC", "America/New_York", "Asia/Kolkata"]

# In expressions, `$a` is the column `a` under its present name.
KEYS = ["$k", "$s", "$k", "$s", "$a", "$b", "$f", "$p", "$l", "$m", "$p.x", "$a % 2", "to_date($t)"]
# The calls of a row differ in a parameter.
PARAMETERS = [
    ["approx_count_distinct($k)", "approx_count_distinct($k, 0.02)", "approx_count_distinct($k, 0.06)", "approx_count_distinct($k, 0.1)"],
    ["percentile_approx($v, 0.5)", "percentile_approx($v, 0.9)", "percentile_approx($v, 0.5, 1000)", "percentile_approx($v, array(0.1, 0.5))"],
    ["percentile($a, 0.5)", "percentile($a, 0.25)", "median($a)"],
    ["hll_sketch_estimate(hll_sketch_agg($k))", "hll_sketch_estimate(hll_sketch_agg($k, 10))", "hll_sketch_estimate(hll_sketch_agg($k, 14))"],
    ["size(histogram_numeric($a, 20))", "size(histogram_numeric($a, 2))", "size(histogram_numeric($a, 3))"],
    ["first($s)", "first($s, true)", "any_value($s)"],
    ["last($a)", "last($a, true)"],
    ["sum($a)", "sum($a) FILTER (WHERE $f)"],
]
# The calls of a row are likely replacements for each other.
RELATED = [
    ["sum($v)", "sum($w)", "try_sum($v)", "count(*)", "count($s)", "count_if($f)", "max($v)", "bit_xor($v)", "bit_or($w)"],
    ["sum($v)", "sum($w)", "sum($a)", "sum($b)"],
    ["min($a)", "max($a)", "max($b)"],
    ["round(stddev($d), 6)", "round(variance($d), 6)", "round(var_pop($d), 6)", "round(stddev_pop($d), 6)"],
    ["round(skewness($d), 5) + 0", "round(kurtosis($d), 5) + 0"],
    ["round(covar_pop($a, $d), 6) + 0", "round(covar_samp($a, $d), 6) + 0"],
    ["sum($d)", "avg($d)", "min($d)", "max($d)", "avg($a)", "try_avg($a)", "try_sum($d)"],
    ["sum($m)", "avg($m)", "max($m)", "try_sum($m)"],
    ["bool_and($f)", "bool_or($f)", "min($f)", "max($f)"],
    ["sort_array(collect_list($s))", "sort_array(collect_set($s))", "sort_array(collect_set($p))"],
    ["max($p)", "min($p)", "max($l)", "max_by($k, $t)", "min_by($k, $t)", "max($t)", "min($n)", "max($s)"],
]
CALLS = sorted({call for row in PARAMETERS + RELATED for call in row})
FILTERS = ["$a > 1", "$k IS NOT NULL", "$f OR $v > 3", "$p.x = 1"]
# Applied to the operator's output, in which `o0` is the first column. Their parts with the time stay above it.
LATER_FILTERS = ["isnull(o0) AND current_timestamp() > '2001'",
                 "isnull(o0) OR length(string(o0)) > year(current_date()) - year(localtimestamp()) + 1",
                 "isnotnull(o0) AND unix_timestamp() > 0", "rand() < 2", "length(uuid()) = 0"]

REORDERED = {"keys reordered", "values reordered", "functions reordered"}
# Changes after which Spark may read its state as something else.
MISREAD = {"function", "parameter", "type"}


def make_rows(rng: random.Random, first_minute: int) -> list[dict[str, Any]]:
    rows = []
    for minute in rng.sample(range(first_minute, first_minute + 70), rng.randint(5, 9)):
        time = (START + datetime.timedelta(minutes=minute, seconds=first_minute > 0)).isoformat()
        row = {"k": rng.choice("xy"), "s": rng.choice("xy"), "a": rng.randint(1, 3), "b": rng.randint(1, 3), "v": rng.randint(-2, 9),
               "w": rng.randint(10, 20), "d": rng.randint(-8, 40) / 4, "m": rng.choice([1.5, 2.25]), "f": rng.random() < 0.5,
               "p": {"x": rng.choice([1, None]), "y": rng.choice(["x", None])}, "l": rng.choice([[], [1], [1, None]])}
        rows.append({name: value for name, value in row.items() if rng.random() > 0.12} | {"t": time + "Z", "n": time})
    return rows


def aggregation(rng: random.Random) -> Query:
    time = rng.choice([None, None, "window", "window", "session"])
    column = rng.choice("ttn") if time else None
    has_watermark = column == "t" and rng.random() < 0.8
    modes = ["complete", *["update"] * (time != "session"), *["append"] * has_watermark]
    keys = list(dict.fromkeys(rng.choices(KEYS, k=rng.choice([1, 2, 2, 3] if time == "session" else [0, 1, 2, 2, 3]))))
    calls = list(dict.fromkeys([rng.choice(rng.choice(PARAMETERS)), *rng.sample(rng.choice(RELATED), 2), *rng.sample(CALLS, rng.randint(0, 2))]))
    if time == "session":
        # The order in which Spark merges sessions is not that of their rows.
        calls = [call for call in calls if not re.match("first|last|any_value", call)]
    return {"kind": "aggregation", "keys": keys, "calls": rng.sample(calls, len(calls)), "time": time, "column": column, "mode": rng.choice(modes),
            "minutes": rng.choice([10, 20] if time == "session" else [30, 60, 1440]), "slides": rng.random() < 0.25,
            "delay": rng.choice([0, 10, 30]) if has_watermark else None, "rollup": bool(keys) and not time and rng.random() < 0.15}


def deduplication(rng: random.Random) -> Query:
    kind = rng.choice(["dropDuplicates", "dropDuplicates", "dropDuplicatesWithinWatermark", "distinct"])
    keys = rng.choice([["k", "s"], ["b", "a"], ["s", "a"], ["f"], ["p", "k"], ["l", "m"], ["k", "a", "s", "b"], ["k", "t"],
                       ["f", "b", "s", "a", "k"]])
    has_watermark = kind == "dropDuplicatesWithinWatermark" or rng.random() < 0.5
    return {"kind": kind, "keys": [f"${key}" for key in rng.sample(keys, len(keys))], "mode": rng.choice(["append", "update"]),
            "delay": rng.choice([10, 30, 90]) if has_watermark else None}


def join(rng: random.Random) -> Query:
    how = rng.choice(["inner", "inner", "left", "full", "left_semi"])
    keys = rng.choice([["$k"], ["$k", "$s"], ["$a", "$b"], ["$s", "$f"], ["$p"]])
    return {"kind": "join", "how": how, "keys": keys, "values": rng.choice([["$v", "$w"], ["$v", "$d"], ["$l"]]), "mode": "append",
            "minutes": None if how == "inner" and rng.random() < 0.4 else rng.choice([20, 60]), "delay": rng.choice([10, 30])}


def other(rng: random.Random, value: Any, choices: list[Any]) -> Any:
    return rng.choice([choice for choice in choices if choice != value])


def exchange_call(rng: random.Random, query: Query, table: list[list[str]]) -> None:
    options = [(index, new) for index, call in enumerate(query["calls"]) for row in table if call in row for new in row if new not in query["calls"]]
    if options:
        index, new = rng.choice(options)
        query["calls"][index] = new


def changes(rng: random.Random, query: Query) -> dict[str, Callable[[], Any]]:
    """The changes that apply to a query. Each alters it in place."""
    def change(part: str, *choices: Any) -> Callable[[], None]:
        return lambda: query.update({part: other(rng, query[part], list(choices))})

    used = [name for name in OTHER_TYPES if f"${name}" in json.dumps(query)] or ["a"]
    found = {"none": lambda: None, "columns reordered": query["columns"].reverse, "names": change("suffix", "_new"), "zone": change("zone", *ZONES),
             "ansi": change("ansi", True, False), "filter": change("filter", None, *FILTERS),
             "later filter": change("later", None, *LATER_FILTERS), "type": change("retyped", rng.choice(used))}
    if len(query["keys"]) > 1:
        found |= {"keys reordered": query["keys"].reverse, "key dropped": query["keys"].pop}
    if query["delay"] is not None:
        found["delay"] = change("delay", 0, 20, 120)
    if query["kind"] == "join":
        found |= {"values reordered": query["values"].reverse, "value added": lambda: query["values"].append("$m")}
        found |= {"range": change("minutes", 20, 60, 90)} if query["minutes"] else {}
    elif query["kind"] != "aggregation":
        found["mode"] = change("mode", "append", "update")
    else:
        found |= {"parameter": lambda: exchange_call(rng, query, PARAMETERS), "function": lambda: exchange_call(rng, query, RELATED),
                  "functions reordered": query["calls"].reverse, "function dropped": lambda: len(query["calls"]) > 1 and query["calls"].pop(),
                  "function added": lambda: query["calls"].append(rng.choice(["count($l)", "max($w)"]))}
        found |= {"window": change("minutes", 10, 20, 60)} if query["time"] else {}
        found |= {"mode": change("mode", "complete", "update", *["append"] * (query["delay"] is not None))} if query["time"] != "session" else {}
    return found


def generate(seed: int) -> dict[str, Any]:
    rng = random.Random(seed)
    before = rng.choice([*[aggregation] * 6, *[deduplication] * 3, join])(rng)
    before |= {"columns": rng.sample(list(TYPES), len(TYPES)), "suffix": "", "retyped": None, "zone": rng.choice(ZONES), "ansi": rng.random() < 0.3,
               "filter": rng.choice([None] * 12 + FILTERS), "later": rng.choice([None] * 20 + LATER_FILTERS)}
    after = copy.deepcopy(before)
    possible = changes(rng, after)
    often = ("parameter", "function", "keys reordered", "ansi")
    name = rng.choices(list(possible), [3 if name in often else 1 for name in possible])[0]
    possible[name]()
    # In append mode a further batch emits what the one before has closed.
    waits = after["mode"] == "append" and after["delay"] is not None
    batches = [[make_rows(rng, 0)], [make_rows(rng, 40), *[make_rows(rng, 80)[:2]] * waits]]
    return {"change": name, "queries": [before, after], "batches": batches}


def source(spark: Any, query: Query, folder: pathlib.Path) -> Any:
    types = {name: OTHER_TYPES[name] if name == query["retyped"] else TYPES[name] for name in query["columns"]}
    rows = spark.readStream.schema(", ".join(f"{name} {sql}" for name, sql in types.items())).option("maxFilesPerTrigger", 1).json(str(folder))
    rows = rows.toDF(*[name + query["suffix"] for name in types]) if query["suffix"] else rows
    rows = rows.where(named(query, query["filter"])) if query["filter"] else rows
    return rows if query["delay"] is None else rows.withWatermark(named(query, "$t"), f"{query['delay']} minutes")


def named(query: Query, text: str, prefix: str = "") -> str:
    return re.sub(r"\$(\w)", rf"{prefix}\g<1>{query['suffix']}", text)


def operator(rows: Any, query: Query) -> tuple[Any, list[str]]:
    """The stateful part of a query, and expressions for its output, in an order that no change alters."""
    keys = [named(query, key) for key in query["keys"]]
    if query["kind"] == "aggregation":
        names = {text: f"c{index}{query['suffix']}" for index, text in enumerate(sorted(keys))}
        groups = [functions.expr(key) if key.isidentifier() else functions.expr(key).alias(names[key]) for key in keys]
        outputs = [key if key.isidentifier() else names[key] for key in sorted(keys)]
        if query["time"]:
            name, length = "window" if query["time"] == "window" else "session_window", [f"{query['minutes']} minutes"]
            slide = [f"{query['minutes'] // 2} minutes"] * (name == "window" and query["slides"])
            groups.append(getattr(functions, name)(named(query, f"${query['column']}"), *length, *slide))
            outputs += [name, f"window_time({name})", f"typeof({name})"]
        calls = [functions.expr(named(query, call)).alias(f"r{sorted(query['calls']).index(call)}") for call in query["calls"]]
        return (rows.rollup if query["rollup"] else rows.groupBy)(*groups).agg(*calls), outputs + [f"r{index}" for index in range(len(calls))]

    if query["kind"] == "join":
        columns = [*query["values"], *sorted(query["keys"]), "$t"]
        left, right = (rows.where(f"{named(query, '$w')} % 2 = {half}")
                       .selectExpr(*[f"{named(query, it)} AS {named(query, it, side)}" for it in columns])
                       for half, side in enumerate(("left_", "right_")))
        equal = [f"{named(query, key, 'left_')} = {named(query, key, 'right_')}" for key in query["keys"]]
        times = [named(query, "$t", side) for side in ("left_", "right_")]
        near = ["{1} BETWEEN {0} - INTERVAL {2} MINUTES AND {0} + INTERVAL {2} MINUTES".format(*times, query["minutes"])] * bool(query["minutes"])
        sides = ["left_"] + ["right_"] * (query["how"] != "left_semi")
        outputs = [named(query, it, side) for side in sides for it in sorted(columns)]
        return left.join(right, functions.expr(" AND ".join(equal + near)), query["how"]), outputs

    if query["kind"] == "distinct":
        return rows.select(*keys).distinct(), sorted(keys)
    return getattr(rows, query["kind"])(keys), [*sorted(keys), named(query, "$n")]


def settings_of(query: Query) -> dict[str, Any]:
    """Spark 3.5 reports no observed metrics for a batch without data."""
    return {"spark.sql.session.timeZone": query["zone"], "spark.sql.ansi.enabled": query["ansi"],
            "spark.sql.streaming.noDataMicroBatches.enabled": False}


def run_query(spark: Any, query: Query, folder: pathlib.Path) -> Any:
    for name, value in settings_of(query).items():
        spark.conf.set(name, value)
    try:
        rows, outputs = operator(source(spark, query, folder / "in"), query)
        rows = rows.selectExpr(*[f"{output} AS o{index}" for index, output in enumerate(outputs)])
        rows = rows.where(query["later"]) if query["later"] else rows
        rows = rows.selectExpr("to_json(struct(*)) AS row").observe("output", functions.expr("collect_list(row) AS rows"))
        started = rows.writeStream.trigger(availableNow=True).start(format="noop", outputMode=query["mode"], checkpointLocation=str(folder / "state"))
        started.awaitTermination()
    except Exception as error:
        is_refusal = re.search("StateSchemaNotCompatible|_SCHEMA_NOT_COMPATIBLE|STREAMING_STATEFUL_OPERATOR_|changing the", str(error))
        return "refused" if is_refusal else f"failed: {str(error)[:300]}"
    return [{"rows": sorted(batch.get("observedMetrics", {}).get("output", {}).get("rows", [])),
             "stored": [state["numRowsTotal"] for state in batch["stateOperators"]]} for batch in started.recentProgress]


def run_both(spark: Any, queries: list[Query], inputs: list[Any], folder: pathlib.Path) -> list[Any]:
    (folder / "in").mkdir(parents=True)
    answers = []
    numbers = itertools.count(1)
    for query, batches in zip(queries, inputs, strict=True):
        for rows, number in zip(batches, numbers, strict=False):
            (folder / f"in/{number}.json").write_text("".join(json.dumps(row) + "\n" for row in rows))
            os.utime(folder / f"in/{number}.json", (number, number))
        answers.append(run_query(spark, query, folder))
    return answers


def run(spark: Any, case: Any, folder: pathlib.Path) -> dict[str, Any]:
    is_apache = isinstance(spark, SparkSession)
    if is_apache:
        speed_up(spark)
    settings = {name: spark.conf.get(name) for name in settings_of(case["queries"][0])}
    try:
        before, after = run_both(spark, case["queries"], case["batches"], folder / "changed")
        is_open = case["change"] in {*REORDERED, "function added", "function dropped", "later filter"} and after != "refused"
        is_judged = not is_apache and (is_open or case["change"] in MISREAD)
        fresh = run_both(spark, case["queries"][1:] * 2, case["batches"], folder / "fresh")[1] if is_judged else None
    finally:
        for name, value in settings.items():
            spark.conf.set(name, value)
    return {"before": before, "after": after, "fresh": fresh}


def has_other_state(first: str, second: str) -> bool:
    """Whether two calls are known to keep different things in buffers of one type."""
    patterns = ["sum|try_sum", "count", r"max\(|bool_or", r"min\(|bool_and", "bit_xor", "bit_or"]
    kinds = [next((pattern for pattern in patterns if re.match(pattern, call)), None) for call in (first, second)]
    return None not in kinds and kinds[0] != kinds[1]


def output(answer: Any) -> Any:
    return answer if isinstance(answer, str) else [batch["rows"] for batch in answer]


def without_first_and_last(query: Query, answer: Any) -> Any:
    start = len(query["keys"]) + 3 * bool(query["time"])
    names = [f"o{index}" for index, call in enumerate(sorted(query["calls"]), start) if re.match("first|last|any_value", call)]
    return answer if isinstance(answer, str) else sorted(
        str([item for item in json.loads(row).items() if item[0] not in names]) for rows in output(answer) for row in rows)


def difference(case: Any, expected: Any, actual: Any) -> Difference | None:
    change, theirs, ours, fresh = case["change"], expected["after"], actual["after"], actual["fresh"]
    before, after = case["queries"]
    text = f"{change}: {before}\n  then   { {part: value for part, value in after.items() if value != before[part]} }\n"
    is_pushed = before.get("rollup") and any(" AND " in (query["later"] or "") for query in case["queries"])
    if is_pushed and all(output(expected[part]) == output(actual[part]) for part in ("before", "after")):
        return Difference(text, "Spark filters the groups of a rollup before it stores them")
    if expected["before"] != actual["before"]:
        is_sorted = any(re.match(r"(max|min)\(\$[spl]", call) for call in before.get("calls", []))
        is_order = is_sorted and without_first_and_last(before, expected["before"]) == without_first_and_last(before, actual["before"])
        reason = "Spark aggregates by sorting, which reorders the rows of a group if a key is null; `first` and `last` then differ"
        return Difference(f"before {text}  Spark: {expected['before']}\n  here:  {actual['before']}", reason if is_order else None)

    text += f"  Spark: {theirs}\n  here:  {ours}\n  fresh: {fresh}"
    if ours == theirs:
        is_misread = change in REORDERED and ours not in ("refused", fresh)
        return Difference(text) if is_misread else None
    if ours == fresh:
        return Difference(text, "Spark refuses or misreads its state; Andiron has the result of the new query over all rows")
    if change == "later filter" and before["kind"] == "aggregation" and isinstance(theirs, str) and isinstance(ours, list):
        return Difference(text, "Spark orders its buffers by the next projection, unless a filter stands between; then its state does not fit")
    if ours == "refused" and change in MISREAD and theirs != fresh:
        return Difference(text, "Andiron refuses a change after which Spark has a wrong result")
    if ours == "refused" and (before["kind"], change) in (("aggregation", "keys reordered"), ("join", "values reordered")):
        return Difference(text, "Andiron refuses another order of grouping keys or joined columns, which Spark reads by position")
    exchanged = set(before.get("calls", [])) ^ set(after.get("calls", []))
    if ours == "refused" and len(exchanged) == 2 and any(exchanged <= set(row) and has_other_state(*exchanged) for row in PARAMETERS + RELATED):
        return Difference(text, "Andiron refuses another function, after which Spark's result is right only for some rows")
    return Difference(text)
