"""Reads and writes whose results Apache Spark 3.5 with the original connectors has recorded in `nosql/`.

To record them again: `python tests/compat/script.py nosql_cases [NAME...]`.
"""

import itertools
import json
import os
import pathlib
import re
import sys
import tempfile

import nosql_servers

RECORDED = pathlib.Path(__file__).with_name("nosql")
# The connectors convert dates in the zone of the machine, not in that of the session, which is UTC here.
MACHINE_ZONE = "America/New_York"
FAILS = "fails"

SCALARS = ["true", "-7Y", "300S", "70000", "1700000000123L", "1.1F", "-1.5e10D", "12.50BD", "-12BD", "'12'", "X'00FF41'", "DATE'2024-02-29'",
           "TIMESTAMP'2024-03-01 01:02:03.456789'", "TIMESTAMP_NTZ'2024-03-01 01:02:03.5'", "string(null)", "array(2, 1, 2)"]
EDGES = ["null", "''", r"'é😀\n\"\\\u0000'", "double('NaN')", "float('-inf')", "1e-7D", "-9223372036854775808L", "0.00000001BD", "X''",
         "12345678901234567890123456789012345678BD", "cast(1.5 AS DECIMAL(38, 36))", "DATE'1960-07-01'", "TIMESTAMP'1969-12-31 23:59:59.9995'",
         "array('a', null)", "array(array(1), array())", "map('a', 1, 'b', null)", "map(1, 'a')", "named_struct('a', 1, 'b', string(null))",
         "array(named_struct('a', map('k', DATE'2024-01-01')))"]
UUID = "50554d6e-29bb-11e5-b345-feff819cdc9f"


def texts(*values):
    return [f"'{value}'" for value in values]


# Every native type gets all SCALARS, and these.
CQL_NATIVE = {
    "text": EDGES + ["TIMESTAMP_NTZ'2024-03-01 01:02:00'"], "ascii": texts("é"), "boolean": texts("TRUE", "false", "yes") + ["0"],
    "tinyint": texts("128", "-128"), "smallint": [], "int": texts("+5", " 5", "5.0", "") + ["double('NaN')"], "bigint": ["1e30D"],
    "float": texts("1e3", " 1.5f ", "NaN"), "double": texts("-Infinity", "inf", ".5", "x"), "varint": texts("-1" + "0" * 50, "128", "1.0"),
    "decimal": texts("1.50e3", "-0.001", "1_0", "1" * 50 + ".5") + ["double('NaN')", "100D"], "blob": texts("0x0102", "0xff", "0x0001"),
    "timestamp": texts("2024-07-01", "2024-07-01 10:20", "2024-07-01T10:20:30", "2024-07-01 10:20:30.5+02:00", "2024-07-01T10:20:30.123Z",
                       "2024-07-01T10:20:30-0330", "2024-07-01T10:20:30.123456", "2024-7-1", "2024-13-01", "2024"),
    "date": texts("2024-07-01", "2024", "2024-07-01 10:20", "2023-02-29"), "time": texts("10:20", "10:20:30.123456789", "25:00") + ["-1"],
    "uuid": texts(UUID, UUID.upper(), UUID.replace("-", ""), "1-2-3-4-5"), "timeuuid": texts(UUID, UUID.replace("11e5", "41e5")),
    "inet": texts("10.1.2.3", "/10.1.2.3", "2001:db8::1"), "duration": texts("1y2mo3w4d5h6m7s8ms9us1ns", "-90m", "P1Y2DT3H4M", "P2W", "1x")}
CQL_NESTED = {
    "list<int>": ["array(2, 1, 2)", "array('3')", "array(1, null)", "array()", "null", "1"], "set<text>": ["array('b', 'a', 'b')", "array(1)"],
    "frozen<set<int>>": ["array(2, 1, 2)", "null"], "map<text, double>": ["map('a', 1, 'b', 2.5)", "map('a', null)", "null"],
    "list<frozen<map<int, date>>>": ["array(map(1, DATE'2024-01-01'))"], "tuple<int, text>": ["struct(1, 'a')", "struct('1', null)", "struct(1)"],
    "frozen<pair>": ["named_struct('b', 'x', 'a', 1L)", "named_struct('a', 1)", "named_struct('a', null, 'b', 2, 'c', 3)", "null"],
    "list<frozen<pair>>": ["array(named_struct('a', 1, 'b', 'x'))"], "vector<float, 2>": ["array(1, 2.5)", "array(1)"]}
