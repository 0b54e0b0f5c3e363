"""Tables that only Apache Spark and Iceberg's Java API can write, and Spark's answers to queries on them.

As a script it records both in `iceberg_recorded.tar.xz`. The paths in those tables are relative, so a server reads them in its working folder.
"""
from __future__ import annotations

import json
import os
import pathlib
import tarfile
import tempfile
import uuid
from typing import Any

from iceberg_tables import add_catalog, apache_spark

ARCHIVE = pathlib.Path(__file__).with_suffix(".tar.xz")
WAREHOUSE = "recorded"
ON_READ = ", ".join(f"'write.{kind}.mode' = 'merge-on-read'" for kind in ("delete", "update", "merge"))
METADATA = "substring_index(_file, '/', -1) f, _pos, _spec_id"
QUERIES = [
    *(query.format(t=table) for table in ("positions", "vectors", "equality") for query in (
        "SELECT * FROM {t}", "SELECT count(*) FROM {t}", "SELECT k, count(*) FROM {t} GROUP BY k", "SELECT id FROM {t} WHERE id > 14 AND k = 'a'",
        "SELECT count(*) FROM (SELECT id FROM {t} LIMIT 15)", "SELECT id FROM {t} ORDER BY id LIMIT 3",
        f"SELECT id, {METADATA}, _partition FROM {{t}}")),
    "SELECT * FROM positions VERSION AS OF 'first'", "SELECT id, _pos FROM positions p WHERE p._pos = 2",
    "SELECT input_file_name() = _file FROM positions",
    "SELECT id FROM vectors WHERE n = 7 AND s.d = 'none'", "SELECT id, s.d, s.d IS NULL FROM vectors", "SELECT id FROM equality WHERE s.x > 5",
    "SELECT * FROM evolved", "SELECT * FROM evolved VERSION AS OF 'first'", "SELECT a, s.y, s.x FROM evolved WHERE b = 'b1' OR s.y = 2",
    "SELECT a FROM evolved WHERE a = 1 AND c IS NULL AND f > 1.25 AND d = 1.5", f"SELECT a, {METADATA}, _partition FROM evolved",
    "SELECT * FROM imported", "SELECT n FROM imported WHERE k = 'a' AND s.y = 1",
    "SELECT * FROM fixed",
]


def answer(spark: Any, query: str) -> list[str]:
    rows = spark.sql(query)
    rows = rows.toDF(*(f"c{index}" for index in range(len(rows.columns))))
    return [rows.schema.simpleString(), *sorted(row[0] for row in rows.selectExpr("to_json(struct(*))").collect())]


