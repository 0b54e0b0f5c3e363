"""What the pandas API of PySpark 3.5 asks of the JVM even over Spark Connect."""
from __future__ import annotations

import math
from typing import Any

import numpy
from pyspark.pandas.data_type_ops.datetime_ops import DatetimeNTZOps
from pyspark.pandas.plot import core as plots
from pyspark.sql.connect import functions as F
from pyspark.sql.connect import plan
from pyspark.sql.connect.dataframe import DataFrame

from andiron_run.v3_5_protocol import encoded

# The field of Relation. Those of AsOfJoin are in crates/spark/data/plan/proto.
AS_OF_JOIN = 39


class AsOfJoin(plan.Join):
    def __init__(self, left: Any, right: Any, on: Any, columns: dict[int, Any], options: bytes) -> None:
        super().__init__(left, right, on, None)
        self.columns, self.options = columns, options

    def plan(self, session: Any) -> Any:
        relation = super().plan(session)
        join = relation.join
        messages = {1: join.left, 2: join.right, **{number: column.to_plan(session) for number, column in self.columns.items()}}
        if join.HasField("join_condition"):
            messages[5] = join.join_condition
        fields = [encoded(number, message.SerializeToString()) for number, message in messages.items()]
        fields += [encoded(6, name.encode()) for name in join.using_columns]
        relation.ClearField("join")
        relation.MergeFromString(encoded(AS_OF_JOIN, b"".join(fields) + self.options))
        return relation


def join_as_of(self: Any, other: Any, leftAsOfColumn: Any, rightAsOfColumn: Any, on: Any = None, how: str | None = None, *,
               tolerance: Any = None, allowExactMatches: bool = True, direction: str = "backward") -> Any:
    times = [(3, self, leftAsOfColumn), (4, other, rightAsOfColumn)]
    columns = {number: frame[time] if isinstance(time, str) else time for number, frame, time in times}
    if tolerance is not None:
        columns[8] = tolerance
    options = encoded(7, (how or "inner").encode()) + encoded(9, int(allowExactMatches)) + encoded(10, direction.encode())
    return DataFrame.withPlan(AsOfJoin(self._plan, other._plan, on, columns, options), self._session)


def compute_kde(sdf: Any, bw_method: Any = None, ind: Any = None) -> Any:
    """The density of the first column at the points `ind`, with a Gaussian kernel."""
    if not isinstance(bw_method, (int, float)):
        raise AssertionError("'bw_method' must be set as a scalar number.")
    pairs = sdf.toDF("x").select("x", F.posexplode(F.lit([float(point) for point in ind])))
    kernel = F.exp(-F.pow((F.col("col") - F.col("x")) / bw_method, 2) / 2) / (bw_method * math.sqrt(2 * math.pi))
    return numpy.array([density for _, density in sorted(pairs.groupBy("pos").agg(F.avg(kernel)).collect())])


def adapt() -> None:
    DataFrame._joinAsOf = join_as_of
    DatetimeNTZOps._cast_spark_column_timestamp_to_long = lambda self, scol: F.call_udf("timestamp_ntz_to_long", scol)
    plots.KdePlotBase.compute_kde = staticmethod(compute_kde)
