"""Runs short forms of the benchmarks, and writes their tables and a chart into docs/reference/benchmarks.md.

Each result is saved in the cache when its benchmark ends, so that one can be run again alone. A page never mixes builds or machines.
"""

import argparse
import contextlib
import datetime
import hashlib
import json
import os
import pathlib
import re
import signal
import subprocess
import sys
import tempfile
import time
from typing import Any, NamedTuple

import chart
import measure
from fetch import CACHE
from peers import KAFKA

SPARK = "Apache Spark 3.5"
# Only root can cut a node off the network.
JOB_FAULTS = "" if os.geteuid() == 0 else "--faults kill kill-and-start kill-engine pause pause-engine rolling-restart"


class Figure(NamedTuple):
    # The name of its row in the benchmark's own table.
    row: str
    label: str
    unit: str
    is_charted: bool = True

    def ratio(self, ours: float, theirs: float) -> float:
        """Above 1 if Andiron is better."""
        return ours / theirs if self.unit.startswith(("records", "rows")) else theirs / ours


class Benchmark(NamedTuple):
    # A script of this folder with its options, and the options that `--trial` adds.
    command: str
    trial: str
    peers: list[str]
    # Without figures, the page gets the tables as the script prints them, and the chart gets nothing.
    figures: list[Figure]
    needs_spark_4: bool = False


BENCHMARKS = {
    "start": Benchmark("start.py BINARY", "", [KAFKA, SPARK], [
        Figure("start, ms (median)", "time to start", "ms"),
        Figure("resident idle, MB", "idle memory", "MB"),
        Figure("resident after a first query, MB", "memory after a first query", "MB", False)]),
    "broker": Benchmark("broker.py BINARY --variants plain --sizes 1024 --scale 0.5 --rounds 3 --no-unsynced --no-recovery",
                        "--scale 0.02 --rounds 1", [KAFKA], [
        Figure("1024 B: produced, records/s", "produce: throughput", "records/s"),
        Figure("1024 B: broker CPU per produced record, us", "produce: CPU time of the broker", "µs per record"),
        Figure("1024 B: consumed, records/s", "consume: throughput", "records/s"),
        Figure("1024 B: broker CPU per consumed record, us", "consume: CPU time of the broker", "µs per record"),
        Figure("peak resident, MB", "peak memory of the broker", "MB")]),
    "latency": Benchmark("latency.py BINARY --rates 5000 --seconds 6 --no-unsynced", "--seconds 1", [KAFKA], [
        Figure("5,000 records/s: send to read", "p99 latency from send to read", "ms"),
        Figure("5,000 records/s: send to acknowledgement", "p99 latency from send to acknowledgement", "ms")]),
    "cluster": Benchmark("cluster.py BINARY --parts failover", "", [KAFKA], [
        Figure("SIGKILL of a leader to the next acknowledgement, s", "failover after a leader is killed", "s"),
        Figure("SIGSTOP of a leader to the next acknowledgement, s", "failover after a leader freezes", "s")]),
    "flights": Benchmark("flights.py BINARY", "", [SPARK], [
        Figure("rows/s", "JSON from Kafka to Delta: throughput", "rows/s"),
        Figure("rows per CPU second", "JSON from Kafka to Delta: efficiency", "rows per CPU second", False),
        Figure("peak resident, MB", "JSON from Kafka to Delta: peak memory", "MB"),
        Figure("Iceberg: rows/s", "JSON from Kafka to Iceberg: throughput", "rows/s"),
        Figure("Iceberg: rows per CPU second", "JSON from Kafka to Iceberg: efficiency", "rows per CPU second", False)]),
    "formats": Benchmark("formats.py BINARY --formats Avro", "", [SPARK], [
        Figure("Avro: rows/s", "Avro from a topic: throughput", "rows/s"),
        Figure("Avro: rows per CPU second", "Avro from a topic: efficiency", "rows per CPU second", False)]),
    "pipeline": Benchmark("pipeline.py BINARY --parts records --seconds 10 --spark-warm-up 30",
                          "--seconds 1 --spark-warm-up 2", ["Apache Spark 4.3.0"], [
        Figure("record to record, micro-batches: p50, ms", "micro-batches: median latency", "ms"),
        Figure("record to record, micro-batches: p99, ms", "micro-batches: p99 latency", "ms", False),
        Figure("record to record, real-time: p50, ms", "real-time mode: median latency", "ms")], needs_spark_4=True),
    "tpch": Benchmark("tpc_queries.py tpch BINARY --systems andiron duckdb sail", "--rounds 1 --queries q1 q15", ["DuckDB 2.0.1", "Sail 0.7.2"], [
        Figure("CPU seconds", "TPC-H: CPU time of all queries", "s"),
        Figure("peak resident, MB", "TPC-H: peak memory", "MB")]),
    "share": Benchmark("share.py BINARY", "--records 20000", [], []),
    "tier": Benchmark("tier.py BINARY", "--megabytes 500 --rounds 1", [], []),
    "ml": Benchmark("ml.py BINARY --records 500000", "--records 2000 --seconds 1", [], []),
    "ml-4": Benchmark("ml.py BINARY --records 500000", "--records 2000 --seconds 1", [], [], needs_spark_4=True),
    "jobs": Benchmark(f"jobs.py BINARY --minutes 5 --parts faults idle {JOB_FAULTS}", "--minutes 0.2 --parts faults --faults kill", [], []),
    "declarative": Benchmark("declarative.py BINARY", "--rows 2000 --rounds 1", [], []),
    "iceberg-mirror": Benchmark("iceberg_mirror.py BINARY", "--batches 2000", [], []),
}

