"""`andiron sql`: its inputs, its formats and its shell."""
import csv
import io
import json
import os
import pty
import select
import signal
import subprocess

import pytest
from nodes import write_properties
from secured import jaas
from server import Andiron, free_port

pytestmark = pytest.mark.spark


@pytest.fixture(autouse=True)
def without_remote(monkeypatch):
    monkeypatch.delenv("SPARK_REMOTE", raising=False)


def run(server, *arguments, stdin=b"", command="sql", code=0):
    done = subprocess.run([server.binary, command, "--bootstrap-server", server.bootstrap, *arguments], input=stdin, capture_output=True, timeout=120)
    assert done.returncode == code, done.stderr
    return done.stdout.decode(), done.stderr.decode()


def test_a_topic_is_printed_as_a_table(andiron):
    run(andiron, "--topic", "orders", command="kafka-console-producer", stdin=b'{"customer": "Ann\\u001b", "amount": 9.99}\n')
    assert run(andiron, "USE kafka; SELECT customer, amount, key FROM orders") == ("customer   amount  key\nAnn\\u{1b}    9.99  NULL\n", "")
    assert "can only be read" in run(andiron, "USE kafka; CREATE TABLE t (n INT)", code=1)[1]


def test_errors_say_how_a_topic_is_named(andiron):
    assert "SHOW TABLES IN kafka" in run(andiron, "SELECT * FROM clicks", code=1)[1]
    assert "back quoted as: `web-clicks`" in run(andiron, "SELECT * FROM kafka.web-clicks", code=1)[1]
    assert "backticks" in run(andiron, "SELECT * FROM kafka.web-1", code=1)[1]


def test_csv_and_json_keep_values_exact(andiron):
    query = r"""SELECT 9223372036854775807 AS `a,b`, 'é"\n' AS s, '' AS e, NULL AS n, array(1) AS l, timestamp_seconds(0) AS t"""
    arguments = ["--conf", "spark.sql.session.timeZone=Asia/Tokyo", "-e", query]
    text, _ = run(andiron, "--format", "csv", *arguments)
    assert list(csv.reader(io.StringIO(text))) == [["a,b", *"senlt"], [str(2**63 - 1), 'é"\n', "", "", "[1]", "1970-01-01 09:00:00"]]
    assert ',"",,' in text
    assert json.loads(run(andiron, "--json", *arguments)[0]) == {
        "a,b": 2**63 - 1, "s": 'é"\n', "e": "", "n": None, "l": [1], "t": "1970-01-01T09:00:00.000+09:00"}


def test_a_variant_is_printed_as_its_json(andiron):
    query = "SELECT parse_json('[1]') AS v, array(parse_json('true')) AS l, timestamp_seconds(0) AS t"
    text, _ = run(andiron, "--json", "--conf", "spark.sql.session.timeZone=Asia/Tokyo", query)
    assert json.loads(text) == {"v": [1], "l": [True], "t": "1970-01-01T09:00:00.000+09:00"}


def test_csv_has_no_formula_unless_it_is_raw(andiron):
    query = "SELECT '=1+1' AS `@a`, -5 AS b, '+a,b' AS c"
    assert run(andiron, "--format=csv", query)[0].splitlines() == ["'@a,b,c", "'=1+1,-5,\"'+a,b\""]
    assert run(andiron, "--format=raw-csv", query)[0].splitlines() == ["@a,b,c", '=1+1,-5,"+a,b"']


def test_only_a_table_is_cut(andiron):
    table, note = run(andiron, "SELECT * FROM range(30000)")
    assert len(table.splitlines()) == 1001 and "top 1000 rows" in note
    assert run(andiron, "--format=csv", "SELECT * FROM range(30000)")[0].split() == ["id", *map(str, range(30000))]


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_script_runs_until_its_first_error(andiron, tmp_path, encoding):
    lines = ["-- it's a comment;", r"SELECT 'é;\'' AS `;` /* ; /* ; */ ; */;;", "SELECT", "2 AS b;", "SELECT nothing;", "SELECT 3"]
    script = tmp_path / "script.sql"
    script.write_bytes("\r\n".join(lines).encode(encoding))
    for out, error in [run(andiron, "--json", "-f", script, code=1), run(andiron, "--json", stdin=script.read_bytes(), code=1)]:
        assert list(map(json.loads, out.splitlines())) == [{";": "é;'"}, {"b": 2}]
        assert "UNRESOLVED_COLUMN" in error


