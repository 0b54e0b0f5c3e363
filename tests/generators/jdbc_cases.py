"""Cases for the connector `jdbc`: every type in both directions, filters, partitions, save modes and options. jdbc_answers.py runs them."""

from __future__ import annotations

import random
from collections.abc import Iterator
from typing import Any, NamedTuple


class Case(NamedTuple):
    """`setup` is SQL for the database. `action` is a Python expression over the functions of jdbc_answers.py."""

    setup: str
    action: str


TEXTS = ["", " pad ", "it's", 'a"b', "back\\slash", "\\N", "\\.", "NULL", "{a,b}", "tab\tline\nreturn\r", "grüß 😀", "'); DROP TABLE t; --",
         "? :a $1"]
DATES = ["1970-01-01", "1969-12-31", "2024-02-29", "1500-03-01", "9999-12-31"]
# With the repeated hour of New York.
TIMESTAMPS = ["1971-01-01 00:00:00", "2024-07-01 12:34:56.789012", "2023-11-05 01:30:00", "2023-11-05 05:30:00", "2023-11-05 06:30:00.5"]
TIMES = ["00:00:00", "23:59:58.123456"]


def integers(bits: int, signed: bool = True) -> list[Any]:
    low, draw = -(2 ** (bits - 1)) if signed else 0, random.Random(bits)
    return [low, low + 2**bits - 1, 0, 1, *(low + draw.getrandbits(bits) for _ in range(4))]


def decimals(precision: int, scale: int) -> list[Any]:
    draw = random.Random(precision)
    return [f"{unscaled}e{-scale}" for unscaled in [0, 1, 1 - 10**precision, *(draw.randrange(10**precision) for _ in range(4))]]


FLOATS = [0, 0.1, -1.5, 1.2345678, 1e-20, 3e30]
NOT_FINITE = ["NaN", "Infinity", "-Infinity"]
SHARED_COLUMNS: list[tuple[str, list[Any]]] = [
    ("smallint", integers(16)), ("integer", integers(32)), ("bigint", integers(64)), ("real", FLOATS), ("double precision", FLOATS),
    ("decimal(9,2)", decimals(9, 2)), ("decimal(38,10)", decimals(38, 10)), ("decimal(50,20)", decimals(30, 20)), ("decimal(60,0)", ["1e50"]),
    ("decimal", [1.5, -12345]), ("text", TEXTS), ("varchar(30)", TEXTS), ("char(5)", ["", "ab", "äbcde"]), ("boolean", [0, 1]),
    ("date", DATES), ("timestamp(6)", TIMESTAMPS), ("time(6)", TIMES), ("json", ['{"a":  [1, null]}'])]
POSTGRESQL_COLUMNS: list[tuple[str, list[Any]]] = [
    ("float4", NOT_FINITE), ("float8", NOT_FINITE), ("numeric", ["NaN"]), ("numeric", ["0.1234567890123456789"]), ("numeric(3,5)", [0.00123]),
    ("numeric(3,-2)", [12300]), ("money", [1234.5]), ("oid", [4294967295]), ("varchar", ["a"]), ("name", ["a"]), ('"char"', ["a"]),
    ("bytea", ["", "\\x00ff5c"]), ("bit(1)", [0, 1]), ("bit(10)", ["1000000101"]), ("varbit", ["101"]), ("timestamptz", TIMESTAMPS),
    ("timetz", ["12:00:00.5+02"]), ("date", ["infinity", "-infinity"]), ("timestamp", ["infinity", "-infinity"]), ("date", ["0044-03-15 BC"]),
    ("timestamp", ["1500-01-01 00:00:00", "0044-03-15 12:00:00 BC", "2023-03-12 02:30:00", "1969-12-31 23:59:59.9"]),
    ("interval", ["1 year 2 days 3 seconds"]), ("uuid", ["a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"]), ("jsonb", ['{"b":1,"a":2}']), ("xml", ["<a/>"]),
    ("inet", ["127.0.0.1"]), ("cidr", ["127.0.0.0/8"]), ("macaddr", ["08:00:2b:01:02:03"]), ("point", ["(1,2)"]), ("box", ["(1,2),(3,4)"]),
    ("tsvector", ["a b"]), ("int4range", ["[1,5]"]), ("mood", ["glad"]), ("pair", ["(1,a)", "(,)"]), ("positive", [1])]
