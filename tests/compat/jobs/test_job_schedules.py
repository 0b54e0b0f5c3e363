"""Jobs that run on a schedule. The scheduler's own tests have the times and the faults."""
import json

import pytest
from console_api import Api
from job_commands import Jobs
from monitoring import LISTENERS, new_url
from nodes import wait_for
from server import free_port

pytestmark = pytest.mark.spark


def runs_again(jobs, name):
    before = jobs.log(name).count("Done")
    wait_for("two more runs", lambda: jobs.log(name).count("Done") >= before + 2)


def test_a_job_runs_again_and_shows_when(binary, start, tmp_path):
    url = new_url()
    jobs = Jobs(binary, start(cwd=tmp_path, overrides=[f"{LISTENERS}={url}"]).remote, tmp_path)
    job = jobs.submit("nightly", "a.py", "pass", "--cron", "0 6 29 2 *", "--time-zone", "Asia/Kolkata")
    assert (job["state"], job["schedule"], job["nextRunMs"] % 86_400_000) == ("done", "0 6 29 2 * (Asia/Kolkata)", 1_800_000)
    assert Api(url).get("job", job="nightly")["job"]["nextRun"] == job["nextRunMs"]
    assert "nightly runs next at 20" in jobs.ok("jobs")
    assert json.loads(jobs.ok("jobs", "stop", "nightly", "--json"))["nextRunMs"] is None
    assert "is done, and runs next at" in jobs.ok("jobs", "start", "nightly")

    jobs.submit("often", "a.py", "pass", "--every", "1s")
    runs_again(jobs, "often")
    assert "the hour '24'" in jobs.refused("a", "a.py", "pass", "--cron", "0 24 * * *")
    assert "not an option of jobs" in jobs.refused("a", "a.py", "pass", "--conf", "andiron.job.evry=1h")
    assert "--available-now" in jobs.error("mirror", "--name", "a", "--every", "1h", "orders", "lake")
    assert "availableNow" in jobs.refused("a", "a.sql", "CREATE STREAMING TABLE t AS SELECT * FROM STREAM kafka.t", "--every", "1h")


@pytest.mark.wide
def test_a_schedule_outlasts_a_kill_of_each_node(binary, new_cluster, tmp_path):
    cluster = new_cluster(settings={"andiron.jobs.dir": tmp_path / "jobs"})
    port = cluster.nodes[1].properties["spark.connect.grpc.binding.port"] = free_port()
    cluster.start()
    jobs = Jobs(binary, f"sc://localhost:{port}", tmp_path)
    jobs.submit("often", "a.py", "pass", "--every", "2s")
    for node in cluster.nodes.values():
        node.kill()
        cluster.start()
        jobs.wait("often")
        runs_again(jobs, "often")
