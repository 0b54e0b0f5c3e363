"""The same jobs in one process, on one worker and on several, each process limited to half a core by its own control group.

The broker is a further process, whose CPU time is not counted. The parts `batch`, `state` and `costs` run without the limit,
whose pauses they would measure. Needs Linux and `ss`. Exits with 1 if results differ or a job does not run on the workers.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import uuid
from collections.abc import Iterator
from typing import NamedTuple

import distributed_jobs as jobs
import measure
from nodes import wait_for
from peers import CACHE
from server import with_engine
from workers import THRESHOLD, WorkerCluster

LIMITED, UNLIMITED = ["flights", "stateful", "tpch"], ["batch", "state", "costs"]
# With the usual period of 100 ms a short stage would run at full speed.
PERIOD_MICROS = 20_000


class Usage(NamedTuple):
    driver_cpu: float
    worker_cpu: float
    # What the driver reads from files and exchanges with workers.
    driver_bytes: float
    driver_file_bytes: float
    worker_file_bytes: float
    shuffled_bytes: float
    tasks: float

    @property
    def cpu(self) -> float:
        return self.driver_cpu + self.worker_cpu


class Run(NamedTuple):
    seconds: float
    used: Usage


@contextlib.contextmanager
def half_a_core() -> Iterator[list[str]]:
    """The prefix of a command that runs in a new control group inside this process's own."""
    with contextlib.ExitStack() as undo:
        try:
            parent, is_v1 = measure.own_control_group("cpu")
            folder, quota = parent / f"andiron-bench-{uuid.uuid4().hex}", PERIOD_MICROS // 2
            folder.mkdir()
            undo.callback(folder.rmdir)
            limits = {"cpu.cfs_period_us": f"{PERIOD_MICROS}", "cpu.cfs_quota_us": f"{quota}"} if is_v1 else {"cpu.max": f"{quota} {PERIOD_MICROS}"}
            for name, limit in limits.items():
                (folder / name).write_text(limit)
        except OSError as why:
            sys.exit(f"cannot create a control group with a CPU limit ({why}); only --parts {' '.join(UNLIMITED)} run without one")
        undo.callback(wait_for, "an empty control group", lambda: not (folder / "tasks" if is_v1 else folder / "cgroup.threads").read_text())
        yield ["sh", "-c", 'echo $$ > "$0" && exec "$@"', str(folder / "cgroup.procs")]


@contextlib.contextmanager
def started(options: argparse.Namespace, folder: pathlib.Path, count: int, part: str) -> Iterator[WorkerCluster]:
    # A threshold of 0 spreads every step. With 1 a small batch runs as it does by default over large state.
    settings = {"andiron.query.shared.paths": f"{folder},{CACHE}", THRESHOLD: int(part == "state")}
    settings.update(setting.split("=", 1) for setting in options.override)
    cluster = WorkerCluster(options.binary, folder, count, settings=settings)
    with contextlib.ExitStack() as groups:
        for node in [cluster.driver, *cluster.workers] if part in LIMITED else []:
            node.prefix = groups.enter_context(half_a_core())
        with cluster:
            yield cluster.start()


def usage(cluster: WorkerCluster) -> Usage:
    """The totals so far. Connections to workers stay open, so the kernel's counters of them are complete."""
    driver, workers = [cluster.driver.process.pid], [worker.process.pid for worker in cluster.workers]
    connections = [line for worker in cluster.workers
                   for line in subprocess.check_output(["ss", "-tinpHO", "dst", worker.address], text=True).splitlines()]

    def network_bytes(servers: list[int]) -> int:
        own = [line for server in servers for pid in with_engine(server) for line in connections if f"pid={pid}," in line]
        return sum(map(int, re.findall(r"bytes_(?:acked|received):(\d+)", " ".join(own))))

    def file_bytes(servers: list[int]) -> int:
        return sum(int(pathlib.Path(f"/proc/{pid}/io").read_text().split()[1]) for server in servers for pid in with_engine(server))

    return Usage(measure.cpu_seconds(*driver), sum(map(measure.cpu_seconds, workers)), network_bytes(driver) + file_bytes(driver),
                 file_bytes(driver), file_bytes(workers), network_bytes(workers), sum(worker.tasks() for worker in cluster.workers))


def setup(cluster: WorkerCluster) -> str:
    return {0: "one process", 1: "one worker"}.get(cluster.count, f"{cluster.count} workers")


def compare(job: jobs.Job, clusters: list[WorkerCluster], rounds: int) -> list[Run]:
    """Runs the job on the clusters in turns, and returns the fastest run of each."""
    runs: list[list[Run]] = [[] for _ in clusters]
    results = set()
    for _ in range(rounds):
        for cluster, own in zip(clusters, runs, strict=True):
            with tempfile.TemporaryDirectory(dir=cluster.folder) as folder:
                before = usage(cluster)
                seconds, result = job.run(cluster, folder)
                used = Usage(*(end - start for start, end in zip(before, usage(cluster), strict=True)))
                results.add(result())
            own.append(Run(seconds, used))
            print(f"  {job.title}, {setup(cluster)}: {seconds:.3f} s, {used.cpu:.2f} CPU s", file=sys.stderr, flush=True)
            if len(results) > 1:
                sys.exit(f"the results differ: {results}")
            if cluster.workers and (not used.tasks or cluster.retries() or cluster.fallbacks()):
                sys.exit(f"{used.tasks} tasks, {cluster.retries()} retries, {cluster.fallbacks()} fallbacks:\n{cluster.driver.said()[-2000:]}")
    return [min(own) for own in runs]


