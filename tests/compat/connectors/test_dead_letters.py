"""The option `deadLetterTopic`, and `andiron dead-letters`."""
import random

import pyspark
import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from letters import Topic, framed, origin
from nodes import wait_for
from pyspark.errors import PySparkException
from pyspark.sql.avro.functions import from_avro
from pyspark.sql.functions import col, from_json, when
from pyspark.sql.protobuf.functions import from_protobuf
from schema_samples import record, rest

pytestmark = pytest.mark.spark


@pytest.fixture
def topic(andiron):
    return Topic(andiron)


def parsed(options, schema="id INT, n INT"):
    return from_json(col("value").cast("string"), schema, options).alias("r")


def run(rows, folder):
    """Runs a stream into a table, and returns the table's first column and the last progress."""
    query = rows.writeStream.trigger(availableNow=True).start(str(folder / "table"), "delta", checkpointLocation=str(folder / "checkpoint"))
    query.awaitTermination()
    return sorted((row[0] for row in rows.sparkSession.read.load(str(folder / "table"), "delta").collect()), key=str), query.lastProgress


def test_a_letter_has_the_bytes_and_the_origin_of_its_record(topic, spark, tmp_path):
    own = [("h", b"\xfe"), ("h", None)]
    topic.send([b'{"id": 1}', (b"\x00k", b"\xff{"), None, b'{"id": 2, "n": "x"}', b"", b"[1]", b'{"id": 3}'], headers=own, timestamp=1234)
    values = topic.stream(spark).selectExpr("trim(string(value)) AS value")
    ids, progress = run(values.select(parsed({**topic.option, "mode": "FAILFAST"})).select("r.id"), tmp_path)

    assert ids == [1, 3, None]
    assert topic.reasons() == [(b"\xff{", "malformed"), (b'{"id": 2, "n": "x"}', "wrong-type"), (b"", "malformed"), (b"[1]", "wrong-type")]
    first, second, *_ = topic.read(topic.dead)
    assert (first.key(), first.headers()[:2], second.key()) == (b"\x00k", own, None)
    assert origin(second) == {
        "topic": topic.name, "partition": "0", "offset": "3", "timestamp": "1234", "reason": "wrong-type",
        "message": "the field n cannot be read as INT", "query.id": str(progress["id"]), "batch.id": "0", "source": "0"}
    source = progress["sources"][0]
    assert (source["numInputRows"], source["metrics"]["numDeadLetters"], source["metrics"]["deadLetterTopics"]) == (7, "4", topic.dead)


def test_records_with_schema_ids_get_their_reasons(andiron, spark, tmp_path):
    avro, protobuf, json = topics = [Topic(andiron) for _ in range(3)]
    rest(andiron.registry, f"/config/{avro.name}-value", {"compatibility": "NONE"}, "PUT")
    old, new = (framed(avro.register(record("R", id=kind)), record("R", id=kind), {"id": id}) for kind, id in [("string", "a"), ("int", 1)])
    message = protobuf.register('syntax = "proto3"; message R { int32 id = 1; string s = 2; }', "PROTOBUF").to_bytes(5, "big") + b"\0"
    text = json.register({"type": "object", "properties": {"id": {"type": "integer"}}}, "JSON").to_bytes(5, "big")
    cases = [
        (from_avro, new, [(old, "incompatible-schema"), (new[:5], "malformed"), (b"{}", "no-schema-id"), (text, "unknown-schema"),
                          (new + b"\x04", "malformed")]),
        (from_protobuf, message + b"\x08\x01", [(message + b"\x08", "malformed"), (message + b"\x12\x01\xff", "malformed")]),
        (from_json, text + b'{"id": 1}', [(new, "unknown-schema"), (text + b'{"id": []}', "wrong-type"),
                                          (text + b'{"id": 1} 2', "malformed"), (text + b'{"id": 1, "s": "\xe9"}', "malformed")]),
    ]
    for topic, (function, good, bad) in zip(topics, cases):
        topic.send([good, *(value for value, _ in bad), good])
        rows = topic.stream(spark).select(function("value", "", options={**topic.subject, **topic.option}).id)
        assert run(rows.toDF("id"), tmp_path / topic.name)[0] == [1, 1]
        assert topic.reasons() == bad


