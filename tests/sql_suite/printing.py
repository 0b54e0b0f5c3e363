"""Types and values as Spark's test suite prints them. A `kind` is a DataType of Spark Connect's protocol."""

from __future__ import annotations

import datetime
import decimal
import math
import re
import zoneinfo
from collections.abc import Iterator, Sequence
from typing import Any

import numpy
import pyarrow
import pyspark

TYPE_NAMES = {"null": "void", "byte": "tinyint", "short": "smallint", "integer": "int", "long": "bigint", "calendar_interval": "interval"}
# The calendar repeats after 400 years.
DAYS_PER_CYCLE = 146097
MICROS_PER_DAY = 86400 * 10**6


def schema_text(fields: Sequence[Any]) -> str:
    return "struct<" + ",".join(f"{field.name}:{type_text(field.data_type)}" for field in fields) + ">"


def type_text(kind: Any) -> str:
    name = kind.WhichOneof("kind")
    details = getattr(kind, name)
    if name == "struct":
        return schema_text(details.fields)
    if name == "array":
        return f"array<{type_text(details.element_type)}>"
    if name == "map":
        return f"map<{type_text(details.key_type)},{type_text(details.value_type)}>"
    if name == "decimal":
        return f"decimal({details.precision},{details.scale})"
    if name in ("year_month_interval", "day_time_interval"):
        units = ["year", "month"] if name == "year_month_interval" else ["day", "hour", "minute", "second"]
        first, last = units[details.start_field], units[details.end_field if details.HasField("end_field") else -1]
        return f"interval {first}" + (f" to {last}" if last != first else "")
    if name in ("char", "var_char"):
        return f"{name.replace('_', '')}({details.length})"
    if name == "time":
        return f"time({details.precision})"
    if name == "string" and getattr(details, "collation", "") not in ("", "UTF8_BINARY"):
        return f"string collate {details.collation}"
    return TYPE_NAMES.get(name, name)


def plain(arrow_type: Any) -> Any:
    """The Arrow type with the same buffers whose values Python can always hold."""
    types = pyarrow.types
    if types.is_struct(arrow_type):
        return pyarrow.struct(plain_fields(arrow_type))
    if types.is_map(arrow_type):
        return pyarrow.list_(pyarrow.struct([("0", plain(arrow_type.key_type)), ("1", plain(arrow_type.item_type))]))
    if types.is_list(arrow_type):
        return pyarrow.list_(plain(arrow_type.value_type))
    if types.is_string(arrow_type):
        return pyarrow.binary()
    if types.is_date32(arrow_type) or str(arrow_type) == "month_interval":
        return pyarrow.int32()
    return pyarrow.int64() if types.is_timestamp(arrow_type) or types.is_duration(arrow_type) or types.is_time64(arrow_type) else arrow_type


def plain_fields(fields: Any) -> list[tuple[str, Any]]:
    return [(str(index), plain(field.type)) for index, field in enumerate(fields)]


def arrow_rows(data: bytes) -> Iterator[tuple[Any, ...]]:
    schema = pyarrow.schema(plain_fields(pyarrow.ipc.open_stream(data).schema))
    for message in pyarrow.ipc.MessageReader.open_stream(data):
        if message.type == "record batch":
            batch = pyarrow.ipc.read_record_batch(message, schema)
            yield from zip(*(column.to_pylist() for column in batch.columns), strict=True) if len(schema) else [()] * batch.num_rows


def float_text(value: float, is_single: bool) -> str:
    if not math.isfinite(value):
        return "NaN" if math.isnan(value) else "Infinity" if value > 0 else "-Infinity"
    number = numpy.float32(value) if is_single else numpy.float64(value)
    if value == 0 or 1e-3 <= abs(value) < 1e7:
        return numpy.format_float_positional(number, trim="0")
    digits, exponent = numpy.format_float_scientific(number, trim="0").split("e")
    return f"{digits}E{int(exponent)}"


