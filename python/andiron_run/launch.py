"""The first `getOrCreate()` of a process, at which PySpark starts its JVM. Under `andiron run` the process gets an engine with the
directory and the environment of that moment; see crates/cli/src/run/launches.rs. A job shares the engine of its node, so it sends
them as settings; see crates/spark/data/store/src/launch.rs.
"""
from __future__ import annotations

import json
import os
import shutil
import socket
import sys
from collections import ChainMap
from dataclasses import dataclass
from typing import Any

from andiron_run import AGENT_VARIABLE, INHERITED, launcher, mark_children
from andiron_run.launcher import Jvm, Texts

# Has what the command or the node tells the program about its engine, as JSON.
VARIABLE = "ANDIRON_RUN_LAUNCH"
STORE_VARIABLES = ("AWS_", "AZURE_", "GOOGLE_")
# For the variables of the run, which a program may remove, as tests do with `patch.dict(os.environ, clear=True)`.
ENVIRONMENT = ChainMap(os.environ, INHERITED)


@dataclass
class Launch:
    jvm: Jvm
    # The variables of Python workers that their engine does not have.
    worker_variables: Texts
    # The SPARK_REMOTE that the URL of its engine has replaced.
    replaced: str | None = None
    # Its session and its context, while another server is the local Spark.
    waiting: tuple[Any, Any] = None, None


# By the URL of their server.
LAUNCHES: dict[str, Launch] = {}


def remote() -> str:
    """The URL of the process's engine, also if the program has cleared its environment or restored an earlier one."""
    named = os.environ.get("SPARK_REMOTE") or next(reversed(LAUNCHES), INHERITED.get("SPARK_REMOTE", ""))
    return next((url for url, launch in list(LAUNCHES.items()) if launch.replaced == named), named)


def current() -> Launch | None:
    return LAUNCHES.get(remote())


def directory() -> str:
    """Where Spark finds relative paths. A later `os.chdir` does not move a JVM."""
    launch = current()
    return launch.jvm.directory if launch else os.getcwd()


def expanded(text: Any) -> Any:
    return launch.jvm.expanded(text) if isinstance(text, str) and (launch := current()) else text


def avoid_proxy() -> None:
    """gRPC sends even connections to this machine through the environment's proxy. A JVM is reached without one."""
    hosts = os.environ.get("no_grpc_proxy", os.environ.get("no_proxy", "")).split(",")
    missing = [host for host in ("localhost", "127.0.0.1") if host not in hosts]
    if missing and any(map(os.environ.get, ("grpc_proxy", "https_proxy", "http_proxy"))):
        os.environ["no_grpc_proxy"] = ",".join(filter(None, hosts + missing))


def ensure(of_builder: Texts, submitted: Texts) -> Launch:
    """Launches unless this process has done so. SPARK_REMOTE then names its engine."""
    if launch := current():
        return launch
    if not remote():
        raise RuntimeError("no server is running; call `andiron.start()`")
    # Workers connect to the engine too.
    avoid_proxy()
    given = json.loads(ENVIRONMENT.get(VARIABLE, "{}"))
    jvm = launcher.resolve(of_builder, {**submitted, **launcher.of_spark_submit()}, given.get("skips_defaults", False))
    jvm.settings.setdefault("spark.app.name", given.get("name") or "pyspark-shell")

    if "ANDIRON_RUN_REMOTE" in ENVIRONMENT:
        launch = on_other_server(jvm, given)
    elif given.get("port") and given["remote"] == remote():
        variables = engine_variables(jvm)
        replaced = remote()
        given["remote"] = start_engine(given["port"], [given["key"], jvm.directory, *map("=".join, variables.items())])
        os.environ.update({"SPARK_REMOTE": given["remote"], VARIABLE: json.dumps(given)})
        if AGENT_VARIABLE in os.environ:
            mark_children()
        # -Duser.timezone does not reach Python.
        own_zone = jvm.variables.get("TZ")
        of_workers = {} if variables.get("TZ") == own_zone else {"TZ": own_zone or ":/etc/localtime"}
        launch = Launch(jvm, {**replaced_driver_variables(jvm), **of_workers}, replaced)
    else:
        launch = on_node(jvm, given, submitted)
    LAUNCHES[remote()] = launch
    return launch


