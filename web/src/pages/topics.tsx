import { useState } from "preact/hooks";
import { Command } from "../components/command";
import { ParamCheckbox } from "../components/forms";
import { Facts, Page, Tabs } from "../components/layout";
import { linkColumn } from "../components/links";
import { RetentionWarnings } from "../components/retention";
import { Settings } from "../components/settings";
import { Badge, Empty, HealthBadge, Loaded, Notice } from "../components/status";
import { type Column, numberColumn, Table, textColumn } from "../components/table";
import { TierWarnings } from "../components/tier";
import { bytes, count, plain, rate } from "../format";
import { useGet } from "../hooks";
import type { Partition, Topic } from "../model";
import { RecordBrowser } from "../records/browser";
import { href, hrefWith, useParams } from "../route";
import { useSession, WriteButton } from "../session";
import { CreateTopicDialog } from "./create-topic";
import { GROUP_COLUMNS } from "./groups";
import { selectFromTopic } from "./sql";

const TOPIC_COLUMNS: Column<Topic>[] = [
  linkColumn("Topic", "topics", (row) => row.name),
  numberColumn("Records", (row) => row.records),
  numberColumn("Written", (row) => row.recordsPerSecond, rate),
  numberColumn("Size", (row) => row.bytes, bytes),
  numberColumn("Partitions", (row) => row.partitions),
  numberColumn("Replicas", (row) => row.replicationFactor),
  { title: "Health", value: (row) => -row.offline - row.underReplicated, cell: (row) => <HealthBadge {...row} /> },
];

const PARTITION_COLUMNS: Column<Partition>[] = [
  {
    title: "Partition",
    value: (row) => row.partition,
    cell: ({ partition }) => <a href={hrefWith({ tab: null, partition })}>{partition}</a>,
  },
  { title: "Leader", value: (row) => row.leader ?? -1, cell: (row) => row.leader ?? <Badge tone="bad">Offline</Badge> },
  textColumn("Replicas", (row) => row.replicas.join(", ")),
  {
    title: "In sync",
    value: (row) => row.inSync.length,
    cell: ({ inSync, replicas }) => (
      <>
        {inSync.join(", ")} {inSync.length < replicas.length && <Badge tone="warning">Under-replicated</Badge>}
      </>
    ),
  },
  numberColumn("Start offset", (row) => row.start, plain),
  numberColumn("End offset", (row) => row.end, plain),
  numberColumn("Size", (row) => row.bytes, bytes),
];

export function NoTopics() {
  if (useSession().user) return <Empty title="No topics that you may see" />;
  return (
    <Empty title="No topics yet">
      Write to one with any Kafka client, or create one:
      <Command words="kafka-topics --create --topic orders" />
    </Empty>
  );
}

export function TopicsPage() {
  const showsInternal = "internal" in useParams();
  const [isCreating, setCreating] = useState(false);
  return (
    <Page title="Topics" actions={<WriteButton onClick={() => setCreating(true)}>Create a topic</WriteButton>}>
      {isCreating && <CreateTopicDialog onClose={() => setCreating(false)} />}
      <Loaded from={useGet("topics")}>
        {({ topics }) => (
          <Table
            name="topics"
            rows={topics.filter((topic) => showsInternal || !topic.internal)}
            columns={TOPIC_COLUMNS}
            order="Topic"
            filterable
            controls={<ParamCheckbox label="Show internal topics" param="internal" />}
            empty={<NoTopics />}
          />
        )}
      </Loaded>
    </Page>
  );
}

export function TopicPage({ id }: { id: string }) {
  const resource = useGet("topic", { topic: id });
  const { spark, readOnly } = useSession();
  const actions = resource.data && spark === "allowed" && !readOnly && (
    <a class="button" href={href("sql", { sql: selectFromTopic(id) })}>
      Query with SQL
    </a>
  );
  return (
    <Page title={id} parent={["topics", "Topics"]} actions={actions}>
      <Loaded from={resource}>
        {({ topic, partitions, settings, groups, groupsError, retention, tier }) => (
          <>
            <RetentionWarnings warnings={retention} />
            <TierWarnings warnings={tier} />
            <Facts
              values={{
                Health: <HealthBadge {...topic} />,
                Records: count(topic.records),
                Written: rate(topic.recordsPerSecond),
                Size: bytes(topic.bytes),
                Partitions: count(topic.partitions),
                Replicas: topic.replicationFactor,
              }}
            />
            <Tabs
              page="topics"
              tabs={{
                Records: <RecordBrowser topic={id} />,
                Partitions: <Table name="partitions" rows={partitions} columns={PARTITION_COLUMNS} />,
                Groups: groupsError ? (
                  <Notice tone="bad">{groupsError}</Notice>
                ) : (
                  <Table
                    name="groups"
                    rows={groups}
                    columns={GROUP_COLUMNS}
                    empty={<Empty title="No consumer group reads this topic" />}
                  />
                ),
                Settings: settings ? (
                  <Settings settings={settings} />
                ) : (
                  <Empty title="Settings need the right DescribeConfigs on this topic" />
                ),
              }}
            />
          </>
        )}
      </Loaded>
    </Page>
  );
}
