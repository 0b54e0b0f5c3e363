"""`pyspark.pipelines` through Spark Connect, and its projects as jobs."""
import json
import os
import pathlib
import random
import shutil
import subprocess
import sys

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from generated_pipelines import ANSWERS, AUTO_CDC, CASES, SETUP, answer
from job_commands import Jobs, produce
from load import QUICK_CLEANER
from monitoring import LISTENERS, new_url, scrape
from nodes import wait_for
from samples import every, sample

dp = pytest.importorskip("pyspark.pipelines")
pytestmark = pytest.mark.spark

PACKAGE = pathlib.Path(__file__).resolve().parents[3] / "python"
# Spark refuses this too, without a class.
OTHER_CLASSES = {"cdc_no_stream": "INVALID_FLOW_QUERY_TYPE.BATCH_RELATION_FOR_STREAMING_TABLE"}


@every(40)
def test_pipelines_have_the_tables_and_errors_of_spark(spark, step):
    for statement in SETUP:
        spark.sql(statement)
    answers = json.loads(ANSWERS.read_text()) | OTHER_CLASSES
    for name in [*AUTO_CDC, *list(CASES)[len(AUTO_CDC)::step]]:
        assert answer(spark, name) == answers[name], (name, CASES[name])


@pytest.fixture
def run(spark, tmp_path):
    """run(define, **options) runs the definitions of a function in a database of the test, and returns the events."""
    from pyspark.pipelines.graph_element_registry import graph_element_registration_context
    from pyspark.pipelines.spark_connect_graph_element_registry import SparkConnectGraphElementRegistry
    from pyspark.pipelines.spark_connect_pipeline import create_dataflow_graph, start_run

    def run(define, **options):
        graph = create_dataflow_graph(spark, None, None, {"spark.sql.session.timeZone": "Asia/Tokyo"})
        with graph_element_registration_context(SparkConnectGraphElementRegistry(spark, graph)):
            define()
        defaults = {"full_refresh": None, "full_refresh_all": False, "refresh": None, "dry": False, "storage": (tmp_path / "storage").as_uri()}
        results = start_run(spark, graph, **defaults | options)
        return [result["pipeline_event_result"].event.message for result in results if "pipeline_event_result" in result]

    spark.sql(f"CREATE DATABASE {tmp_path.name}")
    spark.catalog.setCurrentDatabase(tmp_path.name)
    yield run
    spark.catalog.setCurrentDatabase("default")


def test_a_run_refreshes_what_is_selected_and_leaves_its_session_as_it_was(spark, run, tmp_path):
    def define():
        dp.materialized_view(name="total")(lambda: spark.sql("SELECT (SELECT sum(n) FROM scaled) AS n"))
        dp.table(name="scaled")(lambda: spark.readStream.table("source"))
        dp.table(name="kept", table_properties={"pipelines.reset.allowed": "false"})(lambda: spark.sql("SELECT * FROM STREAM source"))
        dp.temporary_view(name="source")(lambda: spark.readStream.table("numbers").selectExpr(f"n * {factor} AS n"))

    def sums():
        return [spark.sql(f"SELECT sum(n) FROM {table}").first()[0] for table in ["scaled", "kept", "total"]]

    spark.sql("CREATE TABLE numbers USING delta AS SELECT 1 AS n")
    factor = 1
    assert run(define, dry=True) == ["Run is COMPLETED."]
    assert [table.name for table in spark.catalog.listTables()] == ["numbers"] and not (tmp_path / "storage").exists()
    assert f"Flow {tmp_path.name}.total has COMPLETED." in run(define)
    assert spark.conf.get("spark.sql.session.timeZone") == "UTC"

    spark.sql("INSERT INTO numbers VALUES 2")
    factor = 10
    for options, expected in [({"refresh": ["scaled"]}, [21, 1, 1]), ({"full_refresh": ["scaled"], "refresh": ["total"]}, [30, 1, 30]),
                              ({"full_refresh_all": True}, [30, 21, 30])]:
        run(define, **options)
        assert sums() == expected, options
    for options, error in [({"full_refresh": ["kept"]}, "TABLE_NOT_RESETTABLE"), ({"refresh": ["other"]}, "has no table"),
                           ({"storage": "here"}, "PIPELINE_STORAGE_ROOT_INVALID")]:
        with pytest.raises(Exception, match=error):
            run(define, **options)
    with pytest.raises(Exception, match="BATCH_RELATION_FOR_STREAMING_TABLE.*test_python_pipelines.py"):
        run(lambda: dp.table(name="batch")(lambda: spark.range(1)), dry=True)


