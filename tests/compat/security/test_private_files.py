"""Other users of the machine cannot read a file with a secret."""
import os
import subprocess

import pytest
from secured import Broker
from server import free_port

pytestmark = pytest.mark.kafka

SECRET = "hunter2"


@pytest.fixture
def usual_umask():
    before = os.umask(0o022)
    yield
    os.umask(before)


def modes(files):
    return {file.stat().st_mode & 0o777 for file in files}


def test_files_with_secrets_are_private_and_older_ones_become_so(binary, tmp_path, usual_umask):
    def sql(statement):
        subprocess.run([binary, "sql", "--remote", f"sc://127.0.0.1:{port}", statement], check=True, capture_output=True, timeout=120)

    port = free_port()
    with Broker(binary, tmp_path, settings={"spark.connect.grpc.binding.port": port, "spark.sql.warehouse.dir": tmp_path / "warehouse"}) as broker:
        broker.start().tool("kafka-configs", "--alter", "--broker=1", f"--add-config=listener.name.plaintext.ssl.key.password={SECRET}")
        view = f"CREATE VIEW login AS SELECT '{SECRET}' AS password;"
        sql(f"CREATE TABLE t (id INT) USING csv OPTIONS (password '{SECRET}'); INSERT INTO t VALUES (1); {view}")
        broker.node.stop()
        secret = [file for file in tmp_path.rglob("*") if file.is_file() and SECRET.encode() in file.read_bytes()]
        secret.append(broker.node.log_dir / "bootstrap.checkpoint")
        assert sorted(file.suffix for file in secret) == [".checkpoint", ".json", ".log", ".view"] and modes(secret) == {0o600}
        assert modes([*tmp_path.glob("warehouse/t/*.csv"), broker.node.log_dir / "meta.properties"]) == {0o644}

        for file in secret:
            file.chmod(0o644)
        broker.start()
        assert modes(secret) == {0o600}


def test_the_files_that_a_program_uploads_are_private(start, tmp_path, usual_umask, monkeypatch):
    from pyspark.sql import SparkSession

    monkeypatch.setenv("TMPDIR", str(tmp_path))
    (tmp_path / "key").write_text(SECRET)
    spark = SparkSession.builder.remote(start().remote).create()
    spark.addArtifact(str(tmp_path / "key"), file=True)
    assert modes(file.parents[1] for file in tmp_path.glob("andiron-files-*/files/key")) == {0o700}
    spark.stop()
