"""Debezium itself on PostgreSQL and MySQL. Under load, through changes of types, a TRUNCATE, snapshots and kills, each mirror equals its table."""
import contextlib
import itertools
import json
import os
import random
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import sql_servers
from confluent_kafka import Consumer, TopicPartition
from debezium import Connect
from job_commands import Jobs
from nodes import wait_for
from server import engine_pid, free_port

pytestmark = [pytest.mark.spark, pytest.mark.wide]

PATIENCE_SECONDS = 600
# Without GTIDs, the times of MySQL's changes are whole seconds.
BINLOG = {"log-bin": "binlog", "max-binlog-size": 1 << 20, "sync-binlog": 0, "innodb-flush-log-at-trx-commit": 0, "performance-schema": "OFF"}
DATABASES = {"postgresql": {"wal_level": "logical", "fsync": "off"}, "mysql": {**BINLOG, "gtid-mode": "OFF"},
             "mysql-gtid": {**BINLOG, "gtid-mode": "ON", "enforce-gtid-consistency": "ON"}}
COLUMNS = {"orders": "id, n, price, code, due, length(note), left(note, 12)", "events": "n, kind"}
MIRRORS = list(itertools.product(COLUMNS, ["delta", "iceberg"]))
NEW_TYPES = {"id": "bigint", "n": "bigint", "price": "decimal(14, 4)", "code": "varchar(10)"}
TABLES = """CREATE TABLE orders (id int PRIMARY KEY, n int, price decimal(6, 2), code int, due date, note text);
            CREATE TABLE events (n int, kind varchar(10));
            CREATE TABLE signals (id varchar(64) PRIMARY KEY, type varchar(32), data varchar(2048));"""


class Load:
    """Transactions of one client on a table with a key and on one without."""

    def __init__(self, database):
        self.database = database
        self.draw = random.Random(int(os.environ.get("SEED", 0)))
        self.transactions = 0
        self.has_new_types = False

    def transaction(self, deletes):
        self.transactions += 1
        id = self.transactions
        changed, moved, deleted = (self.draw.randint(id - 100, id) for _ in range(3))
        values = f"{id << 32}, 12345678.0625, '00{id}', '2024-02-29 01:02:03'" if self.has_new_types else f"{id}, 12.5, {id}, '2024-02-29'"
        statements = [f"INSERT INTO orders VALUES ({id}, {values}, repeat('{id} ', {self.draw.choice([1, 1100])}))",
                      f"UPDATE orders SET n = n + 1 WHERE id IN ({changed}, {-changed})",
                      f"INSERT INTO events VALUES ({id % 50}, 'twin'), ({id % 50}, 'twin')"]
        if deletes and id % 3 == 0:
            statements += [f"UPDATE orders SET id = -id WHERE id IN ({moved}, {moved + 1})", f"DELETE FROM orders WHERE id = {deleted}"]
        return ";".join(["BEGIN", *statements, "ROLLBACK;" if id % 17 == 0 else "COMMIT;"])

    def run(self, count, deletes=True):
        self.database.sql("\n".join(self.transaction(deletes) for _ in range(count)))

    @contextlib.contextmanager
    def running(self, deletes=True):
        is_over = threading.Event()

        def repeat():
            while not is_over.wait(0.5):
                self.run(10, deletes)

        with ThreadPoolExecutor() as pool:
            client = pool.submit(repeat)
            try:
                yield
            finally:
                is_over.set()
        client.result()


