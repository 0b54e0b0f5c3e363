"""A plugin of pytest that runs one third of the cases of each costly file. Three consecutive rotations run them all."""
from __future__ import annotations

import collections
import zlib

import pytest

TURNS = 3


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--rotation", type=int, default=0, metavar="NUMBER", help="chooses the cases of the files that rotate")
    parser.addoption("--rotate", action="append", default=[], metavar="FILE", help="run one third of the cases of FILE")


def has_turn(file: str, index: int, rotation: int) -> bool:
    """Whether the case with this index in its file runs."""
    # The offset keeps the first cases of all files out of one run.
    offset = zlib.crc32(file.encode())
    return (index + offset + rotation) % TURNS == 0


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Runs after the selection by marks, so that only the cases that can run take turns."""
    rotating = set(config.getoption("--rotate"))
    counts: collections.Counter[str] = collections.Counter()
    chosen = []
    resting = []
    for item in items:
        file = item.nodeid.partition("::")[0]
        if file not in rotating or has_turn(file, counts[file], config.getoption("--rotation")):
            chosen.append(item)
        else:
            resting.append(item)
        counts[file] += 1
    config.hook.pytest_deselected(items=resting)
    items[:] = chosen
