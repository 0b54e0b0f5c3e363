"""Group and transaction coordinators of a cluster, and their internal topics."""
import pytest
from confluent_kafka import OFFSET_INVALID, Consumer, ConsumerGroupTopicPartitions, Producer, TopicPartition
from nodes import wait_for

pytestmark = pytest.mark.kafka

ONE_COORDINATOR = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}


def settings(cluster):
    return {"bootstrap.servers": cluster.bootstrap, "log_level": 0, "reconnect.backoff.max.ms": 100, "retry.backoff.max.ms": 100}


def new_consumer(cluster):
    return Consumer({**settings(cluster), "group.id": "billing", "enable.auto.commit": False})


def committed(consumer):
    return consumer.committed([TopicPartition("orders", 0)], 60)[0].offset


def coordinator(cluster, topic):
    return cluster.nodes[cluster.partitions(topic)[0].leader]


def test_an_open_transaction_survives_the_loss_of_either_coordinator(new_cluster):
    cluster = new_cluster(settings=ONE_COORDINATOR).start()
    cluster.create("orders", 3)
    consumer = new_consumer(cluster)
    steps = [(1, "__transaction_state", Producer.commit_transaction, 1), (2, "__consumer_offsets", Producer.abort_transaction, 1),
             (3, "__consumer_offsets", Producer.commit_transaction, 3)]
    for number, topic, end_transaction, offset in steps:
        # librdkafka hangs in send_offsets_to_transaction if its cached group coordinator has left the metadata.
        producer = Producer({**settings(cluster), "transactional.id": "checkout", "transaction.timeout.ms": 300_000})
        producer.init_transactions(60)
        producer.begin_transaction()
        for partition in range(3):
            producer.produce("orders", str(number), partition=partition)
        assert producer.flush(60) == 0
        producer.send_offsets_to_transaction([TopicPartition("orders", 0, number)], consumer.consumer_group_metadata(), 60)
        cluster.wait_until_in_sync(topic)
        coordinator(cluster, topic).kill()
        end_transaction(producer, 60)
        wait_for("the transaction's offset", lambda offset=offset: committed(consumer) == offset)
        cluster.start()
    consumer.assign([TopicPartition("orders", partition, 0) for partition in range(3)])
    assert sorted(record.value() for record in consumer.consume(6, 60)) == [b"1"] * 3 + [b"3"] * 3
    consumer.close()


def test_a_topic_that_is_deleted_while_its_coordinator_is_down_loses_its_offsets(new_cluster):
    cluster = new_cluster(settings={**ONE_COORDINATOR, "offsets.topic.replication.factor": 1}).start()
    cluster.create("orders")
    consumer = new_consumer(cluster)
    consumer.commit(offsets=[TopicPartition("orders", 0, 5)], asynchronous=False)
    consumer.close()
    cluster.wait_until_in_sync("__consumer_offsets")
    coordinator(cluster, "__consumer_offsets").stop()
    cluster.tool("kafka-topics", "--delete", "--topic", "orders")
    cluster.tool("kafka-topics", "--create", "--topic", "orders")
    consumer = new_consumer(cluster.start())
    assert committed(consumer) == OFFSET_INVALID
    consumer.close()


def test_a_topic_that_is_deleted_while_its_coordinator_cannot_write_loses_its_offsets(new_cluster):
    cluster = new_cluster().start()
    cluster.tool("kafka-topics", "--create", "--topic", "__consumer_offsets", "--replica-assignment", "1:2", "--config", "min.insync.replicas=2")
    cluster.create("orders")
    consumer = new_consumer(cluster)
    consumer.commit(offsets=[TopicPartition("orders", 0, 5)], asynchronous=False)
    cluster.nodes[2].stop()
    cluster.tool("kafka-topics", "--delete", "--topic", "orders")
    cluster.tool("kafka-topics", "--create", "--topic", "orders", "--replica-assignment", "1")
    admin = cluster.admin()

    def is_forgotten():
        listed = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions("billing")])["billing"].result()
        return (committed(consumer), listed.topic_partitions or []) == (OFFSET_INVALID, [])

    wait_for("a group without offsets", is_forgotten)
    consumer.close()


def test_an_internal_topic_waits_for_the_brokers_of_a_new_cluster(new_cluster):
    cluster = new_cluster(roles=["controller", "broker"])
    for _ in range(2):
        assert cluster.start().admin().list_topics("__consumer_offsets", 60).topics["__consumer_offsets"].error
        cluster.add()
    consumer = new_consumer(cluster.start())
    assert committed(consumer) == OFFSET_INVALID
    consumer.close()
    cluster.wait_until_in_sync("__consumer_offsets")
    assert len(cluster.partitions("__consumer_offsets")[0].replicas) == 3
