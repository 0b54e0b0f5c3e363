"""A few of Apache Kafka's own integration tests. `cargo xtask kafka` runs them all."""
import pytest
from kafka_suite.running import run_class

pytestmark = pytest.mark.kafka

TESTS = {"kafka.server.WriteTxnMarkersRequestTest": ["testDelayedWriteTxnMarkersShouldNotCommitTxnOffsetWithNewConsumerGroupProtocol"],
         "org.apache.kafka.clients.admin.AdminFenceProducersTest": ["testFenceBeforeProducerCommit"]}


@pytest.mark.parametrize("name", TESTS)
def test_kafkas_own_tests_pass(binary, tmp_path, name):
    tests = [f"{name}.{method}" for method in TESTS[name]]
    results = run_class(str(binary), tests, tmp_path / "run")
    assert results == dict.fromkeys(tests)
