"""Runs the functions of `udf`, `pandas_udf` and `udtf` for Andiron, in the user's own Python.

The server starts it with `python -c` and communicates over its standard input and output. A request is a line of JSON,
followed by the pickled function if it is new, and by Arrow streams of the arguments and of the result type. A response
is a status, a length, and either an Arrow stream or a traceback. The functions' own output goes to standard error.
"""

from __future__ import annotations

import datetime
import decimal
import importlib
import inspect
import io
import json
import os
import struct
import sys
import traceback
from collections.abc import Iterator, Sequence
from typing import Any, BinaryIO, Callable, Optional

Convert = Optional[Callable[[Any], Any]]

BATCHED, ARROW_BATCHED = 100, 101
PANDAS, PANDAS_ITER, ARROW, ARROW_ITER = 200, 204, 250, 251
TABLE, ARROW_TABLE, ARROW_UDTF = 300, 301, 302

try:
    import pyarrow as pa
    import pyspark
    from pyspark.sql import types as spark
except ImportError:
    sys.exit(traceback.format_exc())

#: Since 4.1, Spark passes binary values as `bytes`.
BYTES: Callable[[bytes], Any] = bytes if tuple(int(n) for n in pyspark.__version__.split(".")[:2]) >= (4, 1) else bytearray


def parse_zone(name: str) -> datetime.tzinfo:
    """Parses the session time zone."""
    import zoneinfo

    try:
        return zoneinfo.ZoneInfo(name)
    except (zoneinfo.ZoneInfoNotFoundError, ValueError):
        sign = -1 if "-" in name else 1
        hours, _, minutes = name.replace("GMT", "").replace("UTC", "").strip("+-Z ").partition(":")
        return datetime.timezone(sign * datetime.timedelta(hours=int(hours or 0), minutes=int(minutes or 0)))


def each(convert: Convert) -> Convert:
    """Applies a conversion to every element of a list."""
    return None if convert is None else lambda values: None if values is None else [convert(value) for value in values]


def reader(of: pa.DataType) -> Convert:
    """Returns the conversion from Arrow's Python values to those that Spark passes to functions, if one is needed."""
    if pa.types.is_timestamp(of) and of.tz is not None:
        # The value is already in the session time zone.
        return lambda value: None if value is None else value.replace(tzinfo=None)
    if pa.types.is_binary(of):
        return None if BYTES is bytes else lambda value: None if value is None else BYTES(value)
    if pa.types.is_list(of):
        return each(reader(of.value_type))
    if pa.types.is_map(of):
        key, item = reader(of.key_type) or (lambda v: v), reader(of.item_type) or (lambda v: v)
        return lambda pairs: None if pairs is None else {key(k): item(v) for k, v in pairs}
    if pa.types.is_struct(of):
        names = [of.field(i).name for i in range(of.num_fields)]
        fields = [reader(of.field(i).type) or (lambda v: v) for i in range(of.num_fields)]
        row = spark.Row(*names)
        return lambda value: None if value is None else row(*(convert(value[name]) for convert, name in zip(fields, names)))
    return None


def to_text(value: Any) -> str:
    """Formats a value as Java does."""
    if isinstance(value, bool):
        return "true" if value else "false"
    return value if isinstance(value, str) else str(value)


def integer_writer(low: int, high: int) -> Callable[[Any], Any]:
    """Returns a conversion that wraps integers into a range. As in Spark, other values become null."""
    width = high - low + 1
    return lambda value: (value - low) % width + low if isinstance(value, int) and not isinstance(value, bool) else None


def decimal_writer(precision: int, scale: int) -> Callable[[Any], Any]:
    """Returns a conversion to a decimal type. Values that do not fit become null."""
    unit = decimal.Decimal(1).scaleb(-scale)
    context = decimal.Context(prec=76, rounding=decimal.ROUND_HALF_UP)

    def convert(value: Any) -> Any:
        if not isinstance(value, decimal.Decimal) or not value.is_finite():
            return None
        fitted = value.quantize(unit, context=context)
        return fitted if len(fitted.as_tuple().digits) <= precision else None

    return convert