def test_a_flow_writes_to_a_sink(spark, run, tmp_path):
    def define():
        dp.create_sink("files", "json", {"path": f"{tmp_path}/out", "checkpointLocation": f"{tmp_path}/own"})
        for name in flows:
            dp.append_flow(target="files", name=name)(lambda: spark.readStream.format("delta").load(f"{tmp_path}/in"))

    flows = ["copy"]
    for count in 1, 2:
        spark.range(1).write.format("delta").mode("append").save(f"{tmp_path}/in")
        run(define)
        assert spark.read.json(f"{tmp_path}/out").count() == count
    assert (tmp_path / "own/_checkpoints/files/copy/commits/1").exists()

    with pytest.raises(Exception, match="would skip the batches"):
        run(define, full_refresh_all=True)
    shutil.rmtree(tmp_path / "out")
    run(define, full_refresh_all=True)
    assert spark.read.json(f"{tmp_path}/out").count() == 2
    flows.append("second")
    with pytest.raises(Exception, match="several flows into files"):
        run(define)


@pytest.mark.parametrize("seed", sample(range(8), [0]))
def test_a_view_gets_one_commit_exactly_if_its_query_or_the_version_of_an_input_has_changed(spark, run, seed):
    def define():
        for name, (inputs, addend) in views.items():
            text = f"SELECT {addend} + " + " + ".join(f"(SELECT sum(n) FROM {table})" for table in inputs) + " AS n"
            dp.materialized_view(name=name)(lambda text=text: spark.sql(text))

    def new_query(name):
        return chance.sample([*tables, *names[:names.index(name)]], chance.randint(1, 2)), chance.randrange(2)

    chance = random.Random(seed)
    tables = ["plain", f"iceberg.model{seed}.ice"]
    names = ["a", "b", "c"]
    spark.sql(f"CREATE DATABASE iceberg.model{seed}")
    for table, provider in zip(tables, ["delta", "iceberg"], strict=True):
        spark.sql(f"CREATE TABLE {table} USING {provider} AS SELECT 0 AS n")
    views = {name: new_query(name) for name in names}
    sums = dict.fromkeys(tables + names, 0)
    versions = dict.fromkeys(tables + names, 0)
    computed_from = {}

    for action in ["none", *chance.sample(["none", "insert", "insert", "query", "select"], 5), "none"]:
        if action in ("insert", "select"):
            table = chance.choice(tables)
            spark.sql(f"INSERT INTO {table} VALUES 10")
            sums[table] += 10
            versions[table] += 1
        elif action == "query":
            name = chance.choice(names)
            views[name] = new_query(name)
        selected = sorted(chance.sample(names, 2)) if action == "select" else names
        run(define, refresh=selected)

        for name in selected:
            inputs, addend = views[name]
            state = (inputs, addend, [versions[table] for table in inputs])
            if computed_from.get(name) != state:
                computed_from[name] = state
                sums[name] = addend + sum(sums[table] for table in inputs)
                versions[name] += 1
        for name in names:
            assert spark.table(name).collect() == [(sums[name],)], (action, name)
            assert spark.sql(f"DESCRIBE HISTORY {name}").first().version == versions[name], (action, name)


