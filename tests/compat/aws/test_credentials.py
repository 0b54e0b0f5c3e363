"""Who writes to a bucket that checks signatures, and what becomes of the settings that name another file system."""
import json
import pathlib
import re
import subprocess
import uuid

import pytest
from aws_account import ASSUMED_ROLE, EXTERNAL_ID, ROLE, Account
from aws_identity_center import START_URL
from aws_sts import ACCOUNT_ID, sts_error
from bucket import Bucket, error
from job_commands import Jobs
from nodes import wait_for
from pyspark.errors import PySparkException
from pyspark.sql import SparkSession
from pyspark_programs import run
from s3_http import Response, Service
from server import Andiron

pytestmark = pytest.mark.spark

PROVIDER = "fs.s3a.aws.credentials.provider"
CONFIG = f"""
[profile role]
role_arn = {ROLE}etl
source_profile = ann
external_id = {EXTERNAL_ID}
role_session_name = nightly
duration_seconds = 1000
[profile chained]
role_arn = {ROLE}audit
source_profile = role
external_id = {EXTERNAL_ID}
[profile machine]
role_arn = {ROLE}etl
credential_source = Ec2InstanceMetadata
external_id = {EXTERNAL_ID}
[profile task]
role_arn = {ROLE}etl
credential_source = EcsContainer
external_id = {EXTERNAL_ID}
[profile pod]
role_arn = {ROLE}etl
web_identity_token_file = HOME/token
[profile process]
credential_process = cat "HOME/issued keys"
[profile broken]
credential_process = false
[profile ireland]
region = eu-west-1
[sso-session work]
sso_start_url = {START_URL}
sso_region = us-east-1
[profile sso]
sso_session = work
sso_account_id = {ACCOUNT_ID}
sso_role_name = analyst
[profile legacy-sso]
sso_start_url = {START_URL}
sso_region = us-east-1
sso_account_id = {ACCOUNT_ID}
sso_role_name = analyst
[profile role-of-sso]
role_arn = {ROLE}etl
source_profile = sso
external_id = {EXTERNAL_ID}
[profile stranger]
role_arn = {ROLE}etl
source_profile = ann
"""


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    return tmp_path_factory.mktemp("home")


@pytest.fixture(scope="module")
def account(home):
    with Account() as account, pytest.MonkeyPatch.context() as patch:
        account.set_variables(patch, home)
        patch.setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", f"{account.endpoint}/container")
        patch.setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN", "of-the-variable")
        patch.setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", str(home / "token"))
        (home / "config").write_text(CONFIG.replace("HOME", str(home)))
        (home / "credentials").write_text(account.user("ann").profile("ann") + account.user("bob").profile("default"))
        (home / "issued keys").write_text(json.dumps({"Version": 1, **account.temporary("process").fields()}))
        account.identity_center.log_in(home, "sue", "work")
        account.identity_center.log_in(home, "lee", None)
        yield account


