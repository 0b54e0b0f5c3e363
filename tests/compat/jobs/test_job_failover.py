"""Jobs on three nodes, one of which is killed, paused or stopped.

On a loaded machine any node may be silent for longer than its lease, so no case relies on a job staying where it is.
"""
import itertools
import json
import os
import signal
import subprocess

import job_faults
import pytest
from job_cluster import DeltaLog, JobCluster, paused, processes, send, with_descendants
from job_commands import Jobs, produce
from nodes import wait_for

pytestmark = pytest.mark.spark

# Both sinks get the id of the script's process. The first run that sees the record 1 waits before its MERGE.
LATE = """
    import os, pathlib, sys, time
    from pyspark.sql import SparkSession

    table, folder, broker, run = sys.argv[1], pathlib.Path(sys.argv[2]), os.environ["ANDIRON_BOOTSTRAP_SERVERS"], os.getpid()
    spark = SparkSession.builder.getOrCreate()
    spark.sql(f"CREATE TABLE IF NOT EXISTS delta.`{table}` (id BIGINT, run INT) USING delta")

    def merge(batch, _):
        ids = [row.id for row in batch.collect()]
        if 1 in ids and not (folder / "held").is_symlink():
            (folder / "held").symlink_to(f"{run} {broker}")
            while not (folder / "go").exists():
                time.sleep(0.05)
        batch.sparkSession.sql(f'''MERGE INTO delta.`{table}` t USING (SELECT explode(array({str(ids)[1:-1]})) AS id, {run} AS run) s ON t.id = s.id
                                   WHEN MATCHED THEN UPDATE SET * WHEN NOT MATCHED THEN INSERT *''')

    records = spark.readStream.table("kafka.late")
    records.writeStream.foreachBatch(merge).start(checkpointLocation=f"{table}-checkpoints/merge")
    copies = records.selectExpr(f"to_json(named_struct('id', id, 'run', {run})) AS value").writeStream.format("kafka")
    copies.options(**{"kafka.bootstrap.servers": broker, "topic": "copies"}).start(checkpointLocation=f"{table}-checkpoints/copies")
    spark.streams.awaitAnyTermination()
"""


@pytest.fixture(scope="module")
def nodes(binary, tmp_path_factory):
    with JobCluster(binary, tmp_path_factory.mktemp("failover")) as cluster:
        yield cluster


@pytest.fixture
def cluster(nodes):
    """All nodes run, and have no job."""
    nodes.start().jobs().remove_all()
    return nodes


def send_ids(cluster, topic, ids, without=None):
    produce(",".join(node.bootstrap for node in cluster.running() if node is not without), topic, [{"id": id} for id in ids])


def wait_for_ids(cluster, table, count, without=None):
    cluster.wait_for_rows(f"SELECT id FROM delta.`{table}` ORDER BY id", [(id,) for id in range(count)], without)


def mirror(cluster, topic):
    """A job of the topic's name that has copied the record 0 to MinIO."""
    log = DeltaLog(cluster.minio, topic)
    cluster.create(topic, 3)
    send_ids(cluster, topic, [0])
    cluster.jobs().ok("mirror", "--name", topic, "--interval", "200ms", *cluster.job_options, topic, log.url)
    wait_for_ids(cluster, log.url, 1)
    return log


def test_after_a_kill_a_job_moves_and_one_with_a_local_checkpoint_waits_for_its_node(cluster, tmp_path):
    log, local = mirror(cluster, "moving"), tmp_path / "local"
    node = cluster.owner("moving")
    cluster.commands[node.id].ok("mirror", "--name", "local", "--interval", "200ms", "moving", local)
    wait_for_ids(cluster, local, 1)
    assert {name: job["movable"] for name, job in cluster.jobs().all().items()} == {"moving": True, "local": False}

    cluster.kill_node(node)
    cluster.owner("moving", without=node)
    send_ids(cluster, "moving", range(1, 10))
    wait_for_ids(cluster, log.url, 10)
    waiting = cluster.jobs().wait("local", state="waiting", node=node.id)
    assert waiting["detail"].startswith(f"waits for node {node.id}, which has the files of the checkpoint")
    assert waiting["detail"].endswith(f"{local}/_checkpoint/moving")
    assert cluster.rows(f"SELECT id FROM delta.`{local}`") == [(0,)]

    cluster.start()
    wait_for_ids(cluster, local, 10)
    assert cluster.owner("local") is node
    log.assert_each_batch_once()