def date_text(days: int) -> str:
    cycles, rest = divmod(days, DAYS_PER_CYCLE)
    day = datetime.date(1970, 1, 1) + datetime.timedelta(rest)
    year = day.year + 400 * cycles
    return f"{'-' if year < 0 else '+' if year > 9999 else ''}{abs(year):04}-{day.month:02}-{day.day:02}"


def clock_text(micros: int) -> str:
    seconds, fraction = divmod(micros, 10**6)
    return f"{seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}" + f".{fraction:06}".rstrip("0").rstrip(".")


def offset_seconds(zone: str, seconds: int) -> int:
    if fixed := re.fullmatch(r"(?:GMT|UTC|UT)?([+-])(\d\d?):?(\d\d)?:?(\d\d)?", zone):
        return int(fixed[1] + "1") * sum(int(part or 0) * unit for part, unit in zip(fixed.groups()[1:], (3600, 60, 1), strict=True))
    cycle = DAYS_PER_CYCLE * 86400
    seconds = max(seconds, -cycle) if seconds < 2 * cycle else cycle + seconds % cycle
    offset = datetime.datetime.fromtimestamp(seconds, zoneinfo.ZoneInfo("UTC" if zone == "Z" else zone)).utcoffset()
    return int(offset.total_seconds()) if offset else 0


def calendar_text(months: int, days: int, micros: int) -> str:
    def split(number: int, unit: int) -> tuple[int, int]:
        whole = abs(number) // unit * (1 if number > 0 else -1)
        return whole, number - whole * unit

    (years, months), (hours, micros) = split(months, 12), split(micros, 3600 * 10**6)
    minutes, micros = split(micros, 60 * 10**6)
    numbers = [*map(decimal.Decimal, (years, months, days, hours, minutes)), decimal.Decimal(micros).scaleb(-6).normalize()]
    parts = zip(numbers, ("years", "months", "days", "hours", "minutes", "seconds"), strict=True)
    return " ".join(f"{number:f} {unit}" for number, unit in parts if number) or "0 seconds"


def value_text(value: Any, kind: Any, zone: str, is_nested: bool = False) -> str:
    def inner(value: Any, kind: Any) -> str:
        return value_text(value, kind, zone, is_nested=True)

    if value is None:
        return "null" if is_nested else "NULL"
    name = kind.WhichOneof("kind")
    details = getattr(kind, name)
    if name == "array":
        return "[" + ",".join(inner(element, details.element_type) for element in value) + "]"
    if name == "map":
        return "{" + ",".join(sorted(f"{inner(entry['0'], details.key_type)}:{inner(entry['1'], details.value_type)}" for entry in value)) + "}"
    if name == "struct":
        fields = zip(details.fields, value.values(), strict=False)
        return "{" + ",".join(f'"{field.name}":{inner(part, field.data_type)}' for field, part in fields) + "}"
    if name in ("string", "char", "var_char", "binary"):
        quote = '"' if is_nested and name != "binary" else ""
        return quote + value.decode(errors="replace") + quote
    if name in ("float", "double"):
        return float_text(value, name == "float")
    if name == "decimal":
        return f"{value:f}"
    if name == "date":
        return date_text(value)
    if name == "time":
        return clock_text(value // 1000)
    if name in ("timestamp", "timestamp_ntz"):
        days, micros = divmod(value + (offset_seconds(zone, value // 10**6) * 10**6 if name == "timestamp" else 0), MICROS_PER_DAY)
        return f"{date_text(days)} {clock_text(micros)}"
    if name == "year_month_interval":
        return f"{'-' * (value < 0)}{abs(value) // 12}-{abs(value) % 12}"
    if name == "day_time_interval":
        days, micros = divmod(abs(value), MICROS_PER_DAY)
        return f"{'-' * (value < 0)}{days} {clock_text(micros)[:8]}.{micros % 10**6:06}000"
    if name == "calendar_interval":
        return calendar_text(value.months, value.days, value.nanoseconds // 1000)
    if name == "variant":
        return pyspark.sql.types.VariantVal(value["0"], value["1"]).toJson(zone)
    return str(value).lower()
