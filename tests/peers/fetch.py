"""Fetches the programs of other projects into $ANDIRON_CACHE/peers (else ~/.cache/andiron/peers).

Any number of processes may ask at once, and a fetch that was interrupted starts again.
"""
from __future__ import annotations

import contextlib
import fcntl
import hashlib
import os
import pathlib
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator
from typing import Any

CACHE = pathlib.Path(os.environ.get("ANDIRON_CACHE", pathlib.Path.home() / ".cache/andiron")) / "peers"
UV = "uv==0.14.1"
# A conda client from PyPI, for machines without micromamba.
RATTLER = "py-rattler==0.28.0"
RATTLER_INSTALL = """
import asyncio, sys, rattler
async def install(package, prefix, cache):
    gateway = rattler.Gateway(cache_dir=cache)
    records = await rattler.solve(["conda-forge"], [package], gateway=gateway, virtual_packages=rattler.VirtualPackage.detect())
    await rattler.install(records, prefix, cache_dir=cache, show_progress=False)
asyncio.run(install(*sys.argv[1:]))
"""
Command = list[Any]

# Set while pytest collects. Every worker imports every test file then, whichever tests are selected.
is_collecting = False


class Missing(Exception):
    """What a peer needs is not on this machine; the text says what."""


def needs(what: str, *programs: str) -> None:
    """Names the program that `what` cannot be run without, if one is missing."""
    for program in programs:
        if not shutil.which(program):
            raise Missing(f"no {program}: {what} cannot be run")


@contextlib.contextmanager
def locked(path: pathlib.Path) -> Iterator[int]:
    """Waits for the lock, and gives its descriptor."""
    with open(path, "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield lock.fileno()


def fetched(name: str, commands: Callable[[pathlib.Path], Iterable[Command]], cache: pathlib.Path = CACHE) -> pathlib.Path:
    """The whole folder of a peer. If the cache lacks it, `commands(folder)` are run in it; a generator can work between them."""
    if is_collecting:
        raise RuntimeError(f"{name} is asked for while tests are collected; ask in a fixture or a test")
    folder = cache / name
    cache.mkdir(parents=True, exist_ok=True)
    with locked(cache / f"{name}.lock") as lock:
        if (folder / "complete").exists():
            return folder

        print(f"set-up: {name} -> {folder}", file=sys.stderr, flush=True)
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
        # Maven runs on the Java of the path. The one that we fetch for Spark lacks the machine's certificates.
        environment = {key: value for key, value in os.environ.items() if key != "JAVA_HOME"}
        # A download gains nothing from Java's optimising compiler, which would double its CPU time.
        environment.setdefault("MAVEN_OPTS", "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC")
        for command in commands(folder):
            needs(name, str(command[0]))
            # Two runs of Maven or micromamba would share their downloads. A command that outlives this process keeps the locks.
            with locked(cache / f"program-{pathlib.Path(command[0]).name}.lock") as program_lock:
                done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, pass_fds=[lock, program_lock])
            if done.returncode:
                raise Missing(f"{name} could not be fetched: {done.stdout[-500:]}{done.stderr[-500:]}")
        (folder / "complete").touch()
    return folder


def uv(*arguments: Any) -> Command:
    """A command of uv, which installs Python packages. It shares the files of a package between environments."""

    def commands(folder: pathlib.Path) -> list[Command]:
        return [[sys.executable, "-m", "venv", folder], [folder / "bin/pip", "install", "--quiet", UV]]

    folder = fetched(UV.replace("==", "-"), commands)
    return [folder / "bin/uv", "--quiet", "--system-certs", "--cache-dir", folder / "cache", *arguments]


def pip_install(requirement: str, folder: pathlib.Path) -> Command:
    return uv("pip", "install", "--python", sys.executable, "--target", folder, requirement)


def pip_package(name: str, version: str) -> pathlib.Path:
    """The folder in which a package of PyPI is installed for this interpreter; its programs are in `bin`."""
    return fetched(f"{name}-{version}-{sys.implementation.cache_tag}", lambda folder: [pip_install(f"{name}=={version}", folder)])


def python_environment(name: str) -> pathlib.Path:
    """The interpreter of a virtual environment with the packages of tests/requirements/`name`.txt; their programs are beside it."""
    requirements = pathlib.Path(__file__).resolve().parents[1] / f"requirements/{name}.txt"
    versions = requirements.with_name("versions.txt")
    digest = hashlib.sha256(requirements.read_bytes() + versions.read_bytes()).hexdigest()[:12]

    def commands(folder: pathlib.Path) -> list[Command]:
        # Some tests call pip, which `--seed` installs.
        return [uv("venv", "--seed", "--no-project", "--python", sys.executable, folder),
                uv("pip", "install", "--python", folder / "bin/python", "--requirements", requirements)]

    return fetched(f"{name}-{digest}-{sys.implementation.cache_tag}", commands) / "bin/python"


def add_packages(name: str) -> None:
    """Lets this process import the packages of `python_environment(name)`. Its own packages take precedence."""
    folder = str(next(python_environment(name).parents[1].glob("lib/*/site-packages")))
    if folder not in sys.path:
        sys.path.append(folder)


def conda_package(name: str, version: str, cache: pathlib.Path = CACHE) -> pathlib.Path:
    """The prefix in which a package of conda-forge is installed; its programs are in `bin`."""

    def commands(folder: pathlib.Path) -> list[Command]:
        package, prefix = f"{name}={version}", folder / "prefix"
        if shutil.which("micromamba"):
            return [["micromamba", "create", "--yes", "--quiet", "--prefix", prefix, "--override-channels", "--channel", "conda-forge", package]]
        return [pip_install(RATTLER, folder), [sys.executable, "-c", RATTLER_INSTALL, package, prefix, folder / "downloads"]]

    return fetched(f"{name}-{version}", commands, cache) / "prefix"


def debian_packages(name: str, *packages: str) -> pathlib.Path:
    """The root in which these packages, and the libraries that the machine lacks, are unpacked. Nothing is installed."""

    def commands(folder: pathlib.Path) -> list[Command]:
        apt = ["apt-get", "-qy", f"-oDir::State::lists={folder}/lists", f"-oDir::Cache={folder}", "-oDebug::NoLocking=1"]
        return [["mkdir", "-p", "lists/partial", "archives/partial"],
                [*apt, "update"],
                [*apt, "install", "--download-only", "--reinstall", "--no-install-recommends", *packages],
                ["find", "archives", "-name", "*.deb", "-exec", "dpkg", "--extract", "{}", ".", ";"]]

    needs(name, "apt-get", "dpkg")
    return fetched(name, commands)
