"""All that this package reads of the program's frames and bytecode. Python promises neither, so `check` tries both probes on known code.

This module imports nothing of PySpark, so that any Python can run it.
"""
from __future__ import annotations

import itertools
import platform
import sys
from collections.abc import Iterator
from opcode import opname
from types import FrameType
from typing import Any

# Python replaces instructions that have run a few times.
ROUNDS = 40


def module_of(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))


def callers() -> Iterator[FrameType]:
    """The frames above the function that asks, the innermost first."""
    return above(sys._getframe(1))


def above(frame: FrameType) -> Iterator[FrameType]:
    while frame.f_back:
        frame = frame.f_back
        yield frame


def caller() -> FrameType:
    """The innermost frame outside this package."""
    frame = sys._getframe()
    while frame.f_back and module_of(frame).startswith("andiron_run."):
        frame = frame.f_back
    return frame


def operations(frame: FrameType) -> Iterator[str]:
    """The names of a frame's instructions, from the current one on."""
    code, at = frame.f_code.co_code, frame.f_lasti
    # During some calls the position is that of the instruction's last cache entry.
    while opname[code[at]] == "CACHE":
        at -= 2
    return (opname[each] for each in code[at::2] if opname[each] != "CACHE")


def is_calling(frame: FrameType) -> bool:
    """Whether a frame reads an attribute by a call, such as that of `hasattr` or `getattr`."""
    return "CALL" in next(operations(frame))


def is_discarding(frame: FrameType) -> bool:
    """Whether a frame drops the value that it is reading, as the statement `df[name]` does."""
    return next(itertools.islice(operations(frame), 1, None), None) == "POP_TOP"


class Known:
    """Notes what both probes say of each read."""

    def __init__(self) -> None:
        self.answers: list[tuple[bool, bool]] = []

    def __getattr__(self, name: str) -> Any:
        frame = next(callers())
        self.answers.append((is_calling(frame), is_discarding(frame)))
        return int

    __getitem__ = __getattr__


def answers_are_right() -> bool:
    known = Known()
    _ = hasattr(known, "a"), getattr(known, "a", None)
    _ = known.a, known["a"], known.a(), str(known["a"])
    known.a  # noqa: B018
    known["a"]
    return known.answers == [(True, False)] * 2 + [(False, False)] * 4 + [(False, True)] * 2


def check() -> None:
    """Does not use `warnings`, which a test suite may turn into errors or hide."""
    try:
        are_right = all(answers_are_right() for _ in range(ROUNDS))
    except (AttributeError, IndexError):
        are_right = False
    if not are_right:
        print(f"andiron: {platform.python_implementation()} {platform.python_version()} has unknown bytecode; tests for a missing column or for "
              "the JVM, such as hasattr(df, 'c') and hasattr(df, '_jdf'), may give wrong answers", file=sys.stderr)
