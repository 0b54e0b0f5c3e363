"""Debezium's records in `kafka.TOPIC` and `andiron mirror`: recorded ones, generated ones against a model, and Debezium itself."""
import json
import os
import random
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from decimal import Decimal

import pytest
import sql_servers
from checkpoints import last_batch_ms
from debezium import Connect
from debezium_changes import PARTITIONS, PLACEHOLDER
from debezium_topics import GENERATED, OWN, UUID, expected_rows, flush, generated, ordered, recorded, rows
from job_commands import Jobs
from letters import Topic, origin
from nodes import wait_for
from pyspark.errors import PySparkException
from samples import sample
from server import engine_pid, free_port

pytestmark = pytest.mark.spark


def mirror(topic, path, *words, code=0):
    return topic.run("mirror", topic.name, path, "--available-now", *words, code=code)


def mirrored(spark, path):
    return spark.read.load(str(path), "delta")


def current(spark, topic, **options):
    return spark.read.options(debezium=True, latestPerKey=True, **options).table(f"kafka.`{topic.name}`")


def texts(frame):
    """The type of each column, and its values as text in the order of `id`."""
    frame = frame.drop(*OWN).orderBy("id")
    values = frame.selectExpr(*(f"{'hex' if of == 'binary' else 'string'}(`{name}`)" for name, of in frame.dtypes)).collect()
    return {name: (of, *column) for (name, of), column in zip(frame.dtypes, zip(*values, strict=True), strict=True)}


def column(of, value, highest=None, lowest=None):
    """Of the table `types`: a row of the snapshot, the same inserted, a row of nulls, and two of infinities."""
    return of, value, value, None, highest, lowest


LAST, FIRST = "9999-12-31 23:59:59.999999", "0001-01-01 00:00:00"
TYPES = {
    "id": ("int", "1", "2", "3", "4", "5"), "flag": column("boolean", "true"), "small": column("smallint", "-32768"),
    "big": column("bigint", "9223372036854775807"), "single": column("float", "0.1", "NaN", "-Infinity"),
    "wide": column("double", "0.12345678901234568", "Infinity", "NaN"), "fixed": column("decimal(10,2)", "-12345678.90"),
    "free": column("string", "0.33333333333333333333"), "huge": column("string", "12345678901234567890123456789012345678901.5"),
    "cash": column("decimal(38,2)", "12.34"), "padded": column("string", "ab "), "words": column("string", 'Größe "XL"'),
    "bytes": column("binary", "00FF"), "day": column("date", "1969-12-31", LAST[:10], FIRST[:10]), "time3": column("string", "23:59:58.123"),
    "time6": column("string", "01:02:03.000004"), "zoned_time": column("string", "23:02:03Z"),
    "stamp3": column("timestamp_ntz", "2024-02-29 01:02:03.456", LAST, FIRST),
    "stamp6": column("timestamp_ntz", "1900-01-02 03:04:05.000006", LAST, FIRST),
    "zoned": column("timestamp", "2024-02-28 23:02:03.000004", LAST, FIRST), "span": column("bigint", "86402000000"),
    "doc": column("string", '{"a": [1]}'), "uid": column("string", UUID), "mood": column("string", "sad"), "ints": column("array<int>", "[1, null]"),
    "texts": column("array<string>", "[x, ]"), "decimals": column("array<decimal(4,2)>", "[1.50]"), "days": column("array<date>", "[2024-01-01]"),
    "bits": column("binary", "05"), "address": column("string", "10.0.0.1"),
}
HINTS = ("fixed DECIMAL(10,2), free DECIMAL(21,20), bytes BINARY, day DATE, stamp6 TIMESTAMP_NTZ, zoned TIMESTAMP, single FLOAT, "
         "decimals ARRAY<DECIMAL(4,2)>, days ARRAY<DATE>")


@pytest.mark.parametrize("form", ["schemas", "avro"])
def test_columns_have_the_types_that_their_schemas_name(andiron, spark, tmp_path, form):
    topic = recorded(andiron, form, "types")
    assert "the rows of the table that Debezium captures" in mirror(topic, tmp_path, "--no-dead-letters")
    table = mirrored(spark, tmp_path)
    assert table.columns == [*TYPES, "place", *OWN]
    assert texts(table.drop("place")) == TYPES
    assert table.where("id = 1").select("place.x", "place.y").first() == (1, 2)
    assert texts(current(spark, topic)) == texts(table)


