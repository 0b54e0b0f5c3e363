"""Ordinary requests and steps for share groups and for the share coordinator."""
from __future__ import annotations

from typing import Any

from . import steps
from .session import Session
from .steps import id_of

Body = dict[str, Any]
GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
SESSION_NOT_FOUND = 122
JOIN = {"GroupId": "$name", "MemberId": "member", "SubscribedTopicNames": ["shared"]}
# Apache Kafka loads a share partition while its first fetch waits. That fetch must have records to return.
PATIENT = {"MaxWaitMs": 15_000, "MinBytes": 1}
ALL_OFFSETS = {"Groups": [{"GroupId": "$name", "Topics": None}]}


def acknowledged(first: int, last: int, *types: int) -> Body:
    return {"FirstOffset": first, "LastOffset": last, "AcknowledgeTypes": list(types)}


def in_session(epoch: int, topic: str, batches: dict[int, list[Body]], **fields: object) -> Body:
    """A ShareFetch or ShareAcknowledge, with the acknowledgements for each partition."""
    partitions = [{"PartitionIndex": index, "AcknowledgementBatches": some} for index, some in batches.items()]
    return {"GroupId": "$name", "MemberId": "member", "ShareSessionEpoch": epoch, "MaxRecords": 2, "BatchSize": 2,
            "Topics": [{"TopicId": id_of(topic), "Partitions": partitions}] if partitions else [], **fields}


def start_at(topic: str, *offsets: int) -> Body:
    partitions = [{"PartitionIndex": index, "StartOffset": offset} for index, offset in enumerate(offsets)]
    return {"GroupId": "$name", "Topics": [{"TopicName": topic, "Partitions": partitions}]}


def of_state(topic: str = "shared", **fields: object) -> Body:
    """A request to the share coordinator."""
    return {"GroupId": "$name", "Topics": [{"TopicId": id_of(topic), "Partitions": [{"Partition": 0, **fields}]}]}


def share_offsets(session: Session) -> Any:
    return session.call("DescribeShareGroupOffsets", 1, ALL_OFFSETS)


def share_group_state(session: Session) -> Any:
    """Waits until the subscribed partitions have their state, which a coordinator makes after its response to a heartbeat."""
    response = session.call("ShareGroupDescribe", 1, {"GroupIds": ["$name"]})
    names = {name for member in response["Groups"][0]["Members"] for name in member["SubscribedTopicNames"]}
    topics = session.call("Metadata", 12, {"Topics": [{"Name": name} for name in names], "AllowAutoTopicCreation": False})["Topics"]
    wanted = {(topic["TopicId"], len(topic["Partitions"])) for topic in topics if topic["Partitions"]}
    session.until("DescribeShareGroupOffsets", 1, ALL_OFFSETS,
                  lambda found: wanted <= {(topic["TopicId"], len(topic["Partitions"])) for topic in found["Groups"][0]["Topics"]})
    return response


def stored_state(session: Session) -> Any:
    return [session.call("ReadShareGroupStateSummary", 1, of_state()), session.call("ReadShareGroupState", 0, of_state(LeaderEpoch=-1))]


def await_releases(session: Session) -> None:
    """Apache Kafka releases the records of a closed session after its response. Its calls to the share coordinator go in turns."""
    for _ in range(3):
        share_offsets(session)


def joined(session: Session) -> None:
    epoch = session.succeed("ShareGroupHeartbeat", 1, JOIN)["MemberEpoch"]
    share_group_state(session)
    epoch = session.succeed("ShareGroupHeartbeat", 1, {**JOIN, "MemberEpoch": epoch})["MemberEpoch"]
    session.variables.update({"$member": "member", "$epoch": epoch})


def close_afterwards(session: Session) -> None:
    session.cleanup.append(("ShareAcknowledge", 2, in_session(-1, "shared", {})))


started = steps.send("AlterShareGroupOffsets", 0, start_at("shared", 2, 0))
# The member holds offsets 2 and 3 of `shared`; 4 and 5 are available. Apache Kafka unlocks the partition just after its response.
HOLDING = (started, close_afterwards, steps.send("ShareFetch", 2, in_session(0, "shared", {0: []}, **PATIENT)), share_offsets)
