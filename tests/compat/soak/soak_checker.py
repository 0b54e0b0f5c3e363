"""Finds the anomalies in a history. docs/development/soak.md says what each of them means."""
from __future__ import annotations

import bisect
import collections
import graphlib
import itertools
import math
import statistics
from collections.abc import Iterable, Iterator
from typing import Any

from job_faults import tables_of
from soak_history import COPIES, PAYMENTS, TRANSFERS, History, Record, payment

# The name of an anomaly, and an example.
Anomalies = Iterator[tuple[str, str]]
# A process is judged once it has run so long. It may double its use, and add this much.
LEAK_SECONDS_MIN = 600
LEAK_SLACK = {"megabytes": 64, "descriptors": 50}
# A deposed leader may deliver accepted records for so long, but it cannot confirm their acknowledgement.
STALE_SECONDS_MAX = 60
# The coordinator fences a producer whose transaction has timed out.
FENCED = {"_FENCED", "PRODUCER_FENCED", "INVALID_PRODUCER_EPOCH"}


def check(history: History) -> dict[str, list[str]]:
    found = collections.defaultdict(list)
    for name, example in anomalies(history):
        found[name].append(example)
    return dict(found)


def anomalies(history: History) -> Anomalies:
    """The quickest checks come first."""
    for find in (restarts, leaks, copies, share_group, progress, tables, resumptions, outcomes, write_order, groups, read_order,
                 offsets, read_cycles):
        yield from find(history)


def records_read(history: History) -> set[Record]:
    return set(history.final).union(*(part.records for part in [*history.readings, *history.deliveries]))


def by_log(records: Iterable[Record]) -> Iterable[list[Record]]:
    logs = collections.defaultdict(list)
    for record in records:
        logs[record.log].append(record)
    return logs.values()


def offsets(history: History) -> Anomalies:
    """Producers and consumers must agree on one place for each record, and one record for each place."""
    acknowledged = {record for write in history.writes for record in write.records if record.offset is not None}
    by_place = {}
    by_id = {}
    for record in acknowledged | records_read(history):
        if (other := by_place.setdefault((record.log, record.offset), record)) != record:
            yield "inconsistent offset", f"{record} and {other}"
        if (other := by_id.setdefault(record.id, record)) != record:
            yield "duplicate", f"{record} and {other}"


def outcomes(history: History) -> Anomalies:
    kept = {record.id for record in history.final}
    read = {record.id for record in records_read(history)}
    for write in history.writes:
        ids = {record.id for record in write.records}
        if write.outcome == "aborted" and ids & read:
            yield "aborted read", f"{ids & read} of {write}"
        if (write.outcome == "committed" or (write.outcome == "unknown" and ids & read)) and ids - kept:
            yield "torn transaction" if ids & kept else "lost write", f"{ids - kept} of {write}"
    for id in read - {record.id for write in history.writes for record in write.records}:
        yield "unwritten read", f"id {id}"


def write_order(history: History) -> Anomalies:
    """Kafka interleaves the records of concurrent transactions, so only writes that do not overlap in time have an order."""
    writes = {record.id: write for write in history.writes for record in write.records}
    for log in by_log(record for record in history.final if record.id in writes):
        last_ids = {}
        newest = writes[log[0].id]
        for record in log:
            write = writes[record.id]
            if record.id < last_ids.get(write.client, -1):
                yield "reordered write", f"{record} follows id {last_ids[write.client]} of {write.client}"
            if write.outcome == "committed" and write.ended < newest.began:
                yield "write cycle", f"{record} follows {newest}, but was committed at {write.ended}"
            last_ids[write.client] = record.id
            newest = max(newest, write, key=lambda it: it.began)


def read_cycles(history: History) -> Anomalies:
    """A transaction follows those whose records it has read, and the earlier ones of its client."""
    writers = {record.id: number for number, write in enumerate(history.writes) for record in write.records}
    graph = graphlib.TopologicalSorter()
    previous = {}
    for number, write in enumerate(history.writes):
        graph.add(number, *previous.get(write.client, []), *(writers[id] for id in write.inputs if id in writers))
        previous[write.client] = [number]
    try:
        graph.prepare()
    except graphlib.CycleError as error:
        yield "read cycle", f"the writes number {error.args[1]}"


def read_order(history: History) -> Anomalies:
    successors = {record: following for log in by_log(history.final) for record, following in itertools.pairwise(log)}
    for records in [history.final, *(reading.records for reading in history.readings)]:
        for log in by_log(records):
            for record, following in itertools.pairwise(log):
                if following.offset <= record.offset:
                    yield "reordered read", f"{following} after {record}"
                elif record in successors and successors[record].offset < following.offset:
                    yield "skipped read", f"{successors[record]} before {following}"


