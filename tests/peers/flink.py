"""Apache Flink with its Kafka connector, in one JVM that listens only on loopback."""

import pathlib
import socket
import subprocess

import java_17
from peers import HERE, Missing, Server, jars

LOOPBACK = "127.0.0.1"
# Without a bind address, the REST endpoint and the blob server listen on all interfaces.
ADDRESSES = ["rest.address", "rest.bind-address", "jobmanager.rpc.address", "jobmanager.bind-host", "taskmanager.host", "taskmanager.bind-host"]
OPENED_PACKAGES = ["java.lang", "java.lang.reflect", "java.net", "java.io", "java.nio", "java.text", "java.time", "java.util", "sun.nio.ch"]


def libraries(python: str) -> pathlib.Path:
    """The folder with Flink's jars in the environment of an interpreter."""
    done = subprocess.run([python, "-c", "import pyflink; print(pyflink.__path__[0])"], capture_output=True, text=True)
    if done.returncode:
        raise Missing(f"{python} lacks the packages of tests/requirements/flink.txt")
    return pathlib.Path(done.stdout.strip(), "lib")


class ApacheFlink(Server):
    """FlinkJobs.java on the Flink of `python`."""

    def __init__(self, folder: pathlib.Path, python: str, settings: dict[str, str]) -> None:
        self.folder, self.python = folder, python
        self.settings = {
            **dict.fromkeys(ADDRESSES, LOOPBACK),
            "rest.bind-port": "0",
            "execution.checkpointing.dir": (folder / "checkpoints").as_uri(),
            **settings,
        }

    def start(self) -> "ApacheFlink":
        classpath, connector = f"{libraries(self.python)}/*", jars("flink")
        self.folder.mkdir(parents=True, exist_ok=True)
        # The task manager reaches the blob server by the machine's name, whatever the settings say.
        (self.folder / "hosts").write_text(f"{LOOPBACK} localhost {socket.gethostname()}\n")

        options = [
            "-Xmx4g",
            f"-Djdk.net.hosts.file={self.folder / 'hosts'}",
            f"-Djava.io.tmpdir={self.folder}",
            f"-Dlog4j2.configurationFile={connector / 'tools.properties'}",
            *(f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in OPENED_PACKAGES),
        ]
        settings = [f"{key}={value}" for key, value in self.settings.items()]
        command = [java_17.program(), *options, "-cp", f"{classpath}:{connector / 'jars'}/*", str(HERE / "FlinkJobs.java"), *settings]
        with open(self.folder / "flink.log", "w") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
        return self

    def run(self, statements: list[str]) -> None:
        """Runs SQL statements in a new session, and waits until their jobs have ended."""
        assert self.process.stdin and self.process.stdout
        print(";".join(statements).replace("\n", " "), file=self.process.stdin, flush=True)
        if not self.process.stdout.readline():
            said = [line for line in (self.folder / "flink.log").read_text().splitlines() if not line.startswith("\tat ")]
            raise RuntimeError("\n".join(["Apache Flink failed:", *said[-40:]]))
