"""The argument of `python -c`. Standard input is a socket, whose first frame has the names and sources of the other modules."""

import json
import os
import sys
import types


def launch() -> None:
    # PySpark 4 takes a main module without a file for a run of its own doctests, when a function imports Spark Connect's client.
    globals()["__file__"] = os.devnull
    # The program's modules precede those in the server's working directory, which `-c` puts first.
    sys.path[:0] = filter(None, os.environ.get("PYTHONPATH", "").split(os.pathsep))
    socket = os.fdopen(os.dup(0), "rb")
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    sources = json.loads(socket.read(int.from_bytes(socket.read(8), "big")))

    package = sys.modules["andiron_worker"] = types.ModuleType("andiron_worker")
    try:
        for name, source in sources:
            module = sys.modules[f"andiron_worker.{name}"] = types.ModuleType(f"andiron_worker.{name}")
            exec(compile(source, f"andiron_worker/{name}.py", "exec"), vars(module))
            setattr(package, name, module)
    except ImportError as error:
        sys.exit(f"{sys.executable}: {error}\nSet PYSPARK_PYTHON to a Python that has pyspark, pandas and pyarrow.")
    package.serve.serve(socket)


launch()
