"""Requests about topics, configurations, users and the cluster."""
import pathlib
import uuid

from . import steps
from .cases import Template, describe
from .session import NODE, id_text
from .steps import BROKER, CLIENT_METRICS, GROUP, LOGGER, TIMEOUT, TOPIC, await_metadata, new_topic, send, topic, topic_state
from .wire import ZERO_ID

RESOURCE_TYPES = [BROKER, LOGGER, CLIENT_METRICS, GROUP]
CONFIG_TABLES = pathlib.Path(__file__).resolve().parents[4] / "crates/kafka/metadata/src/config"
CONFIG_VALUES = ["", "-2", "-1", "0", " 1 ", "0.5", "50000", "2147483648", "9223372036854775808", "TRUE", "a,a", "*"]
SPECIAL_NAMES = [".", "..", "__cluster_metadata"]
INSTANCE = {"ClientInstanceId": "$instance"}
PARTITION = {"Name": "shared", "Topic": "shared", "Partitions": [0], "PartitionIndexes": [0]}


def topics():
    yield Template("Metadata", "by name", {"Topics": [{"Name": "shared"}], "AllowAutoTopicCreation": False},
                   more={"Name": [*SPECIAL_NAMES, "__consumer_offsets"]})
    yield Template("Metadata", "by id", {"Topics": [{"Name": None, "TopicId": steps.id_of("shared")}]}, since=10)
    yield Template("Metadata", "auto-creation", {"Topics": [{"Name": "$name"}]}, vary=["Name"], more={"Name": SPECIAL_NAMES})
    yield Template("DescribeTopicPartitions", "plain", {"Topics": [{"Name": "shared"}]})
    yield Template("DescribeTopicPartitions", "cursor", {"Topics": [{"Name": "shared"}, {"Name": "markers"}],
                                                         "Cursor": {"TopicName": "markers", "PartitionIndex": 1}})
    setup, check = [steps.delete_topic_afterwards], [topic_state]
    yield Template("CreateTopics", "plain", new_topic(configs={"retention.ms": "1000"}), setup, check, more={"Name": [*SPECIAL_NAMES, "shared"]})
    yield Template("CreateTopics", "assigned", new_topic(NumPartitions=-1, ReplicationFactor=-1, Assignments=[{"BrokerIds": [NODE]}]), setup, check,
                   vary=["NumPartitions", "ReplicationFactor", "Assignments", "PartitionIndex", "BrokerIds"], since=7)
    for settings in ({"min.compaction.lag.ms": "2", "max.compaction.lag.ms": "1"}, {"remote.storage.enable": "true"},
                     {"cleanup.policy": "compact,delete,compact"}, {"leader.replication.throttled.replicas": "0:1,,0:1"},
                     {"retention.ms": "1", "local.retention.ms": "2"}, {"min.cleanable.dirty.ratio": "NaN"}):
        yield Template("CreateTopics", describe(settings), new_topic(configs=settings), setup, [steps.topic_configs], vary=(), since=7)
    yield Template("CreateTopics", "colliding name", new_topic("_.consumer.offsets"), vary=())
    yield Template("DeleteTopics", "by name", {**TIMEOUT, "Topics": [{"Name": "$name"}], "TopicNames": ["$name"]}, [topic], check)
    by_id = {"TopicId": steps.id_of("$name")}
    yield Template("DeleteTopics", "by id", {**TIMEOUT, "Topics": [by_id]}, [topic], check, since=6)
    yield Template("DeleteTopics", "by both", {**TIMEOUT, "Topics": [by_id, {"Name": "$name"}]}, [topic], check, vary=(), since=6)
    # Apache Kafka runs out of memory for the largest count.
    yield Template("CreatePartitions", "plain", {**TIMEOUT, "Topics": [{"Name": "$name", "Count": 2, "Assignments": [{"BrokerIds": [NODE]}]}]},
                   [topic], check, values={"Count": [-1, 0, 1, 3]})


def alter(kind, name, key, value, **fields):
    return {"Resources": [{"ResourceType": kind, "ResourceName": name, "Configs": [{"Name": key, "Value": value}]}], **fields}


