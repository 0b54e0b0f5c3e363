"""A few of Apache Kafka's own integration tests. `cargo xtask kafka` runs them all."""
import pytest
from kafka_suite.running import PORT_COUNT, run_class
from server import free_port

pytestmark = pytest.mark.kafka

TESTS = {"kafka.server.WriteTxnMarkersRequestTest": ["testDelayedWriteTxnMarkersShouldNotCommitTxnOffsetWithNewConsumerGroupProtocol"],
         "org.apache.kafka.clients.admin.AdminFenceProducersTest": ["testFenceBeforeProducerCommit"]}


@pytest.mark.parametrize("name", TESTS)
def test_kafkas_own_tests_pass(binary, tmp_path, name):
    tests = [f"{name}.{method}" for method in TESTS[name]]
    results = run_class(str(binary), tests, tmp_path / "run", [free_port() for _ in range(PORT_COUNT)])
    assert results == dict.fromkeys(tests)
