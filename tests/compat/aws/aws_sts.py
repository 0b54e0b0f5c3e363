"""A double of STS. "The model" is botocore's description of the service, from which the rules for parameters are read."""
from __future__ import annotations

import html
import json
import re
import urllib.parse
import uuid

from aws_keys import BadSignature, Key, Keys
from aws_model import argument_fault, service_model
from s3_http import Request, Response

ACCOUNT_ID = "123456789012"
ROLE = f"arn:aws:iam::{ACCOUNT_ID}:role/"
EXTERNAL_ID = "partner-7"
ACTIONS = ("AssumeRole", "AssumeRoleWithWebIdentity")
# The default duration, and the longest for a caller that has a role itself. Source: the model, under DurationSeconds.
HOUR = 3600


def document(status: int, root: str, content: str) -> Response:
    namespace = service_model("sts").metadata["xmlNamespace"]
    body = f'<{root} xmlns="{namespace}">\n  {content}\n</{root}>\n'
    return Response(status, body.encode(), {"Content-Type": "text/xml"})


def sts_error(status: int, code: str, message: str = "") -> Response:
    """The elements are in issue 27 of cognitect-labs/aws-api."""
    kind = "Sender" if status < 500 else "Receiver"
    error = f"<Error><Type>{kind}</Type><Code>{code}</Code><Message>{html.escape(message)}</Message></Error>"
    return document(status, "ErrorResponse", f"{error}<RequestId>{uuid.uuid4()}</RequestId>")


def violation(action: str, parameters: dict[str, str]) -> str | None:
    """The first rule of the model that the parameters break."""
    shape = service_model("sts").operation_model(action).input_shape
    duration = int(parameters.get("DurationSeconds", HOUR))
    if duration > shape.members["DurationSeconds"].metadata["max"]:
        return "DurationSeconds exceeds its maximum"
    fault = argument_fault(shape, {**parameters, "DurationSeconds": duration})
    return fault.message if fault else None


def is_json_object(text: str) -> bool:
    try:
        return isinstance(json.loads(text), dict)
    except ValueError:
        return False


class Sts:
    """Every role demands EXTERNAL_ID of a signed caller. The principal of a web identity is its token. `forms` has the requests."""

    def __init__(self, keys: Keys) -> None:
        self.keys = keys
        self.forms: list[dict[str, str]] = []

    def serve(self, request: Request) -> Response:
        # The model's protocol is `query`: a form that is posted, with an action and the model's version.
        is_form = request.headers.get_content_type() == "application/x-www-form-urlencoded"
        form = dict(urllib.parse.parse_qsl(request.body().decode(), keep_blank_values=True))
        self.forms.append(form)
        action = form.get("Action", "")
        if request.command != "POST" or not is_form or action not in ACTIONS or form.get("Version") != service_model("sts").api_version:
            return sts_error(400, "InvalidAction")

        # In the model, only AssumeRoleWithWebIdentity needs no signature.
        caller = None
        if action == "AssumeRole":
            try:
                caller = self.keys.verify_headers("sts", request.command, request.path, request.headers, request.body())
            except BadSignature as failure:
                return sts_error(403, failure.code, str(failure))

        parameters = {name: value for name, value in form.items() if name not in ("Action", "Version")}
        return self.rejection(action, parameters, caller) or self.assume(action, parameters, caller)

    def rejection(self, action: str, parameters: dict[str, str], caller: Key | None) -> Response | None:
        if broken := violation(action, parameters):
            return sts_error(400, "ValidationError", broken)
        # The model has both errors.
        if not is_json_object(parameters.get("Policy", "{}")):
            return sts_error(400, "MalformedPolicyDocument")
        if not caller and not re.fullmatch(r"[\w.-]+", parameters["WebIdentityToken"]):
            return sts_error(400, "InvalidIdentityToken")

        if not parameters["RoleArn"].startswith(ROLE) or (caller and parameters.get("ExternalId") != EXTERNAL_ID):
            return sts_error(403, "AccessDenied", f"Not authorized to perform sts:{action}")
        # Source: issue 263 of 99designs/aws-vault.
        if caller and caller.token and int(parameters.get("DurationSeconds", HOUR)) > HOUR:
            message = "The requested DurationSeconds exceeds the 1 hour session limit for roles assumed by role chaining."
            return sts_error(400, "ValidationError", message)
        return None

    def assume(self, action: str, parameters: dict[str, str], caller: Key | None) -> Response:
        """The elements are the model's."""
        role = parameters["RoleArn"].removeprefix(ROLE)
        session_name = parameters.get("RoleSessionName", "")
        principal = caller.principal if caller else parameters["WebIdentityToken"]
        key = self.keys.temporary(f"{principal}>{role}", int(parameters.get("DurationSeconds", HOUR)), session_name)

        arn = f"arn:aws:sts::{ACCOUNT_ID}:assumed-role/{role}/{session_name}"
        user = f"<AssumedRoleUser><AssumedRoleId>AROA{ACCOUNT_ID}:{session_name}</AssumedRoleId><Arn>{arn}</Arn></AssumedRoleUser>"
        fields = "".join(f"<{name}>{value}</{name}>" for name, value in key.fields().items())
        result = f"<{action}Result>{user}<Credentials>{fields}</Credentials></{action}Result>"
        return document(200, f"{action}Response", f"{result}<ResponseMetadata><RequestId>{uuid.uuid4()}</RequestId></ResponseMetadata>")