def struct_writer(of: pa.DataType, zone: datetime.tzinfo, is_strict: bool) -> Callable[[Any], Any]:
    """Returns a conversion from rows, tuples, dictionaries and objects to a struct."""
    names = [of.field(i).name for i in range(of.num_fields)]
    fields = [writer(of.field(i).type, zone, is_strict) for i in range(of.num_fields)]

    def convert(value: Any) -> Any:
        if isinstance(value, dict):
            values: Sequence[Any] = [value.get(name) for name in names]
        elif isinstance(value, (tuple, list)):
            by_name = getattr(value, "__from_dict__", False)
            values = [value[name] for name in names] if by_name else value
            if len(values) != len(names):
                raise ValueError(f"the function returned {len(values)} fields where its type has {len(names)}")
        elif hasattr(value, "__dict__"):
            values = [value.__dict__.get(name) for name in names]
        else:
            return None
        return {name: convert(v) for name, convert, v in zip(names, fields, values)}

    return convert


def writer(of: pa.DataType, zone: datetime.tzinfo, is_strict: bool) -> Callable[[Any], Any]:
    """Returns the conversion from a function's results to values that Arrow accepts for a type.

    Where Spark pickles results (`is_strict`), a value of another type becomes null. Where it uses Arrow, numbers are
    converted.
    """
    convert = plain_writer(of, zone, is_strict)
    return lambda value: None if value is None else convert(value)


def plain_writer(of: pa.DataType, zone: datetime.tzinfo, is_strict: bool) -> Callable[[Any], Any]:
    """`writer` for non-null values."""
    if pa.types.is_string(of):
        return to_text
    if pa.types.is_integer(of) and is_strict:
        return integer_writer(-(2 ** (of.bit_width - 1)), 2 ** (of.bit_width - 1) - 1)
    if pa.types.is_floating(of) and is_strict:
        return lambda value: value if isinstance(value, float) else None
    if pa.types.is_boolean(of) and is_strict:
        return lambda value: value if isinstance(value, bool) else None
    if pa.types.is_decimal(of):
        return decimal_writer(of.precision, of.scale)
    if pa.types.is_binary(of):
        return lambda value: bytes(value) if isinstance(value, (bytes, bytearray, memoryview)) else to_text(value).encode()
    if pa.types.is_timestamp(of) and of.tz is not None:
        return lambda value: value if value.tzinfo else value.replace(tzinfo=zone)
    if pa.types.is_timestamp(of):
        return lambda value: value.replace(tzinfo=None)
    if pa.types.is_list(of):
        element = writer(of.value_type, zone, is_strict)
        return lambda values: [element(value) for value in values]
    if pa.types.is_map(of):
        key, item = writer(of.key_type, zone, is_strict), writer(of.item_type, zone, is_strict)
        return lambda values: [(key(k), item(v)) for k, v in values.items()]
    if pa.types.is_struct(of):
        return struct_writer(of, zone, is_strict)
    return lambda value: value


def with_names(function: Callable[..., Any], names: list[str | None]) -> Callable[..., Any]:
    """Wraps a function so that its trailing positional arguments are passed as keywords."""
    keys = [name for name in names if name is not None]
    if not keys:
        return function
    return lambda *row: function(*row[: -len(keys)], **dict(zip(keys, row[-len(keys) :])))


def rows(function: Callable[..., Any], names: list[str | None], columns: list[pa.Array], count: int) -> Iterator[Any]:
    """Calls the function for each row."""
    converted = []
    for column in columns:
        values, convert = column.to_pylist(), reader(column.type)
        converted.append(values if convert is None else [convert(value) for value in values])
    if not converted:
        return (function() for _ in range(count))
    return map(with_names(function, names), *converted)


def analyze(handler: Any, names: list[str | None], columns: list[pa.Array]) -> Any:
    """The result of a table function's `analyze`. The last column flags the constant arguments."""
    from pyspark.sql.pandas.types import from_arrow_type

    describe = importlib.import_module("pyspark.sql.udtf").AnalyzeArgument
    values = next(rows(lambda *row: row, [], [column[:1] for column in columns], 1))
    arguments = [
        describe(from_arrow_type(column.type, True), value if flag == "1" else None, False, flag == "1")
        for column, value, flag in zip(columns, values, values[-1])
    ]
    return with_names(handler.analyze, names)(*arguments)


