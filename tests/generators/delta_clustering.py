"""The histories of delta_maintenance.py on tables with CLUSTER BY."""

from __future__ import annotations

from typing import Any

import delta_maintenance
from delta_histories import Answer
from delta_maintenance import MAPPED, SPARK_SETTINGS, Maintained, listed, run
from delta_statements import Step
from harness import Difference

__all__ = ["SPARK_SETTINGS", "run"]

CASES, SAMPLE = 30, range(15)


class Clustered(Maintained):
    def cluster_by(self) -> str:
        return f"CLUSTER BY ({self.one('k', 'n', 'k, n', 'n, k')})"

    def change_clustering(self) -> Step:
        return {"sql": "ALTER TABLE {table} " + self.one(self.cluster_by(), self.cluster_by(), "CLUSTER BY NONE", "DROP COLUMN n")}

    def steps(self) -> list[Step]:
        properties = self.one(MAPPED, {"delta.checkpointInterval": "2"})
        self.is_mapped, self.named, self.partitioned = properties == MAPPED, False, False
        create = f"CREATE TABLE {{table}} USING delta {self.cluster_by()} TBLPROPERTIES {listed(properties)} AS {self.rows(self.schema, 4, 0.3)}"
        kinds = [self.change_clustering, self.optimize, self.insert, self.merge, self.update, self.save, self.alter]
        return [{"sql": create}, *(make() for make in self.random.choices(kinds, [4, 4, 2, 1, 1, 1, 1], k=4))]


def generate(seed: int) -> dict[str, Any]:
    return {"name": None, "steps": Clustered(seed).steps()}


def comparable(answer: Answer) -> Answer:
    """Delta 3.2 leaves the columns of CREATE TABLE AS SELECT in a property, and does not list what `minWriterVersion` implies."""
    answer = {**answer, "properties": {key: value for key, value in answer.get("properties", {}).items() if key != "clusteringColumns"}}
    if "details" in answer:
        *details, features = answer["details"]
        answer["details"] = [*details, [name for name in features if name not in ("changeDataFeed", "checkConstraints", "generatedColumns")]]
    return answer


def difference(case: dict[str, Any], expected: list[Answer], actual: list[Answer]) -> Difference | None:
    return delta_maintenance.difference(case, list(map(comparable, expected)), list(map(comparable, actual)))
