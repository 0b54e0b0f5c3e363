"""What Amazon S3 demands of a request, whatever the bucket holds. Both the in-memory bucket and the front of MinIO check it.

Each rule names its source:
- "the model" is the description of S3's API in botocore (`data/s3/2006-03-01/service-2.json`), which has the text of the API reference;
- "the guide" is the Amazon S3 User Guide (awsdocs/amazon-s3-userguide);
- "recorded" names a test of localstack/localstack, whose snapshots in `tests/aws/services/s3` hold the answers of the real service.

Andiron sends neither the signatures of single chunks nor the checksums CRC32C and CRC64NVME, and these rules do not compute them.
"""
import base64
import binascii
import datetime
import hashlib
import time
import zlib
from collections.abc import Callable
from typing import NamedTuple
from xml.etree import ElementTree

import s3_signatures
from s3_errors import Rejected, invalid_argument
from s3_http import Request, Response, Service
from s3_signatures import Authorization

SKEW_SECONDS_MAX = 15 * 60
KEY_BYTES_MAX = 1024
METADATA_BYTES_MAX = 2048
DELETED_KEYS_MAX = 1000
PART_NUMBER_MAX = 10_000

CHECKSUM_BYTES = {"crc32": 4, "crc32c": 4, "crc64nvme": 8, "sha1": 20, "sha256": 32}
CHECKSUMS: dict[str, Callable[[bytes], bytes]] = {
    "crc32": lambda content: zlib.crc32(content).to_bytes(4, "big"),
    "sha1": lambda content: hashlib.sha1(content).digest(),
    "sha256": lambda content: hashlib.sha256(content).digest(),
}


class ListedPart(NamedTuple):
    number: int
    tag: str


def operation_of(request: Request) -> str:
    """The name in S3's API. Other operations have the name of the nearest of these."""
    method, query = request.command, request.query
    if "uploadId" in query:
        return {"PUT": "UploadPart", "POST": "CompleteMultipartUpload", "DELETE": "AbortMultipartUpload"}.get(method, "ListParts")
    if method == "POST":
        return "DeleteObjects" if "delete" in query else "CreateMultipartUpload"
    if not request.key:
        return {"GET": "ListObjectsV2", "HEAD": "HeadBucket", "PUT": "CreateBucket", "DELETE": "DeleteBucket"}[method]
    if method == "PUT":
        return "CopyObject" if "x-amz-copy-source" in request.headers else "PutObject"
    return {"GET": "GetObject", "HEAD": "HeadObject", "DELETE": "DeleteObject"}[method]


