import { useState } from "preact/hooks";
import { post } from "../api";
import { Code } from "../components/code";
import { ConfirmButton } from "../components/confirm";
import { Facts, Page, Tabs } from "../components/layout";
import { datasetLinks, jobLink, link, linkColumn, listed } from "../components/links";
import { RetentionWarnings } from "../components/retention";
import { Empty, Failure, Loaded, Notice, StateBadge } from "../components/status";
import { type Column, numberColumn, Table, textColumn } from "../components/table";
import { count, plain, plural, shortened, time, UNKNOWN } from "../format";
import { useAction, useGet } from "../hooks";
import { JobProgram, JobSettings } from "../jobs/definition";
import { JobLog } from "../jobs/log";
import { RewindDialog } from "../jobs/rewind";
import type { GetRoutes, Job, JobQuery, JobState } from "../model";
import { href } from "../route";
import { NeedsSpark, WriteButton } from "../session";

const KINDS = { python: "Python", sql: "SQL", mirror: "Mirror" };
const STARTABLE: JobState[] = ["stopped", "done", "set-aside"];
const STOPPABLE: JobState[] = ["starting", "running", "restarting", "waiting"];
const ALERTS_MAX = 5;

const firstLine = (text: string, length: number) => shortened(text.trim().split("\n", 1)[0] ?? "", length);

/** A failed job passes through `starting` at each attempt. */
const isFailing = ({ state, error }: Job) =>
  state === "restarting" || state === "set-aside" || (state === "starting" && error != null);

function Remarks({ job }: { job: Job }) {
  if (!job.detail && !job.error && job.nextRun == null) return <>{UNKNOWN}</>;
  return (
    <>
      {job.detail && <div>It {job.detail}</div>}
      {job.nextRun != null && <div>Next run at {time(job.nextRun).slice(0, -4)}</div>}
      {job.error && (
        <div class={isFailing(job) ? "failure" : "muted"}>
          Failed at {time(job.error.time).slice(0, -4)}: {firstLine(job.error.text, 160)}
        </div>
      )}
    </>
  );
}

const JOB_COLUMNS: Column<Job>[] = [
  { ...linkColumn("Job", "jobs", (row) => row.name), class: "name" },
  textColumn(
    "State",
    (row) => row.state,
    (row) => <StateBadge state={row.state} />,
  ),
  numberColumn("Node", (row) => row.node, plain),
  numberColumn("Version", (row) => row.version, plain),
  numberColumn("Restarts", (row) => row.restarts),
  { ...textColumn("Program", (row) => row.program), class: "prose wide-only" },
  { title: "Remarks", class: "prose long", cell: (row) => <Remarks job={row} /> },
];

const queryLabel = ({ name, id }: JobQuery) => name ?? `Query ${id.slice(0, 8)}`;

const QUERY_COLUMNS: Column<JobQuery>[] = [
  textColumn("Query", queryLabel, (row) => (row.runId ? link("queries", row.runId, queryLabel(row)) : queryLabel(row))),
  { title: "Reads", class: "prose", cell: (row) => listed(datasetLinks(row.sources)) },
  { title: "Writes", class: "prose", cell: (row) => listed(datasetLinks(row.sinks)) },
  { ...textColumn("Checkpoint", (row) => row.checkpoint ?? "Temporary"), class: "prose" },
];

/** For the overview: the jobs that should run and do not. */
export function JobAlerts() {
  const { data, error } = useGet("jobs");
  const jobs = data?.jobs.filter((job) => isFailing(job) || job.state === "waiting") ?? [];
  return (
    <>
      {error && <Notice tone="warning">The jobs cannot be listed: {error.message}</Notice>}
      {jobs.slice(0, ALERTS_MAX).map((job) => (
        <Notice key={job.name} tone={isFailing(job) ? "bad" : "warning"}>
          The job {jobLink(job.name)}{" "}
          {job.state === "waiting"
            ? (job.detail ?? "waits")
            : `${job.state === "set-aside" ? "is set aside" : "has failed, and keeps trying"}: ${firstLine(job.error?.text ?? "", 200)}`}
        </Notice>
      ))}
      {jobs.length > ALERTS_MAX && (
        <p class="muted">
          And <a href={href("jobs", { "jobs.order": "State" })}>{plural(jobs.length - ALERTS_MAX, "more job")}</a> with
          such a state.
        </p>
      )}
    </>
  );
}

