"""A local path in any source or sink keeps a job on its node, also if its checkpoint is shared."""
import pytest
from job_commands import Jobs
from samples import sample
from server import Andiron

pytestmark = pytest.mark.spark

SCRIPT = """
    import os, sys
    from pyspark.sql import SparkSession

    spark = SparkSession.builder.getOrCreate()
    shared, folder, *kinds = sys.argv[1:]
    for catalog, warehouse in {"lake": folder, "far": shared, "apart": shared}.items():
        spark.conf.set(f"spark.sql.catalog.{catalog}", "org.apache.iceberg.spark.SparkCatalog")
        spark.conf.set(f"spark.sql.catalog.{catalog}.type", "hadoop")
        spark.conf.set(f"spark.sql.catalog.{catalog}.warehouse", f"{warehouse}/{catalog}")
    spark.conf.set("spark.sql.catalog.apart.table-default.write.data.path", f"{folder}/apart-data")

    def saved(form, name=""):
        spark.range(1).write.save(f"{folder}/{form}{name}", form)
        return f"{folder}/{form}{name}"

    def created(name, clause=""):
        spark.sql(f"CREATE TABLE {name} (id LONG) USING iceberg {clause}")
        return name

    def first_version(name):
        spark.sql(f"INSERT INTO {created(name)} VALUES (1)")
        return spark.sql(f"SELECT * FROM {name} VERSION AS OF {spark.table(f'{name}.snapshots').first().snapshot_id}")

    def path_of(name):
        return f"{folder}/{name.replace('.', '/')}"

    def written(form, **options):
        return spark.readStream.format("rate").load().selectExpr("value AS id").writeStream.format(form).options(**options)

    def dropped(rows):
        return rows.writeStream.format("noop")

    def joined(rows):
        return dropped(spark.readStream.format("rate").load().selectExpr("value AS id").join(rows, "id"))

    def with_partition(path):
        name = "parted_" + os.path.basename(shared)
        spark.sql(f"CREATE TABLE {name} (id LONG, p INT) USING parquet PARTITIONED BY (p) LOCATION '{shared}/parted'")
        spark.sql(f"ALTER TABLE {name} ADD PARTITION (p = 1) LOCATION '{path}'")
        return spark.table(name)

    def linked():
        os.makedirs(f"{folder}/target")
        os.makedirs(shared, exist_ok=True)
        os.symlink(f"{folder}/target", f"{shared}/link")
        return f"{shared}/link/table"

    writers = {
        "joined with delta": lambda: joined(spark.read.load(saved("delta", "static"), "delta")),
        "joined with files": lambda: joined(spark.read.parquet(saved("parquet"))),
        "joined with iceberg by name": lambda: joined(spark.table(created("lake.db.h"))),
        "joined with a version of delta": lambda: joined(spark.read.load(saved("delta", "fixed"), "delta", versionAsOf=0)),
        "joined with a version of iceberg": lambda: joined(first_version("lake.db.i")),
        "joined with iceberg's data path": lambda: joined(spark.table(created("apart.db.j"))),
        "joined with iceberg's metadata": lambda: joined(spark.table(created("lake.db.k") + ".snapshots").selectExpr("snapshot_id AS id")),
        "joined with a partition": lambda: joined(with_partition(saved("parquet", "partition"))),
        "joined with a cache": lambda: joined(spark.read.parquet(saved("parquet", "cached")).cache()),
        "through a link": lambda: written("delta", path=linked()),
        "from delta": lambda: dropped(spark.readStream.load(saved("delta"), "delta")),
        "from files": lambda: dropped(spark.readStream.schema("id long").json(saved("json"))),
        "from iceberg by name": lambda: dropped(spark.readStream.table(created("lake.db.a"))),
        "from iceberg by path": lambda: dropped(spark.readStream.load(path_of(created("lake.db.b")), "iceberg")),
        "into delta": lambda: written("delta", path=f"{folder}/table"),
        "into files": lambda: written("parquet", path=f"{folder}/files"),
        "into iceberg by name": lambda: written("iceberg", path=created("lake.db.c")),
        "into iceberg by path": lambda: written("iceberg", path=path_of(created("lake.db.d"))),
        "into iceberg's data path": lambda: written("iceberg", path=created("far.db.e", f"TBLPROPERTIES ('write.data.path' = '{folder}/data')")),
        "into a mirror by name": lambda: written("iceberg", path=created("lake.db.f"), schemaEvolution=True),
        "into a new mirror by name": lambda: written("iceberg", path="lake.db.g", schemaEvolution=True),
        "into a new mirror's data path": lambda: written("iceberg", path="apart.db.l", schemaEvolution=True),
        "into a new mirror by path": lambda: written("iceberg", path=f"{folder}/mirror", schemaEvolution=True),
    }
    for number, kind in enumerate(kinds):
        writers[kind]().trigger(processingTime="1 hour").start(checkpointLocation=f"{shared}/checkpoint-{number}")
    spark.streams.awaitAnyTermination()
"""
KINDS = [line.split('"')[1] for line in SCRIPT.splitlines() if '": lambda:' in line]
SAMPLED_KINDS = ["into iceberg by name", "into a new mirror by name", "from iceberg by name", "joined with a version of delta",
                 "joined with a partition"]