MYSQL_COLUMNS: list[tuple[str, list[Any]]] = [
    ("tinyint", integers(8)), ("mediumint", integers(24)), ("tinyint(1)", [0, 1, 2, -1, -2]), ("tinyint(1) unsigned", [0, 2]),
    *((f"{size}int unsigned", integers(bits, False)) for size, bits in [("tiny", 8), ("small", 16), ("medium", 24), ("", 32), ("big", 64)]),
    ("int(5) zerofill", [12]), ("float", FLOATS), ("float unsigned", [1.1]), ("decimal(5,2) unsigned", [1.5]), ("bit(1)", ["\1", ""]),
    ("bit(10)", ["\1\2"]), ("year", [1901, 2024]), ("datetime(6)", [*TIMESTAMPS, "1500-01-01"]), ("time", ["100:00:00"]),
    ("date", ["0000-00-00"]), ("datetime", ["0000-00-00"]), ("enum('a','long')", ["a"]), ("set('a','b')", ["a", "a,b"]),
    *((name, ["", "aü"]) for name in ["tinytext", "mediumtext", "longtext", "tinyblob", "blob", "longblob", "binary(4)", "varbinary(4)"]),
    ("varchar(5) character set latin1", ["aü"]), ("varchar(5) collate utf8mb4_bin", ["aü"])]
SPARK_COLUMNS: list[tuple[str, list[Any]]] = [
    ("boolean", [0, 1]), ("tinyint", integers(8)), ("smallint", integers(16)), ("int", integers(32)), ("bigint", integers(64)),
    ("float", FLOATS), ("double", FLOATS), ("double", NOT_FINITE), ("decimal(9,2)", decimals(9, 2)), ("decimal(38,18)", decimals(38, 18)),
    ("string", TEXTS), ("string", ["a\0b"]), ("binary", [*TEXTS, "\0"]), ("date", DATES), ("timestamp", TIMESTAMPS), ("timestamp_ntz", TIMESTAMPS)]
# A value of Spark, and the columns of other types that it is written to.
ASSIGNMENTS = {
    "7L": ["integer", "decimal(5,2)", "double precision", "text", "boolean", "date"], "3000000000L": ["integer"],
    "2.5D": ["integer", "decimal(5,2)", "real", "text"], "0.1F": ["double precision"], "2.555BD": ["integer", "decimal(5,2)", "real"],
    "'12'": ["integer", "varchar(1)", "char(4)", "json"], "true": ["integer", "text"], "string(null)": ["integer", "text NOT NULL"],
    "date'2024-01-31'": ["timestamp", "text"], "timestamp'2024-01-31 02:03:04.5'": ["date", "timestamp(3)", "text", "time(3)"],
    "timestamp_ntz'2024-01-31 02:03:04'": ["date", "text"], "'2024-01-31'": ["date"]}
PEOPLE = """CREATE TABLE t (id integer, name varchar(9), price decimal(5,2), ratio double precision, ok boolean, born date, seen timestamp NULL);
INSERT INTO t VALUES (1, 'ann', 1.5, 0.1, true, '2000-01-01', '2024-01-01 10:00:00'), (5, 'o''b%', -2, 2, false, '2000-01-20', '2024-01-02 00:00:00'),
(9, 'cy', 0, -1, true, '2000-03-01', '2024-01-05 00:00:00'), (NULL, NULL, NULL, NULL, NULL, NULL, NULL), (-3, '', 9, 0, false, '1999-01-01', NULL)"""
OPERANDS = {"id": ["1", "5L", "4.5"], "name": ["'ann'", '"o\'b%"', "''"], "price": ["1.5", "0"], "ratio": ["0.1D", "2"], "ok": ["true", "false"],
            "born": ["date'2000-01-20'", "date'1999-01-01'"], "seen": ["timestamp'2024-01-01 15:00:00'", "timestamp'2024-01-02 03:00:00'"]}


