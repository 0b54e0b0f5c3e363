"""All cases, and a broker that is ready to run them."""
import json
import lzma
import os
import pathlib
import re

from peers import KAFKA_VERSION

from . import admin_requests, coordinator_requests, record_requests, share_requests, steps, streams_requests
from .cases import cases
from .delivery_histories import DeadLetters, Delivery
from .group_histories import ShareMembers, ShareState, Streams
from .session import NODE, Session
from .wire import Connection

COMPAT = (pathlib.Path(__file__).resolve().parents[4] / "docs/reference/compatibility-kafka.md").read_text()
# A test of the crate `protocol` keeps this table equal to what the broker offers.
VERSIONS = {api: (int(first), int(last)) for api, first, last in re.findall(r"(?m)^\| \d+ \| (\w+) \| (\d+)-(\d+) \|$", COMPAT)}
TEMPLATES = [template for module in (record_requests, coordinator_requests, share_requests, streams_requests, admin_requests)
             for template in module.TEMPLATES]
# The kinds of histories, and how many of each are recorded.
HISTORIES = {Delivery: 100, DeadLetters: 6, ShareState: 30, ShareMembers: 30, Streams: 60}
SETTINGS = {"node.id": NODE, "log.retention.ms": -1, "log.roll.ms": 2**62, "group.initial.rebalance.delay.ms": 0,
            "offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1, "log.segment.delete.delay.ms": 1000,
            "log.index.size.max.bytes": 65536, "group.streams.initial.rebalance.delay.ms": 0,
            **{f"group.{kind}.assignment.interval.ms": 0 for kind in ("consumer", "share", "streams")},
            **{f"share.coordinator.state.topic.{name}": 1 for name in ("num.partitions", "replication.factor", "min.isr")}}


def recording(name):
    """The body of a fixture with Apache Kafka's recorded results. With UPDATE=1, it saves what the tests have made of them."""
    path = pathlib.Path(__file__).parent / f"{name}-{KAFKA_VERSION}.json.xz"
    results = json.loads(lzma.decompress(path.read_bytes()))
    yield results
    if os.environ.get("UPDATE"):
        path.write_bytes(lzma.compress(json.dumps(results).encode()))


def cases_of(api):
    return [case for template in TEMPLATES if template.api == api for case in cases(template, VERSIONS[api])]


class Runner:
    def __init__(self, server):
        self.connection = Connection(server.bootstrap)
        session = Session(self.connection, {"$log_dir": str(server.log_dir)}, "prepare")
        steps.prepare(session)
        self.variables = session.variables

    def run(self, case):
        return Session(self.connection, self.variables, f"{case.template.api} {case.label}").run(case)

    def history(self, kind, seed):
        """Its label, and its steps in the form of the recording."""
        history = kind(seed)
        return history.label, json.loads(json.dumps(history.run(Session(self.connection, self.variables, f"{kind.__name__} {seed}"))))

    def histories(self, kind, seeds):
        return dict(self.history(kind, seed) for seed in seeds)

    def results(self, api):
        return {case.label: self.run(case) for case in cases_of(api)}
