"""The lists of PySpark's and Kafka's tests, each test under `# passes` or under the reason why it fails: docs/development/pyspark.md."""
from __future__ import annotations

import itertools
import pathlib
import textwrap

PASSES = "passes"
NEW = "not examined yet"
# What the names of all tests in a list begin with. It is left out there.
PREFIX = "test_"

# By the name of a test, `module.Class.test_name`: the heading that it is listed under.
Listed = dict[str, str]
# By the name of a test: its error, or None if it passed.
Results = dict[str, "str | None"]


def module_of(test: str) -> str:
    return test.rsplit(".", 2)[0]


def read_list(path: pathlib.Path, prefix: str = PREFIX) -> Listed:
    listed, heading, owner = {}, "", ""
    for line in path.read_text().splitlines():
        if line.startswith("# "):
            heading = line[2:]
        elif line.startswith(" "):
            listed.update({f"{owner}.{prefix}{name}": heading for name in line.split()})
        else:
            owner = line
    return listed


def write_list(path: pathlib.Path, listed: Listed, prefix: str = PREFIX) -> None:
    lines = []
    for heading in sorted(set(listed.values()), key=lambda heading: (heading == PASSES, heading)):
        lines += ["", f"# {heading}"]
        tests = sorted(test.rsplit(f".{prefix}", 1) for test in listed if listed[test] == heading)
        for owner, own in itertools.groupby(tests, key=lambda test: test[0]):
            lines += [owner, *textwrap.wrap(" ".join(name for _, name in own), 150, initial_indent="    ", subsequent_indent="    ")]
    path.write_text("\n".join(lines[1:]) + "\n")


def report(path: pathlib.Path, results: Results, *, all_errors: bool, update: bool, prefix: str = PREFIX) -> bool:
    """Prints how the results differ from the list. Returns whether each test that is listed as passing has passed."""
    listed = read_list(path, prefix)
    broken = [test for test, error in results.items() if error and listed[test] == PASSES]
    mended = [test for test, error in results.items() if not error and listed[test] != PASSES]

    for test, error in results.items():
        if error and (all_errors or test in broken):
            print(f"\n== {test} (listed under: {listed[test]})\n{error}")
    for test in mended:
        print(f"passes now{'' if update else ', which --update lists'}: {test}")
    if update:
        write_list(path, listed | dict.fromkeys(mended, PASSES), prefix)
    print(f"{list(results.values()).count(None)} of {len(results)} pass; {len(broken)} that are listed as passing fail")
    return bool(results) and not broken