def quoted(value: Any, database: str) -> str:
    text = str(value) if database == "postgresql" else str(value).replace("\\", "\\\\").replace("\0", "\\0").replace("\r", "\\r")
    return "'" + text.replace("'", "\\'" if database == "spark" else "''") + "'"


def column(sql_type: str, values: list[str]) -> str:
    return f"CREATE TABLE t (c {sql_type} NULL); INSERT INTO t VALUES " + ", ".join(f"({value})" for value in [*values, "NULL"])


def reads(database: str) -> Iterator[Case]:
    for sql_type, values in SHARED_COLUMNS + (POSTGRESQL_COLUMNS if database == "postgresql" else MYSQL_COLUMNS):
        literals = [quoted(value, database) for value in values]
        yield Case(column(sql_type, literals), "read()")
        if "time" in sql_type:
            yield Case(column(sql_type, literals), "read(preferTimestampNTZ=True)")
        if database == "postgresql":
            yield Case(column(f"{sql_type}[]", [f"ARRAY[{', '.join(literals)}, NULL]::{sql_type}[]", "'{}'"]), "read()")

    yield Case(PEOPLE, "read(query='SELECT count(*) n, sum(id) s, avg(price) a, max(name) m, min(born) b FROM t')")
    yield Case("", "read(query=\"SELECT 1 a, 'x' b, 1.50 c, NULL d, 1 = 1 e\")")
    if database == "postgresql":
        yield Case(column("int[][]", ["'{{1,2},{3,NULL}}'"]), "read()")
        yield Case(column("int[]", ["'[0:1]={1,2}'"]), "read()")
        yield Case(column("timestamp[]", ["'{2024-01-01}'"]), "read(preferTimestampNTZ=True)")
        yield Case(PEOPLE, "read(query='SELECT array_agg(id ORDER BY id) a FROM t')")
        yield Case("CREATE TABLE other.t AS SELECT 1 a", "read(url=url + '?currentSchema=other')")
        yield Case("CREATE TABLE other.t AS SELECT 1 a", "read(url=url + '?options=-c%20search_path=other')")
        yield Case("", "read(query=\"SELECT current_setting('application_name') a\", ApplicationName='job 1')")
    else:
        yield Case(column("tinyint(1)", ["2"]), "read(url=url + '?tinyInt1isBit=false')")
        yield Case(column("year", ["2024"]), "read(yearIsDateType=False)")
        yield Case(column("point", ["point(1, 2)"]), "read()")
        for behavior in ["convertToNull", "CONVERT_TO_NULL", "ROUND"]:
            yield Case(column("date", ["'0000-00-00'"]), f"read(zeroDateTimeBehavior='{behavior}').selectExpr('c', 'c IS NULL n')")
        yield Case(PEOPLE, "read(url=url + '?useSSL=false&allowPublicKeyRetrieval=true&serverTimezone=Asia/Tokyo&characterEncoding=UTF-8')")
        yield Case("", "read(query='SELECT @@div_precision_increment a', sessionVariables='div_precision_increment=7')")