def test_a_wrong_address_is_an_error(binary, tmp_path):
    absent = Andiron(binary, tmp_path)
    absent.bootstrap = f"127.0.0.1:{free_port()}"
    assert f"no server answers on {absent.bootstrap}" in run(absent, "SELECT 1", code=1)[1]


def test_tables_log_in_as_the_client(start, tmp_path):
    server = start(cwd=tmp_path, overrides=[
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT", "inter.broker.listener.name=PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN",
        "listener.name.plaintext.plain.sasl.jaas.config=" + jaas("PLAIN", username="ann", password="pw", user_ann="pw")])
    login = ["--command-config", write_properties(tmp_path / "client.properties", {
        "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.jaas.config": jaas("PLAIN", username="ann", password="pw")})]
    run(server, *login, "--topic", "t", command="kafka-console-producer", stdin=b"text\n")
    assert run(server, *login, "SELECT value FROM kafka.t")[0] == "value\ntext\n"
    assert "spark.andiron.kafka.table" in run(server, "--remote", server.remote, "SELECT value FROM kafka.t", code=1)[1]


def converse(andiron, history, steps):
    """Each step is keys or a signal, and the texts that then appear."""
    terminal, device = pty.openpty()
    shell = subprocess.Popen([andiron.binary, "sql", "--json", "--remote", andiron.remote], stdin=device, stdout=device, stderr=device,
                             env={**os.environ, "TERM": "xterm", "ANDIRON_SQL_HISTORY": str(history)})
    try:
        seen = b""
        for keys, *texts in [(b"", b"sql> "), *steps, (b"\x04",)]:
            if isinstance(keys, bytes):
                os.write(terminal, keys)
            else:
                shell.send_signal(keys)
            for text in texts:
                while text not in seen:
                    assert select.select([terminal], [], [], 60)[0], (text, seen)
                    seen += os.read(terminal, 65536)
                seen = seen.partition(text)[2]
        assert shell.wait(60) == 0
    finally:
        shell.kill()
        os.close(terminal)
        os.close(device)


def test_the_shell_goes_on_after_errors_and_keeps_its_history(andiron, tmp_path):
    history = tmp_path / "history"
    converse(andiron, history, [
        (b"SELECT nothing;\r", b"UNRESOLVED_COLUMN", b"sql> "),
        (b"SELECT 1 AS a; SELECT max(hash(id)) FROM range(100000000000);\r", b'{"a":1}'), (signal.SIGINT, b"sql> "),
        (b"SELECT\r6 * 7 -- comment\rAS\tb;\r", b'{"b":42}', b"sql> "),
        (b"SELECT 'password' AS c;\r", b'{"c":', b"sql> ")])
    assert "password" not in history.read_text() and history.stat().st_mode & 0o077 == 0
    converse(andiron, history, [(b"\x1b[A\r", b'{"b":42}', b"sql> ")])


def test_the_shell_runs_pasted_statements_and_drops_an_interrupted_one(andiron, tmp_path):
    history = tmp_path / "history"
    converse(andiron, history, [
        (b"SELECT\r'unfinished\x03", b"unfinished", b"\n", b"sql> "),
        (b"\x1b[200~SELECT\t1 AS a;\rSELECT 2 AS b;\x1b[201~\r", b'{"a":1}', b'{"b":2}', b"sql> ")])
    assert list(map(json.loads, history.read_text().splitlines())) == ["SELECT\t1 AS a;\nSELECT 2 AS b;"]


def test_the_shell_runs_statements_that_are_typed_ahead(andiron, tmp_path):
    converse(andiron, tmp_path / "history", [(b"SELECT 1 AS a;\rSELECT 2 AS b;\r", b'{"a":1}', b'{"b":2}', b"sql> ")])