@pytest.mark.parametrize("table", ["current", "iceberg.lake.current"])
def test_auto_cdc_takes_other_keys_only_with_a_full_refresh(spark, run, table):
    def define():
        dp.create_streaming_table(table)
        dp.create_auto_cdc_flow(table, "events", [key], "lsn", apply_as_deletes="gone", except_column_list=["gone"])

    spark.sql("CREATE TABLE events USING delta AS VALUES (1, 'a', 1, false), (1, 'b', 2, true), (2, 'c', 3, false) AS t (id, name, lsn, gone)")
    key = "id"
    run(define)
    assert spark.table(table).select("name").collect() == [("c",)]
    key = "name"
    with pytest.raises(Exception, match="AUTOCDC_INVALID_STATE.KEY_SCHEMA_DRIFT"):
        run(define)
    run(define, full_refresh_all=True)
    assert sorted(spark.table(table).select("name").collect()) == [("a",), ("c",)]


def test_the_input_of_a_protected_table_does_not_start_over(spark, run):
    def define():
        dp.table(name="first")(lambda: spark.readStream.format("rate").load())
        dp.table(name="kept", table_properties={"pipelines.reset.allowed": "no"})(lambda: spark.readStream.table("first"))

    with pytest.raises(Exception, match="INVALID_RESETTABLE_DEPENDENCY"):
        run(define, full_refresh_all=True)


def test_a_selection_stores_no_other_table(spark, run):
    def define():
        dp.materialized_view(name="dimension")(lambda: spark.range(3))
        dp.table(name="joined")(lambda: spark.readStream.table("numbers").join(spark.table("dimension"), "id"))

    spark.sql("CREATE TABLE numbers USING delta AS SELECT 1L AS id")
    with pytest.raises(Exception, match="TABLE_OR_VIEW_NOT_FOUND"):
        run(define, refresh=["joined"])
    run(define)
    assert spark.table("joined").collect() == [(1,)]


@pytest.mark.parametrize("table", ["copy", "iceberg.lake.copy"])
def test_older_checkpoint_is_refused(spark, run, tmp_path, table):
    def define():
        dp.table(name=table)(lambda: spark.readStream.table("numbers"))

    spark.sql("CREATE TABLE numbers USING delta AS SELECT 1 AS n")
    run(define)
    run(define, full_refresh_all=True, storage=(tmp_path / "other").as_uri())
    with pytest.raises(Exception, match="is older than the table"):
        run(define)


def test_only_a_whole_aggregate_of_a_stream_replaces_its_table(spark, run):
    spark.sql("CREATE TABLE numbers USING delta AS SELECT 1L AS n")
    numbers = spark.readStream.table("numbers")
    total = numbers.selectExpr("sum(n) AS n")
    for rows in total.distinct(), total.dropDuplicates(["n"]), total.union(numbers):
        with pytest.raises(Exception, match="STREAMING_OUTPUT_MODE"):
            run(lambda rows=rows: dp.table(name="t", spark_conf={"pipelines.flow.decidesKind": "true"})(lambda: rows))


def test_a_variable_in_the_query_of_a_flow_has_the_setting_of_that_flow(spark, run):
    def rows():
        return spark.sql("SELECT '${region}' a").selectExpr("a", "'${region}' b")

    def define():
        for region in "east", "west":
            dp.materialized_view(name=region, spark_conf={"region": region})(rows)

    run(define)
    assert spark.table("east").collect() + spark.table("west").collect() == [("east", "east"), ("west", "west")]


def test_an_iceberg_view_survives_a_wrong_definition_and_returns_after_a_drop(spark, run):
    def define(**options):
        dp.materialized_view(name="iceberg.survives.v", **options)(lambda: spark.range(2))

    run(define)
    with pytest.raises(Exception, match="missing"):
        run(lambda: define(partition_cols=["missing"]), full_refresh_all=True)
    assert spark.table("iceberg.survives.v").count() == 2
    spark.sql("DROP TABLE iceberg.survives.v")
    run(define)
    assert spark.table("iceberg.survives.v").count() == 2


