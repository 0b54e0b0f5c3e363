"""Jobs in SQL: Spark's answers to the same pipelines, topics as inputs and targets, restarts, and changed files."""
import json
import shutil

import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from job_commands import Jobs, produce
from nodes import wait_for
from pipeline_cases import ANSWERS, CASES, SETUP, error_class, in_order
from pyspark.errors import PySparkException
from server import free_port

pytestmark = pytest.mark.spark

ONCE = ["--conf", "pipelines.trigger.interval=availableNow"]

# Spark gives these errors no class, or only in its log.
CLASSES = {
    "no_target": "TABLE_OR_VIEW_NOT_FOUND", "cycle": "PIPELINE_GRAPH_NOT_TOPOLOGICALLY_SORTED", "no_input": "TABLE_OR_VIEW_NOT_FOUND",
    "stream_of_batch_view": "INCOMPATIBLE_BATCH_VIEW_READ", "batch_of_stream_view": "INCOMPATIBLE_STREAMING_VIEW_READ",
    "no_column": "UNRESOLVED_COLUMN.WITH_SUGGESTION", "unnamed_watermark": "REQUIRES_EXPLICIT_NAME_IN_WATERMARK_CLAUSE",
    "watermark_of_number": "EVENT_TIME_IS_NOT_ON_TIMESTAMP_TYPE",
}


@pytest.fixture
def jobs(binary, andiron, tmp_path):
    commands = Jobs(binary, andiron.remote, tmp_path)
    yield commands
    commands.remove_all()


def run_once(jobs, name, text, *options):
    jobs.submit(name, "p.sql", text, *ONCE, *options)
    jobs.wait(name, state="done")


def rows(jobs, table):
    return in_order(jobs.rows(f"SELECT * FROM {table}"))


def wait_for_ids(jobs, table, ids):
    jobs.wait_for_rows(f"SELECT id FROM {table} ORDER BY id", [{"id": each} for each in ids])


def committed(bootstrap, topic, count):
    """The keys and values of the first partition, once it has so many."""
    consumer, records = Consumer({"bootstrap.servers": bootstrap, "group.id": "test", "isolation.level": "read_committed"}), []
    consumer.assign([TopicPartition(topic, 0, 0)])

    def has_all():
        records.extend((record.key(), record.value()) for record in consumer.consume(1000, 0.1) if not record.error())
        return len(records) >= count

    wait_for(f"{count} records in {topic}", has_all)
    consumer.close()
    return records


def test_pipelines_have_the_tables_and_errors_that_they_have_in_spark(jobs):
    for statement in SETUP:
        jobs.ok("sql", statement)
    for name, expected in json.loads(ANSWERS.read_text()).items():
        text = f"USE {name}; {CASES[name]}"
        if isinstance(expected, dict):
            run_once(jobs, "case", text)
            assert {table: rows(jobs, f"{name}.{table}") for table in expected} == expected, name
        else:
            error = jobs.refused("refused", "p.sql", text, *ONCE)
            assert error_class(error) == (expected or CLASSES[name]) and "p.sql" in error, (name, error)
            assert not jobs.rows(f"SHOW TABLES IN {name}"), name


def test_settings_of_the_job_and_of_the_file_are_substituted(jobs):
    text = "SET next = ${first} + 1; CREATE MATERIALIZED VIEW ${stage}_days AS SELECT ${next} AS n, '${stage}' AS stage"
    run_once(jobs, "substituted", text, "--conf", "first=1", "--conf", "stage=test")
    assert jobs.rows("SELECT * FROM test_days") == [{"n": 2, "stage": "test"}]


