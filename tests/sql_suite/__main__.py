"""Runs Spark's own SQL tests against a new server, and checks them against the list. Run by `cargo xtask sql`."""

from __future__ import annotations

import argparse
import collections
import os
import pathlib
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path += [str(ROOT / "tests"), str(ROOT / "tests/peers"), str(ROOT / "examples")]

from server import Andiron  # noqa: E402

from sql_suite import files, listing  # noqa: E402
from sql_suite.judging import FAILURES, PASSES  # noqa: E402
from sql_suite.running import run_file  # noqa: E402


def check(remote: str, scratch: pathlib.Path, options: argparse.Namespace) -> bool:
    """Whether the statements did as the list says before the run."""
    listed, shown, fault_count = listing.read(), tuple(filter(None, options.show.split(","))), 0
    counts: collections.Counter[str] = collections.Counter()
    for name in files.names():
        if options.words and not any(word in name for word in options.words):
            continue
        outcomes = run_file(remote, name, scratch)
        faults = listing.faults(listed[name], outcomes)
        for number, outcome in outcomes.items():
            if number in faults or outcome.kind.startswith(shown):
                print(f"-- {name} {number} (listed under: {listed[name].get(number, 'nothing')}): {outcome}", flush=True)
        counts.update(outcome.kind for outcome in outcomes.values())
        fault_count += len(faults)
        listed[name] = listing.updated(listed[name], outcomes)

    if options.update:
        listing.write(listed)
    for kind in [*PASSES, *FAILURES, "skipped"]:
        print(f"{counts[kind]:6} {kind}")
    print(f"{sum(counts[kind] for kind in PASSES)} passed, {sum(counts[kind] for kind in FAILURES)} failed; {fault_count} against the list")
    return bool(counts) and not fault_count


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask sql", description=__doc__)
    parser.add_argument("words", nargs="*", help="run the files with one of these in their name")
    parser.add_argument("--andiron", required=True, metavar="BINARY")
    parser.add_argument("--show", default="", metavar="KIND,...", help="print the statements of these kinds; the start of a name is enough")
    parser.add_argument("--update", action="store_true", help="rewrite the list")
    options = parser.parse_intermixed_args()

    with tempfile.TemporaryDirectory() as folder:
        server = Andiron(os.path.abspath(options.andiron), folder, cwd=folder).start()
        try:
            is_as_listed = check(server.remote, pathlib.Path(folder), options)
        finally:
            server.stop()
    sys.exit(0 if is_as_listed or options.update else 1)


if __name__ == "__main__":
    main()
