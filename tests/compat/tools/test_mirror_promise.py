"""A mirror loses no value, keeps its table's form and outlasts maintenance; the table of a topic gives no smaller sum."""
import collections
import decimal
import json
import signal

import mirror_histories
import pytest
from letters import Topic
from mirror_commands import avro, catch_up, mirroring, optional, rows, unchecked, wait_for_records
from schema_samples import record, rest

pytestmark = pytest.mark.spark


def types(spark, path):
    return dict(spark.read.load(str(path), "delta").dtypes)


@pytest.mark.parametrize("seeds", [mirror_histories.SAMPLE, pytest.param(range(100, 300), marks=pytest.mark.wide)])
def test_random_histories_agree_with_the_model(binary, tmp_path, seeds):
    assert list(mirror_histories.differences(binary, tmp_path, seeds, collections.Counter())) == []


def test_a_record_keeps_its_removed_fields_and_gets_defaults_and_new_names(andiron, spark, tmp_path):
    topic, old = unchecked(andiron), record("R", note="string", label="string", void="null", marker=["null", record("M")])
    new = {**old, "fields": [{"name": "title", "type": "string", "aliases": ["label"]}, {"name": "city", "type": "string", "default": "?"}]}
    topic.send([avro(topic, old, note="a", label="b", void=None, marker={}), avro(topic, new, title="c", city="Rome"), None])
    catch_up(topic, tmp_path)
    rest(andiron.registry, f"/subjects/{topic.name}-value", method="DELETE")
    topic.send([topic.read(topic.name)[1].value()])
    catch_up(topic, tmp_path)
    assert rows(spark, tmp_path, "offset", "note", "label", "title", "city", "marker") == [
        (0, "a", "b", "b", "?", (None,)), (1, None, None, "c", "Rome", None), (2, *[None] * 5), (3, None, None, "c", "Rome", None)]


@pytest.mark.parametrize("mode", ["--append", "--upsert"])
def test_a_wider_type_widens_its_column_and_another_type_is_a_letter(andiron, spark, tmp_path, mode):
    def version(n, big, inner, digits, other):
        price = {"type": "bytes", "logicalType": "decimal", "precision": digits, "scale": digits - 2}
        return optional("R", n=n, big=big, s=optional("S", **inner), price=price, other=other)

    topic, price = unchecked(andiron), decimal.Decimal("1.5")
    narrow, wide = version("int", "long", {"f": "float"}, 3, "int"), version("long", "double", {"g": "int", "f": "double"}, 4, "string")
    topic.send([("a", avro(topic, narrow, n=1, big=2**60 + 1, s={"f": 0.5}, price=price, other=1))])
    catch_up(topic, tmp_path, mode, "--partition-by", "n")
    rejected = [avro(topic, narrow, big=2**60 + 1), avro(topic, wide, other="x")]
    topic.send([("b", avro(topic, wide, n=2**40, big=0.5, price=price / 2)), ("c", avro(topic, narrow, n=3, big=3)), *rejected])
    catch_up(topic, tmp_path)
    assert rows(spark, tmp_path, "key", "n", "big", "_rescued_big", "s", "price", "other") == [
        ("a", 1, 2.0**60, 2**60 + 1, (0.5, None), price, 1), ("b", 2**40, 0.5, None, None, price / 2, None), ("c", 3, 3.0, *[None] * 4)]
    assert topic.reasons() == [(value, "incompatible-schema") for value in rejected]
    actions = [json.loads(line) for path in tmp_path.glob("_delta_log/*.json") for line in path.read_text().splitlines()]
    assert [action["protocol"]["minReaderVersion"] for action in actions if "protocol" in action] == [1]


def test_a_key_that_was_deleted_in_another_partition_stays_deleted(andiron, spark, tmp_path):
    topic = Topic(andiron, 2, "compact")
    topic.send([("x", b"x"), ("a", None), ("b", None)], partition=1, timestamp=2000)
    catch_up(topic, tmp_path)
    topic.send([("a", b"older")], partition=0, timestamp=1000)
    topic.send([("b", b"newer")], partition=0, timestamp=3000)
    catch_up(topic, tmp_path)
    assert rows(spark, tmp_path, "key", "value") == [("b", "newer"), ("x", "x")]