class Mirrors:
    """A job for each table and format."""

    def __init__(self, server, database, folder):
        self.server = server
        self.database = database
        self.jobs = Jobs(server.binary, server.remote, folder)
        self.schema = "public" if database.name == "postgresql" else "shop"
        self.consumer = Consumer({"bootstrap.servers": server.bootstrap, "group.id": "test", "log_level": 0})

    def records(self, table):
        topic = self.consumer.list_topics(timeout=60).topics.get(f"shop.{self.schema}.{table}")
        partitions = [TopicPartition(topic.topic, number) for number in topic.partitions] if topic else []
        return sum(self.consumer.get_watermark_offsets(partition, 60)[1] for partition in partitions)

    def wait_for_records(self):
        """Returns when Debezium has sent more."""
        before = wait_for("the topic", lambda: self.records("events"), PATIENCE_SECONDS)
        wait_for("further records", lambda: self.records("events") > before + 50, PATIENCE_SECONDS)

    def submit(self, table, format, *options):
        wait_for("the topic", lambda: self.records(table), PATIENCE_SECONDS)
        path = self.jobs.folder / table if format == "delta" else f"iceberg.kafka.{table}"
        self.jobs.ok("mirror", f"shop.{self.schema}.{table}", path, "--format", format, "--name", f"{table}-{format}", "--interval", "5s",
                     "--bootstrap-server", self.server.bootstrap, *options)

    def correct(self, table, error, option):
        """Waits until the table's jobs fail with the error, and submits them again."""
        for format in ["delta", "iceberg"]:
            self.jobs.wait(f"{table}-{format}", lambda job: error in str(job["error"]), PATIENCE_SECONDS)
            self.submit(table, format, "--option", option)

    def check(self):
        for table, format in MIRRORS:
            select = f"SELECT concat_ws(' ', {COLUMNS[table]}) AS line FROM "
            expected = sorted(self.database.sql(select + table))
            select += f"delta.`{self.jobs.folder / table}`" if format == "delta" else f"iceberg.kafka.{table}"
            assert expected
            self.jobs.wait_for_rows(f"{select} ORDER BY line", [{"line": line} for line in expected])


@pytest.mark.parametrize("name", DATABASES)
def test_mirrors_equal_their_tables(start, tmp_path, name):
    server = start(kafka_port=free_port(), connect_port=free_port(), cwd=tmp_path)
    with (sql_servers.running(name.split("-")[0], **DATABASES[name]) as database,
          Connect(tmp_path / "connect", server.bootstrap, database=database.name) as connect):
        database.sql(TABLES)
        if name == "postgresql":
            database.sql("ALTER TABLE orders ALTER note SET STORAGE EXTERNAL; CREATE PUBLICATION captured FOR ALL TABLES")
            alterations = [f"ALTER {column} TYPE {of}" for column, of in {**NEW_TYPES, "due": "timestamp"}.items()]
        else:
            alterations = [f"MODIFY {column} {of}" for column, of in {**NEW_TYPES, "due": "datetime"}.items()]
        load = Load(database)
        mirrors = Mirrors(server, database, tmp_path)
        load.run(200)
        connect.capture("shop", database, {"signal.data.collection": f"{mirrors.schema}.signals", "incremental.snapshot.chunk.size": 100})

        with load.running():
            for table, format in MIRRORS:
                mirrors.submit(table, format)
            mirrors.wait_for_records()
            os.kill(engine_pid(server.process.pid), signal.SIGKILL)
            mirrors.wait_for_records()
            database.sql("TRUNCATE TABLE orders; TRUNCATE TABLE events")
            for process in [connect, server]:
                mirrors.wait_for_records()
                process.kill()
                process.start()
            mirrors.wait_for_records()

            database.sql(f"ALTER TABLE orders {', '.join(alterations)}")
            load.has_new_types = True
            mirrors.correct("orders", "give its type in the option", "schemaHints=code STRING, due TIMESTAMP_NTZ")
        mirrors.check()

        with load.running():
            request = json.dumps({"type": "incremental", "data-collections": [f"{mirrors.schema}.orders"]})
            database.sql(f"INSERT INTO signals VALUES ('again', 'execute-snapshot', '{request}')")
            wait_for("chunks of the snapshot", lambda: mirrors.records("signals") > 4, PATIENCE_SECONDS)
        mirrors.check()

        # No snapshot has a record of a row that was deleted while Debezium did not read the log.
        with load.running(deletes=False):
            mirrors.wait_for_records()
            connect.stop("shop")
            connect.begin_again("shop", database)
            mirrors.correct("events", "has a new snapshot", "wholeSnapshots=true")
        load.run(50)
        mirrors.check()
        print(f"{name}: {load.transactions} transactions in {sum(map(mirrors.records, COLUMNS))} records")
