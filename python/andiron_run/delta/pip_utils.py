"""The set-up of a session for Delta."""
from __future__ import annotations

from typing import Any


def configure_spark_with_delta_pip(spark_session_builder: Any, extra_packages: list[str] | None = None) -> Any:
    """Changes nothing: Delta is built in."""
    if not hasattr(spark_session_builder, "getOrCreate"):
        raise TypeError(f"The argument must be a SparkSession builder, not {type(spark_session_builder)}.")
    return spark_session_builder