def test_python_functions_of_a_view_are_called_in_each_run(spark, run, tmp_path):
    from pyspark.sql.functions import udf

    file = tmp_path / "rate"
    for rate in "12":
        file.write_text(rate)
        run(lambda: dp.materialized_view(name="v")(lambda: spark.range(1).select(udf(lambda _: file.read_text())("id").alias("rate"))))
        assert spark.table("v").collect() == [(rate,)]


def test_no_full_refresh_is_skipped_for_an_empty_topic(andiron, spark, run, tmp_path):
    def define():
        dp.table(name="t")(lambda: spark.readStream.table(f"kafka.{tmp_path.name}").select("id"))

    produce(andiron.bootstrap, tmp_path.name, [{"id": 1}])
    run(define)
    admin = AdminClient({"bootstrap.servers": andiron.bootstrap})
    for deletion in admin.delete_records([TopicPartition(tmp_path.name, 0, 1)]).values():
        deletion.result(60)
    with pytest.raises(Exception, match="neither a record nor"):
        run(define, full_refresh_all=True)


def test_two_sinks_cannot_share_a_folder(spark, run, tmp_path):
    def define():
        for name in "ab":
            dp.create_sink(name, "json", {"path": f"{tmp_path}/out"})
            dp.append_flow(target=name, name=name)(lambda: spark.readStream.format("rate").load())

    with pytest.raises(Exception, match="the same LOCATION or path"):
        run(define)


def test_delta_sinks_share_a_table_and_can_be_selected(spark, run, tmp_path):
    def define():
        for name in "ab":
            dp.create_sink(name, "delta", {"path": f"{tmp_path}/out"})
            dp.append_flow(target=name, name=name)(lambda name=name: spark.readStream.table("numbers").selectExpr(f"'{name}' AS sink"))

    spark.sql("CREATE TABLE numbers USING delta AS SELECT 1 AS n")
    for selection, expected in (["b"], [("b",)]), (None, [("a",), ("b",)]):
        run(define, refresh=selection)
        assert sorted(spark.read.load(f"{tmp_path}/out", "delta").collect()) == expected


@pytest.mark.parametrize("first, second", [("PRIVATE", ""), ("", "TEMPORARY")])
def test_private_table_has_one_pipeline(spark, run, tmp_path, first, second):
    from pyspark.pipelines.graph_element_registry import get_active_graph_element_registry

    def run_as(name, start, **options):
        text = f"{start} MATERIALIZED VIEW v AS SELECT '{name}' AS owner"
        run(lambda: get_active_graph_element_registry().register_sql(text, tmp_path / "v.sql"), storage=(tmp_path / name).as_uri(), **options)
        assert spark.table("v").first().owner == name

    run_as("one", f"CREATE {first}")
    for starts_over in False, True:
        with pytest.raises(Exception, match="a private table in two pipelines.*/one"):
            run_as("two", f"CREATE {second}", full_refresh_all=starts_over)
    assert spark.table("v").first().owner == "one"
    run_as("two", f"SET pipelines.allowExistingRows = true; CREATE {second}")
    run_as("two", "CREATE")
    run_as("one", "CREATE")


@pytest.fixture
def command(andiron, tmp_path):
    def command(*words):
        return subprocess.run([sys.executable, "-m", "andiron.pipelines", *words, "--spec", tmp_path / "spark-pipeline.yml"], cwd=PACKAGE,
                              env={**os.environ, "SPARK_REMOTE": andiron.remote}, capture_output=True, text=True, timeout=180)

    return command


