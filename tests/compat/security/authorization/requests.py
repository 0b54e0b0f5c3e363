"""Requests of every API, each with the rights that it needs. No user has a right on anything named `hidden`."""
import collections
import uuid

from differential import share_steps, steps, streams_steps
from differential.admin_requests import alter
from differential.batches import Batch
from differential.cases import Template
from differential.session import NODE
from differential.steps import BROKER, CLIENT_METRICS, GROUP, LOGGER, TOPIC
from differential.suite import TEMPLATES
from differential.wire import frame

from .secured import EVERY_ACL, acl

Request = collections.namedtuple("Request", "template needs")

# The APIs that both kinds of listener offer, and the versions of those between nodes.
ON_BOTH = """SaslHandshake ApiVersions CreateTopics DeleteTopics DescribeAcls CreateAcls DeleteAcls DescribeConfigs AlterConfigs SaslAuthenticate
    CreatePartitions ElectLeaders IncrementalAlterConfigs AlterPartitionReassignments ListPartitionReassignments AlterClientQuotas
    DescribeUserScramCredentials AlterUserScramCredentials DescribeQuorum UpdateFeatures DescribeCluster UnregisterBroker AddRaftVoter
    RemoveRaftVoter UnregisterController""".split()
BETWEEN_NODES = {"Fetch": (4, 18), "Vote": (0, 2), "BeginQuorumEpoch": (0, 1), "EndQuorumEpoch": (0, 1), "AlterPartition": (2, 3), "Envelope": (0, 0),
                 "FetchSnapshot": (0, 1), "BrokerRegistration": (0, 4), "BrokerHeartbeat": (0, 2), "AllocateProducerIds": (0, 0),
                 "AssignReplicasToDirs": (0, 0), "UpdateRaftVoter": (0, 0), "ControllerRegistration": (0, 0)}
UNKNOWN_ID = uuid.UUID(int=2**100)
# One that exists, one that does not, and the same without rights.
NAMES = ["shared", "$name-missing", "hidden", "hidden-missing"]
IDS = [steps.id_of("shared"), UNKNOWN_ID, steps.id_of("hidden"), uuid.UUID(int=2**101)]
OWN_NAMES, OWN_IDS = ["$name", *NAMES[1:]], [steps.id_of("$name"), *IDS[1:]]


def known(needs, api, *names):
    """Templates of the test without an authorizer."""
    for name in names or ["plain"]:
        yield Request(next(template for template in TEMPLATES if (template.api, template.name) == (api, name)), needs.split())


def new(needs, *arguments, **options):
    return Request(Template(*arguments, **options), needs.split())


def topics(names=NAMES, ids=IDS, **fields):
    return [{"Name": name, "Topic": name, "TopicName": name, "TopicId": topic_id, **fields} for name, topic_id in zip(names, ids)]


def listings():
    operations = {"IncludeClusterAuthorizedOperations": True, "IncludeTopicAuthorizedOperations": True, "AllowAutoTopicCreation": False}
    yield new("TopicDescribe", "Metadata", "all", {"Topics": None, **operations}, since=1)
    yield new("TopicDescribe", "Metadata", "none", {"Topics": []})
    named = [{"Name": name} for name in [*NAMES, "$name?", "?", "__consumer_offsets"]]
    yield new("TopicDescribe", "Metadata", "mixed", {"Topics": named, **operations}, since=4)
    yield new("TopicDescribe", "Metadata", "mixed ids", {"Topics": topics(Name=None), **operations}, since=12)
    yield new("TopicDescribe", "DescribeTopicPartitions", "all", {})
    for limit in 2, 100:
        yield new("TopicDescribe", "DescribeTopicPartitions", f"mixed, {limit}", {"Topics": topics(), "ResponsePartitionLimit": limit})
    yield new("TopicDescribe", "DescribeTopicPartitions", "first page", {"ResponsePartitionLimit": 2})
    yield from known("GroupDescribe", "ListGroups", "stable group")
    yield new("TransactionalIdDescribe", "ListTransactions", "all", {}, steps.ONGOING)
    yield from known("ClusterDescribeConfigs", "ListConfigResources")