def configs():
    keys = {"ResourceType": TOPIC, "ResourceName": "shared", "ConfigurationKeys": ["retention.bytes", "retention.ms", "segment.ms"]}
    yield Template("DescribeConfigs", "topic", {"Resources": [keys]}, more={"ResourceType": RESOURCE_TYPES})
    yield Template("DescribeConfigs", "one of unknown type", {"Resources": [keys, {**keys, "ResourceType": 1}]}, vary=())
    for kind, key in (BROKER, "log.retention.ms"), (GROUP, "consumer.session.timeout.ms"), (CLIENT_METRICS, "interval.ms"):
        resource = {"ResourceType": kind, "ResourceName": str(NODE), "ConfigurationKeys": [key]}
        yield Template("DescribeConfigs", f"type {kind}", {"Resources": [resource]}, vary=["ResourceName", "IncludeSynonyms"],
                       more={"ResourceName": ["8"]})
        for api in "AlterConfigs", "IncrementalAlterConfigs":
            yield Template(api, f"type {kind}", alter(kind, str(NODE), key, "50000", ValidateOnly=True), since=1,
                           vary=["Resources", "ResourceName", "Configs", "Name", "Value", "ConfigOperation"],
                           more={"ResourceName": ["8"], "Name": ["log.dirs"]})
    for api in "AlterConfigs", "IncrementalAlterConfigs":
        yield Template(api, "topic", alter(TOPIC, "$name", "cleanup.policy", "compact"), [steps.topic_with({"retention.ms": "1000"})],
                       [steps.topic_configs], more={"ResourceType": RESOURCE_TYPES, "ConfigOperation": [3], "Value": ["compact,compact", "delete,"]})
    for kind, table in (TOPIC, "topic"), (GROUP, "group"), (CLIENT_METRICS, "client_metrics"):
        for key in (line.split("\t")[0] for line in (CONFIG_TABLES / f"{table}.tsv").read_text().splitlines()):
            if not key.startswith(("#", "andiron.", "confluent.")):
                yield Template("IncrementalAlterConfigs", key, alter(kind, "shared", key, "word", ValidateOnly=True), vary=["Value"],
                               values={"Value": CONFIG_VALUES}, since=1)
    yield Template("ListConfigResources", "plain", {"ResourceTypes": [TOPIC]}, more={"ResourceTypes": RESOURCE_TYPES})


def users():
    acl = {"ResourceType": 2, "ResourceTypeFilter": 2, "ResourceName": "shared", "Principal": "User:a", "Host": "*", "Operation": 3,
           "PermissionType": 3}
    yield Template("DescribeAcls", "plain", acl)
    yield Template("CreateAcls", "plain", {"Creations": [acl]})
    yield Template("DeleteAcls", "plain", {"Filters": [acl]})
    yield Template("SaslHandshake", "plain", {"Mechanism": "PLAIN"})
    yield Template("SaslAuthenticate", "plain", {"AuthBytes": b"\0user\0password"})
    keys = ["consumer_byte_rate", "request_percentage", "controller_mutation_rate", "connection_creation_rate"]
    yield Template("AlterClientQuotas", "client", steps.alter_quota("$name"), check=[steps.quotas], values={"EntityName": ["", "$name é/?"]},
                   more={"EntityType": ["user"], "Key": keys})
    yield Template("AlterClientQuotas", "address", {**steps.alter_quota("127.0.0.2", 100.0, "ip", keys[-1]), "ValidateOnly": True},
                   vary=["EntityName", "Key", "Value"], values={"EntityName": [None, "", "::1"]}, more={"Key": keys})
    yield Template("DescribeClientQuotas", "plain", steps.describe_quota("$name"),
                   [send("AlterClientQuotas", 1, steps.alter_quota("$name")), await_metadata], more={"EntityType": ["user", "ip"]})
    api, names = "AlterUserScramCredentials", {"Name": [None, "", "$name é/?"]}
    user = [send(api, 0, {"Upsertions": [steps.CREDENTIAL]}), await_metadata]
    yield Template(api, "create", {"Upsertions": [steps.CREDENTIAL]}, (), [steps.credentials], values=names,
                   more={"Iterations": [4095, 16384, 16385]})
    yield Template(api, "delete", {"Deletions": [steps.CREDENTIAL]}, user, [steps.credentials])
    yield Template(api, "both", {"Deletions": [steps.CREDENTIAL], "Upsertions": [steps.CREDENTIAL]}, user, [steps.credentials], vary=["Mechanism"])
    yield Template("DescribeUserScramCredentials", "plain", {"Users": [{"Name": "$name"}]}, user)