def call_table_function(handler: Any, kind: int, names: list[str | None], columns: list[pa.Array]) -> list[list[Any]]:
    """The rows that a table function yields for each input row. Those of `terminate` are added to the last."""

    def listed(results: Any) -> list[Any]:
        if kind == ARROW_UDTF:
            return [row for batch in results or () for row in batch.to_pylist()]
        found: list[Any] = [{} if row is None else row for row in results or ()]
        if not all(isinstance(row, (tuple, list, dict)) or hasattr(row, "__dict__") for row in found):
            raise TypeError("[UDTF_INVALID_OUTPUT_ROW_TYPE] Each row of a table function must be a tuple, list or dict.")
        return found

    arguments, count = columns[:-1], len(columns[-1])
    if not count:
        return []

    takes_analysis = hasattr(handler, "analyze") and inspect.signature(handler).parameters
    instance = handler(analyze(handler, names, columns)) if takes_analysis else handler()
    try:
        if kind == ARROW_UDTF:
            evaluate = with_names(instance.eval, names)
            results = [listed(evaluate(*(column.slice(at, 1) for column in arguments))) for at in range(count)]
        else:
            results = [listed(result) for result in rows(instance.eval, names, arguments, count)]
        if hasattr(instance, "terminate"):
            results[-1] += listed(instance.terminate())
        return results
    finally:
        if hasattr(instance, "cleanup"):
            instance.cleanup()


def to_pandas(column: pa.Array) -> Any:
    """Converts a column to the argument of a `pandas_udf`: a Series, or a DataFrame for structs."""
    import pandas

    if pa.types.is_struct(column.type):
        names = [column.type.field(i).name for i in range(column.type.num_fields)]
        fields = [to_pandas(field) for field in column.flatten()]
        return pandas.concat(fields, axis=1, keys=names) if fields else pandas.DataFrame(index=range(len(column)))
    options: dict[str, Any] = {"date_as_object": True}
    if int(pa.__version__.split(".")[0]) >= 13:
        options.update(coerce_temporal_nanoseconds=True, maps_as_pydicts="strict")
    series = column.to_pandas(**options)
    if pa.types.is_timestamp(column.type) and column.type.tz is not None:
        series = series.dt.tz_localize(None)
    return series


def from_pandas(result: Any, of: pa.DataType, zone: datetime.tzinfo) -> pa.Array:
    """Converts the result of a `pandas_udf` to a column."""
    import pandas

    if pa.types.is_struct(of):
        if not isinstance(result, pandas.DataFrame):
            raise TypeError(f"Return type of the user-defined function should be pandas.DataFrame, but is {type(result)}")
        fields = [of.field(i) for i in range(of.num_fields)]
        by_name = all(isinstance(name, str) for name in result.columns)
        series = [result[field.name] if by_name else result.iloc[:, i] for i, field in enumerate(fields)]
        columns = [from_pandas(one, field.type, zone) for one, field in zip(series, fields)]
        return pa.StructArray.from_arrays(columns, fields=fields)

    if isinstance(result, pandas.DataFrame) or not hasattr(result, "__len__"):
        raise TypeError(f"Return type of the user-defined function should be pandas.Series, but is {type(result)}")
    series = result if isinstance(result, pandas.Series) else pandas.Series(result)
    if pa.types.is_timestamp(of) and of.tz is not None:
        series = pandas.to_datetime(series)
        if series.dt.tz is None:
            series = series.dt.tz_localize(zone, ambiguous=False, nonexistent="shift_forward")

    if pa.types.is_nested(of) or pa.types.is_decimal(of):
        convert = writer(of, zone, False)
        missing = [value is None or (pandas.api.types.is_scalar(value) and pandas.isna(value)) for value in series]
        return pa.array([None if is_null else convert(value) for value, is_null in zip(series, missing)], type=of)
    return pa.Array.from_pandas(series, type=of, safe=True)


def call_vectorized(function: Callable[..., Any], kind: int, columns: list[pa.Array], of: pa.DataType, zone: datetime.tzinfo) -> pa.Array:
    """Calls a vectorized function."""
    args = [to_pandas(column) for column in columns] if kind in (PANDAS, PANDAS_ITER) else columns
    if kind in (PANDAS_ITER, ARROW_ITER):
        results = list(function(iter([args[0] if len(args) == 1 else tuple(args)])))
        if len(results) != 1:
            raise ValueError(f"the function took one batch and yielded {len(results)}")
        result = results[0]
    else:
        result = function(*args)
    if kind in (PANDAS, PANDAS_ITER):
        return from_pandas(result, of, zone)
    result = result.combine_chunks() if isinstance(result, pa.ChunkedArray) else result
    return result if result.type == of else result.cast(of)


