"""Streams from folders of files, from Delta tables and from `rate-micro-batch`, batch by batch and across restarts.

A case is a source with options, and steps that change the input or run the query until nothing is left. The inputs are written here and
not by the system under test, so that both read the same files. The answer has the offset and the rows of each batch, and a file source's log.
"""

from __future__ import annotations

import json
import os
import pathlib
import random
from typing import Any

import pyarrow
import pyarrow.parquet
from harness import Difference, error_class

CASES, SAMPLE = 60, range(60)
# In seconds since 1970. Files and commits get times from here on.
EPOCH, DAY = 1_700_000_000, 86_400
TRIGGERS: dict[str, dict[str, Any]] = {"availableNow": {"availableNow": True}, "once": {"once": True}, "default": {"processingTime": "0 seconds"}}


def generate(seed: int) -> dict[str, Any]:
    rng = random.Random(seed)
    if seed % 20 == 19:
        options = {"rowsPerBatch": rng.randint(1, 5), "numPartitions": rng.randint(1, 3), "startTimestamp": rng.choice([0, 5000]),
                   "advanceMillisPerBatch": rng.choice([0, 1, 1000])}
        return {"format": "rate-micro-batch", "options": options, "steps": [["run", "once"]] * 3}
    return (delta_case if seed % 2 else files_case)(rng)


def some(rng: random.Random, chance: float, **choices: list[Any]) -> dict[str, Any]:
    return {name: rng.choice(values) for name, values in choices.items() if rng.random() < chance}


def run_step(rng: random.Random) -> list[str]:
    return ["run", rng.choice(["availableNow", "default", "default", "once"])]


def files_case(rng: random.Random) -> dict[str, Any]:
    layout = rng.choice(["flat", "flat", "partitioned", "recursive", "pattern"])
    options = some(rng, 0.7, maxFilesPerTrigger=[1, 1, 2, 3]) | some(rng, 0.25, latestFirst=[True], fileNameOnly=[True], maxFileAge=["2d", "30d"],
                                                                   pathGlobFilter=["[a-d]*"])
    options |= {"recursiveFileLookup": True} if layout == "recursive" else {}
    folders = {"flat": ["", "", "", "below/"], "partitioned": ["p=1/", "p=2/"]}.get(layout, ["x/", "y/"])
    times, steps = rng.sample(range(0, rng.choice([1_000, 20 * DAY])), 30), list[Any]()
    for _ in range(rng.randint(2, 3)):
        for _ in range(rng.randint(1, 6)):
            name = rng.choice(["a", "b", "c", "d d", "e", "f%20ü", "g", "h", "i", "j", "_hidden", ".hidden"])
            steps.append(["file", rng.choice(folders) + name, times.pop(), rng.choice([0, 1, 1, 2])])
        steps.append(run_step(rng))
    return {"format": rng.choice(["json", "csv", "text", "parquet"]), "layout": layout, "options": options, "steps": steps}


def delta_case(rng: random.Random) -> dict[str, Any]:
    options = some(rng, 0.6, maxFilesPerTrigger=[1, 2, 3]) | some(rng, 0.15, maxBytesPerTrigger=["1", "1k", "1m"])
    options |= rng.choice([{}, {}, {}, {"startingVersion": rng.choice([0, 1, "latest"])}, {"startingTimestamp": "2023-11-14 22:13:50"}])
    options |= rng.choice([{}, {"ignoreDeletes": True}, {"ignoreChanges": True}, {"skipChangeCommits": True}, {"readChangeFeed": True}])
    steps: list[Any] = [["append", 2]]
    for _ in range(rng.randint(2, 3)):
        for kind in rng.choices(["append", "delete", "update", "compact", "nothing", "add column"], [8, 2, 2, 2, 1, 1], k=rng.randint(1, 3)):
            steps.append([kind, rng.randint(1, 3)])
        steps.append(run_step(rng))
    return {"format": "delta", "layout": rng.choice(["flat", "partitioned"]), "options": options, "steps": steps}


