"""`createDataFrame` as in classic PySpark. What that refuses is left to Spark Connect's client, unless that would change a value."""
from __future__ import annotations

import itertools
import warnings
from collections.abc import Iterable
from typing import Any, Callable

import numpy
import pandas
import pyarrow as pa
from pyspark.errors import PySparkValueError
from pyspark.sql import functions as F
from pyspark.sql import types as T
from pyspark.sql.connect.dataframe import DataFrame
from pyspark.sql.pandas.types import _check_series_convert_timestamps_internal

from andiron_run import columnar
from andiron_run.patching import IS_3
from andiron_run.rdd import RDD, collect_as_yielded
from andiron_run.values import Converted

# The settings behind the parameters of PySpark's inference, with the value that turns each on.
INFERENCE = {
    "infer_dict_as_struct": ("spark.sql.pyspark.inferNestedDictAsStruct.enabled", "true"),
    "infer_array_from_first_element": ("spark.sql.pyspark.legacy.inferArrayTypeFromFirstElement.enabled", "true"),
    "prefer_timestamp_ntz": ("spark.sql.timestampType", "timestamp_ntz"),
    **({} if IS_3 else {"infer_map_from_first_pair": ("spark.sql.pyspark.legacy.inferMapTypeFromFirstPair.enabled", "true")}),
}
# By the kind of a NumPy dtype: the type that is inferred, and the types that take its values without a change of class.
NUMPY_KINDS: dict[str, tuple[Any, Any]] = {
    "b": (T.BooleanType, T.BooleanType), "i": (T.LongType, T.IntegralType), "f": (T.DoubleType, (T.FloatType, T.DoubleType)),
    "m": (T.DayTimeIntervalType, T.DayTimeIntervalType), "M": (T.TimestampType, (T.TimestampType, T.TimestampNTZType)),
}
# The schema of an RDD is taken from its first row; so many rows are searched for the types of its nulls.
RDD_ROWS_MAX = 100


def table_of(columns: list[pa.Array], count: int) -> pa.Table:
    if not columns:
        return pa.Table.from_batches([pa.RecordBatch.from_struct_array(pa.array([{}] * count, pa.struct([])))])
    return pa.Table.from_arrays(columns, [str(index) for index in range(len(columns))])


def inference_options(session: Any) -> dict[str, bool]:
    values = session.client.get_configs(*(key for key, _ in INFERENCE.values()))
    return {name: value.lower() == on for (name, (_, on)), value in zip(INFERENCE.items(), values)}


def infer(rows: Iterable[Any], names: list[str] | None, options: dict[str, bool], stops_early: bool = False) -> Any:
    """The merged schema of all rows, or of as many as determine each type."""
    struct = None
    for row in rows:
        own = T._infer_schema(row, names, **options)
        struct = own if struct is None else T._merge_type(struct, own)
        if stops_early and not T._has_nulltype(struct):
            break
    if struct is None or T._has_nulltype(struct):
        raise PySparkValueError(None, "CANNOT_INFER_EMPTY_SCHEMA" if struct is None else "CANNOT_DETERMINE_TYPE", {})
    return struct


def as_struct(schema: Any) -> Any:
    return schema if isinstance(schema, T.StructType) else T.StructType().add("value", schema)


def of_rows(rows: list[Any], schema: Any, verifies: bool) -> list[pa.Array]:
    if not isinstance(schema, T.StructType):
        return [columnar.to_arrow(rows, schema, True, "field value", verifies)]
    if not columnar.is_plain(rows, schema, False):
        # Without `verifySchema`, only the number of fields matters.
        shape = schema if verifies else T.StructType([T.StructField(name, T.StringType()) for name in schema.names])
        verify = T._make_type_verifier(shape, nullable=False)
        for row in rows:
            verify(row)

    rows = [columnar.fields_of(row, schema) for row in rows]
    return [columnar.to_arrow([row[index] for row in rows], field.dataType, field.nullable, f"field {field.name}", verifies)
            for index, field in enumerate(schema.fields)]


def rows_are_kept(rows: list[Any], schema: Any) -> bool:
    are_values = bool(rows) and not isinstance(rows[0], (tuple, list, dict)) and not hasattr(rows[0], "__dict__")
    return columnar.is_kept([(row,) for row in rows] if are_values else rows, as_struct(schema), True)


