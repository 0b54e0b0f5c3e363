import { useState } from "preact/hooks";
import { post } from "../api";
import { Chart } from "../components/chart";
import { ConfirmButton } from "../components/confirm";
import { Facts, Page, Tabs } from "../components/layout";
import { linkColumn, listed, topicLink } from "../components/links";
import { Empty, Loaded, Notice, StateBadge } from "../components/status";
import { type Column, numberColumn, Table, textColumn } from "../components/table";
import { count, plain, rounded, UNKNOWN } from "../format";
import { useGet, useSamples } from "../hooks";
import type { Group, GroupDetail, GroupOffset, InFlight, Member } from "../model";
import { href } from "../route";
import { WriteButton } from "../session";
import { ResetDialog } from "./reset";

const TASKS_SHOWN = 12;

const typeOf = (group: Group) => group.type.toLowerCase();

const memberCount = (group: Group) => (group.membersHidden ? null : group.members);

/** Such as "1×: 40, 3×: 2". */
function deliveries({ deliveryCounts }: InFlight) {
  const parts = (deliveryCounts ?? []).flatMap((records, index) => (records ? `${index + 1}×: ${count(records)}` : []));
  return parts.join(", ") || UNKNOWN;
}

const PARTITION_COLUMNS: Column<GroupOffset>[] = [
  linkColumn("Topic", "topics", (row) => row.topic),
  numberColumn("Partition", (row) => row.partition, plain),
];

const LAG_COLUMNS: Column<GroupOffset>[] = [
  numberColumn("End offset", (row) => row.end, plain),
  numberColumn("Lag", (row) => row.lag),
];

const OFFSET_COLUMNS: Column<GroupOffset>[] = [
  ...PARTITION_COLUMNS,
  numberColumn("Committed", (row) => row.committed, plain),
  ...LAG_COLUMNS,
  textColumn("Member", (row) => row.member),
];

const SHARE_OFFSET_COLUMNS: Column<GroupOffset>[] = [
  ...PARTITION_COLUMNS,
  numberColumn("Start offset", (row) => row.committed, plain),
  ...LAG_COLUMNS,
  numberColumn("In flight", (row) => row.inFlight),
  numberColumn("Acquired", (row) => row.acquired),
  { title: "Delivered", cell: deliveries },
  numberColumn("Members", (row) => row.members),
];

const MEMBER_COLUMNS: Column<Member>[] = [
  textColumn("Member", (row) => row.id),
  textColumn("Client", (row) => row.clientId),
  textColumn("Host", (row) => row.host),
  numberColumn("Partitions", (row) => row.partitions),
];

const ASSIGNMENT_COLUMNS: Column<Member>[] = [
  { title: "Assignment", cell: (row) => listed(row.assignment.map((at) => `${at.topic}-${at.partition}`)) },
];

const TASK_COLUMNS: Column<Member>[] = [
  { title: "Active tasks", cell: (row) => listed(row.tasks?.active ?? [], TASKS_SHOWN) },
  { title: "Standby tasks", cell: (row) => listed(row.tasks?.standby ?? [], TASKS_SHOWN) },
  { title: "Warm-up tasks", cell: (row) => listed(row.tasks?.warmup ?? [], TASKS_SHOWN) },
];

export const GROUP_COLUMNS: Column<Group>[] = [
  linkColumn("Group", "groups", (row) => row.id),
  textColumn("Type", typeOf),
  textColumn(
    "State",
    (row) => row.state,
    (row) => <StateBadge state={row.state} />,
  ),
  textColumn(
    "Topics",
    (row) => row.topics.join(" "),
    (row) => listed(row.topics.map(topicLink)),
  ),
  numberColumn("Members", memberCount),
  numberColumn("Lag", (row) => row.lag),
];

const SHARE_GROUP_COLUMNS = [...GROUP_COLUMNS, numberColumn<Group>("In flight", (row) => row.inFlight)];

export function GroupsPage() {
  return (
    <Page title="Groups" hint="Lag is the number of records that a group has yet to commit or acknowledge.">
      <Loaded from={useGet("groups")}>
        {({ groups }) => (
          <Table
            name="groups"
            rows={groups}
            columns={groups.some((group) => typeOf(group) === "share") ? SHARE_GROUP_COLUMNS : GROUP_COLUMNS}
            order="Group"
            filterable
            empty={
              <Empty title="No consumer groups yet">
                A group appears when a consumer joins it or commits an offset.
              </Empty>
            }
          />
        )}
      </Loaded>
    </Page>
  );
}

function Detail({ group, members, offsets }: GroupDetail) {
  const isShare = typeOf(group) === "share";
  const memberColumns = [...MEMBER_COLUMNS, ...(typeOf(group) === "streams" ? TASK_COLUMNS : ASSIGNMENT_COLUMNS)];
  return (
    <>
      {group.membersHidden && (
        <Notice tone="neutral">The members are hidden, because they use a topic that you may not describe.</Notice>
      )}
      <Facts
        values={{
          State: <StateBadge state={group.state} />,
          Lag: count(group.lag),
          ...(isShare && { "In flight": count(group.inFlight), Acquired: count(group.acquired) }),
          Members: count(memberCount(group)),
          Type: typeOf(group),
        }}
      />
      <Chart
        title="Lag since this page was opened"
        samples={useSamples(group)}
        series={
          isShare
            ? { Lag: (sample) => sample.lag, "In flight": (sample) => sample.inFlight }
            : { Records: (sample) => sample.lag }
        }
        format={rounded}
      />
      <Tabs
        page="groups"
        tabs={{
          Offsets: <Table name="offsets" rows={offsets} columns={isShare ? SHARE_OFFSET_COLUMNS : OFFSET_COLUMNS} />,
          Members: <Table name="members" rows={members} columns={memberColumns} />,
        }}
      />
    </>
  );
}

export function GroupPage({ id }: { id: string }) {
  const resource = useGet("group", { group: id });
  const [isResetting, setResetting] = useState(false);

  async function remove(signal: AbortSignal) {
    await post("group/delete", { group: id }, signal);
    location.replace(href("groups"));
  }

  const actions = resource.data && (
    <>
      <WriteButton onClick={() => setResetting(true)}>Reset offsets</WriteButton>
      <ConfirmButton title="Delete group" work={remove}>
        The offsets of <strong>{id}</strong> are deleted. Its consumers then start where{" "}
        <code>{typeOf(resource.data.group) === "share" && "share."}auto.offset.reset</code> says.
      </ConfirmButton>
      {isResetting && (
        <ResetDialog group={resource.data.group} onReset={resource.reload} onClose={() => setResetting(false)} />
      )}
    </>
  );
  return (
    <Page title={id} parent={["groups", "Groups"]} actions={actions}>
      <Loaded from={resource}>{(detail) => <Detail {...detail} />}</Loaded>
    </Page>
  );
}
