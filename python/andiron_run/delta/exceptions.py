"""The conflicts between writers of a table."""
from __future__ import annotations

from typing import Any

from pyspark.errors.exceptions.connect import SparkConnectGrpcException
from pyspark.sql.connect.client import core


class DeltaConcurrentModificationException(SparkConnectGrpcException):
    """Any conflict with another writer's commit."""


class ConcurrentAppendException(DeltaConcurrentModificationException):
    """The other writer has added files to what was read."""


class ConcurrentDeleteDeleteException(DeltaConcurrentModificationException):
    """Both have removed the same file."""


class ConcurrentDeleteReadException(DeltaConcurrentModificationException):
    """The other writer has removed a file that was read."""


class ConcurrentTransactionException(DeltaConcurrentModificationException):
    """Both have the same `txnAppId` or query id."""


class ConcurrentWriteException(DeltaConcurrentModificationException):
    """The other writer's commit cannot be read."""


class MetadataChangedException(DeltaConcurrentModificationException):
    """The other writer has changed the schema or the properties."""


class ProtocolChangedException(DeltaConcurrentModificationException):
    """The other writer has changed the protocol, or created the table."""


CONFLICTS = {f"io.delta.exceptions.{kind.__name__}": kind for kind in DeltaConcurrentModificationException.__subclasses__()}
convert = core.convert_exception


def convert_conflict(info: Any, *arguments: Any, **keywords: Any) -> Any:
    error = convert(info, *arguments, **keywords)
    error.__class__ = CONFLICTS.get(info.reason, type(error))
    return error


core.convert_exception = convert_conflict
