"""The schema registry of a cluster: every broker serves it, with or without a replica of _schemas."""
import json
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import KafkaError, Producer

pytestmark = pytest.mark.kafka


def call(node, method, path, body=None):
    """The status and the JSON body."""
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(node.registry + path, data, {"Content-Type": "application/json"}, method=method)
    try:
        with urllib.request.urlopen(request, timeout=90) as response:
            return response.status, json.load(response)
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)


def schema(size):
    return {"type": "fixed", "name": "Value", "size": size}


def register(node, subject, size):
    status, body = call(node, "POST", f"/subjects/{subject}/versions", {"schema": json.dumps(schema(size))})
    assert status == 200, body
    return body["id"]


def lookup(node, schema_id):
    status, body = call(node, "GET", f"/schemas/ids/{schema_id}")
    return json.loads(body["schema"]) if status == 200 else body["error_code"]


def test_a_change_at_any_broker_is_visible_at_all_at_once(new_cluster):
    cluster = new_cluster(roles=["broker,controller"] * 3 + ["broker"]).start()
    nodes = cluster.running()
    assert [lookup(node, 1) for node in nodes] == [40403] * 4
    for node in nodes:
        subject = f"subject-{node.id}"
        assert register(node, subject, node.id) == node.id
        assert [lookup(other, node.id) for other in nodes] == [schema(node.id)] * 4
        assert call(node, "POST", f"/subjects/{subject}/versions", {"schema": '"int"'})[0] == 409
        assert call(node, "DELETE", f"/subjects/{subject}") == (200, [1])
        assert [call(other, "GET", "/subjects") for other in nodes] == [(200, [])] * 4
    assert len(cluster.partitions("_schemas")[0].replicas) == 3

    with ThreadPoolExecutor(8) as pool:
        ids = list(pool.map(lambda size: register(nodes[size % 4], f"concurrent-{size}", size), range(100, 140)))
    assert sorted(ids) == list(range(5, 45))

    cluster.create("orders", 4, replica_assignment=[[node.id] for node in nodes], config={"confluent.value.schema.validation": "true"})
    schema_id, errors = register(nodes[0], "orders-value", 7), []
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    for sent_id in schema_id, 999:
        for partition in range(4):
            value = sent_id.to_bytes(5, "big") + bytes(7)
            producer.produce("orders", value, partition=partition, on_delivery=lambda error, _: errors.append(error and error.code()))
        assert producer.flush(60) == 0
    assert errors == [None] * 4 + [KafkaError.INVALID_RECORD] * 4


def test_the_registry_survives_the_loss_of_its_leader(new_cluster):
    cluster = new_cluster().start()
    assert register(cluster.nodes[1], "before", 1) == 1
    cluster.wait_until_in_sync("_schemas")
    leader = cluster.nodes[cluster.partitions("_schemas")[0].leader]
    leader.kill()
    first, second = cluster.running()
    assert (lookup(first, 1), register(first, "during", 2), register(second, "after", 3)) == (schema(1), 2, 3)
    cluster.start()
    assert [lookup(leader, schema_id) for schema_id in (1, 2, 3, 4)] == [schema(1), schema(2), schema(3), 40403]
    first.kill()
    second.kill()
    assert lookup(leader, 3) == schema(3), "known ids need no leader"