def engine_variables(jvm: Jvm) -> Texts:
    """Leaves out what makes a Python a program of `andiron run`, since the workers inherit these."""
    variables = {name: value for name, value in jvm.variables.items()
                 if name and not name.startswith(("ANDIRON_RUN_", "SPARK_REMOTE", "SPARK_CONNECT_MODE_ENABLED", AGENT_VARIABLE))}
    bridge = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
    entries = variables.pop("PYTHONPATH", "").split(os.pathsep)
    if kept := [entry for entry in entries if entry and os.path.abspath(entry) != bridge]:
        variables["PYTHONPATH"] = os.pathsep.join(kept)

    warn_of_interpreter(variables)
    return {**variables, "PYSPARK_PYTHON": sys.executable, **({"TZ": jvm.zone} if jvm.zone else {})}


def warn_of_interpreter(variables: Texts) -> None:
    named = variables.get("PYSPARK_PYTHON")
    if named and named != INHERITED.get("PYSPARK_PYTHON") and os.path.dirname(shutil.which(named) or "") != os.path.dirname(sys.executable):
        launcher.warn(f"PYSPARK_PYTHON={named} is ignored: functions run in the program's own Python, {sys.executable}")


def start_engine(port: int, fields: list[str]) -> str:
    """Returns the engine's URL."""
    if not os.path.isdir(fields[1]):
        raise FileNotFoundError(f"Spark cannot start in {fields[1]}, which is no directory")
    with socket.create_connection(("127.0.0.1", port)) as connection:
        connection.sendall(b"".join(os.fsencode(field) + b"\0" for field in [*fields, ""]))
        with connection.makefile(encoding="utf-8") as answers:
            answer = answers.readline().strip()
        if not answer.startswith("sc://"):
            raise RuntimeError(f"`andiron run` cannot start an engine: {answer or 'it has ended'}")
        # The engine ends with this connection, which must outlast the finalizers of Python's objects.
        connection.detach()
    return answer


def changed_variables(jvm: Jvm) -> Texts:
    """Those that the program has set. A store's variable that it has removed is empty."""
    removed = {name: "" for name in INHERITED if name.startswith(STORE_VARIABLES) and name not in jvm.variables}
    return {**removed, **{name: value for name, value in jvm.variables.items() if INHERITED.get(name) != value and not name.startswith("SPARK_")}}


def replaced_driver_variables(jvm: Jvm) -> Texts:
    """The variables for AWS that the program has set although a setting gives them to its driver. The program's take precedence."""
    of_driver = {key.rpartition(".")[2] for key in jvm.settings if launcher.DRIVER_VARIABLE.match(key)}
    return {name: value for name, value in changed_variables(jvm).items() if name.startswith("AWS_") and name in of_driver}


def on_node(jvm: Jvm, given: dict[str, Any], submitted: Texts) -> Launch:
    warn_of_interpreter(jvm.variables)
    of_job = {name: value for name, value in jvm.variables.items() if any(key.endswith(f"Env.{name}") for key in submitted)}
    variables = {**of_job, **changed_variables(jvm)}
    if "warehouse" in given and jvm.directory != given["directory"]:
        variables.update(ANDIRON_JOB_DIRECTORY=jvm.directory, ANDIRON_JOB_WAREHOUSE=given["warehouse"])
    return Launch(jvm, variables)


def on_other_server(jvm: Jvm, given: dict[str, Any]) -> Launch:
    """That server has its own directory, credentials and zone."""
    if jvm.directory != given.get("directory", jvm.directory):
        launcher.warn(f"the directory {jvm.directory} does not count with --remote: relative paths are the server's")
    if names := [name for name in sorted({*changed_variables(jvm), *jvm.variables.keys() & {"AWS_PROFILE"}}) if name.startswith(STORE_VARIABLES)]:
        launcher.warn(f"the server of --remote does not get {', '.join(names)}; give it the settings spark.hadoop.fs.*")
    return Launch(jvm._replace(zone=None) if jvm.zone == INHERITED.get("TZ") else jvm, {})