# The cells of each row, beginning with the names of the columns.
Table = list[list[str]]
# Row -> column -> value
Rows = dict[str, dict[str, float]]


def run(name: str, binary: str, is_trial: bool, timeout: float) -> list[Table]:
    """The tables that a benchmark prints. No process and no file of it is left behind."""
    benchmark = BENCHMARKS[name]
    script, *words = benchmark.command.split() + (benchmark.trial.split() if is_trial else [])
    words = [binary if word == "BINARY" else word for word in words]
    python = os.environ["ANDIRON_PIPELINE_PYTHON"] if benchmark.needs_spark_4 else sys.executable
    with tempfile.TemporaryDirectory(prefix="andiron-report-", ignore_cleanup_errors=True) as folder:
        tables = pathlib.Path(folder, "tables")
        variables = {key: value for key, value in os.environ.items() if key != "ROWS"} | ({"ROWS": "90000"} if is_trial else {})
        variables |= {"ANDIRON_BENCH_TABLES": str(tables), "TMPDIR": folder}
        os.sync()
        with subprocess.Popen([python, measure.ROOT / "benches" / script, *words], env=variables, start_new_session=True) as process:
            try:
                if code := process.wait(timeout):
                    raise subprocess.CalledProcessError(code, script)
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
        return [json.loads(line) for line in tables.read_text().splitlines()]


def numbers(printed: list[Table]) -> Rows:
    return {row[0]: {column: float(cell.replace(",", "")) for column, cell in zip(columns, row) if re.fullmatch(r"[\d,.]+", cell)}
            for columns, *rows in printed for row in rows}


def lacking(name: str, rows: Rows) -> list[str]:
    """The figures that cannot be compared. A benchmark goes on without a peer that it cannot fetch."""
    benchmark = BENCHMARKS[name]
    values = {figure.row: rows.get(figure.row, {}) for figure in benchmark.figures}
    return [row for row, value in values.items() if not (value.get("Andiron") and any(map(value.get, benchmark.peers)))]


def number(value: float) -> str:
    """Three significant digits."""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if rounded >= 100 else f"{rounded:g}"


def table(benchmark: Benchmark, rows: Rows) -> str:
    lines = [["", "Andiron", *(cell for peer in benchmark.peers for cell in (peer, "Andiron is"))]]
    lines.append(["---", "--:", *["--:", "---"] * len(benchmark.peers)])
    for figure in benchmark.figures:
        values = rows[figure.row]
        lines.append([f"{figure.label}, {figure.unit}", number(values["Andiron"])])
        for theirs in map(values.get, benchmark.peers):
            lines[-1] += [number(theirs), chart.verdict(figure.ratio(values["Andiron"], theirs))] if theirs else ["", ""]
    return markdown(lines)


