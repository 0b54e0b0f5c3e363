"""Which streaming queries start in which output mode, and what each sink does in each mode."""
import json
import subprocess
import uuid

import pytest
from monitoring import await_line
from pyspark.errors import PySparkException
from pyspark.sql import functions as F

pytestmark = pytest.mark.spark

NO_AGGREGATION, NO_WATERMARK = "for no streaming aggregations", "for streaming aggregations without watermark"
SORTING, CHAIN, TWO_STREAMS = "Sorting is not supported", "possible 'correctness' issue", "only in Append output mode"
SUBQUERY, WINDOW = "Streaming query is not allowed in subquery", "NON_TIME_WINDOW_NOT_SUPPORTED_IN_STREAMING"
WINDOWED = "SELECT window(t, '5 seconds') w, count(*) n FROM marked GROUP BY window(t, '5 seconds')"
COUNTED = "SELECT k, count(*) n FROM plain GROUP BY k"

# The refusal in append, update and complete mode; None where the query starts.
RULES = {
    "SELECT * FROM marked": (None, None, NO_AGGREGATION),
    WINDOWED: (None, None, None),
    "SELECT t, count(*) FROM marked GROUP BY t": (None, None, None),
    "SELECT k, count(*) FROM marked GROUP BY k": (NO_WATERMARK, None, None),
    "SELECT count(*) FROM marked": (NO_WATERMARK, None, None),
    "SELECT count(*) FROM plain GROUP BY window(t, '5 seconds')": (NO_WATERMARK, None, None),
    "SELECT count(*) FROM marked GROUP BY k, session_window(t, '5 seconds')": (None, "session window", None),
    "SELECT DISTINCT k FROM marked": (NO_WATERMARK, None, None),
    "SELECT DISTINCT k, t FROM marked": (None, None, None),
    "SELECT k FROM plain UNION SELECT k + 1 FROM plain": (NO_WATERMARK, None, None),
    "SELECT count(DISTINCT k) FROM marked GROUP BY t": ("Distinct aggregations",) * 3,
    "SELECT approx_count_distinct(k), collect_set(k) FROM marked GROUP BY t": (None, None, None),
    f"SELECT w, sum(n) FROM ({WINDOWED}) GROUP BY w": (None, CHAIN, CHAIN),
    f"{COUNTED} ORDER BY n LIMIT 3": (NO_WATERMARK, SORTING, None),
    f"{WINDOWED} SORT BY n": (SORTING, SORTING, None),
    "SELECT count(*) FROM (SELECT * FROM marked ORDER BY k) GROUP BY t": (SORTING,) * 3,
    "SELECT * FROM plain LIMIT 3": (None, "Limits are not supported", NO_AGGREGATION),
    f"{WINDOWED} LIMIT 3 OFFSET 1": ("Offset is not supported",) * 3,
    f"SELECT rank() OVER (ORDER BY n) FROM ({WINDOWED})": (WINDOW,) * 3,
    "SELECT sum(count(*)) OVER () FROM marked GROUP BY t": (WINDOW,) * 3,
    "SELECT monotonically_increasing_id() FROM plain": ("monotonically_increasing_id() is not supported",) * 3,
    "SELECT * FROM plain a JOIN marked b ON a.k = b.k": (None, TWO_STREAMS, NO_AGGREGATION),
    "SELECT * FROM plain a ANTI JOIN marked b ON a.k = b.k": ("LeftAnti joins", TWO_STREAMS, NO_AGGREGATION),
    "SELECT * FROM plain JOIN (SELECT DISTINCT id FROM range(9) ORDER BY id LIMIT 2) ON k = id": (None, None, NO_AGGREGATION),
    "SELECT k FROM plain INTERSECT SELECT id FROM range(3)": ("Intersect of streaming",) * 3,
    "SELECT id FROM range(3) EXCEPT SELECT k FROM plain": ("Except on a streaming",) * 3,
    "SELECT k FROM plain EXCEPT SELECT id FROM range(3)": (NO_WATERMARK, None, None),
    "SELECT k FROM plain EXCEPT ALL SELECT id FROM range(3)": ("EXCEPT ALL of a stream",) * 3,
    "SELECT * FROM plain WHERE k IN (SELECT max(id) FROM range(3))": (None, None, NO_AGGREGATION),
    "SELECT * FROM plain WHERE k IN (SELECT k FROM marked)": (SUBQUERY,) * 3,
    "SELECT * FROM plain a WHERE EXISTS (SELECT 1 FROM marked b WHERE a.k = b.k)": (SUBQUERY,) * 3,
    "SELECT count(*) FROM range(3) WHERE id IN (SELECT k FROM plain)": (SUBQUERY,) * 3,
    "SELECT (SELECT max(id) FROM range(3) WHERE id < k) FROM plain": ("a subquery that refers to a stream",) * 3,
    "SELECT (SELECT max(k) FROM marked) FROM plain": (SUBQUERY,) * 3,
    "SELECT * FROM plain, LATERAL (SELECT id FROM range(3) WHERE id < k)": ("a lateral subquery that refers to a stream",) * 3,
}


