"""python/andiron_run reads frames and bytecode in one module, which checks its probes."""
import pathlib
import re
import runpy

import pytest

pytestmark = pytest.mark.spark

PACKAGE = pathlib.Path(__file__).resolve().parents[3] / "python/andiron_run"
SOURCES = {file.name: file.read_text("utf-8") for file in PACKAGE.rglob("*.py") if file.name != "probes.py"}
PROBES = runpy.run_path(str(PACKAGE / "probes.py"))


def test_the_probes_are_right_on_known_code_also_once_python_has_optimized_it(capsys):
    assert all(PROBES["answers_are_right"]() for _ in range(2000))
    PROBES["check"]()
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize("renamed", ["CALL", "POP_TOP"])
def test_a_python_with_other_instructions_gives_a_warning(monkeypatch, capsys, renamed):
    names = PROBES["check"].__globals__
    monkeypatch.setitem(names, "opname", [name.replace(renamed, "OTHER") for name in names["opname"]])
    PROBES["check"]()
    assert "has unknown bytecode" in capsys.readouterr().err


def test_there_is_no_further_probe():
    reads_frames = re.compile(r"_getframe|\bf_(back|code|globals|lasti|locals)\b|import (dis|opcode)\b|inspect\.(stack|currentframe)|extract_stack")
    assert [name for name, text in SOURCES.items() if reads_frames.search(text)] == []
    uses = {name: found for name, text in SOURCES.items() if (found := re.findall(r"(?<![\w.])(callers?|is_calling|is_discarding)\(", text))}
    assert uses == {"analysis.py": ["callers"], "calls.py": ["caller", "is_calling", "is_discarding", "caller"],
                    "jvm.py": ["is_calling", "callers"], "values.py": ["caller"]}