function JobList() {
  const empty = (
    <Empty title="No jobs yet">
      Submit a PySpark script, a file of SQL or a mirror:
      <Code text={"andiron submit --name NAME job.py\nandiron mirror --name NAME TOPIC PATH"} />
    </Empty>
  );
  return (
    <Loaded from={useGet("jobs")}>
      {({ jobs }) => <Table name="jobs" rows={jobs} columns={JOB_COLUMNS} order="Job" filterable empty={empty} />}
    </Loaded>
  );
}

export function JobsPage() {
  return (
    <Page title="Jobs" hint="Programs that the cluster keeps running, on all its nodes.">
      <NeedsSpark for="jobs">
        <JobList />
      </NeedsSpark>
    </Page>
  );
}

function Detail({ job, queries, retention }: GetRoutes["job"]) {
  const { name, error, version } = job;
  const failure = error && (
    <Notice tone={isFailing(job) ? "bad" : "neutral"}>
      <strong>{isFailing(job) ? "Failed" : "Last failure"}</strong> at {time(error.time)}
      <code class="block">{error.text}</code>
    </Notice>
  );
  return (
    <>
      <RetentionWarnings warnings={retention} />
      <Facts
        values={{
          State: <StateBadge state={job.state} />,
          Node: job.node,
          Version: version,
          Restarts: count(job.restarts),
        }}
      />
      <Facts
        list
        values={{
          Status: job.detail != null && <strong>It {job.detail}</strong>,
          Program: `${KINDS[job.kind]}: ${job.program}`,
          Submitted: time(job.submitted),
          Started: job.started != null && time(job.started),
          Owner: job.owner ?? false,
          Schedule: job.schedule ?? false,
          "Next run": job.nextRun != null && time(job.nextRun),
          "Runs on": job.movable ? "Any node" : `Only node ${job.node}`,
        }}
      />
      {failure}
      <Tabs
        page="jobs"
        tabs={{
          Log: <JobLog job={name} />,
          Queries: (
            <Table
              name="queries"
              rows={queries}
              columns={QUERY_COLUMNS}
              empty={<Empty title="The job has started no query with a checkpoint" />}
            />
          ),
          Program: <JobProgram key={job.submitted} job={name} />,
          Settings: <JobSettings key={job.submitted} job={name} />,
        }}
      />
    </>
  );
}

function JobView({ job }: { job: string }) {
  const resource = useGet("job", { job });
  const [isRewinding, setRewinding] = useState(false);
  const start = useAction((signal) => post("job/start", { job }, signal).then(resource.reload));
  const state = resource.data?.job.state;
  const isScheduled = resource.data?.job.nextRun != null;

  async function remove(signal: AbortSignal) {
    await post("job/remove", { job }, signal);
    location.hash = href("jobs");
  }

  const actions = state && (
    <>
      {STARTABLE.includes(state) && <WriteButton onClick={() => start.run()}>Start job</WriteButton>}
      {(STOPPABLE.includes(state) || isScheduled) && (
        <ConfirmButton title="Stop job" work={(signal) => post("job/stop", { job }, signal).then(resource.reload)}>
          <strong>{job}</strong> stays stopped until it is started or submitted again, and then continues from its
          checkpoints. A version that has yet to run for the first time is given up.
        </ConfirmButton>
      )}
      {state !== "rewinding" && <WriteButton onClick={() => setRewinding(true)}>Rewind</WriteButton>}
      <ConfirmButton title="Remove job" work={remove}>
        <strong>{job}</strong> is stopped, and its program, settings and log are deleted. Retention no longer waits for
        it. Its tables and checkpoints stay.
      </ConfirmButton>
    </>
  );
  return (
    <Page title={job} parent={["jobs", "Jobs"]} actions={actions}>
      <Failure error={start.error} />
      <Loaded from={resource}>{(detail) => <Detail {...detail} />}</Loaded>
      {isRewinding && <RewindDialog job={job} onClose={() => setRewinding(false)} />}
    </Page>
  );
}

export function JobPage({ id }: { id: string }) {
  return (
    <NeedsSpark for="jobs">
      <JobView job={id} />
    </NeedsSpark>
  );
}
