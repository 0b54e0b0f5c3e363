"""A network that drops connections: PySpark takes a result up again behind what it has, and every row comes once."""
import os
import subprocess
import sys

import pytest
from proxies import chunks, tcp_proxy

pytestmark = pytest.mark.spark

PROGRAM = """
from pyspark.sql import SparkSession

spark = SparkSession.builder.getOrCreate()
rows = spark.range(1_500_000).selectExpr("id", "concat('row ', id, ' of a result that takes its time') AS text").toPandas()
print(len(rows), bool((rows.id == range(1_500_000)).all()), rows.text.iloc[-1])
"""


def test_a_result_goes_on_after_dropped_connections(andiron, tmp_path):
    cuts = []

    def responses(server):
        """Drops the first three connections that carry more than 15 MB to the client."""
        carried = 0
        for data in chunks(server):
            carried += len(data)
            if carried > 15_000_000 and len(cuts) < 3:
                cuts.append(carried)
                return
            yield data

    program = tmp_path / "result.py"
    program.write_text(PROGRAM)
    with tcp_proxy(andiron.remote.removeprefix("sc://"), lambda client, server: (chunks(client), responses(server))) as port:
        done = subprocess.run([sys.executable, str(program)], capture_output=True, text=True, timeout=240,
                              env={**os.environ, "SPARK_REMOTE": f"sc://127.0.0.1:{port}"})
    assert done.returncode == 0, done.stderr[-4000:]
    assert done.stdout == "1500000 True row 1499999 of a result that takes its time\n"
    assert len(cuts) == 3