def test_a_record_of_which_a_part_would_be_lost_is_a_letter(topic, andiron, spark, tmp_path):
    lossy = [b'{"id": 2}\n{"id": 3}', b'{"id": 4}, "n": 9}', b'{"id": 5, "s": "caf\xe9"}', b'{"id": 6}\x00']
    topic.send([(b"\xff", '{"id": 1, "s": "\ufffd"} \n'.encode()), *lossy, b"{'id': 7}"])
    texts = topic.stream(spark).selectExpr("string(key) AS key", "string(value) AS text").selectExpr("key", "trim(text) AS value")
    assert run(texts.select(parsed(topic.option)).select("r.id"), tmp_path / "json")[0] == [1, 7]
    assert topic.reasons() == [(value, "malformed") for value in lossy]

    avro = Topic(andiron)
    avro.send([b"\x02a", b"\x02\xe9", b"\x02b", b"\x02c", b"\x02\xff"])
    assert run(avro.stream(spark).select(from_avro("value", '"string"', avro.option).alias("s")), tmp_path / "avro")[0] == ["a", "b", "c"]
    assert avro.reasons() == [(b"\x02\xe9", "malformed"), (b"\x02\xff", "malformed")]


def test_the_option_of_a_source_covers_nested_calls_after_filters_and_unions(topic, andiron, spark, tmp_path):
    other = Topic(andiron)
    topic.send([b"ping", b"outer", b'{"value": "inner"}', b'{"value": {"id": 1}}'])
    other.send([b"other", b'{"value": {"id": 1}}', b'{"value": {"id": 2}}'])
    both = topic.stream(spark, **topic.option).union(other.stream(spark, **topic.option)).withWatermark("timestamp", "1 hour").coalesce(1)
    outer = both.where("string(value) <> 'ping'").select(parsed({"mode": "FAILFAST"}, "value STRING")).select("r.*")
    assert run(outer.select(parsed({})).select("r.id").dropDuplicates(), tmp_path)[0] == [1, 2]
    assert [value for value, _ in topic.reasons()] == [b"outer", b'{"value": "inner"}', b"other"]


def test_a_repeated_batch_and_a_plan_that_runs_twice_add_no_letters(topic, spark, tmp_path):
    topic.send([b'{"id": 1}', b"{", b'{"id": "two"}'])

    def fail(batch, _):
        raise ValueError(f"counted {batch.count()} and {len(batch.collect())}")

    writer = topic.stream(spark).select(parsed(topic.option)).writeStream.foreachBatch(fail)
    with pytest.raises(PySparkException, match="counted 1 and 1"):
        writer.start(checkpointLocation=str(tmp_path / "checkpoint")).awaitTermination()
    assert len(topic.reasons()) == 2

    # The new schema could read a record that is a letter already.
    topic.send([b'{"id": "three"}', b"}"])
    assert run(topic.stream(spark).select(parsed(topic.option, "id STRING")).select("r.id"), tmp_path)[0] == ["1", "three"]
    assert [(origin(letter)["offset"], origin(letter)["batch.id"]) for letter in topic.read(topic.dead)] == [("1", "0"), ("2", "0"), ("4", "1")]


