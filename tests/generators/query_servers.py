"""Runs whole queries on Andiron: in one process, with little memory, or on workers. See whole_queries.py."""

from __future__ import annotations

import contextlib
import pathlib
import re
import shutil
import tempfile
import warnings
from typing import Any

import grpc
import pyarrow as pa
from pyspark.errors import PySparkException
from pyspark.sql.connect import plan, proto
from pyspark.sql.connect.dataframe import DataFrame
from pyspark.sql.connect.session import SparkSession
from query_judges import Expected, Fault, Row, ranked
from query_operators import Dialect, Frames, Group, Operator, Table
from query_roots import Write
from query_tables import KEY_RANK, Dataset, Stores
from query_trees import Case, reads_stream
from server import OPTIMIZER, Andiron
from workers import WorkerCluster, stop_retrying

SECONDS_MAX = 120
SPILLING_BYTES = 10_000_000
WORKERS = 2
TIMEOUT = "timeout"
CRASH = "crash"
OUT_OF_MEMORY = "UNABLE_TO_ACQUIRE_MEMORY"
TARGETS = {"delta": "delta_target", "parquet": "parquet_target", "iceberg": "iceberg.tables.target"}

warnings.filterwarnings("ignore", "WARN WindowExpression")
# PySpark 3.5 closes a session again when it is collected. On a thread of its release pool, that waits for the same thread for ever.
if "__del__" in vars(SparkSession):
    del SparkSession.__del__


def error_fault(error: Exception) -> Fault:
    text = " ".join((error.details() if isinstance(error, grpc.RpcError) else str(error)).split())
    status = error.code() if isinstance(error, grpc.RpcError) else None
    if isinstance(error, TimeoutError) or status == grpc.StatusCode.DEADLINE_EXCEEDED:
        return Fault(TIMEOUT, text)
    if status == grpc.StatusCode.UNAVAILABLE or re.search("ENGINE_TERMINATED|UNAVAILABLE", text):
        return Fault(CRASH, text[:500])
    classes = re.findall(r"\[([A-Z][A-Z0-9_.]{3,})\]", text)
    return Fault(next((name for name in classes if name != "STREAM_FAILED"), text[:20]), text[:500])


def python_values(column: Any) -> list[Any]:
    """NumPy converts integers and strings much faster than Arrow does."""
    if pa.types.is_string(column.type):
        return column.to_numpy().tolist()
    if not pa.types.is_integer(column.type):
        return column.to_pylist()
    values = column.fill_null(0).to_numpy().astype(object)
    values[column.is_null().to_numpy()] = None
    return values.tolist()


class Program(Frames):
    """The calls of one case."""

    def __init__(self, server: Server, dataset: Dataset) -> None:
        super().__init__(dataset.key.literal(KEY_RANK))
        self.server = server
        self.dataset = dataset
        self.cached_views: dict[Operator, str] = {}
        self.cached_frames: list[Any] = []

    def table(self, table: Table) -> str:
        return self.server.stores.view(self.dataset, table)

    def table_frame(self, table: Table) -> Any:
        return self.server.spark.table(self.table(table))

    def from_sql(self, operator: Operator) -> Any:
        """Unlike `spark.sql`, this sends nothing yet."""
        return DataFrame.withPlan(plan.SQL(self.query(operator)), self.server.spark)

    def cache(self, frame: Any) -> Any:
        self.cached_frames.append(frame.cache())
        return frame

    def cached(self, operator: Operator) -> str:
        if operator not in self.cached_views:
            text = self.query(operator)
            name = f"cached{len(self.cached_views)}"
            self.server.execute(f"CACHE LAZY TABLE {name} AS {text}")
            self.cached_views[operator] = name
        return self.cached_views[operator]

    def write(self, root: Write) -> Any:
        target = TARGETS[root.format]
        self.server.execute(f"DROP TABLE IF EXISTS {target}" + (" PURGE" if root.format == "iceberg" else ""))
        self.server.execute(f"CREATE TABLE {target} USING {root.format} AS {self.query(root.inputs[1])}")
        self.server.execute(root.statement(self, target))
        return self.server.spark.table(target)

    def stream(self, root: Operator, frame: Any) -> Any:
        is_grouped = any(isinstance(operator, Group) and reads_stream(operator) for operator in root.walk())
        checkpoint = tempfile.mkdtemp(dir=self.server.folder, prefix="checkpoint-")
        writer = frame.writeStream.format("memory").queryName("sink").outputMode("complete" if is_grouped else "append")
        query = writer.option("checkpointLocation", checkpoint).trigger(availableNow=True).start()
        if not query.awaitTermination(SECONDS_MAX):
            raise TimeoutError("the stream has not ended")
        shutil.rmtree(checkpoint, ignore_errors=True)
        return self.server.spark.table("sink")

    def rows(self, case: Case) -> list[Row]:
        if isinstance(case.root, Write):
            frame = self.write(case.root)
        else:
            frame = self.from_sql(case.root) if case.is_sql else case.root.frame(self)
        if case.is_stream():
            frame = self.stream(case.root, frame)
        return ranked(case.dataset, self.server.collect(frame))

    def release(self, case: Case) -> None:
        """Caches and the rows of a memory sink would take memory from later cases."""
        if case.is_stream():
            self.server.execute("DROP VIEW IF EXISTS sink")
        for frame in self.cached_frames:
            frame.unpersist()
        for name in self.cached_views.values():
            self.server.execute(f"DROP VIEW {name}")