def records():
    data = topics(OWN_NAMES, OWN_IDS, PartitionData=[{"Records": Batch()}])
    yield new("TopicWrite", "Produce", "mixed", steps.produce(None, TopicData=data), [steps.topic], [steps.log_contents])
    yield new("TopicWrite", "Produce", "acks=0", steps.produce(Batch(), "markers", Acks=0), since=13)
    added = [steps.topic, steps.producer, steps.send("AddPartitionsToTxn", 3, steps.add_partitions("$name"))]
    yield new("TopicWrite TransactionalIdWrite", "Produce", "transaction", steps.TRANSACTIONAL_WRITE, added, [steps.log_contents], since=11)
    wanted = topics(Partitions=[{"FetchOffset": 4, "PartitionMaxBytes": 1000, "Timestamp": -1}], PartitionIndexes=[0])
    for replica, needs in (-1, "TopicRead"), (-2, "TopicRead"), (NODE + 1, "ClusterClusterAction"):
        yield new(needs, "Fetch", f"mixed, replica {replica}", {"Topics": wanted, "ReplicaId": replica, "ReplicaState": {"ReplicaId": replica}})
    yield new("TopicDescribe", "ListOffsets", "mixed", {"ReplicaId": -1, "Topics": wanted})
    yield new("TopicDescribe", "OffsetForLeaderEpoch", "mixed", {"Topics": wanted})
    yield new("TopicRead", "DescribeProducers", "mixed", {"Topics": wanted})
    yield new("TopicDelete", "DeleteRecords", "mixed", {**steps.TIMEOUT, "Topics": topics(OWN_NAMES, Partitions=[{"Offset": 1}])},
              [steps.topic, steps.send("Produce", 9, steps.produce(Batch()))], [steps.log_start])


def groups():
    for kind, needs in enumerate(["GroupDescribe", "TransactionalIdDescribe"]):
        yield new(needs, "FindCoordinator", f"mixed, type {kind}", {"Key": "$name", "CoordinatorKeys": OWN_NAMES, "KeyType": kind}, since=kind)
    yield from known("GroupRead", "JoinGroup", "new group")
    yield new("GroupRead", "JoinGroup", "invalid timeout", {**steps.JOIN, "SessionTimeoutMs": 1}, since=9)
    for api in "SyncGroup", "Heartbeat", "LeaveGroup":
        yield from known("GroupRead", api, "stable group", "no group")
    named = {"Groups": OWN_NAMES, "GroupIds": [*OWN_NAMES, ""], "GroupsNames": OWN_NAMES, "IncludeAuthorizedOperations": True}
    yield new("GroupDescribe", "DescribeGroups", "mixed", named, [steps.joined, steps.synced])
    yield new("GroupDelete", "DeleteGroups", "mixed", named, [steps.committed], [steps.group_offsets])
    yield new("GroupDescribe TopicDescribe", "ConsumerGroupDescribe", "mixed", named, [steps.consumer_joined])
    yield from known("GroupRead TopicDescribe", "ConsumerGroupHeartbeat", "join")
    yield from known("GroupRead", "ConsumerGroupHeartbeat", "member")
    yield new("GroupRead", "ConsumerGroupHeartbeat", "mixed", {**steps.CONSUMER_JOIN, "SubscribedTopicNames": NAMES})

    offsets = {"GroupId": "$name", "Topics": topics(Partitions=[{"CommittedOffset": 3}], PartitionIndexes=[0])}
    committed = [steps.send("OffsetCommit", 8, {**offsets, "Topics": offsets["Topics"][::2]})]
    yield new("GroupRead TopicRead", "OffsetCommit", "mixed", offsets, (), [steps.group_offsets])
    yield new("GroupDelete TopicRead", "OffsetDelete", "mixed", offsets, committed, [steps.group_offsets])
    yield new("GroupDescribe TopicDescribe", "OffsetFetch", "mixed", {**offsets, "Groups": [offsets, {**offsets, "GroupId": "hidden"}]}, committed)
    everything = {**offsets, "Topics": None}
    yield new("GroupDescribe TopicDescribe", "OffsetFetch", "all", {**everything, "Groups": [everything]}, committed, since=2)
    yield new("TransactionalIdWrite GroupRead TopicRead", "TxnOffsetCommit", "mixed", {**steps.PRODUCER, **offsets}, steps.OFFSETS_ADDED,
              [steps.group_offsets])


