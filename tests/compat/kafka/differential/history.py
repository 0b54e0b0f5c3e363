"""A history is a seeded series of requests, of which the later ones depend on the responses to the earlier."""
from __future__ import annotations

import random
from typing import Any, ClassVar

from . import steps
from .session import Session


class History:
    """`FEATURES` are drawn for each seed. A subclass has `begin`, `actions` and `end`, and notes what is to be compared."""

    FEATURES: ClassVar[tuple[str, ...]] = ()
    LENGTH = 40

    def __init__(self, seed: int) -> None:
        self.random = random.Random(f"{type(self).__name__} {seed}")
        self.features = [feature for feature in self.FEATURES if self.random.random() < 0.3]
        self.label = f"{seed} ({', '.join(self.features)})"
        self.steps: list[tuple[str, Any]] = []

    def run(self, session: Session) -> list[tuple[str, Any]]:
        """What was asked and answered in each step."""
        self.session = session
        self.begin()
        for _ in range(self.LENGTH):
            self.random.choice(self.actions())()
        self.end()
        for request in session.cleanup:
            session.call(*request)
        return self.steps

    def begin(self) -> None:
        raise NotImplementedError

    def actions(self) -> list[Any]:
        raise NotImplementedError

    def end(self) -> None:
        raise NotImplementedError

    def featured(self, **actions: Any) -> list[Any]:
        return [action for feature, action in actions.items() if feature in self.features]

    def note(self, asked: str, answer: Any = None) -> None:
        self.steps.append((asked, self.session.normalize("", answer)))

    def ask(self, api: str, version: int, body: dict[str, Any]) -> Any:
        response = self.session.call(api, version, body)
        self.note(f"{api} v{version} {body}", response)
        return response

    def create(self, topic: str, partitions: int, configs: dict[str, str] | None = None) -> None:
        steps.create_topic(self.session, topic, partitions, configs)
        self.delete_afterwards(topic)
        self.changed(f"{topic} is created with {partitions} partitions")

    def delete_afterwards(self, topic: str) -> None:
        self.session.cleanup.append(("DeleteTopics", 5, {**steps.TIMEOUT, "TopicNames": [topic]}))

    def grow(self, topic: str, count: int) -> None:
        self.session.call("CreatePartitions", 3, {**steps.TIMEOUT, "Topics": [{"Name": topic, "Count": count, "Assignments": None}]})
        self.changed(f"{topic} grows to {count} partitions")

    def configure(self, configs: dict[str, str]) -> None:
        steps.set_configs(self.session, steps.GROUP, configs)
        self.changed(f"the group has {configs}")

    def changed(self, what: str) -> None:
        """Waits until the group coordinator knows of a change of the metadata."""
        steps.await_metadata(self.session)
        steps.await_groups(self.session)
        self.note(what)
