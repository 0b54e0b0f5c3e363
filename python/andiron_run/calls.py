"""The arguments that a local Spark takes, and that Spark Connect's client refuses or reads in another way."""
from __future__ import annotations

import contextlib
import importlib
import inspect
from collections.abc import Iterable
from functools import partial, reduce
from types import SimpleNamespace
from typing import Any, Callable

from pyspark.errors import PySparkAttributeError, PySparkTypeError
from pyspark.errors.exceptions.captured import AnalysisException
from pyspark.sql import functions, types
from pyspark.sql.connect import expressions, plan, proto
from pyspark.sql.connect import functions as connect_functions
from pyspark.sql.connect import types as connect_types
from pyspark.sql.connect.column import Column
from pyspark.sql.connect.conf import RuntimeConf
from pyspark.sql.connect.dataframe import DataFrame
from pyspark.sql.connect.group import GroupedData
from pyspark.sql.connect.readwriter import DataFrameReader, DataFrameWriter, DataFrameWriterV2
from pyspark.sql.connect.session import SparkSession
from pyspark.sql.connect.streaming.readwriter import DataStreamReader, DataStreamWriter
from pyspark.sql.connect.udtf import UserDefinedTableFunction
from pyspark.sql.utils import to_str

from andiron_run import analysis, launch
from andiron_run.errors import refused
from andiron_run.patching import IS_3, Method, around
from andiron_run.probes import caller, is_calling, is_discarding, module_of

# The names of functions that only `agg` of a dict knows.
AGGREGATES = {"average": "avg", "mean": "avg", "std": "stddev", "size": "count"}


def listed(items: Any) -> Any:
    """Py4J makes a list of any iterable."""
    return list(items) if isinstance(items, Iterable) and not isinstance(items, (str, Column)) else items


def quoted(name: str) -> str:
    return "`" + name.replace("`", "``") + "`"


def string_literal(text: str) -> str:
    return "'" + text.replace("\\", "\\\\").replace("'", "\\'") + "'"


def spread(original: Method, self: Any, *arguments: Any, **keywords: Any) -> Any:
    if arguments and isinstance(last := listed(arguments[-1]), list):
        arguments = (*arguments[:-1], *last)
    return original(self, *arguments, **keywords)


def drop_duplicates(original: Method, self: Any, subset: Any = None) -> Any:
    subset = listed(subset)
    # Without keys all rows are duplicates of the first.
    return self.limit(1) if subset == [] else original(self, subset)


def drop_nulls(original: Method, self: Any, how: str = "any", thresh: int | None = None, subset: Any = None) -> Any:
    if how not in (None, "any", "all"):
        raise ValueError(f"`how` must be 'any' or 'all', not {how!r}")
    if isinstance(subset, (list, tuple)) and not subset:
        needed = int(how != "any") if thresh is None else thresh
        return self.where(functions.lit(needed <= 0))
    return original(self, how, thresh, subset)


def with_columns(original: Method, self: Any, colsMap: Any) -> Any:
    if not isinstance(colsMap, dict):
        return original(self, colsMap)
    return original(self, {name: as_column(value) for name, value in colsMap.items()}) if colsMap else self.select("*")


def check_column(value: Any) -> None:
    if not isinstance(value, (str, Column)):
        raise PySparkTypeError(f"[NOT_COLUMN_OR_STR] Argument `col` should be a Column or str, got {type(value).__name__}.")


def as_column(value: Any) -> Any:
    check_column(value)
    return functions.col(value) if isinstance(value, str) else value


def where(original: Method, self: Any, condition: Any) -> Any:
    # `DataFrame.where` checks the type, and then calls `filter`.
    return original(self, condition) if isinstance(condition, (str, Column)) else self.where(condition)


def is_probe() -> bool:
    """Whether the program only tests for a column: by `hasattr`, or by a statement such as `df[name]` in a `try`.

    If a DataFrame is not analyzed, only then is it worth a request to find out whether it has the column.
    """
    frame = caller()
    return is_calling(frame) or is_discarding(frame)


def get_item(original: Method, self: Any, item: Any) -> Any:
    if isinstance(item, int):
        return original(self, quoted(self.columns[item]))
    column = original(self, item)
    if not isinstance(item, str) or item == "*":
        return column
    names = analysis.column_names(self)
    # A name may also be a field, or have a qualifier or another case.
    if is_probe() if names is None else names.count(item) != 1:
        _ = self.select(column).schema
    return column


def get_attribute(original: Method, self: Any, name: str) -> Any:
    column = original(self, name)
    is_checked = isinstance(column, Column) and (analysis.column_names(self) is not None or is_probe())
    if is_checked and name not in self.columns:
        raise PySparkAttributeError(errorClass="ATTRIBUTE_NOT_SUPPORTED", messageParameters={"attr_name": name})
    return column


def get_field(original: Method, self: Any, item: str) -> Any:
    if item == "_jc":
        raise PySparkAttributeError(str(refused("Column._jc", "use the methods of the Column, or str(column) for its text")))
    return original(self, item)


