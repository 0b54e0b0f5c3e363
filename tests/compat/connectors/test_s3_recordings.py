"""Each kind of request that Andiron sends to S3, beside boto3's request for the same operation. `pytest -s` prints both."""
import contextlib
import urllib.parse

import pytest
import s3_signatures
from bucket import Bucket, error
from pyspark.errors import PySparkException
from request_recordings import EVERY_KIND, Explanation, Pair, assert_explained, record
from s3_clients import boto3_client
from s3_rules import deleted_keys, listed_parts, operation_of

pytestmark = [pytest.mark.spark, pytest.mark.usefixtures("no_cloud")]

# Has the characters on whose encoding clients differ.
FOLDER = "a b+c=ü~"
TOKEN = "session/token+="
KMS_KEY = "arn:aws:kms:us-east-1:111122223333:key/lake"
OPTIONS = {"fs.s3a.session.token": TOKEN, "fs.s3a.encryption.algorithm": "SSE-KMS", "fs.s3a.encryption.key": KMS_KEY,
           "fs.s3a.requester.pays.enabled": "true"}
BOTO3_OPTIONS = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": KMS_KEY, "RequestPayer": "requester"}

# What makes another kind of an operation, with boto3's name for it.
HEADER_ARGUMENTS = {"If-None-Match": "IfNoneMatch", "If-Match": "IfMatch", "Range": "Range"}
QUERY_ARGUMENTS = {"delimiter": "Delimiter", "start-after": "StartAfter", "continuation-token": "ContinuationToken"}

VARYING = {
    "x-amz-date": r"\d{8}T\d{6}Z",
    "authorization": r"AWS4-HMAC-SHA256 Credential=id/\d{8}/us-east-1/s3/aws4_request, SignedHeaders=[^,]+, Signature=[0-9a-f]{64}",
}

PUTS = ["PutObject", "PutObject If-None-Match", "UploadPart"]
WITH_CHECKSUM = [*PUTS, "DeleteObjects"]
GETS = ["GetObject", "GetObject Range", "GetObject If-Match Range"]
LISTS_AFTER = ["ListObjectsV2 start-after", "ListObjectsV2 start-after continuation-token"]
LISTS = ["ListObjectsV2", "ListObjectsV2 continuation-token", "ListObjectsV2 delimiter", "ListObjectsV2 delimiter continuation-token", *LISTS_AFTER]
COMPLETION = ["CompleteMultipartUpload"]

SPELLING = ("Ours has `+` for a space and `%7E` for `~`. S3 decodes the query, and both clients sign the same canonical form "
            "(issue 2800 of apache/arrow-rs).")
ONE_CHECKSUM = "S3 takes either Content-MD5 or a newer checksum. Other stores know only the first (issue 583 of EMCECS/ECS-CommunityEdition)."
XML_FORM = "The bodies list the same parts. Only boto3's declares S3's namespace; `object_store` never does."
NO_SIGNATURE = "Ours only asks for the region, which S3 names whatever the permissions (botocore's model, under HeadBucket)."

EXPLANATIONS = [
    Explanation("header user-agent: other value", EVERY_KIND, "Each client names itself."),
    Explanation("header accept: only ours, unsigned", EVERY_KIND, "`*/*` means the same as no header (RFC 9110)."),
    Explanation("header accept-encoding: only theirs, unsigned", EVERY_KIND, "Python adds `identity`. S3 sends an object as it was stored."),
    Explanation("header amz-sdk-invocation-id: only theirs, unsigned", EVERY_KIND, "AWS's clients report their retries. No operation needs it."),
    Explanation("header amz-sdk-request: only theirs, unsigned", EVERY_KIND, "The number of the attempt, for the same reports."),
    Explanation("header content-length: only theirs, unsigned", ["AbortMultipartUpload", "DeleteObject"],
                "A DELETE has no body, and without the header its length is 0 (RFC 9112)."),
    Explanation("header expect: only theirs, unsigned", PUTS, "Waiting for `100 Continue` is optional, and would add a round trip to each upload."),
    Explanation("header content-md5: only ours, signed", WITH_CHECKSUM, ONE_CHECKSUM),
    Explanation("header x-amz-checksum-crc32: only theirs, signed", WITH_CHECKSUM, ONE_CHECKSUM),
    Explanation("header x-amz-sdk-checksum-algorithm: only theirs, signed", WITH_CHECKSUM, "It names the algorithm of boto3's checksum."),
    Explanation("header x-amz-checksum-sha256: only ours, signed", ["DeleteObjects"], "A newer checksum, which S3 accepts beside Content-MD5."),
    Explanation("header content-type: only ours, signed", ["DeleteObjects"], "`application/xml` describes the body, and is optional."),
    Explanation("header x-amz-checksum-mode: only theirs, signed", GETS,
                "It asks for the object's newer checksum. Andiron's uploads supply none, and it would not cover a range."),
    Explanation("header content-length: other value", COMPLETION, XML_FORM),
    Explanation("header x-amz-content-sha256: other value", COMPLETION, XML_FORM),
    Explanation("query uploads: other value", ["CreateMultipartUpload"], "`uploads=` and `uploads` have the same canonical form."),
    Explanation("query prefix: other value", LISTS, SPELLING),
    Explanation("query start-after: other value", LISTS_AFTER, SPELLING),
    Explanation("query encoding-type: only theirs", LISTS,
                "Python's XML parser rejects control characters in keys. Andiron's accepts them; test_object_store_keys.py lists such keys."),
    Explanation("header authorization: only theirs, unsigned", ["HeadBucket"], NO_SIGNATURE),
    Explanation("header host: signed only in theirs", ["HeadBucket"], NO_SIGNATURE),
    Explanation("header x-amz-date: only theirs, signed", ["HeadBucket"], NO_SIGNATURE),
    Explanation("header x-amz-content-sha256: only theirs, signed", ["HeadBucket"], NO_SIGNATURE),
]
WITH_OPTIONS = [Explanation("header x-amz-security-token: only theirs, signed", ["HeadBucket"], NO_SIGNATURE)]


