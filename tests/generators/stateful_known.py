"""Where Andiron's answers to the cases of stateful_cases.py differ from Spark 3.5's, and why."""

from typing import NamedTuple


class Known(NamedTuple):
    """In the cases whose names match `cases`, `text` is replaced in the lines of both systems before they are compared."""

    reason: str
    cases: str
    text: str
    replacement: str = ""


KNOWN = [
    Known("Spark 3.5 has no name for this operator; Andiron uses that of Spark 4", "session", "defaultName|sessionWindowStateStoreSaveExec"),
    Known("Spark 3.5 has no class for most of these errors; Andiron has that of 4.x", "", r"(?<=Exception: )\[\w[\w.]+\] |\.? SQLSTATE: \w+$|\.$"),
]
