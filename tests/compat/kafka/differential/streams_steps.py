"""Ordinary requests and steps for streams groups."""
from __future__ import annotations

from typing import Any

from .session import Session

NO_TASKS: dict[str, list[object]] = {"ActiveTasks": [], "StandbyTasks": [], "WarmupTasks": []}
SUBTOPOLOGY = {"SubtopologyId": "0", "SourceTopics": ["shared"]}
JOIN = {"GroupId": "$name", "MemberId": "member", "RebalanceTimeoutMs": 60_000, "ProcessId": "process", **NO_TASKS,
        "Topology": {"Subtopologies": [SUBTOPOLOGY]}, "ClientTags": []}


def streams_group_state(session: Session) -> Any:
    return session.call("StreamsGroupDescribe", 1, {"GroupIds": ["$name"]})


def joined(session: Session) -> None:
    session.variables.update({"$member": "member", "$epoch": session.succeed("StreamsGroupHeartbeat", 1, JOIN)["MemberEpoch"]})
