"""The token of a run, and the search of all that a node shows for the secrets of its jobs."""
import json
import urllib.parse
import uuid

import grpc
import pytest
from console_api import Api
from job_commands import Jobs, forward
from monitoring import LISTENERS, new_url
from nodes import wait_for
from samples import sample
from secret_histories import ENV, draw, leaks
from secured import Broker
from server import free_port
from workers import WorkerCluster

pytestmark = pytest.mark.spark

TOKEN = "TokenOfServer/+=1"
ENVIRONMENT = {"SPARK_CONNECT_AUTHENTICATE_TOKEN": TOKEN, "COPY": TOKEN, "OWN_REMOTE": f"sc://localhost/;token={urllib.parse.quote(TOKEN)}",
               "STORE_SECRET_KEY": "KeyOfTheStore", "WAREHOUSE": "mysql://node:InheritedInUrl@localhost/a"}
OF_NODE = {"TokenOfServer": "the server's token", "KeyOfTheStore": "an inherited key", "InheritedInUrl": "an inherited URL"}
SESSION_METHODS = ("Config AnalyzePlan ExecutePlan ReattachExecute ReleaseExecute Interrupt ArtifactStatus AddArtifacts FetchErrorDetails "
                   "CloneSession GetStatus ReleaseSession").split()

TELLS_ITS_ENVIRONMENT = """
    import json, os, pathlib, signal, sys

    told = pathlib.Path(sys.argv[1])
    if told.exists():
        told.write_text(json.dumps(dict(os.environ)))
        signal.pause()
"""

FAILS_IN_A_QUERY = """
    import os, pathlib, signal, sys
    from pyspark.sql import SparkSession, functions

    if not os.path.exists(sys.argv[1]):
        sys.exit()
    spark = SparkSession.builder.getOrCreate()
    remote = os.environ["SPARK_REMOTE"]
    pathlib.Path(sys.argv[1]).write_text(remote)
    print(spark.sparkContext.getConf().getAll())
    spark.range(1).select(functions.lit(os.environ["OWN"])).show()

    @functions.udf
    def fail(_):
        print("in the function", os.environ, remote)
        raise ValueError("cannot log in", os.environ["OWN"], remote)

    rows = spark.readStream.format("rate-micro-batch").load(rowsPerBatch=1).where(functions.col("value").cast("string") != os.environ["OWN"])
    rows.writeStream.foreachBatch(lambda batch, _: batch.select(fail("value")).collect()).start()
    signal.pause()
"""


@pytest.fixture(scope="module")
def broker(binary, tmp_path_factory):
    folder = tmp_path_factory.mktemp("secrets")
    port = free_port()
    url = new_url()
    settings = {"spark.connect.grpc.binding.port": port, LISTENERS: url, "andiron.jobs.dir": folder / "jobs", "config.providers": "dir",
                "config.providers.dir.class": "org.apache.kafka.common.config.provider.DirectoryConfigProvider"}
    with Broker(binary, folder / "node", settings=settings) as broker:
        broker.node.environment = ENVIRONMENT
        broker.start()
        broker.connect = f"localhost:{port}"
        broker.api = Api(url)
        assert broker.api.post("login/spark", token=TOKEN)["jobs"] == "allowed"
        yield broker


@pytest.fixture
def jobs(binary, broker, tmp_path):
    commands = Jobs(binary, f"sc://{broker.connect}/;token={urllib.parse.quote(TOKEN, safe='')}", tmp_path)
    yield commands
    commands.remove_all()


def shown(broker, jobs, name):
    return {"the job's log": jobs.run("jobs", "logs", name).stdout, "the API": jobs.run("jobs", "describe", name, "--json").stdout,
            "the console": json.dumps([broker.api.get(route, job=name) for route in ("job", "job/log", "job/definition")]),
            "the topic": broker.node.log_bytes("__andiron_jobs", 0)[-(4 << 20):].decode(errors="replace"), "the node's log": broker.node.output()}


def started(broker, jobs, name, script, *options):
    """What a script writes into the file that it is given. Its first run ends at once, so that the submission does not wait."""
    told = jobs.folder / f"{name}.told"
    jobs.submit(name, "main.py", script, *options, arguments=[told])
    told.touch()
    assert broker.api.post("job/start", job=name) == {}
    return wait_for("the script", told.read_text, 120)


def credentials(remote):
    parameters = dict(parameter.split("=") for parameter in remote.split(";")[1:])
    return urllib.parse.unquote(parameters["authorization"]).removeprefix("Bearer "), parameters["user_id"]


def outcomes(broker, token, user):
    """How the methods of a session answer a request that has only the session's id and user."""
    def field(number, content):
        return bytes([number << 3 | 2, len(content)]) + content

    def outcome(method):
        try:
            list(channel.unary_stream(f"/spark.connect.SparkConnectService/{method}")(request, metadata=[("authorization", f"Bearer {token}")]))
        except grpc.RpcError as error:
            if error.code().name in ("PERMISSION_DENIED", "UNAUTHENTICATED"):
                return error.code().name
        return "admitted"

    request = field(1, str(uuid.uuid4()).encode()) + field(2, field(1, user.encode()))
    with grpc.insecure_channel(broker.connect) as channel:
        return {outcome(method) for method in SESSION_METHODS}


