"""Shared code is in plain modules, which tests import by their bare names."""
import collections
import pathlib
import re

import pytest

pytestmark = pytest.mark.kafka

ROOT = pathlib.Path(__file__).resolve().parents[3]
TEST_IMPORT = re.compile(r"^ *(?:from|import) (?:[\w.]*\.|[\w.]+ import )?(test_\w+)", re.MULTILINE)


def test_no_module_imports_a_test_module():
    """The files that ruff excludes are not edited, so their helpers stay in them."""
    listed = re.search(r"extend-exclude = \[(.*?)\]", (ROOT / "pyproject.toml").read_text(), re.DOTALL)[1]
    allowed = re.findall(r"/(test_\w+)\.py", listed)
    paths = [path for folder in ("tests", "benches") for path in (ROOT / folder).rglob("*.py")]
    found = [f"{path.relative_to(ROOT)} imports {name}" for path in paths for name in TEST_IMPORT.findall(path.read_text()) if name not in allowed]
    assert not found, "move the shared code to tests/compat/support, or to a plain module beside the tests"


def test_no_module_hides_another_of_its_name(pytestconfig):
    counts = collections.Counter(path.name for folder in pytestconfig.getini("pythonpath") for path in folder.glob("*.py"))
    assert [name for name, count in counts.items() if count > 1] == []