def in_process_zone(times: pandas.Series) -> pandas.Series:
    """Converts local times to UTC. The system is asked once for each quarter of an hour."""
    codes, quarters = pandas.factorize(times.dt.floor("15min"))
    shifts = [T.TimestampType().toInternal(time) - T.TimestampNTZType().toInternal(time) for time in quarters.to_pydatetime()]
    return times + numpy.array([*shifts, 0], "timedelta64[us]")[codes]


def values_of(series: pandas.Series) -> list[Any]:
    values = numpy.asarray(series)
    return (values.astype(f"{values.dtype.kind}8[us]") if values.dtype.kind in "mM" else values).tolist()


def field_of(series: pandas.Series, name: str, options: dict[str, bool]) -> Any:
    kind = series.dtype.kind if series.dtype.kind == "M" else numpy.asarray(series).dtype.kind
    if kind == "M" and options["prefer_timestamp_ntz"] and series.dt.tz is None:
        return T.StructField(name, T.TimestampNTZType())
    if kind in NUMPY_KINDS:
        return T.StructField(name, NUMPY_KINDS[kind][0]())
    values = values_of(series)
    by_class = dict(zip(map(type, values), values))
    is_flat = all(isinstance(T._type_mappings.get(each, object)(), (T.NullType, T.AtomicType)) for each in by_class)
    [field] = infer(zip(by_class.values() if is_flat and not options["prefer_timestamp_ntz"] else values), [name], options)
    if field.dataType == T.StructType():
        raise TypeError(f"classic PySpark would lose the values of the column {name}")
    return field


def of_series(series: pandas.Series, field: Any, zone: str | None, verifies: bool) -> pa.Array:
    """Converts a column of pandas as classic PySpark does without Arrow: NaN is a number. `zone` None is that of the process."""
    kind = field.dataType
    if series.dtype.kind == "M" and isinstance(kind, T.TimestampType):
        is_local = zone is None and series.dt.tz is None
        series = in_process_zone(series) if is_local else _check_series_convert_timestamps_internal(series, zone).dt.tz_localize(None)

    values = numpy.asarray(series)
    if isinstance(kind, NUMPY_KINDS.get(values.dtype.kind, (None, ()))[1]):
        column = pa.array(values)
        bounds = [int(values.min()), int(values.max())] if values.dtype.kind == "i" else []
        if columnar.is_plain([*bounds, None] if column.null_count else bounds, kind, field.nullable):
            return column.cast(columnar.arrow_type(kind), safe=False)
    return columnar.to_arrow(values_of(series), kind, field.nullable, f"field {field.name}", verifies)


def of_pandas(session: Any, frame: pandas.DataFrame, schema: Any, verifies: bool) -> tuple[list[pa.Array], Any]:
    columns = [series for _, series in frame.items()]
    if isinstance(schema, T.DataType):
        if len(as_struct(schema)) != len(columns) or not isinstance(schema, T.StructType):
            return of_rows(list(zip(*map(values_of, columns))), schema, verifies), schema
        [zone] = session.client.get_configs("spark.sql.session.timeZone")
    else:
        names = list(map(str, frame.columns)) if schema is None else [*schema, *(f"_{n + 1}" for n in range(len(schema), len(columns)))]
        options, zone, verifies = inference_options(session), None, False
        schema = T.StructType([field_of(columns[index], name, options) for index, name in enumerate(names)])
    return [of_series(series, field, zone, verifies) for series, field in zip(columns, schema.fields)], schema


def series_are_kept(frame: pandas.DataFrame, schema: Any) -> bool:
    """With Arrow, NaN stands for null."""
    return all((field.nullable or not series.hasnans) and columnar.is_kept(series.dropna().tolist(), field.dataType, field.nullable)
               for (_, series), field in zip(frame.items(), as_struct(schema)))


def has_nested_timestamps(schema: Any) -> bool:
    fields = schema.fields if isinstance(schema, T.StructType) else []
    return any(T._has_type(field.dataType, T.TimestampType) and not isinstance(field.dataType, T.TimestampType) for field in fields)


