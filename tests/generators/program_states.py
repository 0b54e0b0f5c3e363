"""Scripts that change one piece of state at one moment. Each must print the same and write the same files under `python`, where it starts
Apache Spark, and under `andiron run`. Every case costs the start of a JVM.
"""
from __future__ import annotations

import difflib
import json
import lzma
import os
import pathlib
import random
import re
import subprocess
import sys
import tempfile
import textwrap
from typing import Any, NamedTuple

import harness
import java_17

NAME, CASES, SAMPLE = "program_states", 500, [0, 1, 2, 8, 14, 17, 18]
BEFORE, BETWEEN, STREAMS = "before the session", "between a frame and its action", "under two streams"
# The scripts add to these.
JAVA_OPTIONS = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dspark.ui.enabled=false -Dspark.sql.shuffle.partitions=1"
ZONES = ["Pacific/Kiritimati", "America/St_Johns", "Asia/Kolkata", "America/Los_Angeles"]
HOUR = "{s}.sql('SELECT string(timestamp_seconds(1772318000)) AS v')"
# A query that shows a setting, and two values of it.
SETTINGS = {
    "spark.sql.ansi.enabled": ("SELECT string(int('x')) AS v", ["true", "false"]),
    "spark.sql.caseSensitive": ("SELECT string(ID) AS v FROM range(1)", ["true", "false"]),
    "spark.sql.function.concatBinaryAsString": ("SELECT typeof(concat(X'41', X'42')) AS v", ["true", "false"]),
    "spark.sql.mapKeyDedupPolicy": ("SELECT string(map(id, 1, id, 2)) AS v FROM range(1)", ["LAST_WIN", "EXCEPTION"]),
    "spark.sql.timestampType": ("SELECT typeof(CAST('2026-03-01' AS TIMESTAMP)) AS v", ["TIMESTAMP_NTZ", "TIMESTAMP_LTZ"]),
}

PRELUDE = '''\
import os, pathlib, re, threading, time
from pyspark.sql import SparkSession, functions as F

ROOT = pathlib.Path.cwd()
for name in ".", "one", "two", "three":
    (ROOT / name / "input").mkdir(parents=True)
    (ROOT / name / "input/rows").write_text(f"read in {name}")
builder = SparkSession.builder.master("local[2]").config("spark.sql.sources.default", "parquet")

def attempt(action):
    try:
        return action()
    except Exception as error:
        return re.search(r"\\[([A-Z_]{5,})|$", str(error))[1]

def seen(frame):
    return attempt(lambda: sorted(row.v for row in frame.fillna("null").collect())) if hasattr(frame, "collect") else frame

def append(file, text):
    (ROOT / file).parent.mkdir(exist_ok=True)
    with open(ROOT / file, "a") as opened:
        opened.write(text + "\\n")

def add(variable, text):
    os.environ[variable] = text + " " + os.environ.get(variable, "pyspark-shell" if variable == "PYSPARK_SUBMIT_ARGS" else "")
'''

STREAMS_PART = '''\
turns, results = threading.Barrier(3, timeout=200), {}

def start(turn):
    def function(batch, _):
        s = batch.sparkSession
        for step in range(3):
            if step == turn and turn in CHANGING:
                change(s, turn)
            turns.wait()
        results[turn] = seen(attempt(lambda: observe(s))), seen(attempt(lambda: batch.crossJoin(early)))
        turns.wait()

    return spark.readStream.text(str(ROOT / "input")).writeStream.foreachBatch(function).trigger(availableNow=True).start()

early = attempt(lambda: observe(spark))
queries = [start(0), start(1)]
for step in range(3):
    if step == 2 and 2 in CHANGING:
        change(spark, 2)
    turns.wait()
turns.wait()
for query in queries:
    query.awaitTermination()
print(sorted(results.items()))
'''

ENDING = '''\
last = attempt(lambda: observe(spark))
print(seen(last))
if isinstance(seen(last), list):
    last.coalesce(1).write.mode("overwrite").json("output")
'''


class Piece(NamedTuple):
    """`change` is a statement on the session `{s}` with the value `{v}`, and `observe` a DataFrame of the strings `v`."""

    change: str
    observe: str
    values: list[str]