def test_the_token_of_a_run_opens_only_its_sessions_and_ends_with_it(binary, broker, jobs):
    environment = started(broker, jobs, "one", TELLS_ITS_ENVIRONMENT)
    has_token_of_server = "TokenOfServer" in environment
    assert not has_token_of_server
    remote = json.loads(environment)["SPARK_REMOTE"]
    token, user = credentials(remote)
    other_token, other_user = credentials(json.loads(started(broker, jobs, "other", TELLS_ITS_ENVIRONMENT))["SPARK_REMOTE"])

    assert outcomes(broker, token, user) == outcomes(broker, TOKEN, "alice") == {"admitted"}
    for presented, named in (token, other_user), (token, "alice"), (token, ""), (TOKEN, user):
        assert outcomes(broker, presented, named) == {"PERMISSION_DENIED"}
    assert outcomes(broker, other_token.replace(other_user, user), user) == {"UNAUTHENTICATED"}
    for command in ["jobs", "stop", "other"], ["queries"], ["sql", "SELECT 1"]:
        assert "opens only the sessions of its user" in Jobs(binary, remote, jobs.folder).error(*command)

    jobs.ok("jobs", "stop", "one")
    jobs.wait("one", state="stopped")
    assert outcomes(broker, token, user) == {"UNAUTHENTICATED"}


@pytest.mark.parametrize("seed", sample(range(500), range(5)))
def test_no_marker_of_a_secret_is_shown(broker, jobs, tmp_path, seed):
    history = draw(seed, tmp_path)
    refusals = [jobs.run("submit", "--name", "literal", "--conf", setting, jobs.write("a.py", "pass")).stderr for setting in history.literals]
    done = jobs.run("submit", "--name", "prints", *history.options, jobs.write("prints.py", history.script))
    texts = {**shown(broker, jobs, "prints"), "the submission": done.stdout + done.stderr + "".join(refusals)}
    found = leaks({**OF_NODE, **history.planted}, texts)
    assert found == []
    assert all("is a secret" in refusal for refusal in refusals)
    assert "has failed: ValueError" in done.stderr if history.fails else "visible" in texts["the job's log"]


def test_functions_and_failed_queries_show_no_secret(broker, jobs, tmp_path):
    (tmp_path / "own").write_text("FirstOfItsOwn\"\\'SecondOfItsOwn")
    token, _ = credentials(started(broker, jobs, "fails", FAILS_IN_A_QUERY, "--conf", f"{ENV}OWN=${{dir:{tmp_path}:own}}"))
    queries = wait_for("the failure", lambda: "cannot log in" in (text := jobs.ok("queries", "--json")) and text, 120)
    pages = [broker.api.get("query", runId=query["runId"]) for query in broker.api.get("queries")["queries"]]
    wait_for("the node's log", lambda: all(text in broker.node.output() for text in ("in the function", "cannot log in")))
    jobs.ok("jobs", "stop", "fails")
    planted = {**OF_NODE, "FirstOfItsOwn": "the beginning", "SecondOfItsOwn": "the end", token[-16:]: "the run's token"}
    found = leaks(planted, {**shown(broker, jobs, "fails"), "the queries": queries, "the console's queries": json.dumps(pages)})
    assert found == []


def test_a_stored_job_with_a_literal_secret_runs_and_does_not_show_it(binary, start, tmp_path):
    url = new_url()
    server = start(cwd=tmp_path, overrides=[f"{LISTENERS}={url}"])
    jobs = Jobs(binary, server.remote, tmp_path)
    jobs.submit("old", "a.py", "import os; print(os.getenv('DB'), len(os.getenv('API_KEY', '')))", "--conf", f"{ENV}SECRET_NAME=prod/db")
    definition = json.loads(jobs.ok("jobs", "describe", "old", "--json"))["definition"]
    definition["settings"].update({f"{ENV}API_KEY": "stored-key", f"{ENV}DB": "mysql://etl:stored-password@localhost"})
    forward(server.bootstrap, {"submit": {"name": "old", "id": "of an earlier release", "node": 1, "definition": definition}})
    jobs.wait("old", version=2, state="done")
    assert "mysql://etl:[hidden]@localhost 10" in jobs.log("old")
    for text in jobs.ok("jobs", "describe", "old", "--json"), json.dumps(Api(url).get("job/definition", job="old")):
        assert "prod/db" in text and "stored-" not in text


@pytest.mark.wide
def test_a_worker_hides_what_a_function_prints(binary, tmp_path):
    provider = {"config.providers": "dir", "config.providers.dir.class": "org.apache.kafka.common.config.provider.DirectoryConfigProvider"}
    (tmp_path / "own").write_text("FirstOfItsOwn\"SecondOfItsOwn")
    with WorkerCluster(binary, tmp_path, count=1, settings=provider) as cluster:
        jobs = Jobs(binary, cluster.start().driver.remote, tmp_path)
        jobs.submit("prints", "a.py", """
            import json, os
            from pyspark.sql import SparkSession, functions

            own = os.environ["OWN"]
            tell = functions.udf(lambda _: print("in the function", own, json.dumps(own)))
            SparkSession.builder.getOrCreate().range(0, 2, 1, 2).select(tell("id")).collect()
        """, "--conf", f"{ENV}OWN=${{dir:{tmp_path}:own}}")
        output = wait_for("the worker's log", lambda: "in the function" in (text := cluster.workers[0].output()) and text, 120)
        assert 'in the function [hidden] "[hidden]"' in output and "OfItsOwn" not in output
