"""Members of share groups and streams groups that join, take their assignment and read nothing, with the same ids in every run."""
from differential.wire import Connection
from nodes import wait_for


class IdleMember:
    """It sends heartbeats only until it `is_assigned`, so the group keeps it for a session timeout."""

    def __init__(self, bootstrap, api, group, joining, is_assigned, owned=()):
        self.connection, self.api = Connection(bootstrap), api
        self.body = {"GroupId": group, "MemberId": "member-1", "MemberEpoch": 0}
        self.connection.call("FindCoordinator", 4, {"KeyType": 0, "CoordinatorKeys": [group]})

        def heartbeat():
            response = self.connection.call(api, 1, self.body | ({} if self.body["MemberEpoch"] else joining))
            assert response["ErrorCode"] in (0, 14, 15, 16), response
            if response["ErrorCode"] == 0:
                self.body |= {"MemberEpoch": response["MemberEpoch"]} | {name: response[name] for name in owned}
                return is_assigned(response)
        wait_for(f"an assignment in {group}", heartbeat)

    def leave(self):
        assert self.connection.call(self.api, 1, self.body | {"MemberEpoch": -1})["ErrorCode"] == 0
        self.connection.close()


def share_member(bootstrap, group, topic):
    return IdleMember(bootstrap, "ShareGroupHeartbeat", group, {"SubscribedTopicNames": [topic]},
                      lambda response: response["Assignment"] and response["Assignment"]["TopicPartitions"])


def streams_member(bootstrap, group):
    """Of an application that counts `words`. Its changelog GROUP.odd is not named as Kafka Streams would name it."""
    repartition, tasks = f"{group}-by-word-repartition", ("ActiveTasks", "StandbyTasks", "WarmupTasks")
    subtopologies = [{"SubtopologyId": "0", "SourceTopics": ["words"], "RepartitionSinkTopics": [repartition]},
                     {"SubtopologyId": "1", "RepartitionSourceTopics": [{"Name": repartition}],
                      "StateChangelogTopics": [{"Name": f"{group}-counts-changelog"}, {"Name": f"{group}.odd"}]}]
    joining = {"RebalanceTimeoutMs": 60_000, "ProcessId": "process-1", "Topology": {"Subtopologies": subtopologies}}
    return IdleMember(bootstrap, "StreamsGroupHeartbeat", group, joining | {name: [] for name in tasks},
                      lambda response: response["ActiveTasks"], tasks)