def test_other_modes_and_hints_give_the_same_values(andiron, spark):
    def differences(form, names=TYPES, **options):
        found = texts(current(spark, recorded(andiron, form, "types"), **options))
        return {name: found[name][:2] for name in names if found[name] != TYPES[name]}

    assert differences("unwrapped") == {}
    assert differences("strings", schemaHints="fixed DECIMAL(10,2), decimals ARRAY<DECIMAL(4,2)>") == {"cash": ("string", "12.34")}
    assert differences("doubles", schemaHints="fixed DECIMAL(10,2)") == {
        "free": ("double", "0.3333333333333333"), "huge": ("double", "1.2345678901234568E40"), "cash": ("double", "12.34"),
        "decimals": ("array<double>", "[1.5]"), "time6": ("string", "01:02:03"), "stamp6": ("timestamp_ntz", "1900-01-02 03:04:05")}
    hinted = [hint.split()[0] for hint in HINTS.split(", ")]
    assert differences("plain", [*hinted, "big", "wide", "words"], schemaHints=HINTS, timestampUnit="microseconds") == {
        "free": ("decimal(21,20)", TYPES["free"][1])}
    with pytest.raises(PySparkException, match="the column stamp6 has a number for a timestamp; give its unit"):
        differences("plain", schemaHints=HINTS)
    with pytest.raises(PySparkException, match=r"the column free has the type DECIMAL\(9,4\), which cannot hold 0.3333"):
        differences("schemas", schemaHints="free DECIMAL(9,4)")


CASES = [(form, table) for form in ["schemas", "avro", "plain", "strings"] for table in ["toasted", "whole", "altered", "keyless"]
         if table != "altered" or form in ["schemas", "avro"]]
CHOSEN = [("avro", "toasted"), ("plain", "toasted"), ("schemas", "whole"), ("avro", "altered"), ("schemas", "keyless")]


@pytest.mark.parametrize("case", sample(CASES, CHOSEN), ids="-".join)
@pytest.mark.parametrize("batch_size", sample([1000, 3], [1000]))
def test_a_mirror_has_the_rows_that_the_recorded_statements_left(andiron, spark, tmp_path, case, batch_size):
    topic = recorded(andiron, *case)
    mirror(topic, tmp_path, "--no-dead-letters", "--option", f"maxOffsetsPerTrigger={batch_size}")
    assert rows(mirrored(spark, tmp_path)) == expected_rows(*case)
    if case[1] != "toasted":
        assert rows(current(spark, topic)) == expected_rows(*case)


@pytest.mark.parametrize("case", sample(GENERATED, GENERATED[:3]), ids=str)
def test_a_mirror_equals_the_model_in_whatever_order_the_partitions_arrive(andiron, spark, tmp_path, case):
    topic, table = generated(andiron, *case)
    table.change(10)
    table.records = []
    table.snapshot()
    for steps in [[table.truncate, table.snapshot], [table.alter, table.draw.choice([table.truncate, table.snapshot, lambda: None])]]:
        for step in table.draw.sample(steps, len(steps)):
            table.change(25)
            step()
        table.change(30)
        for partition in table.draw.sample(range(PARTITIONS), PARTITIONS):
            flush(topic, table, [partition])
            mirror(topic, tmp_path, "--option", "wholeSnapshots=true")
        assert rows(mirrored(spark, tmp_path)) == ordered(table.rows)
    assert mirrored(spark, tmp_path).where("_unavailable IS NOT NULL").count() == 0

    # Without a mirror a value that stayed with the old key is named as missing.
    found = [row.asDict() for row in current(spark, topic, wholeSnapshots=True).drop("_key", "_source").collect()]
    missing = {row["id"]: dict.fromkeys(row.pop("_unavailable") or []) for row in found}
    moved = {json.loads(row._key)[0] for row in spark.read.option("debezium", True).table(f"kafka.`{topic.name}`")
             .where("_op = 'c' AND _unavailable IS NOT NULL").collect()}
    assert {id for id, names in missing.items() if names} <= moved
    assert ordered(found) == ordered(row | missing.get(row["id"], {}) for row in table.rows)


def test_repeated_records_and_batches_take_no_row_back(andiron, spark, tmp_path):
    topic, table = generated(andiron, "schemas", 1)
    table.change(60)
    flush(topic, table)
    mirror(topic, tmp_path)
    table.restart(50, sent=25)
    flush(topic, table)
    mirror(topic, tmp_path)
    assert rows(mirrored(spark, tmp_path)) == ordered(table.rows)

    # As after a crash between the commits to `_deleted_keys` and to the table.
    table.restart(50)
    table.change(30)
    flush(topic, table)
    commits = set(tmp_path.glob("_delta_log/*"))
    mirror(topic, tmp_path)
    for path in [*set(tmp_path.glob("_delta_log/*")) - commits, max(tmp_path.glob("_checkpoint/*/commits/[0-9]*"))]:
        path.unlink()
    mirror(topic, tmp_path)
    assert rows(mirrored(spark, tmp_path)) == ordered(table.rows)