def writes(database: str) -> Iterator[Case]:
    for spark_type, values in SPARK_COLUMNS:
        array = f"cast(array({', '.join(quoted(value, 'spark') for value in values)}, null) AS array<{spark_type}>)"
        yield Case("", f"write({f'explode({array}) c'!r})")
        if database == "postgresql":
            yield Case("", f"write({f'explode(array({array}, array(), null)) c'!r})")
            yield Case("", f"write({f'explode({array}) c, {array} a'!r}, through_view=True)")
    for value in ["null", "array(1)", "array(array(1), array(2))", "map(1, 2)", "named_struct('a', 1)", "interval 1 day", "interval 1 year"]:
        yield Case("", f"write({f'{value} c'!r})")
    yield Case(PEOPLE.replace(" t ", " u "), "write(read(dbtable='u'))")
    if database == "postgresql":
        yield Case("", "write(\"date'-0043-03-15' a, date'+10000-01-01' b, timestamp_ntz'1500-01-01' c\")")
        yield Case("CREATE TABLE t (a timestamptz, b timestamptz)", "write(\"timestamp'2024-01-01' a, timestamp_ntz'2024-01-01' b\", 'append')")
        yield Case("CREATE TABLE t (a jsonb, b mood, c int)", "write(\"'[1]' a, 'glad' b, '1' c\", 'append', url=url + '?stringtype=unspecified')")
        yield Case("CREATE TABLE t (a bigint[], b varchar(3)[], c positive)", "write(\"array(1) a, array('x') b, 1 c\", 'append')")
        yield Case("CREATE TABLE t (c int GENERATED ALWAYS AS IDENTITY)", "write('1 c', 'append')")
        yield Case("CREATE TABLE t (c int); CREATE RULE r AS ON INSERT TO t WHERE new.c = 1 DO INSTEAD NOTHING",
                   "write('explode(array(1, 2)) c', 'append')")
        for cascade in [False, True]:
            setup = "CREATE TABLE t (c int PRIMARY KEY); CREATE TABLE u (c int REFERENCES t)"
            yield Case(setup, f"write('1 c', 'overwrite', truncate=True, cascadeTruncate={cascade})")
    else:
        yield Case("", "write(\"timestamp'2024-01-01' a, timestamp_ntz'2024-01-01' b\", serverTimezone='Asia/Tokyo', rewriteBatchedStatements=True)")


def assignments() -> Iterator[Case]:
    for value, sql_types in ASSIGNMENTS.items():
        for sql_type in sql_types:
            yield Case(f"CREATE TABLE t (c {sql_type})", f"write({f'{value} c'!r}, 'append')")


def condition(draw: random.Random, depth: int) -> str:
    if depth:
        return f"{draw.choice(['', 'NOT '])}({condition(draw, depth - 1)} {draw.choice(['AND', 'OR'])} {condition(draw, 0)})"
    name = draw.choice(list(OPERANDS))
    comparisons = [f"{operator} {draw.choice(OPERANDS[name])}" for operator in ["=", "<>", "<", "<=", ">", ">=", "<=>"]]
    return f"{name} {draw.choice([*comparisons, 'IS NULL', 'IS NOT NULL', 'IN (' + ', '.join(OPERANDS[name]) + ')'])}"


def filters() -> Iterator[Case]:
    fixed = ["name LIKE 'a%'", "contains(name, 'b%')", "endswith(name, 'y')", "id NOT IN (1, 2, 3, 4, null)", "id IN (1, 2, 3, 4, 5)", "NOT ok"]
    for text in fixed + [condition(random.Random(seed), seed % 3) for seed in range(36)]:
        yield Case(PEOPLE, f"read().where({text!r}).select('id')")
    # The database's collation and padding apply.
    yield Case(PEOPLE, "read().where(\"name = 'ANN' OR name LIKE 'C%'\").select('id')")
    yield Case(column("char(4)", ["'ab'"]), "read().where(\"c = 'ab'\")")


