"""Producers and a reader that run during the faults of a cluster, and the check of their records."""
import collections
import contextlib
import random

from load import PARTITIONS, Idempotent, Reader, Transactional, at_work, nothing_is_lost
from nodes import wait_for


@contextlib.contextmanager
def checked_load(cluster, what, weight=0):
    """Yields a function that waits until every producer has got further. At the end nothing may be lost, duplicated or out of
    order, and the replicas of each partition must be equal byte for byte."""
    for topic in "plain", "txn":
        cluster.create(topic, PARTITIONS)
    # With several batches in flight, librdkafka can write one twice when Apache Kafka becomes the leader (docs/operations/cluster.md).
    plain = Idempotent(cluster.bootstrap, "i", weight=weight, pause=0.002, in_flight=1 if cluster.apache else 5, config=cluster.client)
    transactional = Transactional(cluster.bootstrap, "t", random.Random(0), config=cluster.client)
    reader = Reader(cluster.bootstrap, cluster.client)
    reader.start()

    def progress():
        # Beyond all that is queued, so that each partition has taken part.
        sent, committed = plain.sent + 30, transactional.count() + 150
        wait_for("acknowledgements", lambda: transactional.wrong or (plain.count() > sent and transactional.count() > committed))

    try:
        with at_work([plain, transactional]):
            progress()
            yield progress
            progress()
        # A commit returns before its markers are written; a new epoch waits for them.
        transactional.introduced()
        cluster.wait_until_in_sync()
    finally:
        reader.stop.set()
    nothing_is_lost([plain], [transactional], reader.to_the_end())
    replicas = [[(cluster.nodes[node], topic, p.id) for node in p.replicas] for topic in ("plain", "txn") for p in cluster.partitions(topic).values()]
    wait_for("equal replicas", lambda: all(len({node.log_bytes(*at) for node, *at in same}) == 1 for same in replicas), 30)
    print(f"\n{what}: {plain.count()} records, the slowest {plain.slowest:.1f} s; "
          f"transactions {dict(collections.Counter(transactional.outcome.values()))}")