@pytest.fixture(scope="module")
def plain(spark):
    rows = spark.readStream.format("rate").load().toDF("t", "k")
    rows.createOrReplaceTempView("plain")
    rows.withWatermark("t", "1 second").createOrReplaceTempView("marked")
    return rows


def check(make_rows, refusals):
    for mode, expected in zip(["append", "update", "complete"], refusals):
        try:
            make_rows().writeStream.outputMode(mode).format("noop").start().stop()
        except PySparkException as error:
            assert expected and expected in str(error), mode
        else:
            assert expected is None, mode


@pytest.mark.parametrize("sql", RULES)
def test_sql_starts_in_the_modes_that_allow_it(spark, plain, sql):
    check(lambda: spark.sql(sql), RULES[sql])


def test_dropping_duplicates_is_not_an_aggregation(spark, plain):
    check(plain.distinct, (None, None, NO_AGGREGATION))
    check(lambda: plain.dropDuplicatesWithinWatermark(["k"]), ("without watermark", "without watermark", NO_AGGREGATION))
    check(lambda: spark.sql(WINDOWED).dropDuplicates(["w"]), (None, CHAIN, CHAIN))
    check(lambda: spark.sql(WINDOWED).dropDuplicates(["n"]), (None, None, None))


def test_the_check_of_chains_can_be_turned_off(spark, plain):
    setting = "spark.sql.streaming.statefulOperator.checkCorrectness.enabled"
    spark.conf.set(setting, "false")
    try:
        check(lambda: spark.sql(f"SELECT sum(n) FROM ({COUNTED})"), (NO_WATERMARK, None, None))
    finally:
        spark.conf.unset(setting)


class Words:
    """A topic of words, and runs of a query that counts them."""

    def __init__(self, spark, andiron, folder):
        self.spark, self.topic, self.checkpoint = spark, uuid.uuid4().hex, str(folder / "checkpoint")
        self.kafka = {"kafka.bootstrap.servers": andiron.bootstrap}
        self.send("a", "a", "b")
        source = spark.readStream.format("kafka").options(**self.kafka, subscribe=self.topic, startingOffsets="earliest")
        self.rows = source.load().select(F.col("value").cast("string").alias("word"))
        self.counts = self.rows.groupBy("word").count()

    def send(self, *words):
        rows = self.spark.createDataFrame([(word,) for word in words], ["value"]).coalesce(1)
        rows.write.format("kafka").options(**self.kafka, topic=self.topic).save()

    def writer(self, rows, mode):
        return rows.writeStream.outputMode(mode).option("checkpointLocation", self.checkpoint).trigger(availableNow=True)


@pytest.fixture
def words(spark, andiron, tmp_path):
    return Words(spark, andiron, tmp_path)


def text(rows):
    return " ".join(sorted("".join(map(str, row)) for row in rows.collect()))