ROWS = "SELECT * FROM VALUES (1, 'new', null), (2, 'two', 20), (3, null, 30) AS t({}, name, amount)"


def attempt(action, *arguments):
    """The result, or the error's text without what changes from run to run."""
    try:
        return action(*arguments)
    except Exception as error:
        text = re.sub(r"Job aborted.*?driver\): |\tat .*|[0-9a-f-]{36}|127.0.0.1:\d+", "", str(error), flags=re.S)
        return f"{FAILS}: " + " ".join(text.split())[:400]


def write(spark, format, query, options, mode="append"):
    """Returns the error, if there is one."""
    return attempt(lambda: spark.sql(query).coalesce(1).write.format(format).options(**options).mode(mode).save())


def as_json(rows):
    return sorted(row[0] for row in rows.selectExpr("to_json(struct(*))").collect())


def cassandra_types(spark, server):
    # The original would ask DNS for a text that is no address.
    values = {name: [v for v in SCALARS if (name, v) != ("inet", "'12'")] + own for name, own in CQL_NATIVE.items()} | CQL_NESTED
    server.cql("CREATE TYPE test.pair (a int, b text)")
    server.cql(f"CREATE TABLE test.types (id int PRIMARY KEY, {', '.join(f'c{n} {name}' for n, name in enumerate(values))})")
    table, ids = spark.read.format(server.format).options(**server.options("types")).load(), itertools.count()
    yield "schema", table.schema.json()
    for n, (name, own) in enumerate(values.items()):
        readable = [-1]
        for value, id in zip(own, ids):
            error = write(spark, server.format, f"SELECT {id} id, {value} c{n}", server.options("types"))
            yield f"{value} into {name}", FAILS if error else server.cql(f"SELECT toJson(c{n}) FROM test.types WHERE id = {id}")[0][0]
            readable.append(id)
        yield f"read {name}", attempt(as_json, table.where(table.id.isin(readable)).select(f"c{n}"))


