"""The list of the statements that pass, that give a wrong value, or whose result is not fixed."""

from __future__ import annotations

import collections
import itertools
import pathlib

from .files import VERSION
from .judging import PASSES
from .running import Outcome
from .session import CRASH

PATH = pathlib.Path(__file__).with_name(f"spark-{VERSION.rsplit('.', 1)[0]}.txt")
# How the headings begin. All but the first go on with a reason.
PASSING, WRONG, UNSTABLE = "passes", "wrong value: ", "not fixed: "
UNEXAMINED = f"{WRONG}not examined yet"

# By the number of a statement in its file: the heading that it is listed under.
Headings = dict[int, str]


def read() -> dict[str, Headings]:
    listed: dict[str, Headings] = collections.defaultdict(dict)
    heading = ""
    for line in filter(None, PATH.read_text().splitlines()):
        if line.startswith("# "):
            heading = line[2:]
            continue
        name, *spans = line.split()
        for first, _, last in (span.partition("-") for span in spans):
            listed[name] |= dict.fromkeys(range(int(first), int(last or first) + 1), heading)
    return listed


def spans(numbers: list[int]) -> str:
    runs = ([number for _, number in run] for _, run in itertools.groupby(enumerate(sorted(numbers)), lambda pair: pair[1] - pair[0]))
    return " ".join(f"{run[0]}-{run[-1]}" if len(run) > 1 else str(run[0]) for run in runs)


def write(listed: dict[str, Headings]) -> None:
    lines = []
    for heading in sorted({heading for own in listed.values() for heading in own.values()}, key=lambda heading: (heading == PASSING, heading)):
        lines += ["", f"# {heading}"]
        for name, own in sorted(listed.items()):
            if numbers := [number for number in own if own[number] == heading]:
                lines.append(f"{name} {spans(numbers)}")
    PATH.write_text("\n".join(lines[1:]) + "\n")


def faults(headings: Headings, outcomes: dict[int, Outcome]) -> dict[int, Outcome]:
    """The statements that are listed as passing and fail, that crash, or that give a wrong value without a reason."""

    def is_fault(heading: str, kind: str) -> bool:
        return kind == CRASH or heading == PASSING and kind not in PASSES or kind == "wrong value" and heading in ("", UNEXAMINED)

    return {number: outcome for number, outcome in outcomes.items() if is_fault(headings.get(number, ""), outcome.kind)}


def updated(headings: Headings, outcomes: dict[int, Outcome]) -> Headings:
    """Reasons are kept while they apply."""
    found = {}
    for number, outcome in outcomes.items():
        heading = headings.get(number, "")
        if heading.startswith(UNSTABLE):
            found[number] = heading
        elif outcome.kind in PASSES:
            found[number] = PASSING
        elif outcome.kind == "wrong value":
            found[number] = heading if heading.startswith(WRONG) else UNEXAMINED
    return found
