"""Compares Andiron's requests with the requests of a vendor's own client, and checks that a table explains every difference.

A difference is a text such as "header accept: only ours, unsigned". `pytest -s` shows the recordings side by side.
"""
import re
from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

# In an explanation: the difference is in every kind of request.
EVERY_KIND = None


class Recording(NamedTuple):
    """The path and the query are as they were sent, with their percent-encoding. Names of headers are in lower case."""

    method: str
    path: str
    # None for a parameter without `=`.
    query: dict[str, str | None]
    headers: dict[str, str]
    signed_headers: frozenset[str]


class Pair(NamedTuple):
    ours: Recording
    theirs: Recording


class Explanation(NamedTuple):
    difference: str
    # Exactly the kinds of request that have the difference for this reason.
    kinds: Collection[str] | None
    reason: str


def record(method: str, target: str, headers: Iterable[tuple[str, str]], signed_headers: Iterable[str]) -> Recording:
    path, _, query = target.partition("?")
    parameters = [parameter.partition("=") for parameter in query.split("&") if parameter]
    values = {name: value if equals else None for name, equals, value in parameters}
    return Recording(method, path, values, {name.lower(): value for name, value in headers}, frozenset(signed_headers))


def differences(pair: Pair, varying: Mapping[str, str]) -> set[str]:
    """`varying` has a pattern for each header or parameter that changes with every request. Two values that match it count as equal."""
    ours, theirs = pair

    def is_equal(name: str, own: str | None, other: str | None) -> bool:
        return own == other or (name in varying and all(re.fullmatch(varying[name], value or "") for value in (own, other)))

    found = set()
    if ours.method != theirs.method:
        found.add("method: other value")
    if ours.path != theirs.path:
        found.add("path: other value")

    for side, own, other in [("ours", ours, theirs), ("theirs", theirs, ours)]:
        for name in own.query.keys() - other.query.keys():
            found.add(f"query {name}: only {side}")
        for name in own.headers.keys() - other.headers.keys():
            found.add(f"header {name}: only {side}, {'signed' if name in own.signed_headers else 'unsigned'}")
        for name in (own.signed_headers - other.signed_headers) & other.headers.keys():
            found.add(f"header {name}: signed only in {side}")

    for part, own_values, other_values in [("query", ours.query, theirs.query), ("header", ours.headers, theirs.headers)]:
        for name in own_values.keys() & other_values.keys():
            if not is_equal(name, own_values[name], other_values[name]):
                found.add(f"{part} {name}: other value")
    return found


def side_by_side(kind: str, pair: Pair) -> str:
    """A star marks a signed header."""

    def cells(recording: Recording) -> dict[str, str]:
        query = {f"?{name}": "(no value)" if value is None else f"={value}" for name, value in recording.query.items()}
        headers = {name: ("* " if name in recording.signed_headers else "  ") + value for name, value in recording.headers.items()}
        return {"(request)": f"{recording.method} {recording.path}", **query, **headers}

    ours, theirs = cells(pair.ours), cells(pair.theirs)
    lines = [f"  {name:44} {ours.get(name, '-')[:70]:70} {theirs.get(name, '-')[:70]}" for name in sorted({*ours, *theirs})]
    return "\n".join([f"{kind:46} {'ours':70} theirs", *lines])


def assert_explained(pairs: Mapping[str, Pair], explanations: Iterable[Explanation], varying: Mapping[str, str]) -> None:
    """Fails at a difference without an explanation, and at an explanation of a difference that a kind does not have."""
    found = {(difference, kind) for kind, pair in pairs.items() for difference in differences(pair, varying)}
    explained = {(entry.difference, kind) for entry in explanations for kind in (pairs if entry.kinds is EVERY_KIND else entry.kinds)}

    for kind, pair in pairs.items():
        print(side_by_side(kind, pair))
    print(f"{len(pairs)} kinds of request, {len(found)} differences, {len({difference for difference, _ in found})} distinct")

    problems = [f"not explained: {difference} in {kind}" for difference, kind in sorted(found - explained)]
    problems += [f"no longer applies: {difference} in {kind}" for difference, kind in sorted(explained - found)]
    assert not problems, "\n".join(problems)
