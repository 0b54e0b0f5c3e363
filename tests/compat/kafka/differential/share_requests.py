"""Requests of share groups: members, delivery, offsets, and the share coordinator."""
from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from . import steps
from .cases import Template
from .coordinator_requests import FEW_VALUES, GROUPS, IDS, in_states
from .session import Session
from .share_steps import (
    ACCEPT,
    ALL_OFFSETS,
    HOLDING,
    JOIN,
    PATIENT,
    RENEW,
    acknowledged,
    await_releases,
    close_afterwards,
    in_session,
    joined,
    of_state,
    share_group_state,
    share_offsets,
    start_at,
    started,
    stored_state,
)
from .steps import id_of, send


def members() -> Iterator[Template]:
    api, check = "ShareGroupHeartbeat", [share_group_state]
    yield Template(api, "join", JOIN, (), check, values={"GroupId": IDS})
    yield Template(api, "member", {**JOIN, "MemberEpoch": "$epoch", "SubscribedTopicNames": None}, [joined], check, more={"MemberEpoch": [3, 4]})
    yield Template(api, "subscription", {**JOIN, "MemberEpoch": "$epoch"}, [joined], check, vary=["SubscribedTopicNames"],
                   more={"SubscribedTopicNames": ["markers"]})
    for name, setup in GROUPS.items():
        yield Template(api, name, {**JOIN, "MemberId": "other"}, setup, check, vary=["MemberEpoch"], values=FEW_VALUES)
    yield from in_states({"share group": (), **GROUPS}, "ShareGroupDescribe", {"GroupIds": ["$name"]})


def left_over(session: Session) -> Any:
    """What another member gets. Whether Apache Kafka has unloaded the partition after a closed connection is a matter of time."""
    if not session.connection.socket:
        return None
    await_releases(session)
    session.cleanup.append(("ShareAcknowledge", 2, in_session(-1, "shared", {}, MemberId="other")))
    return session.call("ShareFetch", 2, in_session(0, "shared", {0: []}, MemberId="other", MaxRecords=10, BatchSize=10))


def delivery() -> Iterator[Template]:
    check, opening = [left_over, share_offsets], in_session(0, "shared", {0: []}, **PATIENT)
    ids = {"GroupId": [None, ""], "PartitionIndex": [-1, 2]}
    yield Template("ShareFetch", "new session", opening, [started, close_afterwards], values=ids,
                   vary=["GroupId", "MemberId", "ShareSessionEpoch", "TopicId", "PartitionIndex", "Partitions", "Topics"])
    yield Template("ShareFetch", "no group", {**opening, "MaxWaitMs": 3000}, [close_afterwards], vary=(), since=2)

    # A request that waits would do so to its end.
    values = {**ids, "GroupId": [None, "$name-unknown"], "MaxWaitMs": [-1, 1], "MinBytes": [-1, 1]}
    more = {"FirstOffset": [3, 4], "LastOffset": [2, 4, 6], "AcknowledgeTypes": [3, 4, 5], "ShareSessionEpoch": [3]}
    forgotten = [{"TopicId": id_of("shared"), "Partitions": [1]}]
    accepting = in_session(1, "shared", {0: [acknowledged(2, 3, ACCEPT)]})
    yield Template("ShareAcknowledge", "plain", accepting, HOLDING, check, values=values, more=more)
    # Apache Kafka fetches while it stores a release, so a fetch releases nothing here.
    yield Template("ShareFetch", "in a session", {**accepting, "ForgottenTopicsData": forgotten}, HOLDING, check,
                   values={**values, "AcknowledgeTypes": [-1, 0, 3, 4, 5]}, more={**more, "AcknowledgeTypes": []})
    yield Template("ShareFetch", "record limit", in_session(1, "shared", {}, ShareAcquireMode=1, MaxRecords=1), HOLDING, check,
                   vary=["MaxRecords", "BatchSize", "MaxBytes"], since=2)
    renewing = in_session(1, "shared", {0: [acknowledged(2, 3, RENEW, ACCEPT)]}, IsRenewAck=True, MaxBytes=0, MaxRecords=0)
    disabled = (steps.group_with({"share.renew.acknowledge.enable": "false"}), *HOLDING)
    for api in "ShareFetch", "ShareAcknowledge":
        yield Template(api, "renewal", renewing, HOLDING, check, vary=["IsRenewAck", "MaxBytes", "MaxRecords", "MaxWaitMs", "MinBytes"],
                       values=dict.fromkeys(["MaxBytes", "MaxRecords", "MaxWaitMs", "MinBytes"], [1]))
        yield Template(api, "renewal disabled", renewing, disabled, check, vary=(), since=2)
        yield Template(api, "closing", in_session(-1, "shared", {0: [acknowledged(2, 2, ACCEPT)]}), HOLDING, check, vary=["Topics", "MemberId"])


def offsets() -> Iterator[Template]:
    states = {"offsets only": (started,), **GROUPS}
    named = {"GroupId": "$name", "Topics": [{"TopicName": "shared", "Partitions": [0]}]}
    yield from in_states(states, "DescribeShareGroupOffsets", {"Groups": [named]}, more={"TopicName": ["markers"]})
    for name, setup in states.items():
        yield Template("DescribeShareGroupOffsets", f"all, {name}", ALL_OFFSETS, setup, vary=())
    yield from in_states(states, "AlterShareGroupOffsets", start_at("shared", 4), [share_offsets], values={"GroupId": IDS})
    yield from in_states(states, "DeleteShareGroupOffsets", named, [share_offsets], more={"TopicName": ["markers"]})
    yield Template("DeleteGroups", "share group without members", {"GroupsNames": ["$name"]}, [started], [share_offsets, stored_state], vary=())


def states() -> Iterator[Template]:
    batch = {"FirstOffset": 3, "LastOffset": 5, "DeliveryState": 2, "DeliveryCount": 1}
    initial = of_state(StateEpoch=1, StartOffset=1)
    write = of_state(StateEpoch=1, LeaderEpoch=1, StartOffset=2, DeliveryCompleteCount=3, StateBatches=[batch])
    written = [send("InitializeShareGroupState", 0, initial), send("ReadShareGroupState", 0, of_state(LeaderEpoch=1)),
               send("WriteShareGroupState", 1, write)]
    later = of_state(StateEpoch=1, LeaderEpoch=1, StartOffset=2, DeliveryCompleteCount=4, StateBatches=[{**batch, "FirstOffset": 5, "LastOffset": 6}])
    bodies = {"InitializeShareGroupState": of_state(StateEpoch=2, StartOffset=4), "ReadShareGroupState": of_state(LeaderEpoch=1),
              "WriteShareGroupState": later, "DeleteShareGroupState": of_state(), "ReadShareGroupStateSummary": of_state(LeaderEpoch=1)}
    for api, body in bodies.items():
        yield Template(api, "plain", body, written, [stored_state], values={"GroupId": IDS})
        yield Template(api, "no state", body, (), [stored_state], vary=())
    key = "$name:AAAAAAAAAAAAAAAAAAAAAg:0"
    keys = [f"a:{key}", key[:-2], f"{key}x", "$name:topic:0", key.replace("$name", " ")]
    yield Template("FindCoordinator", "share partition", {"KeyType": 2, "Key": key, "CoordinatorKeys": [key]}, vary=["CoordinatorKeys"],
                   more={"CoordinatorKeys": keys}, since=1)


TEMPLATES = [*members(), *delivery(), *offsets(), *states()]