class StrictService(Service):
    """A service that checks S3's rules. A test may set these attributes at any time.

    - `region`: where the bucket is.
    - `has_regional_endpoints`: a request that is signed for another region counts as sent to the endpoint of that region, and gets 301.
      Otherwise it has reached the bucket's endpoint, and gets 400.
    - `keys_by_id`: the secret of each access key id. None accepts any key and token, and does not compute the signature.
    - `tokens_by_id`: the session token of each temporary key.
    - `is_public`: requests need no signature.
    - `is_requester_pays`: requests must accept the charge.
    """

    def __init__(self, keys_by_id: dict[str, str] | None, handler: type[Request] = Request, port: int = 0) -> None:
        super().__init__(handler, port)
        self.region = "us-east-1"
        self.has_regional_endpoints = False
        self.keys_by_id = keys_by_id
        self.tokens_by_id: dict[str, str] = {}
        self.is_public = False
        self.is_requester_pays = False

    def rejection(self, request: Request) -> Response | None:
        """S3's answer if the request breaks a rule."""
        try:
            self.authenticate(request)
            self.check_payer(request)
            for check in REQUEST_RULES:
                check(request)
        except Rejected as rejected:
            response = rejected.response
            return response if request.key else response._replace(headers={**response.headers, **self.region_header()})
        return None

    def region_header(self) -> dict[str, str]:
        """Every answer about the bucket itself has it, whatever the client's permissions. Source: the model, under HeadBucket."""
        return {"x-amz-bucket-region": self.region}

    def authenticate(self, request: Request) -> None:
        if "Authorization" not in request.headers:
            if not self.is_public:
                raise Rejected("AccessDenied")
            return

        authorization = s3_signatures.parse_authorization(request.headers["Authorization"])
        timestamp = request.headers.get("x-amz-date", "")
        if not authorization or authorization.service != "s3" or authorization.day != timestamp[:8]:
            raise Rejected("AuthorizationHeaderMalformed")
        # Source: issue 291 of awslabs/aws-sdk-rust.
        if "x-amz-content-sha256" not in request.headers:
            raise Rejected("InvalidRequest", "Missing required header for this request: x-amz-content-sha256")

        self.check_region(request, authorization.region)
        self.check_time(timestamp)
        check_signed_headers(request, authorization)
        if self.keys_by_id is not None:
            secret = self.secret_of(authorization.key_id, request.headers["x-amz-security-token"])
            check_signature(request, authorization, secret)

    def check_region(self, request: Request, signed_region: str) -> None:
        if signed_region == self.region:
            return

        # There is no header Location. Source: issue 25 of JuliaCloud/AWSS3.jl.
        if self.has_regional_endpoints:
            details = {"Endpoint": f"{request.bucket}.s3-{self.region}.amazonaws.com", "Bucket": request.bucket}
            raise Rejected("PermanentRedirect", details=details, headers=self.region_header())

        # The document is in issue 227 of s3fs-fuse/s3fs-fuse.
        # The answer about an object lacks the region's header, so HeadObject names no region. Source: issue 1413 of boto/botocore.
        message = f"The authorization header is malformed; the region '{signed_region}' is wrong; expecting '{self.region}'"
        raise Rejected("AuthorizationHeaderMalformed", message, {"Region": self.region})

    def check_time(self, timestamp: str) -> None:
        """Source: issue 1514 of versity/versitygw."""
        skew_seconds = datetime.datetime.fromisoformat(timestamp).timestamp() - self.now()
        if abs(skew_seconds) > SKEW_SECONDS_MAX:
            server_time = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(self.now()))
            details = {"RequestTime": timestamp, "ServerTime": server_time, "MaxAllowedSkewMilliseconds": SKEW_SECONDS_MAX * 1000}
            raise Rejected("RequestTimeTooSkewed", details=details)

    def secret_of(self, key_id: str, token: str | None) -> str:
        # The document repeats the token. Sources: issue 315 of cloudyr/aws.s3; the test `parse_400_invalid_token` of awslabs/mountpoint-s3.
        expected_token = self.tokens_by_id.get(key_id)
        if token is not None and token != expected_token:
            raise Rejected("InvalidToken", details={"Token-0": token})

        # A temporary key without its token is unknown. Sources: issue 3793 of aws/aws-cli, issue 289 of raster-foundry/raster-foundry.
        secret = (self.keys_by_id or {}).get(key_id)
        if secret is None or token != expected_token:
            raise Rejected("InvalidAccessKeyId", details={"AWSAccessKeyId": key_id})
        return secret

    def check_payer(self, request: Request) -> None:
        """Source: the guide, on Requester Pays buckets."""
        if self.is_requester_pays and request.headers["x-amz-request-payer"] != "requester":
            raise Rejected("AccessDenied")


def check_signed_headers(request: Request, authorization: Authorization) -> None:
    """Sources: the model under HeadBucket for `x-amz-*`; issue 243 of aristidb/aws and issue 45 of awslabs/aws-sigv4-proxy for Content-MD5."""
    # The payload's hash is a line of the canonical request in any case.
    covered = {*authorization.signed_headers, "x-amz-content-sha256"}
    names = [name.lower() for name in request.headers]
    unsigned = [name for name in names if (name in ("host", "content-md5") or name.startswith("x-amz-")) and name not in covered]
    if unsigned:
        message = "There were headers present in the request which were not signed"
        raise Rejected("AccessDenied", message, {"HeadersNotSigned": ", ".join(unsigned)})


def check_signature(request: Request, authorization: Authorization, secret: str) -> None:
    """Recorded: test_put_object_with_md5_and_chunk_signature_bad_headers. The canonical request in the document shows the session token."""
    timestamp = request.headers["x-amz-date"]
    signed_headers = {name: ",".join(request.headers.get_all(name, [])) for name in authorization.signed_headers}
    canonical = s3_signatures.canonical_request(request.command, request.path, signed_headers, request.headers["x-amz-content-sha256"])
    text = s3_signatures.string_to_sign(canonical, timestamp, authorization.region)

    if authorization.signature != s3_signatures.signature(secret, text, timestamp, authorization.region):
        details = {"AWSAccessKeyId": authorization.key_id, "StringToSign": text, "SignatureProvided": authorization.signature,
                   "StringToSignBytes": text.encode().hex(" "), "CanonicalRequest": canonical, "CanonicalRequestBytes": canonical.encode().hex(" ")}
        raise Rejected("SignatureDoesNotMatch", details=details)