class Writer:
    """Writes the tables into the current namespace of a session of Apache Spark."""

    def __init__(self, spark: Any, folder: str) -> None:
        self.spark, self.folder, self.iceberg = spark, folder, spark._jvm.org.apache.iceberg

    def run(self, statements: str) -> None:
        for statement in statements.split(";"):
            self.spark.sql(statement).collect()

    def table(self, name: str) -> Any:
        return self.iceberg.spark.Spark3Util.loadIcebergTable(self.spark._jsparkSession, name)

    def type(self, text: str) -> Any:
        return self.iceberg.types.Types.fromPrimitiveString(text)

    def with_deleted_positions(self, name: str) -> None:
        self.run(f"""CREATE TABLE {name} (id int, k string, s struct<x: int>, l array<struct<x: int>>) USING iceberg PARTITIONED BY (k)
                TBLPROPERTIES ({ON_READ}, 'write.delete.granularity' = 'partition');
            INSERT INTO {name} SELECT id, if(id % 2 = 0, 'a', NULL), if(id = 1, NULL, struct(id)), array(struct(id), NULL) FROM range(0, 10, 1, 1);
            ALTER TABLE {name} CREATE TAG first;
            INSERT INTO {name} SELECT id, 'a', struct(id), NULL FROM range(10, 20, 1, 1);
            DELETE FROM {name} WHERE id IN (0, 4, 9, 19);
            ALTER TABLE {name} SET TBLPROPERTIES ('write.delete.granularity' = 'file');
            UPDATE {name} SET id = id + 100 WHERE id = 12""")

    def vectors(self) -> None:
        self.with_deleted_positions("vectors")
        self.run("ALTER TABLE vectors SET TBLPROPERTIES ('format-version' = '3'); DELETE FROM vectors WHERE id IN (2, 15)")
        value = self.iceberg.expressions.Expressions.lit
        change = self.table("vectors").updateSchema().addColumn(None, "n", self.type("int"), None, value(7))
        change.addColumn("s", "d", self.type("string"), None, value("none")).addColumn("l", "d", self.type("double"), None, value(1.5)).commit()
        self.run("INSERT INTO vectors VALUES (30, 'b', struct(1, NULL), array(struct(1, 2D)), NULL)")

    def delete_equal(self, name: str, keys: dict[str, list[Any]], partition: str | None = None) -> None:
        """Commits equality deletes to the default spec. A key is an int, a string, or the field `x` of the struct `s`."""
        import pyarrow as pa
        import pyarrow.parquet

        table = self.table(name)
        ids = self.spark.sparkContext._gateway.new_array(self.spark._jvm.int, len(keys))

        def field(name: str, of: Any) -> Any:
            return pa.field(name.split(".")[-1], of, metadata={"PARQUET:field_id": str(table.schema().findField(name).fieldId())})

        fields = {"k": pa.string(), "s": pa.struct([field("s.x", pa.int32())])}
        for index, key in enumerate(keys):
            ids[index] = table.schema().findField("s.x" if key == "s" else key).fieldId()
        path = f"{self.folder}/{name}/data/{uuid.uuid4()}-deletes.parquet"
        pyarrow.parquet.write_table(pa.table(keys, pa.schema(field(key, fields.get(key, pa.int32())) for key in keys)), path)

        file = table.io().newInputFile(path)
        deletes = self.iceberg.FileMetadata.deleteFileBuilder(table.spec()).ofEqualityDeletes(ids).withInputFile(file).withPath(path)
        deletes = deletes.withMetrics(self.iceberg.parquet.ParquetUtil.fileMetrics(file, self.iceberg.MetricsConfig.getDefault()))
        table.newRowDelta().addDeletes((deletes.withPartitionPath(partition) if partition else deletes).build()).commit()

    def equality(self) -> None:
        insert = "INSERT INTO equality SELECT id, if(id % 2 = 0, 'a', 'b'), nullif(id % 7, 0), named_struct('x', id) FROM range({}, 1, 1)"
        self.run(f"""CREATE TABLE equality (id int, k string, n int, s struct<x: int>) USING iceberg PARTITIONED BY (k) TBLPROPERTIES ({ON_READ});
            {insert.format("0, 40")}; DELETE FROM equality WHERE id = 30""")
        self.delete_equal("equality", {"id": [2, 3, 4]}, "k=a")
        self.delete_equal("equality", {"n": [None, 6]}, "k=b")
        self.run(f"{insert.format('2, 8')}; ALTER TABLE equality DROP PARTITION FIELD k")
        self.delete_equal("equality", {"id": [4, 5, 16], "k": ["a", "a", "a"]})
        self.run(insert.format("16, 17"))

    def odd_keys(self) -> None:
        """Spark fails at a dropped key, and misapplies a nested one unless the query reads it."""
        self.run("CREATE TABLE odd_keys USING iceberg AS SELECT int(id) id, int(id) n, named_struct('x', int(id)) s FROM range(0, 5, 1, 1)")
        self.delete_equal("odd_keys", {"s": [{"x": 1}, {"x": 2}]})
        self.delete_equal("odd_keys", {"n": [3]})
        self.run("ALTER TABLE odd_keys DROP COLUMN n")

    def evolved(self) -> None:
        self.run("""CREATE TABLE evolved (b int, a string, c int, f float, d decimal(4, 1), s struct<y: int, x: string>,
                l array<struct<p: int, q: int>>, m map<string, struct<p: int, q: int>>)
                USING iceberg PARTITIONED BY (bucket(2, b)) TBLPROPERTIES ('format-version' = '1');
            INSERT INTO evolved VALUES (1, 'b1', 1, 1.5, 1.5, struct(1, 'x'), array(struct(1, 2), NULL), map('k', struct(3, 4)));
            ALTER TABLE evolved CREATE TAG first;
            ALTER TABLE evolved RENAME COLUMN a TO z; ALTER TABLE evolved RENAME COLUMN b TO a; ALTER TABLE evolved RENAME COLUMN z TO b;
            ALTER TABLE evolved DROP COLUMN c; ALTER TABLE evolved ADD COLUMN c string AFTER b;
            ALTER TABLE evolved ALTER COLUMN a TYPE bigint; ALTER TABLE evolved ALTER COLUMN f TYPE double;
            ALTER TABLE evolved ALTER COLUMN d TYPE decimal(20, 1); ALTER TABLE evolved ALTER COLUMN s.x FIRST;
            ALTER TABLE evolved DROP COLUMN l.element.p; ALTER TABLE evolved RENAME COLUMN l.element.q TO p;
            ALTER TABLE evolved DROP COLUMN m.value.p; ALTER TABLE evolved ADD COLUMN m.value.p string;
            ALTER TABLE evolved DROP PARTITION FIELD bucket(2, a); ALTER TABLE evolved ADD PARTITION FIELD c;
            INSERT INTO evolved VALUES (2, 'b2', 'c', 2.5, 2.5, struct('x', 2), array(struct(5)), map('k', struct(6, 'p')))""")

    def imported(self) -> None:
        plain = f"{self.folder}/imported/plain"
        self.spark.sql("SELECT 1 id, named_struct('x', 1) s, timestamp'2020-01-02 03:04:05' t, 'a' k").write.partitionBy("k").parquet(plain)
        self.run("CREATE TABLE imported (t timestamp, s struct<x: int>, id int, k string) USING iceberg PARTITIONED BY (k)")
        table, [file] = self.table("imported"), pathlib.Path(plain).glob("*/*.parquet")
        mapping = self.iceberg.mapping.NameMappingParser.toJson(self.iceberg.mapping.MappingUtil.create(table.schema()))
        table.updateProperties().set("schema.name-mapping.default", mapping).commit()
        added = self.iceberg.DataFiles.builder(table.spec()).withPath(str(file)).withFileSizeInBytes(file.stat().st_size).withRecordCount(1)
        table.newAppend().appendFile(added.withPartitionPath("k=a").build()).commit()
        self.run("ALTER TABLE imported RENAME COLUMN id TO n; ALTER TABLE imported RENAME COLUMN s.x TO y")

    def fixed(self) -> None:
        self.run("CREATE TABLE fixed (id int) USING iceberg")
        self.table("fixed").updateSchema().addColumn("u", self.type("uuid")).addColumn("b", self.type("fixed[2]")).commit()
        self.run("""INSERT INTO fixed SELECT /*+ COALESCE(1) */ * FROM
            VALUES (1, 'f79c3e09-677c-4bbd-a479-3f349cb785e7', X'0102'), (2, '079c3e09-677c-4bbd-a479-3f349cb785e7', X'FFFF'), (3, NULL, NULL)""")