def kind_of(request):
    features = [name for name in HEADER_ARGUMENTS if name in request.headers] + [name for name in QUERY_ARGUMENTS if name in request.query]
    return " ".join([operation_of(request), *features])


def boto3_arguments(request):
    """The arguments that say what the request does."""
    headers, query = request.headers, request.query
    arguments = {"Bucket": request.bucket, "Key": request.key, "Prefix": query.get("prefix"), "UploadId": query.get("uploadId")}
    arguments |= {argument: headers[name] for name, argument in HEADER_ARGUMENTS.items()}
    arguments |= {argument: query.get(name) for name, argument in QUERY_ARGUMENTS.items()}

    operation = operation_of(request)
    if operation == "PutObject":
        metadata = {name.removeprefix("x-amz-meta-"): value for name, value in headers.items() if name.startswith("x-amz-meta-")}
        arguments |= {"Body": request.body(), "Metadata": metadata}
    elif operation == "UploadPart":
        arguments |= {"Body": request.body(), "PartNumber": int(query["partNumber"])}
    elif operation == "CopyObject":
        arguments["CopySource"] = urllib.parse.unquote(headers["x-amz-copy-source"])
    elif operation == "DeleteObjects":
        arguments["Delete"] = {"Objects": [{"Key": key} for key in deleted_keys(request)]}
    elif operation == "CompleteMultipartUpload":
        arguments["MultipartUpload"] = {"Parts": [{"PartNumber": number, "ETag": f'"{tag}"'} for number, tag in listed_parts(request)]}
    return {name: value for name, value in arguments.items() if value}


class RecordingBucket(Bucket):
    """Keeps the last request of each kind, with boto3's arguments for it, and the kinds that broke a rule."""

    def __init__(self):
        super().__init__()
        self.recordings = {}
        self.rejected = set()

    def serve(self, request):
        authorization = s3_signatures.parse_authorization(request.headers.get("Authorization", ""))
        recording = record(request.command, request.path, request.headers.items(), authorization.signed_headers if authorization else [])
        self.recordings[kind_of(request)] = (recording, boto3_arguments(request))
        return super().serve(request)

    def rejection(self, request):
        response = super().rejection(request)
        if response:
            self.rejected.add(kind_of(request))
        return response

    def complete_upload(self, request):
        """The client then aborts the upload, so one large file gives all four requests."""
        return error(403, "AccessDenied")


def send_every_kind(spark, bucket):
    root = f"s3a://lake/{FOLDER}"
    bucket.page = 2
    # After a redirect that names no region, the client asks for it with HeadBucket.
    redirects = iter([error(301, "PermanentRedirect")])
    bucket.answer = lambda request: next(redirects, None) or bucket.serve(request)

    rows = spark.range(0, 3, 1, 3)
    rows.write.saveAsTable("files", "parquet", "overwrite", path=f"{root}/files")
    # A bulk deletion cannot name this key.
    bucket.put(f"{FOLDER}/files/empty/")
    rows.write.saveAsTable("files", "parquet", "overwrite", path=f"{root}/files")
    spark.sql("DROP TABLE files")
    assert spark.read.parquet(f"{root}/files").count() == 3
    assert spark.read.parquet(f"{root}/fil*/part-*").count() == 3

    for _ in range(3):
        spark.range(0, 1, 1, 1).write.save(f"{root}/table", "delta", "append")
    assert len(spark.read.load(f"{root}/table", "delta").collect()) == 3

    with pytest.raises(PySparkException, match="was denied"):
        spark.range(0, 900, 1, 1).selectExpr("repeat('x', 9999)").write.text(f"{root}/large")


def send_with_boto3(client, kind, arguments):
    """Passes the arguments that the operation takes. It may fail, since the bucket has changed."""
    from botocore import xform_name

    operation = kind.split()[0]
    members = client.meta.service_model.operation_model(operation).input_shape.members
    with contextlib.suppress(client.exceptions.ClientError):
        getattr(client, xform_name(operation))(**{name: value for name, value in arguments.items() if name in members})


@pytest.mark.parametrize("has_options", [False, True], ids=["plain", "SSE-KMS, session token and requester pays"])
def test_every_difference_from_boto3_is_explained(spark, has_options):
    with RecordingBucket() as bucket:
        for name, value in {**bucket.hadoop_keys(), **(OPTIONS if has_options else dict.fromkeys(OPTIONS, ""))}.items():
            spark.conf.set(name, value)
        bucket.is_requester_pays = has_options
        bucket.tokens_by_id = {bucket.ACCESS_KEY: TOKEN} if has_options else {}
        send_every_kind(spark, bucket)
        assert bucket.rejected == {"HeadBucket"}

        client = boto3_client(bucket.endpoint, bucket.ACCESS_KEY, bucket.SECRET_KEY, TOKEN if has_options else None)
        pairs = {}
        for kind, (ours, arguments) in sorted(bucket.recordings.items()):
            del bucket.recordings[kind]
            send_with_boto3(client, kind, {**arguments, **(BOTO3_OPTIONS if has_options else {})})
            theirs, _ = bucket.recordings[kind]
            pairs[kind] = Pair(ours, theirs)

    assert_explained(pairs, EXPLANATIONS + (WITH_OPTIONS if has_options else []), VARYING)
