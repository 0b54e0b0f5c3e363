"""Two writers and a compacting third on one Delta table while the server is killed: no row is lost or twice, no column is gone."""
import collections
import os
import pathlib
import random
import signal
import subprocess
import sys
import time

import pytest
from server import free_port

pytestmark = pytest.mark.spark

WRITER = pathlib.Path(__file__).with_name("delta_writer.py")
# ANDIRON_WRITERS_SECONDS=300 is the long form.
SECONDS = float(os.environ.get("ANDIRON_WRITERS_SECONDS", 15))


def compact(table):
    """Another program's compaction; false if there is nothing to do or a writer was faster."""
    from deltalake import DeltaTable

    try:
        return DeltaTable(str(table)).optimize.compact()["numFilesRemoved"] > 0
    except Exception as error:
        expected = ["onflict", "concurrent", "changed", "commit transaction: 15", "No files"]
        assert any(text in str(error) for text in expected), error
        return False


def compact_in_a_pause(table, writers):
    """deltalake gives up after 15 commits of others, so it may never win against running writers."""
    for writer in writers:
        writer.send_signal(signal.SIGSTOP)
    try:
        return compact(table)
    finally:
        for writer in writers:
            writer.send_signal(signal.SIGCONT)


def test_no_row_is_lost_or_twice_between_writers_compaction_and_kills(start, tmp_path):
    deltalake = pytest.importorskip("deltalake")
    draw = random.Random(int(os.environ.get("SEED", 7)))
    andiron = start(kafka_port=free_port(), connect_port=free_port())
    table, stop = tmp_path / "table", tmp_path / "stop"
    writers = {who: subprocess.Popen([sys.executable, str(WRITER), andiron.remote, str(table), who, str(stop)],
                                     stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) for who in ("a", "b")}
    compactions, kills, end = 0, 0, time.monotonic() + SECONDS
    kill_at = time.monotonic() + SECONDS / 3
    while time.monotonic() < end or not compactions:
        assert all(writer.poll() is None for writer in writers.values()), [w.communicate()[0] for w in writers.values() if w.poll()]
        if (table / "_delta_log" / f"{0:020}.json").exists():
            compactions += compact(table) or compact_in_a_pause(table, writers.values())
        if time.monotonic() > kill_at:
            andiron.kill()
            andiron.start()
            kills, kill_at = kills + 1, time.monotonic() + draw.uniform(0.2, 0.4) * min(SECONDS, 30)
        time.sleep(0.2)
    stop.touch()
    written = {who: int(writer.communicate(timeout=60)[0].split()[-1]) for who, writer in writers.items()}
    print(f"{written} writes, {compactions} compactions, {kills} kills")
    assert kills and compactions and all(written.values())

    rows = deltalake.DeltaTable(str(table)).to_pyarrow_table().to_pylist()
    counted = collections.Counter((row["who"], row["id"]) for row in rows)
    assert {who: sum(1 for key in counted if key[0] == who) for who in written} == {w: n * 10 for w, n in written.items()}
    assert set(counted.values()) == {1}
    for row in rows:
        own = f"by_{row['who']}"
        assert row.get(own) == (row["id"] * 2 if row["id"] // 10 % 3 == 2 else None), row
