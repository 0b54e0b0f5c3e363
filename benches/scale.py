"""What one request costs a broker at two sizes of the cluster, beside Apache Kafka; then the broker's memory under a crowd of clients."""
from __future__ import annotations

import argparse
import math
import pathlib
import resource
import subprocess
import sys
import tempfile

import measure
from scale_broker import Broker
from scale_rows import PARTS, Part

SYSTEMS = {"andiron": "Andiron", "kafka": "Apache Kafka"}


def measured(part: Part, binary: str | None, sizes: list[int]) -> dict[str, list[float]]:
    """Each row's figures at the sizes."""
    figures: dict[str, list[float]] = {}
    with tempfile.TemporaryDirectory(prefix="andiron-bench-") as folder:
        broker = Broker(binary, pathlib.Path(folder), part.has_tier)
        try:
            broker.start()
            for row, figure in part.rows(broker, sizes):
                figures.setdefault(row, []).append(figure)
        finally:
            broker.kill()
    return figures


def cells(small: float, large: float) -> list[str]:
    return [*(f"{figure:,.0f}" if figure >= 100 else f"{figure:.3g}" for figure in (small, large)), f"{large / small:.1f}"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--parts", nargs="+", choices=[*PARTS, "crowd"], default=[*PARTS, "crowd"], help="what grows (default: all)")
    parser.add_argument("--systems", nargs="+", choices=SYSTEMS, default=list(SYSTEMS), help="the brokers to measure (default: both)")
    parser.add_argument("--scale", type=float, default=1, help="a factor for all sizes but those of crowd, up to 3 (default: 1)")
    options = parser.parse_args()
    if not 0 < options.scale <= 3:
        parser.error("--scale must be above 0 and at most 3")
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))

    binary = str(pathlib.Path(options.binary).resolve())
    for part in (part for name, part in PARTS.items() if name in options.parts):
        small = math.ceil(part.size * options.scale / 10)
        results = [measured(part, binary if system == "andiron" else None, [small, 10 * small]) for system in options.systems]
        columns = [column for system in options.systems for column in (f"{SYSTEMS[system]}: small", "large", "ratio")]
        rows = [(row, *(cell for figures in results for cell in cells(*figures[row]))) for row in results[0]]
        measure.table(f"bench scale: {small:,} and {10 * small:,} {part.unit}; CPU ms, unless a row says otherwise", columns, rows)
    if "crowd" in options.parts:
        subprocess.run([sys.executable, measure.ROOT / "benches/crowd.py", binary], check=True)


if __name__ == "__main__":
    main()
