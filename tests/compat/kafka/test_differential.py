"""Every API and version, with ordinary, odd and impossible values: Andiron's responses are Apache Kafka's. See docs/development/differential.md."""
import os

import pytest
from differential import steps
from differential.batches import Batch, record
from differential.compare import LISTED, first_unlisted, unlisted
from differential.session import Session
from differential.suite import COMPAT, HISTORIES, SETTINGS, VERSIONS, Runner, cases_of, recording
from differential.wire import frame, read_number
from peers import ApacheKafka
from server import Andiron

pytestmark = [pytest.mark.kafka, pytest.mark.usefixtures("java")]

# How many histories of each kind run without --full.
SAMPLE = 5


@pytest.fixture(scope="module")
def recorded():
    """API -> label of the case -> Apache Kafka's result, and kind of history -> its label -> its steps."""
    yield from recording("kafka")


@pytest.fixture(scope="module")
def ours(binary, tmp_path_factory):
    settings = {**SETTINGS, "andiron.fsync": "false", "schema.registry.listeners": ""}
    server = Andiron(binary, tmp_path_factory.mktemp("andiron"), overrides=[f"{name}={value}" for name, value in settings.items()]).start()
    try:
        yield Runner(server)
    finally:
        server.kill()
    assert "panicked" not in server.said()


@pytest.fixture(scope="module")
def theirs(tmp_path_factory):
    server = ApacheKafka(tmp_path_factory.mktemp("kafka"), overrides=SETTINGS).start()
    try:
        yield Runner(server)
    finally:
        server.kill()


def assert_equal(api, expected, actual):
    assert expected.keys() == actual.keys(), "the cases have changed: record Apache Kafka's responses again"
    found = [f"{label}: {text[:500]}" for label in expected for text in unlisted(api, label, expected[label], actual[label])]
    assert not found, f"{len(found)} differences (recorded -> now):\n" + "\n".join(found[:30])


@pytest.mark.wide
@pytest.mark.parametrize("api", VERSIONS)
def test_apache_kafka_responds_as_recorded(api, theirs, recorded):
    results = theirs.results(api)
    if os.environ.get("UPDATE"):
        recorded[api] = results
    assert_equal(api, recorded[api], results)


@pytest.mark.parametrize("api", VERSIONS)
def test_andiron_responds_as_apache_kafka(api, ours, recorded):
    assert_equal(api, recorded[api], ours.results(api))


def assert_same_histories(kind, expected, actual):
    assert actual.keys() <= expected.keys(), "the histories have changed: record Apache Kafka's responses again"
    found = [text[:1500] for label in actual if (text := first_unlisted(kind.__name__, label, expected[label], actual[label]))]
    assert not found, f"{len(found)} histories differ (recorded -> now):\n" + "\n".join(found[:10])


@pytest.mark.wide
@pytest.mark.parametrize("kind", HISTORIES)
def test_apache_kafka_has_the_recorded_histories(kind, theirs, recorded):
    histories = theirs.histories(kind, range(HISTORIES[kind]))
    if os.environ.get("UPDATE"):
        recorded[kind.__name__] = histories
    assert_same_histories(kind, recorded[kind.__name__], histories)


@pytest.mark.parametrize("seeds", [pytest.param(slice(SAMPLE), id="sample"), pytest.param(slice(SAMPLE, None), id="rest", marks=pytest.mark.wide)])
@pytest.mark.parametrize("kind", HISTORIES)
def test_andiron_has_the_histories_of_apache_kafka(kind, seeds, ours, recorded):
    assert_same_histories(kind, recorded[kind.__name__], ours.histories(kind, range(HISTORIES[kind])[seeds]))


def test_every_version_has_cases():
    cases = {api: cases_of(api) for api in VERSIONS}
    for api, (first, last) in VERSIONS.items():
        assert {case.version for case in cases[api]} == set(range(first, last + 1)), api
        assert len({case.label for case in cases[api]}) == len(cases[api]), f"two cases of {api} have the same label"
    assert sum(map(len, cases.values())) >= 3000


def test_accepted_differences_are_documented():
    assert [words for words, _, _ in LISTED if words not in COMPAT] == []


def test_a_delayed_fetch_does_not_see_later_requests_of_its_connection(ours):
    connection = ours.connection
    session = Session(connection, ours.variables, "pipelined")
    steps.topic(session)
    fetch, produce = session.resolve([steps.fetch("$name", MaxWaitMs=300, MinBytes=1), steps.produce(Batch())])
    connection.socket.sendall(frame("Fetch", 11, fetch, 1) + frame("Produce", 8, produce, 2))
    fetched, _ = (connection.input.read(read_number(connection.input, ">i")) for _ in range(2))
    assert record(0) not in fetched
    assert record(0) in steps.log_contents(session)["Responses"][0]["Partitions"][0]["Records"]