def share_groups():
    named = {"GroupIds": [*OWN_NAMES, ""], "IncludeAuthorizedOperations": True}
    yield from known("GroupRead TopicDescribe", "ShareGroupHeartbeat", "join")
    yield new("GroupRead", "ShareGroupHeartbeat", "mixed", {**share_steps.JOIN, "SubscribedTopicNames": NAMES})
    yield new("GroupDescribe TopicDescribe", "ShareGroupDescribe", "mixed", named, [share_steps.joined])

    nothing_left = [steps.send("AlterShareGroupOffsets", 0, share_steps.start_at("shared", 6)), share_steps.close_afterwards]
    # With an authorizer, Apache Kafka fails on an unknown id.
    fetched = topics(NAMES[::2], IDS[::2], Partitions=[{"PartitionIndex": 0}])
    yield new("GroupRead TopicRead", "ShareFetch", "mixed", share_steps.in_session(0, "shared", {}, Topics=fetched), nothing_left)
    accepted = topics(NAMES[::2], IDS[::2], Partitions=[{"AcknowledgementBatches": [share_steps.acknowledged(2, 3, share_steps.ACCEPT)]}])
    for api in "ShareFetch", "ShareAcknowledge":
        yield new("GroupRead TopicRead", api, "in a session", share_steps.in_session(1, "shared", {}, Topics=accepted), share_steps.HOLDING)

    started = [share_steps.started, steps.send("AlterShareGroupOffsets", 0, share_steps.start_at("hidden", 0))]
    for name, some in ("mixed", topics(Partitions=[0])), ("all", None):
        asked = [{"GroupId": group, "Topics": some} for group in OWN_NAMES[::2]]
        yield new("GroupDescribe TopicDescribe", "DescribeShareGroupOffsets", name, {"Groups": asked}, started)
    changed = {"GroupId": "$name", "Topics": topics(Partitions=[{"StartOffset": 4}])}
    yield new("GroupRead TopicRead", "AlterShareGroupOffsets", "mixed", changed, started, [share_steps.share_offsets])
    yield new("GroupDelete TopicRead", "DeleteShareGroupOffsets", "mixed", changed, started, [share_steps.share_offsets])

    yield from known("ClusterClusterAction", "FindCoordinator", "share partition")
    for api in "InitializeShareGroupState", "ReadShareGroupState", "WriteShareGroupState", "DeleteShareGroupState", "ReadShareGroupStateSummary":
        yield from known("ClusterClusterAction", api)


def streams_groups():
    yield from known("GroupRead TopicDescribe", "StreamsGroupHeartbeat", "join", "member")
    for name, fields in {"hidden source": {"SourceTopics": NAMES}, "hidden changelog": {"StateChangelogTopics": [{"Name": "hidden"}]},
                         "new changelog": {"StateChangelogTopics": [{"Name": "$name"}]}}.items():
        join = {**streams_steps.JOIN, "Topology": {"Subtopologies": [{**streams_steps.SUBTOPOLOGY, **fields}]}}
        yield new("GroupRead TopicDescribe", "StreamsGroupHeartbeat", name, join, [steps.delete_topic_afterwards],
                  [streams_steps.streams_group_state], since=1)
    named = {"GroupIds": [*OWN_NAMES, ""], "IncludeAuthorizedOperations": True}
    yield new("GroupDescribe TopicDescribe", "StreamsGroupDescribe", "mixed", named, [streams_steps.joined])


def transactions():
    yield from known("TransactionalIdWrite", "InitProducerId", "new id")
    yield from known("ClusterIdempotentWrite", "InitProducerId", "idempotent")
    yield new("TransactionalIdWrite", "InitProducerId", "invalid epoch", {**steps.INIT, "ProducerEpoch": 1}, since=5)
    yield from known("TransactionalIdWrite TopicWrite", "AddPartitionsToTxn", "empty")
    several = topics(Partitions=[0])
    mixed = {**steps.add_partitions("shared"), "V3AndBelowTopics": several, "Transactions": [{**steps.PRODUCER, "Topics": several}]}
    yield new("TransactionalIdWrite TopicWrite", "AddPartitionsToTxn", "mixed", mixed, [steps.producer])
    yield from known("TransactionalIdWrite GroupRead", "AddOffsetsToTxn", "empty")
    yield from known("TransactionalIdWrite", "EndTxn", "ongoing")
    yield new("TransactionalIdDescribe TopicDescribe", "DescribeTransactions", "mixed", {"TransactionalIds": OWN_NAMES}, steps.ONGOING)
    yield from known("ClusterClusterAction", "WriteTxnMarkers")


def topic_changes():
    cleanup, state = [steps.delete_topic_afterwards], [steps.topic_state]
    automatic = {"Topics": [{"Name": "$name"}], "IncludeTopicAuthorizedOperations": True}
    yield new("TopicDescribe TopicCreate", "Metadata", "auto-creation", automatic, cleanup, state)
    yield from known("TopicCreate TopicDescribeConfigs", "CreateTopics", "plain")
    several = [steps.new_topic(name)["Topics"][0] for name in [*NAMES, "twice", "twice", "__cluster_metadata", "?"]]
    yield new("TopicCreate", "CreateTopics", "mixed", {**steps.TIMEOUT, "Topics": several, "ValidateOnly": True}, since=7)
    yield from known("TopicDelete", "DeleteTopics", "by name", "by id")
    missing = [{"Name": name} for name in [*NAMES[1::2], "twice", "twice"]] + [{"TopicId": UNKNOWN_ID}, {}, topics()[2]]
    yield new("TopicDelete", "DeleteTopics", "mixed", {**steps.TIMEOUT, "Topics": missing, "TopicNames": NAMES[1::2]})
    more = [{"Name": name, "Count": 2, "Assignments": None} for name in [*OWN_NAMES, "twice", "twice"]]
    yield new("TopicAlter", "CreatePartitions", "mixed", {**steps.TIMEOUT, "Topics": more}, [steps.topic], state)