@pytest.fixture
def project(binary, andiron, tmp_path):
    jobs = Jobs(binary, andiron.remote, tmp_path)
    (tmp_path / "steps").mkdir()
    jobs.write("spark-pipeline.yml", f"""
        name: shop
        storage: {(tmp_path / "storage").as_uri()}
        database: {tmp_path.name}
        configuration: {{topic: {tmp_path.name}}}
        libraries:
          - glob: {{include: steps/**}}""")
    jobs.write("prices.py", "def doubled(amount):\n    return amount * 2")
    jobs.write("steps/gold.sql", "CREATE MATERIALIZED VIEW gold AS SELECT sum(amount) AS total FROM LIVE.priced")
    jobs.write("steps/latest.sql", "CREATE TEMPORARY VIEW latest AS SELECT * FROM silver")
    jobs.write("steps/silver.py", """
        import dlt
        from prices import doubled

        @dlt.expect_or_drop("positive", "amount > 0")
        @dlt.table(comment="as it came")
        @dlt.expect_all({"small": "amount < 100"})
        def bronze():
            return spark.readStream.table("kafka." + spark.conf.get("topic")).select("id", "amount", "offset")

        @dlt.append_flow(target="bronze", once=True)
        def earlier():
            return spark.sql("SELECT *, -1L AS offset FROM VALUES (7L, 1000L), (8L, -5L) AS t (id, amount)")

        dlt.create_streaming_table("silver", expect_all_or_fail={"known": "id < 10"})
        dlt.apply_changes(target="silver", source="bronze", keys=["id"], sequence_by="offset", ignore_null_updates=False)

        dlt.table(name="pairs")(lambda: dlt.read("silver").join(dlt.read("silver").drop("amount", "offset"), "id"))

        @dlt.table
        def priced():
            rows = spark.table("LIVE.latest")
            return rows.select(doubled(rows.amount).alias("amount"))""")
    produce(andiron.bootstrap, tmp_path.name, [{"id": 1, "amount": 1}, {"id": 1, "amount": -1}])
    yield jobs
    jobs.remove_all()


def test_a_project_for_databricks_keeps_running_as_a_job(project, command, andiron, tmp_path):
    project.ok("submit", "--name", "shop", "spark-pipeline.yml")
    project.wait_for_rows(f"SELECT * FROM {tmp_path.name}.gold", [{"total": 2002}])
    produce(andiron.bootstrap, tmp_path.name, [{"id": 1, "amount": 4}])
    project.wait_for_rows(f"SELECT * FROM {tmp_path.name}.gold", [{"total": 2008}])
    assert "is still running" in command("run").stderr


def test_what_only_databricks_has_in_python(project, command, andiron, spark, tmp_path):
    def rows(table):
        return sorted(spark.table(f"{tmp_path.name}.{table}").collect())

    for file in tmp_path.glob("steps/*"):
        file.unlink()
    project.write("steps/all.py", """
        import dlt
        name = spark.conf.get("topic")

        def load():
            return dlt.read_stream(f"kafka.{name}").select("amount")

        dlt.table(name="letters")(lambda: dlt.read_stream(f"kafka.`{name}.dropped`").select("amount"))
        dlt.table(name="raw", temporary=True, schema="amount BIGINT, next BIGINT GENERATED ALWAYS AS (amount + 1)")(load)
        positive = dlt.expect_or_drop("positive", "amount > 0")(load)
        dlt.table(name="clean", table_properties={"pipelines.deadlettertopic": f"{name}.dropped"})(positive)
        dlt.append_flow(name="again", target=f"{name}.clean")(load)
        dlt.table(name="total")(lambda: dlt.read_stream("raw").selectExpr("count(*) AS n"))
        dlt.create_sink("out", "delta", {"tableName": f"{name}.copy"})
        dlt.append_flow(target="out")(load)
        dlt.create_streaming_table("mixed", expect_all_or_drop={"positive": "amount > 0"})""")
    project.write("steps/mixed.sql", "CREATE FLOW of_sql AS INSERT INTO mixed BY NAME SELECT amount FROM STREAM raw")
    for _ in range(2):
        produce(andiron.bootstrap, tmp_path.name, [{"amount": -2}])
        done = command("run")
        assert done.returncode == 0, done.stderr
    assert rows("mixed") == [(1,)]
    assert spark.sql(f"SHOW TBLPROPERTIES {tmp_path.name}.raw (pipelines.private)").first().value == "true"
    assert rows("raw") == [(-2, -1), (-2, -1), (-1, 0), (1, 2)]
    assert (rows("clean"), rows("total"), len(rows("copy")), len(rows("letters"))) == ([(1,), (1,)], [(4,)], 4, 6)

    project.write("steps/all.py", f"spark.sql('DELETE FROM {tmp_path.name}.raw')")
    assert "UNSUPPORTED_PIPELINE_SPARK_SQL_COMMAND" in command("dry-run").stderr
    (tmp_path / "steps").rename(tmp_path / "linked")
    (tmp_path / "steps").symlink_to("linked")
    assert "the job has no file of steps/" in project.error("submit", "--name", "shop", "spark-pipeline.yml")