@pytest.fixture(scope="module")
def andiron(binary, account, home):
    """No variable gives it a region."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("HOME", str(home))
        patch.delenv("AWS_REGION")
        patch.delenv("AWS_DEFAULT_REGION")
        server = Andiron(binary, home / "andiron", cwd=home).start()
    yield server
    server.stop()


@pytest.fixture
def bucket(account, home):
    (home / "token").write_text("bearer")
    account.accepted.clear()
    with Bucket(accepts_any_key=True) as bucket:
        bucket.answer = account.guard(bucket.serve)
        yield bucket


@pytest.fixture
def spark(andiron, bucket):
    session = SparkSession.builder.remote(andiron.remote).create()
    session.conf.set("fs.s3a.endpoint", bucket.endpoint)
    yield session
    session.stop()


def write(spark, settings=()):
    for key, value in dict(settings).items():
        spark.conf.set(key, value)
    spark.range(0, 3, 1, 1).write.json(f"s3a://lake/{uuid.uuid4().hex}")


def profile(name):
    return {PROVIDER: "org.apache.hadoop.fs.s3a.auth.ProfileAWSCredentialsProvider", "fs.s3a.auth.profile.name": name}


@pytest.mark.parametrize("name, principal", [("ann", "ann"), ("role", "ann>etl"), ("chained", "ann>etl>audit"), ("machine", "machine>etl"),
                                             ("task", "bearer>etl"), ("pod", "bearer>etl"), ("process", "process"),
                                             ("sso", "sue>analyst"), ("legacy-sso", "lee>analyst"), ("role-of-sso", "sue>analyst>etl")])
def test_a_profile_has_the_identity_that_it_has_in_botocore(account, spark, home, monkeypatch, name, principal):
    from botocore.session import Session

    for provider in "credentials.SSOProvider", "tokens.SSOTokenProvider":
        monkeypatch.setattr(f"botocore.{provider}._SSO_TOKEN_CACHE_DIR", str(home / ".aws/sso/cache"))
    write(spark, profile(name))
    ours = account.sts.forms[-1:]
    theirs = account.known[Session(profile=name).get_credentials().access_key]
    assert account.principals("s3") == {theirs.principal} == {principal}
    if name == "role":
        assert ours == account.sts.forms[-1:]


@pytest.mark.parametrize("settings, message", [
    (profile("other"), "`other` is not in"), (profile("broken"), "credential_process .exit status: 1"), (profile("stranger"), "403 AccessDenied"),
    ({**ASSUMED_ROLE, "fs.s3a.assumed.role.external.id": "wrong"}, "403 AccessDenied"),
    ({**ASSUMED_ROLE, "fs.s3a.assumed.role.session.name": "a b"}, "400 ValidationError: .*RoleSessionName")])
def test_a_named_identity_that_fails_is_not_replaced(account, spark, settings, message):
    with pytest.raises(PySparkException, match=message):
        write(spark, {**settings, PROVIDER: f"{settings[PROVIDER]},InstanceProfileCredentialsProvider"})
    assert not account.used("s3")


def test_a_profile_with_only_a_region_has_the_role_of_the_container(account, bucket, spark):
    write(spark, {"spark.executorEnv.AWS_PROFILE": "ireland", "fs.s3a.endpoint.region": bucket.region})
    assert account.principals("s3") == {"bearer"}


def add_sso_profile(home, role="analyst"):
    """Returns the name of a new profile and of its session, for which the server has no credentials yet."""
    name = uuid.uuid4().hex
    with open(home / "config", "a") as config:
        config.write(f"[sso-session {name}]\nsso_start_url = {START_URL}\nsso_region = us-east-1\n"
                     f"[profile {name}]\nsso_session = {name}\nsso_account_id = {ACCOUNT_ID}\nsso_role_name = {role}\n")
    return name


@pytest.mark.parametrize("seconds, is_refreshed", [(-60, True), (600, True), (1200, False)])
def test_a_token_of_identity_center_is_refreshed_near_its_end_and_stored(account, spark, home, seconds, is_refreshed):
    name = add_sso_profile(home)
    file = account.identity_center.log_in(home, "sue", name, seconds)
    before = json.loads(file.read_text())
    write(spark, profile(name))
    assert account.principals("s3") == {"sue>analyst"}

    after = json.loads(file.read_text())
    changed = {field for field in before if before[field] != after[field]}
    assert changed == ({"accessToken", "refreshToken", "expiresAt"} if is_refreshed else set())
    assert after["refreshToken"] in account.identity_center.refresh_tokens
    if is_refreshed:
        assert file.stat().st_mode & 0o777 == 0o600


def test_a_token_that_cannot_be_refreshed_serves_until_its_end(account, spark, home):
    name = add_sso_profile(home)
    account.identity_center.log_in(home, "sue", name, seconds=600)
    account.identity_center.refresh_tokens.clear()
    write(spark, profile(name))
    assert account.principals("s3") == {"sue>analyst"}


def test_a_missing_or_ended_login_asks_for_a_new_one_which_then_works(account, spark, home):
    center = account.identity_center
    name = add_sso_profile(home)

    def check_error(cause):
        with pytest.raises(PySparkException, match=f"{cause}.* Run `aws sso login --profile {name}`") as raised:
            write(spark, profile(name))
        assert "hidden" not in str(raised.value)

    check_error("is not logged in")

    file = center.log_in(home, "sue", name, seconds=-60)
    token = json.loads(file.read_text())
    del center.refresh_tokens[token.pop("refreshToken")]
    check_error("400 invalid_grant")
    file.write_text(json.dumps(token))
    check_error("has expired")

    center.log_in(home, "sue", name)
    del center.access_tokens[json.loads(file.read_text())["accessToken"]]
    check_error("Session token not found or invalid")
    assert not account.used("s3")

    center.log_in(home, "sue", name)
    write(spark)
    assert account.principals("s3") == {"sue>analyst"}


def test_a_role_that_identity_center_has_not_assigned_is_named(account, spark, home):
    name = add_sso_profile(home, role="admin")
    account.identity_center.log_in(home, "sue", name)
    with pytest.raises(PySparkException, match=f"No access.* the role admin of the account {ACCOUNT_ID}"):
        write(spark, profile(name))


@pytest.mark.parametrize("properties, region", [
    ({"type": "glue"}, "eu-north-1"), ({"type": "glue", "glue.region": "eu-west-3"}, "eu-west-3"),
    ({"type": "rest", "rest.auth.type": "sigv4", "rest.signing-name": "glue"}, "eu-north-1")])
def test_a_catalog_without_a_region_has_the_region_of_the_machine(account, spark, monkeypatch, properties, region):
    monkeypatch.setattr(account.machine, "region", "eu-north-1")
    monkeypatch.setattr(account, "region", region)

    def deny(request):
        account.signer_of("glue", request.command, request.path, request.headers, request.body())
        return Response(400, b"{}")

    with Service() as catalog:
        catalog.answer = deny
        spark.conf.set("spark.sql.catalog.aws", "org.apache.iceberg.spark.SparkCatalog")
        address = {"glue.endpoint" if properties["type"] == "glue" else "uri": catalog.endpoint}
        for key, value in {**properties, **address}.items():
            spark.conf.set(f"spark.sql.catalog.aws.{key}", value)
        with pytest.raises(PySparkException, match="400"):
            spark.sql("SHOW NAMESPACES IN aws").collect()
    assert account.principals("glue") == {"bob"}


def test_a_role_is_assumed_once_although_sts_throttles(account, spark, monkeypatch):
    failures = [sts_error(400, "Throttling"), sts_error(400, "InvalidIdentityToken"), None, sts_error(503, "ServiceUnavailable")]
    monkeypatch.setattr(account, "answer", lambda request: failures.pop() if failures else account.serve(request))
    write(spark, {**ASSUMED_ROLE, "fs.s3a.assumed.role.policy": '{"Statement": []}'})
    write(spark)
    assert [key.principal for key in account.used("s3")] == ["bob>etl"]
    assert account.sts.forms[-1].items() >= {"Policy": '{"Statement": []}', "DurationSeconds": "1800"}.items()


def test_the_current_token_of_a_pod_is_read_at_each_renewal(account, spark, home, monkeypatch):
    monkeypatch.setattr(account, "lifetime", 60)
    (home / "token").unlink()
    with pytest.raises(PySparkException, match="Cannot read AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"):
        write(spark, {PROVIDER: "ContainerCredentialsProvider"})
    (home / "token").write_text("Bearer hidden")
    with pytest.raises(PySparkException, match="400 Bad Request: Service account token cannot be parsed"):
        write(spark)
    (home / "token").write_text("first\n")
    write(spark)
    (home / "token").write_text("rotated\n")
    wait_for("a renewal", lambda: write(spark) or account.principals("s3") == {"first", "rotated"})


def test_the_expired_keys_of_a_machine_are_used_for_more_than_one_request(account, bucket, spark, monkeypatch):
    """During an outage of IAM, EC2 has no others, and the services accept them."""
    monkeypatch.setattr(account, "lifetime", -60)
    tokens = []
    bucket.answer = lambda request: tokens.append(request.headers["x-amz-security-token"]) or bucket.serve(request)
    write(spark, {PROVIDER: "InstanceProfileCredentialsProvider"})
    write(spark)
    assert None not in tokens and len(set(tokens)) < len(tokens)


@pytest.mark.wide
def test_the_keys_of_a_profile_are_read_again(account, spark, tmp_path):
    file = tmp_path / "credentials"
    file.write_text(account.user("first").profile("own"))
    write(spark, {**profile("own"), "fs.s3a.auth.profile.file": str(file)})
    file.write_text(account.user("rotated").profile("own"))
    wait_for("the new keys", lambda: write(spark) or account.principals("s3") == {"first", "rotated"})


def test_sessions_use_the_settings_of_the_server_and_cannot_read_its_keys(account, bucket, start):
    key = account.user("server")
    settings = {"endpoint": bucket.endpoint, "access.key": key.id, "secret.key": key.secret}
    server = start(overrides=[f"spark.hadoop.fs.s3a.{name}={value}" for name, value in settings.items()])
    spark = SparkSession.builder.remote(server.remote).create()
    write(spark)
    assert account.principals("s3") == {"server"}
    assert key.secret not in f"{spark.conf.get('spark.hadoop.fs.s3a.secret.key')} {spark.sql('SET').collect()} {server.said()}"
    assert "spark.hadoop" not in server.said()

    write(spark, {"fs.s3a.access.key": "ann", "fs.s3a.secret.key": account.known["ann"].secret})
    assert account.principals("s3") == {"server", "ann"}
    spark.stop()


def test_the_tier_uses_the_profile_of_the_environment(binary, account, bucket, start, monkeypatch):
    monkeypatch.setenv("AWS_PROFILE", "role")
    server = start(overrides=["andiron.remote.storage.url=s3://lake/tier", f"andiron.remote.storage.fs.s3a.endpoint={bucket.endpoint}",
                              "remote.log.manager.task.interval.ms=100", "log.retention.check.interval.ms=100", "log.initial.task.delay.ms=0"])
    topic = ["--bootstrap-server", server.bootstrap, "--topic", "events"]
    tiered = ["--config", "remote.storage.enable=true", "--config", "local.retention.ms=1"]
    subprocess.run([binary, "kafka-topics", *topic, "--create", *tiered], check=True)
    subprocess.run([binary, "kafka-console-producer", *topic], input=b"one\n", check=True)
    wait_for("a segment in the tier", lambda: any(key.endswith(".log") for key in list(bucket.objects)))
    assert account.principals("s3") == {"ann>etl"}


@pytest.mark.wide
def test_each_worker_assumes_the_role_itself(account, bucket, start_workers):
    spark = start_workers(count=2).session()
    write(spark, {**ASSUMED_ROLE, "fs.s3a.endpoint": bucket.endpoint})
    spark.range(0, 800, 1, 8).write.parquet("s3a://lake/spread")
    assert spark.read.parquet("s3a://lake/spread").groupBy("id").count().count() == 800
    assert account.principals("s3") == {"bob>etl"} and len(account.used("s3")) > 1


@pytest.mark.parametrize("form", ["parquet", "delta"])
def test_another_default_file_system_refuses_only_paths_without_a_scheme(spark, tmp_path, form):
    spark.conf.set("spark.hadoop.fs.defaultFS", "s3a://lake")
    with pytest.raises(PySparkException, match=r"fs\.defaultFS"):
        spark.range(3).write.save(str(tmp_path / "plain"), form)
    assert not list(tmp_path.iterdir())

    for root in f"file://{tmp_path}", "s3a://lake":
        spark.range(3).write.save(f"{root}/table", form)
        reader = spark.readStream if form == "delta" else spark.readStream.schema("id LONG")
        writer = reader.load(f"{root}/table", form).writeStream.trigger(availableNow=True)
        writer.start(f"{root}/copy", form, checkpointLocation=f"{root}/checkpoint").awaitTermination()
        assert spark.read.load(f"{root}/copy", form).count() == 3


def test_a_repeated_request_is_signed_with_the_keys_of_its_time(account, bucket, spark, monkeypatch):
    monkeypatch.setattr(account, "lifetime", 60)
    signers = []

    def until_renewal(request):
        if request.command == "PUT" and len(set(signers)) < 2:
            signers.append(request.headers["x-amz-security-token"])
            return error(500, "InternalError")
        return bucket.serve(request)

    bucket.answer = account.guard(until_renewal)
    write(spark, {**ASSUMED_ROLE, "fs.s3a.assumed.role.session.name": "repeated"})
    assert len(set(signers)) == 2


def test_a_script_has_the_profile_that_its_cluster_would_give_it(binary, account, bucket, tmp_path):
    (tmp_path / "job.py").write_text("from pyspark.sql import SparkSession\nSparkSession.builder.getOrCreate().range(1).write.json('s3a://lake/t')")
    done = run(binary, tmp_path, "--fresh", "--conf", "spark.emr-serverless.driverEnv.AWS_PROFILE=ann", "job.py",
               AWS_ENDPOINT_URL_S3=bucket.endpoint, AWS_ACCESS_KEY_ID="bob", AWS_SECRET_ACCESS_KEY=account.known["bob"].secret)
    assert done.returncode == 0 and "does not reach the script itself" in done.stderr, done.stderr
    assert account.principals("s3") == {"ann"}


def test_the_profile_that_a_script_sets_replaces_that_of_its_cluster(binary, account, bucket, tmp_path):
    (tmp_path / "job.py").write_text("""import os
