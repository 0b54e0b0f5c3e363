"""The cases of local_cases have the results of a local Spark under `andiron run`.

local_cases/answers.txt has what they print on Apache Spark 3.5, and answers-4.txt the lines that differ on Spark 4.3.
`python tests/compat/script.py test_local_cases` records the file of the installed release from a local Spark, 3.5 first.
"""
import pathlib
import re
import subprocess
import sys
import tempfile

import pytest
from pyspark_programs import VERSION, run

pytestmark = pytest.mark.spark

PROGRAM = pathlib.Path(__file__).with_name("local_cases")
ANSWERS, ANSWERS_4 = PROGRAM / "answers.txt", PROGRAM / "answers-4.txt"
DIFFERENCES = [
    # Spark refuses a percentage if a result is no number.
    r"^pivots: percentile\(n, (array|0.5\) and collect)",
    # Spark takes the other side's column for the renamed one, and so makes a cross join. test_programs.py has our error.
    r"^names: l = a.select\('id'\); f = l.withColumnRenamed",
    # The text has the clause, where Spark 3.5 prints its condition as an argument.
    r"^driver: SUM\(a\) FILTER",
]


def by_name(text):
    return dict(line.split(" => ", 1) for line in text.splitlines())


@pytest.mark.parametrize("step", [5, pytest.param(1, marks=pytest.mark.wide)])
def test_cases_have_the_results_of_a_local_spark(binary, tmp_path, step):
    done = run(binary, tmp_path, "--fresh", PROGRAM / "main.py", str(step), seconds=600)
    assert done.returncode == 0, done.stderr
    expected = by_name(ANSWERS.read_text("utf-8") + (ANSWERS_4.read_text("utf-8") if VERSION >= (4, 0) else ""))
    seen = {name: result for name, result in by_name(done.stdout).items() if not any(re.search(pattern, name) for pattern in DIFFERENCES)}
    assert seen == {name: expected[name] for name in seen}
    assert len(seen) >= 300 // step


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        lines = subprocess.check_output([sys.executable, PROGRAM / "main.py", "1"], cwd=folder, encoding="utf-8").splitlines(keepends=True)
    known = set(ANSWERS.read_text("utf-8").splitlines(keepends=True)) if VERSION >= (4, 0) else set()
    (ANSWERS_4 if VERSION >= (4, 0) else ANSWERS).write_text("".join(line for line in lines if line not in known), "utf-8")
