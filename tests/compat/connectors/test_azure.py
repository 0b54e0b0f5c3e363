"""Azure Storage, against a double with the service's rules: flat and hierarchical namespaces, OneLake, and each kind of credentials."""
import uuid

import pytest
from azure_access import Entra, sas_token
from azure_blobs import AzureBlobs
from cloud_pipelines import (
    LARGE_FILE_BYTES,
    PIPELINES,
    configured_session,
    delta,
    error_of,
    ids,
    lose_first_response,
    numbers,
    replaced_table,
    write_large_file,
)
from server import Andiron

pytestmark = [pytest.mark.spark, pytest.mark.usefixtures("no_cloud")]

OAUTH = "fs.azure.account.oauth2"
PROVIDER = "fs.azure.account.oauth.provider.type"


@pytest.fixture(scope="module")
def entra():
    with Entra() as issuer:
        yield issuer


@pytest.fixture(scope="module")
def andiron(binary, no_cloud, entra, tmp_path_factory):
    """Has the variables of App Service, and those that Kubernetes gives a pod with a workload identity."""
    folder = tmp_path_factory.mktemp("andiron")
    (folder / "token").write_text(Entra.FEDERATED_TOKEN)
    variables = {"IDENTITY_ENDPOINT": entra.endpoint + Entra.APP_SERVICE_PATH, "IDENTITY_HEADER": Entra.IDENTITY_HEADER,
                 "AZURE_AUTHORITY_HOST": f"{entra.endpoint}/", "AZURE_TENANT_ID": Entra.TENANT, "AZURE_CLIENT_ID": Entra.CLIENT_ID,
                 "AZURE_FEDERATED_TOKEN_FILE": str(folder / "token")}
    with pytest.MonkeyPatch.context() as patch:
        for name, value in variables.items():
            patch.setenv(name, value)
        server = Andiron(binary, folder / "server", cwd=folder).start()
    yield server
    server.stop()


@pytest.fixture
def kind():
    return "hierarchical"


@pytest.fixture
def account(kind, entra):
    with AzureBlobs(kind) as double:
        double.entra = entra
        double.page = 3
        double.has_empty_pages = True
        yield double
    # Andiron ignores a failure to delete its probe.
    assert not [name for name in double.names() if ".andiron-probe-" in name]


@pytest.fixture
def session(spark, andiron, account):
    configured = configured_session(spark, andiron, account.hadoop_keys())
    yield configured
    configured.stop()


def use_sas(session, token):
    session.conf.set("fs.azure.account.auth.type", "SAS")
    session.conf.set("fs.azure.sas.fixed.token", token)


@pytest.mark.parametrize("kind", ["hierarchical", pytest.param("flat", marks=pytest.mark.wide)])
@pytest.mark.parametrize("pipeline", PIPELINES)
def test_a_pipeline_works(session, account, pipeline):
    pipeline(session, f"{account.url}/{uuid.uuid4().hex}")


@pytest.mark.parametrize("kind", ["onelake"])
@pytest.mark.parametrize("pipeline", [each if each is delta else pytest.param(each, marks=pytest.mark.wide) for each in PIPELINES])
def test_a_pipeline_works_on_onelake(session, account, pipeline):
    session.conf.set("fs.azure.account.auth.type", "OAuth")
    session.conf.set(PROVIDER, "WorkloadIdentityTokenProvider")
    pipeline(session, f"{account.url}/sales.Lakehouse/Tables")


@pytest.mark.parametrize("pipeline", [replaced_table, pytest.param(delta, marks=pytest.mark.wide)])
def test_a_signature_for_one_directory_suffices(session, account, pipeline):
    use_sas(session, "?" + sas_token("rwdl", "teams/sales"))
    pipeline(session, f"{account.url}/teams/sales")
    assert "was denied" in error_of(numbers(session, 0, 1).write.json, f"{account.url}/teams/other")


@pytest.mark.parametrize("kind", ["hierarchical", "flat"])
def test_an_empty_directory_exists(session, account):
    account.make_directory("landing")
    assert session.read.schema("id LONG").json(f"{account.url}/landing").collect() == []


@pytest.mark.parametrize("kind", ["hierarchical", "flat"])
def test_an_overwrite_removes_the_old_directories_and_keeps_its_own(session, account):
    for name in ["t", "t/a=1", "t/a=1/b=1", "t/empty", "t/_spark_metadata"]:
        account.make_directory(name)
    account.put("t/a=1/b=1/odd\uffff.json", b'{"id":9}\n')
    own = account.blobs["t"]

    numbers(session, 0, 1).write.partitionBy("k").json(f"{account.url}/t", "overwrite")
    assert ids(session.read.json(f"{account.url}/t")) == [0]
    assert {name.split("/")[0] for name in account.names("t/")} == {"_SUCCESS", "k=0"}
    # The directory has the user's access control list.
    assert account.blobs["t"] is own


