"""The connector `jdbc` with real databases: streams, crashes, secrets, TLS and limits."""
import itertools
import json
import os
import shutil
import subprocess

import pytest
from confluent_kafka import Producer
from demo import flights
from load import create, eventually
from peers import needs
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession
from pyspark.sql.functions import col
from server import free_port
from sql_servers import PASSWORD, USER, running

pytestmark = pytest.mark.spark


@pytest.fixture(scope="module", params=["postgresql", pytest.param("mariadb", marks=pytest.mark.wide)])
def server(request):
    with running(request.param, max_connections=40) as server:
        yield server


@pytest.fixture
def database(server):
    server.sql("DROP TABLE IF EXISTS t")
    return server


def read(spark, database, **options):
    return spark.read.format("jdbc").load(**{**database.options, **({} if "query" in options else {"dbtable": "t"}), **options})


def append(rows, database, **options):
    rows.write.format("jdbc").mode("append").save(**database.options, dbtable="t", **options)


def stream_into(rows, database, checkpoint):
    options = database.options
    writer = rows.writeStream.foreachBatch(lambda batch, _: batch.write.format("jdbc").mode("append").save(**options, dbtable="t"))
    return writer.option("checkpointLocation", str(checkpoint)).trigger(availableNow=True).start()


@pytest.mark.parametrize("count, kills", [(12_000, 1), pytest.param(336_776, 4, marks=pytest.mark.wide)])
def test_no_flight_is_lost_by_kills(start, database, tmp_path, count, kills):
    andiron, batches = start(kafka_port=free_port(), connect_port=free_port()), 12
    create(andiron.bootstrap, "flights", 3)
    producer, expected = Producer({"bootstrap.servers": andiron.bootstrap, "queue.buffering.max.messages": count}), set()
    columns = {"carrier": "string", "flight": "int", "tailnum": "string", "dep_delay": "int", "time_hour": "string"}
    for number, (_, value) in enumerate(itertools.islice(flights(), count)):
        producer.produce("flights", value, str(number))
        expected.add("\t".join("NULL" if field is None else str(field) for field in [number, *map(json.loads(value).get, columns)]))
    assert producer.flush(120) == 0
    del producer

    schema = ", ".join(map(" ".join, columns.items()))
    source = {"kafka.bootstrap.servers": andiron.bootstrap, "subscribe": "flights", "startingOffsets": "earliest"}
    for run in range(kills + 1):
        spark = SparkSession.builder.remote(andiron.remote).create()
        records = spark.readStream.format("kafka").load(**source, maxOffsetsPerTrigger=count // batches)
        rows = records.selectExpr("int(string(key)) id", f"from_json(string(value), '{schema}') f").select("id", "f.*")
        query = stream_into(rows, database, tmp_path / "checkpoint")
        if run < kills:
            eventually("the batch begins", (tmp_path / f"checkpoint/offsets/{2 * run + 1}").exists, bool, 300)
            andiron.kill()
            andiron.start()
        else:
            query.awaitTermination()
        spark.stop()

    stored = database.sql("SELECT * FROM t")
    assert set(stored) == expected
    assert len(stored) <= count + kills * count // batches, "only an interrupted batch may be written twice"


def test_a_stream_fails_with_the_cause_and_its_restart_loses_nothing(spark, database, tmp_path):
    database.sql("CREATE TABLE t (id bigint, CONSTRAINT unlucky CHECK (id <> 19000))")
    spark.range(0, 20_000, 1, 1).write.json(str(tmp_path / "in"))

    def run():
        stream_into(spark.readStream.schema("id long").json(str(tmp_path / "in")).coalesce(1), database, tmp_path / "checkpoint").awaitTermination()

    database.stop()
    try:
        with pytest.raises(PySparkException, match=f"Connection to 127.0.0.1:{database.port} failed: .*refused"):
            run()
    finally:
        database.start()
    with pytest.raises(PySparkException, match="unlucky"):
        run()
    assert database.sql("SELECT count(*) FROM t") == ["0"]

    database.sql("ALTER TABLE t DROP CONSTRAINT unlucky")
    run()
    assert database.sql("SELECT count(*), count(DISTINCT id) FROM t") == ["20000\t20000"]


def test_each_batch_joins_the_current_rows_of_the_table(spark, database, tmp_path):
    database.sql("CREATE TABLE t (id bigint, name text); INSERT INTO t VALUES (0, 'old'), (0, 'hidden')")
    spark.range(1).write.json(str(tmp_path / "in"))
    joined = spark.readStream.schema("id long").json(str(tmp_path / "in")).join(read(spark, database).where("name <> 'hidden'"), "id")
    query = joined.dropDuplicates().writeStream.format("memory").queryName(database.name).start()
    query.processAllAvailable()
    database.sql("UPDATE t SET name = 'new' WHERE name = 'old'")
    spark.range(1).write.mode("append").json(str(tmp_path / "in"))
    query.processAllAvailable()
    query.stop()
    assert sorted(spark.table(database.name).collect()) == [(0, "new"), (0, "old")]


def test_more_partitions_than_the_database_takes_connections(spark, database):
    append(spark.range(20_000).repartition(50), database)
    rows = read(spark, database, partitionColumn="id", lowerBound=100, upperBound=15_000, numPartitions=300)
    assert sorted(row.id for row in rows.collect()) == list(range(20_000))
    assert read(spark, database).where("id >= 19990 AND id % 2 = 0").limit(7).count() == 5


def test_names_and_values_stay_text(spark, database):
    name, value = 'a"b`c); --', "x\\'); DROP TABLE t; -- !%_"
    append(spark.createDataFrame([(value,), (value[:-1] + "y",)], "c string").toDF(name), database, tableComment=value)
    assert read(spark, database).columns == [name]
    for condition in [col("c") == value, col("c").contains(value), col("c").isin(value, *"abcd\0")]:
        assert read(spark, database).toDF("c").where(condition).collect() == [(value,)]


@pytest.mark.parametrize("condition", [
    "id = 1", "id IN (1, 3, 4, 5, 6)", "id < 2 OR id IS NULL", "name LIKE 'a%'", "startswith(name, 'a')", "name = 'ann'",
    "price < 2.5", "born < '2001-01-01'", "seen < '2001-01-01'", "ratio < 2", pytest.param("id <=> 1", marks=pytest.mark.wide)])
def test_the_database_evaluates_a_filter(spark, database, condition):
    database.sql("""CREATE TABLE t (id int, name text, price decimal(5,2), ratio float8, born date, seen timestamp, n text);
        INSERT INTO t VALUES (1, 'ann', 1, 1, '2000-01-01', '2000-01-01', '7'), (2, 'bo', 3, 3, '2002-01-01', '2002-01-01', 'unreadable')""")
    assert read(spark, database, customSchema="n int").where(condition).select("n").collect() == [(7,)]
    with pytest.raises(PySparkException, match="unreadable"):
        read(spark, database, customSchema="n int", pushDownPredicate=False).where(condition).select("n").collect()


def test_an_invalid_overwrite_keeps_the_table(spark, database):
    append(spark.range(1), database)
    for value, options in [("map(1, 2) id", {}), ("1 other", {"truncate": True}), ("1 id", {"batchsize": 0})]:
        with pytest.raises(PySparkException):
            spark.sql(f"SELECT {value}").write.format("jdbc").mode("overwrite").save(**database.options, dbtable="t", **options)
    assert database.sql("SELECT * FROM t") == ["0"]


def test_a_timeout_ends_the_statement_in_the_database(spark, database):
    sleep, statements = {"postgresql": ("pg_sleep", "SELECT query FROM pg_stat_activity"), "mysql": ("sleep", "SHOW PROCESSLIST")}[database.scheme]
    with pytest.raises(PySparkException, match="queryTimeout"):
        read(spark, database, query=f"SELECT {sleep}(600) a", queryTimeout=1).collect()
    eventually("the statement ends", lambda: database.sql(statements), lambda lines: "sleep(600)" not in str(lines))


def test_the_password_is_shown_nowhere(andiron, spark, database, capsys):
    append(spark.range(1), database)
    url = f"{database.url.replace('//', f'//127.0.0.1:{free_port()},').replace('mysql', 'mariadb')}?user={USER}&password={PASSWORD}"
    spark.sql(f"CREATE TABLE secret USING jdbc OPTIONS (url '{url}', dbtable 't', password '{PASSWORD}')")
    assert spark.table("secret").collect() == [(0,)]
    spark.table("secret").explain(True)
    shown = [capsys.readouterr().out, *(spark.sql(f"{verb} secret").collect() for verb in ["DESCRIBE EXTENDED", "SHOW TBLPROPERTIES", "DROP TABLE"])]

    for bad_url, message in [
        (f"jdbc:oracle:thin:{USER}/{PASSWORD}@127.0.0.1", "not supported: the database `oracle`"), (url.replace("?", ";"), "No suitable driver"),
        (url.removeprefix("jdbc:"), "No suitable driver"), (url + "x", "authentication failed|Access denied"),
        (url + "&socketFactory=a.B", "not supported: the option `socketFactory`"), (url + "&sslMode=maybe", "Invalid ssl.ode value"),
    ]:
        with pytest.raises(PySparkException, match=message) as error:
            spark.read.jdbc(bad_url, "t").collect()
        shown.append(str(error.value))
    assert PASSWORD not in str(shown) + andiron.said()


@pytest.fixture
def certificates(database):
    """Self-signed certificates in the database's folder."""
    needs("TLS", "openssl")
    for name in ["server", USER]:
        subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={name}", "-config", os.devnull,
                        "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", f"{name}.key", "-out", f"{name}.crt"],
                       cwd=database.folder, check=True, capture_output=True)
    for path in [*database.folder.glob("*.key"), *database.folder.glob("*.crt")]:
        shutil.chown(path, database.folder.stat().st_uid)
    return database.folder


