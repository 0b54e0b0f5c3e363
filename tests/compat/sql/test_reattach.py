"""A network that drops connections: PySpark takes a result up again behind what it has, and every row comes once."""
import os
import socket
import subprocess
import sys
import threading

import pytest

pytestmark = pytest.mark.spark

PROGRAM = """
from pyspark.sql import SparkSession

spark = SparkSession.builder.getOrCreate()
rows = spark.range(1_500_000).selectExpr("id", "concat('row ', id, ' of a result that takes its time') AS text").toPandas()
print(len(rows), bool((rows.id == range(1_500_000)).all()), rows.text.iloc[-1])
"""


class Cutting:
    """Passes connections on to a server, and drops the first ones when they have carried so many bytes to the client."""

    def __init__(self, address, cuts, after):
        host, port = address.rsplit(":", 1)
        self.server, self.left, self.after, self.cut = (host, int(port)), cuts, after, 0
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            try:
                client, _ = self.listener.accept()
            except OSError:
                return
            server = socket.create_connection(self.server)
            threading.Thread(target=self.copy, args=(client, server, None), daemon=True).start()
            threading.Thread(target=self.copy, args=(server, client, self.after), daemon=True).start()

    def copy(self, source, target, limit):
        carried = 0
        try:
            while data := source.recv(65536):
                carried += len(data)
                if limit and carried > limit and self.left > 0:
                    self.left -= 1
                    self.cut += 1
                    break
                target.sendall(data)
        except OSError:
            pass
        for end in source, target:
            try:
                end.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass
            end.close()


def test_a_result_goes_on_after_dropped_connections(andiron, tmp_path):
    proxy = Cutting(andiron.remote.removeprefix("sc://"), cuts=3, after=15_000_000)
    program = tmp_path / "result.py"
    program.write_text(PROGRAM)
    done = subprocess.run([sys.executable, str(program)], capture_output=True, text=True, timeout=240,
                          env={**os.environ, "SPARK_REMOTE": f"sc://127.0.0.1:{proxy.port}"})
    proxy.listener.close()
    assert done.returncode == 0, done.stderr[-4000:]
    assert done.stdout == "1500000 True row 1499999 of a result that takes its time\n"
    assert proxy.cut == 3
