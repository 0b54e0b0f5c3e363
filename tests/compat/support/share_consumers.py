"""Consumers of share groups, and the settings with which a broker assigns their partitions quickly."""
from confluent_kafka import ShareConsumer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType
from nodes import wait_for

QUICK = {"group.share.heartbeat.interval.ms": 100, "group.share.min.heartbeat.interval.ms": 100, "group.share.assignment.interval.ms": 0,
         "group.share.min.record.lock.duration.ms": 1000, "group.share.record.lock.duration.ms": 60_000,
         "offsets.topic.num.partitions": 3, "share.coordinator.state.topic.num.partitions": 3, "transaction.state.log.num.partitions": 1,
         "auto.create.topics.enable": "false"}


def start_at_earliest(bootstrap, group):
    admin, key = AdminClient({"bootstrap.servers": bootstrap}), "share.auto.offset.reset"
    change = ConfigEntry(key, "earliest", incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource(ResourceType.GROUP, group, incremental_configs=[change])
    admin.incremental_alter_configs([resource])[resource].result()
    wait_for("the group's setting", lambda: admin.describe_configs([resource])[resource].result()[key].value == "earliest")


def consumer(bootstrap, name, mode="explicit"):
    one = ShareConsumer({"bootstrap.servers": bootstrap, "group.id": name, "share.acknowledgement.mode": mode, "fetch.wait.max.ms": 50})
    one.subscribe([name])
    return one
