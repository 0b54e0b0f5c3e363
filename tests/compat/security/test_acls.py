"""With an authorizer, Andiron answers each user as Apache Kafka does. See docs/development/differential.md."""
import json
import lzma
import os
import pathlib
import re

import pytest
from authorization import generated, matrix, scenarios
from authorization.secured import secured
from differential.compare import unlisted
from differential.wire import schemas
from peers import KAFKA_VERSION

pytestmark = [pytest.mark.kafka, pytest.mark.usefixtures("java")]

SUITES = {"matrix": (matrix, {}), "scenarios": (scenarios, {}), "generated": (generated, {}),
          "generated-open": (generated, {"allow.everyone.if.no.acl.found": "true"})}
# The differences in docs/operations/acls.md, as patterns for "label: difference".
LISTED = re.compile(r"DescribeUserScramCredentials .* to the controller: |.* foreign.*ErrorCode: (77 -> 102|0 -> 77)$"
                    r"|UpdateRaftVoter .*CurrentLeader|CreateAcls .*Host='': "
                    # Apache Kafka leaves out a permitted partition while it loads its share state. Neither has records here.
                    r'|ShareFetch v. mixed.*: response.Responses: (?!.*"FirstOffset").*"ErrorCode": 29.* -> .*"ErrorCode": 29')


def recording(suite):
    return pathlib.Path(__file__).parent / f"authorization/kafka-{KAFKA_VERSION}-{suite}.json.xz"


def recorded(suite):
    return json.loads(lzma.decompress(recording(suite).read_bytes()))


def run(suite, binary, folder):
    module, settings = SUITES[suite]
    with secured(binary, folder, module.USERS, settings) as (runner, connect):
        return module.results(runner, connect)


def by_user(results):
    return {user: result for result, users in results.items() for user in users}


def assert_equal(expected, actual):
    assert expected.keys() == actual.keys(), "the cases have changed: record Apache Kafka's responses again"
    found = {}
    for label in expected:
        theirs, ours, (api, case) = by_user(expected[label]), by_user(actual[label]), label.split(" ", 1)
        for user in (user for user in theirs if theirs[user] != ours[user]):
            for text in unlisted(api, case, json.loads(theirs[user]), json.loads(ours[user])):
                if not LISTED.match(f"{label}: {text}"):
                    found.setdefault((api, text), f"{label}, as {user}: {text[:400]}")
    assert not found, f"{len(found)} differences (recorded -> now), the first of each kind: " + "\n".join(found.values())


@pytest.mark.wide
@pytest.mark.parametrize("suite", SUITES)
def test_apache_kafka_authorizes_as_recorded(suite, tmp_path):
    results = run(suite, None, tmp_path)
    if os.environ.get("UPDATE"):
        recording(suite).write_bytes(lzma.compress(json.dumps(results).encode()))
    assert_equal(recorded(suite), results)


@pytest.mark.parametrize("suite", SUITES)
def test_andiron_authorizes_as_apache_kafka(suite, binary, tmp_path):
    assert_equal(recorded(suite), run(suite, binary, tmp_path))


def test_the_matrix_has_every_offered_version(binary, tmp_path):
    names = {schema["apiKey"]: name.removesuffix("Request") for name, schema in schemas().items() if schema["type"] == "request"}
    tried = {(words[0], words[1], words[-1]) for words in map(str.split, recorded("matrix"))}
    with secured(binary, tmp_path, ["none"]) as (_, connect):
        offered = {(names[api["ApiKey"]], f"v{version}", role) for role in ("broker", "controller")
                   for api in connect("none", role).call("ApiVersions", 0, {})["ApiKeys"]
                   for version in range(api["MinVersion"], api["MaxVersion"] + 1)}

    # SASL precedes authorization, and these versions of Produce are only advertised.
    assert {one for one in offered - tried if not one[0].startswith("Sasl")} == {("Produce", f"v{version}", "broker") for version in range(3)}
