"""Writes corpus inputs in which every field is set, by the schemas in Apache Kafka's jars: each request of the broker in its
newest version, and each record of a coordinator. The Python needs tests/requirements/spark-3.5.txt."""
from __future__ import annotations

import pathlib
import struct
import sys
import uuid

ROOT = pathlib.Path(__file__).resolve().parents[1]
sys.path[:0] = [str(ROOT / folder) for folder in ("examples", "tests/peers", "tests/compat/kafka")]

from differential.suite import VERSIONS  # noqa: E402
from differential.wire import Field, element, encode_struct, frame, message, schemas  # noqa: E402

VALUES = {"string": "text", "bytes": b"bytes", "records": b"", "uuid": uuid.UUID(int=2**100), "bool": True}


def filled(fields: list[Field]) -> dict[str, object]:
    def value(field: Field) -> object:
        if field.array:
            return [value(element(field))] * 2
        return VALUES.get(field.type, 1) if field.fields is None else filled(field.fields)

    return {field.name: value(field) for field in fields}


def newest(name: str) -> int:
    return int(schemas()[name]["validVersions"].split("-")[-1])


def encoded(name: str, version: int) -> bytes:
    layout = message(name, version)
    return encode_struct(layout.fields, filled(layout.fields), layout.flexible)


def main() -> None:
    for api, (_, version) in VERSIONS.items():
        request = message(f"{api}Request", version)
        (ROOT / f"fuzz/corpus/frame/full-api{request.key:02}").write_bytes(frame(api, version, filled(request.fields), 1))

    folder = ROOT / "fuzz/corpus/stored"
    folder.mkdir(exist_ok=True)
    for name in (name.removesuffix("Key") for name, schema in schemas().items() if schema["type"] == "coordinator-key"):
        key = struct.pack(">h", schemas()[f"{name}Key"]["apiKey"]) + encoded(f"{name}Key", 0)
        version = newest(f"{name}Value")
        (folder / name).write_bytes(bytes([len(key)]) + key + struct.pack(">h", version) + encoded(f"{name}Value", version))


if __name__ == "__main__":
    main()
