"""The cost of a mirror into Iceberg after many batches and after a tenth of them, as its test measures it. `bench report` runs this."""
import argparse
import json
import os
import pathlib
import subprocess
import sys
import tempfile

import measure

TEST = "iceberg/test_iceberg_mirror.py::test_a_batch_costs_as_much_after_many_as_after_a_tenth_of_them"
LABELS = {"CPU ms": "CPU time of a batch, ms", "MB of memory": "resident memory, MB", "kB of metadata": "metadata, kB",
          "metadata files": "files of metadata"}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("--batches", type=int, default=20_000, help="batches of ten records (default: 20000)")
    options = parser.parse_args()
    if options.batches < 2000 or options.batches % 20:
        parser.error("--batches must be a multiple of 20, and at least 2000, since the metadata grows during the first batches")

    with tempfile.TemporaryDirectory(prefix="andiron-bench-") as folder:
        path = pathlib.Path(folder, "samples.json")
        variables = {**os.environ, "ANDIRON": options.binary, "BATCHES": str(options.batches), "SNAPSHOTS": "40", "SAMPLES_FILE": str(path)}
        command = [sys.executable, "-m", "pytest", "-qs", "-p", "no:cacheprovider", TEST]
        subprocess.run(command, cwd=measure.ROOT / "tests/compat", env=variables, check=True)
        samples = json.loads(path.read_text())

    shown = [samples[len(samples) // 10 - 1], samples[-1]]
    rows = [[label, *(f"{sample[key]:,}" for sample in shown)] for key, label in LABELS.items()]
    measure.table("a mirror into Iceberg", [f"after {sample['batches']:,} batches" for sample in shown], rows)


if __name__ == "__main__":
    main()