def subscribed(session):
    """A subscription for a client instance of this case alone."""
    instance = session.variables["$instance"] = uuid.uuid5(uuid.NAMESPACE_OID, session.name)
    configs = {"metrics": "org.apache.kafka.producer.,other", "interval.ms": "600000", "match": f"client_instance_id={id_text(instance)}"}
    steps.set_configs(session, CLIENT_METRICS, configs)
    session.cleanup.append(("AlterConfigs", 2, {"Resources": [{"ResourceType": CLIENT_METRICS, "ResourceName": "$name"}]}))


def subscription_fetched(session):
    session.variables["$subscription"] = session.succeed("GetTelemetrySubscriptions", 0, INSTANCE)["SubscriptionId"]


def client_metrics():
    push = {**INSTANCE, "SubscriptionId": "$subscription"}
    fetched = [subscribed, subscription_fetched]
    states = {"plain": fetched, "pushed": [*fetched, send("PushTelemetry", 0, push)],
              "terminated": [*fetched, send("PushTelemetry", 0, {**push, "Terminating": True})]}
    yield Template("GetTelemetrySubscriptions", "new client", INSTANCE, [subscribed], values={"ClientInstanceId": [ZERO_ID]})
    for name, setup in states.items():
        yield Template("GetTelemetrySubscriptions", name, INSTANCE, setup, vary=())
        yield Template("PushTelemetry", name, push, setup, vary=name == "plain" or ["Terminating"], more={"CompressionType": [4, 5]},
                       values={"ClientInstanceId": [ZERO_ID, uuid.UUID(int=1)], "Metrics": [None, b"\x0a\0", bytes(2**20 + 1)]})


def cluster():
    yield Template("ApiVersions", "plain", {"ClientSoftwareName": "test", "ClientSoftwareVersion": "1.0"})
    yield Template("ApiVersions", "to a node", {"ClientSoftwareName": "test", "ClientSoftwareVersion": "1.0", "ClusterId": "$cluster",
                                                "NodeId": NODE}, vary=["ClusterId", "NodeId"], since=5)
    yield Template("DescribeCluster", "plain", {})
    yield Template("DescribeQuorum", "plain", {"Topics": [{"TopicName": "__cluster_metadata", "Partitions": [{"PartitionIndex": 0}]}]},
                   volatile=["LeaderEpoch", "HighWatermark", "LogEndOffset"])
    yield Template("UnregisterBroker", "plain", {"BrokerId": NODE + 1})
    yield Template("UnregisterController", "plain", {"ControllerId": NODE + 1}, more={"ControllerId": [NODE]})
    # The only voter's id with another directory: no case changes the quorum or connects to the endpoint.
    voter = {"ClusterId": None, "VoterId": NODE, "VoterDirectoryId": uuid.UUID(int=2**101), "TimeoutMs": 5000,
             "Listeners": [{"Name": "CONTROLLER", "Host": "127.0.0.1", "Port": 0}]}
    for api in "AddRaftVoter", "RemoveRaftVoter":
        yield Template(api, "plain", voter, vary=["ClusterId", "VoterDirectoryId", "Listeners"])
    yield Template("DescribeLogDirs", "plain", {"Topics": [PARTITION]}, vary=["Topic", "Partitions"])
    yield Template("DescribeLogDirs", "all", {"Topics": [PARTITION]}, vary=["Topics"], volatile=["PartitionSize"])
    yield Template("AlterReplicaLogDirs", "plain", {"Dirs": [{"Path": "$log_dir", "Topics": [PARTITION]}]})
    yield Template("ElectLeaders", "plain", {"TopicPartitions": [PARTITION]})
    yield Template("AlterPartitionReassignments", "plain", {"Topics": [{"Name": "markers", "Partitions": [{"Replicas": [NODE]}]}]})
    yield Template("ListPartitionReassignments", "plain", {"Topics": [PARTITION]})
    yield Template("UpdateFeatures", "same level", {"FeatureUpdates": [{"Feature": "transaction.version", "MaxVersionLevel": 2}]})
    for feature in "metadata.version", "group.version", "transaction.version", "share.version", "streams.version", "unknown":
        for kind in 1, 2, 3:
            yield Template("UpdateFeatures", f"{feature}, type {kind}",
                           {"FeatureUpdates": [{"Feature": feature, "MaxVersionLevel": 20, "UpgradeType": kind}], "ValidateOnly": True},
                           vary=["MaxVersionLevel"], since=2)


TEMPLATES = [*topics(), *configs(), *users(), *client_metrics(), *cluster()]
