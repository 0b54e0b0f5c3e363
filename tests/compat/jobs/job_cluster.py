"""Three nodes that run jobs and keep their tables in a MinIO, with the faults of their processes."""
import contextlib
import json
import os
import pathlib
import signal
import sys
import time

from job_commands import Jobs
from nodes import Cluster, wait_for, write_properties
from server import engine_pid, free_port
from stores import Minio


def processes():
    """The parent of each process that has not ended."""
    parents = {}
    for path in pathlib.Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            state, parent = path.read_text().rpartition(")")[2].split()[:2]
            if state != "Z":
                parents[int(path.parent.name)] = int(parent)
    return parents


def with_descendants(pid):
    """An engine and each script have a process group of their own, so a signal to a group would miss them."""
    parents, found = processes(), [pid]
    for parent in found:
        found += [child for child in parents if parents[child] == parent]
    return found


def send(pids, number):
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


@contextlib.contextmanager
def paused(pids):
    try:
        send(pids, signal.SIGSTOP)
        yield
    finally:
        send(pids, signal.SIGCONT)


def engine_of(node):
    return wait_for(f"the engine of node {node.id}", lambda: engine_pid(node.process.pid))


def kill_with_children(pid):
    """Kills one process, and returns when those that it started have ended by themselves."""
    family = with_descendants(pid)
    os.kill(pid, signal.SIGKILL)
    try:
        wait_for(f"the end of the processes {family}", lambda: processes().keys().isdisjoint(family))
    except BaseException:
        send(processes().keys() & family, signal.SIGKILL)
        raise


class DeltaLog:
    """The commits of a table in MinIO, each as {kind of action: the last such action}."""

    def __init__(self, minio, key):
        self.minio, self.key, self.url, self.known = minio, key, f"s3a://{Minio.BUCKET}/{key}", []

    def commits(self):
        while True:
            status, _, body = self.minio.signed("GET", f"/{Minio.BUCKET}/{self.key}/_delta_log/{len(self.known):020}.json")
            if status == 404:
                return self.known
            assert status == 200, (status, body)
            self.known.append({kind: action for line in body.splitlines() for kind, action in json.loads(line).items()})

    def batches(self):
        """(number, time in seconds) of each commit of a streaming query."""
        return [(commit["txn"]["version"], commit["commitInfo"]["timestamp"] / 1000) for commit in self.commits() if "txn" in commit]

    def first_batch_after(self, moment):
        return next((at for _, at in self.batches() if at > moment), None)

    def assert_each_batch_once(self):
        numbers = [number for number, _ in self.batches()]
        assert numbers and numbers == list(range(len(numbers))), f"{self.url} has the batches {numbers}"
        assert len({commit["txn"]["appId"] for commit in self.commits() if "txn" in commit}) == 1, f"several queries have written {self.url}"


class JobCluster(Cluster):
    """As a context manager it ends all its processes, none of which may have panicked.

    Jobs get MinIO's keys from a config provider. The nodes' own keys are invalid, and their endpoint is that MinIO.
    """

    def __init__(self, binary, folder, settings=None, has_strict_store=True):
        providers = {"config.providers": "file", "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider"}
        super().__init__(str(binary), folder, settings={**providers, **(settings or {})})
        self.minio = Minio(folder / "minio", has_strict_store)
        secrets = write_properties(folder / "secrets.properties", self.minio.hadoop_keys())
        self.job_options = [word for key in self.minio.hadoop_keys() for word in ("--conf", f"{key}=" + (
            f"${{file:{secrets}:{key}}}" if key.endswith(".key") else self.minio.hadoop_keys()[key]))]

        self.commands = {}
        for node in self.nodes.values():
            port = node.properties["spark.connect.grpc.binding.port"] = free_port()
            node.environment = {**self.minio.variables(), "AWS_ENDPOINT_URL_S3": self.minio.endpoint, "AWS_SECRET_ACCESS_KEY": "invalid0",
                                "AWS_EC2_METADATA_DISABLED": "true", "PYSPARK_PYTHON": sys.executable}
            self.commands[node.id] = Jobs(binary, f"sc://127.0.0.1:{port}", folder)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for node in self.running():
            send(with_descendants(node.process.pid), signal.SIGKILL)
            node.process.wait()
        if self.minio.process:
            self.minio.kill()
        self.assert_no_panic()

    def assert_no_panic(self):
        for output in (node.output() for node in self.nodes.values()):
            assert "panicked" not in output, output[output.index("panicked"):][:3000]

    def start(self):
        if not self.minio.process:
            self.minio.start()
        return super().start()

    def jobs(self, without=None):
        """The commands, through a node that runs and is not this one."""
        return self.commands[next(node.id for node in self.running() if node is not without)]

    def owner(self, name, without=None):
        """The node of a job, once it runs on another than `without`."""
        job = self.jobs(without).wait(name, lambda job: self.nodes[job["node"]] is not without, state="running")
        return self.nodes[job["node"]]

    def kill_node(self, node):
        """Returns the time of the signal, and one after which the node cannot have committed."""
        killed = time.time()
        kill_with_children(node.process.pid)
        node.process.wait()
        return killed, time.time()

    def rows(self, statement, without=None):
        """As tuples, or None if the statement fails."""
        options = [word for key, value in self.minio.hadoop_keys().items() for word in ("--conf", f"{key}={value}")]
        rows = self.jobs(without).rows(statement, *options)
        return None if rows is None else [tuple(row.values()) for row in rows]

    def wait_for_rows(self, statement, expected, without=None):
        try:
            wait_for(statement, lambda: self.rows(statement, without) == expected, 180)
        except TimeoutError:
            rows = self.rows(statement, without)
            missing, others = sorted(set(expected) - set(rows or [])), sorted(set(rows or []) - set(expected))
            assert rows == expected, f"{statement}: {rows and len(rows)} rows for {len(expected)}; lacks {missing[:5]}, and has {others[:5]}"