def either(connect: Callable[..., Any], data: Any, schema: Any, convert: Callable[[], tuple[list[pa.Array], Any]],
           are_kept: Callable[[Any, Any], bool]) -> Any:
    """The frame of the converted columns. If the conversion refuses them, Spark Connect's frame, provided that it has the same values."""
    try:
        columns, kind = convert()
    except Exception as refusal:
        try:
            if not isinstance(schema, T.DataType) or are_kept(data, schema):
                return connect(data, schema)
        except Exception:
            pass
        raise refusal

    # Rows that are not verified may have nulls where the schema allows none.
    struct = as_struct(kind)
    fields = [T.StructField(field.name, field.dataType, field.nullable or column.null_count > 0, field.metadata)
              for field, column in zip(struct, columns)]
    frame = connect([Converted(table_of(columns, len(data)))], T.StructType(fields))
    if IS_3 and struct is schema or fields != struct.fields:
        frame._own_schema = struct
    return frame


def of_other_length(session: Any, row: Any, schema: Any) -> Any:
    """A frame with a row that does not fit. Its schema is usable, and its actions fail."""
    fault = (f"[STRUCT_ARRAY_LENGTH_MISMATCH] Input row doesn't have expected number of values required by the schema. "
             f"{len(schema)} fields are required while {len(row)} values are provided.")
    failing = session.range(1).where(F.raise_error(fault).isNull())
    frame = failing.select(*(F.lit(None).cast(field.dataType).alias(field.name) for field in schema))
    frame._own_schema = schema
    return frame


def from_pandas(session: Any, connect: Callable[..., Any], frame: pandas.DataFrame, schema: Any, verifies: bool) -> Any:
    prefix = "spark.sql.execution.arrow.pyspark."
    uses_arrow, falls_back = (value.lower() == "true" for value in session.client.get_configs(prefix + "enabled", prefix + "fallback.enabled"))
    if uses_arrow or has_nested_timestamps(schema):
        try:
            return connect(frame, schema)
        except Exception as error:
            if uses_arrow and not falls_back:
                raise
            warnings.warn(f"createDataFrame attempted Arrow optimization, which failed. Attempting non-optimization. {error}", stacklevel=4)
    return either(connect, frame, schema, lambda: of_pandas(session, frame, schema, verifies), series_are_kept)


def create(session: Any, connect: Callable[..., Any], data: Any, schema: Any, sampling_ratio: float | None, verifies: bool) -> Any:
    """`connect` is the method of Spark Connect's client."""
    if isinstance(schema, str):
        schema = session.client._analyze(method="ddl_parse", ddl_string=str(schema)).parsed
    if isinstance(data, numpy.ndarray) and data.ndim in (1, 2):
        if IS_3 and schema is not None:
            data = pandas.DataFrame(data)
        elif isinstance(schema, T.StructType) and len(data):
            data = pa.Table.from_arrays(list(numpy.atleast_2d(data.T)), schema.names)
    if isinstance(data, (DataFrame, numpy.ndarray, pa.Table)) or not isinstance(schema, (type(None), list, tuple, T.DataType)):
        return connect(data, schema)

    is_rdd = isinstance(data, RDD)
    if not isinstance(data, pandas.DataFrame):
        data = collect_as_yielded(data) if is_rdd else list(data)
    if not len(data):
        return connect([], as_struct(schema) if isinstance(schema, T.DataType) else None)
    if isinstance(data, pandas.DataFrame):
        return from_pandas(session, connect, data, schema, verifies)
    if not columnar.HAS_PYTHON_TEXT and isinstance(schema, T.StringType) and isinstance(data[0], tuple):
        # Java's text for a tuple is its address.
        return connect(data, schema)
    if not verifies and isinstance(schema, T.StructType):
        for row in data:
            if isinstance(row, (tuple, list)) and len(row) != len(schema):
                return of_other_length(session, row, schema)

    def convert() -> tuple[list[pa.Array], Any]:
        if isinstance(schema, T.DataType):
            return of_rows(data, schema, verifies), schema
        stops_early = is_rdd and sampling_ratio is None
        sample = itertools.islice(data, RDD_ROWS_MAX if stops_early else None)
        struct = infer(sample, None if schema is None else list(schema), inference_options(session), stops_early)
        columns = of_rows(data, struct, False)
        for index, name in enumerate(schema or ()):
            struct.fields[index].name = name
        return columns, struct

    return either(connect, data, schema, convert, rows_are_kept)
