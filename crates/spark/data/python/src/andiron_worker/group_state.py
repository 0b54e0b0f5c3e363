"""What the JVM does for `applyInPandasWithState`: it describes the state of each group to PySpark, and decides what is stored.

An input batch has the encoded key and the stored state, the arguments, and a column that is true where a group starts.
"""

from __future__ import annotations

import itertools
import json
import pickle
from collections import Counter
from collections.abc import Iterator
from typing import Any

import numpy
import pyarrow as pa
from pyspark.sql.types import _parse_datatype_json_string

from andiron_worker import pickled
from andiron_worker.channel import Run
from andiron_worker.function import Function
from andiron_worker.modes import group_offsets
from andiron_worker.v3_5 import arrow_stream

NO_TIMESTAMP = -1
TIMEOUTS = {"None": "NoTimeout", "ProcessingTime": "ProcessingTimeTimeout", "EventTime": "EventTimeTimeout"}
# PySpark's description of the rows that one group has in a batch.
CHUNK = pa.struct([("properties", pa.string()), ("keyRowAsUnsafe", pa.binary()), ("object", pa.binary()), ("startOffset", pa.int32()),
                   ("numRows", pa.int32()), ("isLastChunk", pa.bool_())])


def groups_with_state(function: Function, run: Run) -> Counter[str]:
    """Returns the numbers of updated and removed states in all runs of the task."""
    counts: Counter[str] = function.kept or Counter()

    def take(results: pa.RecordBatch) -> None:
        (rows, states), (_, outputs, changes) = results.column(0)[0].values(), results.columns
        if rows.as_py():
            run.emit(outputs[: rows.as_py()].flatten()[: len(run.schema)])
        store(run, changes[: states.as_py()].to_pylist(), counts)

    function.offsets = group_offsets(function.call.mode["keys"], len(function.input_type))
    function.wrapped.over_batches(arrow_stream(described(function, run)), take)
    function.kept = counts
    return counts


def described(function: Function, run: Run) -> Iterator[pa.RecordBatch]:
    """The arguments, and a last column whose first rows describe the groups."""
    state_type, binary = _parse_datatype_json_string(function.call.mode["state_type"]), function.protocol.binary()
    properties = [properties_of(function, run, exists) for exists in (False, True)]

    batches, later = itertools.tee(function.limited(run.batches()))
    for batch, following in itertools.zip_longest(batches, itertools.islice(later, 1, None)):
        *columns, starts = batch.columns
        bounds = [0, *(numpy.flatnonzero(starts.to_numpy(zero_copy_only=False)[1:]) + 1).tolist(), len(batch)]
        states = pickled.to_values(columns[1].take(bounds[:-1]), binary)
        is_complete = following is None or following.columns[-1][0].as_py()

        chunks = [
            (properties[state is not None], key, state and pickle.dumps(state_type.fromInternal(state)), start, end - start,
             end < len(batch) or is_complete)
            for key, state, start, end in zip(columns[0].take(bounds[:-1]).to_pylist(), states, bounds, bounds[1:])
        ]
        padded = pa.array(chunks + [("", b"", None, 0, 0, True)] * (len(batch) - len(chunks)), CHUNK)
        is_padding = pa.array(numpy.arange(len(batch)) >= len(chunks))

        arguments = function.arguments(pa.RecordBatch.from_arrays(columns, batch.schema.names[:-1]))
        chunk_column = pa.StructArray.from_arrays(padded.flatten(), fields=list(CHUNK), mask=is_padding)
        yield pa.RecordBatch.from_arrays([*arguments.columns, chunk_column], [*arguments.schema.names, "__state"])


def properties_of(function: Function, run: Run, exists: bool) -> str:
    """The arguments of PySpark's `GroupState`."""
    return json.dumps({
        "batchProcessingTimeMs": run.parameters["batch_ms"],
        "eventTimeWatermarkMs": run.parameters["watermark_ms"],
        "timeoutConf": TIMEOUTS[function.call.mode["time"]],
        "hasTimedOut": run.parameters["phase"] == "expired",
        "watermarkPresent": run.parameters["has_watermark"],
        "defined": exists,
        "updated": False,
        "removed": False,
        "timeoutTimestamp": NO_TIMESTAMP,
    })


def store(run: Run, states: list[dict[str, Any]], counts: Counter[str]) -> None:
    """As in Spark, a call that neither changes the state nor sets a timeout leaves the old timeout in place."""
    keys, values, timeouts = [], [], []
    for state in states:
        properties = json.loads(state["properties"])
        timeout = None if properties["timeoutTimestamp"] == NO_TIMESTAMP else int(properties["timeoutTimestamp"])
        if properties["updated"] or properties["removed"] or timeout is not None:
            counts["removed" if properties["removed"] and timeout is None else "updated"] += 1
            keys.append(state["keyRowAsUnsafe"])
            values.append(state["object"] and pickle.loads(state["object"]))
            timeouts.append(timeout)

    [changes] = run.others
    if keys:
        changes.emit([pa.array(keys, pa.binary()), pickled.to_column(values, changes.schema.types[1]), pa.array(timeouts, pa.int64())])
