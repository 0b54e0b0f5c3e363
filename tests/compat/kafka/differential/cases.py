"""Turns an ordinary request into cases: one for each version, field, and odd or impossible value of that field."""
import collections
import copy
import dataclasses
import re
import uuid
import zlib

from .wire import ZERO_ID, element, message

Case = collections.namedtuple("Case", "label template version body")

VALUES = {
    "bool": [False, True],
    "int8": [-1, 0, 1, 2, 127],
    "int16": [-2, -1, 0, 1, 2, 2**15 - 1],
    "uint16": [0, 2**16 - 1],
    "int32": [-2**31, -2, -1, 0, 1, 2, 2**31 - 1],
    "int64": [-2**63, -2, -1, 0, 1, 2**63 - 1],
    "float64": [-1.0, 0.0, 0.5, 1e300, float("inf"), float("nan")],
    "string": [None, "", " ", "$name-unknown", "$name é/?", "$name" + "x" * 250],
    "bytes": [None, b"", b"\xff"],
    "records": [None, b"", b"\xff"],
    "uuid": [ZERO_ID, uuid.UUID(int=2**100)],
}
# With a short timeout the response depends on the speed of the machine.
FIELD_VALUES = {"TimeoutMs": [2**31 - 1], "RebalanceTimeoutMs": [2**31 - 1]}
# Apache Kafka never responds to the first six; after the others its controller resigns.
LEFT_OUT = re.compile(r"Produce .*Records=None|JoinGroup Protocols=twice|AddPartitionsToTxn Transactions=\[\]|WriteTxnMarkers .*Topics.*=twice"
                      r"|DescribeShareGroupOffsets .*Partitions.0=2|AlterConfigs Resources=twice|.*ConfigOperation=(-1|127)"
                      r"|.*SaltedPassword=b''")


@dataclasses.dataclass
class Template:
    """A request with the fields of all its versions. Strings that begin with `$` are variables of the session."""

    api: str
    name: str
    body: dict
    setup: tuple = ()  # steps before each case
    check: tuple = ()  # steps after each case, whose results are compared too
    vary: object = True  # True for all fields, or their names
    values: dict = dataclasses.field(default_factory=dict)  # by field name, instead of the values of its type
    more: dict = dataclasses.field(default_factory=dict)  # by field name, besides the values of its type
    volatile: tuple = ()  # numbers in the response that depend on earlier cases
    since: int = 0  # the oldest version to try


def describe(value):
    text = ascii(value)
    return text if len(text) <= 70 else f"{text[:50]}...{zlib.crc32(text.encode()):08x}"


def fits(field, value):
    """Fields of one name may be of different types."""
    return isinstance(value, int) == field.type.startswith(("int", "uint", "bool"))


def changes(template, field, value, path):
    """(path, description, new value) for a field and all fields inside it."""
    varied = template.vary is True or field.name in template.vary
    if field.array:
        if varied:
            yield from [(path, "None", None), (path, "[]", [])] + [(path, "twice", (value or []) * 2)] * bool(value)
        if value:
            yield from changes(template, element(field), value[0], (*path, 0))
    elif field.fields is not None:
        for inner in field.fields if value else []:
            yield from changes(template, inner, value.get(inner.name, inner.default), (*path, inner.name))
    elif varied:
        values = {**FIELD_VALUES, **template.values}.get(field.name, VALUES[field.type]) + template.more.get(field.name, [])
        yield from ((path, describe(other), other) for other in values if other != value and fits(field, other))


def changed(value, path, new):
    if not path:
        return new
    value = copy.copy(value)
    value[path[0]] = changed(value[path[0]], path[1:], new) if path[1:] else new
    return value


def cases(template, versions):
    """Every change is made in the oldest and the newest version that has its field, and in a quarter of the versions between."""
    by_change = collections.defaultdict(dict)
    for version in range(max(versions[0], template.since), versions[-1] + 1):
        yield Case(f"v{version} {template.name}", template, version, template.body)
        for field in message(f"{template.api}Request", version).fields:
            for path, text, new in changes(template, field, template.body.get(field.name, field.default), (field.name,)):
                by_change[f"{'.'.join(map(str, path))}={text}"][version] = changed(template.body, path, new)
    for change, bodies in by_change.items():
        if LEFT_OUT.match(f"{template.api} {change}"):
            continue
        for version, body in bodies.items():
            label = f"v{version} {template.name}: {change}"
            if version in (min(bodies), max(bodies)) or zlib.crc32(label.encode()) % 4 == 0:
                yield Case(label, template, version, body)
