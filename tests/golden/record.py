"""Writes Apache Spark's answers under the cases of the golden corpus. Run by `cargo xtask golden`; docs/development/golden.md has the format."""

from __future__ import annotations

import argparse
import contextlib
import pathlib
import re
import socket
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
CORPUS = ROOT / "crates/spark/service/engine/testdata/golden"
sys.path += [str(ROOT / "tests/peers"), str(ROOT / "examples")]

from peers import SparkAnswers  # noqa: E402


class Connection:
    """A session of tests/peers/Answers.java."""

    def __init__(self, port: int) -> None:
        self.stream = socket.create_connection(("127.0.0.1", port)).makefile("rwb")
        self.run("set", "spark.sql.session.timeZone=UTC")

    def ask(self, kind: str, text: str) -> str:
        self.stream.write(f"{kind} {text}\n".encode())
        self.stream.flush()
        line = self.stream.readline()
        if not line:
            sys.exit(f"Spark ended at: {text}")
        return line[:-1].decode()

    def run(self, kind: str, text: str) -> None:
        if (answer := self.ask(kind, text)) != "ok":
            sys.exit(f"%{kind} {text}\n{answer}")

    def set_mode(self, mode: str) -> None:
        self.run("set", f"spark.sql.ansi.enabled={mode == 'ansi'}")

    def answer_lines(self, query: str, modes: list[str]) -> str:
        answers = {}
        for mode in modes:
            self.set_mode(mode)
            answers[mode] = self.ask("query", query)
        if answers.get("ansi") == answers.get("legacy"):
            answers = {"both": answers["ansi"]}
        return "".join(f"\n\t{mode}\t{answer}" for mode, answer in answers.items())


def is_unanswered(entry: str) -> bool:
    return entry[:1] not in ("", "#", "%") and "\n\t" not in entry


def record(entries: list[str], spark: Connection) -> None:
    """Adds the missing answers. An entry is an unindented line with the indented lines under it."""
    # Spark starts a job for a SELECT without FROM, but none over an inline table.
    spark.run("view", "one_row VALUES (0)")
    before, after, modes = "SELECT ", " FROM one_row", ["ansi", "legacy"]
    for at, entry in enumerate(entries):
        directive, _, text = entry.partition(" ")
        if is_unanswered(entry):
            entries[at] += spark.answer_lines(before + entry + after, modes)
        elif directive == "%from":
            before, after = "SELECT ", f" FROM {text or 'one_row'}"
        elif directive == "%queries":
            before, after = "", ""
        elif directive == "%modes":
            modes = text.split()
        elif directive.startswith("%") and directive != "%spark":
            spark.set_mode("legacy")
            spark.run(directive[1:], text)


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask golden", description=__doc__)
    parser.add_argument("files", nargs="*", type=pathlib.Path, help="default: the whole corpus")
    parser.add_argument("--all", action="store_true", help="also record the cases that have answers")
    parser.add_argument("--port", type=int, help="of a running Answers.java; default: start one")
    parser.add_argument("--python-3.5", dest="python_3", default=sys.executable, help="an interpreter with PySpark 3.5")
    options = parser.parse_args()
    ports: dict[str, int] = {}
    with contextlib.ExitStack() as stack:
        for path in options.files or sorted(CORPUS.glob("*.txt")):
            text = path.read_text(encoding="utf-8-sig")
            entries = re.split(r"\n(?!\t)", re.sub(r"\n\t.*", "", text) if options.all else text)
            missing = sum(map(is_unanswered, entries))
            if not missing:
                continue
            version = "3.5" if "%spark 3.5" in entries else "4.3"
            if not options.port and version not in ports:
                folder = stack.enter_context(tempfile.TemporaryDirectory())
                server = SparkAnswers(folder, options.python_3 if version == "3.5" else sys.executable)
                stack.callback(server.stop)
                ports[version] = server.start().port
            spark = Connection(options.port or ports[version])
            if not (running := spark.ask("version", "")).startswith(version):
                sys.exit(f"{path} needs Spark {version}, but {running} is running")
            record(entries, spark)
            path.write_bytes("\n".join(entries).encode())
            print(f"{path.name}: {missing} cases recorded from Spark {running}", flush=True)


if __name__ == "__main__":
    main()
