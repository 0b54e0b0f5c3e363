"""Both doubles of S3 serve boto3, and reject what Amazon S3 rejects. tests/peers/s3_rules.py has the sources."""
import base64
import contextlib
import email.utils
import hashlib
import http.client
import time
import uuid
import zlib
from typing import NamedTuple
from xml.etree import ElementTree

import pytest
import s3_signatures
from bucket import Bucket
from s3_clients import boto3_client
from stores import exchange

pytestmark = [pytest.mark.spark, pytest.mark.usefixtures("no_cloud")]

MIB = 1 << 20
ODD_NAME = "k=a b+c/ü~%&*.json"


class Double(NamedTuple):
    port: int
    key_id: str
    secret: str

    def client(self, **options):
        return boto3_client(f"http://127.0.0.1:{self.port}", self.key_id, self.secret, **options)

    def signed(self, method, target, body=b"", headers=None, region="us-east-1"):
        return s3_signatures.sign(method, target, {"host": f"127.0.0.1:{self.port}", **(headers or {})}, body, self.key_id, self.secret, region)

    def send(self, method, target, body=b"", headers=None, region="us-east-1"):
        return outcome(exchange(self.port, method, target, self.signed(method, target, body, headers, region), body))


class Outcome(NamedTuple):
    status: int
    headers: dict
    body: bytes

    def field(self, name):
        return ElementTree.fromstring(self.body).findtext(f"{{*}}{name}")

    def error(self):
        return self.status, self.field("Code")


def outcome(exchanged):
    status, headers, body = exchanged
    return Outcome(status, {name.lower(): value for name, value in headers}, body)


def md5(content):
    return base64.b64encode(hashlib.md5(content).digest()).decode()


def crc32(content):
    return base64.b64encode(zlib.crc32(content).to_bytes(4, "big")).decode()


@pytest.fixture
def bucket():
    with Bucket() as bucket:
        yield bucket


@pytest.fixture
def in_memory(bucket):
    return Double(bucket.server_port, bucket.ACCESS_KEY, bucket.SECRET_KEY)


@pytest.fixture(scope="module", params=["in memory", "MinIO"])
def double(request):
    if request.param == "MinIO":
        minio = request.getfixturevalue("minio")
        yield Double(minio.port, minio.ACCESS_KEY, minio.SECRET_KEY)
    else:
        with Bucket() as bucket:
            yield Double(bucket.server_port, bucket.ACCESS_KEY, bucket.SECRET_KEY)


def test_boto3_is_served(double):
    client = double.client()
    folder = f"{uuid.uuid4().hex}/"
    odd, copy, large = folder + ODD_NAME, folder + "copy", folder + "large"
    client.put_object(Bucket="lake", Key=odd, Body=b"0123456789", IfNoneMatch="*", Metadata={"owner": "two  spaces"})
    client.copy_object(Bucket="lake", Key=copy, CopySource={"Bucket": "lake", "Key": odd})
    assert client.head_object(Bucket="lake", Key=copy)["ContentLength"] == 10
    assert client.get_object(Bucket="lake", Key=odd, Range="bytes=-3")["Body"].read() == b"789"

    upload = {"Bucket": "lake", "Key": large, "UploadId": client.create_multipart_upload(Bucket="lake", Key=large)["UploadId"]}
    parts = [{"PartNumber": number, "ETag": client.upload_part(**upload, PartNumber=number, Body=bytes(size))["ETag"]}
             for number, size in [(1, 5 * MIB), (3, 1)]]
    assert client.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})["ETag"].endswith('-2"')
    assert client.get_object(Bucket="lake", Key=large)["Body"].read() == bytes(5 * MIB + 1)

    pages = client.get_paginator("list_objects_v2").paginate(Bucket="lake", Prefix=folder, PaginationConfig={"PageSize": 1})
    assert [entry["Key"] for page in pages for entry in page.get("Contents", [])] == [copy, odd, large]
    assert client.list_objects_v2(Bucket="lake", Prefix=folder, Delimiter="/")["CommonPrefixes"] == [{"Prefix": f"{folder}k=a b+c/"}]

    client.delete_object(Bucket="lake", Key=large)
    client.delete_objects(Bucket="lake", Delete={"Objects": [{"Key": odd}, {"Key": copy}]})
    assert client.list_objects_v2(Bucket="lake", Prefix=folder)["KeyCount"] == 0


@pytest.mark.parametrize("name, value", [("content-md5", md5(b"rows")), ("x-amz-meta-owner", "ann")])
def test_a_header_that_is_added_after_the_signature_is_rejected(double, name, value):
    signed = double.signed("PUT", "/lake/late", b"rows")
    answer = outcome(exchange(double.port, "PUT", "/lake/late", {**signed, name: value}, b"rows"))
    assert (answer.error(), answer.field("HeadersNotSigned")) == ((403, "AccessDenied"), name)
    assert double.send("HEAD", "/lake/late").status == 404