from pyspark.sql import SparkSession
os.environ["AWS_PROFILE"] = "ann"
SparkSession.builder.getOrCreate().range(1).write.json("s3a://lake/t")
""")
    done = run(binary, tmp_path, "--fresh", "--conf", "spark.emr-serverless.driverEnv.AWS_PROFILE=other", "job.py",
               AWS_ENDPOINT_URL_S3=bucket.endpoint)
    assert done.returncode == 0, done.stderr
    assert account.principals("s3") == {"ann"}


def test_a_job_has_its_own_identity_and_is_not_rewound_in_the_store_of_its_node(binary, account, bucket, start, tmp_path):
    with Bucket(accepts_any_key=True) as of_node:
        settings = {"endpoint": of_node.endpoint, "access.key": "bob", "secret.key": account.known["bob"].secret}
        jobs = Jobs(binary, start(overrides=[f"spark.hadoop.fs.s3a.{name}={value}" for name, value in settings.items()]).remote, tmp_path)
        jobs.submit("copy", "job.py", f"""
            from pyspark.sql import SparkSession
            spark = SparkSession.builder.config("spark.hadoop.fs.s3a.endpoint", "{bucket.endpoint}").getOrCreate()
            spark.range(1).write.save("{tmp_path}/source", "delta")
            writer = spark.readStream.load("{tmp_path}/source", "delta").writeStream.trigger(availableNow=True)
            writer.start("s3a://lake/t", "delta", checkpointLocation="{tmp_path}/checkpoint").awaitTermination()
        """, "--conf", "spark.executorEnv.AWS_PROFILE=ann")
        jobs.wait("copy", state="done")
        assert account.principals("s3") == {"ann"}
        assert f"s3a://lake/t at {bucket.endpoint}" in jobs.error("jobs", "rewind", "copy", "--full-refresh", "--execute")


def test_a_frame_stays_in_the_store_from_which_it_was_read(binary, bucket, tmp_path):
    with Bucket(accepts_any_key=True) as other:
        (tmp_path / "job.py").write_text(f"""from pyspark.sql import SparkSession
