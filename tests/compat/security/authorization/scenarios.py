"""Rights and quotas over several requests, and the limits of the ACL requests."""
import json

from differential import steps
from differential.batches import Batch, record
from differential.session import Session, error_codes

from .secured import EVERY_ACL, acl, grant

USERS = ["alice", "bob"]


def revoked_in_a_fetch_session(session, connect):
    read = acl("alice", "Read", "Topic", "shared")
    for version in 12, 17:
        grant(session, read)
        opened = connect("alice").call("Fetch", version, session.resolve(steps.fetch("shared", 4, SessionEpoch=0)))
        session.succeed("DeleteAcls", 3, {"Filters": [EVERY_ACL]})
        steps.await_metadata(session)
        yield connect("alice").call("Fetch", version, {"SessionId": opened["SessionId"], "SessionEpoch": 1})
        grant(session, read)
        yield connect("alice").call("Fetch", version, {"SessionId": opened["SessionId"], "SessionEpoch": 2})


def subscribed_by_pattern(session, connect):
    grant(session, acl("bob", "Read", "Group", "$name"), acl("bob", "Describe", "Topic", "markers"))
    join = session.resolve({**steps.CONSUMER_JOIN, "SubscribedTopicNames": None, "SubscribedTopicRegex": "shared|markers"})
    as_bob = Session(connect("bob"), {}, "bob")
    yield as_bob.until("ConsumerGroupHeartbeat", 1, join, lambda response: response["Assignment"]["TopicPartitions"])["Assignment"]


def quotas_of_one_user(session, connect):
    session.succeed("AlterClientQuotas", 1, steps.alter_quota("alice", 1024.0, "user"))
    session.succeed("AlterClientQuotas", 1, steps.alter_quota("alice", 0.001, "user", "controller_mutation_rate"))
    grant(session, acl("*", "All", "Topic", "*"))
    for user in USERS:
        write = steps.produce(Batch((record(0, value=bytes(20_000)),)), "markers")
        for api, body in ("Produce", write), ("CreateTopics", steps.new_topic(f"{user}1")), ("CreateTopics", steps.new_topic(f"{user}2")):
            response = connect(user).call(api, 7, session.resolve(body))
            yield {"user": user, "throttled": response["ThrottleTimeMs"] > 0, "errors": error_codes(response)}
            # A throttled connection is not read from.
            connect(user).close()


def limits(session, _):
    def distinct(results):
        return list({json.dumps({**result, "MatchingAcls": len(result.get("MatchingAcls", []))}) for result in results})

    many = [acl("many", "Read", "Group", f"group-{number}") for number in range(10_001)]
    # Apache Kafka takes quadratic time for one request.
    for first in range(0, len(many), 500):
        grant(session, *many[first:first + 500])
    for name in None, "group-0", None:
        selection = {**EVERY_ACL, "ResourceNameFilter": name, "PrincipalFilter": "User:many"}
        yield distinct(session.call("DeleteAcls", 3, {"Filters": [selection]})["FilterResults"])
    yield session.call("CreateAcls", 3, {"Creations": [acl("long", "Read", "Group", "x" * 2**15)]})


def results(runner, connect):
    """In the form of the matrix's results."""
    found = {}
    for scenario in revoked_in_a_fetch_session, subscribed_by_pattern, quotas_of_one_user, limits:
        session = Session(runner.connection, runner.variables, scenario.__name__)
        for step, result in enumerate(scenario(session, connect)):
            found[f"{scenario.__name__} step {step}"] = {json.dumps(session.normalize("", result)): ["its user"]}
    return found
