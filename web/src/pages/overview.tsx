import { Chart } from "../components/chart";
import { Diagram } from "../components/diagram";
import { Facts, Page, Section } from "../components/layout";
import { link, queryLink } from "../components/links";
import { RetentionWarnings } from "../components/retention";
import { Settings } from "../components/settings";
import { Badge, HealthBadge, Loaded, Notice } from "../components/status";
import { numberColumn, Table, textColumn } from "../components/table";
import { TierWarnings } from "../components/tier";
import { byteRate, bytes, count, rate, shortened } from "../format";
import { useGet, useSamples } from "../hooks";
import type { Broker, Overview } from "../model";
import { href } from "../route";
import { useSession } from "../session";
import { GROUP_COLUMNS } from "./groups";
import { JobAlerts } from "./jobs";
import { QUERY_COLUMNS } from "./queries";
import { NoTopics } from "./topics";

const ROWS_MAX = 5;
const GRAPH_NODES_MAX = 16;

function Rates({ overview }: { overview: Overview }) {
  const samples = useSamples(overview);
  return (
    <div class="charts">
      <Chart
        title="Records"
        samples={samples}
        format={rate}
        series={{ Written: (sample) => sample.recordsPerSecond }}
      />
      <Chart
        title={`Traffic of node ${overview.nodeId}`}
        samples={samples}
        format={byteRate}
        series={{ In: (sample) => sample.bytesInPerSecond, Out: (sample) => sample.bytesOutPerSecond }}
      />
    </div>
  );
}

function SmallGraph() {
  const graph = useGet("graph").data;
  if (!graph?.nodes.length || graph.nodes.length > GRAPH_NODES_MAX) return null;
  return <Diagram graph={graph} />;
}

function Queries() {
  const { data, error } = useGet("queries");
  const seesJobs = useSession().jobs === "allowed";
  // The failure of a job's query is reported with the job, for as long as it lasts.
  const queries =
    data?.queries.filter(({ state, job }) => (job && seesJobs ? state === "running" : state !== "stopped")) ?? [];
  if (queries.length === 0 && !error) return null;
  return (
    <Section title="Streaming queries" aside={<a href={href("queries")}>All queries</a>}>
      {error && <Notice tone="warning">{error.message}</Notice>}
      {queries
        .filter((query) => query.error)
        .slice(0, ROWS_MAX)
        .map((query) => (
          <Notice key={query.runId} tone="bad">
            {queryLink(query)} failed: {shortened(query.error ?? "", 200)}
          </Notice>
        ))}
      {data && (
        <Table name="queries" rows={queries} columns={QUERY_COLUMNS} order="-Lag after batch" pageSize={ROWS_MAX} />
      )}
    </Section>
  );
}

function LaggingGroups() {
  const groups = useGet("groups").data?.groups;
  if (!groups?.length) return null;
  return (
    <Section title="Groups by lag" aside={<a href={href("groups")}>All groups</a>}>
      <Table name="groups" rows={groups} columns={GROUP_COLUMNS} order="-Lag" pageSize={ROWS_MAX} />
    </Section>
  );
}

function Brokers({ brokers, controller }: Overview) {
  return (
    <Section title="Brokers">
      <Table<Broker>
        name="brokers"
        rows={brokers}
        columns={[
          {
            title: "Broker",
            value: ({ id }) => id,
            cell: ({ id }) => (
              <>
                {link("overview", String(id), `Broker ${id}`)} {id === controller && <Badge>Controller</Badge>}
              </>
            ),
          },
          textColumn("Address", (row) => `${row.host}:${row.port}`),
          textColumn("Rack", (row) => row.rack),
          numberColumn("Size", (row) => row.bytes, bytes),
          numberColumn("Free disk", (row) => row.usableBytes, bytes),
        ]}
      />
    </Section>
  );
}

export function OverviewPage() {
  const resource = useGet("overview");
  const { spark, jobs } = useSession();
  return (
    <Page title="Overview" hint={resource.data && `Cluster ${resource.data.clusterId}`}>
      <Loaded from={resource}>
        {(overview) => (
          <>
            <Facts
              values={{
                // A user who may not describe the cluster sees neither its controller nor its size.
                Health:
                  overview.controller == null && overview.bytes != null ? (
                    <Badge tone="bad">No controller</Badge>
                  ) : (
                    <HealthBadge {...overview} />
                  ),
                Brokers: overview.brokers.length,
                Topics: count(overview.topics),
                Partitions: count(overview.partitions),
                Size: bytes(overview.bytes),
                "Records written": rate(overview.recordsPerSecond),
              }}
            />
            <RetentionWarnings warnings={overview.retention} />
            <TierWarnings warnings={overview.tier} />
            {jobs === "allowed" && <JobAlerts />}
            {overview.topics === 0 && <NoTopics />}
            <SmallGraph />
            <Rates overview={overview} />
            {spark === "allowed" && <Queries />}
            <LaggingGroups />
            <Brokers {...overview} />
          </>
        )}
      </Loaded>
    </Page>
  );
}

export function BrokerPage({ id }: { id: string }) {
  return (
    <Page title={`Broker ${id}`} parent={["overview", "Overview"]}>
      <Loaded from={useGet("broker", { id })}>{({ settings }) => <Settings settings={settings} />}</Loaded>
    </Page>
  );
}