def aggregate(original: Method, self: Any, *exprs: Any) -> Any:
    if len(exprs) != 1 or not isinstance(exprs[0], dict):
        return original(self, *exprs)
    if not exprs[0]:
        return without_aggregates(self) if isinstance(self, GroupedData) else self.groupBy().agg({})
    names = in_scala_order(exprs[0])
    frame = self._df if isinstance(self, GroupedData) else self
    called = {name: AGGREGATES.get(exprs[0][name].lower(), exprs[0][name]) for name in names}
    return original(self, *(Column(expressions.UnresolvedFunction(function, [operand(frame, name)._expr])) for name, function in called.items()))


def operand(frame: Any, name: str) -> Any:
    """The column of an aggregate by name. A field of its DataFrame has an alias, which the result's name shows: `sum(s.id AS id)`."""
    return frame[name] if "." in name and not name.endswith("*") else functions.col(name)


def in_scala_order(entries: dict[str, str]) -> list[str]:
    """The keys of a dict. Py4J makes a HashMap of it, whose order Scala keeps for up to four entries."""
    return sorted(entries, key=java_bucket) if len(entries) <= 4 else list(entries)


def java_bucket(key: str) -> int:
    code = reduce(lambda code, unit: (31 * code + unit) % 2**32, memoryview(key.encode("utf-16")[2:]).cast("H"), 0)
    return (code ^ code >> 16) % 16


def without_aggregates(grouped: Any) -> Any:
    return grouped.agg(functions.count("*").alias("\0")).drop("\0")


def aggregate_numbers(self: Any, function: str, cols: list[str]) -> Any:
    """`sum` and the like of the columns and fields that the names resolve to, or of all numeric columns."""
    names = cols or [quoted(field.name) for field in self._df.schema if isinstance(field.dataType, types.NumericType)]
    for name, field in zip(cols, self._df.select(*cols).schema if cols else []):
        if not isinstance(field.dataType, types.NumericType):
            raise NotNumeric(f'"{name}" is not a numeric column. Aggregation function can only be applied on a numeric column.')
    operands = [operand(self._df, name) for name in names]
    return self.agg(*map(getattr(functions, function), operands)) if names else without_aggregates(self)


class NotNumeric(AnalysisException, PySparkTypeError):
    """A local Spark raises the first, Spark Connect's client the second."""


def pivot(original: Method, self: Any, pivot_col: str, values: Any = None) -> Any:
    if not isinstance(values := listed(values), list):
        return original(self, pivot_col, values)
    # The client sends any literal, but its method accepts only some. Some releases keep them as columns.
    grouped = original(self, pivot_col, [0])
    grouped._pivot_values = [*map(functions.lit, values)] if isinstance(grouped._pivot_values[0], Column) else values
    if not values:
        # In the protocol no values stand for all values.
        grouped.agg = lambda *_: without_aggregates(self)
    return grouped


def join(original: Method, self: Any, other: Any, on: Any = None, how: str | None = None) -> Any:
    if isinstance(on, list) and not on:
        # The client would join each row with each other one.
        raise IndexError("list index out of range: the list of a join's columns is empty; use crossJoin for all pairs of rows")
    return original(self, other, on, how)


def function_options(original: Method, options: Any) -> Any:
    """The client would send None as the text `None`."""
    return original({key: value for key, value in options.items() if value is not None})


def remove_option(options: Any, key: str) -> None:
    """The last of several spellings counts, and the protocol does not keep their order."""
    for name in [name for name in options if name.lower() == key.lower()]:
        del options[name]


def option(options: Callable[[Any], Any], original: Method, self: Any, key: str, value: Any) -> Any:
    remove_option(options(self), key)
    return self if value is None else original(self, key, to_str(value))


def write_option(original: Method, self: Any, key: str, value: Any) -> Any:
    if value is not None:
        remove_option(self._write.options, key)
    return original(self, key, value)


def mode(original: Method, self: Any, saveMode: Any) -> Any:
    return original(self, "error" if str(saveMode).lower() in ("errorifexists", "default") else saveMode)


def save(original: Method, self: Any, *arguments: Any, **keywords: Any) -> Any:
    # A writer that has written a table would write that again.
    self._write.table_name = None
    return original(self, *arguments, **keywords)


def start(original: Method, self: Any, *arguments: Any, **keywords: Any) -> Any:
    # Without a path, a writer would take the target of its last query.
    self._write_proto.ClearField("sink_destination")
    return original(self, *arguments, **keywords)


def call_table_function(original: Method, self: Any, *arguments: Any, **keywords: Any) -> Any:
    text = getattr(self.returnType, "data_type_string", None)
    kind = types._parse_datatype_string(text) if text else self.returnType
    if kind is not None and not isinstance(kind, types.StructType):
        raise PySparkTypeError(None, "UDTF_RETURN_TYPE_MISMATCH", {"name": self._name, "return_type": str(kind)})
    return original(self, *arguments, **keywords)


