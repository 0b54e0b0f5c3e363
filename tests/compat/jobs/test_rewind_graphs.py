"""Random graphs of jobs, with deletes, compaction and rewinds. SEED and HISTORIES choose them.

The code never changes, so once all jobs have caught up, each table must have the rows that it would have without any rewind.
"""
import json
import random
import re
import time

import pytest
from job_commands import Jobs
from samples import sample, seeds

pytestmark = pytest.mark.spark

SEEDS = seeds(48)
# Table 0 is written by no job. Each other table streams from earlier ones.
TABLES = 4
STEPS = 14
IDS_PER_DAY = 2


class Graph:
    def __init__(self, jobs, seed):
        self.jobs = jobs
        self.draw = random.Random(seed)
        self.tables = [f"graph{seed}_{number}" for number in range(TABLES)]
        self.pipelines = {}
        self.inputs = {}
        # The ids that the readers of table 0 must have got.
        self.streamed = []
        self.next_id = 0
        self.deleted_days = [set() for _ in self.tables]
        self.times = ["start"] * 3
        # Whether a rewind may lack files, or meet another writer's DELETE.
        self.may_refuse = False

        for table in range(1, TABLES):
            self.add_table(table)
        self.sql(f"CREATE TABLE {self.tables[0]} (id INT, day INT) USING delta PARTITIONED BY (day)")
        for _ in range(3):
            self.insert()
        for name, text in self.pipelines.items():
            print(name, text)
            jobs.submit(name, "graph.sql", text, "--conf", "pipelines.trigger.interval=availableNow")
            assert not self.outcome(name)

    def add_table(self, table):
        if table == 1 or self.draw.random() < 0.75:
            self.pipelines[f"job{table}"] = ""
        self.inputs[table] = sorted({table - 1, min(self.draw.randrange(2 * table), table - 1)})
        text = f"CREATE STREAMING TABLE {self.tables[table]} (id INT, day INT) PARTITIONED BY (day);"
        for source in self.inputs[table]:
            options = f"{self.draw.choice(['ignoreDeletes', 'skipChangeCommits'])} = true, maxFilesPerTrigger = {self.draw.choice([2, 1000])}"
            text += (f"CREATE FLOW f{table}{source} AS INSERT INTO {self.tables[table]} BY NAME "
                     f"SELECT * FROM STREAM {self.tables[source]} WITH ({options});")
        self.pipelines[max(self.pipelines)] += text

    def sql(self, text):
        print(text)
        printed = self.jobs.ok("sql", "--json", "--conf", "spark.databricks.delta.retentionDurationCheck.enabled=false", text)
        return list(map(json.loads, printed.splitlines()))

    def insert(self):
        self.sql(f"INSERT INTO {self.tables[0]} VALUES ({self.next_id}, {self.next_id // IDS_PER_DAY})")
        self.streamed.append(self.next_id)
        self.next_id += 1

    def delete(self, table):
        """The day gets no further rows."""
        day = self.draw.randrange(self.next_id // IDS_PER_DAY)
        self.sql(f"DELETE FROM {self.tables[table]} WHERE day = {day}")
        self.deleted_days[table].add(day)
        self.may_refuse |= table > 0

    def kept(self, table, ids):
        return sorted(id for id in ids if id // IDS_PER_DAY not in self.deleted_days[table])

    def rewind(self, names, to):
        """Returns whether it was accepted."""
        planned = self.jobs.run("jobs", "rewind", *names, "--to", to)
        done = self.jobs.run("jobs", "rewind", *names, "--to", to, "--execute")
        print("rewind", names, to, done.stderr)
        assert done.returncode == planned.returncode, planned.stderr
        if done.returncode:
            assert self.may_refuse and re.search(r"after VACUUM|\(DELETE\) is not to be undone", done.stderr), done.stderr
        return done.returncode == 0

    def refresh(self):
        print("full refresh")
        self.jobs.ok("jobs", "rewind", *self.pipelines, "--full-refresh", "--execute")
        self.streamed = self.kept(0, self.streamed)
        for days in self.deleted_days[1:]:
            days.clear()
        self.may_refuse = False
        for name in self.pipelines:
            assert not self.start(name)

    def outcome(self, name):
        """The error of the job's run, once that has ended."""
        job = self.jobs.wait(name, lambda job: job["state"] in ("done", "restarting"))
        self.times.append(time.time_ns() // 10**6)
        if job["state"] == "done":
            return None
        self.jobs.ok("jobs", "stop", name)
        return job["error"]

    def start(self, name):
        print("start", name)
        done = self.jobs.run("jobs", "start", name)
        assert done.returncode == 0 or "has failed, and keeps trying" in done.stderr, done.stderr
        return self.outcome(name)

    def run(self, names):
        """A job that has read rows which were taken back follows the advice of its error."""
        for name in names:
            if error := self.start(name):
                advice = re.search(r"was rewound.*rewind JOB --to (\S+Z)", error)
                assert advice, error
                if not self.rewind([name], advice[1]):
                    self.refresh()
                    return
                assert not self.start(name)

    def check(self):
        self.run(self.pipelines)
        appended = [self.streamed]
        for table, sources in self.inputs.items():
            appended.append([id for source in sources for id in appended[source]])
            found = [row["id"] for row in self.sql(f"SELECT id FROM {self.tables[table]} ORDER BY id")]
            assert found == self.kept(table, appended[table])

    def step(self):
        table = self.draw.randrange(TABLES)
        names = list(self.pipelines)
        count = self.draw.randint(1, len(names))
        action = self.draw.choices(["insert", "rewind", "trim", "optimize", "delete", "vacuum", "refresh"], [6, 6, 3, 2, 1, 1, 1])[0]
        if action == "insert":
            self.insert()
            self.run(names[:count])
        elif action == "rewind":
            self.rewind(self.draw.sample(names, count), self.draw.choice(self.times))
        elif action == "trim":
            self.delete(0)
        elif action == "optimize":
            self.sql(f"OPTIMIZE {self.tables[table]}")
        elif action == "delete":
            self.check()
            self.delete(table)
        elif action == "vacuum":
            self.check()
            self.sql(f"VACUUM {self.tables[table]} RETAIN 0 HOURS")
            self.may_refuse = True
        elif action == "refresh":
            self.check()
            self.refresh()


@pytest.mark.parametrize("seed", sample(SEEDS, SEEDS[:2]))
def test_rewinds_of_unchanged_jobs_leave_every_table_as_it_was(binary, andiron, tmp_path, request, seed):
    jobs = Jobs(binary, andiron.remote, tmp_path)
    request.addfinalizer(jobs.remove_all)
    graph = Graph(jobs, seed)
    for _ in range(STEPS):
        graph.step()
    graph.check()
