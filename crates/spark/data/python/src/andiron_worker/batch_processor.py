"""`transformWithState` in a batch query. Whole groups pass through the phases of a micro-batch, and their state is then dropped."""

from __future__ import annotations

import time
from collections.abc import Iterator

import numpy
import pyarrow as pa

from andiron_worker.channel import BATCH_ROWS, Run
from andiron_worker.function import Function
from andiron_worker.modes import side, split
from andiron_worker.processor import Driver
from andiron_worker.v3_5 import combined


def batch_processor(function: Function, run: Run) -> None:
    driver = BatchDriver(function, run, {"batch_ms": time.time_ns() // 1_000_000, "watermark_ms": -1, "variables": None})
    groups, rows = [], 0
    for group in map(function.arguments, map(combined, split(run.batches()))):
        groups.append(group)
        rows += len(group)
        if rows >= BATCH_ROWS:
            driver.run_groups(groups)
            groups, rows = [], 0
    if groups:
        driver.run_groups(groups)
    driver.processor.close()


class BatchDriver(Driver):
    def run_groups(self, groups: list[pa.RecordBatch]) -> None:
        self.states: dict[bytes, bytes | None] = {}
        if pa.types.is_struct(groups[0].schema.types[-1]):
            self.run_phase(self.run, "initial", self.with_state([side(group, self.keys, 1) for group in groups]))
        self.run_phase(self.run, "rows", self.with_state([side(group, self.keys, 0) for group in groups]))
        if self.function.call.mode["time"] == "ProcessingTime":
            self.run_phase(self.run, "expired", self.with_state([group.slice(0, 1) for group in groups]))

    def with_state(self, groups: list[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        """What the server sends for a stream. The encoded key of a group is its number."""
        for number, group in enumerate(groups):
            if len(group):
                key = str(number).encode()
                first = [pa.array([value] + [None] * (len(group) - 1), pa.binary()) for value in (key, self.states.get(key))]
                starts = pa.array(numpy.arange(len(group)) == 0)
                yield pa.RecordBatch.from_arrays([*first, *group.columns, starts], ["key", "state", *group.schema.names, "start"])

    def flush(self) -> None:
        self.states.update((key, state) for key, state, _ in self.changes)
        self.changes = []
