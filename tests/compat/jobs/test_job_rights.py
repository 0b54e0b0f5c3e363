"""Who may submit a job, as whom it reads, and where its secrets are."""
import json

import pytest
from job_commands import Jobs, forward, produce
from job_login import login
from nodes import wait_for
from secured import AUTHORIZER, Broker, jaas, password, sasl_settings
from server import free_port

pytestmark = pytest.mark.spark

TOKEN = "the-token"

COPY = """
    import os
    from pyspark.sql import SparkSession

    spark = SparkSession.builder.remote("sc://localhost:15002").getOrCreate()
    kafka = {"kafka.bootstrap.servers": os.environ["ANDIRON_BOOTSTRAP_SERVERS"]}
    print(spark.conf.get("spark.andiron.kafka.table.kafka.sasl.jaas.config"))
    spark.read.format("kafka").options(**kafka, subscribe="payroll").load().select("value").write.format("kafka").save(**kafka, topic="copy")
"""


@pytest.fixture(scope="module")
def broker(binary, tmp_path_factory):
    """Brokers talk on a listener without logins, as super users. Only alice may use the topics."""
    folder, port = tmp_path_factory.mktemp("rights"), free_port()
    settings = {**AUTHORIZER, "super.users": "User:ANONYMOUS", "spark.connect.grpc.binding.port": port, "spark.connect.authenticate.token": TOKEN,
                "andiron.jobs.dir": folder / "jobs", "config.providers": "file",
                "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider"}
    with Broker(binary, folder / "node", settings=settings) as broker:
        broker.listen("USERS", "SASL_PLAINTEXT", sasl_settings())
        broker.start()
        for topic in "payroll", "copy":
            broker.create(topic)
        broker.tool("kafka-acls", "--add", "--allow-principal=User:alice", "--operation=All", "--topic=*")
        produce(broker.node.bootstrap, "payroll", [{"id": 1}])
        broker.remote = f"sc://localhost:{port}"
        yield broker


@pytest.fixture
def jobs(binary, broker, tmp_path):
    return Jobs(binary, f"{broker.remote}/;token={TOKEN}", tmp_path)


def test_the_commands_need_the_token_of_spark_connect(binary, broker, tmp_path):
    stranger = Jobs(binary, broker.remote, tmp_path)
    assert "No authentication token provided (SPARK_CONNECT_AUTHENTICATE_TOKEN)" in stranger.refused("a", "a.py", "pass")
    assert "No authentication token provided" in stranger.error("jobs")


def test_a_job_reads_and_writes_as_its_user_and_stores_no_password(jobs, broker, tmp_path):
    assert "TOPIC_AUTHORIZATION_FAILED" in jobs.error("mirror", "--name", "a", "payroll", "table", *login(tmp_path, "bob"))
    jobs.submit("copy", "copy_job.py", COPY, *login(tmp_path, "alice"))
    jobs.wait("copy", state="done")
    assert jobs.rows("SELECT id FROM kafka.copy") == [{"id": 1}]

    assert jobs.log("copy")[-2] == "[hidden]"
    stored = broker.node.log_bytes("__andiron_jobs", 0)
    assert b"secrets.properties:alice}" in stored and password("alice").encode() not in stored


def test_a_job_without_a_user_does_not_get_the_rights_of_the_brokers(jobs):
    assert "give the job a user with --job-config" in jobs.refused("a", "a.py", "pass")
    assert "give the job a user" in jobs.refused("a", "a.py", "pass", "--conf", "unused.kafka.security.protocol=SSL")


def test_a_secret_must_be_a_reference_that_leads_somewhere(jobs, tmp_path):
    for text, reason in [(password("alice"), "is a secret"), ("${vault:alice}", "is a secret"), ("${file:/no/file:alice}", "cannot be read")]:
        error = jobs.refused("a", "a.py", "pass", *login(tmp_path, "alice", text))
        assert reason in error and password("alice") not in error
    module = jaas("PLAIN", username=f"${{file:{tmp_path}/secrets.properties:alice}}", password="literal")
    assert "is a secret" in jobs.refused("a", "a.py", "pass", "--conf", f"spark.andiron.kafka.table.kafka.sasl.jaas.config={module}")


def test_a_client_that_poses_as_a_node_gets_no_code_run(jobs, broker, tmp_path):
    jobs.submit("signed", "a.py", "pass", *login(tmp_path, "alice"))
    definition = json.loads(jobs.ok("jobs", "describe", "signed", "--json"))["definition"]
    definition["program"]["python"]["files"]["a.py"] = {"text": f"open({str(tmp_path / 'trace')!r}, 'w')"}
    assert forward(broker.bootstrap, {"submit": {"name": "signed", "id": "forged", "node": 1, "definition": definition}}) == {"Ok": "accepted"}
    error = wait_for("the refusal", lambda: forward(broker.bootstrap, {"outcome": {"name": "signed", "id": "forged"}}).get("Err"))
    assert "does not know the job's signature" in error["failed"] and not (tmp_path / "trace").exists()


@pytest.mark.wide
def test_the_nodes_of_a_cluster_run_each_others_jobs_with_a_shared_secret(binary, new_cluster, tmp_path):
    cluster = new_cluster(settings={"spark.connect.authenticate.token": TOKEN, "andiron.query.shared.paths": tmp_path})
    ports = {node.id: free_port() for node in cluster.nodes.values()}
    for node in cluster.nodes.values():
        node.properties["spark.connect.grpc.binding.port"] = ports[node.id]
    first, second, third = (Jobs(binary, f"sc://localhost:{port}/;token={TOKEN}", tmp_path) for port in ports.values())
    cluster.start()
    assert "give all nodes the same andiron.jobs.secret" in first.refused("a", "a.py", "pass")

    cluster.kill()
    cluster.set("andiron.jobs.secret", "shared")
    cluster.start()
    cluster.create("orders")
    produce(cluster.bootstrap, "orders", [{"id": 1}])
    first.ok("mirror", "--name", "orders", "orders", "lake")
    cluster.nodes[1].stop()
    second.wait("orders", lambda job: job["node"] != 1, state="running")

    third.ok("jobs", "remove", "orders")
    wait_for("the end of the job", lambda: all(json.loads(jobs.ok("queries", "--json")) == [] for jobs in (second, third)))
    assert second.all() == {}