def pieces(rng: random.Random, key: str) -> dict[str, Piece]:
    names = rng.sample(["one", "two", "three"], 3)
    query, values = SETTINGS[key]
    setter = rng.choice(["{s}.conf.set('KEY', {v})", "{s}.sql('SET KEY=' + {v})"])
    zone = rng.choice([setter.replace("KEY", "spark.sql.session.timeZone"), "{s}.sql(f'SET TIME ZONE {{{v}!r}}')", "os.environ['TZ'] = {v}"])
    view = rng.choice(["{s}.range(1).select(F.lit({v}).alias('v')).createOrReplaceTempView('named')",
                       "{s}.sql(f'CREATE OR REPLACE TEMP VIEW named AS SELECT {{{v}!r}} AS v')"])
    table = ("{s}.sql('CREATE DATABASE IF NOT EXISTS ' + {v}); {s}.sql('USE ' + {v}); "
             "{s}.sql(f'CREATE TABLE IF NOT EXISTS named USING json AS SELECT {{{v}!r}} AS v')")
    return {
        "directory": Piece("os.chdir(ROOT / {v})", "{s}.read.text('input').toDF('v')", names),
        "zone": Piece(zone, HOUR, rng.sample(ZONES, 3)),
        "variable": Piece("os.environ['REGION'] = {v}", "{s}.range(1).select(F.udf(lambda _: os.environ.get('REGION'))('id').alias('v'))", names),
        "setting": Piece(setter.replace("KEY", key), f"{{s}}.sql({query!r})", (rng.sample(values, 2) * 2)[:3]),
        "view": Piece(view, rng.choice(["{s}.table('named')", "{s}.sql('SELECT upper(v) AS v FROM named')"]), names),
        "table": Piece(table, rng.choice(["{s}.table('named')", "{s}.sql('SELECT upper(v) AS v FROM named')"]), names),
        "function": Piece("{s}.udf.register('named', (lambda text: lambda: text)({v}))", "{s}.sql('SELECT named() AS v')", names),
    }