@pytest.mark.parametrize("sql, expected", [
    ("SELECT word, sum(n), max(n) FROM (SELECT word, if(word = 'a', 1, NULL) n FROM words) GROUP BY word", "a21 bNoneNone"),
    ("SELECT word, count(*) FROM words WHERE NOT EXISTS (SELECT * FROM VALUES ('a') t(w) WHERE w = word) GROUP BY word", "b1"),
    ("SELECT word, count(*) FROM words GROUP BY word HAVING EXISTS (SELECT * FROM VALUES ('a') t(w) WHERE w = word)", "a2"),
    ("SELECT DISTINCT word, word IN (SELECT * FROM VALUES ('a'), (NULL)) FROM words", "aTrue bNone"),
    ("SELECT DISTINCT word, 1 IN (SELECT n FROM VALUES ('a', NULL), ('c', 1) t(w, n) WHERE w = word) FROM words", "aNone bFalse"),
    ("SELECT DISTINCT word, (SELECT count(*) FROM VALUES ('a') t(w) WHERE w = word) FROM words", "a1 b0"),
    ("SELECT DISTINCT word, (SELECT n FROM VALUES ('a', 7) t(w, n) WHERE w = word) FROM words", "a7 bNone"),
    ("SELECT DISTINCT word FROM words WHERE (word, 1) IN (SELECT 'a', 1)", "a"),
    ("SELECT DISTINCT word FROM words WHERE EXISTS (SELECT 1 FROM VALUES ('a'), ('b') t(w) WHERE w = word AND w IN (SELECT 'b'))", "b"),
    ("SELECT word, count(*) n FROM words GROUP BY word ORDER BY n LIMIT 1", "b1"),
    ("SELECT DISTINCT word FROM words", "a b"),
    ("SELECT word FROM words EXCEPT SELECT 'a'", "b"),
    ("SELECT * FROM words PIVOT (count(*) FOR word IN ('a', 'c'))", "2None"),
])
def test_a_complete_result_is_that_of_the_batch_query(spark, words, sql, expected):
    words.rows.createOrReplaceTempView("words")
    words.writer(spark.sql(sql), "complete").format("memory").queryName("result").start().awaitTermination()
    assert text(spark.table("result")) == expected


@pytest.mark.parametrize("mode, expected", [("update", "a2 b1 b2 c1"), ("complete", "a2 b2 c1")])
def test_the_memory_sink_adds_updates_and_replaces_complete_results(spark, words, mode, expected):
    query = words.counts.writeStream.outputMode(mode).format("memory").queryName(mode).start()
    query.processAllAvailable()
    words.send("b", "c")
    query.processAllAvailable()
    query.stop()
    assert text(spark.table(mode)) == expected


def test_the_memory_sink_continues_from_a_checkpoint_in_complete_mode(spark, words):
    for expected in ["a2 b1", "a2 b1 c1"]:
        words.writer(words.counts, "complete").format("memory").queryName("again").start().awaitTermination()
        assert text(spark.table("again")) == expected
        words.send("c")


def test_a_complete_result_replaces_a_delta_table_in_one_commit(spark, words, tmp_path):
    table = tmp_path / "table"
    for batch, expected in enumerate(["b1", ""]):
        words.writer(words.counts.where("count = 1"), "complete").format("delta").start(str(table)).awaitTermination()
        assert text(spark.read.format("delta").load(str(table))) == expected
        lines = (table / "_delta_log" / f"{batch:020}.json").read_text().splitlines()
        actions = {name: action for line in lines for name, action in json.loads(line).items()}
        assert actions["txn"]["version"] == batch and ("remove" in actions) == (batch == 1)
        assert actions["commitInfo"]["operationParameters"]["outputMode"] == "Complete"
        words.send("b")


def test_to_table_in_complete_mode(spark, words):
    for expected in ["a2 b1", "a2 b1 c1"]:
        words.writer(words.counts, "complete").format("delta").partitionBy("word").toTable("counts").awaitTermination()
        assert text(spark.table("counts")) == expected
        words.send("c")


@pytest.mark.parametrize("sink, mode, refusal", [
    ("delta", "update", "does not support Update output mode"),
    ("parquet", "update", "not supported in Data Source parquet"),
    ("json", "complete", "not supported in Data Source json"),
])
def test_sinks_refuse_the_modes_that_they_cannot_write(words, tmp_path, sink, mode, refusal):
    with pytest.raises(PySparkException, match=refusal):
        words.writer(words.counts, mode).format(sink).start(str(tmp_path / "out"))


