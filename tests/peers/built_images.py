"""Builds the Dockerfile with buildah, over base images that are made of a Debian from debootstrap. Needs root."""
from __future__ import annotations

import json
import os
import pathlib
import re
import shutil
import subprocess

from containers import PATH, ROOT, Image, debian_root
from fetch import Missing, needs

AUTHORITIES = "/etc/ssl/certs/ca-certificates.crt"


class Builder:
    """Keeps its images in `folder`, and pulls none."""

    def __init__(self, binary: str, folder: pathlib.Path) -> None:
        if os.geteuid():
            raise Missing("only root can build the images")
        needs("The build of the images", "buildah", "strip", "unshare", "nsenter", "ip")
        self.folder = folder

        (folder / "release").mkdir()
        subprocess.run(["strip", "-o", folder / "release/andiron", binary], check=True)
        shutil.copy(ROOT / "LICENSE", folder / "release")
        (folder / "pip.conf").write_text("[global]\ncert = /etc/authorities.crt\n")

        base = self.buildah("from", "scratch")
        subprocess.run(["cp", "-aT", debian_root("bookworm"), self.buildah("mount", base)], check=True)
        self.buildah("run", "--isolation=chroot", base, "/usr/bin/apt-get", "clean")
        self.buildah("config", "--env", f"PATH={PATH}", base)
        self.buildah("commit", "--rm", "--format=docker", base, "debian:bookworm-slim")

    def buildah(self, *words: object) -> str:
        storage = ["--storage-driver=vfs", f"--root={self.folder}/storage", f"--runroot={self.folder}/run"]
        # The cache mounts are in TMPDIR.
        return subprocess.check_output(["buildah", *storage, *map(str, words)], env={**os.environ, "TMPDIR": str(self.folder)}, text=True).strip()

    def build(self, tag: str, *options: str) -> BuiltImage:
        """With the given binary in the place of the build stage."""
        return self.run_dockerfile(tag, f"--build-context=build={self.folder}/release", *options)

    def compile(self, tag: str, *options: str) -> BuiltImage:
        """With the build stage, whose base has Debian's C compiler and this machine's Rust."""
        [name] = re.findall(r"^FROM (rust:\S+)", (ROOT / "Dockerfile").read_text(), re.MULTILINE)
        base = self.buildah("from", "--pull-never", "debian:bookworm-slim")
        self.buildah("run", "--isolation=chroot", base, "sh", "-c", "apt-get update && apt-get install --yes --no-install-recommends gcc libc6-dev")
        variables = [f"PATH=/opt/rust/bin:{PATH}", "CARGO_HOME=/usr/local/cargo", "CARGO_HTTP_CAINFO=/etc/authorities.crt"]
        self.buildah("config", *(f"--env={variable}" for variable in variables), base)
        self.buildah("commit", "--rm", "--format=docker", base, name)

        toolchain = subprocess.check_output(["rustc", "--print=sysroot"], cwd=ROOT, text=True).strip()
        return self.run_dockerfile(tag, f"--volume={toolchain}:/opt/rust:ro", *options)

    def run_dockerfile(self, tag: str, *options: str) -> BuiltImage:
        # pip and cargo trust what this machine trusts.
        mounts = [f"--volume={AUTHORITIES}:/etc/authorities.crt:ro", f"--volume={self.folder}/pip.conf:/etc/pip.conf:ro"]
        self.buildah("build", "--isolation=chroot", "--pull-never", "--format=docker", *mounts, "--tag", tag, *options, ROOT)
        root = self.buildah("mount", self.buildah("from", "--pull-never", tag))
        return BuiltImage(pathlib.Path(root), self.buildah("inspect", "--type=image", tag))


class BuiltImage(Image):
    def __init__(self, root: pathlib.Path, inspected: str) -> None:
        config = json.loads(inspected)["Docker"]["config"]
        [volume] = config["Volumes"]
        self.layers = [root]
        self.environment = dict(pair.split("=", 1) for pair in config["Env"])
        self.config = {"USER": config["User"], "WORKDIR": config["WorkingDir"], "VOLUME": volume,
                       "ENTRYPOINT": json.dumps(config["Entrypoint"]), "CMD": json.dumps(config["Cmd"]),
                       "HEALTHCHECK": f" CMD {json.dumps(config['Healthcheck']['Test'][1:])}"}
