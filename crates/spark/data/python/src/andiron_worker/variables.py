"""The state variables of `transformWithState`, with the methods of PySpark's `ValueState`, `ListState` and `MapState`."""

from __future__ import annotations

import io
import pickle
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

import numpy
import pyarrow as pa
from pyspark.errors import PySparkRuntimeError
from pyspark.sql.types import Row, _parse_datatype_json_string

from andiron_worker import pickled

# By the name of a type: the class of the values that need no conversion, and the bound of integers.
EXACT: dict[str, tuple[Any, int]] = {
    "long": (int, 1 << 63), "integer": (int, 1 << 31), "double": (float, 0), "string": (str, 0), "boolean": (bool, 0),
}
PICKLE_PROTOCOL = 5

# By position in a list or by the text of a map's key: the map's key, the value and its expiry. All values are PySpark's internal ones.
Entries = dict[Any, tuple[Any, Any, "int | None"]]


class KeyState(NamedTuple):
    """All that is stored for a grouping key."""

    timers: set[int]
    # By the id of a variable.
    variables: dict[int, Entries]

    @staticmethod
    def load(stored: bytes | None) -> KeyState:
        return KeyState(*DataUnpickler(io.BytesIO(stored)).load()) if stored else KeyState(set(), {})

    def dump(self) -> bytes | None:
        variables = {number: entries for number, entries in self.variables.items() if entries}
        return pickle.dumps((self.timers, variables), PICKLE_PROTOCOL) if self.timers or variables else None


class DataUnpickler(pickle.Unpickler):
    """A checkpoint holds only data, and cannot make the worker call anything."""

    def find_class(self, module: str, name: str) -> Any:
        if (module, name) != ("decimal", "Decimal"):
            raise pickle.UnpicklingError(f"the stored state refers to {module}.{name}")
        return super().find_class(module, name)


class Scope:
    """What the variables of a processor share: the state of the current key, the batch's time and the counts for its progress."""

    def __init__(self, batch_ms: int) -> None:
        self.batch_ms = batch_ms
        self.counts: Counter[str] = Counter()
        self.current: KeyState | None = None
        # The ids of the variables that `init` has deleted.
        self.deleted: set[int] = set()

    def key_state(self, name: str) -> KeyState:
        if self.current is None:
            raise RuntimeError(f"[STATE_STORE_IMPLICIT_KEY_NOT_FOUND] Implicit key not found in state store for stateName={name}")
        return self.current


class RowType:
    """Converts the user's tuples to stored ones and back."""

    def __init__(self, json: str, arrow: pa.StructType, binary: type) -> None:
        self.spark, self.arrow, self.binary = _parse_datatype_json_string(json), arrow, binary
        self.exact = [EXACT.get(field.dataType.typeName(), (None, 0)) for field in self.spark]

    def stored(self, value: Iterable[Any]) -> Any:
        """As in Spark, a value of another type than its field's becomes null."""
        internal = self.spark.toInternal(tuple(map(built_in, value)))
        if len(internal) == len(self.exact) and all(
            item is None or (type(item) is kind and (not bound or -bound <= item < bound)) for item, (kind, bound) in zip(internal, self.exact)
        ):
            return internal
        return pickled.to_values(pickled.to_column([internal], self.arrow), self.binary)[0]

    def row(self, stored: Any) -> Any:
        """The user may change the lists and maps of the result, so they are copies."""
        return self.spark.fromInternal(stored if all(kind for kind, _ in self.exact) else pickle.loads(pickle.dumps(stored)))


def built_in(value: Any) -> Any:
    """Replaces the scalars of NumPy and pandas at any depth."""
    if isinstance(value, numpy.generic):
        return value.tolist()
    if isinstance(value, Row) and hasattr(value, "__fields__"):
        return Row(*value.__fields__)(*map(built_in, value))
    if isinstance(value, (list, tuple)):
        return (list if isinstance(value, list) else tuple)(map(built_in, value))
    if isinstance(value, dict):
        return {built_in(key): built_in(item) for key, item in value.items()}
    convert = getattr(value, "to_pytimedelta", None) or getattr(value, "to_pydatetime", None)
    return convert() if convert else value


class Variable:
    def __init__(self, scope: Scope, name: str, number: int, ttl_ms: int | None, types: list[RowType]) -> None:
        self._scope, self._name, self._number, self._ttl_ms = scope, name, number, ttl_ms
        self._key_type, self._type = types[0], types[-1]

    @property
    def _entries(self) -> Entries:
        if self._number in self._scope.deleted:
            raise PySparkRuntimeError(f"Error checking {type(self).__name__[:-5].lower()} state exists: the variable {self._name} was deleted.")
        return self._scope.key_state(self._name).variables.setdefault(self._number, {})

    def _put(self, place: Any, key: Any, value: Iterable[Any]) -> None:
        self._entries[place] = key, self._type.stored(value), self._scope.batch_ms + self._ttl_ms if self._ttl_ms else None
        self._scope.counts["updated"] += 1

    def _get(self, place: Any) -> Any:
        return self._type.row(self._entries[place][1]) if place in self._entries else None

    def _values(self) -> Iterator[Any]:
        return (tuple(self._type.row(value)) for _, value, _ in list(self._entries.values()))

    def exists(self) -> bool:
        return bool(self._entries)

    def clear(self) -> None:
        self._scope.counts["removed"] += len(self._entries)
        self._entries.clear()


class ValueState(Variable):
    def get(self) -> Any:
        return next(self._values(), None)

    def update(self, newValue: Iterable[Any]) -> None:
        self._put(0, None, newValue)

    def clear(self) -> None:
        # Spark counts a removal even if there was no value.
        self._scope.counts["removed"] += 1
        self._entries.clear()


class ListState(Variable):
    def get(self) -> Iterator[Any]:
        return self._values()

    def put(self, newState: list[Any]) -> None:
        self._check(newState)
        self._entries.clear()
        self.appendList(newState)

    def appendValue(self, newState: Iterable[Any]) -> None:
        self._put(next(reversed(self._entries), -1) + 1, None, newState)

    def appendList(self, newState: list[Any]) -> None:
        self._check(newState)
        for value in newState:
            self.appendValue(value)

    def _check(self, values: list[Any]) -> None:
        if not len(values):
            raise ValueError(f"[ILLEGAL_STATE_STORE_VALUE.EMPTY_LIST_VALUE] Cannot write an empty list to the state {self._name}.")


class MapState(Variable):
    def _place(self, key: Iterable[Any]) -> str:
        return repr(self._key_type.stored(key))

    def getValue(self, key: Iterable[Any]) -> Any:
        return self._get(self._place(key))

    def containsKey(self, key: Iterable[Any]) -> bool:
        return self._place(key) in self._entries

    def updateValue(self, key: Iterable[Any], value: Iterable[Any]) -> None:
        stored = self._key_type.stored(key)
        self._put(repr(stored), stored, value)

    def iterator(self) -> Iterator[tuple[Any, Any]]:
        return zip(self.keys(), self.values())

    def keys(self) -> Iterator[Any]:
        return (tuple(self._key_type.row(key)) for key, _, _ in list(self._entries.values()))

    def values(self) -> Iterator[Any]:
        return self._values()

    def removeKey(self, key: Iterable[Any]) -> None:
        self._entries.pop(self._place(key), None)
        self._scope.counts["removed"] += 1
