"""Writes and reads the first partition of a topic, and gets the error of a node that refuses to start."""
from confluent_kafka import Consumer, Producer, TopicPartition

VALUES = [b"%04d" % number + bytes(996) for number in range(300)]


def write(bootstrap, topic, values=VALUES, **settings):
    """Returns the error codes of the records that failed."""
    errors = set()
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "batch.size": 20_000, "log_level": 0, **settings})
    for value in values:
        producer.produce(topic, value, partition=0, on_delivery=lambda error, _: error and errors.add(error.code()))
    assert producer.flush(120) == 0
    return errors


def read(bootstrap, topic, count=300, **settings):
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "unused", "enable.auto.commit": False, "log_level": 0, **settings})
    consumer.assign([TopicPartition(topic, 0, 0)])
    records = consumer.consume(count, 90)
    consumer.close()
    return [record.error() or record.value() for record in records]


def refusal(node):
    node.start()
    assert node.process.wait(90) == 1
    return node.output().rsplit("andiron: ", 1)[1]