def test_a_request_that_differs_from_its_signature_is_rejected(double):
    signed = double.signed("PUT", "/lake/a%2Bb", b"rows", {"content-type": "text/plain"})
    for target, headers, body, expected in [
        ("/lake/a+b", signed, b"rows", (403, "SignatureDoesNotMatch")),
        ("/lake/a%2Bb?x=1", signed, b"rows", (403, "SignatureDoesNotMatch")),
        ("/lake/a%2Bb", {**signed, "content-type": "text/csv"}, b"rows", (403, "SignatureDoesNotMatch")),
        ("/lake/a%2Bb", signed, b"cows", (400, "XAmzContentSHA256Mismatch")),
        ("/lake/a%2Bb", {}, b"rows", (403, "AccessDenied")),
    ]:
        assert outcome(exchange(double.port, "PUT", target, headers, body)).error() == expected
    assert double._replace(secret="wrong").send("GET", "/lake/a").error() == (403, "SignatureDoesNotMatch")
    assert double._replace(key_id="wrong").send("GET", "/lake/a").error() == (403, "InvalidAccessKeyId")


def deletion(count):
    return b"<Delete>" + b"<Object><Key>a</Key></Object>" * count + b"</Delete>"


def minutes_ago(minutes):
    return time.strftime(s3_signatures.TIME_FORMAT, time.gmtime(time.time() - 60 * minutes))


def test_each_broken_rule_has_its_error(double):
    double.send("PUT", "/lake/ten", b"0123456789")
    with_control = b"<Delete><Object><Key>&#x1;</Key></Object></Delete>"
    for method, target, body, headers, expected in [
        ("GET", "/lake/ten", b"", {"x-amz-date": minutes_ago(16)}, (403, "RequestTimeTooSkewed")),
        ("GET", "/lake/ten", b"", {"x-amz-security-token": "token"}, (400, "InvalidToken")),
        ("GET", "/lake/ten", b"", {"x-amz-server-side-encryption": "AES256"}, (400, "InvalidArgument")),
        ("GET", "/lake/ten", b"", {"range": "bytes=10-"}, (416, "InvalidRange")),
        ("GET", "/lake/ten", b"", {"if-match": '"other"'}, (412, "PreconditionFailed")),
        ("GET", "/lake/missing", b"", {}, (404, "NoSuchKey")),
        ("GET", "/missing/ten", b"", {}, (404, "NoSuchBucket")),
        ("GET", "/lake?list-type=2&encoding-type=xml", b"", {}, (400, "InvalidArgument")),
        ("GET", "/lake?list-type=2&continuation-token=", b"", {}, (400, "InvalidArgument")),
        ("PUT", "/lake/ten", b"", {"if-none-match": "*"}, (412, "PreconditionFailed")),
        ("PUT", "/lake/ten", b"", {"if-none-match": '"other"'}, (501, "NotImplemented")),
        ("PUT", "/lake/a", b"4\r\nrows\r\n0\r\n\r\n", {"transfer-encoding": "chunked"}, (501, "NotImplemented")),
        ("PUT", "/lake/a", b"rows", {"content-md5": md5(b"cows")}, (400, "BadDigest")),
        ("PUT", "/lake/a", b"rows", {"content-md5": "rows"}, (400, "InvalidDigest")),
        ("PUT", "/lake/a", b"rows", {"x-amz-checksum-crc32": crc32(b"cows")}, (400, "BadDigest")),
        ("PUT", "/lake/" + "k" * 1025, b"", {}, (400, "KeyTooLongError")),
        ("PUT", "/lake/a", b"", {"x-amz-meta-a": "v" * 2048}, (400, "MetadataTooLarge")),
        ("PUT", "/lake/a?partNumber=10001&uploadId=u", b"", {}, (400, "InvalidArgument")),
        ("POST", "/lake?delete", deletion(1), {}, (400, "InvalidRequest")),
        *[("POST", "/lake?delete", body, {"content-md5": md5(body)}, (400, "MalformedXML")) for body in [deletion(0), deletion(1001), with_control]],
    ]:
        assert double.send(method, target, body, headers).error() == expected, (method, target, headers)
    assert double.send("GET", "/lake/ten", headers={"x-amz-date": minutes_ago(14)}).body == b"0123456789"


def test_an_upload_needs_its_length(double):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", double.port)) as connection:
        connection.putrequest("PUT", "/lake/a", skip_host=True)
        for name, value in double.signed("PUT", "/lake/a").items():
            connection.putheader(name, value)
        connection.endheaders()
        assert connection.getresponse().status == 411


