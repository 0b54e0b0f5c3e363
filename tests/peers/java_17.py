"""Java 17, for the peers that do not run on the machine's Java, and for Apache Spark, whose recorded answers have its formats."""
from __future__ import annotations

import os
import pathlib
import subprocess

from fetch import conda_package


def home() -> pathlib.Path:
    return conda_package("openjdk", "17") / "lib/jvm"


def program(name: str = "java") -> str:
    return str(home() / "bin" / name)


def compile_for_spark(source: pathlib.Path, spark_home: str, folder: pathlib.Path | str) -> None:
    subprocess.run([program("javac"), "-proc:none", "-cp", f"{spark_home}/jars/*", "-d", folder, source], check=True)


def use_for_spark() -> None:
    """Spark's scripts read JAVA_HOME. `java` on the path stays the machine's."""
    os.environ["JAVA_HOME"] = str(home())