def test_a_letter_that_cannot_be_written_keeps_the_batch_from_committing(topic, spark, tmp_path):
    largest = b"x" * 1_048_500
    topic.send([b'{"id": 1}', largest])
    with pytest.raises(PySparkException, match="cannot write to the dead-letter topic"):
        run(topic.stream(spark, **{"kafka.max.request.size": 1000}).select(parsed(topic.option)), tmp_path)
    assert not (tmp_path / "checkpoint/commits/0").exists()
    assert run(topic.stream(spark).select(parsed(topic.option)).select("r.id"), tmp_path)[0] == [1]

    (tmp_path / "checkpoint/commits/0").unlink()
    assert run(topic.stream(spark).select(parsed(topic.option)).select("r.id"), tmp_path)[1]["sources"][0]["numInputRows"] == 2
    assert topic.reasons() == [(largest, "malformed")]


@pytest.mark.skipif(pyspark.__version__ < "4.2", reason="the trigger came with PySpark 4.2")
def test_real_time_mode_writes_letters_at_once_and_once(topic, andiron, spark, tmp_path):
    out = Topic(andiron)
    rows = topic.stream(spark).select(parsed(topic.option)).selectExpr("string(r.id) AS value")
    writer = rows.writeStream.trigger(realTime="1 hour").option("kafka.bootstrap.servers", andiron.bootstrap)
    for ids in [[b"1", b"2"], [b"3"]]:
        query = writer.start(format="kafka", outputMode="update", topic=out.name, checkpointLocation=str(tmp_path))
        for id in ids:
            topic.send([b"bad" + id, b'{"id": %s}' % id])
            wait_for("the row", lambda id=id: id in [row.value() for row in out.read(out.name)])
        query.stop()
    assert not (tmp_path / "offsets/0").exists()
    assert [value for value, _ in topic.reasons()] == [b"bad1", b"bad2", b"bad3"]
    assert {row.value() for row in out.read(out.name)} == {b"1", b"2", b"3"}


def test_workers_find_and_skip_the_records(start_workers, tmp_path):
    cluster = start_workers(count=2)
    topic, schema = Topic(cluster.driver, 2), record("R", text="string")
    id = topic.register(schema)
    for partition in range(2):
        topic.send([b"bad", *(framed(id, schema, {"text": text}) for text in ["{", f'{{"id": {partition}}}'])], partition=partition)
    texts = topic.stream(cluster.session(), **topic.option).select(from_avro("value", "", topic.subject).text.alias("value"))
    assert run(texts.select(parsed({})).select("r.id"), tmp_path)[0] == [0, 1]
    assert [reason for _, reason in topic.reasons()] == ["no-schema-id"] * 2 + ["malformed"] * 2
    # Two searches, the batch, and the read of the table.
    assert (cluster.plans(), cluster.fallbacks()) == (4, 0)


def test_the_option_is_refused_where_it_cannot_work(topic, spark):
    topic.send([b'{"id": 1}'])
    raw, call = topic.stream(spark), parsed(topic.option)
    for rows, words in [
        (raw.dropDuplicates(["key"]).select(call), "`deadLetterTopic` in this place"),
        (raw.select(when(col("offset") > 1, call)), "`deadLetterTopic` in this place"),
        (spark.readStream.load(format="rate").select(call), "`deadLetterTopic` in this place"),
        (topic.stream(spark, **topic.option), "`deadLetterTopic` in this place"),
        (raw.select(parsed({"deadLetterTopic": topic.name})), "its own dead-letter topic"),
        (raw.select(parsed({"deadLetterTopic": "a b"})), "dead-letter topic 'a b'"),
        (raw.select(parsed({"deadLetterTopic": ""})), "dead-letter topic ''"),
    ]:
        with pytest.raises(PySparkException, match=words):
            rows.writeStream.start(format="noop")
    with pytest.raises(PySparkException, match="option `deadLetterTopic`"):
        raw.selectExpr("from_csv(string(value), 'id INT', map('deadLetterTopic', 'a'))").writeStream.start(format="noop")
    with pytest.raises(PySparkException, match="not of the writer"):
        raw.writeStream.start(format="noop", **topic.option)
    with pytest.raises(PySparkException, match="`deadLetterTopic` in a batch query"):
        spark.read.options(**topic.option).table(f"kafka.`{topic.name}`").collect()


