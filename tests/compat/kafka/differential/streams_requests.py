"""Requests of streams groups."""
from __future__ import annotations

from collections.abc import Iterator

from .cases import Template
from .coordinator_requests import FEW_VALUES, GROUPS, IDS, in_states
from .steps import send
from .streams_steps import JOIN, NO_TASKS, SUBTOPOLOGY, joined, streams_group_state


def heartbeats() -> Iterator[Template]:
    api, check = "StreamsGroupHeartbeat", [streams_group_state]
    details = {"UserEndpoint": {"Host": "host", "Port": 1}, "ClientTags": [{"Key": "zone", "Value": "a"}]}
    timeouts = {"RebalanceTimeoutMs": [-2, -1, 0]}
    yield Template(api, "join", {**JOIN, **details}, (), check, values={"GroupId": IDS, **timeouts},
                   more={"SourceTopics": ["__consumer_offsets"]})
    yield Template(api, "join without a topology", {**JOIN, "Topology": None}, (), check, vary=())

    # The internal topics exist, so that no case creates one. The histories do.
    internal = {"Name": "markers", "TopicConfigs": [{"Key": "cleanup.policy", "Value": "compact"}]}
    topologies = {
        "changelog": [{**SUBTOPOLOGY, "StateChangelogTopics": [internal]}],
        "repartition": [{"SubtopologyId": "1", "RepartitionSourceTopics": [internal]}, {**SUBTOPOLOGY, "RepartitionSinkTopics": ["markers"]}],
        "copartitioned": [{**SUBTOPOLOGY, "SourceTopics": ["shared", "markers"], "CopartitionGroups": [{"SourceTopics": [0, 1]}]}],
        "pattern": [{**SUBTOPOLOGY, "SourceTopicRegex": ["shared"]}]}
    for name, subtopologies in topologies.items():
        yield Template(api, name, {**JOIN, "Topology": {"Subtopologies": subtopologies}}, (), check, since=1,
                       vary=["Name", "Partitions", "ReplicationFactor", "StateChangelogTopics", "RepartitionSourceTopics", "SourceTopics"],
                       values={"Name": ["", "$name é/?", "__consumer_offsets"], "Partitions": [-1, 1, 2], "ReplicationFactor": [-1, 1],
                               "SourceTopics": [-1, 2] if name == "copartitioned" else []})

    offsets = [{"SubtopologyId": "0", "Partition": 0, "Offset": 1}]
    member = {"GroupId": "$name", "MemberId": "member", "MemberEpoch": "$epoch", "TaskOffsets": offsets, "TaskEndOffsets": offsets,
              **NO_TASKS, "ActiveTasks": [{"SubtopologyId": "0", "Partitions": [0, 1]}]}
    yield Template(api, "member", member, [joined], check, values=timeouts, more={"MemberEpoch": [3]})
    yield Template(api, "member with a topology", {**member, "Topology": JOIN["Topology"]}, [joined], check, vary=())
    yield Template(api, "second member", {**JOIN, "MemberId": "other"}, [joined], check, vary=["Epoch", "SourceTopics", "ProcessId"], since=1)
    static = {**JOIN, "InstanceId": "instance"}
    for name in "member", "other":
        yield Template(api, f"instance id of {name}", {**static, "MemberId": name}, [send(api, 1, static)], check, vary=["MemberEpoch"])
    for name, setup in GROUPS.items():
        yield Template(api, name, {**JOIN, "MemberId": "other"}, setup, check, vary=["MemberEpoch"], values=FEW_VALUES, since=1)


TEMPLATES = [*heartbeats(), *in_states({"streams group": (), **GROUPS}, "StreamsGroupDescribe", {"GroupIds": ["$name"]})]