def read_options() -> Iterator[Case]:
    bounds = [("id", 0, 10, 3), ("ID", -7, 12, 7), ("id", 4, 6, 5), ("id", 1, 1, 2), ("id", 2, 1, 2), ("id", -(2**63), 2**63 - 1, 4),
              ("id", "x", 1, 2), ("price", 0, 4, 2), ("name", 0, 1, 2), ("nope", 0, 1, 2), ("born", "2000-01-01", "2000-02-15", 3), ("born", 1, 2, 2),
              ("seen", "2024-01-01 00:00:00", "2024-01-03 00:00:00", 2)]
    for name, lower, upper, count in bounds:
        options = f"partitionColumn='{name}', lowerBound='{lower}', upperBound='{upper}', numPartitions={count}"
        yield Case(PEOPLE, f"read({options}).selectExpr('id', 'spark_partition_id() p')")
    for options in [
        "url=None", "dbtable=None", "dbtable=''", "query=''", "dbtable='t', query='SELECT 1'", "dbtable='nope'", "query='SELECT nope FROM t'",
        "dbtable='(SELECT id FROM t WHERE id > 1) x'", "query='SELECT * FROM w', prepareQuery='WITH w AS (SELECT id FROM t)'", "password='wrong'",
        "partitionColumn='id'", "lowerBound=1", "numPartitions=3, fetchsize=2, queryTimeout=60, pushDownPredicate=False",
        "query='SELECT id FROM t', partitionColumn='id', lowerBound=0, upperBound=9, numPartitions=2", "sessionInitStatement='DELETE FROM t'",
        "customSchema='ID string, price double, ratio decimal(4,1), born timestamp, seen date'", "customSchema='name int'",
        "customSchema='id long, price int, born string, seen timestamp_ntz, nope int'", "customSchema='id int, id long'",
        "customSchema='ok string, price string, seen string, name binary, id decimal(38,0)'",
    ]:
        yield Case(PEOPLE, f"read({options})")
    for action in [
        "read().groupBy().count()", "read().limit(2).groupBy().count()", "spark.read.jdbc(url, 't', properties=login)",
        "spark.read.jdbc(url, 't', 'id', 0, 10, 2, properties=login).where('id > 2 OR id < 0')",
        "spark.read.jdbc(url, 't', predicates=['id = 1 OR id = 5', 'id > 1'], properties=login)"
        ".where('ok').selectExpr('id', 'spark_partition_id() p')",
        "spark.read.schema('id int').format('jdbc').load(url=url, dbtable='t', **login)",
        "spark.readStream.format('jdbc').load(url=url, dbtable='t', **login)",
    ]:
        yield Case(PEOPLE, action)


def write_options() -> Iterator[Case]:
    existing = "CREATE TABLE t (a integer PRIMARY KEY, b varchar(5) DEFAULT 'none'); INSERT INTO t VALUES (1, 'old')"
    for setup in ["", existing]:
        for arguments in ["'error'", "'ignore'", "'append'", "'overwrite'", "'overwrite', truncate=True"]:
            yield Case(setup, f"write(\"'new' B, 2 a\", {arguments})")
    for values in ["2 a", "2 nope", "explode(array(2, 3, 1)) a", "2 a WHERE false", "2 a, 3 A"]:
        yield Case(existing, f"write('{values}', 'append', batchsize=1)")
    yield Case(existing, "write('explode(array(2, 3, 1)) a', 'append', batchsize=1, isolationLevel='NONE')")
    for options in [
        *(f"createTableColumnTypes='{types}'" for types in ["B VARCHAR(9), a BIGINT", "b CHAR(3), a DECIMAL(5,1)", "b STRING", "a DOUBLE", "b TEXT",
                                                           "a SMALLINT", "nope INT", "a INT, a INT"]),
        "createTableOptions='nonsense'", "batchsize=0", "numPartitions=0", "numPartitions=1", "isolationLevel='SERIALIZABLE'", "isolationLevel='x'",
        "query='SELECT 1'", "dbtable=None", "tableComment='notes'",
    ]:
        yield Case("", f"write(\"1 a, 'x' b\", {options})")
    yield Case("", "write('1 `select`, 2 `Two words`, 3 `ü?`, 4 `a.b`')")
    yield Case("", "spark.range(3).write.jdbc(url, 't', 'append', login)")

    for kind, provider in [("TEMPORARY VIEW", "jdbc"), ("TABLE", "org.apache.spark.sql.jdbc")]:
        for statement in ["SELECT * FROM v", "INSERT INTO v VALUES (2, 'new')", "INSERT OVERWRITE v VALUES (2, 'new')", "DROP TABLE v"]:
            yield Case(existing, f"sql('CREATE {kind} v USING {provider} OPTIONS', {statement!r})")
    yield Case("", "sql('CREATE TABLE v USING jdbc OPTIONS AS SELECT 1Y a', 'SELECT * FROM v')")


def cases(database: str) -> list[Case]:
    # The options do not depend on whether the server is MySQL or MariaDB.
    options = [] if database == "mysql" else [*assignments(), *filters(), *read_options(), *write_options()]
    return list(dict.fromkeys([*reads(database), *writes(database), *options]))