@pytest.mark.parametrize("has_length", [True, False])
def test_an_upload_in_chunks_is_checked_against_its_trailer(double, has_length):
    headers = {"content-encoding": "aws-chunked", "x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
               "x-amz-decoded-content-length": "4", "x-amz-trailer": "x-amz-checksum-crc32"}
    for content, status in [(b"rows", 200), (b"cows", 400)]:
        body = b"4\r\n%s\r\n0\r\nx-amz-checksum-crc32:%s\r\n\r\n" % (content, crc32(b"rows").encode())
        signed = double.signed("PUT", "/lake/chunks", headers=headers)
        assert exchange(double.port, "PUT", "/lake/chunks", signed, body if has_length else [body])[0] == status
    assert double.send("GET", "/lake/chunks").body == b"rows"


def test_a_completion_needs_large_parts_in_order_with_their_tags(double):
    target = "/lake/parts?uploadId=" + double.send("POST", "/lake/parts?uploads").field("UploadId")
    tags = {number: double.send("PUT", f"{target}&partNumber={number}", bytes(number)).headers["etag"] for number in (1, 2)}

    def complete(*parts):
        listed = "".join(f"<Part><PartNumber>{number}</PartNumber><ETag>{tag}</ETag></Part>" for number, tag in parts)
        return double.send("POST", target, f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>".encode())

    assert complete((1, tags[1]), (2, tags[2])).error() == (400, "EntityTooSmall")
    assert complete((2, tags[2]), (1, tags[1])).error() == (400, "InvalidPartOrder")
    assert complete((1, tags[2])).error() == (400, "InvalidPart")
    assert complete((2, tags[2])).status == 200
    assert complete((2, tags[2])).error() == (404, "NoSuchUpload")


def test_only_the_answer_for_a_bucket_names_its_region_in_a_header(double):
    of_object = double.send("GET", "/lake/a", region="eu-west-1")
    assert (of_object.error(), of_object.field("Region")) == ((400, "AuthorizationHeaderMalformed"), "us-east-1")
    for target, named in [("/lake/a", None), ("/lake", "us-east-1")]:
        answer = double.send("HEAD", target, region="eu-west-1")
        assert (answer.status, answer.headers.get("x-amz-bucket-region"), answer.body) == (400, named, b"")
    unsigned = outcome(exchange(double.port, "HEAD", "/lake", {}))
    assert (unsigned.status, unsigned.headers["x-amz-bucket-region"]) == (403, "us-east-1")


@pytest.mark.parametrize("has_regional_endpoints, status", [(False, 400), (True, 301)])
def test_boto3_finds_the_region(bucket, in_memory, has_regional_endpoints, status):
    bucket.region = "eu-west-1"
    bucket.has_regional_endpoints = has_regional_endpoints
    bucket.put("a", b"rows")
    assert in_memory.send("HEAD", "/lake/a").status == status
    assert in_memory.client().head_object(Bucket="lake", Key="a")["ContentLength"] == 4


def test_a_temporary_key_needs_its_token(bucket, in_memory):
    bucket.tokens_by_id[bucket.ACCESS_KEY] = "token"
    assert in_memory.send("PUT", "/lake/a").error() == (403, "InvalidAccessKeyId")
    assert in_memory.send("PUT", "/lake/a", headers={"x-amz-security-token": "other"}).error() == (400, "InvalidToken")
    assert in_memory.send("PUT", "/lake/a", headers={"x-amz-security-token": "token"}).status == 200


def test_the_clock_of_the_service_is_in_each_answer(bucket, in_memory):
    bucket.clock_offset = 3600
    answer = in_memory.send("HEAD", "/lake/a")
    assert answer.status == 403
    assert email.utils.parsedate_to_datetime(answer.headers["date"]).timestamp() == pytest.approx(time.time() + 3600, abs=60)


def test_without_the_permission_to_list_a_missing_key_is_denied(bucket, in_memory):
    bucket.may_list = False
    bucket.put("a", b"rows")
    assert in_memory.send("GET", "/lake/a").body == b"rows"
    assert in_memory.send("GET", "/lake/missing").error() == in_memory.send("GET", "/lake?list-type=2").error() == (403, "AccessDenied")


def test_conditions_can_be_ignored(bucket, in_memory):
    bucket.honours_conditions = False
    bucket.put("a", b"old")
    assert in_memory.send("PUT", "/lake/a", b"new", {"if-none-match": "*"}).status == 200
    assert bucket.objects["a"].content == b"new"


def test_a_continuation_token_must_be_encoded(bucket, in_memory):
    bucket.put("a")
    bucket.put("b")
    token = in_memory.send("GET", "/lake?list-type=2&max-keys=1").field("NextContinuationToken")
    assert in_memory.send("GET", f"/lake?list-type=2&continuation-token={token}").error() == (400, "InvalidArgument")