def configs():
    kinds = [("Topic", TOPIC, NAMES, "retention.bytes"), ("Group", GROUP, OWN_NAMES[::2], "consumer.session.timeout.ms"),
             ("Cluster", BROKER, [str(NODE)], "log.retention.ms"), ("Cluster", CLIENT_METRICS, ["$name"], "interval.ms"),
             ("Cluster", LOGGER, [str(NODE)], "unknown")]
    for resource, kind, names, key in kinds:
        resources = [{**alter(kind, name, key, "50000")["Resources"][0], "ConfigurationKeys": [key]} for name in names]
        yield new(f"{resource}DescribeConfigs", "DescribeConfigs", f"mixed, type {kind}", {"Resources": resources})
        for api in "AlterConfigs", "IncrementalAlterConfigs":
            yield new(f"{resource}AlterConfigs", api, f"mixed, type {kind}", {"Resources": resources, "ValidateOnly": True})


def own_acls(session):
    steps.await_metadata(session)
    return session.call("DescribeAcls", 3, {**EVERY_ACL, "ResourceNameFilter": "$name"})


def cluster():
    creation, own = {"Creations": [acl("unused", "Read", "Topic", "$name")]}, {**EVERY_ACL, "ResourceNameFilter": "$name"}
    created = [steps.send("CreateAcls", 3, creation), steps.await_metadata]
    yield new("ClusterDescribe", "DescribeAcls", "plain", own, created)
    yield new("ClusterAlter", "CreateAcls", "plain", creation, (), [own_acls])
    yield new("ClusterAlter", "DeleteAcls", "plain", {"Filters": [own]}, created, [own_acls])
    yield new("", "ApiVersions", "plain", {"ClientSoftwareName": "test", "ClientSoftwareVersion": "1.0"})
    for kind in 1, 2:
        yield new("ClusterAlter", "DescribeCluster", f"type {kind}", {"IncludeClusterAuthorizedOperations": True, "EndpointType": kind},
                  since=kind - 1)
    yield new("", "GetTelemetrySubscriptions", "new client", {})
    yield new("", "PushTelemetry", "no client", {})
    yield from known("ClusterAlterConfigs", "AlterClientQuotas", "client")
    yield from known("ClusterDescribeConfigs", "DescribeClientQuotas")
    yield from known("ClusterAlter", "AlterUserScramCredentials", "create")
    yield from known("ClusterAlter", "UpdateFeatures", "same level")
    for api in "DescribeUserScramCredentials", "DescribeQuorum", "DescribeLogDirs", "ListPartitionReassignments":
        yield from known("ClusterDescribe", api)
    for api in ("UnregisterBroker", "UnregisterController", "AddRaftVoter", "RemoveRaftVoter", "AlterReplicaLogDirs", "ElectLeaders",
                "AlterPartitionReassignments"):
        yield from known("ClusterAlter", api)


def envelope(user, **fields):
    principal = b"\0\0\x05User" + bytes([len(user) + 1]) + user.encode() + b"\0\0"
    request = frame("CreateTopics", 4, steps.new_topic("shared"), 1)[4:]
    return {"RequestData": request, "RequestPrincipal": principal, "ClientHostAddress": bytes([127, 0, 0, 1]), **fields}


def between_nodes():
    """They name another cluster or an unknown node, and so change nothing that matters."""
    envelopes = {"allowed": envelope("TopicCreate"), "denied": envelope("none"), "no principal": envelope("", RequestPrincipal=None),
                 "short principal": envelope("", RequestPrincipal=b"\0\0\x05U"), "short address": envelope("none", ClientHostAddress=b"\1")}
    for name, body in envelopes.items():
        yield new("ClusterClusterAction", "Envelope", name, body)
    for api in (api for api in BETWEEN_NODES if api != "Envelope"):
        yield new("ClusterClusterAction", api, "foreign", {"ClusterId": "other", "BrokerId": NODE + 1, "ControllerId": NODE + 1})


TO_BROKER = [*listings(), *records(), *groups(), *share_groups(), *streams_groups(), *transactions(), *topic_changes(), *configs(),
             *cluster()]


def to_controller():
    """Not a constant, since an envelope is encoded by the schemas in Kafka's jar."""
    return [*(request for request in TO_BROKER if request.template.api in ON_BOTH), *between_nodes()]