@pytest.mark.parametrize("sink", ["delta", "parquet"])
def test_update_mode_without_state_appends(spark, words, tmp_path, sink):
    words.writer(words.rows, "update").format(sink).start(str(tmp_path / "out")).awaitTermination()
    assert text(spark.read.format(sink).load(str(tmp_path / "out"))) == "a a b"


@pytest.mark.parametrize("mode, expected", [("update", "a2 b1 b2"), ("complete", "a2 a2 b1 b2")])
@pytest.mark.parametrize("sink", ["kafka", "foreachBatch"])
def test_other_sinks_get_the_rows_of_each_batch(spark, words, sink, mode, expected):
    options = {**words.kafka, "topic": f"{words.topic}-out"}

    def write(rows, _):
        rows.write.format("kafka").options(**options).save()

    for _ in range(2):
        writer = words.writer(words.counts.select(F.concat("word", "count").alias("value")), mode)
        (writer.format("kafka").options(**options) if sink == "kafka" else writer.foreachBatch(write)).start().awaitTermination()
        words.send("b")
    written = spark.read.format("kafka").options(**words.kafka, subscribe=options["topic"]).load()
    assert text(written.select(F.col("value").cast("string"))) == expected


@pytest.mark.parametrize("sink, log", [("delta", "_delta_log"), ("parquet", "_spark_metadata")])
def test_a_batch_without_rows_is_committed_to_the_sink(spark, words, tmp_path, sink, log):
    timed = words.rows.withColumn("t", F.timestamp_seconds(F.ascii("word"))).withWatermark("t", "0 seconds")
    counts = timed.groupBy(F.window("t", "1 second"), "word").count().drop("window")
    words.writer(counts, "append").format(sink).start(str(tmp_path / "out")).awaitTermination()
    assert text(spark.read.format(sink).load(str(tmp_path / "out"))) == "a2"
    assert sorted(int(entry.stem) for entry in (tmp_path / "out" / log).glob("[0-9]*") if entry.suffix != ".crc") == [0, 1]


def test_progress_and_the_list_of_queries_show_the_state(binary, andiron, words):
    timed = words.rows.withColumn("t", F.timestamp_seconds(F.ascii("word"))).withWatermark("t", "10 seconds")
    query = words.writer(timed.groupBy("t").count(), "update").format("noop").queryName("shown").start()
    query.awaitTermination()
    first, last = query.recentProgress[0], query.lastProgress
    [operator] = first["stateOperators"]
    assert (operator["operatorName"], operator["numRowsTotal"], operator["numRowsUpdated"]) == ("stateStoreSave", 2, 2)
    assert (first["eventTime"]["max"], last["eventTime"]["watermark"]) == ("1970-01-01T00:01:38.000Z", "1970-01-01T00:01:28.000Z")

    listed = subprocess.run([binary, "queries", "--remote", andiron.remote], capture_output=True, text=True, check=True).stdout
    assert "STATE ROWS" in listed
    assert [line.split()[4:6] for line in listed.splitlines() if " shown " in line] == [["2", "1970-01-01T00:01:28.000Z"]]


@pytest.mark.parametrize("shape, mode, reason", [
    (lambda rows: rows.groupBy("value").count(), "update", "no grouping key is a column with a watermark"),
    (lambda rows: rows.groupBy("timestamp").count(), "complete", "complete mode keeps every group"),
    (lambda rows: rows.groupBy("value", F.session_window("timestamp", "1 second")).count(), "complete", "complete mode keeps every group"),
    (lambda rows: rows.dropDuplicates(["value"]), "append", "no key of dropDuplicates has a watermark"),
    (lambda rows: rows.groupBy("timestamp").count(), "update", None),
    (lambda rows: rows.groupBy().count(), "complete", None),
    (lambda rows: rows.dropDuplicatesWithinWatermark(["value"]), "append", None),
])
def test_state_that_is_never_evicted_gets_one_warning(spark, andiron, shape, mode, reason):
    before = len(andiron.said())
    query = shape(spark.readStream.format("rate").load().withWatermark("timestamp", "1 second")).writeStream.outputMode(mode).format("noop").start()
    query.stop()

    await_line(andiron, f"streaming query stopped.*{query.runId}")
    warnings = [line for line in andiron.said()[before:].splitlines() if "never evicted" in line]
    assert [reason in line for line in warnings] == ([True] if reason else [])
