"""Installs a package into a new virtual environment, and checks that the README's program prints what the README shows."""
import argparse
import re
import subprocess
import tempfile
import time
import venv
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def install(package: str, programs: Path) -> None:
    if re.search(r"-(linux-gnu|darwin)\.tar\.gz$", package):
        subprocess.run(["tar", "-xzf", package, "--strip-components=1", "-C", programs], check=True)
        [extra] = re.findall(r"^spark = .*", (ROOT / "pyproject.toml").read_text(), re.MULTILINE)
        requirements = re.findall(r'"(.*?)"', extra)
    else:
        url = package if "://" in package else Path(package).resolve().as_uri()
        requirements = [f"andiron[spark] @ {url}"]
    # From its cache, pip would take the wheel of an earlier sdist that had the same path.
    subprocess.run([programs / "pip", "install", "--quiet", "--no-cache-dir", *requirements], check=True)


def main(folder: Path) -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("package", help="a wheel, an sdist, an archive of the binary, or a URL such as git+file://localhost/PATH")
    package = parser.parse_args().package

    readme = (ROOT / "README.md").read_text()
    [program] = re.findall(r"```python\n(# payments\.py\n.*?)```", readme, re.DOTALL)
    [expected] = re.findall(r"\$ andiron run payments\.py\n(.*?)```", readme, re.DOTALL)
    (folder / "payments.py").write_text(program)
    venv.create(folder / "venv", with_pip=True, symlinks=True)
    programs = folder / "venv/bin"

    began = time.monotonic()
    install(package, programs)
    # Neither Rust nor Java is on this path.
    environment = {"PATH": str(programs), "HOME": str(folder)}
    printed = subprocess.check_output([programs / "andiron", "run", "--fresh", "payments.py"], cwd=folder, env=environment, text=True)
    if printed.strip() != expected.strip():
        raise SystemExit(f"{package}: the program printed\n{printed}")
    print(f"{package}: the README's result after {time.monotonic() - began:.0f} s")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        main(Path(scratch))
