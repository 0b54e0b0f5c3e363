"""The connector `jdbc` with real databases: streams, crashes, secrets, TLS, pools and limits."""
import itertools
import json
import os
import shutil
import subprocess

import pytest
from confluent_kafka import Producer
from demo import flights
from job_commands import Jobs
from load import create, eventually
from peers import needs
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession
from pyspark.sql.functions import col
from server import free_port
from sql_servers import PASSWORD, USER, relay, running

pytestmark = pytest.mark.spark
postgresql = pytest.mark.parametrize("server", ["postgresql"], indirect=True)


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


@postgresql
def test_the_database_decides_a_filter_by_its_collation_in_each_batch(spark, database):
    database.sql("""CREATE TABLE t (id bigint, code text COLLATE "und-x-icu"); INSERT INTO t VALUES (0, 'a')""")
    rows = spark.readStream.format("rate-micro-batch").option("rowsPerBatch", 1).load().selectExpr("value", "value % 1 AS id")
    joined = rows.join(read(spark, database).where("code < 'B'"), "id").select("value")
    query = joined.writeStream.format("memory").queryName("codes").trigger(processingTime="20 milliseconds").start()
    eventually("three batches", lambda: query.lastProgress, lambda progress: progress and progress["batchId"] >= 2)
    query.stop()
    assert sorted(row.value for row in spark.table("codes").collect())[:3] == [0, 1, 2]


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
    """Certificates in the database's folder, none of them an authority's. `server` has signed `issued`; the others are self-signed."""
    needs("TLS", "openssl")
    for name in ["server", USER, "issued"]:
        issuer = ["-CA", "server.crt", "-CAkey", "server.key"] if name == "issued" else []
        subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={name}", "-config", os.devnull,
                        "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", f"{name}.key", "-out", f"{name}.crt", *issuer],
                       cwd=database.folder, check=True, capture_output=True)
    for path in [*database.folder.glob("*.key"), *database.folder.glob("*.crt")]:
        shutil.chown(path, database.folder.stat().st_uid)
    return database.folder


def restart(database, settings):
    database.stop()
    database.settings.update(settings)
    database.start()


def test_tls_modes(spark, database, certificates):
    own, key, other = (str(certificates / name) for name in ["server.crt", "server.key", f"{USER}.crt"])
    if database.name == "postgresql":
        # With fsync, each restart would sync the whole data directory.
        settings = {"ssl": "on", "ssl_cert_file": own, "ssl_key_file": key, "ssl_ca_file": other, "fsync": "off"}
        query, required, root = "SELECT cipher, client_dn FROM pg_stat_ssl WHERE pid = pg_backend_pid()", "require", "sslrootcert"
    else:
        settings, required, root = {"ssl-cert": own, "ssl-key": key}, "REQUIRED", "serverSslCert"
        query = "SELECT variable_value FROM information_schema.session_status WHERE variable_name = 'ssl_cipher'"

    def connect(**options):
        return read(spark, database, query=query, **options).first()

    with pytest.raises(PySparkException, match="TLS|SSL"):
        connect(sslmode=required)
    restart(database, settings)

    assert connect()[0] and connect(sslmode=required)[0] and connect(sslmode="verify-full", **{root: own})[0]
    assert not connect(sslmode="disable")[0]
    other_name = {"url": database.url.replace("127.0.0.1", "localhost"), root: own}
    for options in [{root: other}, other_name]:
        with pytest.raises(PySparkException, match="certificate"):
            connect(sslmode="verify-full", **options)
    if database.name == "postgresql":
        assert connect(sslmode="verify-ca", **other_name)[0]
        assert connect(ssl=True, sslrootcert=own, sslcert=other, sslkey=other.replace(".crt", ".key"))[1] == f"/CN={USER}"
        with pytest.raises(PySparkException, match="certificate"):
            connect(sslmode="require", sslrootcert=own, sslfactory="org.postgresql.ssl.DefaultJavaSSLFactory")
        assert not connect(sslmode="allow")[0]
        check_modes_with_a_choice(database, connect)

    restart(database, {name: value.replace("/server.", "/issued.") for name, value in settings.items()})
    with pytest.raises(PySparkException, match="certificate"):
        connect(sslmode="verify-full", **{root: own})