def test_a_paused_owner_that_wakes_after_the_move_commits_nothing(cluster, tmp_path):
    log, held = DeltaLog(cluster.minio, "late"), tmp_path / "held"
    for topic in "late", "copies":
        cluster.create(topic)
    send_ids(cluster, "late", [0])
    cluster.jobs().submit("late", "late.py", LATE, *cluster.job_options, arguments=[log.url, tmp_path])
    send_ids(cluster, "late", [1])
    wait_for("the run to reach its MERGE", held.is_symlink)
    script, broker = str(held.readlink()).split()
    script, node = int(script), next(node for node in cluster.nodes.values() if node.bootstrap == broker)

    def data_files():
        return {key for key in cluster.minio.keys("late/") if "/" not in key}

    server, *children = with_descendants(node.process.pid)
    with paused([server, *children]):
        cluster.owner("late", without=node)
        send_ids(cluster, "late", [2], without=node)
        wait_for_ids(cluster, log.url, 3, without=node)

        # While its server sleeps, the engine cannot learn of the move. Only its lease then keeps the MERGE from the log.
        earlier = data_files()
        (tmp_path / "go").touch()
        send(children, signal.SIGCONT)
        wait_for("the late MERGE to write its file", lambda: data_files() - earlier or script not in processes())
        send_ids(cluster, "late", [3], without=node)
        wait_for_ids(cluster, log.url, 4, without=node)

    wait_for("the end of the late script", lambda: script not in processes())
    assert cluster.rows(f"SELECT id FROM delta.`{log.url}` WHERE run = {script} AND id > 0") == []
    # Without transactions it may send the batch again that it had begun, but no later one.
    cluster.wait_for_rows("SELECT DISTINCT id FROM kafka.copies ORDER BY id", [(id,) for id in range(4)])
    assert cluster.rows(f"SELECT id FROM kafka.copies WHERE run = {script} AND id > 1") == []


def test_a_node_that_is_stopped_hands_its_job_over(cluster):
    log = mirror(cluster, "handed")
    # A run that is lost counts as a restart. A node that is short of CPU time may end before it has told the coordinator.
    for count in range(2, 12):
        before = cluster.start().jobs().wait("handed", state="running")
        node = cluster.nodes[before["node"]]
        assert node.stop() == 0
        after = cluster.jobs().wait("handed", lambda job, node=node: job["node"] != node.id, state="running")
        send_ids(cluster, "handed", [count - 1])
        wait_for_ids(cluster, log.url, count)
        if after["restarts"] == before["restarts"]:
            break
    else:
        pytest.fail(f"the job moved only when its lease was over: {after}")
    log.assert_each_batch_once()


@pytest.mark.wide
def test_tables_are_as_without_faults_after_two_minutes_of_them(binary, tmp_path):
    assert job_faults.run(binary, tmp_path, seconds=120, seed=0)


@pytest.mark.wide
def test_a_drain_moves_a_job_and_names_one_that_cannot_move(binary, tmp_path):
    with JobCluster(binary, tmp_path) as cluster:
        cluster.add()
        log = mirror(cluster.start(), "moving")
        node = cluster.owner("moving")
        commands = cluster.commands[node.id]
        commands.ok("mirror", "--name", "local", "--interval", "200ms", "moving", tmp_path / "local")
        drain = ["cluster", "--bootstrap-server", node.bootstrap, "drain", node.id]
        assert f"the job local cannot leave node {node.id}" in commands.error(*drain)

        commands.ok("jobs", "remove", "local")
        assert "It is a voter" in commands.ok(*drain)
        assert cluster.jobs(node).all()["moving"]["node"] != node.id
        send_ids(cluster, "moving", range(1, 10), without=node)
        wait_for_ids(cluster, log.url, 10, without=node)
        log.assert_each_batch_once()


@pytest.mark.wide
def test_a_job_starts_beside_the_named_broker_and_stays_away_from_nodes_without_the_folder_of_its_join(binary, tmp_path):
    lake, names = tmp_path / "lake", tmp_path / "names"
    names.mkdir()
    (names / "names.csv").write_text("0,zero\n")
    with JobCluster(binary, tmp_path, {"andiron.query.shared.paths": lake}) as cluster:
        cluster.add()
        node = cluster.nodes[2]
        node.properties["andiron.query.shared.paths"] = f"{lake},{names}"
        cluster.start().create("ids", 3)
        send_ids(cluster, "ids", [0])
        script = cluster.jobs().write("join.py", f"""
            from pyspark.sql import SparkSession
            spark = SparkSession.builder.getOrCreate()
            joined = spark.readStream.table("kafka.ids").select("id").join(spark.read.csv("{names}", "id long, name string"), "id")
            joined.writeStream.start("{lake}/ids", "delta", checkpointLocation="{lake}/checkpoint").awaitTermination()""")
        subprocess.run([binary, "submit", "--bootstrap-server", node.bootstrap, "--name", "ids", script], check=True)
        assert cluster.owner("ids") is node
        assert "no other node has its folders" in cluster.jobs().error("cluster", "--bootstrap-server", node.bootstrap, "drain", node.id)

        cluster.kill_node(node)
        cluster.jobs(node).wait("ids", lambda job: "andiron.query.shared.paths" in str(job["detail"]), state="waiting", node=node.id)