def cassandra_options(spark, server):
    server.cql("CREATE TABLE test.rows (id int PRIMARY KEY, name text, amount int)")
    server.cql("CREATE TABLE test.counts (id int PRIMARY KEY, amount counter)")
    server.cql('CREATE TABLE test."Keys" (z text, "Pq" int, t timestamp, c bigint, s int STATIC, "B" int, a uuid, PRIMARY KEY ((z, "Pq"), t, c))')
    rows, output = ROWS.format("id"), "spark.cassandra.output."
    cases = [(mode, {}, rows) for mode in ["append", "overwrite", "ignore", "error"]] + [("overwrite", {"confirm.truncate": "true"}, rows)]
    cases += [("append", options, rows) for options in [
        {output + "ignoreNulls": "true"}, {output + "ifNotExists": "true"}, {output + "ttl": "100500"}, {output + "timestamp": "3"},
        {"ttl": "200500", "writetime": "7"}, {output + "consistency.level": "some"}, {output + "batch.size.rows": "2"}, {"table": "missing"},
        {"keyspace": "missing"}]]
    cases += [("append", {"ttl": "life", "writetime": "at"}, "SELECT 300500 life, 1 id, 8L at, 'x' name")]
    cases += [("append", {}, f"SELECT {columns}") for columns in ["'x' name", "1 id, 2 other", "1 id, 'x' NAME", "int(null) id, 'x' name"]]
    for mode, options, query in cases:
        server.cql("TRUNCATE test.rows")
        for id in (1, 9):
            server.cql(f"INSERT INTO test.rows (id, name, amount) VALUES ({id}, 'old', 10) USING TIMESTAMP 5")
        error = write(spark, server.format, query, server.options("rows") | options, mode)
        stored = server.cql("SELECT id, name, amount, ttl(name), writetime(name) FROM test.rows")
        yield f"{mode} {options} {query}", error or sorted([*row[:3], (row[3] or 0) // 1000, min(row[4] or 0, 99)] for row in stored)

    def read(name):
        return spark.read.format(server.format).options(**server.options(name)).load()

    yield "counters", write(spark, server.format, "SELECT id amount, id % 2 id FROM range(9)", server.options("counts")) or as_json(read("counts"))
    keys = "SELECT string(id % 2) z, id % 3 Pq, timestamp_seconds(id % 5) t, id c, id B FROM range(60)"
    yield "keys", write(spark, server.format, keys, server.options("Keys")) or read("Keys").schema.json()
    one = "z = '1' AND Pq = 2"
    for condition in ["true", "z = '1'", one, f"{one} AND t > timestamp_seconds(2)", f"{one} AND t < timestamp_micros(2000001)", f"{one} AND c > 30",
                      f"{one} AND t = timestamp_seconds(0) AND c >= 5 AND c > 6 AND c <= 35", "z IN ('0', '1', 'x''y', '') AND Pq IN (0, 2)",
                      "z = '1' OR Pq = 2", "z = '1' AND Pq NOT IN (1, 2, 3, 4)", "B < 4 AND a IS NULL"]:
        yield f"where {condition}", attempt(lambda where: sorted(row.c for row in read("Keys").where(where).collect()), condition)


def mongodb(spark, server):
    from bson import json_util

    def stored(format, query, options, mode="append", before=()):
        collection = server.client.test.cases
        collection.delete_many({})
        for document in before:
            collection.insert_one(dict(document))
        place = {"uri" if format == "mongo" else "connection.uri": f"{server.uri}/test.cases"}
        error = write(spark, format, query, place | options, mode)
        documents = (json_util.dumps(document, json_options=json_util.CANONICAL_JSON_OPTIONS) for document in collection.find())
        return error or sorted(re.sub(r'"_id": {"\$oid": "\w+"}', '"_id": generated', text).replace('"', "'") for text in documents)

    oid = "named_struct('oid', nullif('0123456789abcdef01234567', ''))"
    for format, options in [("mongodb", {}), ("mongodb", {"ignoreNullValues": "true"}), ("mongo", {})]:
        for value in [*SCALARS, *EDGES, oid, "INTERVAL 1 DAY"]:
            if not options or "null" in value:
                found = stored(format, f"SELECT 1 _id, {value} v", options)
                yield f"{format} {options} {value}", FAILS if isinstance(found, str) else found
    documents = texts("12", "12345678901", "1.5", "true", "null", "plain text", "", '"quoted"', '[1, {"a": null}]', "{broken}", "{a: 1}",
                      '{"$oid": "0123456789abcdef01234567"}', '{"$date": "2024-01-01T00:00:00Z"}', '{"$date": 5}', '{"$numberLong": "1"}',
                      '{"n": {"$numberDecimal": "1.50"}}', '{"$date": {"$numberLong": "-5"}}', '{"$numberDouble": "NaN"}', '{"$numberInt": "1"}')
    for kind in ["any", "objectOrArrayOnly"]:
        for value in documents:
            yield f"convertJson {kind} {value}", stored("mongodb", f"SELECT 1 _id, {value} v", {"convertJson": kind})

    before = [{"_id": 1, "id": 1, "name": "old", "amount": 10, "kept": True}, {"_id": 9}]
    own = {"mongodb": [{"operationType": kind} for kind in ["insert", "UPDATE", "merge"]] + [
        {"upsertDocument": "false"}, {"operationType": "update", "ignoreNullValues": "true"}, {"idFieldList": "id"}, {"idFieldList": "id, name"},
        {"idFieldList": "id", "spark.mongodb.write.operationType": "update"}, {"spark.mongodb.operationType": "update"},
        {"maxBatchSize": "2", "ordered": "false", "writeConcern.w": "majority"}, {"collection": "other"}, {"spark.mongodb.collection": "other"}],
        "mongo": [{"replaceDocument": "false"}, {"forceInsert": "true"}, {"spark.mongodb.output.collection": "other"}, {"shardKey": "{name: 1}"}]}
    for format, id in itertools.product(own, ["_id", "id"]):
        # Version 3.0 cannot list collections with the driver of version 10.
        modes = ["append", "overwrite"] + (["ignore", "error"] if format == "mongodb" else [])
        for mode, options in [(mode, {}) for mode in modes] + [("append", options) for options in own[format]]:
            yield f"{format} {mode} {options} by {id}", stored(format, ROWS.format(id), options, mode, before)
    for format in own:
        yield f"{format} one id twice", stored(format, "SELECT id % 2 _id, id FROM range(5)", {})
        yield f"{format} null id", stored(format, "SELECT int(null) _id, id FROM range(2)", {})
        yield f"{format} one name twice", stored(format, "SELECT 1 _id, 2 a, 3 b, 4 a", {})
        yield f"{format} no database", write(spark, format, "SELECT 1", {"uri": server.uri, "connection.uri": server.uri})


def es(spark, server):
    names = (f"case{n}x" for n in itertools.count())

    def stored(query, options, mode="append", suffix=""):
        index = next(names)
        for id in (1, 9):
            server.request("PUT", f"{index}/_doc/{id}?refresh=true", {"name": "old", "amount": 10, "kept": True})
        error = write(spark, "es", query, server.options(index + suffix) | options, mode)
        hits = [[hit["_index"].removeprefix(index), hit["_id"] if len(hit["_id"]) != 20 else "generated", hit.get("_routing"), hit["_version"],
                 hit["_source"]] for hit in server.hits(f"{index}*")]
        server.request("DELETE", f"{index}*")
        return error or sorted(json.dumps(hit, sort_keys=True).replace('"', "'") for hit in hits)

    by_id, nulls = {"es.mapping.id": "id"}, {"es.spark.dataframe.write.null": "true"}
    server.request("PUT", "types", {"mappings": {"enabled": False}})
    for options, value in itertools.product([{}, nulls], [*SCALARS, *EDGES, "INTERVAL 1 DAY", "array(null, struct(1))"]):
        if not options or "null" in value:
            error = write(spark, "org.elasticsearch.spark.sql", f"SELECT 1 id, {value} v", server.options("types") | by_id | options)
            yield f"{options} {value}", FAILS if error else server.request("GET", "types/_source/1")

    rows = ROWS.format("id")
    for mode in ["append", "overwrite", "ignore", "error"]:
        yield mode, stored(rows, {}, mode)
    for options in [*({"es.write.operation": kind, **by_id} for kind in ["index", "create", "update", "upsert", "delete", "merge"]),
                    {"es.write.operation": "upsert"}, {"es.write.operation": "upsert", **by_id, **nulls}, {"es.mapping.id": "other"},
                    {"es.mapping.id": "name"}, {"mapping_id": "id", "es.batch.size.entries": "2"}, {"es.mapping.id": "<fixed>"},
                    {"es.mapping.routing": "id", **by_id}, {"es.mapping.version": "<7>", **by_id}, {"es.ingest.pipeline": "missing"}]:
        yield str(options), stored(rows, options)
    nested = "SELECT 2 id, named_struct('a', 'x\"y', 'b', 1.5D) s, array(named_struct('a', 1, 'b', 2)) l, map('a', 1, 'b', 2) m, " \
             "TIMESTAMP'2024-03-01 01:02:03' t, DATE'2024-02-29' d, '2024-03-01T23:30:00-08:00' iso"
    for name, values in {"id": ["s.a", "s.b", "t"], "exclude": ["id, s.a", "*.b", "l.a,m"], "include": ["id,s.a", "s", "s*, i*"]}.items():
        for value in values:
            yield f"{name} {value}", stored(nested, {f"es.mapping.{name}": value})
    for suffix in ["-{id}", "-{s.b}-{d}", "-{iso|yyyy.MM.dd}", "-{d|yyyy-MM}", "-{t|yyyy.MM.dd}", "-{other}", "-UPPER"]:
        yield f"index {suffix}", stored(nested, {"es.mapping.include": "id"}, suffix=suffix)
    yield "no index", stored(rows, {"es.index.auto.create": "no"}, suffix="-missing")
    yield "wrong type", stored("SELECT 'many' amount", {})
    yield "no rows", write(spark, "es", f"{rows} WHERE id < 0", server.options("empty")) or list(server.request("GET", "empty"))


DATABASES = {"cassandra_types": (nosql_servers.Cassandra, cassandra_types), "cassandra_options": (nosql_servers.Cassandra, cassandra_options),
             "mongodb": (nosql_servers.MongoDb, mongodb), "es": (nosql_servers.OpenSearch, es)}


def record(names):
    from pyspark.sql import SparkSession

    os.environ["TZ"] = MACHINE_ZONE
    settings = {"spark.driver.extraJavaOptions": " ".join(nosql_servers.QUICK_JVM), "spark.sql.session.timeZone": "UTC", "spark.log.level": "OFF",
                "spark.sql.codegen.wholeStage": "false", "spark.sql.codegen.factoryMode": "NO_CODEGEN"}
    with tempfile.TemporaryDirectory() as folder:
        peer = nosql_servers.spark_with_connectors(pathlib.Path(folder, "spark"), settings)
        try:
            spark = SparkSession.builder.remote(peer.start().remote).create()
            for name in names:
                database, cases = DATABASES[name]
                with database(pathlib.Path(folder, name)) as server, open(RECORDED / f"{name}.jsonl", "w") as file:
                    file.writelines(json.dumps(case) + "\n" for case in cases(spark, server))
        finally:
            peer.stop()


if __name__ == "__main__":
    record(sys.argv[1:] or DATABASES)
