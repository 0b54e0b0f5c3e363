"""Decodes the stored state of a processor for `stateful/src/reader/variable.rs`."""

from __future__ import annotations

from typing import Any

import pyarrow as pa

from andiron_worker import pickled
from andiron_worker.channel import Run
from andiron_worker.evolution import Upgrade
from andiron_worker.function import Function
from andiron_worker.variables import KeyState


def stored_variable(_: Function, run: Run) -> None:
    """Replaces the state between a row's key and its partition with the rows of a variable, or without one of the timers."""
    variable = run.parameters["variable"]
    upgrade = Upgrade([variable] if variable else [])
    for batch in run.batches():
        keys, states, partitions = batch.columns
        rows = [(at, *row) for at, stored in enumerate(states.field(0).to_pylist()) for row in rows_of(upgrade.load(stored), **run.parameters)]
        if rows:
            positions, *values = map(list, zip(*rows))
            run.emit([keys.take(pa.array(positions)), *map(pickled.convert, values, run.schema.types[1:]), partitions.take(pa.array(positions))])


def rows_of(state: KeyState, variable: dict[str, Any] | None, flattens: bool) -> list[tuple[Any, ...]]:
    if variable is None:
        return [(timer,) for timer in sorted(state.timers)]
    entries = [(key, (value, expiry) if variable["has_ttl"] else value) for key, value, expiry in state.variables.get(variable["id"], {}).values()]
    if variable["kind"] == "MapState":
        return entries if flattens or not entries else [(dict(entries),)]
    if variable["kind"] == "ListState" and entries and not flattens:
        return [([value for _, value in entries],)]
    return [(value,) for _, value in entries]
