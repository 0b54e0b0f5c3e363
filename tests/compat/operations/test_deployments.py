"""Both images as buildah builds them, in the pipeline's compose file and as the pods of the Helm chart; and the workflows."""
import base64
import contextlib
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys

import pytest
from built_images import Builder
from certificates import Authority
from console_api import Api
from containers import ROOT, Service, private_network
from control_plane import CORE, STATEFUL_SETS, ZONE, ControlPlane, Kubelet, fetch_programs
from deltalake import DeltaTable
from fetch import conda_package
from monitoring import get
from nodes import wait_for
from secured import jaas

pytestmark = [pytest.mark.kafka, pytest.mark.wide]

HERE = pathlib.Path(__file__).with_name("image")
CHART = ROOT / "deploy/helm"
TOKEN = "0123456789abcdef0123"
BOOTSTRAP = "andiron.shop.svc:9092"
JOBS = "jobs.replicas=1,jobs.image=andiron:python,jobs.secret=jobs"
SINGLE = "controllers.replicas=1,brokers.replicas=1,replicationFactor=1"
FEW_PARTITIONS = '--set-json=config={"offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3, "log.retention.ms": 10000000000}'

# Caches rows on disk, and prints the folder of each open file that has no name.
SPILL = """
import os, subprocess
from pyspark import StorageLevel
from pyspark.sql import SparkSession

SparkSession.builder.getOrCreate().range(100_000).persist(StorageLevel.DISK_ONLY).collect()
found = subprocess.run("find /proc/[0-9]*/fd -lname '*/#* (deleted)' -printf '%l\\n'", shell=True, capture_output=True, text=True)
print(*map(os.path.dirname, found.stdout.splitlines()))
"""


def succeeded(done):
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def run(*command, **options):
    return subprocess.run(command, capture_output=True, text=True, **options)


@pytest.fixture(scope="module")
def images(binary, tmp_path_factory):
    builder = Builder(binary, tmp_path_factory.mktemp("buildah"))
    yield {"andiron": builder.build("andiron"), "andiron:python": builder.build("andiron:python", "--target=python")}
    print(builder.buildah("images"))
    shutil.rmtree(builder.folder)


@pytest.fixture(scope="module")
def programs():
    return fetch_programs()


@pytest.fixture
def network(images, tmp_path):
    with private_network(images["andiron"], tmp_path) as network:
        yield network
    for container in network.containers:
        print(f"--- {container.name}\n{container.log()[-3000:]}")
        assert not re.search(f"panicked|authentication with another node failed: listener|node-secret|{TOKEN}", container.log())


@pytest.fixture
def kubelet(programs, network, images, tmp_path):
    api = ControlPlane(programs, tmp_path / "kubernetes", network.resources)
    api.create_secret("jobs", {"token": TOKEN, "signing-key": "another-secret"})
    return Kubelet(api, network, images)


def roll_out(kubelet, *values):
    options = [FEW_PARTITIONS, *(f"--set={value}" for value in ["image=andiron", *values])]
    succeeded(kubelet.api.helm("lint", "--strict", CHART, *options))
    succeeded(kubelet.api.helm("upgrade", "--install", "andiron", CHART, *options))
    kubelet.wait_for_rollout()