def check_length(request: Request) -> None:
    """Sources: issue 1408 of dandi/dandi-cli for chunks, issue 155 of apache/arrow-rs-object-store for 411, the model's `IncompleteBody`."""
    if request.is_aws_chunked():
        if "x-amz-decoded-content-length" not in request.headers:
            raise Rejected("MissingContentLength")
        if int(request.headers["x-amz-decoded-content-length"]) != len(request.body()):
            raise Rejected("IncompleteBody")
    elif "Transfer-Encoding" in request.headers:
        raise Rejected("NotImplemented", details={"Header": "Transfer-Encoding"})
    elif operation_of(request) in ("PutObject", "UploadPart") and "Content-Length" not in request.headers:
        raise Rejected("MissingContentLength")


def check_payload_hash(request: Request) -> None:
    """Source: issue 2 of grosskur/lua-resty-aws."""
    claimed = request.headers.get("x-amz-content-sha256", "UNSIGNED-PAYLOAD")
    if claimed == "UNSIGNED-PAYLOAD" or request.is_aws_chunked():
        return
    computed = hashlib.sha256(request.body()).hexdigest()
    if claimed != computed:
        raise Rejected("XAmzContentSHA256Mismatch", details={"ClientComputedContentSHA256": claimed, "S3ComputedContentSHA256": computed})


def decoded_digest(text: str) -> bytes:
    """Empty if the text is not Base64."""
    try:
        return base64.b64decode(text, validate=True)
    except binascii.Error:
        return b""


def check_content_md5(request: Request) -> None:
    """Recorded: test_s3_invalid_content_md5."""
    if "Content-MD5" not in request.headers:
        return
    claimed = decoded_digest(request.headers["Content-MD5"])
    computed = hashlib.md5(request.body()).digest()
    if len(claimed) != len(computed):
        raise Rejected("InvalidDigest", details={"Content-MD5": request.headers["Content-MD5"]})
    if claimed != computed:
        raise Rejected("BadDigest", details={"ExpectedDigest": claimed.hex(), "CalculatedDigest": base64.b64encode(computed).decode()})


def checksums_of(request: Request) -> dict[str, str]:
    """The value for each algorithm, from the headers and the trailers."""
    request.body()
    values = {name: request.headers[f"x-amz-checksum-{name}"] or request.trailers.get(f"x-amz-checksum-{name}") for name in CHECKSUM_BYTES}
    return {name: value for name, value in values.items() if value}


def check_checksum(request: Request) -> None:
    """Recorded: test_put_object_checksum and test_s3_checksum_no_algorithm."""
    # The checksum of a completion is that of the whole object.
    if operation_of(request) not in ("PutObject", "UploadPart", "DeleteObjects"):
        return
    checksums = checksums_of(request)
    if len(checksums) > 1:
        raise Rejected("InvalidRequest", "Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed.")

    for name, value in checksums.items():
        claimed = decoded_digest(value)
        if len(claimed) != CHECKSUM_BYTES[name]:
            raise Rejected("InvalidRequest", f"Value for x-amz-checksum-{name} header is invalid.")
        if name in CHECKSUMS and claimed != CHECKSUMS[name](request.body()):
            raise Rejected("BadDigest", f"The {name.upper()} you specified did not match the calculated checksum.")


def check_key_and_metadata(request: Request) -> None:
    """Source: the guide, on object key names and on object metadata."""
    key_bytes = len(request.key.encode())
    if key_bytes > KEY_BYTES_MAX:
        raise Rejected("KeyTooLongError", details={"Size": key_bytes, "MaxSizeAllowed": KEY_BYTES_MAX})

    prefix = "x-amz-meta-"
    metadata_bytes = sum(len(name) - len(prefix) + len(value) for name, value in request.headers.items() if name.lower().startswith(prefix))
    if metadata_bytes > METADATA_BYTES_MAX:
        raise Rejected("MetadataTooLarge", details={"Size": metadata_bytes, "MaxSizeAllowed": METADATA_BYTES_MAX})