@pytest.fixture(scope="module")
def server_jobs(binary, tmp_path_factory):
    folder = tmp_path_factory.mktemp("placement")
    server = Andiron(binary, folder / "server", cwd=folder, overrides=[f"andiron.query.shared.paths={folder / 'shared'}"]).start()
    yield Jobs(binary, server.remote, folder)
    server.stop()


@pytest.fixture
def jobs(server_jobs):
    yield server_jobs
    server_jobs.remove_all()


def is_movable(jobs, shared, folder, kinds):
    jobs.submit("placed", "placed.py", SCRIPT, arguments=[shared, folder, *kinds])
    return jobs.wait("placed", lambda job: len(job["queries"]) == len(kinds), state="running")["movable"]


def test_a_job_can_move_if_all_its_paths_are_shared(jobs):
    shared = jobs.folder / "shared/all"
    assert is_movable(jobs, shared, shared, KINDS)


@pytest.mark.parametrize("kind", sample(KINDS, SAMPLED_KINDS))
def test_a_local_path_keeps_a_job_on_its_node(jobs, tmp_path, kind):
    assert not is_movable(jobs, jobs.folder / "shared" / tmp_path.name, tmp_path, [kind])


@pytest.mark.parametrize("place", ["shared", "local"])
def test_a_materialized_view_can_move_only_with_the_iceberg_table_that_it_reads(jobs, place):
    shared = jobs.folder / f"shared/view-{place}"
    catalog = {"": "org.apache.iceberg.spark.SparkCatalog", ".type": "hadoop", ".warehouse": jobs.folder / place / "viewed"}
    settings = [f"--conf=spark.sql.catalog.ice{key}={value}" for key, value in catalog.items()]
    jobs.ok("sql", *settings, "CREATE TABLE ice.db.t USING iceberg AS SELECT 1 AS id")
    view = f"CREATE MATERIALIZED VIEW of_{place} LOCATION '{shared}' AS SELECT id FROM ice.db.t"
    jobs.submit("viewed", "view.sql", view, *settings)
    assert jobs.wait("viewed", lambda job: job["queries"], state="running")["movable"] == (place == "shared")


BY_NAME = """
    import sys
    from pyspark.sql import SparkSession

    writer = SparkSession.builder.getOrCreate().readStream.table("origin").writeStream.format("delta")
    writer.toTable(sys.argv[1], checkpointLocation=sys.argv[2]).awaitTermination()
"""


def test_a_node_that_lacks_the_name_of_a_shared_table_begins_no_second_one(jobs):
    shared = jobs.folder / "shared/named"
    jobs.ok("sql", f"CREATE TABLE origin USING delta LOCATION '{shared}/origin' AS SELECT 1 AS id")
    create = f"CREATE TABLE copied (id INT) USING delta LOCATION '{shared}/copied'"
    jobs.ok("sql", create)
    jobs.submit("named", "named.py", BY_NAME, arguments=["copied", shared / "checkpoint"])
    jobs.wait_for_rows("SELECT * FROM copied", [{"id": 1}])
    jobs.ok("jobs", "stop", "named")

    jobs.ok("sql", "DROP TABLE copied")
    jobs.ok("sql", "INSERT INTO origin VALUES (2)")
    assert "JOB_TABLE_LOST" in jobs.error("jobs", "start", "named")
    jobs.ok("jobs", "stop", "named")
    jobs.ok("sql", "CREATE TABLE copied (id INT) USING delta")
    assert "JOB_TABLE_LOST" in jobs.error("jobs", "start", "named")
    jobs.ok("sql", "DROP TABLE copied")
    jobs.ok("sql", create)
    jobs.wait_for_rows("SELECT * FROM copied ORDER BY id", [{"id": 1}, {"id": 2}])

    jobs.submit("named", "named.py", BY_NAME, arguments=["another", shared / "checkpoint"])
    jobs.ok("sql", "INSERT INTO origin VALUES (3)")
    jobs.wait_for_rows("SELECT * FROM another WHERE id > 2", [{"id": 3}])


def test_a_pipeline_begins_no_second_table_either(jobs):
    shared = jobs.folder / "shared/piped"
    jobs.ok("sql", f"CREATE TABLE bronze USING delta LOCATION '{shared}/bronze' AS SELECT 1 AS id")
    jobs.ok("sql", f"CREATE TABLE silver (id INT) USING delta LOCATION '{shared}/silver'")
    jobs.submit("piped", "piped.sql", "CREATE STREAMING TABLE silver AS SELECT id FROM STREAM bronze")
    jobs.ok("jobs", "stop", "piped")
    jobs.ok("sql", "DROP TABLE silver")
    assert "JOB_TABLE_LOST" in jobs.error("jobs", "start", "piped")
    assert jobs.rows("SELECT * FROM silver") is None
