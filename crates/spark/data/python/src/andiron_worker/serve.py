"""Runs the server's requests one at a time, and gives each task its own functions and context."""

from __future__ import annotations

import contextlib
import faulthandler
import importlib
import json
import os
import pathlib
import pickle
import shutil
import sys
import tempfile
import traceback
from typing import IO, Any, Callable

import pyarrow as pa
import pyspark.worker
from pyspark.accumulators import _accumulatorRegistry

from andiron_worker import batch_processor, classic, group_state, modes, processor, sources, stored_state, tables
from andiron_worker.call import Call
from andiron_worker.channel import DONE, FAILED, PROFILE, Channel, Run
from andiron_worker.function import Function

MODES: dict[str, Callable[[Function, Run], Any]] = {
    mode.__name__: mode
    for mode in (modes.scalar, modes.iterator, modes.aggregate, modes.window, modes.partitions, modes.groups, modes.cogroups, modes.writer,
                 tables.table, tables.analyze, group_state.groups_with_state, processor.processor, batch_processor.batch_processor,
                 stored_state.stored_variable, sources.data_source)
}
KINDS = {number: name for name, number in vars(pyspark.worker.PythonEvalType).items() if name.startswith("SQL_")}


def serve(socket: IO[bytes]) -> None:
    faulthandler.enable()
    classic.add_missing_names()
    channel, task_id = Channel(socket), None
    functions: dict[str, Function] = {}
    while True:
        task, call, command = json.loads(channel.read()), channel.read(), channel.read()
        schemas = [pa.ipc.open_stream(channel.read()).schema for _ in range(task["outputs"])]
        try:
            if task["id"] != task_id:
                task_id, functions = task["id"], {}
                begin_task(task)
            if call:
                functions[task["function"]] = Function(Call(**json.loads(call)), command, task["partition"])
            result = json.dumps(run(functions[task["function"]], Run(channel, task["parameters"], schemas)))
        except BaseException as error:
            failed = functions.get(task["function"])
            with_locals = failed is not None and failed.call.is_set("spark.sql.execution.pyspark.udf.tracebackWithLocals.enabled")
            channel.write(FAILED, describe(error, with_locals).encode(errors="backslashreplace"))
        else:
            channel.write(DONE, result.encode())


def run(function: Function, rows: Run) -> Any:
    (faulthandler.enable if function.call.is_set("spark.sql.execution.pyspark.udf.faulthandler.enabled", "true") else faulthandler.disable)()
    add_paths(function.call.includes)
    rows.kind_of_function = KINDS.get(function.call.eval_type, rows.kind_of_function)
    result = MODES[function.call.mode["name"]](function, rows)
    for output in [rows, *rows.others]:
        output.flush()
    send_profiles(rows.channel)
    return result


def send_profiles(channel: Channel) -> None:
    """PySpark's profilers add their results to accumulators with negative ids."""
    for number, accumulator in _accumulatorRegistry.items():
        if number < 0 and accumulator._value:
            channel.write(PROFILE, pickle.dumps((number, accumulator._value)))
            accumulator._value = {}


def begin_task(task: dict[str, Any]) -> None:
    _accumulatorRegistry.clear()
    pyspark.TaskContext._setTaskContext(None)
    context = pyspark.TaskContext._getOrCreate()
    context._partitionId, context._taskAttemptId = task["partition"], task["id"]
    context._stageId, context._attemptNumber, context._cpus = 0, 0, 1
    context._resources, context._localProperties = {}, {}
    set_files_root(None)
    if task["files"] is not None:
        use_files(task["files"])
    elif "ANDIRON_JOB_DIRECTORY" in os.environ:
        # A worker on another node may lack it.
        with contextlib.suppress(FileNotFoundError):
            os.chdir(os.environ["ANDIRON_JOB_DIRECTORY"])
    if "ANDIRON_JOB_ARCHIVES" in os.environ:
        use_job_archives(os.environ["ANDIRON_JOB_ARCHIVES"], task["files"])


def use_job_archives(folder: str, of_session: str | None) -> None:
    """Puts the unpacked archives of a job into the working directory, as on an executor."""
    if of_session is None:
        os.chdir(folder)
        set_files_root(folder)
        return
    for archive in pathlib.Path(folder).iterdir():
        with contextlib.suppress(FileExistsError):
            pathlib.Path(of_session, "files", archive.name).symlink_to(archive)


def set_files_root(folder: str | None) -> None:
    pyspark.SparkFiles._root_directory = folder
    pyspark.SparkFiles._is_running_on_worker = True


def use_files(folder: str) -> None:
    """Makes the session's modules importable, and points `SparkFiles` to its other files."""
    set_files_root(os.path.join(folder, "files"))
    for archive in pathlib.Path(folder).glob("archives/*"):
        unpack(archive, pathlib.Path(folder, "files"))

    modules = os.path.join(folder, "pyfiles")
    names = sorted(os.listdir(modules)) if os.path.isdir(modules) else []
    add_paths([modules, *(os.path.join(modules, name) for name in names if name.endswith((".zip", ".egg")))])
    importlib.invalidate_caches()


def unpack(archive: pathlib.Path, files: pathlib.Path) -> None:
    """Unpacks `NAME` or `NAME#FOLDER` into the folder of that name, unless a worker has done so."""
    name, _, alias = archive.name.partition("#")
    target = files / (alias or name)
    if target.exists():
        return

    with tempfile.TemporaryDirectory(dir=files.parent) as folder:
        unpacked = pathlib.Path(folder, "unpacked")
        unpacked.mkdir()
        shutil.unpack_archive(archive, unpacked, "zip" if name.endswith((".zip", ".jar")) else "tar")
        try:
            unpacked.rename(target)
        except OSError:
            if not target.exists():
                raise


def add_paths(paths: list[str]) -> None:
    for path in paths:
        if path not in sys.path:
            sys.path.insert(0, path)


def describe(error: BaseException, with_locals: bool) -> str:
    """The traceback from the user's first frame on, or only the exception if it has none. With local variables PySpark's frames stay."""
    frames, own = error.__traceback__, "andiron_worker"
    wrappers = own if with_locals else (own, os.path.dirname(pyspark.__file__) + os.sep)
    while frames is not None and frames.tb_frame.f_code.co_filename.startswith(wrappers):
        frames = frames.tb_next
    return "".join(traceback.TracebackException(type(error), error, frames, capture_locals=with_locals).format())
