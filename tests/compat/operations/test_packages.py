"""The files of a release, with a small program in the place of the binary."""
import hashlib
import pathlib
import shutil
import subprocess
import sys
import tarfile
import zipfile

import pytest

pytestmark = [pytest.mark.kafka, pytest.mark.wide]

ROOT = pathlib.Path(__file__).resolve().parents[3]


def test_each_package_has_the_licences_and_a_checksum(tmp_path):
    tools, notices, out = tmp_path / "venv/bin", tmp_path / "LICENSES-THIRD-PARTY", tmp_path / "out"
    subprocess.run([sys.executable, "-m", "venv", tools.parent], check=True)
    subprocess.run([tools / "pip", "install", "--constraint", ROOT / "tests/requirements/dist.txt", "maturin", "wheel", "auditwheel"], check=True)
    notices.write_text("notices")
    out.mkdir()
    subprocess.run([tools / "python", ROOT / "xtask/dist/pack.py", shutil.which("true"), notices, out, "test-linux-gnu"], check=True)

    licences = []
    for package in sorted([*out.glob("*.whl"), *out.glob("*.tar.gz")]):
        assert pathlib.Path(f"{package}.sha256").read_text().split() == [hashlib.sha256(package.read_bytes()).hexdigest(), package.name]
        with zipfile.ZipFile(package) if package.suffix == ".whl" else tarfile.open(package) as files:
            names = files.namelist() if package.suffix == ".whl" else files.getnames()
        licences.append({path.name for path in map(pathlib.PurePath, names) if path.name.startswith("LICENSE") and len(path.parts) <= 3})
    own = {"LICENSE", "LICENSE-DATA"}
    assert licences == [own | {notices.name}, own | {notices.name}, own]
