"""Runs files of the golden corpus (docs/development/golden.md) over Spark Connect.

It sends the requests itself: PySpark needs several for one query, and cannot convert all values of the corpus.
"""
import pathlib
import re
import uuid
from typing import NamedTuple

import grpc
import pyarrow as pa
from pyspark.sql.connect import proto
from pyspark.sql.connect.proto.base_pb2_grpc import SparkConnectServiceStub

CORPUS = pathlib.Path(__file__).parents[3] / "crates/spark/service/engine/testdata/golden"
TIMEOUT_SECONDS = 120
# Operators whose rows come in an order that depends on the number of cores.
UNORDERED = re.compile(r"\b(GROUP BY|DISTINCT|OVER|JOIN|LATERAL|UNION|INTERSECT|EXCEPT|MINUS|PIVOT|(DISTRIBUTE|CLUSTER|SORT) BY)\b"
                       r"|\(\s*SELECT\b|\bFROM [\w ]+,", re.IGNORECASE)


class Case(NamedTuple):
    query: str
    ansi: bool
    is_ordered: bool


def outer_order(statement):
    """The text after an ORDER BY outside all parentheses, if there is one."""
    ends = (found.end() for found in re.finditer(r"ORDER\s+BY", statement, re.IGNORECASE))
    return next((statement[end:] for end in ends if statement.count("(", 0, end) == statement.count(")", 0, end)), None)


def read(path):
    """Yields the directives that a session must apply, as text, and a Case for each mode of a query."""
    suffix = ""
    for line, answers in re.findall(r"^([^\t#\n].*)((?:\n\t.*)*)", path.read_bytes().decode(), re.MULTILINE):
        word, _, rest = line.partition(" ")
        if word == "%queries":
            suffix = None
        elif word == "%from":
            suffix = rest and f" FROM {rest}"
        elif word in ("%spark", "%set", "%sql", "%view"):
            yield line
        elif word != "%modes":
            query = line if suffix is None else f"SELECT {line}{suffix}"
            is_ordered = bool(outer_order(line) or not UNORDERED.search(line)) if suffix is None else " OVER " not in line.upper()
            modes = [mode for mode in ("legacy", "ansi") if not answers or re.search(f"\n\t({mode}|both)\t", answers)]
            yield from (Case(query, mode == "ansi", is_ordered) for mode in modes)


def value(scalar):
    """A comparable value. The last digits of a float depend on the order of additions."""
    if not scalar.is_valid:
        return None
    if isinstance(scalar, pa.StructScalar):
        return [value(scalar[index]) for index in range(scalar.type.num_fields)]
    if isinstance(scalar, pa.ListScalar):
        return [value(element) for element in scalar.values]
    if isinstance(scalar, pa.BinaryScalar):
        return scalar.as_buffer().to_pybytes()
    if pa.types.is_floating(scalar.type):
        return f"{scalar.as_py():.12g}"
    return scalar.value if pa.types.is_temporal(scalar.type) else scalar.as_py()


def cell(column, row):
    # pyarrow has no scalars of year-month intervals.
    return column.slice(row, 1).to_string(container_window=100) if "month_interval" in str(column.type) else value(column[row])


def relation(query):
    return proto.Relation(sql=proto.SQL(query=query))


class Session:
    def __init__(self, server):
        self.channel = grpc.insecure_channel(server.remote.removeprefix("sc://"),
                                             [("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0)])
        self.stub, self.settings = SparkConnectServiceStub(self.channel), {}
        self.caller = {"session_id": str(uuid.uuid4()), "user_context": {"user_id": "golden"}, "client_type": "spark/4.3.0"}
        self.set("spark.sql.session.timeZone", "UTC")

    def close(self):
        self.channel.close()

    def set(self, key, text):
        if self.settings.get(key) != text:
            self.stub.Config(proto.ConfigRequest(operation={"set": {"pairs": [{"key": key, "value": text}]}}, **self.caller), TIMEOUT_SECONDS)
            self.settings[key] = text

    def execute(self, **plan):
        return list(self.stub.ExecutePlan(proto.ExecutePlanRequest(plan=plan, **self.caller), TIMEOUT_SECONDS))

    def apply(self, directive):
        self.set("spark.sql.ansi.enabled", "false")
        word, rest = directive.split(" ", 1)
        if word == "%spark":
            self.caller["client_type"] = f"spark/{rest}.0"
        elif word == "%set":
            self.set(*rest.split("=", 1))
        elif word == "%sql":
            self.execute(command={"sql_command": {"sql": rest}})
        else:
            name, query = rest.split(" ", 1)
            self.execute(command={"create_dataframe_view": {"input": relation(query), "name": name, "replace": True}})

    def answer(self, case):
        """The columns and rows, and None; or the error's class and its message."""
        self.set("spark.sql.ansi.enabled", str(case.ansi).lower())
        try:
            responses = self.execute(root=relation(case.query))
        except grpc.RpcError as error:
            assert error.code() != grpc.StatusCode.UNAVAILABLE, f"{case}: {error.details()}"
            named = re.match(r"\[([\w.]+)\]", error.details())
            return named[1] if named else error.code().name, error.details()

        tables = [pa.ipc.open_stream(response.arrow_batch.data).read_all() for response in responses if response.HasField("arrow_batch")]
        rows = [repr([cell(column, row) for column in table.columns]) for table in tables for row in range(len(table))]
        columns = {", ".join(f"{field.name} {field.type} {field.nullable}" for field in table.schema) for table in tables}
        return (rows if case.is_ordered else sorted(rows), columns), None

    def explain(self, query):
        request = proto.AnalyzePlanRequest(explain={"plan": {"root": relation(query)}, "explain_mode": "EXPLAIN_MODE_SIMPLE"}, **self.caller)
        return self.stub.AnalyzePlan(request, TIMEOUT_SECONDS).explain.explain_string