def test_letters_are_listed_by_reason_and_replayed_once(topic, andiron, spark, tmp_path):
    topic.send([b"\x1b[2J", (b"k", b'{"id": "a"}'), b"\xff"], headers=[("h", b"v")])
    run(topic.stream(spark).select(parsed(topic.option)), tmp_path)
    assert [(it["origin"], it["reason"], it["count"]) for it in topic.listed()] == [(topic.name, "malformed", 2), (topic.name, "wrong-type", 1)]
    assert [(it["offset"], it["key"]) for it in topic.listed("--records", 2)] == [(0, None), (1, "aw==")]
    assert "\\u{1b}[2J" in topic.run("dead-letters", "list", topic.dead, "--records", 5)
    assert "skipped 3 records" in topic.run("dead-letters", "list", topic.name)
    assert "there is no topic" in topic.run("dead-letters", "list", "missing", code=1)

    replay, compacted, other = ["dead-letters", "replay", topic.dead], Topic(andiron, policy="compact"), Topic(andiron)
    assert topic.run(*replay, "--dry-run") == f"Would send 3 records to {topic.name}\n"
    assert "use --force" in topic.run(*replay, "--to", compacted.name, code=1)
    assert "cannot replay 2 letters" in topic.run(*replay, "--to", compacted.name, "--force", "--reason", "malformed", code=1)
    assert topic.run(*replay, "--reason", "wrong-type") == f"Sent 1 record to {topic.name}\n"
    assert topic.run(*replay, "--to", other.name) == f"Sent 2 records to {other.name}\n"
    assert topic.run(*replay).startswith("No dead letters") and topic.listed() == []

    _, original, _, again = [(it.key(), it.value(), it.timestamp(), *it.headers()) for it in topic.read(topic.name)]
    assert again == (*original, ("andiron.replayed.from", b"0:1"))
    assert [it.value() for it in other.read(other.name)] == [b"\x1b[2J", b"\xff"]


def test_replay_compresses_what_needs_it_and_passes_over_what_cannot_be_sent(topic, andiron, spark, tmp_path):
    # The second fits its topic with gzip, and the third only with zstd, which finds repetitions that are far apart.
    values = [b"a", b"words " * 400_000, random.Random(1).randbytes(100_000) * 12, b"b"]
    producer = Producer({**topic.client, "compression.type": "zstd", "message.max.bytes": 10 << 20})
    for value in values:
        producer.produce(topic.name, value)
        assert producer.flush(120) == 0
    topic.send([b"old"], timestamp=1)
    topic.send([b"c"])
    run(topic.stream(spark).select(parsed(topic.option)), tmp_path)

    # Only the broker knows that it refuses the old one.
    admin, strict = AdminClient(topic.client), f"{topic.name}-strict"
    config = {"max.message.bytes": 50_000, "message.timestamp.before.max.ms": 86_400_000}
    admin.create_topics([NewTopic(strict, 1, config=config)])[strict].result()
    replay = ["dead-letters", "replay", topic.dead]
    for sent in "Sent 4 records", "cannot replay 2 letters":
        output = topic.run(*replay, "--to", strict, code=1)
        assert all(words in output for words in [sent, f"{topic.name}-0 at offset 2: even compressed", f"{topic.name}-0 at offset 4"])
        assert sorted(letter["offset"] for letter in topic.listed("--records", 9)) == [2, 4]
    committed = spark.read.options(**{"kafka.bootstrap.servers": andiron.bootstrap, "kafka.isolation.level": "read_committed"})
    assert [row.value for row in committed.load(format="kafka", subscribe=strict).collect()] == [*values[:2], b"b", b"c"]

    assert topic.run(*replay) == f"Sent 2 records to {topic.name}\n"
    assert {record.value() for record in topic.read(topic.name)[6:]} == {values[2], b"old"}
    assert topic.listed() == []