def check_modes_with_a_choice(database, connect):
    rules, usual = database.folder / "rules", database.folder / "data/pg_hba.conf"
    for kind, refused in [("hostnossl", "require"), ("hostssl", "disable")]:
        rules.write_text(f"local all all trust\n{kind} all all 127.0.0.1/32 scram-sha-256\n")
        restart(database, {"hba_file": rules})
        assert [bool(connect(**mode)[0]) for mode in [{}, {"sslmode": "allow"}]] == [kind == "hostssl"] * 2
        with pytest.raises(PySparkException, match="no pg_hba.conf entry"):
            connect(sslmode=refused)
        with pytest.raises(PySparkException, match="password authentication failed"):
            connect(password="wrong")
    database.settings["hba_file"] = usual


def test_an_insert_refreshes_the_cache_of_its_table_or_view(spark, database):
    append(spark.range(5), database)
    options = ", ".join(f"{key} '{value}'" for key, value in {**database.options, "dbtable": "t"}.items())
    for name, kind in [("by_view", "OR REPLACE TEMPORARY VIEW"), ("by_table", "TABLE")]:
        spark.sql(f"CREATE {kind} {name} USING jdbc OPTIONS ({options})")
        spark.sql(f"CACHE TABLE {name}")
    frame, derived = read(spark, database).cache(), spark.table("by_view").where("id >= 0").cache()
    frame.createOrReplaceTempView("by_frame")

    def counts():
        return [rows.count() for rows in [spark.table("by_view"), derived, spark.table("by_table"), frame]]

    assert counts() == [5, 5, 5, 5]
    for name, expected in [("by_view", [6, 6, 5, 5]), ("by_table", [6, 6, 7, 5]), ("by_frame", [6, 6, 7, 8])]:
        spark.sql(f"INSERT INTO {name} VALUES (9)")
        assert counts() == expected
    append(spark.range(1), database)
    assert counts() == [6, 6, 7, 8]
    spark.sql("DROP TABLE by_table")
    spark.catalog.clearCache()


@pytest.fixture
def schema(server):
    """An empty schema `s`. Returns the function that runs SQL in it."""
    server.sql("DROP SCHEMA IF EXISTS s CASCADE; CREATE SCHEMA s")
    return lambda statements: server.sql(f"SET search_path = s; {statements}")


TABLE = "CREATE TABLE t (id int, n int);"
PARTITIONED = "CREATE TABLE t (id int, n int) PARTITION BY RANGE (id); CREATE TABLE p PARTITION OF t DEFAULT;"
LOG = """CREATE TABLE log (n bigint);
    CREATE FUNCTION log() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO log SELECT count(*) FROM t; RETURN NEW; END';"""
STORED = "CREATE FUNCTION stored() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT count(*) FROM t); END';"
# The ids 1, 2 and 3 are written: (the table, a query, its rows).
OBSERVERS = {
    "rule": (f"{TABLE} CREATE RULE r AS ON INSERT TO t WHERE NEW.id > 0 DO INSTEAD UPDATE t SET n = n + NEW.id; INSERT INTO t VALUES (0, 0)",
             "SELECT n FROM t", "6"),
    "view": ("CREATE TABLE u (id int, n int UNIQUE); CREATE VIEW t AS TABLE u; CREATE RULE r AS ON INSERT TO t "
             "DO INSTEAD INSERT INTO u VALUES (NEW.id, 0) ON CONFLICT (n) DO UPDATE SET id = excluded.id", "SELECT id FROM t", "3"),
    "row trigger": (f"{TABLE} {LOG} CREATE TRIGGER g AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION log()", "TABLE log", "1 2 3"),
    "statement trigger": (f"{TABLE} {LOG} CREATE TRIGGER g BEFORE INSERT ON t EXECUTE FUNCTION log()", "TABLE log", "0 1 2"),
    "partition": (f"{PARTITIONED} {LOG} CREATE TRIGGER g AFTER INSERT ON p FOR EACH ROW EXECUTE FUNCTION log()", "TABLE log", "1 2 3"),
    "default": (f"{STORED} CREATE TABLE t (id int, n int DEFAULT stored())", "SELECT n FROM t", "0 1 2"),
    "domain": (f"{STORED} CREATE DOMAIN d int DEFAULT stored(); CREATE TABLE t (id int, n d)", "SELECT n FROM t", "0 1 2"),
    "check": (f"{STORED} CREATE TABLE t (id int CHECK (id = stored() + 1))", "TABLE t", "1 2 3"),
    "time": ("CREATE TABLE t (id int, at timestamp UNIQUE DEFAULT statement_timestamp())", "SELECT id FROM t", "1 2 3"),
}