def test_errors_name_their_line_and_what_to_do(jobs, andiron):
    produce(andiron.bootstrap, "few", [{"id": 1}])
    read = "FROM STREAM kafka.few"
    for statement, expected in [
        ("CREATE STREAMING TABLE t AS\nSELECT ) FROM", "p.sql:3: Syntax error at or near ')'. (line 4, pos 7)"),
        (f"CREATE STREAMING TABLE t AS SELECT di {read}", "p.sql:3: A column, variable, or function parameter with name `di`"),
        ("CREATE STREAMING TABLE t AS SELECT * FROM STREAM kafka.fev", "did you mean few?"),
        (f"CREATE STREAMING TABLE t AS SELECT count(*) AS n {read}", "p.sql:3: Invalid streaming output mode"),
        (f"CREATE MATERIALIZED VIEW v AS SELECT id {read}", "p.sql:3: The query of v reads a stream"),
        (f"CREATE STREAMING TABLE t USING parquet AS SELECT id {read}", "always a Delta table"),
        (f"CREATE STREAMING TABLE t PARTITIONED BY (day) AS SELECT id {read}", "DELTA_PARTITION_COLUMN_NOT_FOUND"),
        (f"CREATE STREAMING TABLE kafka.t AS SELECT id {read}", "write to the topic with CREATE FLOW"),
        (f"CREATE FLOW f AS INSERT INTO kafka.few BY NAME SELECT id {read}", "kafka.few reads kafka.few"),
        (f"CREATE FLOW f AS INSERT INTO kafka.out BY NAME SELECT id, 'a' AS value {read}", "no place for the column `id`"),
        (f"SET pipelines.trigger.interval = soon; CREATE STREAMING TABLE t AS SELECT id {read}", "but not 'soon'"),
        (f"CREATE FLOW f AS INSERT INTO kafka.out BY NAME SELECT id, id AS headers {read}", "DATATYPE_MISMATCH"),
        (f"CREATE STREAMING TABLE t (id BIGINT) AS SELECT id, id {read}", "COLUMN_ALREADY_EXISTS"),
        ("CREATE STREAMING TABLE a LOCATION 'x'; CREATE STREAMING TABLE b LOCATION 'x/'", "a and b have the same LOCATION"),
        ("SET spark.sql.warehouse.dir = other", "before the first CREATE"),
    ]:
        error = jobs.refused("wrong", "p.sql", f"-- a comment\nCREATE STREAMING TABLE fine AS SELECT id {read};\n{statement}")
        assert expected in error, error
    assert jobs.rows("SELECT * FROM fine") is None
    assert "andiron submit" in jobs.error("sql", f"CREATE STREAMING TABLE t AS SELECT id {read}")


def test_tables_and_topics_get_each_row_once_across_kills_and_the_loss_of_all_records(binary, start, tmp_path):
    server = start(cwd=tmp_path, kafka_port=free_port(), connect_port=free_port())
    jobs, admin = Jobs(binary, server.remote, tmp_path), AdminClient({"bootstrap.servers": server.bootstrap})
    admin.create_topics([NewTopic("orders", 1)])["orders"].result()
    job = jobs.submit("shop", "shop.sql", f"""
        CREATE STREAMING TABLE again AS SELECT id, amount FROM STREAM kafka.Large;
        CREATE FLOW large AS INSERT INTO kafka.Large WITH (kafka.compression.type = 'zstd') BY NAME
            SELECT id % 2 AS key, id, amount FROM STREAM shop.orders WHERE amount > 1;
        CREATE STREAMING TABLE shop.orders USING delta LOCATION '{tmp_path}/orders' AS SELECT id, amount FROM STREAM kafka.orders""")
    assert (job["state"], job["queries"]) == ("running", [])

    produce(server.bootstrap, "orders", [{"id": 0, "amount": 0.5}, {"id": 1, "amount": 1.5}])
    wait_for_ids(jobs, "again", [1])
    for number in [2, 3]:
        produce(server.bootstrap, "orders", [{"id": number, "amount": number}])
        server.kill()
        server.start()
    wait_for_ids(jobs, "again", [1, 2, 3])

    # Without a record, and then with whole numbers only, a sample would give other columns. Another node has no catalog entry.
    jobs.ok("jobs", "stop", "shop")
    for deleted in admin.delete_records([TopicPartition("orders", 0, 4)]).values():
        deleted.result()
    jobs.ok("sql", "DROP TABLE shop.orders")
    jobs.ok("jobs", "start", "shop")
    checkpoints = [query["checkpoint"] for query in jobs.wait("shop", state="running")["queries"]]
    assert len(checkpoints) == 3 and f"{tmp_path}/orders/_checkpoint/orders" in checkpoints
    produce(server.bootstrap, "orders", [{"id": 4, "amount": 4}])
    wait_for_ids(jobs, "again", [1, 2, 3, 4])
    wait_for_ids(jobs, "shop.orders", range(5))
    expected = [(b"%d" % (each % 2), b'{"id":%d,"amount":%.1f}' % (each, max(each, 1.5))) for each in [1, 2, 3, 4]]
    assert sorted(committed(server.bootstrap, "Large", 4)) == sorted(expected)


