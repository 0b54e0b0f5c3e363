"""Changes of a state variable's schema, by the rules of Avro. A key's values are converted when the key is next loaded."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Callable

from pyspark.sql.types import ArrayType, MapType, StructType, _parse_datatype_json_string

from andiron_worker.variables import KeyState

# A number can become one of a later type.
NUMBERS = ["tinyint", "smallint", "int", "bigint", "float", "double"]


def converter(old: Any, new: Any) -> Callable[[Any], Any]:
    convert = converter_of_values(old, new)
    return lambda value: None if value is None else convert(value)


def converter_of_values(old: Any, new: Any) -> Callable[[Any], Any]:
    source, target = old.simpleString(), new.simpleString()
    if source == target:
        return lambda value: value
    if source in NUMBERS and target in NUMBERS[NUMBERS.index(source) :]:
        return float if target in ("float", "double") else int
    if isinstance(old, StructType) and isinstance(new, StructType):
        kept = {name: (at, converter(old[name].dataType, new[name].dataType)) for at, name in enumerate(old.names) if name in new.names}
        return lambda row: tuple(field and field[1](row[field[0]]) for field in map(kept.get, new.names))
    if isinstance(old, ArrayType) and isinstance(new, ArrayType):
        element = converter(old.elementType, new.elementType)
        return lambda values: list(map(element, values))
    if isinstance(old, MapType) and isinstance(new, MapType) and old.keyType == new.keyType:
        item = converter(old.valueType, new.valueType)
        return lambda entries: {key: item(value) for key, value in entries.items()}
    raise RuntimeError(f"[STATE_STORE_INVALID_VALUE_SCHEMA_EVOLUTION] Schema evolution is not possible from {source} to {target}.")


class Upgrade:
    """Refuses variables whose earlier values cannot be converted."""

    def __init__(self, variables: Iterable[dict[str, Any]]) -> None:
        self.by_earlier_id = {
            number: (variable["id"], converter(*map(_parse_datatype_json_string, (schema, variable["schemas"][-1]))))
            for variable in variables for number, schema in variable.get("earlier", ())
        }

    def load(self, stored: bytes | None) -> KeyState:
        state = KeyState.load(stored)
        for earlier, (number, convert) in self.by_earlier_id.items():
            if entries := state.variables.pop(earlier, None):
                state.variables[number] = {place: (key, convert(value), expiry) for place, (key, value, expiry) in entries.items()}
        return state