@pytest.mark.wide
def test_a_drain_restarts_no_query_that_would_start_over(binary, tmp_path):
    lake = tmp_path / "lake"
    with JobCluster(binary, tmp_path, {"andiron.query.shared.paths": lake}) as cluster:
        cluster.start().create("ids", 3)
        send_ids(cluster, "ids", [0])
        for name, option in {"anew": "", "lasting": f', checkpointLocation="{lake}/lasting-checkpoint"'}.items():
            cluster.jobs().submit(name, "copy_ids.py", f"""
                from pyspark.sql import SparkSession
                spark = SparkSession.builder.getOrCreate()
                spark.conf.set("spark.sql.streaming.checkpointLocation", "{lake}/checkpoints")
                spark.readStream.table("kafka.ids").select("id").writeStream.start("{lake}/{name}", "delta"{option}).awaitTermination()""")
        node = cluster.owner("anew")
        assert cluster.owner("lasting") is node
        drained = f"andiron.balancer.drained.brokers={node.id}"
        cluster.tool("kafka-configs", "--alter", "--entity-type", "brokers", "--entity-default", "--add-config", drained)
        cluster.jobs().wait("lasting", lambda job: job["node"] != node.id, state="running")
        assert cluster.owner("anew") is node
        assert "Stopped" not in str(cluster.jobs().log("anew"))


def test_a_mirror_from_the_latest_offsets_of_an_empty_topic_has_its_first_records(cluster):
    log = DeltaLog(cluster.minio, "first")
    cluster.create("first", 3)
    options = ["--interval", "200ms", "--option", "startingOffsets=latest", *cluster.job_options]
    cluster.jobs().ok("mirror", "--name", "first", *options, "first", log.url)
    send_ids(cluster, "first", [0, 1])
    wait_for_ids(cluster, log.url, 2)


def make_coordinator(cluster, node):
    topic = "__andiron_jobs"
    followers = [other for other in cluster.nodes if other != node.id]
    cluster.reassign(topic, [[node.id, *followers]])
    cluster.wait_until_in_sync(topic)
    cluster.tool("kafka-leader-election", "--election-type", "preferred", "--topic", topic, "--partition", 0)
    wait_for(f"node {node.id} to be the coordinator", lambda: cluster.partitions(topic)[0].leader == node.id)


def upgrade(cluster, node):
    assert node.stop() == 0, node.output()[-2000:]
    node.binary = cluster.binary
    cluster.start()


@pytest.mark.wide
def test_jobs_and_their_commands_work_during_a_rolling_upgrade(binary, tmp_path):
    previous = os.environ.get("ANDIRON_EARLIER") or pytest.skip("ANDIRON_EARLIER names no binary")
    with JobCluster(binary, tmp_path) as cluster:
        for node in cluster.nodes.values():
            node.binary = previous
        log = mirror(cluster.start(), "upgraded")
        new_node, old_node, last_node = cluster.nodes.values()
        upgrade(cluster, new_node)

        for record_id, coordinator in enumerate([old_node, new_node], start=1):
            make_coordinator(cluster, coordinator)
            send_ids(cluster, "upgraded", [record_id])
            wait_for_ids(cluster, log.url, record_id + 1)

            for number, (client, node) in enumerate(itertools.product([previous, binary], [old_node, new_node])):
                jobs = Jobs(client, cluster.commands[node.id].remote, tmp_path)
                # A script without a query runs only on the node that gets the command.
                name = f"hourly-{coordinator.id}-{number}"
                jobs.submit(name, "hourly.py", "pass", "--every", "1h")
                jobs.wait(name, state="done", node=node.id)
                plan = json.loads(jobs.ok("jobs", "rewind", "upgraded", "--to", "start", "--json"))
                assert (plan["name"], len(plan["queries"])) == ("upgraded", 1)

        upgrade(cluster, old_node)
        upgrade(cluster, last_node)
        send_ids(cluster, "upgraded", [3])
        wait_for_ids(cluster, log.url, 4)
        log.assert_each_batch_once()
        assert sum(job["nextRunMs"] is not None for job in cluster.jobs().all().values()) == 8
