import { useState } from "preact/hooks";
import { Code } from "../components/code";
import { Page, Section } from "../components/layout";
import { link, linkColumn, listed, queryLink } from "../components/links";
import { Empty, Loaded } from "../components/status";
import { type Column, numberColumn, Table, textColumn } from "../components/table";
import { count, plural } from "../format";
import { useGet } from "../hooks";
import type { DeadLetterTopic, ReasonCount } from "../model";
import { RecordBrowser } from "../records/browser";
import { hrefWith } from "../route";
import { WriteButton } from "../session";
import { ReplayDialog } from "./replay";

const TOPIC_COLUMNS: Column<DeadLetterTopic>[] = [
  linkColumn("Topic", "dead-letters", (row) => row.name),
  {
    title: "Written by",
    cell: (row) => listed([...row.queries.map(queryLink), ...row.groups.map((id) => link("groups", id))]),
  },
  numberColumn("Records", (row) => row.records),
];

const REASON_COLUMNS: Column<ReasonCount>[] = [
  textColumn(
    "Reason",
    (row) => row.reason,
    ({ reason }) => <a href={hrefWith({ search: reason, in: "headers" })}>{reason}</a>,
  ),
  linkColumn("From topic", "topics", (row) => row.topic),
  numberColumn("Records", (row) => row.count),
];

export function DeadLettersPage() {
  const empty = (
    <Empty title="No dead letters">
      A query keeps such records if its Kafka source has this option:
      <Code text={'.option("deadLetterTopic", "orders.dead-letters")'} />A share group keeps them if it has the setting{" "}
      <code>errors.deadletterqueue.topic.name</code>.
    </Empty>
  );
  return (
    <Page title="Dead letters" hint="Records that a query could not decode, or that a share group has given up.">
      <Loaded from={useGet("dead-letters")}>
        {({ topics }) => (
          <Table name="topics" rows={topics} order="Topic" filterable empty={empty} columns={TOPIC_COLUMNS} />
        )}
      </Loaded>
    </Page>
  );
}

export function DeadLetterTopicPage({ id }: { id: string }) {
  const resource = useGet("dead-letters/reasons", { topic: id }, { once: true });
  const [isReplaying, setReplaying] = useState(false);
  const actions = resource.data && <WriteButton onClick={() => setReplaying(true)}>Replay</WriteButton>;
  return (
    <Page
      title={id}
      parent={["dead-letters", "Dead letters"]}
      hint="Letters stay in this topic after they are replayed."
      actions={actions}
    >
      {isReplaying && <ReplayDialog topic={id} onClose={() => setReplaying(false)} />}
      <Loaded from={resource}>
        {({ reasons, scanned, remaining }) => (
          <>
            <Section
              title="Reasons"
              aside={
                remaining !== "0" && (
                  <p class="muted">
                    Of the newest {plural(scanned, "record")}; up to {count(remaining)} are not counted.
                  </p>
                )
              }
            >
              <Table
                name="reasons"
                rows={reasons}
                order="-Records"
                pageSize={10}
                empty={<Empty title="No dead letters in this topic" />}
                columns={REASON_COLUMNS}
              />
            </Section>
            <Section title="Records">
              <RecordBrowser topic={id} />
            </Section>
          </>
        )}
      </Loaded>
    </Page>
  );
}