def test_a_project_gets_its_files_and_secrets_and_holds_the_topic_of_a_flow_that_has_not_started(binary, start, tmp_path):
    url = new_url()
    settings = {**QUICK_CLEANER, LISTENERS: url, "config.providers": "file",
                "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider"}
    server = start(cwd=tmp_path, overrides=[f"{key}={value}" for key, value in settings.items()])
    admin = AdminClient({"bootstrap.servers": server.bootstrap})
    admin.create_topics([NewTopic("late", 1, config={"retention.ms": "1", "andiron.retention.jobs.bytes": "1000000"})])["late"].result(60)
    (tmp_path / "project").mkdir()
    jobs = Jobs(binary, server.remote, tmp_path / "project")
    secrets = jobs.write("secrets.properties", "key=hunter2hunter2")
    jobs.write("late.py", """
        import dlt
        print("the key is", dbutils.secrets.get(scope="shop", key="api-key"))
        dlt.table(name="late")(lambda: dlt.read_stream(open("input.txt").read()))""")
    project = json.dumps({"name": "late", "storage": (tmp_path / "storage").as_uri(), "libraries": [{"glob": {"include": "late.py"}}]})

    jobs.submit("late", "p.yml", project, "--every", "1d", "--files", jobs.write("input.txt", "kafka.late"),
                "--conf", f"spark.executorEnv.SHOP_API_KEY_SECRET=${{file:{secrets}:key}}")
    jobs.wait("late", state="done")
    assert "the key is [hidden]" in jobs.log("late")
    produce(server.bootstrap, "late", [{"id": 1}])
    wait_for("the hold", lambda: any(scrape(url)("andiron_retention_held_bytes", job_name="late")))


@pytest.mark.wide
def test_a_job_continues_what_the_command_has_begun_and_then_owns_the_full_refresh(project, command, tmp_path):
    done = command("run")
    assert done.returncode == 0 and "violate the expectation positive: 1" in done.stdout, done.stderr
    file = tmp_path / "steps/silver.py"
    file.write_text("from pyspark.sql.functions import udf" + file.read_text().replace("doubled(", "udf(doubled, 'long')("))
    project.ok("submit", "--name", "shop", "--every", "1d", "spark-pipeline.yml")
    project.wait("shop", lambda job: "Done" in project.log("shop"))
    assert project.rows(f"SELECT count(*) AS n, max(total) AS total FROM {tmp_path.name}.bronze, {tmp_path.name}.gold") == [{"n": 2, "total": 2002}]
    assert "andiron jobs rewind --full-refresh" in command("run", "--full-refresh-all").stderr
    file.write_text(file.read_text().replace("updates=False", "updates=True"))
    assert "ignore_null_updates of create_auto_cdc_flow is not supported" in command("dry-run").stderr
