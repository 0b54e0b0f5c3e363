"""Google Cloud Storage, against a double with the rules of its XML API."""
import gzip
import json
import uuid

import pytest
from cloud_pipelines import (
    LARGE_FILE_BYTES,
    PIPELINES,
    configured_session,
    error_of,
    ids,
    lose_first_response,
    numbers,
    replaced_table,
    write_large_file,
)
from cloud_storage import CloudStorage, MetadataServer, service_account_key
from server import Andiron

pytestmark = [pytest.mark.spark, pytest.mark.usefixtures("no_cloud")]

COMPRESSED = gzip.compress(b'{"id":9}\n')


@pytest.fixture(scope="module")
def metadata_server():
    with MetadataServer() as server:
        yield server


@pytest.fixture(scope="module")
def andiron(binary, no_cloud, metadata_server, tmp_path_factory):
    folder = tmp_path_factory.mktemp("andiron")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("GCE_METADATA_HOST", metadata_server.host)
        patch.setenv("GCE_METADATA_IP", metadata_server.host)
        server = Andiron(binary, folder, cwd=folder).start()
    yield server
    server.stop()


@pytest.fixture
def bucket(metadata_server):
    with CloudStorage() as double:
        double.metadata_server = metadata_server
        double.page = 3
        yield double


@pytest.fixture
def session(spark, andiron, bucket):
    configured = configured_session(spark, andiron, bucket.hadoop_keys())
    yield configured
    configured.stop()


@pytest.mark.parametrize("pipeline", PIPELINES)
def test_a_pipeline_works(session, bucket, pipeline):
    pipeline(session, f"{bucket.url}/{uuid.uuid4().hex}")


def test_a_folder_of_the_console_is_an_empty_directory(session, bucket):
    bucket.put("landing/")
    assert session.read.schema("id LONG").json("gs://lake/landing").collect() == []


def test_a_copy_whose_response_is_lost_is_repeated(session, bucket):
    lost = lose_first_response(bucket, lambda request: "x-goog-copy-source" in request.headers)
    replaced_table(session, bucket.url)
    assert lost


def test_an_upload_whose_last_response_is_lost_is_complete(session, bucket):
    lost = lose_first_response(bucket, lambda request: request.command == "POST" and "uploadId" in request.query)
    write_large_file(session, "gs://lake/t")
    assert lost and not bucket.uploads
    assert sum(len(stored.content) for stored in bucket.objects.values()) == LARGE_FILE_BYTES


def test_a_commit_whose_response_is_lost_is_made_once(session, bucket):
    lost = lose_first_response(bucket, lambda request: request.command == "PUT" and request.key.endswith("0.json"))
    numbers(session, 0, 2).write.save("gs://lake/t", "delta", "append")
    assert lost and ids(session.read.load("gs://lake/t", "delta")) == [0, 1]


@pytest.mark.parametrize(("name", "cache_control"), [("a.json", "private"), ("a.json.gz", "private"), ("a.json", "no-transform")])
def test_an_object_whose_content_would_not_match_its_listing_or_name_is_rejected(session, bucket, name, cache_control):
    bucket.put(f"t/{name}", COMPRESSED, {"content-encoding": "gzip", "cache-control": cache_control})
    message = error_of(session.read.schema("id LONG").json("gs://lake/t").collect)
    assert f"gs://lake/t/{name}, which has `Content-Encoding: gzip`" in message


def test_a_compressed_file_that_is_served_as_it_is_stored_is_read(session, bucket):
    bucket.put("t/a.json.gz", COMPRESSED, {"content-encoding": "gzip", "cache-control": "no-transform"})
    assert ids(session.read.json("gs://lake/t")) == [9]


@pytest.mark.parametrize("source", ["key file", "machine"])
def test_other_credentials_are_accepted(spark, andiron, bucket, metadata_server, tmp_path, source):
    (tmp_path / "key.json").write_text(json.dumps(service_account_key()))
    settings = {"key file": {"fs.gs.auth.service.account.json.keyfile": str(tmp_path / "key.json")},
                "machine": {"fs.gs.auth.type": "COMPUTE_ENGINE"}}[source]
    metadata_server.issued.clear()

    session = configured_session(spark, andiron, {"fs.gs.storage.root.url": bucket.endpoint, **settings})
    numbers(session, 0, 2).write.json("gs://lake/t")
    assert ids(session.read.json("gs://lake/t")) == [0, 1]
    assert len(metadata_server.issued) == (1 if source == "machine" else 0)
    session.stop()


@pytest.mark.parametrize(("attribute", "value", "expected"), [
    ("key_id", "other", "check fs.gs.auth.service.account.json.keyfile"),
    ("clock_offset", 7200, "120 minutes behind"),
    ("clock_offset", -600, "10 minutes ahead of"),
    ("may_list", False, "AccessDenied"),
    ("honours_conditions", False, "conditional writes"),
])
def test_a_fault_of_the_bucket_is_named(session, bucket, attribute, value, expected):
    setattr(bucket, attribute, value)
    assert expected in error_of(numbers(session, 0, 1).write.save, "gs://lake/t", "delta")
    assert not [name for name in bucket.keys() if name.endswith(".json")]
