"""`andiron check` passes on stores and catalogs that work, names the cause of each planted fault, and leaves nothing behind."""
import re
import signal
import subprocess
import threading
import time
from typing import NamedTuple

import pytest
from azure_blobs import AzureBlobs
from bucket import Bucket, error
from catalog_services import Lakekeeper, Polaris, S3Tables
from cloud_storage import CloudStorage
from glue import Glue, Moto
from server import free_port

pytestmark = [pytest.mark.spark, pytest.mark.usefixtures("no_cloud")]

STORE_STEPS = ["credentials", "region", "write", "conditional write", "multipart upload", "list", "read", "delete"]
TABLE_STEPS = ["create table", "commit", "table files", "credentials", "region", "write", "multipart upload", "list", "read", "delete", "drop table"]
URL = "s3a://lake/orders"


class Checked(NamedTuple):
    code: int
    output: str
    # The mark and the text of each step, in their order.
    steps: dict[str, tuple[str, str]]

    def marked(self, mark):
        return [name for name, (own, _) in self.steps.items() if own == mark]

    def text(self, step):
        return self.steps[step][1]


def options_of(option, pairs):
    return [word for key, value in pairs.items() for word in (option, f"{key}={value}")]


@pytest.fixture
def check(binary):
    def run(url, settings, *options):
        command = [binary, "check", url, *options_of("--conf", settings), *options]
        done = subprocess.run(command, capture_output=True, text=True, timeout=120)
        found = re.findall(r"^(ok|warn|FAIL|skip) +(\S.*?)  +(.*(?:\n {8}.*)*)", done.stdout, re.MULTILINE)
        steps = {name: (mark, " ".join(text.split())) for mark, name, text in found}
        return Checked(done.returncode, done.stdout + done.stderr, steps)

    return run


@pytest.fixture
def bucket():
    with Bucket() as bucket:
        yield bucket


def deny(bucket, is_denied):
    bucket.answer = lambda request: error(403, "AccessDenied") if is_denied(request) else bucket.serve(request)


def test_a_working_store_passes_and_keeps_only_its_own_objects(check, bucket):
    bucket.put("orders/a.json", b"{}")
    checked = check(URL, bucket.hadoop_keys())
    assert (checked.code, checked.marked("ok")) == (0, STORE_STEPS), checked.output
    assert (bucket.keys(), bucket.uploads) == (["orders/a.json"], {})


@pytest.mark.parametrize("setting, code", [("fs.s3a.secret.key", "SignatureDoesNotMatch"), ("fs.s3a.access.key", "InvalidAccessKeyId")])
def test_wrong_keys_are_named(check, bucket, setting, code):
    checked = check(URL, {**bucket.hadoop_keys(), setting: "mistyped-value"})
    assert (checked.code, list(checked.steps), checked.marked("FAIL")) == (1, ["credentials"], ["credentials"]), checked.output
    assert code in checked.text("credentials") and "check fs.s3a.access.key and fs.s3a.secret.key" in checked.text("credentials")
    assert "mistyped-value" not in checked.output


def test_a_wrong_region_is_followed_and_named(check, bucket):
    bucket.region = "eu-west-1"
    checked = check(URL, bucket.hadoop_keys())
    assert (checked.code, checked.marked("warn"), checked.marked("FAIL")) == (0, ["region"], []), checked.output
    assert "set fs.s3a.endpoint.region to eu-west-1" in checked.text("region")

    checked = check(URL, {**bucket.hadoop_keys(), "fs.s3a.cross.region.access.enabled": "false"})
    assert (checked.code, checked.marked("FAIL")) == (1, ["region"]), checked.output
    assert "is in the region eu-west-1" in checked.text("region")


def test_a_missing_permission_to_list_is_named(check, bucket):
    bucket.may_list = False
    checked = check(URL, bucket.hadoop_keys())
    assert (checked.code, checked.marked("FAIL")) == (1, ["list"]), checked.output
    assert "Allow s3:ListBucket" in checked.text("list")
    assert bucket.keys() == []


def test_a_store_without_conditional_writes_is_named(check, bucket):
    bucket.honours_conditions = False
    checked = check(URL, bucket.hadoop_keys())
    assert (checked.code, checked.marked("FAIL")) == (1, ["conditional write"]), checked.output
    assert "does not honour conditional writes" in checked.text("conditional write")
    assert bucket.keys() == []