class Table:
    """Writes a Delta table with a change feed, commit by commit."""

    def __init__(self, folder: pathlib.Path, is_partitioned: bool) -> None:
        self.folder, self.partition_by = folder, ["p"] * is_partitioned
        self.columns, self.version, self.count = ["p", "n"], 0, 0
        self.files: list[tuple[dict[str, Any], list[int]]] = []
        (folder / "_delta_log").mkdir(parents=True)
        self.commit({"protocol": {"minReaderVersion": 1, "minWriterVersion": 4}}, self.metadata())

    def metadata(self) -> dict[str, Any]:
        fields = [{"name": name, "type": "long", "nullable": True, "metadata": {}} for name in self.columns]
        return {"metaData": {"id": "00000000-0000-0000-0000-000000000001", "format": {"provider": "parquet", "options": {}},
                             "schemaString": json.dumps({"type": "struct", "fields": fields}), "partitionColumns": self.partition_by,
                             "configuration": {"delta.enableChangeDataFeed": "true"}, "createdTime": 0}}

    def commit(self, *actions: dict[str, Any]) -> None:
        path = self.folder / f"_delta_log/{self.version:020}.json"
        info = {"commitInfo": {"timestamp": (EPOCH + 20 * self.version) * 1000, "operation": "WRITE", "operationParameters": {}}}
        path.write_text("".join(json.dumps(action) + "\n" for action in (info, *actions)))
        os.utime(path, (EPOCH + 20 * self.version,) * 2)
        self.version += 1

    def file(self, numbers: list[int], changes_data: bool, **more: list[str]) -> dict[str, Any]:
        """Its size in the log is the real one, which depends on the version of pyarrow, so limits of bytes are far from any sum."""
        self.count += 1
        name = f"{'_change_data/' * bool(more)}part {self.count}.parquet"
        columns = {column: [1] * len(numbers) if column == "p" else numbers for column in self.columns if column not in self.partition_by}
        write_parquet(self.folder / name, columns | more, size=2_000)
        return {"path": name.replace(" ", "%20"), "partitionValues": dict.fromkeys(self.partition_by, "1"), "dataChange": changes_data,
                "size": (self.folder / name).stat().st_size} | ({} if more else {"modificationTime": EPOCH * 1000 + self.count * 7 % 10})

    def add(self, numbers: list[int], changes_data: bool = True) -> dict[str, Any]:
        self.files.append((self.file(numbers, changes_data), numbers))
        return {"add": self.files[-1][0]}

    def remove(self, changes_data: bool = True) -> tuple[dict[str, Any], list[int]]:
        file, numbers = self.files.pop(0)
        kept = {key: file[key] for key in ("path", "partitionValues", "size")}
        return {"remove": kept | {"dataChange": changes_data, "deletionTimestamp": EPOCH * 1000, "extendedFileMetadata": True}}, numbers

    def change(self, kind: str, count: int) -> None:
        if kind == "append" or len(self.files) < 2:
            self.commit(*[self.add([self.count * 10, self.count * 10 + 1]) for _ in range(count)])
        elif kind == "delete":
            self.commit(self.remove()[0])
        elif kind == "update":
            removed, (old, *rest) = self.remove()
            changes = self.file([old, old + 5], False, _change_type=["update_preimage", "update_postimage"])
            self.commit(removed, self.add([old + 5, *rest]), {"cdc": changes})
        elif kind == "compact":
            (first, some_rows), (second, other_rows) = self.remove(False), self.remove(False)
            self.commit(first, second, self.add(some_rows + other_rows, False))
        elif kind == "add column":
            self.columns.append(f"c{self.version}")
            self.commit(self.metadata())
        else:
            self.commit({"txn": {"appId": "other", "version": self.version}})


def write_parquet(path: pathlib.Path, columns: dict[str, Any], size: int = 0) -> None:
    """The file has more than `size` bytes."""
    path.parent.mkdir(parents=True, exist_ok=True)
    arrays = {name: pyarrow.array(values, pyarrow.string() if name == "_change_type" else pyarrow.int64()) for name, values in columns.items()}
    pyarrow.parquet.write_table(pyarrow.table(arrays, metadata={"padding": "x" * size}), path)


def write_file(path: pathlib.Path, form: str, time: int, rows: int) -> None:
    numbers = list(range(time * 10, time * 10 + rows))
    path.parent.mkdir(parents=True, exist_ok=True)
    if form == "parquet":
        write_parquet(path, {"n": numbers})
    else:
        path.write_text("".join(f"{json.dumps({'n': n}) if form == 'json' else n}\n" for n in numbers))
    os.utime(path, (EPOCH + time,) * 2)


def run_query(spark: Any, case: Any, folder: pathlib.Path, trigger: str) -> dict[str, Any]:
    form, path = case["format"], str(folder / "in") + "/*" * (case.get("layout") == "pattern")
    try:
        reader = spark.readStream.format(form).options(**case["options"])
        rows = (reader.schema("n long") if form in ("json", "csv", "parquet") else reader).load(None if form == "rate-micro-batch" else path)
        if form != "rate-micro-batch" and "readChangeFeed" not in case["options"]:
            rows = rows.selectExpr("*", "element_at(split(input_file_name(), '/'), -1) AS file")
        query = rows.writeStream.format("json").option("checkpointLocation", str(folder / "checkpoint")).trigger(**TRIGGERS[trigger]) \
            .start(str(folder / "out"))
        try:
            query.processAllAvailable() if trigger == "default" else query.awaitTermination()
        finally:
            query.stop()
    except Exception as error:
        return {"error": error_class(Exception(str(error).replace("[STREAM_FAILED]", "")))}
    counts = [progress["numInputRows"] for progress in query.recentProgress]
    return {"columns": rows.schema.simpleString(), "input rows": [count for count in counts if count]}


def log_entries(log: pathlib.Path) -> list[list[Any]]:
    """The lines of each entry of a log, without its version."""
    paths = sorted(log.glob("[0-9]*"), key=lambda path: int(path.name.split(".")[0]))
    return [[json.loads(line) for line in path.read_text().splitlines()[1:]] for path in paths]


def run(spark: Any, case: Any, folder: pathlib.Path) -> dict[str, Any]:
    table = Table(folder / "in", case["layout"] == "partitioned") if case["format"] == "delta" else None
    runs = []
    for kind, *arguments in case["steps"]:
        if kind == "run":
            runs.append(run_query(spark, case, folder, *arguments))
        elif table:
            table.change(kind, *arguments)
        else:
            write_file(folder / "in" / arguments[0], case["format"], *arguments[1:])

    batches, seen = [], set[str]()
    for entry in log_entries(folder / "out/_spark_metadata"):
        names = {file["path"].rpartition("/")[2] for file in entry} - seen
        seen |= names
        batches.append(sorted(line for name in names for line in (folder / "out" / name).read_text().splitlines()))
    source_log = json.dumps(log_entries(folder / "checkpoint/sources/0") if not table else []).replace(str(folder), "")
    offsets = [entry[1] for entry in log_entries(folder / "checkpoint/offsets")]
    return {"runs": runs, "batches": batches, "offsets": offsets, "source log": json.loads(source_log)}


def difference(case: Any, expected: Any, actual: Any) -> Difference | None:
    for part in expected:
        if expected[part] != actual[part]:
            return Difference(f"{part} of {case}\n  Spark: {expected[part]}\n  here:  {actual[part]}")
    return None