def session_files(folder: str | None) -> list[str]:
    """Returns the import paths of the session's files, and points `SparkFiles` to the other files."""
    if folder is None:
        return []
    try:
        from pyspark import SparkFiles
    except ImportError:
        pass
    else:
        SparkFiles._root_directory = os.path.join(folder, "files")
        SparkFiles._is_running_on_worker = True
    modules = os.path.join(folder, "pyfiles")
    names = sorted(os.listdir(modules)) if os.path.isdir(modules) else []
    return [modules, *(os.path.join(modules, name) for name in names if name.endswith((".zip", ".egg")))]


class Worker:
    """Serves requests one at a time."""

    def __init__(self, requests: BinaryIO, responses: BinaryIO) -> None:
        self.requests, self.responses = requests, responses
        self.functions: dict[str, Callable[..., Any]] = {}

    def take(self, count: int) -> bytes:
        """Reads `count` bytes of a request, or exits at the end of the input."""
        taken = self.requests.read(count)
        if len(taken) < count:
            sys.exit(0)
        return taken

    def function(self, request: dict[str, Any], command: bytes) -> Callable[..., Any]:
        """Returns a request's function, unpickling and caching it if it is new."""
        key = request["key"]
        if command:
            own = ".".join(map(str, sys.version_info[:2]))
            wanted = request["python"]
            if wanted and wanted != own:
                raise RuntimeError(
                    f"[PYTHON_VERSION_MISMATCH] Python in worker has different version: {own} than that in driver: {wanted}, "
                    "PySpark cannot run with different minor versions. Set PYSPARK_PYTHON for the server to the client's Python."
                )

            from pyspark.serializers import CloudPickleSerializer

            for folder in [*request["includes"], *session_files(request["files"])]:
                if folder not in sys.path:
                    sys.path.insert(1, folder)
            if request["forget"]:
                self.functions.clear()
            loaded = CloudPickleSerializer().loads(command)
            self.functions[key] = loaded if request["kind"] >= TABLE else loaded[0]
        return self.functions[key]

    def run(self, request: dict[str, Any], command: bytes, arguments: bytes, result: bytes) -> bytes:
        """Evaluates a request and returns the result column as an Arrow stream."""
        function = self.function(request, command)
        of = pa.ipc.open_stream(result).schema.field(0).type
        batches = pa.ipc.open_stream(arguments).read_all().combine_chunks()
        columns = [column.combine_chunks() if isinstance(column, pa.ChunkedArray) else column for column in batches.columns]
        columns = [column.chunk(0) if isinstance(column, pa.ChunkedArray) else column for column in columns]
        kind, count, zone = request["kind"], request["rows"], parse_zone(request["zone"])

        if kind >= TABLE and pa.types.is_string(of):
            column = pa.array([analyze(function, request["names"], columns).schema.json()])
        elif kind >= TABLE:
            convert = writer(of, zone, kind == TABLE)
            column = pa.array([convert(table) for table in call_table_function(function, kind, request["names"], columns)], type=of)
        elif kind in (BATCHED, ARROW_BATCHED):
            convert = writer(of, zone, kind == BATCHED)
            values = [convert(value) for value in rows(function, request["names"], columns, count)]
            try:
                column = pa.array(values, type=of)
            except (pa.ArrowInvalid, pa.ArrowTypeError):
                if kind == BATCHED or pa.types.is_nested(of):
                    raise
                column = pa.array(values).cast(of)
        else:
            column = call_vectorized(with_names(function, request["names"]), kind, columns, of, zone)
        if len(column) != count:
            raise ValueError(f"Result vector from the function was not the required length: expected {count}, got {len(column)}")

        out = io.BytesIO()
        batch = pa.RecordBatch.from_arrays([column], schema=pa.schema([pa.field("result", of, nullable=True)]))
        with pa.ipc.new_stream(out, batch.schema) as stream:
            stream.write_batch(batch)
        return out.getvalue()

    def respond(self, status: int, content: bytes) -> None:
        self.responses.write(struct.pack("!iQ", status, len(content)))
        self.responses.write(content)
        self.responses.flush()

    def serve(self) -> None:
        """Serves requests until the end of the input."""
        while line := self.requests.readline():
            request = json.loads(line)
            command, arguments, result = (self.take(length) for length in request["lengths"])
            try:
                content = self.run(request, command, arguments, result)
            except Exception:
                self.respond(-2, traceback.format_exc().encode())
            else:
                self.respond(0, content)


def main() -> None:
    """Reserves the standard output for responses, so that the output of functions cannot corrupt them."""
    responses = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)
    sys.stdout = sys.stderr
    requests = os.fdopen(os.dup(0), "rb")
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    Worker(requests, responses).serve()


if __name__ == "__main__":
    main()