def java_option(rng: random.Random, option: str) -> str:
    """A statement that gives the JVM an option."""
    return rng.choice([
        *(f"add({name!r}, {option!r})" for name in ("JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "SPARK_SUBMIT_OPTS", "_JAVA_OPTIONS")),
        f"add('PYSPARK_SUBMIT_ARGS', '--driver-java-options {option}')",
        f"builder = builder.config('spark.driver.extraJavaOptions', {option!r})",
        f"append('conf/spark-defaults.conf', 'spark.driver.defaultJavaOptions {option}')",
    ])


def setting_source(rng: random.Random, key: str, value: str) -> str:
    """A statement that gives the launcher a setting."""
    return rng.choice([
        f"builder = builder.config({key!r}, {value!r})",
        f"add('PYSPARK_SUBMIT_ARGS', '{rng.choice(['--conf ', '-c ', '--conf='])}{key}={value}')",
        f"append('conf/spark-defaults.conf', '{key}{rng.choice([' ', '=', ' : '])}{value} ')",
        f"append('own.conf', '{key}={value}'); add('PYSPARK_SUBMIT_ARGS', '--properties-file own.conf')",
        f"append('conf/spark-env.sh', 'SPARK_SUBMIT_OPTS=-D{key}={value}')",
        java_option(rng, f"-D{key}={value}"),
    ])


def before_session(rng: random.Random, name: str, piece: Piece, key: str) -> list[str]:
    """Several sources give different values, so that their order shows."""
    lines = ["os.environ['SPARK_CONF_DIR'] = str(ROOT / 'conf')"]
    for value in piece.values[:rng.randint(1, 3)]:
        if name == "zone":
            lines.append(rng.choice([f"os.environ['TZ'] = {value!r}", f"append('conf/spark-env.sh', 'TZ={value}')",
                                     java_option(rng, f"-Duser.timezone={rng.choice([value, 'GMT+3', 'JST'])}"),
                                     setting_source(rng, "spark.sql.session.timeZone", value)]))
        elif name == "variable":
            lines.append(rng.choice([f"os.environ['REGION'] = {value!r}", f"append('conf/spark-env.sh', 'REGION={value}')",
                                     setting_source(rng, "spark.executorEnv.REGION", value)]))
        else:
            lines.append(setting_source(rng, key, value) if name == "setting" else piece.change.format(v=repr(value)))
    return lines


def generate(seed: int) -> dict[str, str]:
    rng = random.Random(seed)
    key = rng.choice(sorted(SETTINGS))
    every = pieces(rng, key)
    # Views, tables and functions need a session.
    kinds = [(BEFORE, name) for name in list(every)[:4]] + [(moment, name) for moment in (BETWEEN, STREAMS) for name in every]
    moment, name = [*kinds, (BEFORE, "setting"), (BEFORE, "zone")][seed % (len(kinds) + 2)]
    piece = every[name]

    lines = [PRELUDE, f"def observe(s):\n    return {piece.observe.format(s='s')}\n",
             f"def change(s, turn):\n    value = {piece.values!r}[turn]\n    {piece.change.format(s='s', v='value')}\n"]
    lines += before_session(rng, name, piece, key) if moment == BEFORE else []
    lines.append("spark = builder.getOrCreate()")
    if moment == BEFORE:
        # A later session has the defaults of the launch, whatever has changed since.
        again = "spark.stop(); builder = SparkSession.builder.master('local[2]'); spark = builder.getOrCreate()"
        lines += ["print(seen(attempt(lambda: observe(spark))))", rng.choice(["", "change(spark, 2)"]),
                  rng.choice(["", "spark.sql('RESET')", "spark = spark.newSession()", again])]
    elif moment == BETWEEN:
        step = rng.choice(["frame", "frame.select('v')", "frame.union(observe(spark))"])
        lines += ["change(spark, 0)", "frame = attempt(lambda: observe(spark))", "change(spark, 1)", f"print(seen(attempt(lambda: {step})))"]
    else:
        lines += ["change(spark, 2)" if rng.random() < 0.5 else "change(spark, 1)", f"CHANGING = {rng.choice([[0, 1], [0, 2], [0, 1, 2]])}",
                  STREAMS_PART]
    return {"moment": moment, "piece": name, "script": "\n".join([*lines, ENDING])}


def answer(case: dict[str, str], command: list[str]) -> dict[str, Any]:
    """What the script prints, and the rows that it has written, by folder."""
    with tempfile.TemporaryDirectory(prefix="case-") as folder:
        root = pathlib.Path(folder)
        (root / "script.py").write_text(case["script"])
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("SPARK_", "PYSPARK_", "HADOOP_"))}
        environment = {**inherited, "TZ": "UTC", "SPARK_LOCAL_IP": "127.0.0.1", "PYSPARK_PYTHON": sys.executable, "JDK_JAVA_OPTIONS": JAVA_OPTIONS}
        done = subprocess.run([*command, "script.py"], cwd=root, env=environment, capture_output=True, text=True, timeout=900)
        # The warehouse of `--fresh` is elsewhere.
        parts = [file for file in root.rglob("part-*.json") if "spark-warehouse" not in file.parts]
        return {"printed": done.stdout.splitlines(), "failure": re.sub(r"\s+", " ", done.stderr[-1500:]) if done.returncode else None,
                "files": {str(file.parent.relative_to(root)): sorted(file.read_text().splitlines()) for file in parts}}


def difference(case: dict[str, str], expected: Any, binary: str) -> str | None:
    actual = answer(case, [os.path.abspath(binary), "run", "--fresh"])
    texts = (json.dumps(it, indent=1, sort_keys=True).splitlines() for it in (expected, actual))
    lines = difflib.unified_diff(next(texts), next(texts), "Apache Spark", "Andiron", lineterm="")
    return None if actual == expected else f"{case['piece']} {case['moment']}\n" + textwrap.indent("\n".join(lines), "    ")


def main() -> None:
    parser = harness.options_parser(__doc__)
    parser.add_argument("--print", action="store_true", help="only print the scripts")
    options = parser.parse_args()
    seeds = SAMPLE if options.write_sample else options.only or range(options.seed, options.seed + (options.cases or CASES))
    cache, recorded, failed = harness.AnswerCache(NAME), [], 0
    for seed in seeds:
        case = generate(seed)
        if options.print:
            print(case["script"])
            continue
        if not options.cached and (options.again or case not in cache):
            java_17.use_for_spark()
            cache[case] = answer(case, [sys.executable])
        if case in cache:
            recorded.append((seed, case, cache[case]))
            if found := options.andiron and difference(case, cache[case], options.andiron):
                failed += 1
                print(f"seed {seed}: {found}", flush=True)

    if options.write_sample:
        harness.sample_path(NAME).write_bytes(lzma.compress(json.dumps(recorded).encode()))
    if options.andiron and not options.print:
        print(f"{NAME}: {len(recorded)} cases, {failed} unexplained")
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