def test_fields_keep_their_columns_whatever_their_names(andiron, spark, tmp_path):
    topic, first = Topic(andiron), {"raw_key": "a", "_corrupt_record": "b", "timestamp": "c", "userId": 1}
    topic.send([json.dumps(first).encode(), b'{"userId": 2}', b'{"UserId": 3}'])
    catch_up(topic, tmp_path)
    later = ['{"value_timestamp": "d", "timestamp": "e"}', '{"userid": 4}', '{"userId": 5, "userId": 6}']
    topic.send([text.encode() for text in later])
    catch_up(topic, tmp_path)
    columns = ["value_raw_key", "_corrupt_record", "value_timestamp", "value_value_timestamp", "userId", "_rescued_record"]
    assert rows(spark, tmp_path, "offset", *columns) == [
        (0, "a", "b", "c", None, 1, None), (1, *[None] * 4, 2, None), (2, *[None] * 5, '{"UserId": 3}'), (3, None, None, "e", "d", None, None),
        (4, *[None] * 5, later[1]), (5, *[None] * 4, 6, later[2])]


def test_text_stays_text_and_loses_no_bytes(andiron, spark, tmp_path):
    topic = Topic(andiron)
    topic.send([b"line"])
    catch_up(topic, tmp_path)
    before = types(spark, tmp_path)
    topic.register(record("R", value="string"))
    topic.send([(b"\0\2", b'{"id": 1}'), (b"\xff", b'{"id": 2}'), (None, b"{\xff")])
    catch_up(topic, tmp_path)
    assert (types(spark, tmp_path), rows(spark, tmp_path, "key", "value")) == (before, [("\0\2", '{"id": 1}'), (None, "line")])
    assert sorted(topic.reasons()) == [(b'{"id": 2}', "malformed"), (b"{\xff", "malformed")]


@pytest.mark.parametrize("is_avro", [False, True])
def test_added_columns_of_any_name_and_type_stay_null(andiron, spark, tmp_path, is_avro):
    topic = Topic(andiron)
    value = avro(topic, record("R", n="int"), n=1) if is_avro else b'{"n": 1}'
    topic.send([value])
    catch_up(topic, tmp_path)
    spark.sql(f"ALTER TABLE delta.`{tmp_path}` ADD COLUMNS (value STRING, counts MAP<INT, INT>)")
    topic.send([value])
    catch_up(topic, tmp_path)
    assert rows(spark, tmp_path, "n", "value", "counts") == [(1, None, None)] * 2


def test_a_running_upsert_follows_changes_of_its_table(andiron, spark, tmp_path):
    topic = Topic(andiron)
    topic.send([("a", b'{"n": 0, "s": {"x": 0}}')])
    mapping = "'delta.columnMapping.mode' = 'name', 'delta.minReaderVersion' = 2, 'delta.minWriterVersion' = 5"
    with mirroring(topic, tmp_path, "--upsert") as process:
        wait_for_records(process, 1)
        for n, change in enumerate([f"SET TBLPROPERTIES ({mapping})", "ADD COLUMNS (s.y INT)", "RENAME COLUMN n TO m"], 1):
            spark.sql(f"ALTER TABLE delta.`{tmp_path}` {change}")
            topic.send([("b", b'{"n": %d}' % n)])
            wait_for_records(process, 1)
        process.send_signal(signal.SIGINT)
        assert process.wait(60) == 130
    assert rows(spark, tmp_path, "key", "m", "n", "s") == [("a", 0, None, (0, None)), ("b", None, 3, None)]


@pytest.mark.parametrize("hidden", [b'{"amount": 0.5}', b'{"amount": 1}{"amount": 1}'])
def test_a_malformed_record_in_the_sample_hides_no_amount(andiron, spark, hidden):
    topic = Topic(andiron)
    topic.send([b'{"amount": 5, "_corrupt_record": "own"}', hidden, b"text"])
    table = spark.read.option("sampleSize", 2).table(f"kafka.`{topic.name}`")
    assert table.where("offset <> 1").select("_corrupt_record", "__corrupt_record").collect() == [("own", None), (None, "text")]
    with pytest.raises(Exception, match="MALFORMED_RECORD"):
        table.selectExpr("sum(amount)").collect()


def test_a_number_that_protobuf_has_narrowed_is_not_cut_off(andiron, spark):
    topic = unchecked(andiron)
    wide, narrow = (topic.register(f'syntax = "proto3"; message M {{ {of} n = 1; }}', "PROTOBUF").to_bytes(5, "big") for of in ["int64", "int32"])
    topic.send([wide + b"\0\x08\x80\x80\x80\x80\x10", narrow + b"\0\x08\x01"])
    assert spark.sql(f"SELECT sum(n) FROM kafka.`{topic.name}`").first()[0] == 2**32 + 1