@postgresql
@pytest.mark.parametrize("observer", OBSERVERS)
def test_the_table_sees_one_insert_for_each_row(spark, server, schema, observer):
    setup, query, expected = OBSERVERS[observer]
    schema(setup)
    append(spark.range(1, 4, 1, 1), server, currentSchema="s")
    assert schema(query) == expected.split()


@postgresql
def test_rows_are_inserted_in_order_and_the_first_error_is_reported(spark, server, schema):
    schema("CREATE TABLE t (id int PRIMARY KEY, parent int REFERENCES t)")
    append(spark.range(0, 2500, 1, 1).selectExpr("id", "nullif(id - 1, -1) parent"), server, currentSchema="s")
    forward = spark.range(2500, 2600, 1, 1).selectExpr("id", "if(id = 2550, 2551, 0) parent")
    for options, count in [({}, "2500"), ({"isolationLevel": "NONE", "batchsize": 20}, "2540")]:
        with pytest.raises(PySparkException, match="violates foreign key"):
            append(forward, server, currentSchema="s", **options)
        assert schema("SELECT count(*) FROM t") == [count]


@postgresql
def test_a_table_that_cannot_tell_gets_one_copy(spark, server, schema):
    schema(f"""{LOG} CREATE TABLE u (id int PRIMARY KEY); INSERT INTO u VALUES (1), (2), (3);
        CREATE TABLE t (id int PRIMARY KEY REFERENCES u CHECK (id > 0), n serial, statement text DEFAULT current_query()) PARTITION BY RANGE (id);
        CREATE TABLE p PARTITION OF t DEFAULT; CREATE TRIGGER g AFTER UPDATE ON t FOR EACH ROW EXECUTE FUNCTION log()""")
    append(spark.range(1, 4, 1, 1), server, currentSchema="s")
    assert schema("SELECT left(statement, 4) FROM t") == ["COPY"] * 3


@postgresql
def test_escapes_and_question_marks_are_replaced(spark, server):
    query = """SELECT j ?? 'a' a, j ? 'a' b, '??' c, {fn dayofweek({d '2024-01-31'})}::int d, {fn locate('b', 'abc')} e,
        {fn timestampdiff(SQL_TSI_DAY, {ts '2024-01-01 00:00:00'}, {fn timestampadd(SQL_TSI_WEEK, 1, {ts '2024-01-01 00:00:00'})})}::int f
        FROM (SELECT '{"a": 1}'::jsonb j) json"""
    assert read(spark, server, query=query).where("d = 4").collect() == [(True, True, "??", 4, 2, 7)]
    predicates = ["{fn ucase(c)} = '??'", "c LIKE '!%' {escape '!'}"]
    assert spark.read.jdbc(server.url, f"({query}) q", predicates=predicates, properties=server.options).count() == 1


@postgresql
@pytest.mark.parametrize("statement, expected", [
    ("SET TIME ZONE 'Asia/Tokyo' -- for all queries", "Asia/Tokyo"), ("COMMIT; SET search_path = public, s", "public, s"), ("VACUUM t", ";s;"),
    ("BEGIN ISOLATION LEVEL SERIALIZABLE", "serializable"), ("BEGIN; ROLLBACK", ";s;")])
def test_the_queries_keep_what_the_init_statement_sets(spark, server, schema, statement, expected):
    schema("CREATE TABLE t (id int)")
    settings = ", ".join(f"current_setting('{name}')" for name in ["TimeZone", "search_path", "transaction_isolation"])
    options = {**server.options, "currentSchema": "s", "sessionInitStatement": statement}
    rows = spark.read.jdbc(server.url, f"(SELECT concat_ws(';', {settings})) q", predicates=["true"] * 17, properties=options)
    assert [expected in row[0] for row in rows.collect()] == [True] * 17