def whole_table(printed: Table) -> str:
    """An indented row continues the name of the one above it, so it keeps its indentation."""
    columns, *rows = printed
    indented = [[re.sub("^ +", "&emsp;", name), *cells] for name, *cells in rows]
    return markdown([columns, ["---", *["--:"] * (len(columns) - 1)], *indented])


def markdown(lines: Table) -> str:
    return "\n".join(f"| {' | '.join(cells)} |" for cells in lines)


def write(page: pathlib.Path, saved: dict[str, Any]) -> None:
    """Replaces what stands between `<!-- NAME -->` and `<!-- end -->`, and writes the chart beside the page."""
    blocks = dict.fromkeys(["chart", *BENCHMARKS], "Not measured.")
    groups: dict[str, list[tuple[str, float]]] = {}
    for name, benchmark in BENCHMARKS.items():
        printed = saved["results"].get(name, [])
        if (rows := numbers(printed)) and not lacking(name, rows):
            blocks[name] = table(benchmark, rows) if benchmark.figures else "\n\n".join(map(whole_table, printed))
            for figure in benchmark.figures:
                for peer in benchmark.peers:
                    if figure.is_charted and (theirs := rows[figure.row].get(peer)):
                        groups.setdefault(f"Beside {peer}", []).append((figure.label, figure.ratio(rows[figure.row]["Andiron"], theirs)))

    if groups:
        page.with_suffix(".svg").write_text(chart.draw(groups))
        blocks["chart"] = (f"![How many times better or worse Andiron is than its peers; the tables have the figures]({page.stem}.svg)\n\n"
                           f"Measured on {saved['date']}, on this machine: {saved['machine']}.")
    text = page.read_text()
    for name, block in blocks.items():
        text = re.sub(rf"(<!-- {name} -->).*?(<!-- end -->)", rf"\1\n{block}\n\n\2", text, flags=re.DOTALL)
    page.write_text(text)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask bench report", description=__doc__)
    parser.add_argument("binary", type=os.path.abspath, help=argparse.SUPPRESS)
    parser.add_argument("--only", nargs="*", choices=BENCHMARKS, help="run these again, or with no name only write the page (default: run all)")
    parser.add_argument("--minutes", type=float, default=90, help="stop after this time; one benchmark may take a third of it (default: 90)")
    parser.add_argument("--page", type=pathlib.Path, help="the page to write into (default: docs/reference/benchmarks.md)")
    parser.add_argument("--trial", action="store_true", help="try every step with tiny sizes; needs --page with a copy of the page")
    options = parser.parse_args()
    if options.trial and not options.page:
        parser.error("--trial needs --page, since its figures mean nothing")
    options.page = options.page or measure.ROOT / "docs/reference/benchmarks.md"
    if not options.page.is_file():
        parser.error(f"{options.page} is no file")
    return options


def main() -> None:
    options = parse_options()
    deadline = time.monotonic() + 60 * options.minutes
    path = CACHE.parent / ("report-trial-tables.json" if options.trial else "report-tables.json")
    origin = {"build": hashlib.sha256(pathlib.Path(options.binary).read_bytes()).hexdigest(), "machine": measure.machine()}
    saved: dict[str, Any] = {**origin, "date": str(datetime.date.today()), "results": {}}
    if options.only is not None and path.exists():
        saved = json.loads(path.read_text())
        if not origin.items() <= saved.items():
            sys.exit(f"{path} has results of another build or machine; run without --only")

    failed = []
    for name in BENCHMARKS if options.only is None else options.only:
        began = time.monotonic()
        try:
            printed = saved["results"][name] = run(name, options.binary, options.trial, min(deadline - began, 20 * options.minutes))
            path.write_text(json.dumps(saved, indent=1))
            write(options.page, saved)
            error = f"no comparison for {missing}" if (missing := lacking(name, numbers(printed))) else None
        except subprocess.SubprocessError as failure:
            error = str(failure)
        print(f"== {name}: {time.monotonic() - began:.0f} s: {error or 'saved'}", flush=True)
        failed += [name] if error else []

    write(options.page, saved)
    if failed:
        sys.exit(f"some benchmarks failed; run them again with --only {' '.join(failed)}")


if __name__ == "__main__":
    main()
