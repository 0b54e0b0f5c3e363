"""Runs a cluster with clients and jobs under faults, and checks its history for anomalies. It needs root on Linux."""
from __future__ import annotations

import argparse
import collections
import contextlib
import faulthandler
import gc
import pathlib
import signal
import sys
import tempfile
import time

import pytest
import soak_checker
from job_faults import KINDS, save_job_logs
from load import Client, at_work
from nodes import wait_for
from soak_clients import SHARE_GROUP, Copier, Member, Sender, Sharer, Transferrer, Workload, read_all
from soak_cluster import FAULTS, SoakCluster
from soak_history import History
from soak_mutants import MUTANTS, survivors

RECOVERY_SECONDS = 240
STUCK_SECONDS = 200
# What a reader or job that has yet to catch up causes.
LAG = {"unseen record", "lost release", "no acceptance", "missing copy", "missing row"}


def parse_arguments() -> argparse.Namespace:
    def path(text: str) -> pathlib.Path:
        return pathlib.Path(text).resolve()

    parser = argparse.ArgumentParser(prog="cargo xtask soak", description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--andiron", type=path, required=True, help="the binary")
    parser.add_argument("--earlier", type=path, help="start with this binary, and upgrade one node at a time")
    parser.add_argument("--minutes", type=float, default=120, help="how long faults are injected")
    parser.add_argument("--rate", type=float, default=20, help="the records per second of each of the three producers")
    parser.add_argument("--seed", type=int, default=0, help="chooses the faults, but not their moments")
    parser.add_argument("--faults", nargs="+", choices=FAULTS, default=FAULTS, metavar="FAULT", help="the kinds of faults")
    parser.add_argument("--folder", type=path, help="a new folder for the history and the logs, instead of a temporary one")
    parser.add_argument("--check", type=path, metavar="HISTORY", help="only check the history.json of an earlier run")
    arguments = parser.parse_args()
    if arguments.rate <= 0 or arguments.minutes <= 0:
        parser.error("--rate and --minutes must be positive")
    if arguments.folder and arguments.folder.exists():
        parser.error(f"{arguments.folder} exists already")
    for file in arguments.andiron, arguments.earlier, arguments.check:
        if file and not file.is_file():
            parser.error(f"{file} is no file")
    return arguments


def wait_for_commits(history: History, clients: list[Client]) -> None:
    """Until each producer and each copier has committed again."""
    start = len(history.writes)

    def have_committed() -> bool:
        assert not any(client.wrong for client in clients), "a client has failed"
        names = {write.client for write in history.writes[start:] if write.outcome == "committed"}
        return names == {client.name for client in clients if isinstance(client, (Sender, Transferrer, Copier))}

    wait_for("commits of all clients", have_committed, RECOVERY_SECONDS)


def wait_for_batches(soak: SoakCluster) -> None:
    now = time.time()
    wait_for("a batch of each job", lambda: all(log.first_batch_after(now) for log in soak.logs.values()), RECOVERY_SECONDS)


def inject_faults(soak: SoakCluster, history: History, clients: list[Client], arguments: argparse.Namespace) -> None:
    end = time.monotonic() + arguments.minutes * 60
    while True:
        for fault in soak.random.sample(arguments.faults, len(arguments.faults)):
            faulthandler.dump_traceback_later(STUCK_SECONDS)
            soak.inject(fault)
            wait_for_commits(history, clients)
            for process, sample in soak.samples():
                history.samples.setdefault(process, []).append(sample)
            faulthandler.cancel_dump_traceback_later()
            if time.monotonic() > end:
                return
        wait_for_batches(soak)


def read_results(soak: SoakCluster, load: Workload) -> None:
    """Readers and jobs get time to catch up. What they lack after it is an anomaly."""
    def has_caught_up() -> bool:
        load.history.final = read_all(load)
        load.history.tables = soak.tables()
        return LAG.isdisjoint(soak_checker.check(load.history))

    end = time.monotonic() + RECOVERY_SECONDS
    while not has_caught_up() and time.monotonic() < end:
        time.sleep(10)
    for log in soak.logs.values():
        log.assert_each_batch_once()


def run(arguments: argparse.Namespace, folder: pathlib.Path, history: History) -> None:
    with contextlib.ExitStack() as stack:
        soak = SoakCluster(stack, arguments.andiron, folder, arguments.seed)
        soak.start(arguments.earlier)
        stack.callback(save_job_logs, soak.cluster, [*KINDS, "iceberg"])
        load = Workload(soak.cluster.bootstrap, history, arguments.seed, arguments.rate)
        producers = [Sender(load), Transferrer(load, "transferrer-1"), Transferrer(load, "transferrer-2")]
        readers = [Copier(load, "copier-1"), Copier(load, "copier-2"), Member(load, "member-1"), Member(load, "member-2")]
        sharers = [Sharer(load, "sharer-1"), Sharer(load, "sharer-2")]
        clients = producers + readers + sharers

        stack.enter_context(at_work(readers))
        with at_work(producers):
            wait_for_commits(history, clients)
            soak.submit_delta_jobs()
            wait_for_batches(soak)
            for node in soak.nodes if arguments.earlier else []:
                print(f"{time.strftime('%T', time.gmtime())} upgrade of node {node.id}", flush=True)
                soak.upgrade(node)
                wait_for_commits(history, clients)
            soak.prepare_share_group(SHARE_GROUP)
            soak.submit_iceberg_job()
            stack.enter_context(at_work(sharers))
            inject_faults(soak, history, clients, arguments)
        read_results(soak, load)


def report(history: History) -> bool:
    """Whether the history has no anomaly, and each of its mutants has."""
    outcomes = dict(collections.Counter(write.outcome for write in history.writes))
    accepted = sum(len(delivery.accepted) for delivery in history.deliveries)
    print(f"Writes: {outcomes}. {len(history.final):,} records, of which the share group has confirmed {accepted:,}.")
    print("Restarts:", dict(collections.Counter(f"{restart.client} after {restart.error}" for restart in history.restarts)))
    print("Rows:", {kind: len(rows) for kind, rows in history.tables.items()})
    for process, samples in history.samples.items():
        if process.endswith("node 1"):
            print(f"{process}: from", " to ".join(f"{it.megabytes:.0f} MB and {it.descriptors} descriptors" for it in (samples[0], samples[-1])))

    # A history has millions of objects and no cycles, and collections would take most of the time.
    gc.disable()
    anomalies = soak_checker.check(history)
    for name, examples in anomalies.items():
        print(f"ANOMALY {name}, {len(examples):,} times", *examples[:3], sep="\n  ")
    if anomalies:
        return False
    missed = survivors(history)
    print(f"No anomaly. The checker finds {len(MUTANTS) - len(missed)} of {len(MUTANTS)} mutants of this history.", *missed)
    return not missed


def main() -> bool:
    arguments = parse_arguments()
    if arguments.check:
        return report(History.load(arguments.check))
    folder = arguments.folder or pathlib.Path(tempfile.mkdtemp(prefix="andiron-soak-"))
    folder.mkdir(parents=True, exist_ok=True)
    print(f"The history and the logs are in {folder}", flush=True)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    history = History()
    try:
        run(arguments, folder, history)
    except pytest.skip.Exception as refusal:
        sys.exit(f"the soak needs root on Linux; {refusal}")
    finally:
        history.save(folder / "history.json")
    return report(history)


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