def test_a_running_mirror_follows_a_column_that_no_sample_has(andiron, spark, tmp_path):
    topic, table = generated(andiron, "schemas", 1)
    table.insert(1)
    flush(topic, table)
    command = topic.command("mirror", topic.name, tmp_path, "--interval", "0s", "--option", "sampleSize=1")
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout.readline().startswith("Mirroring") and process.stdout.readline().startswith("Batch 0")
            table.alter()
            table.change(10)
            flush(topic, table)
            wait_for("the new column", lambda: rows(mirrored(spark, tmp_path)) == ordered(table.rows))
        finally:
            process.send_signal(signal.SIGINT)


@pytest.mark.wide
def test_a_rewound_mirror_forgets_later_deletes_and_truncations(andiron, binary, spark, tmp_path):
    (topic, table), jobs, times, models = generated(andiron, "schemas", 1), Jobs(binary, andiron.remote, tmp_path), [], []
    for step in [table.snapshot, table.truncate]:
        table.change(20)
        step()
        table.change(20)
        flush(topic, table)
        jobs.ok("mirror", topic.name, tmp_path / "table", "--name", topic.name, "--available-now")
        times.append(last_batch_ms(jobs.wait(topic.name, state="done")))
        models.append(ordered(map(dict, table.rows)))
    for time_ms, model in [(times[0], models[0]), ("start", [])]:
        jobs.ok("jobs", "rewind", topic.name, "--to", time_ms, "--execute")
        assert rows(mirrored(spark, tmp_path / "table")) == model
        assert not mirrored(spark, tmp_path / "table/_deleted_keys").where("_op = 't'").collect()
        jobs.ok("jobs", "start", topic.name)
        jobs.wait(topic.name, state="done")
        assert rows(mirrored(spark, tmp_path / "table")) == models[1]
    jobs.remove_all()


def change(op, lsn, **row):
    return json.dumps({"op": op, "before" if op == "d" else "after": row, "source": {"connector": "postgresql", "lsn": lsn, "ts_ms": lsn}})


def test_records_that_do_not_fit_are_dead_letters(andiron, spark, tmp_path):
    topic = Topic(andiron)
    good = [('{"id": 1}', change("c", 1, id=1, price="12.50", _key="own")), ('{"id": 2}', change("u", 2, id=2, price="BOI=", note=PLACEHOLDER))]
    bad = {"cannot hold 1.255": ('{"id": 1}', change("u", 3, id=1, price="1.255")),
           "digits or base64": ('{"id": 1}', change("u", 4, id=1, price="1234")),
           "the column id has the type BIGINT": ('{"id": 1}', change("u", 5, id="one")), "needs a key": (None, change("d", 6, id=1)),
           "not valid JSON": ('{"id": 1}', "{"), "no change of Debezium": ('{"id": 1}', '{"id": 1}'),
           "only in case": ('{"id": 1}', change("u", 7, id=1, ID=2)),
           "does not know the schema id": ('{"id": 1}', bytes(5))}
    topic.send([*good, *bad.values()])
    words = ["--dead-letter-topic", topic.dead, "--option", "schemaHints=price DECIMAL(6,2)"]
    assert "10 records, 8 of them to" in mirror(topic, tmp_path / "table", *words)
    assert sorted(map(tuple, mirrored(spark, tmp_path / "table").select("id", "price", "value__key", "note", "_unavailable").collect())) == [
        (1, Decimal("12.50"), "own", None, None), (2, Decimal("12.50"), None, None, ["note"])]
    letters = sorted(map(origin, topic.read(topic.dead)), key=lambda letter: int(letter["offset"]))
    assert [(text, letter["message"]) for text, letter in zip(bad, letters, strict=True) if text not in letter["message"]] == []
    assert "A record cannot be decoded" in mirror(topic, tmp_path / "strict", code=1)