def test_a_changed_file_adds_columns_and_flows_or_leaves_the_earlier_version_running(jobs, andiron):
    def text(columns, topic="east", clauses="", more=""):
        return f"""CREATE STREAMING TABLE sales {clauses} AS SELECT {columns} FROM STREAM kafka.{topic};
                   CREATE STREAMING TABLE copy AS SELECT * FROM STREAM sales; {more}"""

    produce(andiron.bootstrap, "east", [{"id": 1, "name": "a"}])
    produce(andiron.bootstrap, "west", [{"id": 10, "name": "w"}])
    jobs.submit("sales", "p.sql", text("id, struct(id) AS s"))
    wait_for_ids(jobs, "copy", [1])
    for changed, expected in [
        (text("id, name", more="CREATE STREAMING TABLE third AS SELECT missing FROM STREAM copy"), "UNRESOLVED_COLUMN"),
        (text("name AS id"), "keeps its type"),
        (text("id, name", clauses="PARTITIONED BY (name)"), "CANNOT_UPDATE_PARTITION_COLUMNS"),
        (text("id, name", clauses="LOCATION 'elsewhere'"), "not at elsewhere"),
        (text("id, name", topic="west"), "has the offsets of kafka.east, but its query reads kafka.west"),
        ("CREATE STREAMING TABLE sales; CREATE FLOW other AS INSERT INTO sales BY NAME SELECT id FROM STREAM kafka.east", "already read kafka.east"),
    ]:
        assert expected in jobs.refused("sales", "p.sql", changed)
    produce(andiron.bootstrap, "east", [{"id": 2, "name": "b"}])
    wait_for_ids(jobs, "copy", [1, 2])
    earlier = [{"id": 1, "s": {"id": 1}}, {"id": 2, "s": {"id": 2}}]
    assert jobs.rows("SELECT * FROM sales ORDER BY id") == earlier

    west = "CREATE FLOW west AS INSERT INTO sales BY NAME SELECT name, id FROM STREAM kafka.west"
    jobs.submit("sales", "p.sql", text("name, id, struct(name) AS s", clauses="COMMENT 'all' TBLPROPERTIES (team = 'x')", more=west))
    produce(andiron.bootstrap, "east", [{"id": 3, "name": "c"}])
    wait_for_ids(jobs, "copy", [1, 2, 3, 10])
    later = [{"id": 3, "name": "c", "inner": "c"}, {"id": 10, "name": "w"}]
    assert in_order(jobs.rows("SELECT id, name, s.name AS inner FROM copy")) == in_order([{"id": 1}, {"id": 2}, *later])
    detail, = jobs.rows("DESCRIBE DETAIL sales")
    assert detail["description"] == "all" and "team" in str(detail["properties"])


def test_a_query_that_does_not_fit_the_state_of_its_flow_leaves_that_to_the_earlier_version(jobs, andiron):
    text = """CREATE STREAMING TABLE windows AS SELECT {} AS id FROM STREAM kafka.ticks
              WATERMARK timestamp_seconds(at) AS time DELAY OF INTERVAL 0 SECONDS GROUP BY window(time, '10 seconds'){}"""
    produce(andiron.bootstrap, "ticks", [{"at": 1}, {"at": 11}])
    jobs.submit("windows", "p.sql", text.format("sum(at)", ""))
    wait_for_ids(jobs, "windows", [1])
    assert "STATE_STORE_KEY_SCHEMA_NOT_COMPATIBLE" in jobs.refused("windows", "p.sql", text.format("sum(at)", ", at"))
    produce(andiron.bootstrap, "ticks", [{"at": 12}, {"at": 21}])
    wait_for_ids(jobs, "windows", [1, 23])


