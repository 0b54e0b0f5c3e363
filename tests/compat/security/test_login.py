"""Logins, valid and invalid: Andiron responds as Apache Kafka does. With UPDATE=1 the cases `apache` record its responses."""
import concurrent.futures
import json
import os
import pathlib

import pytest
from login import principals, sasl, stores
from login.exchange import Exchange
from peers import KAFKA_VERSION
from secured import AUTHORIZER, Broker

pytestmark = [pytest.mark.kafka, pytest.mark.usefixtures("java")]

RECORDING = pathlib.Path(__file__).parent / f"login/kafka-{KAFKA_VERSION}.json"
# (group, case) -> the case whose recorded responses Andiron gives instead. compatibility-kafka.md lists these differences.
ANSWERED_AS = {("SCRAM", "unknown user"): "wrong password", ("SCRAM", "final message c=biws,r=nonce{nonce}"): "SHA-512",
               ("SCRAM", "final message c=biws,r={nonce},x=1"): "SHA-512", ("OAUTHBEARER", "scope=''"): "scope='a b'"}
# Case -> Andiron's responses, where no other case has them.
OWN_ANSWERS = {"ApiVersions with an invalid name, then with a valid one": ["ApiVersions: ErrorCode=42", "ApiVersions: connection closed"],
               "EXTERNAL | no key": [42], "INTERNAL | no key": [42]}
# Both brokers close the connection at the same step, but only one of them sends an error first.
CLOSED_DIFFERENTLY = {"handshake, Metadata", "Metadata after the handshake", "with an unknown mechanism", "proof ',p='", "proof ',p=AAAA'",
                      repr("n,,\1auth=Basic {}\1\1")}


def recorded():
    return json.loads(RECORDING.read_text())


def without_error(lines):
    return [line.split(": ", 1)[1] for line in lines if "ErrorCode" not in line and "Brokers=0" not in line]


def assert_as_recorded(group, actual, apache):
    if apache and os.environ.get("UPDATE"):
        RECORDING.write_text(json.dumps({**recorded(), group: actual}, indent=1) + "\n")

    results = recorded()[group]
    assert results.keys() == actual.keys(), "the cases have changed: record Apache Kafka's responses again"
    expected = results if apache else {case: OWN_ANSWERS.get(case, results[ANSWERED_AS.get((group, case), case)]) for case in results}
    for case in CLOSED_DIFFERENTLY & results.keys():
        expected[case], actual[case] = without_error(expected[case]), without_error(actual[case])
    different = [f"{case}\n  recorded: {expected[case]}\n  now:      {actual[case]}" for case in actual if actual[case] != expected[case]]
    assert not different, "\n".join(different)


@pytest.fixture(scope="module")
def broker(binary, apache, issuer, tmp_path_factory):
    with Broker(binary, tmp_path_factory.mktemp("login"), apache) as broker:
        sasl.listen(broker, issuer)
        stores.listen(broker)
        yield broker.start()


@pytest.mark.parametrize("group", sasl.GROUPS)
def test_sasl_exchanges_are_answered_as_recorded(broker, apache, issuer, group):
    listener, cases = sasl.GROUPS[group]
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        lines = pool.map(lambda steps: Exchange(broker.addresses[listener], issuer).run(steps), cases.values())
    assert_as_recorded(group, dict(zip(cases, lines, strict=True)), apache)


def test_changes_of_stores_are_validated_as_recorded(broker, apache):
    assert_as_recorded("stores", stores.results(broker), apache)


def test_certificates_have_the_recorded_principals(binary, apache, tmp_path):
    with Broker(binary, tmp_path, apache, {**AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}) as broker:
        principals.listen(broker)
        broker.start()
        if apache:
            assert_as_recorded("principals", principals.results(broker, principals.by_delegation_token), apache)
        identify = principals.by_acls(broker, set(recorded()["principals"].values()))
        assert_as_recorded("principals", principals.results(broker, identify), apache=False)