spark = SparkSession.builder.getOrCreate()
spark.range(3).write.save("s3a://lake/t", "delta")
frame = spark.read.load("s3a://lake/t", "delta")
spark.sparkContext._jsc.hadoopConfiguration().set("fs.s3a.endpoint", "{other.endpoint}")
frame.write.save("s3a://lake/copy", "delta")
print(spark.read.load("s3a://lake/copy", "delta").count())""")
        done = run(binary, tmp_path, "--fresh", "job.py", AWS_ENDPOINT_URL_S3=bucket.endpoint)
        assert done.stdout == "3\n" and other.objects, done.stderr


def test_keys_that_were_revoked_are_replaced(account, spark):
    write(spark, ASSUMED_ROLE)
    del account.known[account.used("s3").pop().id]
    wait_for("new keys", lambda: succeeds(spark))
    assert len(account.used("s3")) > 1


def succeeds(spark):
    try:
        write(spark)
    except PySparkException:
        return False
    return True


@pytest.mark.parametrize("process", ["driver", "executor"])
def test_a_session_has_the_profile_of_its_java_options(account, spark, process):
    write(spark, {f"spark.{process}.extraJavaOptions": "-Xss4m -Daws.profile=ann"})
    assert account.principals("s3") == {"ann"}


def test_a_rewrite_of_the_default_profile_leads_to_no_other_identity(account, spark, home):
    write(spark)
    text = (home / "credentials").read_text()
    try:
        (home / "credentials").write_text("")
        write(spark)
    finally:
        (home / "credentials").write_text(text)
    assert account.principals("s3") == {"bob"}


def test_the_provider_of_emr_on_eks_must_find_the_identity_in_use(account, spark, home):
    spark.conf.set("fs.s3.customAWSCredentialsProvider", "com.amazonaws.auth.WebIdentityTokenCredentialsProvider")
    with pytest.raises(PySparkException, match="customAWSCredentialsProvider"):
        spark.range(1).write.json("s3://lake/t")
    spark.conf.set("spark.executorEnv.AWS_WEB_IDENTITY_TOKEN_FILE", str(home / "token"))
    spark.conf.set("spark.executorEnv.AWS_ROLE_ARN", f"{ROLE}etl")
    spark.range(1).write.json("s3://lake/t")
    assert account.principals("s3") == {"bearer>etl"}


def test_a_job_has_the_profile_of_its_java_options_and_stores_no_key(binary, andiron, account, bucket, tmp_path):
    jobs = Jobs(binary, andiron.remote, tmp_path)
    script = "from pyspark.sql import SparkSession\nSparkSession.builder.getOrCreate().range(1).write.json('s3a://lake/t')"
    (tmp_path / "own keys").write_text(account.user("eve").profile("eve"))
    jobs.submit("own", "job.py", script, f"--conf=spark.hadoop.fs.s3a.endpoint={bucket.endpoint}",
                f"--driver-java-options=-Daws.sharedCredentialsFile='{tmp_path}/own keys' -Daws.profile=eve -Ddb.password=unread")
    jobs.wait("own", state="done")
    assert account.principals("s3") == {"eve"}
    for name in "secretKey", "secretAccessKey", "sessionToken":
        assert "secret" in jobs.error("submit", "--name", "keys", f"--driver-java-options=-Daws.{name}=hidden", str(tmp_path / "job.py"))


def test_the_launcher_and_the_server_know_the_same_properties_of_java():
    root = pathlib.Path(__file__).resolve().parents[3]
    table = (root / "crates/wire/aws/src/environment.rs").read_text().split("const JAVA_PROPERTIES")[1].split("\n];")[0]
    of_launcher = re.findall(r'"aws\.(\w+)": ', (root / "python/andiron_run/launcher.py").read_text())
    assert sorted(of_launcher) == re.findall(r'\("(\w+)", ', table) != []