def write_and_read(spark, server, schema, port):
    """Uses every kind of statement, with a type that the client must look up."""
    schema("CREATE TYPE mood AS ENUM ('glad'); CREATE TABLE t (id int, m mood); CREATE VIEW v AS TABLE t")
    options = {**server.options, "url": f"jdbc:postgresql://127.0.0.1:{port}/shop?currentSchema=s&sslmode=disable&stringtype=unspecified"}
    rows = spark.range(0, 5, 1, 1).selectExpr("id", "'glad' m")
    for table, isolation in itertools.product(["t", "v", "new"], ["NONE", "SERIALIZABLE"]):
        rows.write.format("jdbc").mode("append").save(**options, dbtable=table, isolationLevel=isolation, batchsize=2)
    for more in [{}, {"sessionInitStatement": "DELETE FROM new"}]:
        assert len(spark.read.format("jdbc").load(**options, dbtable="t", **more).collect()) == 20


LEFTOVERS = "SELECT name FROM pg_settings WHERE source = 'session' UNION ALL SELECT statement FROM pg_prepared_statements"


@postgresql
def test_nothing_is_left_in_a_connection(spark, server, schema):
    terminate, ended = b"X\0\0\0\4", []
    query = f"INSERT INTO s.leftovers SELECT 'nothing' UNION ALL {LEFTOVERS}\0".encode()

    def inspect_at_the_end(data):
        if data != terminate:
            return data
        # The row is lost if a transaction is still open.
        ended.append("nothing")
        return b"Q" + (len(query) + 4).to_bytes(4, "big") + query + terminate

    schema("CREATE TABLE leftovers (name text)")
    with relay(server.port, change=inspect_at_the_end) as port:
        write_and_read(spark, server, schema, port)
        eventually("all connections end", lambda: schema("TABLE leftovers"), lambda names: names == ended and len(names) >= 16, 10)


@postgresql
@pytest.mark.wide
def test_pgbouncer_passes_nothing_on(spark, server, schema):
    with server.pgbouncer(pool_mode="transaction", default_pool_size=2, min_pool_size=2, server_round_robin=1) as port:
        write_and_read(spark, server, schema, port)
        for _ in range(4):
            names = server.run([*server.client[:-2], "-h127.0.0.1", f"-p{port}", *server.client[-2:]], LEFTOVERS).split()
            # The pool itself sets these.
            assert set(names) <= {"application_name", "client_encoding"}

        with pytest.raises(PySparkException, match="queryTimeout"):
            read(spark, server, url=f"jdbc:postgresql://127.0.0.1:{port}/shop", query="SELECT pg_sleep(600) a", queryTimeout=1).collect()
        running_statements = "SELECT query FROM pg_stat_activity WHERE state = 'active'"
        eventually("the statement ends", lambda: server.sql(running_statements), lambda lines: "sleep(600)" not in str(lines))


@postgresql
@pytest.mark.wide
def test_a_pool_of_statements_can_be_read(spark, server):
    with server.pgbouncer(pool_mode="statement") as port:
        url = f"jdbc:postgresql://127.0.0.1:{port}/shop"
        assert read(spark, server, url=url, query="SELECT 1 a").collect() == [(1,)]
        with pytest.raises(PySparkException, match="statement pooling"):
            read(spark, server, url=url, query="SELECT 1 a", currentSchema="s").collect()


def test_a_temporary_view_can_use_any_source(spark, tmp_path):
    (tmp_path / "rows.csv").write_text("1;x\n")
    spark.sql(f"CREATE OR REPLACE GLOBAL TEMP VIEW lines (a int, b string) USING csv OPTIONS (path '{tmp_path}/rows.csv', sep = ';')")
    assert spark.table("global_temp.lines").collect() == [(1, "x")]


@postgresql
def test_a_job_stores_times_in_the_zone_of_its_launch(binary, andiron, database, tmp_path):
    script = f"""from pyspark.sql import SparkSession
spark = SparkSession.builder.config("spark.sql.session.timeZone", "UTC").getOrCreate()
spark.sql("SELECT timestamp_seconds(0) AS at").write.format("jdbc").mode("append").save(**{database.options!r}, dbtable="t")
"""
    database.sql("CREATE TABLE t (at TIMESTAMP)")
    jobs = Jobs(binary, andiron.remote, tmp_path)
    jobs.submit("times", "times.py", script, "--driver-java-options", "-Duser.timezone=Asia/Tokyo")
    jobs.wait("times", state="done")
    assert "1970-01-01 09:00:00" in str(database.sql("SELECT at FROM t"))
