"""Packs a binary as a wheel and as an archive, and the commit as an sdist. `cargo xtask dist` runs this."""
from __future__ import annotations

import argparse
import hashlib
import platform
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TOOLS = Path(sys.executable).parent


def output(*command: str | Path) -> str:
    return subprocess.check_output(command, cwd=ROOT, text=True).strip()


def copy(source: Path, target: Path, mode: int = 0o644) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(source, target)
    target.chmod(mode)


def pack_wheel(dist_info: Path, binary: Path, notices: Path) -> Path:
    """Has the layout of the wheel that `pip install .` builds. Maturin itself packs only what it has compiled."""
    content = dist_info.parent
    copy(binary, dist_info.with_suffix(".data") / "scripts/andiron", 0o755)
    copy(notices, dist_info / "licenses" / notices.name)
    for name in output("git", "ls-files", "python/andiron", "python/andiron_run").splitlines():
        copy(ROOT / name, content / Path(name).relative_to("python"))
    output(TOOLS / "wheel", "pack", content, "--dest-dir", content.parent)
    return next(content.parent.glob("*.whl"))


def linux_tag(wheel: Path, glibc: str | None) -> str:
    """The tag for this glibc, or else for the oldest that suffices. Exits if the binary needs a newer one, or other libraries."""
    report = " ".join(output(TOOLS / "auditwheel", "show", wheel).split())
    found = re.search(r'consistent with the following platform tag: "manylinux_2_(\d+)_', report)
    if found is None:
        sys.exit(f"the binary fits no manylinux tag: {report}")
    needed = int(found[1])
    promised = int(glibc.removeprefix("2.")) if glibc else needed
    if needed > promised:
        sys.exit(f"the binary needs glibc 2.{needed}, but a release must run with {glibc}")
    return f"manylinux_2_{promised}_{platform.machine()}"


def pack_archive(name: str, binary: Path, notices: Path, out: Path) -> Path:
    path = out / f"{name}.tar.gz"
    files = {"andiron": binary, **{licence.name: licence for licence in sorted(ROOT.glob("LICENSE*"))}, notices.name: notices}
    with tarfile.open(path, "w:gz", compresslevel=6) as archive:
        for file_name, source in files.items():
            entry = tarfile.TarInfo(f"{name}/{file_name}")
            entry.size = source.stat().st_size
            entry.mtime = int(source.stat().st_mtime)
            entry.mode = 0o755 if source == binary else 0o644
            with source.open("rb") as content:
                archive.addfile(entry, content)
    return path


def pack_sdist(dist_info: Path, scratch: Path, out: Path) -> Path:
    """Has the whole workspace, which Cargo.lock describes."""
    path = out / f"{dist_info.stem}.tar.gz"
    copy(dist_info / "METADATA", scratch / "PKG-INFO")
    output("git", "archive", f"--prefix={dist_info.stem}/", f"--add-file={scratch / 'PKG-INFO'}", f"--output={path}", "HEAD")
    return path


def main(scratch: Path) -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for name in "binary", "notices", "out":
        parser.add_argument(name, type=lambda text: Path(text).resolve())
    parser.add_argument("target")
    parser.add_argument("--glibc", help="the oldest supported version")
    parser.add_argument("--macos", help="the oldest supported version")
    given = parser.parse_args()

    output(TOOLS / "maturin", "pep517", "write-dist-info", "--metadata-directory", scratch / "wheel")
    [dist_info] = (scratch / "wheel").iterdir()
    wheel = pack_wheel(dist_info, given.binary, given.notices)
    tag = f"macosx_{given.macos.replace('.', '_')}_{platform.machine()}" if given.macos else linux_tag(wheel, given.glibc)
    tagged = output(TOOLS / "wheel", "tags", "--platform-tag", tag, wheel)
    shutil.move(scratch / tagged, given.out)

    archive = pack_archive(f"{dist_info.stem}-{given.target}", given.binary, given.notices, given.out)
    for path in given.out / tagged, archive, pack_sdist(dist_info, scratch, given.out):
        Path(f"{path}.sha256").write_text(f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}\n")
        print(f"{path.stat().st_size / 1e6:6.1f} MB  {path}")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        main(Path(folder))