def test_a_flow_does_not_begin_where_it_would_repeat_or_miss_rows(jobs, andiron, tmp_path):
    produce(andiron.bootstrap, "ids", [{"id": 1}])
    settings = ["--conf", f"spark.sql.warehouse.dir={tmp_path}/lake", "--conf", f"spark.sql.streaming.checkpointLocation={tmp_path}/checkpoints"]
    text, table = "CREATE STREAMING TABLE t AS SELECT id FROM STREAM kafka.ids", f"delta.`{tmp_path}/lake/t`"
    jobs.ok("sql", f"CREATE TABLE {table} AS SELECT 0L AS id")
    assert "no flow is known to have written them" in jobs.refused("ids", "p.sql", text, *settings)
    run_once(jobs, "ids", f"SET pipelines.allowExistingRows = true; {text}", *settings)
    run_once(jobs, "ids", text, *settings)
    assert rows(jobs, table) == [{"id": 0}, {"id": 1}]

    (tmp_path / "checkpoints/ids/default.t/t").rename(tmp_path / "moved")
    assert "is gone" in jobs.refused("ids", "p.sql", text, *settings)
    (tmp_path / "moved").rename(tmp_path / "checkpoints/ids/default.t/t")
    shutil.rmtree(tmp_path / "lake/t")
    assert "is older than the table t" in jobs.refused("ids", "p.sql", text, *settings)
    shutil.rmtree(tmp_path / "checkpoints")
    run_once(jobs, "ids", text, *settings)
    assert rows(jobs, table) == [{"id": 1}]


def test_a_flow_into_a_topic_does_not_send_its_rows_again_when_its_checkpoint_moves(jobs, andiron, tmp_path):
    produce(andiron.bootstrap, "sent", [{"id": 1}])
    produce(andiron.bootstrap, "shared", [0])
    text = "CREATE FLOW f AS INSERT INTO kafka.{} BY NAME SELECT id AS value FROM STREAM kafka.sent"
    moved = ["--conf", f"spark.sql.streaming.checkpointLocation={tmp_path}/moved"]
    run_once(jobs, "sent", text.format("shared"))
    for setting in moved, ["--conf", f"spark.sql.warehouse.dir={tmp_path}/lake"]:
        assert "it has run before" in jobs.refused("sent", "p.sql", text.format("shared"), *setting)
    run_once(jobs, "sent", text.format("unused"), *moved)
    run_once(jobs, "sent", text.format("shared"), *moved, "--conf", "pipelines.allowExistingRows=true")
    assert [value for _, value in committed(andiron.bootstrap, "shared", 3)] == [b"0", b"1", b"1"]


@pytest.mark.parametrize("name, passed, ids", [("filled", "true", [1, 10]), ("empty", "false", [1])])
def test_a_pipeline_that_ends_reads_a_table_after_its_flow_from_a_new_topic(jobs, andiron, name, passed, ids):
    produce(andiron.bootstrap, name, [{"id": 1}])
    run_once(jobs, name, f"""
        USE {name};
        CREATE FLOW a AS INSERT INTO kafka.{name}_mid BY NAME SELECT id * 10 AS id FROM STREAM kafka.{name} WHERE {passed};
        CREATE STREAMING TABLE t AS SELECT id FROM STREAM kafka.{name};
        CREATE FLOW late AS INSERT INTO t BY NAME SELECT id FROM STREAM kafka.{name}_mid;
        CREATE STREAMING TABLE u AS SELECT id FROM STREAM t""")
    assert jobs.rows(f"SELECT id FROM {name}.u ORDER BY id") == [{"id": each} for each in ids]


def test_the_columns_of_debezium_keep_their_types(jobs, andiron):
    text = "CREATE STREAMING TABLE captured AS SELECT * FROM STREAM kafka.captured WITH (debezium = true)"
    for row in {"id": 1, "n": None}, {"id": 2, "n": 5, "added": 6}:
        produce(andiron.bootstrap, "captured", [{"before": None, "after": row, "op": "c", "source": {"connector": "postgresql", "lsn": row["id"]}}])
        run_once(jobs, "captured", text)
    assert jobs.rows("SELECT id, n, added FROM captured ORDER BY id") == [{"id": 1, "n": None, "added": None}, {"id": 2, "n": "5", "added": 6}]