@pytest.mark.parametrize("offset, words", [(1200, "20 minutes behind"), (-3600, "60 minutes ahead of")])
def test_a_skewed_clock_is_named(check, bucket, offset, words):
    bucket.clock_offset = offset
    checked = check(URL, bucket.hadoop_keys())
    assert (checked.code, list(checked.steps)) == (1, ["clock"]), checked.output
    assert words in checked.text("clock") and "NTP" in checked.text("clock")


def test_credentials_that_only_read_pass_the_steps_of_a_source(check, bucket):
    bucket.put("orders/a.json", b"{}")
    deny(bucket, lambda request: request.command not in ("GET", "HEAD"))
    checked = check(URL, bucket.hadoop_keys())
    assert (checked.marked("FAIL"), checked.marked("ok")) == (["write"], ["credentials", "region", "list", "read"]), checked.output
    assert "Allow s3:PutObject on lake/orders/*" in checked.text("write")


def test_permissions_that_end_below_the_folder_fail_the_lookup_of_a_first_write(check, bucket):
    deny(bucket, lambda request: request.key == "orders")
    checked = check(URL, bucket.hadoop_keys())
    assert (checked.code, checked.marked("FAIL")) == (1, ["path lookup"]), checked.output
    assert check(f"{URL}/daily", bucket.hadoop_keys()).code == 0


def test_an_upload_that_cannot_be_aborted_is_named(check, bucket):
    deny(bucket, lambda request: request.command == "DELETE" and "uploadId" in request.query)
    checked = check(URL, bucket.hadoop_keys())
    assert (checked.marked("FAIL"), len(bucket.uploads)) == (["multipart upload"], 1), checked.output
    assert "is still open" in checked.text("clean-up")


def test_an_interrupted_check_says_what_may_remain(binary, bucket):
    has_asked, may_answer = threading.Event(), threading.Event()

    def answer(request):
        has_asked.set()
        may_answer.wait()

    bucket.answer = answer
    command = [binary, "check", URL, *options_of("--conf", bucket.hadoop_keys())]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        assert has_asked.wait(60)
        process.send_signal(signal.SIGINT)
        assert "`andiron_check_` in its name may remain" in process.stderr.read()
    may_answer.set()


def test_objects_that_cannot_be_deleted_are_named(check, bucket):
    bucket.refusal = lambda key: "AccessDenied"
    checked = check(URL, bucket.hadoop_keys())
    assert (checked.code, checked.marked("FAIL")) == (1, ["delete"]), checked.output
    [folder] = {key.split("/")[1] for key in bucket.keys()}
    assert f"{URL}/{folder}" in checked.text("clean-up")


def test_a_proxy_that_limits_bodies_fails_the_multipart_upload_which_is_aborted(check, bucket):
    bucket.answer = lambda request: error(413, "EntityTooLarge") if len(request.body()) > 1 << 20 else bucket.serve(request)
    checked = check(URL, bucket.hadoop_keys())
    assert checked.marked("FAIL") == ["multipart upload"], checked.output
    assert (bucket.keys(), bucket.uploads) == ([], {})


def test_a_missing_bucket_a_failing_store_and_a_closed_port_are_named_without_a_pipelines_retries(check, bucket):
    bucket.answer = lambda request: error(404, "NoSuchBucket")
    assert check(URL, bucket.hadoop_keys()).marked("FAIL") == ["bucket"]

    started = time.monotonic()
    bucket.answer = lambda request: error(503, "SlowDown")
    assert "SlowDown" in check(URL, bucket.hadoop_keys()).text("connection")
    assert check(URL, {**bucket.hadoop_keys(), "fs.s3a.endpoint": f"http://127.0.0.1:{free_port()}"}).marked("FAIL") == ["endpoint"]
    assert time.monotonic() - started < 50


def test_settings_come_from_a_servers_properties_unless_an_option_gives_them(check, bucket, tmp_path):
    keys = bucket.hadoop_keys()
    (tmp_path / "secret").write_text(keys.pop("fs.s3a.secret.key"))
    lines = ["config.providers=dir", "config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider",
             "ssl.key.password=${dir:/missing:password}", f"fs.s3a.secret.key=${{dir:{tmp_path}:secret}}",
             *(f"spark.hadoop.{key}={value}" for key, value in keys.items())]
    (file := tmp_path / "server.properties").write_text("\ufeff" + "\r\n".join(lines))

    assert check(URL, {}, "--properties-file", file).marked("ok") == STORE_STEPS
    assert check(URL, {"spark.hadoop.fs.s3a.secret.key": "other"}, "--properties-file", file).marked("FAIL") == ["credentials"]