def sql_text(original: Method, self: Any, value: Any, field_name: str) -> Any:
    """A keyword argument of `spark.sql` in the query."""
    if isinstance(value, str):
        return string_literal(value)
    if not isinstance(value, Column):
        return original(self, value, field_name)
    if not isinstance(value._expr, expressions.ColumnReference):
        raise ValueError(f"`{field_name}` must be a column by its name, such as df.a or col('a'), not {value}")
    name = value._expr._unparsed_identifier
    return name if "`" in name else ".".join(map(quoted, name.split(".")))


def with_variables(text: str) -> str:
    expanded = launch.expanded(text)
    return text if expanded == text or SparkSession.active().conf.get("spark.sql.variable.substitute").lower() == "false" else expanded


def set_setting(original: Method, self: Any, key: str, value: Any) -> None:
    # Spark expands the values of the settings that it knows.
    original(self, key, launch.expanded(value) if str(key).startswith("spark.sql.") else value)


def to_table(original: Method, self: Any, *arguments: Any, path: str | None = None, **keywords: Any) -> Any:
    return original(self if path is None else self.option("path", path), *arguments, **keywords)


def text(original: Method, self: Any) -> str:
    # The pandas API compares columns by the client's text, which costs no request.
    if module_of(caller()).startswith("pyspark.pandas"):
        return original(self)
    from andiron_run import column_text

    return f"Column<'{(column_text.text_of_3 if IS_3 else column_text.text_of_4)(self._expr)}'>"


def allow_deep_messages() -> None:
    """Protobuf copies an expression by parsing it, and by default only to the depth of a sum of 50 columns."""
    with contextlib.suppress(ImportError):
        importlib.import_module("google._upb._message").SetAllowOversizeProtos(True)


def type_message(original: Method, kind: Any) -> Any:
    """The clients of 3.5 and 4.0 do not send CHAR and VARCHAR."""
    field = {types.CharType: "char", types.VarcharType: "var_char"}.get(type(kind))
    return proto.DataType(**{field: {"length": kind.length}}) if field and not getattr(kind, "collation", None) else original(kind)


def adapt() -> None:
    for module in connect_types, expressions, plan:
        around(module, "pyspark_types_to_proto_types")(type_message)
    allow_deep_messages()
    around(DataFrame, "rollup cube summary repartition repartitionByRange")(spread)
    around(DataFrame, "dropDuplicates drop_duplicates")(drop_duplicates)
    around(DataFrame, "dropDuplicatesWithinWatermark")(lambda original, self, subset=None: original(self, listed(subset)))
    around(DataFrame, "dropna")(drop_nulls)
    around(DataFrame, "withColumns")(with_columns)
    around(DataFrame, "filter")(where)
    around(DataFrame, "join")(join)
    around(connect_functions if IS_3 else connect_functions.builtin, "_options_to_col")(function_options)
    around(DataFrame, "__getitem__")(get_item)
    around(DataFrame, "agg")(aggregate)
    around(GroupedData, "agg")(aggregate)
    around(GroupedData, "pivot")(pivot)
    around(UserDefinedTableFunction, "__call__")(call_table_function)
    GroupedData._numeric_agg = aggregate_numbers
    for reader in (DataFrameReader, DataStreamReader):
        around(reader, "option")(partial(option, lambda self: self._options))
    around(DataFrameReader, "text")(lambda original, self, paths, *others, **options: original(self, listed(paths), *others, **options))
    for writer in (DataFrameWriter, DataFrameWriterV2):
        around(writer, "option")(write_option)
        # The reader's method calls `option` for each.
        writer.options = DataFrameReader.options
    around(DataFrameWriter, "mode")(mode)
    around(DataFrameWriter, "save")(save)
    around(DataStreamWriter, "start")(start)
    around(DataStreamWriter, "toTable")(to_table)
    around(RuntimeConf, "set")(set_setting)
    around(plan.SQL, "__init__")(lambda original, self, query, *others, **keywords: original(self, with_variables(query), *others, **keywords))
    around(expressions.SQLExpression, "__init__")(lambda original, self, expr: original(self, with_variables(expr)))
    for writer in (DataFrameWriter, DataStreamWriter):
        around(writer, "partitionBy" if IS_3 else "partitionBy clusterBy")(spread)
    around(DataStreamWriter, "option")(partial(option, lambda self: self._write_proto.options))
    if not IS_3:
        from pyspark.sql.connect.sql_formatter import SQLStringFormatter

        # The client would repeat its first answer.
        DataFrame.isEmpty, DataFrame.inputFiles = inspect.unwrap(DataFrame.isEmpty), inspect.unwrap(DataFrame.inputFiles)
        around(SQLStringFormatter, "_convert_value")(sql_text)
        around(DataFrame, "__getattr__")(get_attribute)
        around(DataFrame, "groupingSets")(lambda original, self, groupingSets, *cols: spread(partial(original, self), groupingSets, *cols))

    around(Column, "__getattr__")(get_field)
    around(Column, "__repr__")(text)
    # `1 + a` has the name `(a + 1)`.
    Column.__radd__, Column.__rmul__ = Column.__add__, Column.__mul__
    # The module's only warning, of a window without partitions, is a line in the log of a local Spark.
    expressions.warnings = SimpleNamespace(warn=lambda *_: None)