def ratio(amount: float, base: float) -> str:
    return f"{amount / base:.2f}" if base else ""


def scaling(job: jobs.Job, run: Run, runs: list[Run]) -> dict[str, str]:
    used = run.used
    moved = job.topic_bytes + used.worker_file_bytes + used.shuffled_bytes + used.driver_bytes
    return {"seconds": f"{run.seconds:.2f}",
            "speed-up over one worker": ratio(runs[1].seconds, run.seconds),
            "speed-up over one process": ratio(runs[0].seconds, run.seconds),
            "CPU seconds": f"{used.cpu:.2f}",
            "  of the driver": f"{used.driver_cpu:.2f}",
            "CPU against one worker": ratio(used.cpu, runs[1].used.cpu),
            "CPU against one process": ratio(used.cpu, runs[0].used.cpu),
            "MB read or exchanged": ratio(moved, 1e6),
            "  between workers": ratio(used.shuffled_bytes, 1e6),
            "  from files by the driver": ratio(used.driver_file_bytes, 1e6),
            "  by the driver in all, %": ratio(100 * used.driver_bytes, moved) if used.tasks else "100"}


def overhead(job: jobs.Job, run: Run, runs: list[Run]) -> dict[str, str]:
    used = run.used
    return {"median ms": f"{1e3 * run.seconds:.1f}",
            "  more than in one process": f"{1e3 * (run.seconds - runs[0].seconds):.1f}",
            "tasks each": ratio(used.tasks, job.repeats),
            "driver, CPU ms each": ratio(1e3 * used.driver_cpu, job.repeats),
            "driver, CPU ms per task beyond those of one worker":
                ratio(1e3 * (used.driver_cpu - runs[1].used.driver_cpu), max(used.tasks - runs[1].used.tasks, 0)),
            "workers, CPU ms per task": ratio(1e3 * used.worker_cpu, used.tasks)}


def shuffle_cost(job: jobs.Job, run: Run, runs: list[Run]) -> dict[str, str]:
    megabytes = run.used.shuffled_bytes // 1e6
    return {"CPU seconds": f"{run.used.cpu:.2f}",
            "MB between workers": f"{megabytes:.0f}",
            "CPU ms per such MB": ratio(1e3 * run.used.cpu, megabytes),
            "  more than in one process": ratio(1e3 * (run.used.cpu - runs[0].used.cpu), megabytes)}


def run_part(part: str, options: argparse.Namespace) -> None:
    with tempfile.TemporaryDirectory(prefix="andiron-bench-") as folder, contextlib.ExitStack() as running:
        counts = [0, 0, 1, *options.workers]
        broker, *clusters = (running.enter_context(started(options, pathlib.Path(folder), count, part)) for count in counts)
        if part == "flights":
            measured = [(jobs.flights(broker, options.flights), scaling)]
        elif part == "stateful":
            measured = [(jobs.stateful(broker, options.events), scaling)]
        elif part == "tpch":
            measured = [(jobs.tpch(clusters, options.scale, options.queries), scaling)]
        elif part == "batch":
            measured = [(job, overhead) for job in jobs.small_batches(broker, options.batches)]
        elif part == "state":
            _, job = jobs.small_batches(broker, options.batches)
            measured = [(job._replace(title=f"{job.title}, with only the state on workers"), overhead)]
        else:
            measured = [(jobs.small_queries(options.batches), overhead), *((job, shuffle_cost) for job in jobs.shuffles(options.events))]

        for job, figures in measured:
            runs = compare(job, clusters, options.rounds)
            columns = [figures(job, run, runs) for run in runs]
            limit = "half a core for each process" if part in LIMITED else "no CPU limit"
            measure.table(f"bench distributed: {job.title}; {limit}, results equal, fastest of {options.rounds} runs", [*map(setup, clusters)],
                          [[name, *(column[name] for column in columns)] for name in columns[0]])


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask bench distributed", description=__doc__)
    parser.add_argument("binary", type=os.path.abspath, help=argparse.SUPPRESS)
    parser.add_argument("--parts", nargs="+", choices=LIMITED + UNLIMITED, default=LIMITED + UNLIMITED, help="default: all")
    parser.add_argument("--workers", type=int, nargs="+", default=[3], metavar="N", help="the clusters beside that of one worker (default: 3)")
    parser.add_argument("--flights", type=int, default=3 * jobs.FLIGHTS, help="rows of flights (default: %(default)s)")
    parser.add_argument("--events", type=int, default=6_000_000, help="rows of the stateful aggregate and the shuffles (default: %(default)s)")
    parser.add_argument("--scale", type=float, default=1, help="scale factor of TPC-H (default: 1)")
    parser.add_argument("--queries", nargs="+", choices=jobs.TPCH, default=jobs.TPCH, metavar="NAME", help="of TPC-H, such as q1 q9 (default: all)")
    parser.add_argument("--batches", type=int, default=100, help="small batches, and small queries (default: 100)")
    parser.add_argument("--rounds", type=int, default=2, help="runs of each job, of which the fastest counts (default: 2)")
    parser.add_argument("--override", action="append", default=[], metavar="KEY=VALUE", help="a setting of all nodes")
    options = parser.parse_args()
    if min(options.flights, options.events, options.scale, options.batches, options.rounds, *options.workers) <= 0:
        parser.error("sizes and --rounds must be positive")
    if not all("=" in setting for setting in options.override):
        parser.error("--override takes KEY=VALUE")
    if not shutil.which("ss"):
        sys.exit("ss, which counts the bytes between the nodes, is missing; install iproute2")

    for part in options.parts:
        run_part(part, options)


if __name__ == "__main__":
    main()