def test_tls_modes(spark, database, certificates):
    own, key, other = (str(certificates / name) for name in ["server.crt", "server.key", f"{USER}.crt"])
    if database.name == "postgresql":
        settings = {"ssl": "on", "ssl_cert_file": own, "ssl_key_file": key, "ssl_ca_file": other}
        query, required, root = "SELECT cipher, client_dn FROM pg_stat_ssl WHERE pid = pg_backend_pid()", "require", "sslrootcert"
    else:
        settings, required, root = {"ssl-cert": own, "ssl-key": key}, "REQUIRED", "serverSslCert"
        query = "SELECT variable_value FROM information_schema.session_status WHERE variable_name = 'ssl_cipher'"

    def connect(**options):
        return read(spark, database, query=query, **options).first()

    with pytest.raises(PySparkException, match="TLS|SSL"):
        connect(sslmode=required)
    database.stop()
    database.settings.update(settings)
    database.start()

    assert connect()[0] and connect(sslmode=required)[0] and connect(sslmode="verify-full", **{root: own})[0]
    assert not connect(sslmode="disable")[0]
    other_name = {"url": database.url.replace("127.0.0.1", "localhost"), root: own}
    for options in [{root: other}, other_name]:
        with pytest.raises(PySparkException, match="certificate"):
            connect(sslmode="verify-full", **options)
    if database.name == "postgresql":
        assert connect(sslmode="verify-ca", **other_name)[0]
        assert connect(ssl=True, sslrootcert=own, sslcert=other, sslkey=other.replace(".crt", ".key"))[1] == f"/CN={USER}"


def test_a_temporary_view_can_use_any_source(spark, tmp_path):
    (tmp_path / "rows.csv").write_text("1;x\n")
    spark.sql(f"CREATE OR REPLACE GLOBAL TEMP VIEW lines (a int, b string) USING csv OPTIONS (path '{tmp_path}/rows.csv', sep = ';')")
    assert spark.table("global_temp.lines").collect() == [(1, "x")]
