"""The package `delta` of delta-spark, without a JVM. Programs import it by that name."""
from .pip_utils import configure_spark_with_delta_pip
from .tables import DeltaTable

__all__ = ["DeltaTable", "configure_spark_with_delta_pip"]