def write(spark: Any, warehouse: str) -> dict[str, list[str]]:
    """Writes the tables in the namespace `db`, and returns the answers."""
    add_catalog(spark, warehouse, "written").sql("CREATE NAMESPACE written.db")
    spark.sql("USE written.db")
    spark.conf.set("spark.sql.iceberg.vectorization.enabled", "false")
    writer = Writer(spark, f"{warehouse}/db")
    writer.with_deleted_positions("positions")
    for table in writer.vectors, writer.equality, writer.odd_keys, writer.evolved, writer.imported, writer.fixed:
        table()
    for form in "orc", "avro":
        writer.run(f"CREATE TABLE in_{form} USING iceberg TBLPROPERTIES ('write.format.default' = '{form}') AS SELECT 1 id")
    return {query: answer(spark, query) for query in QUERIES}


def unpack(folder: pathlib.Path) -> dict[str, list[str]]:
    """Puts the recorded warehouse into a folder, and returns the answers."""
    with tarfile.open(ARCHIVE) as archive:
        archive.extractall(folder, filter="data")
    return json.loads((folder / WAREHOUSE / "answers.json").read_text())


def is_needed(file: pathlib.Path) -> bool:
    is_old = file.name.endswith(".metadata.json") and file.name != f"v{file.with_name('version-hint.text').read_text()}.metadata.json"
    return file.is_file() and not is_old and file.suffix != ".crc"


def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        with apache_spark() as spark:
            answers = write(spark, WAREHOUSE)
        pathlib.Path(WAREHOUSE, "answers.json").write_text(json.dumps(answers, indent=1))
        with tarfile.open(ARCHIVE, "w:xz") as archive:
            for file in sorted(filter(is_needed, pathlib.Path(WAREHOUSE).rglob("*")), key=lambda file: (file.suffix, file)):
                archive.add(file)


if __name__ == "__main__":
    main()
