"""botocore's models of the services of AWS, and the check of a request's arguments against them."""
from __future__ import annotations

import functools
import re
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from fetch import add_packages

REGION = "us-east-1"


class Fault(NamedTuple):
    name: str
    message: str


def add_aws_packages() -> None:
    """Lets this process import boto3, botocore and MSK's signer. Its own packages prevail."""
    add_packages("aws")


@functools.cache
def service_model(service: str) -> Any:
    import botocore.session

    return botocore.session.Session().get_service_model(service)


def argument_fault(shape: Any, arguments: Any) -> Fault | None:
    """botocore checks types, minimums, and missing or unknown members. It leaves maximums and patterns to the service.

    The message has the invalid value before the constraint. Source: issue 3229 of boto/boto3.
    """
    from botocore.validate import ParamValidator

    report = ParamValidator().validate(arguments, shape)
    if report.has_errors():
        return Fault("ValidationException", report.generate_report())
    if violation := next(violations(shape, arguments, shape.name), None):
        return Fault("ValidationException", f"1 validation error detected: {violation}")
    return None


def violations(shape: Any, value: Any, path: str) -> Iterator[str]:
    if shape.type_name == "structure":
        for name, member in value.items():
            yield from violations(shape.members[name], member, f"{path}.{name}")
    elif shape.type_name == "list":
        for number, element in enumerate(value, 1):
            yield from violations(shape.member, element, f"{path}.{number}")
    elif shape.type_name == "map":
        for key, member in value.items():
            yield from violations(shape.key, key, f"{path}.key")
            yield from violations(shape.value, member, f"{path}.{key}")
    elif shape.type_name == "string" and (constraint := broken_constraint(shape.metadata, value)):
        yield f"Value '{value}' at '{path}' failed to satisfy constraint: Member must {constraint}"


def broken_constraint(constraints: Mapping[str, Any], text: str) -> str | None:
    if len(text) > constraints.get("max", len(text)):
        return f"have length less than or equal to {constraints['max']}"
    # The patterns are Java's, which writes a character above U+FFFF as two.
    pattern = constraints.get("pattern", "(?s).*")
    if not re.fullmatch(pattern.replace(r"\uD800\uDC00-\uDBFF\uDFFF", r"\U00010000-\U0010FFFF"), text):
        return f"satisfy regular expression pattern: {pattern}"
    return None
