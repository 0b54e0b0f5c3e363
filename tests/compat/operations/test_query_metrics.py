"""The metrics of streaming queries, through the life of a query and of the engine process."""
import os
import signal
import sys

import pytest
from engine_process import kill_engine, produce
from monitoring import LISTENERS, new_url, scrape
from nodes import wait_for
from server import engine_pid

pytestmark = [pytest.mark.spark, pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")]


def test_metrics_follow_a_query_and_start_no_engine(start, connect, tmp_path):
    url = new_url()
    server = start(overrides=[f"{LISTENERS}={url}"])
    assert (scrape(url)("andiron_engine_running"), engine_pid(server.process.pid)) == ([0], None)
    produce(server, "times", [str(1000 + second) for second in range(10)])
    spark = connect(server)

    def run_one_batch():
        options = {"kafka.bootstrap.servers": server.bootstrap, "subscribe": "times", "startingOffsets": "earliest", "maxOffsetsPerTrigger": 4}
        times = spark.readStream.format("kafka").options(**options).load().selectExpr("timestamp_seconds(int(string(value))) AS time")
        writer = times.withWatermark("time", "1 minute").dropDuplicates().writeStream.format("noop").queryName('the "times"')
        query = writer.trigger(processingTime="10000 days").start(checkpointLocation=str(tmp_path / "checkpoint"))
        wait_for("a batch", lambda: query.recentProgress)
        return query

    def status():
        values = scrape(url)
        return [each for each in ["running", "failed", "stopped"] if values("andiron_query_status", status=each) != [0]]

    run_one_batch().stop()
    assert (status(), scrape(url)("andiron_query_lag_records")) == (["stopped"], [])

    query = run_one_batch()
    progress, values = query.lastProgress, scrape(url)
    expected = {"batch_id": 1, "batch_rows": 4, "lag_records": 2, "state_rows": 8, "late_rows": 0, "watermark_timestamp_seconds": 1003 - 60,
                "batch_duration_seconds": progress["batchDuration"] / 1000, "input_rows_per_second": progress["inputRowsPerSecond"],
                "processed_rows_per_second": progress["processedRowsPerSecond"],
                "state_memory_bytes": progress["stateOperators"][0]["memoryUsedBytes"]}
    for name, value in expected.items():
        assert values(f"andiron_query_{name}", query_id=query.id, query_name=r'the \"times\"') == [pytest.approx(value)], name

    # An engine that does not answer leaves the last values.
    os.kill(engine_pid(server.process.pid), signal.SIGSTOP)
    assert status() == ["running"]

    kill_engine(server)
    wait_for("the engine's end", lambda: scrape(url)("andiron_engine_failures_total") == [1])
    assert (status(), engine_pid(server.process.pid)) == (["failed"], None)
