"""Sends each request in each version as users with no right, with the needed ones, and with others."""
import json
import re

from differential import steps
from differential.session import Session, error_codes
from differential.suite import VERSIONS

from .requests import BETWEEN_NODES, TO_BROKER, to_controller
from .secured import DENY, LITERAL, PREFIXED, acl

SUPPORTED = {"Topic": "Read Write Create Delete Alter Describe DescribeConfigs AlterConfigs", "TransactionalId": "Write Describe",
             "Group": "Read Delete Describe DescribeConfigs AlterConfigs",
             "Cluster": "Create Delete Alter Describe ClusterAction DescribeConfigs AlterConfigs IdempotentWrite"}
RIGHTS = {resource + operation: (operation, resource) for resource, operations in SUPPORTED.items() for operation in operations.split()}
PATTERNS = {"Topic": [("case-", PREFIXED), ("shared", LITERAL), ("markers", LITERAL)], "Group": [("case-", PREFIXED)],
            "TransactionalId": [("case-", PREFIXED)], "Cluster": [("kafka-cluster", LITERAL)]}
DENIALS = {29, 30, 31, 53}


def user_with(rights):
    return "_".join(sorted(rights)) or "none"


def users_of(needs, is_newest):
    """In the newest version also those with another right in place of a needed one, and those who are denied one right of all."""
    lacking = [set(needs) - {right} for right in needs]
    users = [user_with(rights) for rights in [(), *lacking, *([right] for right in RIGHTS), needs]]
    if is_newest:
        users += [user_with({*rights, other}) for rights in lacking for other in RIGHTS] + [f"not_{right}" for right in RIGHTS]
    return list(dict.fromkeys(users))


USERS = sorted({user for request in TO_BROKER for user in users_of(request.needs, True)})


def acls_of(user):
    named = [acl(user, operation, resource, *pattern) for right, (operation, resource) in RIGHTS.items() if right in user.split("_")
             for pattern in PATTERNS[resource]]
    if not user.startswith("not_"):
        return named
    everything = [acl(user, "All", resource, *pattern) for resource, patterns in PATTERNS.items() for pattern in patterns]
    return everything + [{**entry, "PermissionType": DENY} for entry in named]


def prepare(runner):
    session = Session(runner.connection, runner.variables, "rights")
    session.succeed("CreateAcls", 3, {"Creations": [entry for user in USERS for entry in acls_of(user)]})
    steps.create_topic(session, "hidden")
    session.succeed("OffsetCommit", 8, {**steps.OFFSETS, "GroupId": "hidden"})
    session.succeed("InitProducerId", 4, {**steps.INIT, "TransactionalId": "hidden"})
    runner.variables = session.variables


def answers(runner, label, template, version, connections):
    """Yields each user's result. The super user prepares a state, which serves until a request has changed it."""
    session = None
    for index, (user, connection) in enumerate(connections.items()):
        if not session:
            session = Session(runner.connection, runner.variables, f"{label} {user}")
            session.volatile.update(template.volatile)
            for step in template.setup:
                step(session)
            body, previous = session.resolve(template.body), None

        result = {"response": connection.call(template.api, version, body)}
        is_over = index == len(connections) - 1 or template.check and not DENIALS & set(error_codes(result))
        # A share session has a new epoch also when a topic is denied.
        is_over = is_over or body.get("ShareSessionEpoch") and not result["response"]["ErrorCode"]
        if is_over or user == "none":
            result.update((step.__name__, step(session)) for step in template.check)
        if result != previous:
            # Apache Kafka's message has the whole request and its connection.
            text = re.sub(r"Request Request\(.*?\) needs", f"Request {template.api} needs", json.dumps(session.normalize("", result)))
        previous = result
        yield user, text

        if is_over:
            for request in session.cleanup:
                session.call(*request)
            session = None


def results(runner, connect):
    """Label -> result as JSON -> the users who got it."""
    prepare(runner)
    found = {}
    for role, requests, versions in ("broker", TO_BROKER, VERSIONS), ("controller", to_controller(), {**VERSIONS, **BETWEEN_NODES}):
        for template, needs in requests:
            first, last = versions[template.api]
            for version in range(max(first, template.since), last + 1):
                label = f"{template.api} v{version} {template.name}, to the {role}"
                connections = {user: connect(user, role) for user in users_of(needs, version == last)}
                for user, result in answers(runner, label, template, version, connections):
                    found.setdefault(label, {}).setdefault(result, []).append(user)
    return found
