"""Runs a case on one broker. Each case has its own names, so that a difference in one case does not show up in others."""
import base64
import hashlib
import json
import re
import time
import uuid

from .batches import TIME, Batch, summary

NODE = 7  # no varied field takes this value by chance
MEMBER_ID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
# Positive values of these fields depend on the machine or on what the broker did before.
VOLATILE = {"Port", "SessionId", "TotalBytes", "UsableBytes", "FinalizedFeaturesEpoch"}
FIRST_PRODUCER_ID = 3  # lower ones are used up at the start, since varied fields take these values


def error_codes(value):
    if isinstance(value, dict):
        return [code for name, inner in value.items() for code in ([inner] if name.endswith("ErrorCode") else error_codes(inner)) if code]
    return [code for inner in value for code in error_codes(inner)] if isinstance(value, list) else []


def id_text(value):
    return base64.urlsafe_b64encode(value.bytes).decode().rstrip("=")


class Session:
    def __init__(self, connection, variables, label):
        self.connection = connection
        self.name = f"case-{hashlib.sha256(label.encode()).hexdigest()[:10]}"
        self.variables = {**variables, "$name": self.name}
        self.cleanup, self.volatile = [], set(VOLATILE)

    def resolve(self, value):
        if isinstance(value, dict):
            return {name: self.resolve(inner) for name, inner in value.items()}
        if isinstance(value, list):
            return [self.resolve(inner) for inner in value]
        if isinstance(value, Batch):
            return value.encode(self.resolve(value.producer))
        return self.variables.get(value, value.replace("$name", self.name)) if isinstance(value, str) else value

    def call(self, api, version, body):
        return self.connection.call(api, version, self.resolve(body))

    def until(self, api, version, body, done=lambda response: not error_codes(response)):
        """Repeats a request: Apache Kafka applies some changes after it has acknowledged them."""
        deadline = time.monotonic() + 30
        while not done(response := self.call(api, version, body)):
            assert time.monotonic() < deadline, f"{api} {body}: {response}"
            time.sleep(0.005)
        return response

    def succeed(self, api, version, body):
        response = self.call(api, version, body)
        assert isinstance(response, dict) and not error_codes(response), f"{api} {body}: {response}"
        return response

    def run(self, case):
        self.volatile.update(case.template.volatile)
        for step in case.template.setup:
            step(self)
        result = {"response": self.call(case.template.api, case.version, case.body)}
        result.update((step.__name__, step(self)) for step in case.template.check)
        for request in self.cleanup:
            self.call(*request)
        return self.normalize("", result)

    def normalize(self, name, value):
        """Replaces ids and times by words, sorts lists, and drops their entries that belong to other cases."""
        if isinstance(value, dict):
            return {field: self.normalize(field, inner) for field, inner in value.items()}
        if isinstance(value, list):
            return sorted((self.normalize(name, inner) for inner in value if not self.is_of_other_case(inner)), key=json.dumps)
        if isinstance(value, bytes):
            return summary(value) if name == "Records" else value.hex()
        if isinstance(value, uuid.UUID):
            return self.variable(value, "new id" if value.int else "zero id")
        if isinstance(value, str):
            if name == "ClusterId" and value or name == "MemberId" and re.fullmatch(r"[\w-]{22}", value):
                return "id"
            text = value.replace(self.name, "$name").replace(self.variables["$log_dir"], "$log_dir")
            for variable, known in self.variables.items():
                text = text.replace(id_text(known), variable) if isinstance(known, uuid.UUID) else text
            text = re.sub(r"within \[-?\d+, \d+\]", "within [times]", text)
            text = re.sub(r"(directoryId=|cluster id \")[\w-]{22}(?![\w-])", r"\1$id", text)
            return MEMBER_ID.sub("$uuid", text).replace("x" * 250, "x...")
        if isinstance(value, int):
            if name == "ProducerId" and FIRST_PRODUCER_ID <= value < 2**31:
                return self.variable(value, "new id")
            if name == "SubscriptionId" and value:
                return "id"
            if name in self.volatile and value > 0:
                return "positive"
            if TIME + 10**9 < value < 2 * TIME:
                return "now"
        return repr(value) if isinstance(value, float) else value

    def is_of_other_case(self, entry):
        if not isinstance(entry, dict):
            return False
        names = [value for value in entry.values() if isinstance(value, str)] + [part["EntityName"] or "" for part in entry.get("Entity", [])]
        return any(name.startswith("case-") and not name.startswith(self.name) for name in names)

    def variable(self, value, otherwise):
        return next((name for name, known in self.variables.items() if known == value), otherwise)
