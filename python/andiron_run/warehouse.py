"""`spark.sql.warehouse.dir` of a builder. The setting is static, so the server takes it under another key."""
from __future__ import annotations

import os
import pathlib
import re
import warnings
from typing import Any

from pyspark.errors import PySparkException

from andiron_run import launch, launcher

KEY = "spark.sql.warehouse.dir"
OF_BUILDER = "spark.andiron.builder.warehouse.dir"


def qualified(directory: str) -> str:
    """The directory as Spark shows it: a local one is absolute and has the scheme `file:`."""
    path = re.sub(r"^file:(//[^/]*(?=/))?", "", directory)
    return directory if re.match(r"\w+:/", path) else "file:" + os.path.normpath(os.path.join(launch.directory(), path))


def check_fresh(session: Any, url: str) -> None:
    """Fails if a fresh run would find the tables of an earlier one."""
    since_ms = session.conf.get("spark.andiron.freshSinceMs", None)
    if not since_ms or not url.startswith("file:"):
        return
    path = pathlib.Path(url.removeprefix("file:"))
    stored = (found for pattern in ("_andiron_tables/*", "*/_delta_log", "*.db") for found in path.glob(pattern))
    if any(found.lstat().st_mtime * 1000 < int(since_ms) for found in stored):
        raise ValueError(f"the run is fresh, but {KEY}={url} has tables of an earlier run; delete that folder, or name another")


def warn_if_unwritable(url: str) -> None:
    """A program without managed tables still runs. For another, this explains the error of its first write."""
    path = pathlib.Path(url.removeprefix("file:"))
    if not url.startswith("file:") or os.path.isdir(path):
        return
    existing = next(filter(os.path.exists, [path, *path.parents]))
    if not os.path.isdir(existing) or not os.access(existing, os.W_OK):
        launcher.warn(f"{KEY}={url} cannot be created, so writing a managed table will fail")


def apply(session: Any, directory: str | None, is_new: bool) -> None:
    """Gives a new session its warehouse. As in Spark, a running session keeps its own, with a warning."""
    url = qualified(launch.expanded(directory)) if directory else None
    if url is None or url == qualified(session.conf.get(KEY)) and not is_new:
        return

    reason = "the session is running, and the setting is static"
    if is_new:
        check_fresh(session, url)
        warn_if_unwritable(url)
        try:
            session.conf.set(OF_BUILDER, url)
            return
        except PySparkException as error:
            # The user has asked for a local warehouse in the place of this one.
            if "--local-catalog" not in str(error):
                raise
            reason = str(error)
    warnings.warn(f"{KEY}={url} is ignored, and tables go to {session.conf.get(KEY)}: {reason}", stacklevel=2)
