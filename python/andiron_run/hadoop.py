"""Hadoop's `FileSystem` for local files: testing, listing, making, moving and deleting paths, and their streams."""
from __future__ import annotations

import contextlib
import os
import re
import shutil
import stat
from collections.abc import Iterable, Iterator
from typing import Any

from pyspark.errors import IllegalArgumentException

from andiron_run import launch
from andiron_run.errors import refused
from andiron_run.hadoop_path import URI, JavaError, Path, alternatives, name_pattern, normalized
from andiron_run.jvm import Java, Object, unavailable

IO, NOT_FOUND = "java.io.IOException", "java.io.FileNotFoundException"
EXISTS = "org.apache.hadoop.fs.FileAlreadyExistsException"
ROOT = Path("file:/")


def check_local(location: Path | URI) -> None:
    if location.scheme not in (None, "file"):
        raise refused(f"Hadoop's FileSystem for {location.scheme}:", "use spark.read and df.write, or the Python library of that store")


def local(path: Path) -> str:
    """The absolute name of a path."""
    if not isinstance(path, Path):
        raise TypeError(f"Hadoop's FileSystem takes a Path, not a {type(path).__name__}")
    if path.scheme not in (None, "file") or path.authority:
        raise IllegalArgumentException(f"Wrong FS: {path}, expected: file:///")
    return normalized(os.path.join(launch.directory(), path.path)).rstrip("/") or "/"


def checksum_of(name: str) -> str:
    """Hadoop keeps the checksums of a file that it has written beside it, and does not list them."""
    return os.path.join(os.path.dirname(name), f".{os.path.basename(name)}.crc")


def remove_checksum(name: str) -> None:
    with contextlib.suppress(FileNotFoundError, NotADirectoryError):
        os.remove(checksum_of(name))


class FileStatus(Object):
    def __init__(self, name: str) -> None:
        self.name, self.status = name, os.stat(name)

    def getPath(self) -> Path:
        return ROOT.with_path(self.name)

    def isDirectory(self) -> bool:
        return stat.S_ISDIR(self.status.st_mode)

    isDir = isDirectory

    def isFile(self) -> bool:
        return not self.isDirectory()

    def getLen(self) -> int:
        return self.status.st_size

    def getModificationTime(self) -> int:
        return self.status.st_mtime_ns // 1_000_000

    def toString(self) -> str:
        return f"FileStatus{{path={self.getPath()}; isDirectory={str(self.isDirectory()).lower()}; length={self.getLen()}}}"


def statuses(names: Iterable[str]) -> list[FileStatus]:
    """Those of the names that exist."""
    found = []
    for name in names:
        with contextlib.suppress(OSError):
            found.append(FileStatus(name))
    return found


def children(folder: str, hides_checksums: bool) -> list[FileStatus]:
    try:
        names = sorted(os.listdir(folder))
    except OSError as error:
        raise JavaError(IO, str(error)) from None
    return statuses(os.path.join(folder, name) for name in names if not (hides_checksums and name.startswith(".") and name.endswith(".crc")))


class RemoteIterator(Object):
    def __init__(self, items: Iterable[FileStatus]) -> None:
        self.rest = list(items)[::-1]

    def hasNext(self) -> bool:
        return bool(self.rest)

    def next(self) -> FileStatus:
        if not self.rest:
            raise JavaError("java.util.NoSuchElementException", "No more entries")
        return self.rest.pop()


def opened(name: str, mode: str) -> Any:
    try:
        return open(name, mode, buffering=0)
    except OSError as error:
        raise JavaError(NOT_FOUND, f"{error.filename} ({error.strerror})") from None


class FSDataInputStream(Object):
    def __init__(self, name: str) -> None:
        self.file = opened(name, "rb")

    def read(self) -> int:
        return next(iter(self.file.read(1)), -1)

    def readAllBytes(self) -> bytes:
        return self.file.read()

    def close(self) -> None:
        self.file.close()


def text_source(stream: FSDataInputStream, encoding: str = "utf-8") -> Java:
    """Scala's `Source.fromInputStream`"""
    return Java("BufferedSource", mkString=lambda: stream.readAllBytes().decode(encoding), close=stream.close)