def groups(history: History) -> Anomalies:
    """The members of a group must read all records between them."""
    read = collections.defaultdict(set)
    for reading in history.readings:
        read[reading.group].update(reading.records)
    read["the share group"].update(*(delivery.records for delivery in history.deliveries))
    for group, records in read.items():
        for record in set(history.final) - records:
            yield "unseen record", f"{record} in {group}"


def resumptions(history: History) -> Anomalies:
    """A member resumes behind the last confirmed commit, or at one in doubt, which may take effect late."""
    in_doubt = {commit.record for commit in history.commits if commit.seconds == math.inf}
    allowed = {following for log in by_log(history.final) for record, following in itertools.pairwise(log) if record in in_doubt}
    commits = collections.defaultdict(list)
    for commit in sorted(history.commits):
        commits[commit.record.log].append(commit)
    for assigned, record in history.resumptions:
        earlier = bisect.bisect_left(commits[record.log], assigned, key=lambda commit: commit.seconds)
        last = commits[record.log][earlier - 1] if earlier else None
        if last and record.offset <= last.record.offset and record not in allowed:
            yield "lost commit", f"{record}, assigned at {assigned}, after {last}"


def share_group(history: History) -> Anomalies:
    accepted = {}
    for delivery in sorted(history.deliveries, key=lambda delivery: delivery.ended):
        for record in delivery.records:
            slack = 0 if record.id in delivery.confirmed else STALE_SECONDS_MAX
            if delivery.began > accepted.get(record.id, math.inf) + slack:
                yield "delivery after acceptance", f"{record} at {delivery.began}, accepted at {accepted[record.id]}"
        for id in delivery.accepted:
            if id in accepted:
                yield "accepted twice", f"id {id} at {accepted[id]} and {delivery.ended}"
            accepted[id] = delivery.ended


def progress(history: History) -> Anomalies:
    """An acceptance may take effect without a confirmation, so only a record that was always released must return."""
    settled = {record.id for delivery in history.deliveries for record in delivery.records if record.id not in delivery.released}
    for id in {id for delivery in history.deliveries for id in delivery.released} - settled:
        yield "lost release", f"id {id}"
    logs = {record.log for record in history.final}
    accepted = {id for delivery in history.deliveries for id in delivery.accepted}
    for log in logs - {record.log for record in history.final if record.id in accepted}:
        yield "no acceptance", str(log)
    for log in logs - {commit.record.log for commit in history.commits if commit.seconds < math.inf}:
        yield "no commit", str(log)


def copies(history: History) -> Anomalies:
    counts = collections.Counter(record.source for record in history.final if record.topic == COPIES)
    for record in history.final:
        if record.topic == TRANSFERS and counts[record.id] != 1:
            yield "doubled copy" if counts[record.id] else "missing copy", str(record)
    kept = {record.id for record in history.final}
    committed = [write for write in history.writes if write.outcome == "committed" or any(record.id in kept for record in write.records)]
    inputs = collections.Counter(id for write in committed for id in write.inputs)
    yield from (("doubled input", f"id {id}") for id, count in inputs.items() if count > 1)


def restarts(history: History) -> Anomalies:
    yield from (("fatal error", str(restart)) for restart in history.restarts if restart.is_fatal and restart.error not in FENCED)


def expected_tables(history: History) -> dict[str, list[tuple[Any, ...]]]:
    expected = tables_of([tuple(payment(record.id).values()) for record in history.final if record.topic == PAYMENTS])
    return {**expected, "iceberg": list(expected["mirror"])}


def tables(history: History) -> Anomalies:
    for kind, rows in expected_tables(history).items():
        expected = collections.Counter(rows)
        actual = collections.Counter(history.tables.get(kind, []))
        yield from (("missing row", f"{row} in {kind}") for row in expected - actual)
        yield from (("extra row", f"{row} in {kind}") for row in actual - expected)


def leaks(history: History) -> Anomalies:
    """Compares the least use in the last quarter of a process's samples with the usual use in the first."""
    for process, samples in history.samples.items():
        if samples[-1].seconds - samples[0].seconds < LEAK_SECONDS_MIN:
            continue
        quarter = max(len(samples) // 4, 1)
        for resource, slack in LEAK_SLACK.items():
            values = [getattr(sample, resource) for sample in samples]
            early = statistics.median(values[:quarter])
            late = min(values[-quarter:])
            if late > 2 * early + slack:
                yield f"leak of {resource}", f"{process}: from {early:.0f} to {late:.0f}"