class Server:
    """The processes of one place, with a session. `activity()` rises with each query that workers run, or elsewhere with each that spills."""

    def __init__(self, binary: str, place: str) -> None:
        self.spills = 0
        with contextlib.ExitStack() as stack:
            self.folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="whole-queries-")))
            if place == "workers":
                cluster = stack.enter_context(WorkerCluster(binary, self.folder, WORKERS)).start()
                node = cluster.driver
                self.activity = cluster.plans
            else:
                memory = SPILLING_BYTES if place == "spilling" else -1
                overrides = [f"spark.local.dir={self.folder / 'spills'}", f"andiron.query.memory.bytes={memory}"]
                node = Andiron(binary, self.folder / "server", overrides=overrides, cwd=self.folder).start()
                stack.callback(node.stop)
                self.activity = self.count_spills

            self.spark = SparkSession.builder.remote(node.remote).create()
            stack.callback(self.spark.stop)
            stop_retrying(self.spark)
            self.spark.client.disable_reattachable_execute()
            # PySpark prints each request for its log, with all its local rows, also if nothing is logged.
            self.spark.client._proto_to_string = lambda *_: ""
            self.spark.conf.set("spark.sql.session.timeZone", "UTC")
            self.stores = Stores(self.spark, self.folder / "tables", node.bootstrap)
            self.is_optimized: bool | None = None
            self.processes = stack.pop_all()

    def send(self, message: Any) -> list[Any]:
        """One call with a deadline."""
        client = self.spark.client
        request = client._execute_plan_request_with_metadata()
        request.plan.CopyFrom(message)
        return list(client._stub.ExecutePlan(request, metadata=client._builder.metadata(), timeout=SECONDS_MAX))

    def execute(self, statement: str) -> None:
        self.send(proto.Plan(command={"sql_command": {"sql": statement}}))

    def collect(self, frame: Any) -> dict[str, list[Any]]:
        """The columns of a result, without the cost of PySpark's rows."""
        responses = self.send(frame._plan.to_proto(self.spark.client))
        parts = [pa.ipc.open_stream(response.arrow_batch.data).read_all() for response in responses if response.HasField("arrow_batch")]
        if not parts:
            return {}
        rows = pa.concat_tables(parts)
        return {name: python_values(rows[name]) for name in rows.column_names}

    def count_spills(self) -> int:
        """Spilled files have no names, but the server creates their folder if it is missing."""
        self.spills += (self.folder / "spills").exists()
        shutil.rmtree(self.folder / "spills", ignore_errors=True)
        return self.spills


class Servers:
    """Starts the server of a place for its first case, and again after a crash."""

    def __init__(self, binary: str) -> None:
        self.binary = str(pathlib.Path(binary).resolve())
        self.running: dict[str, Server] = {}

    def __getitem__(self, place: str) -> Server:
        if place not in self.running:
            self.running[place] = Server(self.binary, place)
        return self.running[place]

    def close(self) -> None:
        with contextlib.ExitStack() as stack:
            while self.running:
                stack.push(self.running.popitem()[1].processes)

    def prepare(self, case: Case) -> Program:
        """Writes the tables of a case."""
        server = self[case.place]
        program = Program(server, case.dataset)
        for operator in case.root.walk():
            if isinstance(operator, Table):
                program.table(operator)
        if server.is_optimized != case.is_optimized:
            server.spark.conf.set(OPTIMIZER, case.is_optimized)
            server.is_optimized = case.is_optimized
        return program

    def fault(self, case: Case, expected: Expected) -> Fault | None:
        program = self.prepare(case)
        try:
            found = expected.fault(program.rows(case))
        except (grpc.RpcError, PySparkException, TimeoutError) as error:
            found = error_fault(error)
        if found and found.kind in (TIMEOUT, CRASH):
            with contextlib.suppress(Exception):
                self.running.pop(case.place).processes.close()
        else:
            program.release(case)
        return found


class Description(Dialect):
    """The SQL of a case for a report, which also marks what is cached."""

    def __init__(self, dataset: Dataset) -> None:
        super().__init__(dataset.key.literal(KEY_RANK))

    def table(self, table: Table) -> str:
        return f"{table.store}{table.number}" + ("_stream" if table.is_stream else "")

    def cached(self, operator: Operator) -> str:
        return f"/* cached */ {operator.source(self)}"


def describe(case: Case) -> dict[str, Any]:
    dialect = Description(case.dataset)
    root = case.root
    return {
        "query": root.statement(dialect, TARGETS[root.format]) if isinstance(root, Write) else dialect.query(root),
        "form": "SQL" if case.is_sql else "DataFrame",
        "place": case.place,
        "tables": f"{case.dataset.size}, {case.dataset.key_type}",
        "optimized": case.is_optimized,
    }
