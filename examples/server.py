"""An `andiron serve` of one's own, for the demo and the judges: free ports, a folder, and what it printed."""
import os
import pathlib
import random
import re
import signal
import socket
import subprocess
import sys
import time

PORTS_PER_BLOCK = 8
# A bound UDP port reserves the block of TCP ports that begins there against other test processes.
RESERVATIONS = []
OPTIMIZER = "spark.andiron.optimizer.enabled"
# With UNOPTIMIZED=1, the sessions of every server start without the optimizer: docs/development/generators.md.
IS_UNOPTIMIZED = os.environ.get("UNOPTIMIZED") == "1"


def free_ports(count):
    """Consecutive ports below those of outgoing connections, one of which could take the port of a server while it is down."""
    assert count <= PORTS_PER_BLOCK
    while True:
        first = random.SystemRandom().randrange(20_000, 32_000, PORTS_PER_BLOCK)
        RESERVATIONS.append(socket.socket(type=socket.SOCK_DGRAM))
        try:
            RESERVATIONS[-1].bind(("127.0.0.1", first))
            for port in range(first, first + count):
                socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            RESERVATIONS.pop().close()
            continue
        return range(first, first + count)


def free_port():
    """A port for a server that must come back on the same one."""
    return free_ports(1)[0]


def engine_pid(server_pid):
    """The id of a server's engine process, or None if it has none."""
    for path in pathlib.Path("/proc").glob("[0-9]*/stat"):
        try:
            found = re.match(rf"(\d+) \(andiron-engine\) [^Z] {server_pid} ", path.read_text())
        except OSError:
            continue
        if found:
            return int(found[1])
    return None


def with_engine(server_pid):
    """The ids of a server and, if it runs, of its engine process."""
    return [pid for pid in (server_pid, engine_pid(server_pid)) if pid]


class Andiron:
    """Started by `start()`; `bootstrap` and `remote` say where it listens. Port 0 means any."""

    def __init__(self, binary, folder, kafka_port=0, connect_port=0, overrides=(), options=(), cwd=None):
        self.options, self.cwd, self.prefix = options, cwd, []
        self.binary, self.folder = str(binary), pathlib.Path(folder)
        self.log_dir = self.folder / "log"
        self.overrides = [
            f"listeners=PLAINTEXT://127.0.0.1:{kafka_port},CONTROLLER://127.0.0.1:0",
            f"spark.connect.grpc.binding.port={connect_port}", f"log.dirs={self.log_dir}",
            "schema.registry.listeners=http://127.0.0.1:0", *([f"{OPTIMIZER}=false"] if IS_UNOPTIMIZED else []), *overrides]
        self.process = self.bootstrap = self.remote = self.registry = None

    def start(self):
        self.folder.mkdir(parents=True, exist_ok=True)
        self.bootstrap = self.remote = self.registry = None
        command = [*self.prefix, self.binary, "serve", *self.options, *(word for o in self.overrides for word in ("--override", o))]
        self.process = subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=open(self.folder / "andiron.log", "a"), text=True, cwd=self.cwd,
            env={"PYSPARK_PYTHON": sys.executable, **os.environ})
        wants_remote = "ANDIRON_BROKER_ONLY" not in os.environ
        wants_registry = "schema.registry.listeners=" not in self.overrides
        for line in self.process.stdout:
            if found := re.match(r"PLAINTEXT listens on (\S+:\d+)", line):
                self.bootstrap = found[1]
            if found := re.match(r"Schema Registry listens on (\S+:\d+)", line):
                self.registry = f"http://{found[1]}"
            if found := re.match(r"Spark Connect listens on (\S+:\d+)", line):
                self.remote = f"sc://{found[1].replace('*', 'localhost')}"
            if self.bootstrap and (self.remote or not wants_remote) and (self.registry or not wants_registry):
                return self
        self.process.wait()
        raise RuntimeError(f"Andiron did not start (exit code {self.process.returncode}):\n{self.said()[-4000:]}")

    def said(self):
        """Everything on its standard error, over all its starts."""
        return (self.folder / "andiron.log").read_text()

    def memory_mb(self):
        """(now, peak) resident megabytes of the server and its engine process, where the system tells."""
        try:
            status = "".join(pathlib.Path(f"/proc/{pid}/status").read_text() for pid in with_engine(self.process.pid))
            return tuple(sum(map(int, re.findall(rf"{field}:\s+(\d+) kB", status))) / 1024 for field in ("VmRSS", "VmHWM"))
        except (OSError, TypeError):
            return 0.0, 0.0

    def stop(self):
        """SIGTERM, and how long it took to go, in seconds."""
        began = time.monotonic()
        if self.process and self.process.poll() is None:
            self.process.terminate()
            try:
                self.process.wait(20)
            except subprocess.TimeoutExpired:
                self.process.kill()
                self.process.wait()
                raise
        return time.monotonic() - began

    def kill(self):
        """kill -9."""
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()
