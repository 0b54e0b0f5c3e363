"""Runs the cases of isolated_stores.py in a network namespace that has only loopback, where no fault can reach a real metadata service."""
import os
import pathlib
import subprocess
import sys

import pytest
from peers import needs

pytestmark = pytest.mark.spark

UNSHARE = ["unshare", "--map-root-user", "--net"]


def test_credentials_and_answers_of_stores(tmp_path):
    needs("A network namespace", "unshare")
    if subprocess.run([*UNSHARE, "true"], capture_output=True).returncode:
        pytest.skip(f"this machine does not allow: {' '.join(UNSHARE)}")

    cases = pathlib.Path(__file__).with_name("isolated_stores.py")
    done = subprocess.run([*UNSHARE, sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", f"--basetemp={tmp_path / 'cases'}", cases],
                          env={name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")},
                          capture_output=True, text=True, timeout=600)
    assert done.returncode == 0, done.stdout + done.stderr
