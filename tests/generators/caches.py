"""Caches DataFrames, views and tables between writes, and asks after each step which are cached and which were computed again.

A frame has a column from a Python function that gives another value at each call, so its rows show when it was computed.
"""
from __future__ import annotations

import pathlib
import random
import uuid
from typing import Any

from harness import Difference

CASES, SAMPLE = 30, range(30)

CACHING = ["base.cache()", "derived.persist(StorageLevel.DISK_ONLY)", "catalog.cacheTable('v')", "sql('CACHE TABLE s')", "over_view.cache()"]
STEPS = [
    *CACHING, "base.unpersist()", "derived.unpersist()", "catalog.uncacheTable('v')", "sql('UNCACHE TABLE IF EXISTS s')", "catalog.clearCache()",
    "sql('CACHE LAZY TABLE t')", "catalog.uncacheTable('t')", "catalog.refreshTable('t')", "catalog.refreshTable('v')", "catalog.refreshTable('s')",
    "sql('INSERT INTO t VALUES (3)')", "sql('INSERT OVERWRITE t VALUES (4)')", "spark.range(5, 6).write.insertInto('t')",
    "spark.range(6, 7).write.format(provider).mode('append').saveAsTable('t')", "spark.range(1).write.mode('append').json(f'{path}-other')"]
DELTA_STEPS = ["sql('UPDATE t SET id = id + 10')", "spark.range(7, 8).write.format('delta').mode('append').save(path)"]


def generate(seed: int) -> dict[str, Any]:
    draw = random.Random(seed)
    provider = "parquet" if seed % 5 else "delta"
    steps = STEPS + (DELTA_STEPS * 3 if provider == "delta" else [])
    return {"provider": provider, "steps": draw.sample(CACHING, 2) + draw.choices(steps, k=4)}


def run(spark: Any, case: dict[str, Any], folder: pathlib.Path) -> list[Any]:
    from pyspark import StorageLevel
    from pyspark.sql.functions import udf

    path, sql, catalog = str(folder / "t"), spark.sql, spark.catalog
    spark.range(1, 3, 1, 1).write.format(case["provider"]).option("path", path).saveAsTable("t")
    token = udf(lambda _: uuid.uuid4().hex)
    base = spark.table("t").withColumn("a", token("id"))
    base.createOrReplaceTempView("v")
    sql("CREATE OR REPLACE TEMPORARY VIEW s AS SELECT id, a FROM v WHERE id > 0")
    frames = {"base": base, "derived": base.where("id > 1"), "over_view": spark.table("v").where("id < 1000")}
    names = {"spark": spark, "sql": sql, "catalog": catalog, "StorageLevel": StorageLevel, "path": path, **case, **frames}

    answers, seen = [], set[str]()
    for step in case["steps"]:
        eval(step, names)
        answer: dict[str, Any] = {name: bool(catalog.isCached(name)) for name in "tvs"}
        for name, frame in {**frames, "view": sql("SELECT * FROM s")}.items():
            # A local Spark plans a DataFrame only once.
            rows = frame.select("id", "a").collect()
            answer[name] = [sorted(row.id for row in rows), "kept" if seen >= {row.a for row in rows} else "computed"]
            seen |= {row.a for row in rows}
        answers.append(answer | {"levels": [repr(frame.storageLevel) for frame in frames.values()]})

    catalog.clearCache()
    for statement in "VIEW s", "VIEW v", "TABLE t":
        sql(f"DROP {statement}")
    return answers


def difference(case: dict[str, Any], expected: list[Any], actual: list[Any]) -> Difference | None:
    known = None
    for at, wanted in enumerate(expected):
        if differing := {name: (value, actual[at][name]) for name, value in wanted.items() if value != actual[at][name]}:
            text = f"{case['provider']} {case['steps'][:at + 1]}: (Spark, Andiron) {differing}"
            has_new_input = wanted["v"] and actual[at]["base"][1] == "computed"
            if not (has_new_input and all(isinstance(spark, list) and ours == [spark[0], "kept"] for spark, ours in differing.values())):
                return Difference(text)
            known = Difference(text, "Spark computes a cached input once more for each cache above it")
    return known