def test_a_dynamic_overwrite_of_a_table_keeps_the_neighbours_of_its_partitions(session, account):
    session.conf.set("spark.sql.sources.partitionOverwriteMode", "dynamic")
    for first, end in [(0, 2), (3, 4)]:
        rows = numbers(session, first, end).selectExpr("id", "1 AS a", "k")
        rows.write.saveAsTable("nested", "json", "overwrite", ["a", "k"], path=f"{account.url}/t")
    assert ids(session.read.json(f"{account.url}/t")) == [0, 3]
    session.sql("DROP TABLE nested")


def test_a_name_that_the_listing_encodes_is_read(session, account):
    account.put("t/odd\uffff &.json", b'{"id":9}\n')
    assert ids(session.read.json(f"{account.url}/t")) == [9]


@pytest.mark.parametrize("format", ["json", "delta"])
def test_a_partition_that_azure_would_rename_is_rejected(session, account, format):
    rows = session.sql("SELECT 1 AS id, 'Acme Inc.' AS firm")
    assert "`firm=Acme Inc.`" in error_of(rows.write.partitionBy("firm").save, f"{account.url}/t", format)
    assert not [name for name in account.names() if "firm" in name or name.endswith(".json")]


def test_a_block_list_whose_response_is_lost_is_committed_again(session, account):
    lost = lose_first_response(account, lambda request: request.query.get("comp") == "blocklist")
    write_large_file(session, f"{account.url}/t")
    assert lost and sum(len(blob.content) for blob in account.blobs.values()) == LARGE_FILE_BYTES


def test_a_pending_copy_whose_response_is_lost_is_awaited(session, account):
    lost = lose_first_response(account, lambda request: "x-ms-copy-source" in request.headers)
    replaced_table(session, account.url)
    assert lost


def test_a_commit_whose_response_is_lost_is_made_once(session, account):
    lost = lose_first_response(account, lambda request: request.command == "PUT" and request.key.endswith("0.json"))
    numbers(session, 0, 2).write.save(f"{account.url}/t", "delta", "append")
    assert lost and ids(session.read.load(f"{account.url}/t", "delta")) == [0, 1]


def test_a_blob_that_cannot_be_deleted_fails_an_overwrite_with_the_reason(session, account):
    account.put("t/old.json", b'{"id":9}\n')
    account.with_snapshots = {"t/old.json"}
    assert "SnapshotsPresent" in error_of(numbers(session, 0, 1).write.json, f"{account.url}/t", "overwrite")


@pytest.mark.parametrize(("grant", "settings"), [
    ("secret", lambda entra: {f"{OAUTH}.client.endpoint": f"{entra.endpoint}/{Entra.TENANT}/oauth2/token", f"{OAUTH}.client.id": Entra.CLIENT_ID,
                              f"{OAUTH}.client.secret": Entra.CLIENT_SECRET}),
    ("assertion", lambda _: {PROVIDER: "WorkloadIdentityTokenProvider"}),
    ("machine", lambda entra: {PROVIDER: "MsiTokenProvider", f"{OAUTH}.msi.endpoint": entra.endpoint + Entra.MACHINE_PATH}),
    ("app service", lambda _: {PROVIDER: "MsiTokenProvider"}),
], ids=["service principal", "workload identity", "machine", "app service"])
def test_one_token_serves_all_requests(session, account, entra, grant, settings):
    entra.issued.clear()
    for name, value in {"fs.azure.account.auth.type": "OAuth", **settings(entra)}.items():
        session.conf.set(name, value)
    numbers(session, 0, 2).write.save(f"{account.url}/t", "delta")
    assert ids(session.read.load(f"{account.url}/t", "delta")) == [0, 1]
    assert list(entra.issued.values()) == [grant]


@pytest.mark.parametrize(("attribute", "value", "expected"), [
    ("key", "b3RoZXI=", "check fs.azure.account.key"),
    ("clock_offset", 3600, "60 minutes behind"),
    ("may_list", False, "AuthorizationPermissionMismatch"),
    ("honours_conditions", False, "conditional writes"),
])
def test_a_fault_of_the_account_is_named(session, account, attribute, value, expected):
    setattr(account, attribute, value)
    assert expected in error_of(numbers(session, 0, 1).write.save, f"{account.url}/t", "delta")
    assert not [name for name in account.names() if name.endswith(".json")]


@pytest.mark.parametrize(("token", "code"), [
    (sas_token("rl"), "AuthorizationPermissionMismatch"),
    (sas_token("rwdl", expiry="2020-01-01T00:00:00Z"), "AuthenticationFailed"),
], ids=["read-only", "expired"])
def test_a_signature_that_does_not_allow_a_write_is_not_shown(session, account, token, code):
    use_sas(session, token)
    message = error_of(numbers(session, 0, 1).write.json, f"{account.url}/t")
    assert code in message and "sig=" not in message
