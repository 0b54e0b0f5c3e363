"""Generates requests, and records their signatures by AWS's own signers for a unit test of the crate `aws`. Nothing is sent.

    python tests/compat/script.py aws_signatures
"""
import base64
import calendar
import datetime
import json
import os
import random
import string
import subprocess
import time
import urllib.parse
from typing import Any
from unittest import mock

import peers
from aws_model import add_aws_packages

RECORDED = peers.HERE.parents[1] / "crates/wire/aws/testdata/signatures.jsonl"
REGIONS = ["us-east-1", "eu-central-1", "ap-southeast-2", "us-gov-west-1", "cn-north-1"]
BASE64 = string.ascii_letters + string.digits + "+/=" * 5
ANY = "aAbB01" * 4 + string.punctuation + "  \x1fé日😀"

Case = dict[str, Any]


def word(draw: random.Random, letters: str, shortest: int = 0, longest: int = 5) -> str:
    return "".join(draw.choices(letters, k=draw.randint(shortest, longest)))


def identity(draw: random.Random, service: str) -> Case:
    return {"id": word(draw, string.ascii_uppercase, 3), "key": word(draw, BASE64, 1, draw.choice([9, 9, 80])),
            "token": draw.choice([None, word(draw, BASE64, 1, 12)]), "region": draw.choice(REGIONS), "service": service,
            "time": draw.randrange(2 ** 32)}


def keys_of(case: Case) -> Any:
    from botocore.credentials import Credentials

    return Credentials(case["id"], case["key"], case["token"])


def at_time_of(case: Case) -> Any:
    return mock.patch("botocore.auth.get_current_datetime", lambda: datetime.datetime.fromtimestamp(case["time"], datetime.timezone.utc))


def request_by_botocore(draw: random.Random) -> Case:
    from botocore.auth import SigV4Auth
    from botocore.awsrequest import AWSRequest

    case = identity(draw, draw.choice(["glue", "sts", "s3tables"]))
    segments = [draw.choice([word(draw, ANY), word(draw, ANY), "v1", ".", ".."]) for _ in range(draw.randrange(5))]
    path = "/" + "/".join(urllib.parse.quote(segment, safe=draw.choice(["", ":$*+=@"])) for segment in segments)
    parameters = [(draw.choice(["a", "a-", word(draw, ANY, 1)]), word(draw, ANY)) for _ in range(draw.randrange(4))]
    query = urllib.parse.urlencode(parameters, quote_via=draw.choice([urllib.parse.quote, urllib.parse.quote_plus]))
    headers = [(draw.choice(["X-Amz-Target", "content-type", "A", "a", "a-b"]), word(draw, 'ab  \t,"', 0, 8)) for _ in range(draw.randrange(4))]
    case.update(method=draw.choice(["GET", "POST", "HEAD", "DELETE"]), host=draw.choice(["glue.test", "127.0.0.1:81", "[::1]:81"]),
                target=f"{path}?{query}" if query else path, headers=headers, body=word(draw, ANY))

    request = AWSRequest(case["method"], f"https://{case['host']}{path}", params=parameters, data=case["body"].encode())
    for name, value in headers:
        request.headers[name] = value
    with at_time_of(case):
        SigV4Auth(keys_of(case), case["service"], case["region"]).add_auth(request)
    return {**case, "authorization": request.headers["Authorization"]}


def token_by_python(draw: random.Random) -> Case:
    from aws_msk_iam_sasl_signer.MSKAuthTokenProvider import generate_auth_token_from_credentials_provider
    from botocore.credentials import CredentialProvider

    case = identity(draw, "kafka-cluster")
    provider = mock.Mock(CredentialProvider, load=lambda: keys_of(case))
    with at_time_of(case):
        token, _ = generate_auth_token_from_credentials_provider(case["region"], provider)
    return {**case, "url": base64.urlsafe_b64decode(token + "==").decode()}


def messages_by_java(draw: random.Random, count: int) -> list[Case]:
    """Its clock cannot be set. It reads it twice, so some messages last 899 seconds, and those are left out."""
    cases = [identity(draw, "kafka-cluster") for _ in range(2 * count)]
    for case in cases:
        case["host"] = f"b-{draw.randrange(9)}.shop.c2.{draw.choice(['kafka', 'kafka-serverless'])}.{case['region']}.amazonaws.com"
    lines = "".join(f"{case['host']} {case['id']} {case['key']} {case['token'] or ''}\n" for case in cases)
    command = ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{peers.jars('msk-iam')}/jars/*", peers.HERE / "MskMessages.java"]
    output = subprocess.check_output(command, input=lines, text=True)
    for case, line in zip(cases, output.splitlines(), strict=True):
        case["message"] = json.loads(line)
        case["time"] = calendar.timegm(time.strptime(case["message"]["x-amz-date"], "%Y%m%dT%H%M%SZ"))
    return [case for case in cases if case["message"]["x-amz-expires"] == "900"][:count]


def record() -> None:
    add_aws_packages()
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    draw = random.Random(1)
    cases = [request_by_botocore(draw) for _ in range(800)]
    cases += [token_by_python(draw) for _ in range(100)]
    cases += messages_by_java(draw, 100)
    RECORDED.write_text("".join(json.dumps(case, separators=(",", ":")) + "\n" for case in cases))


if __name__ == "__main__":
    record()
