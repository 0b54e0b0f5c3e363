"""The cases of a costly file take turns, and the CPU time of each file is reported."""
import os
import pathlib
import re
import subprocess
import sys

import pytest

pytestmark = pytest.mark.kafka

CASES = """
import pytest

@pytest.mark.parametrize("name", ["a", pytest.param("long", marks=pytest.mark.wide), "b", "c", "d"])
def test_case(name):
    pass
"""
BUSY_CHILD = """
import subprocess, sys

def test_child():
    subprocess.run([sys.executable, "-c", "import time\\nwhile time.process_time() < 1: pass"], check=True)
"""


def run_pytest(folder, *arguments):
    variables = {**os.environ, "PYTHONPATH": str(pathlib.Path(__file__).parent), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-p", "rotation", "-p", "cpu_times", *arguments]
    return subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True, check=True).stdout


def test_three_rotations_run_each_case_of_a_rotating_file_once(tmp_path):
    for name in "costly", "cheap":
        (tmp_path / f"test_{name}.py").write_text(CASES)

    turns = []
    for rotation in 7, 8, 9:
        listed = run_pytest(tmp_path, "--collect-only", "-q", "-m", "not wide", "--rotate=test_costly.py", f"--rotation={rotation}")
        assert re.findall(r"test_cheap.py::test_case\[(\w+)\]", listed) == ["a", "b", "c", "d"]
        turns.append(re.findall(r"test_costly.py::test_case\[(\w+)\]", listed))
    assert sorted(turns) == [["a", "d"], ["b"], ["c"]]


def test_a_file_is_charged_for_its_children_and_not_for_waiting(tmp_path):
    (tmp_path / "test_busy.py").write_text(BUSY_CHILD)
    (tmp_path / "test_idle.py").write_text("import time\ndef test_wait(): time.sleep(1)")
    run_pytest(tmp_path, "--file-times=times")
    seconds = {name: int(number) for number, name in map(str.split, (tmp_path / "times").read_text().splitlines())}
    assert seconds.keys() == {"collection", "test_busy.py", "test_idle.py"}
    assert seconds["test_busy.py"] == 1
    assert seconds["test_idle.py"] == 0