def check_encryption(request: Request) -> None:
    """In the model, only the operations that begin an object take this header.

    Sources for the error: issue 1876 of aws/aws-sdk-java for UploadPart, issue 64570 of ClickHouse/ClickHouse for CompleteMultipartUpload.
    For the other operations it is inferred.
    """
    name = "x-amz-server-side-encryption"
    if name in request.headers and operation_of(request) not in ("PutObject", "CopyObject", "CreateMultipartUpload"):
        raise invalid_argument(f"{name} header is not supported for this operation.", name, request.headers[name])


def check_write_condition(request: Request) -> None:
    """Recorded: test_put_object_if_none_match_validation."""
    is_write = operation_of(request) in ("PutObject", "CopyObject", "CompleteMultipartUpload")
    if is_write and request.headers.get("If-None-Match", "*") != "*":
        raise Rejected("NotImplemented", details={"Header": "If-None-Match"})


def check_listing(request: Request) -> None:
    """Recorded: test_list_ops_encoding_type_validation and test_list_objects_v2_continuation_start_after."""
    encoding = request.query.get("encoding-type", "url")
    if encoding != "url":
        raise invalid_argument("Invalid Encoding Method specified in Request", "encoding-type", encoding)
    if request.query.get("continuation-token") == "":
        raise incorrect_token()


def incorrect_token() -> Rejected:
    return Rejected("InvalidArgument", "The continuation token provided is incorrect", {"ArgumentName": "continuation-token"})


def parsed_body(request: Request) -> ElementTree.Element:
    """A carriage return that is not escaped becomes a line feed, as in S3. Source: the guide, on XML-related constraints of keys."""
    try:
        return ElementTree.fromstring(request.body())
    except ElementTree.ParseError:
        raise Rejected("MalformedXML") from None


def deleted_keys(request: Request) -> list[str]:
    """The keys of a DeleteObject or DeleteObjects; none for another request."""
    operation = operation_of(request)
    if operation == "DeleteObjects":
        return [entry.findtext("{*}Key", "") for entry in parsed_body(request).findall("{*}Object")]
    return [request.key] if operation == "DeleteObject" else []


def check_deletion(request: Request) -> None:
    """Sources: `requestChecksumRequired` in the model; issue 33 of aws/aws-sdk-js and issue 1293 of aws/aws-sdk-java for the errors."""
    if operation_of(request) != "DeleteObjects":
        return
    if "Content-MD5" not in request.headers and not checksums_of(request):
        raise Rejected("InvalidRequest", "Missing required header for this request: Content-MD5")
    keys = deleted_keys(request)
    if not 1 <= len(keys) <= DELETED_KEYS_MAX or "" in keys:
        raise Rejected("MalformedXML")


def check_part_number(request: Request) -> None:
    """Recorded: test_complete_multipart_parts_order."""
    number = request.query.get("partNumber", "")
    if operation_of(request) == "UploadPart" and not (number.isdecimal() and 1 <= int(number) <= PART_NUMBER_MAX):
        raise invalid_argument(f"Part number must be an integer between 1 and {PART_NUMBER_MAX}, inclusive", "partNumber", number)


def listed_parts(request: Request) -> list[ListedPart]:
    """The parts of a CompleteMultipartUpload, with ETags that have no quotes."""
    parts = []
    for entry in parsed_body(request).findall("{*}Part"):
        number = entry.findtext("{*}PartNumber", "")
        if not number.isdecimal():
            raise Rejected("MalformedXML")
        parts.append(ListedPart(int(number), entry.findtext("{*}ETag", "").strip('"')))
    return parts


def check_completion(request: Request) -> None:
    """Recorded: test_multipart_complete_multipart_too_small and test_complete_multipart_parts_order."""
    if operation_of(request) != "CompleteMultipartUpload":
        return
    numbers = [part.number for part in listed_parts(request)] if request.body() else []
    if not numbers:
        raise Rejected("InvalidRequest", "You must specify at least one part")
    if numbers != sorted(set(numbers)):
        raise Rejected("InvalidPartOrder", details={"UploadId": request.query["uploadId"]})


REQUEST_RULES = [check_length, check_key_and_metadata, check_encryption, check_write_condition, check_listing, check_part_number,
                 check_payload_hash, check_content_md5, check_checksum, check_deletion, check_completion]
