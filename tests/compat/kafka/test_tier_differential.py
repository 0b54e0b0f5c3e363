"""Tiered topics against the recorded responses of Apache Kafka with its local tier. See docs/development/differential.md."""
import os
import time

import pytest
import tiers
from differential.suite import recording
from differential.tier_histories import STEPS, History, try_settings
from differential.wire import Connection
from peers import ApacheKafka
from server import Andiron

pytestmark = [pytest.mark.kafka, pytest.mark.usefixtures("java")]

SETTINGS, HISTORIES, SAMPLE = 500, 60, 4
# For how long the responses must stay the same before they are recorded.
QUIET_SECONDS = 4


@pytest.fixture(scope="module")
def recorded():
    yield from recording("tier")


@pytest.fixture(scope="module")
def connection(apache, binary, tmp_path_factory):
    folder, same = tmp_path_factory.mktemp("broker"), {**tiers.ONE_BROKER, "transaction.state.log.num.partitions": 1}
    if apache:
        server = ApacheKafka(folder, overrides={**same, **tiers.local_tier_of_kafka(folder / "tier")})
        server.release = "kafka-tier"
    else:
        server = Andiron(binary, folder, overrides=tiers.overrides({**same, **tiers.in_folder(folder / "tier"), "andiron.fsync": "false"}))
    connection = Connection(server.start().bootstrap)
    connection.call("FindCoordinator", 3, {"Key": "any", "KeyType": 1})
    yield connection
    server.kill()
    assert "panicked" not in server.said()


def test_settings(apache, connection, recorded):
    results = [try_settings(connection, seed) for seed in range(SETTINGS)]
    if apache and os.environ.get("UPDATE"):
        recorded["settings"] = results
    assert [(actual, expected) for actual, expected in zip(results, recorded["settings"], strict=True) if actual != expected][:5] == []


def when_quiet(histories):
    before, now = None, [history.observe() for history in histories]
    while before != now:
        time.sleep(QUIET_SECONDS)
        before, now = now, [history.observe() for history in histories]
    return now


def is_accepted(history, name, value, expected):
    """Kafka looks for the greatest timestamp only in local segments, and a search may miss records behind deleted ones."""
    kind, number = name.split()
    if value == expected[name] or (name == "list -3" and expected["list -2"] != expected["list -4"]):
        return True
    start = expected["list -2"][1]
    return kind == "search" and start > 0 and value[0] == 0 and value[1] >= 0 and history.is_first(value[1], int(number), start)


def differences(history, expected, deadline):
    """Those that are left once the broker has had time to copy and delete."""
    while True:
        found = {name: (expected[name], value) for name, value in history.observe().items() if not is_accepted(history, name, value, expected)}
        if not found or time.monotonic() > deadline:
            return found
        time.sleep(0.05)


@pytest.mark.parametrize("seeds", [pytest.param(range(SAMPLE), id="sample"),
                                   pytest.param(range(SAMPLE, HISTORIES), id="rest", marks=pytest.mark.wide)])
def test_histories(apache, seeds, connection, recorded):
    if apache and not os.environ.get("UPDATE"):
        pytest.skip("Kafka's retention depends on a race, so its histories are only recorded")
    histories, failed = [History(connection, seed) for seed in seeds], []
    for step in range(STEPS):
        changes = [history.step() for history in histories]
        if apache:
            recorded.update({f"{history.seed} {step}": observed for history, observed in zip(histories, when_quiet(histories))})
            continue
        deadline = time.monotonic() + 30
        for history, change in list(zip(histories, changes)):
            before, expected = (recorded[f"{history.seed} {at}"] for at in (max(step - 1, 0), step))
            start = expected["list -2"][1]
            # Kafka sometimes deletes records within retention.bytes.
            if change != "delete_records" and start > before["list -2"][1] and history.has_lost(start):
                histories.remove(history)
            elif found := differences(history, expected, deadline):
                failed.append(f"seed {history.seed}, step {step}, {change} (recorded, now): {found}")
                histories.remove(history)
    assert not failed, "\n".join(failed)
    assert len(histories) >= len(seeds) * 0.7
    print(f"{len(histories)} of {len(seeds)} histories were compared to their end")
