"""The server's description of a call: `Call` in `spec.rs`."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

# Values of PySpark's `PythonEvalType`, of which older versions lack some.
PLAIN_UDF, ARROW_OPTIMIZED_UDF = 100, 101
PLAIN_UDTF, ARROW_OPTIMIZED_UDTF, ARROW_UDTF = 300, 301, 302
# From the kind of an aggregate function to its kind over a window.
OVER_WINDOW = {202: 203, 252: 253}
# From a kind of `transformWithState` with an initial state to the kind without one.
WITHOUT_INITIAL_STATE = {212: 211, 214: 213}
# The kinds that get all columns as one struct: `mapInPandas`, `mapInArrow` and the two forms of `applyInArrow`.
TAKE_A_STRUCT = (205, 207, 209, 215)


@dataclass
class Call:
    name: str
    mode: dict[str, Any]
    grouping: dict[str, Any] | None
    eval_type: int
    inner_lengths: list[int]
    python_version: str
    includes: list[str]
    input_type: str
    keywords: list[str | None]
    return_type: str
    settings: dict[str, str]
    zone: str
    profile_id: int | None

    def is_set(self, key: str, default: str = "false") -> bool:
        return self.settings.get(key, default).lower() == "true"