def test_a_mistyped_setting_is_not_repeated(check):
    checked = check(URL, {}, "--conf", "fs.s3a.secret.key:hidden")
    assert (checked.code, checked.output) == (1, "andiron: --conf fs.s3a.secret.key: expected KEY=VALUE\n")


@pytest.mark.parametrize("url, message", [
    ("lake/orders", "Give a folder of a store"),
    ("hdfs://node/a", "hdfs://"),
    ("s3a://id:secret@lake", "must have the form"),
])
def test_another_kind_of_url_is_rejected(check, url, message):
    checked = check(url, {})
    assert (checked.code, checked.steps) == (1, {}) and message in checked.output and "secret@" not in checked.output


@pytest.mark.parametrize("service", [AzureBlobs, CloudStorage])
def test_azure_and_cloud_storage_pass_and_their_faults_are_named(check, service):
    with service() as store:
        def failed(**faults):
            usual = {name: getattr(store, name) for name in faults}
            vars(store).update(faults)
            checked = check(f"{store.url}/shop/orders", store.hadoop_keys())
            vars(store).update(usual)
            return checked.marked("FAIL")

        assert failed() == []
        assert not (store.blobs if service is AzureBlobs else store.objects), "the check leaves no directory"
        assert failed(may_list=False) == ["list"]
        assert failed(honours_conditions=False) == ["conditional write"]
        assert failed(clock_offset=7200) == ["clock"]


def test_directories_that_cannot_be_removed_are_named(check):
    with AzureBlobs() as store:
        store.may_list = False
        checked = check(f"{store.url}/orders", store.hadoop_keys())
        assert f"{store.url}/orders/_andiron_check_" in checked.text("clean-up"), checked.output


def check_rest(check, catalog, *options, **properties):
    properties = {**catalog.properties(), **properties}
    return check(properties.pop("uri"), {}, *options_of("--property", properties), *options)


@pytest.mark.parametrize("service", [Lakekeeper, Polaris])
def test_a_rest_catalog_passes_with_vended_credentials_and_keeps_nothing(check, bucket, service):
    with service(bucket) as catalog:
        checked = check_rest(check, catalog)
        assert (checked.code, checked.marked("ok")) == (0, ["catalog", "create namespace", *TABLE_STEPS, "drop namespace"]), checked.output
        assert (catalog.namespaces, catalog.tables) == ({}, {})
        assert [key for key in bucket.keys() if not key.endswith(".metadata.json")] == []


def test_s3_tables_passes_although_its_bucket_can_neither_list_nor_delete(check, bucket):
    with S3Tables(bucket) as catalog:
        checked = check_rest(check, catalog)
        assert (checked.code, checked.marked("warn"), checked.marked("skip")) == (0, ["list"], ["delete"]), checked.output

        assert check_rest(check, catalog, **{"rest.signing-region": "us-west-2"}).marked("FAIL") == ["region"]


def test_wrong_credentials_of_a_rest_catalog_are_named(check, bucket):
    with Polaris(bucket) as catalog:
        checked = check_rest(check, catalog, credential="root:mistyped-value")
        assert (checked.code, list(checked.steps)) == (1, ["credentials"]), checked.output
        assert "mistyped-value" not in checked.output


def test_glue_is_checked_in_a_namespace_by_its_url_or_by_its_name_in_the_settings(check, bucket, tmp_path):
    with Moto(tmp_path) as moto, Glue(moto) as glue:
        glue.call("CreateDatabase", DatabaseInput={"Name": "sales"})
        bucket.keys_by_id = None
        settings = glue.settings("s3://lake/warehouse", "prod", **{"s3.endpoint": bucket.endpoint})
        for url in "glue://", "prod":
            checked = check(url, settings, "--namespace", "sales")
            assert (checked.code, checked.marked("ok")) == (0, ["catalog", "list tables", *TABLE_STEPS]), checked.output
        assert (glue.call("GetTables", DatabaseName="sales").body["TableList"], bucket.keys()) == ([], [])

        assert check("prod", settings, "--namespace", "missing").marked("FAIL") == ["list tables"]