def test_stored_views_and_functions_read_a_table_named_stream(jobs, andiron, spark):
    if spark.version >= "4.1":
        pytest.skip("only a client before Spark 4.1 can store this form")
    produce(andiron.bootstrap, "one", [{"id": 1}])
    for statement in ["CREATE DATABASE old", "CREATE TABLE stream USING parquet AS SELECT 7 AS n", "CREATE VIEW old.v AS SELECT s.n FROM stream s",
                      "CREATE FUNCTION old.f() RETURNS INT RETURN SELECT max(s.n) FROM stream s"]:
        spark.sql(statement)
    # A pipeline reads as a client of Spark 4.1 does.
    run_once(jobs, "old", "CREATE STREAMING TABLE old.t AS SELECT n, old.f() AS m FROM STREAM kafka.one CROSS JOIN old.v")
    assert rows(jobs, "old.t") == [{"n": 7, "m": 7}]


def test_a_record_that_does_not_fit_fails_its_flow_or_becomes_a_dead_letter(jobs, andiron):
    produce(andiron.bootstrap, "mixed", [{"id": 1}, "text", {"id": 2}])
    text = "CREATE FLOW f AS INSERT INTO kafka.clean BY NAME SELECT struct(id) AS key, id AS value FROM STREAM(kafka.mixed)"
    assert "MALFORMED_RECORD" in jobs.refused("mixed", "p.sql", text)
    run_once(jobs, "mixed", f"{text} WITH (deadLetterTopic = 'mixed.letters')")
    assert committed(andiron.bootstrap, "clean", 2) == [(b'{"id":1}', b"1"), (b'{"id":2}', b"2")]
    assert [value for _, value in committed(andiron.bootstrap, "mixed.letters", 1)] == [b'"text"']


def test_stream_and_watermark_make_a_streaming_dataframe(spark, andiron):
    produce(andiron.bootstrap, "seen", [{"id": 1, "at": 0}, {"id": 1, "at": 1}, {"id": 2, "at": 100}])
    counts = spark.sql("""SELECT count(*) AS n FROM STREAM kafka.seen WATERMARK timestamp_seconds(at) AS time DELAY OF INTERVAL 1 MINUTE AS s
                          WHERE s.id > 0 GROUP BY window(time, '10 seconds')""")
    counts.writeStream.format("memory").queryName("counts").trigger(availableNow=True).start().awaitTermination()
    assert spark.table("counts").collect() == [(2,)]
    spark.range(1).createOrReplaceTempView("stream")
    assert spark.sql("SELECT s.id FROM stream AS s, stream WHERE s.id = stream.id").collect() == [(0,)]
    if spark.version < "4.1":
        assert spark.sql("SELECT s.id FROM stream s").collect() == [(0,)]
    else:
        with pytest.raises(PySparkException, match="TABLE_OR_VIEW_NOT_FOUND"):
            spark.sql("SELECT s.id FROM stream s").collect()


@pytest.mark.wide
def test_a_pipeline_on_s3_can_move_and_another_server_continues_it(binary, start, andiron, minio, no_cloud, monkeypatch, tmp_path):
    for name, value in minio.variables().items():
        monkeypatch.setenv(name, value)
    settings = ["--conf", "spark.sql.warehouse.dir=s3a://lake/warehouse",
                "--conf", f"spark.andiron.kafka.table.kafka.bootstrap.servers={andiron.bootstrap}"]
    text = """CREATE STREAMING TABLE far LOCATION 's3a://lake/far' AS SELECT id FROM STREAM kafka.far;
              CREATE STREAMING TABLE further AS SELECT id FROM STREAM far;
              CREATE FLOW back AS INSERT INTO kafka.back BY NAME SELECT id AS value FROM STREAM further"""
    for number in [1, 2]:
        produce(andiron.bootstrap, "far", [{"id": number}])
        jobs = Jobs(binary, start(tmp_path / f"server-{number}").remote, tmp_path)
        assert jobs.submit("far", "p.sql", text, *settings)["movable"]
        assert [value for _, value in committed(andiron.bootstrap, "back", number)] == [b"1", b"2"][:number]
        wait_for_ids(jobs, "delta.`s3a://lake/warehouse/further`", range(1, number + 1))
        jobs.remove_all()
