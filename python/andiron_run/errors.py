"""What is refused, always with the way that works."""
from pyspark.errors import PySparkNotImplementedError


def refused(what: str, instead: str) -> PySparkNotImplementedError:
    """The error for a part of Spark that needs a JVM or RDDs."""
    return PySparkNotImplementedError(f"{what} is not available under `andiron run`, which has DataFrames but no RDDs and no JVM: {instead}")