def wait_for_orders(folder, count):
    """Each run of the producer has three valid orders, whose domains a Python function finds."""
    table = folder / "lake/orders"

    def domains():
        return sorted(DeltaTable(table).to_pyarrow_table()["domain"].to_pylist()) if list(table.glob("_delta_log/*.json")) else []

    wait_for("the orders", lambda: len(domains()) >= count, 300)
    assert domains() == ["example.com"] * (count // 3 * 2) + ["example.org"] * (count // 3)


@contextlib.contextmanager
def steady_load(network, client):
    command = network.with_names([sys.executable, HERE / "steady_load.py", json.dumps(client)])
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout.readline() == "started\n"
            yield
            print(process.communicate(timeout=300)[0])
            assert process.returncode == 0
        finally:
            process.kill()


def recorded_isrs(kubelet):
    """Every ISR that a partition has ever had."""
    dump = "kafka-dump-log --cluster-metadata-decoder --files log/__cluster_metadata-0/00000000000000000000.log"
    text = succeeded(kubelet.containers["andiron-controllers-0"].run(*dump.split()))
    return [json.loads(isr) for isr in re.findall(r'"isr":(\[.*?\])', text)]


def racks(kubelet):
    """The rack of each broker, in the order of their ids; `null` for none."""
    text = succeeded(kubelet.containers["andiron-brokers-0"].run("kafka-broker-api-versions", "--bootstrap-server", BOOTSTRAP))
    return [rack for _, rack in sorted(re.findall(r"\(id: (\d+) rack: (\S*) ", text))]


def create_tls_secret(kubelet, folder):
    authority = Authority(folder / "authority")
    node = authority.issue("CN=node", ["*.andiron-nodes.shop.svc", "*.shop.svc", "*.kafka.test"])
    files = {"tls.crt": node.file, "tls.key": node.key_file, "ca.crt": authority.file}
    kubelet.api.create_secret("tls", {name: file.read_text() for name, file in files.items()})
    return authority


def test_the_default_cluster_grows_and_is_updated_under_load(kubelet, network):
    roll_out(kubelet)
    with steady_load(network, {"bootstrap.servers": BOOTSTRAP}):
        roll_out(kubelet, "brokers.replicas=4")
        assert [container.starts for container in network.containers] == [1] * 7
        assert racks(kubelet) == ["null"] * 4

        # During this update only some brokers have a rack.
        kubelet.zones = {f"andiron-brokers-{index}": zone for index, zone in enumerate("abcd")}
        roll_out(kubelet, "brokers.replicas=4", r"config.num\.partitions=2")
        assert racks(kubelet) == ["a", "b", "c", "d"]
        assert [container.starts for container in network.containers] == [2] * 7
    assert {len(isr) for isr in recorded_isrs(kubelet)} == {2, 3}
    assert get(f"http://{kubelet.containers['andiron-brokers-3'].address}:8081/subjects") == (200, "[]")
    assert "must stay 3" in kubelet.api.helm("upgrade", "andiron", CHART, "--set=image=andiron,controllers.replicas=5").stderr


def test_a_job_goes_on_after_an_update_and_its_pod_has_no_partition(kubelet):
    roll_out(kubelet, SINGLE, JOBS)
    pod = kubelet.containers["andiron-jobs-0"]
    remote = f"SPARK_REMOTE=sc://andiron-jobs.shop.svc:15002/;authorization=Bearer%20{TOKEN}"
    submit = f"""andiron init /tmp/orders
        kafka-topics --bootstrap-server {BOOTSTRAP} --create --topic orders --partitions 4
        andiron submit --name orders /tmp/orders/pipeline.py
        andiron submit --name producer /tmp/orders/producer.py"""
    succeeded(pod.run("env", remote, "sh", "-ec", submit))
    wait_for_orders(pod.volume("/var/lib/kafka/data"), 3)
    wait_for("the producer's end", lambda: "done" in pod.run("env", remote, "andiron", "jobs").stdout)

    roll_out(kubelet, SINGLE, JOBS, r"config.num\.partitions=2")
    succeeded(pod.run("env", remote, "andiron", "jobs", "start", "producer"))
    wait_for_orders(pod.volume("/var/lib/kafka/data"), 6)
    assert sorted(path.name for path in pod.volume("/var/lib/kafka/data").glob("[!.]*")) == ["andiron-jobs", "lake"]
    assert (pod.volume("/var/lib/kafka/node") / "log/meta.properties").exists()
    assert pod.starts == 2 and {node for isr in recorded_isrs(kubelet) for node in isr} == {0}


def test_a_query_spills_to_the_claim_and_a_rack_in_the_settings_takes_precedence(kubelet):
    kubelet.zones = {"andiron-brokers-0": "a", "andiron-jobs-0": "b"}
    roll_out(kubelet, SINGLE, JOBS, r"jobs.config.broker\.rack=own")
    assert racks(kubelet) == ["a", "own"]

    pod = kubelet.containers["andiron-jobs-0"]
    claim = pod.volume("/var/lib/kafka/data")
    names = sorted(claim.iterdir())
    pod.copy_script("/tmp/spill.py", SPILL)
    # PySpark sends the token of the pod's environment, which it does without TLS only to localhost.
    remote = "SPARK_REMOTE=sc://localhost:15002"
    assert set(succeeded(pod.run("env", remote, "python", "/tmp/spill.py")).split()) == {"/var/lib/kafka/data"}
    pod.stop(signal.SIGKILL)
    assert sorted(claim.iterdir()) == names


def test_a_secured_cluster_serves_the_outside_during_an_update_and_runs_a_job(kubelet, network, tmp_path):
    authority = create_tls_secret(kubelet, tmp_path)
    kubelet.api.create_secret("sasl", {"node-password": "node-secret", "users": "admin,ann", "passwords": "admin-secret,ann-secret"})
    kubelet.api.create_secret("registry", {"passwords": "ann: ann-secret\n"})
    kubelet.api.create_secret("etl", {"password": "admin-secret"})
    values = [JOBS, "tls.secret=tls,sasl.secret=sasl,sasl.superUsers={admin},registry.secret=registry,external.domain=kafka.test",
              "jobs.volumes[0].name=etl,jobs.volumes[0].secret.secretName=etl,jobs.volumeMounts[0].name=etl,jobs.volumeMounts[0].mountPath=/etc/etl"]
    roll_out(kubelet, *values)
    client = {"bootstrap.servers": "andiron-brokers-0.kafka.test:9094", "security.protocol": "SASL_SSL", "ssl.ca.location": str(authority.file),
              "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "admin", "sasl.password": "admin-secret"}
    with steady_load(network, client):
        roll_out(kubelet, *values, r"config.num\.partitions=2")
    assert {len(isr) for isr in recorded_isrs(kubelet)} == {2, 3}

    pod = kubelet.containers["andiron-jobs-0"]

    def run_as(user, password, command):
        pod.copy_script("/tmp/login", "security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location=/etc/andiron/tls/ca.crt\n"
                        f"sasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={jaas('SCRAM-SHA-512', username=user, password=password)}\n")
        return pod.run("env", "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH=/etc/andiron/tls/ca.crt",
                       f"SPARK_REMOTE=sc://andiron-jobs.shop.svc:15002/;use_ssl=true;token={TOKEN}", "sh", "-ec", command)

    topics = f"kafka-topics --bootstrap-server {BOOTSTRAP} --command-config /tmp/login"
    assert succeeded(run_as("ann", "ann-secret", f"{topics} --list")).split() == []
    assert "Authentication failed" in run_as("user", "bitnami", f"{topics} --list 2>&1").stdout
    succeeded(run_as("admin", "admin-secret", f"{topics} --create --topic orders; andiron init /tmp/orders"))
    for name in "producer", "pipeline":
        succeeded(run_as("admin", "${dir:/etc/etl:password}", f"andiron submit --name {name} --job-config /tmp/login /tmp/orders/{name}.py"))
    wait_for_orders(pod.volume("/var/lib/kafka/data"), 3)

    context = authority.context()
    context.check_hostname = False
    subjects = f"https://{kubelet.containers['andiron-brokers-0'].address}:8081/subjects"
    assert get(subjects, context)[0] == 401
    assert get(subjects, context, headers={"Authorization": b"Basic " + base64.b64encode(b"ann:ann-secret")}) == (200, "[]")


def test_with_tls_alone_a_client_needs_a_certificate(kubelet, tmp_path):
    certificate = create_tls_secret(kubelet, tmp_path).issue("CN=client")
    roll_out(kubelet, SINGLE, "tls.secret=tls,registry.enabled=false")
    pod = kubelet.containers["andiron-brokers-0"]
    pod.copy_script("/tmp/client.pem", certificate.pem.read_text())
    anonymous = "security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location=/etc/andiron/tls/ca.crt\n"
    for settings, status in (anonymous, 1), (anonymous + "ssl.keystore.type=PEM\nssl.keystore.location=/tmp/client.pem\n", 0):
        pod.copy_script("/tmp/login", settings)
        assert pod.run("kafka-topics", "--bootstrap-server", BOOTSTRAP, "--command-config", "/tmp/login", "--list").returncode == status


@pytest.mark.parametrize("values, message", [
    ("image=", "set image"), ("jobs.replicas=1", "needs jobs.image"), ("brokers.replicas=2", "below replicationFactor"),
    ("external.domain=kafka.test", "needs tls.secret"), ("sasl.superUsers={ann}", "needs sasl.secret"), ("tls.secret=tls", "set registry.secret"),
    ("tls.enabled=true", "'enabled' not allowed"), (r"config.advertised\.listeners=x", "the chart sets for each pod"),
    (r"brokers.config.num\.partitions=7", "move num.partitions from brokers.config"),
    (r"brokers.config.andiron\.balancer\.excluded\.topics=pinned", "move andiron.balancer.excluded.topics from brokers.config"),
    (r"jobs.podLabels.app\.kubernetes\.io/component=x", "jobs.podLabels cannot have app.kubernetes.io/component"),
    ("brokers.podAnnotations.checksum/settings=x", "brokers.podAnnotations cannot have checksum/settings"),
    (r"controllers.config.log\.retention\.hours=9", "move log.retention.hours from controllers.config")])
def test_the_chart_refuses_values(programs, values, message):
    assert message in run(programs["helm"], "template", CHART, f"--set=image=andiron,{values}").stderr


def test_the_chart_gives_pods_for_jobs_the_settings_of_brokers_and_has_defaults_for_reused_values(programs):
    values = [JOBS, r"brokers.config.auto\.create\.topics\.enable=false,brokers.config.log\.dirs=/disk",
              r"brokers.config.spark\.local\.dir=/spills",
              "dnsCacheSeconds=null,podSecurityContext=null,zonesAsRacks=null"]
    text = succeeded(run(programs["helm"], "template", CHART, f"--set=image=andiron,{','.join(values)}"))
    lines = ["auto.create.topics.enable=false", "log.dirs=/disk", "initialDelaySeconds: 35", '"fsGroup":1000', "ANDIRON_DEFAULT_RACK"]
    assert [text.count(line) for line in lines] == [2, 1, 3, 3, 2]
    assert text.count("spark.local.dir=/spills") == 1
    assert "ANDIRON_DEFAULT_RACK" not in succeeded(run(programs["helm"], "template", CHART, "--set=image=andiron,zonesAsRacks=false"))


def test_the_chart_keeps_large_numbers_or_refuses_them(programs):
    def render(value):
        return run(programs["helm"], "template", CHART, "--set=image=andiron", f'--set-json=config={{"log.retention.bytes": {value}}}')

    assert f"log.retention.bytes={2**53 - 1}\n" in succeeded(render(2**53 - 1))
    assert "in quotes" in render(2**53 + 1).stderr
    assert f"log.retention.bytes={2**63 - 1}\n" in succeeded(render(f'"{2**63 - 1}"'))


def test_the_chart_refuses_what_does_not_fit_the_namespace(programs, tmp_path):
    """No pod runs. The release's name is a boolean of YAML."""
    with contextlib.ExitStack() as resources:
        api = ControlPlane(programs, tmp_path, resources)

        def install(values):
            return api.helm("upgrade", "--install", "n", CHART, f"--set=image=andiron,brokers.storage=1024Mi,{values}")

        succeeded(install(f"{SINGLE},podSecurityContext.runAsUser=null,podSecurityContext.fsGroup=null"))
        wait_for("the pods", lambda: len(api.call("GET", f"{CORE}/pods")["items"]) == 2)
        assert not {"runAsUser", "fsGroup"} & set(api.call("GET", f"{CORE}/pods/n-brokers-0")["spec"]["securityContext"])
        for values, message in [("brokers.replicas=3,replicationFactor=3", "has stored min.insync.replicas=1"),
                                (r"config.min\.insync\.replicas=2", "has stored min.insync.replicas=1"),
                                ("clusterId=AjtJUBfaRYS1fqhWubkuTg", "clusterId must stay"),
                                ("brokers.storage=2Gi", "resize its claims"), ("controllers.storageClass=fast", "resize its claims")]:
            assert message in install(f"{SINGLE},{values}").stderr

        succeeded(api.helm("uninstall", "n"))
        assert "has left volumes, 1 of them of controllers" in install("balancer=true").stderr
        assert "has stored min.insync.replicas=1" in install("controllers.replicas=1").stderr
        succeeded(install(SINGLE))

        manifest = {"metadata": {"name": "andiron"}, "spec": {**api.call("GET", f"{STATEFUL_SETS}/n-brokers")["spec"], "replicas": 0}}
        api.call("POST", STATEFUL_SETS, manifest)
        assert "use another namespace" in install(SINGLE).stderr


def test_the_pods_of_a_role_get_its_labels_annotations_and_affinity(programs, tmp_path):
    """No pod runs."""
    term = {"weight": 50, "podAffinityTerm": {"topologyKey": "row", "labelSelector": {"matchLabels": {"app": "other"}}}}
    affinity = {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [term]}}
    values = [SINGLE, JOBS, r"jobs.podLabels.azure\.workload\.identity/use=true",
              r"jobs.podAnnotations.prometheus\.io/scrape=false,jobs.podAnnotations.cost-center=10000000"]
    with contextlib.ExitStack() as resources:
        api = ControlPlane(programs, tmp_path, resources)
        succeeded(api.helm("install", "n", CHART, f"--set=image=andiron,{','.join(values)}", f"--set-json=jobs.affinity={json.dumps(affinity)}"))
        wait_for("the pods", lambda: len(api.call("GET", f"{CORE}/pods")["items"]) == 3)
        broker, job = (api.call("GET", f"{CORE}/pods/n-{role}-0") for role in ("brokers", "jobs"))

    assert [pod["metadata"]["labels"].get("azure.workload.identity/use") for pod in (broker, job)] == [None, "true"]
    assert [pod["metadata"]["annotations"]["prometheus.io/scrape"] for pod in (broker, job)] == ["true", "false"]
    assert job["metadata"]["annotations"]["cost-center"] == "10000000"
    given, of_zones = job["spec"]["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"]
    assert given == term and of_zones["podAffinityTerm"]["topologyKey"] == ZONE


@pytest.mark.parametrize("machines, expected", [
    ([("a", 64), ("a", 64), ("a", 64), ("b", 4), ("c", 4)], ["a", "b", "c"]),
    ([(None, 64), (None, 4), (None, 4)], ["0", "1", "2"])], ids=["zones", "no zones"])
def test_the_scheduler_spreads_brokers_over_zones_or_else_machines(programs, tmp_path, machines, expected):
    """A machine has a zone and cores. By free resources alone, the scheduler would choose the large ones. No pod runs."""
    with contextlib.ExitStack() as resources:
        api = ControlPlane(programs, tmp_path, resources)
        for number, (zone, cores) in enumerate(machines):
            api.add_machine(f"{zone or ''}{number}", zone, cores)
        api.start_scheduler()
        succeeded(api.helm("install", "n", CHART, "--set=image=andiron"))

        def chosen_machines():
            pods = api.call("GET", f"{CORE}/pods?labelSelector=app.kubernetes.io/component=brokers")["items"]
            return [pod["spec"]["nodeName"] for pod in pods if "nodeName" in pod["spec"]]

        wait_for("the scheduler", lambda: len(chosen_machines()) == 3)
        assert sorted(name[0] for name in chosen_machines()) == expected


@pytest.fixture(scope="module")
def pipeline_services():
    """As Docker Compose validates and resolves them."""
    compose = next(path for path in conda_package("docker-compose", "5.5.1").rglob("docker-compose") if path.is_file())
    done = run(compose, "--file", ROOT / "deploy/compose.pipeline.yaml", "config", "--format", "json", env={"ANDIRON_PASSWORD": TOKEN})
    # The test starts the producer itself, so that it knows the number of orders.
    return json.loads(succeeded(done).replace("--every 1m", "--every 1d"))["services"]


def test_the_pipeline_of_the_compose_file_has_a_console_and_goes_on_after_a_kill(network, images, pipeline_services):
    def start(name):
        given = pipeline_services[name]
        ports = {port["published"]: port["target"] for port in given.get("ports", [])}
        volumes = [volume["target"] for volume in given.get("volumes", [])]
        return network.start(name, Service(given["environment"], ports, volumes, command=given["command"], image=images[given["image"]]))

    server = start("andiron")
    server.wait_until_healthy()
    submit = start("submit")
    assert submit.process.wait(300) == 0, submit.log()
    wait_for_orders(server.volume("/home/appuser"), 3)

    console = Api("http://localhost:9404")
    assert console.post("login", user="admin", password=TOKEN)["user"] == "admin"
    assert console.post("login/spark", token=TOKEN)["jobs"] == "allowed"
    wait_for("both jobs", lambda: {job["name"]: job["state"] for job in console.get("jobs")["jobs"]} == {"orders": "running", "producer": "done"})

    server.stop(signal.SIGKILL)
    server.start().wait_until_healthy()
    succeeded(server.run("andiron", "jobs", "start", "producer"))
    wait_for_orders(server.volume("/home/appuser"), 6)


def test_the_build_stage_compiles_a_broker(binary, tmp_path):
    """Without the Spark engine, which would take an hour of CPU time."""
    image = Builder(binary, tmp_path).compile("andiron", "--build-arg=FEATURES=", "--build-arg=ANDIRON_COMMIT=0123456789ab")
    with private_network(image, tmp_path) as network:
        broker = network.start("broker", Service())
        broker.wait_until_healthy()
        assert "0123456" in broker.run("andiron", "--version").stderr
        assert succeeded(broker.run("ls", "/usr/share/doc/andiron")).split() == ["LICENSE", "LICENSE-DATA"]
    shutil.rmtree(tmp_path / "storage")


def test_actionlint_accepts_the_workflows():
    shellcheck = conda_package("shellcheck", "0.11.0") / "bin/shellcheck"
    actionlint = conda_package("actionlint", "1.7.12") / "bin/actionlint"
    assert succeeded(run(actionlint, f"-shellcheck={shellcheck}", *ROOT.glob(".github/workflows/*.yml"))) == ""