def test_envelopes_stay_for_queries_and_tables_that_have_them(andiron, spark, tmp_path):
    topic = Topic(andiron, policy="compact")
    topic.send([('{"id": 1}', change("c", 1, id=1, at="2024-01-01T00:00:00Z", other=1))])
    assert spark.sql(f"SELECT after.id, op FROM kafka.`{topic.name}`").collect() == [(1, "c")]
    kept = {"off": ["--option", "debezium=false"], "append": ["--append"], "schema": ["--schema", "op STRING, after STRUCT<id: INT>"]}
    for name, words in kept.items():
        assert "Debezium" not in mirror(topic, tmp_path / name, *words)
    mirror(topic, tmp_path / "log", "--append", "--option", "debezium=true", "--schema", "id INT, at TIMESTAMP_NTZ")

    topic.send([('{"id": 1}', change("d", 2, id=1)), ('{"id": 1}', None), ('{"id": 2}', change("c", 3, id=2))])
    assert "the latest value of each key" in mirror(topic, tmp_path / "off")
    assert mirrored(spark, tmp_path / "off").select("after.id", "op").collect() == [(2, "c")]
    assert "debezium=true needs another path" in mirror(topic, tmp_path / "off", "--option", "debezium=true", code=1)
    assert "the changes that Debezium captures" in mirror(topic, tmp_path / "log", "--schema", "id INT")
    assert mirrored(spark, tmp_path / "log").orderBy("_source.offset").drop(*OWN).collect() == [
        (1, datetime(2024, 1, 1), "c"), (1, None, "d"), (None, None, "tombstone"), (2, None, "c")]


PGBENCH = {"pgbench_accounts": "aid, abalance", "pgbench_tellers": "tid, tbalance", "pgbench_branches": "bid, bbalance",
           "pgbench_history": "tid, aid, delta, CAST(mtime AS DATE)"}


@pytest.mark.wide
def test_mirrors_equal_their_tables_after_pgbench_and_kills(start, binary, tmp_path):
    seconds, draw = int(os.environ.get("SECONDS_OF_LOAD", 60)), random.Random(1)
    server = start(kafka_port=free_port(), connect_port=free_port())
    jobs = Jobs(binary, server.remote, tmp_path)

    def kill_engine():
        os.kill(wait_for("the engine", lambda: engine_pid(server.process.pid)), signal.SIGKILL)

    def is_equal(name):
        copy = jobs.rows(f"SELECT concat_ws('\\t', {PGBENCH[name]}) AS line FROM delta.`{tmp_path / name}`")
        return copy is not None and sorted(row["line"] for row in copy) == sorted(database.sql(f"SELECT {PGBENCH[name]} FROM {name}"))

    with sql_servers.running("postgresql", wal_level="logical", fsync="off") as database, Connect(tmp_path / "connect", server.bootstrap) as connect:
        pgbench = [sql_servers.postgresql_programs() / "pgbench", "-h", database.folder, f"-p{database.port}", "-U", sql_servers.USER]
        database.run([*pgbench, "--initialize", "shop"])
        database.sql("""DELETE FROM pgbench_accounts WHERE aid % 10 > 0; INSERT INTO pgbench_history VALUES (0, 0, 0, 0, now());
                        CREATE PUBLICATION captured FOR ALL TABLES""")
        connect.capture("shop", database, {})
        for name in PGBENCH:
            words = ["mirror", f"shop.public.{name}", tmp_path / name, "--name", name, "--interval", "3s", "--no-dead-letters"]
            wait_for(f"the job {name}", lambda words=words: jobs.run(*words, "--bootstrap-server", server.bootstrap).returncode == 0, 600)
        wait_for("the snapshot", lambda: all(map(is_equal, PGBENCH)), 600)

        # It begins with TRUNCATE pgbench_history.
        with ThreadPoolExecutor() as pool:
            load = pool.submit(database.run, [*pgbench, "--client=4", "--rate=30", f"--time={seconds}", "shop"])
            kills = [kill_engine, lambda: (server.kill(), server.start()), lambda: (connect.kill(), connect.start())]
            for kill in kills + draw.sample(kills, len(kills)):
                time.sleep(seconds / 7)
                kill()
        ended = time.monotonic()
        wait_for("equal tables", lambda: all(map(is_equal, PGBENCH)), 900)

        [transactions] = database.sql("SELECT count(*) FROM pgbench_history")
        [counts] = jobs.rows("SELECT count(*) AS records FROM kafka.`shop.public.pgbench_history` WITH (debezium = true) WHERE _op = 'c'")
        print(load.result(), f"{transactions} transactions in {counts['records']} records; equal after {time.monotonic() - ended:.0f} s")
        assert int(transactions) > seconds
