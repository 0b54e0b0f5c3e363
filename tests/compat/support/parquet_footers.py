"""Changes the footer of a parquet file, to imitate other writers.

A struct of Thrift is a dictionary of `Value` by the ids of parquet.thrift, and a list is a list of `Value`.
"""
import contextlib
import dataclasses
import io
from collections.abc import Iterator
from pathlib import Path
from typing import Any

BYTE, I16, I32, I64, DOUBLE, BINARY, LIST = range(3, 10)
STRUCT = 12


@dataclasses.dataclass
class Value:
    kind: int
    content: Any

    def __getitem__(self, key: int) -> "Value":
        found: Value = self.content[key]
        return found

    def __setitem__(self, key: int, value: "Value") -> None:
        self.content[key] = value

    def remove(self, *ids: int) -> None:
        for id in ids:
            self.content.pop(id, None)


def read_varint(source: io.BytesIO) -> int:
    more, low = divmod(source.read(1)[0], 128)
    return low + (128 * read_varint(source) if more else 0)


def varint(number: int) -> bytes:
    high, low = divmod(number, 128)
    return bytes([low + 128]) + varint(high) if high else bytes([low])


def read(source: io.BytesIO, kind: int) -> Value:
    if kind in (I16, I32, I64):
        half, is_negative = divmod(read_varint(source), 2)
        return Value(kind, ~half if is_negative else half)
    if kind == LIST:
        length, element = divmod(source.read(1)[0], 16)
        return Value(kind, [read(source, element) for _ in range(read_varint(source) if length == 15 else length)])
    if kind == STRUCT:
        fields = Value(kind, {})
        id = 0
        while header := source.read(1)[0]:
            step, inner = divmod(header, 16)
            id = id + step if step else read(source, I16).content
            fields[id] = read(source, inner)
        return fields
    return Value(kind, source.read(read_varint(source) if kind == BINARY else {BYTE: 1, DOUBLE: 8}.get(kind, 0)))


def encoded(value: Value) -> bytes:
    content = value.content
    if value.kind in (I16, I32, I64):
        return varint(2 * content if content >= 0 else 2 * ~content + 1)
    if value.kind == LIST:
        # The only empty lists are histograms.
        return bytes([0xF0 + (content[0].kind if content else I64)]) + varint(len(content)) + b"".join(map(encoded, content))
    if value.kind == STRUCT:
        return b"".join(bytes([content[id].kind]) + varint(2 * id) + encoded(content[id]) for id in sorted(content)) + b"\0"
    return (varint(len(content)) if value.kind == BINARY else b"") + bytes(content)


@contextlib.contextmanager
def edited_footer(path: Path) -> Iterator[Value]:
    content = path.read_bytes()
    start = len(content) - 8 - int.from_bytes(content[-8:-4], "little")
    footer = read(io.BytesIO(content[start:]), STRUCT)
    yield footer
    changed = encoded(footer)
    path.write_bytes(content[:start] + changed + len(changed).to_bytes(4, "little") + b"PAR1")