class FSDataOutputStream(Object):
    def __init__(self, name: str, mode: str) -> None:
        self.file = opened(name, mode)

    def write(self, content: bytes | bytearray) -> None:
        self.file.write(content)

    def writeBytes(self, text: str) -> None:
        self.file.write(text.encode("utf-16-le")[::2])

    def flush(self) -> None:
        """Does nothing: nothing is buffered."""

    def close(self) -> None:
        self.file.close()


class FileSystem(Object):
    """`LocalFileSystem`, in the form that Spark has with Hive's classes: `rename` replaces no file."""

    has_checksums = True

    @classmethod
    def get(cls, *arguments: Any) -> FileSystem:
        """Takes a configuration, or a URI and a configuration."""
        uri = arguments[0] if len(arguments) > 1 else URI("")
        configuration = arguments[:2][-1]
        check_local(uri if uri.scheme else URI(configuration.get("fs.defaultFS")))
        return cls.getLocal(configuration)

    @classmethod
    def getLocal(cls, configuration: Any) -> FileSystem:
        if "ANDIRON_RUN_REMOTE" in os.environ:
            raise refused("Hadoop's FileSystem with --remote", "the server's files are reached with spark.read and df.write")
        return cls()

    def getRawFileSystem(self) -> FileSystem:
        return RawLocalFileSystem()

    getRaw = getRawFileSystem

    def getScheme(self) -> str:
        return "file"

    def getUri(self) -> URI:
        return URI("file:///")

    def getWorkingDirectory(self) -> Path:
        return ROOT.with_path(launch.directory())

    def makeQualified(self, path: Path) -> Path:
        return ROOT.with_path(local(path))

    def close(self) -> None:
        """Does nothing: a closed local file system stays usable."""

    def exists(self, path: Path) -> bool:
        return os.path.exists(local(path))

    def isDirectory(self, path: Path) -> bool:
        return os.path.isdir(local(path))

    def isFile(self, path: Path) -> bool:
        return os.path.isfile(local(path))

    def getFileStatus(self, path: Path) -> FileStatus:
        if not self.exists(path):
            raise JavaError(NOT_FOUND, f"File {path} does not exist")
        return FileStatus(local(path))

    def listStatus(self, path: Path) -> list[FileStatus]:
        status = self.getFileStatus(path)
        return children(status.name, self.has_checksums) if status.isDirectory() else [status]

    def listStatusIterator(self, path: Path) -> RemoteIterator:
        return RemoteIterator(self.listStatus(path))

    listLocatedStatus = listStatusIterator

    def walk(self, path: Path) -> Iterator[FileStatus]:
        for status in self.listStatus(path):
            yield status
            if status.isDirectory():
                yield from self.walk(status.getPath())

    def listFiles(self, path: Path, recursive: bool) -> RemoteIterator:
        return RemoteIterator(filter(FileStatus.isFile, self.walk(path) if recursive else self.listStatus(path)))

    def getContentSummary(self, path: Path) -> Java:
        found = list(self.walk(path))
        lengths = [status.getLen() for status in found if status.isFile()]
        folders = len(found) - len(lengths) + self.isDirectory(path)
        return Java("ContentSummary", getLength=lambda: sum(lengths), getSpaceConsumed=lambda: sum(lengths),
                    getFileCount=lambda: len(lengths), getDirectoryCount=lambda: folders)

    def globStatus(self, pattern: Path) -> list[FileStatus] | None:
        """None for a missing path without wildcards."""
        local(pattern)
        patterns, found, has_wildcard = alternatives(pattern.path), [], False
        for whole in patterns:
            names = ["/"]
            for part in filter(None, local(pattern.with_path(whole)).split("/")):
                regex = name_pattern(part)
                if regex is None:
                    names = [os.path.join(name, re.sub(r"\\(.)", r"\1", part)) for name in names]
                else:
                    has_wildcard = True
                    inside = (child.name for name in names if os.path.isdir(name) for child in children(name, self.has_checksums))
                    names = [name for name in inside if regex.fullmatch(os.path.basename(name))]
            found += names
        return statuses(sorted(found)) or ([] if has_wildcard or len(patterns) > 1 else None)

    def mkdirs(self, path: Path) -> bool:
        name, parent = local(path), path.getParent()
        if parent is not None and self.isFile(parent):
            raise JavaError("org.apache.hadoop.fs.ParentNotDirectoryException", f"Parent path is not a directory: {parent}")
        if os.path.isfile(name):
            raise JavaError(EXISTS, f"Destination exists and is not a directory: {os.path.realpath(name)}")
        if parent is None or self.exists(parent) or self.mkdirs(parent):
            with contextlib.suppress(OSError):
                os.mkdir(name)
        return os.path.isdir(name)

    def make_parent(self, path: Path) -> None:
        parent = path.getParent()
        if parent is not None and not self.mkdirs(parent):
            raise JavaError(IO, f"Mkdirs failed to create {parent}")

    def create(self, path: Path, overwrite: bool = True) -> FSDataOutputStream:
        self.make_parent(path)
        if not overwrite and self.exists(path):
            raise JavaError(EXISTS, f"File already exists: {path}")
        stream = FSDataOutputStream(local(path), "wb")
        remove_checksum(local(path))
        return stream

    def append(self, path: Path) -> FSDataOutputStream:
        if self.has_checksums:
            raise JavaError("java.lang.UnsupportedOperationException", "Append is not supported by ChecksumFileSystem")
        return FSDataOutputStream(self.getFileStatus(path).name, "ab")

    def open(self, path: Path) -> FSDataInputStream:
        return FSDataInputStream(self.getFileStatus(path).name)

    def createNewFile(self, path: Path) -> bool:
        is_new = not self.exists(path)
        if is_new:
            self.create(path, False).close()
        return is_new

    def delete(self, path: Path, recursive: bool = True) -> bool:
        name = local(path)
        try:
            if not os.path.isdir(name):
                remove_checksum(name)
            elif not recursive and os.listdir(name):
                raise JavaError(IO, f"Directory {name} is not empty")
            (shutil.rmtree if os.path.isdir(name) and not os.path.islink(name) else os.remove)(name)
        except OSError:
            return False
        return True

    def rename(self, source: Path, target: Path) -> bool:
        if self.isFile(target):
            return False
        is_file = not self.isDirectory(source)
        if is_file and self.isDirectory(target):
            target = Path(target, source.getName())
        try:
            os.rename(local(source), local(target))
        except OSError:
            target = self.move(source, target)
        if is_file:
            remove_checksum(local(source))
            remove_checksum(local(target))
        return True

    def move(self, source: Path, target: Path) -> Path:
        """What Hadoop does when the system cannot rename: it makes missing folders, and moves into one that exists."""
        is_file = self.getFileStatus(source).isFile()
        if self.isDirectory(target):
            target = Path(target, source.getName())
        if is_file:
            self.make_parent(target)
            if self.isDirectory(target):
                raise JavaError(NOT_FOUND, f"{local(target)} (Is a directory)")
        elif f"{local(target)}/".startswith(f"{local(source)}/"):
            place = "itself." if local(source) == local(target) else f"its subdirectory {target}"
            raise JavaError(IO, f"Cannot copy {self.makeQualified(source)} to {place}")
        else:
            self.mkdirs(target)
        try:
            if is_file:
                shutil.move(local(source), local(target))
            else:
                for name in sorted(os.listdir(local(source))):
                    self.move(source.with_path(f"{source.path}/{name}"), target.with_path(f"{target.path}/{name}"))
                os.rmdir(local(source))
        except OSError as error:
            raise JavaError(IO, str(error)) from None
        return target


class RawLocalFileSystem(FileSystem):
    """Lists the files of checksums too, and appends. Its `rename` replaces a file."""

    has_checksums = False

    def rename(self, source: Path, target: Path) -> bool:
        try:
            os.rename(local(source), local(target))
        except OSError:
            self.move(source, target)
        return True


def is_instance(name: str, value: Any) -> bool:
    """Py4J's `TypeUtil.isInstanceOf`, for file systems."""
    if not isinstance(value, FileSystem):
        raise unavailable(f"is_instance_of for a {type(value).__name__}")
    own = ["LocalFileSystem", "ChecksumFileSystem", "FilterFileSystem"] if value.has_checksums else ["RawLocalFileSystem"]
    return name in ["java.lang.Object", *(f"org.apache.hadoop.fs.{kind}" for kind in ["FileSystem", *own])]
