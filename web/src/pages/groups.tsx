import { useState } from "preact/hooks";
import { post } from "../api";
import { Chart } from "../components/chart";
import { ConfirmButton } from "../components/confirm";
import { Facts, Page, Tabs } from "../components/layout";
import { linkColumn, listed, topicLink } from "../components/links";
import { Empty, Loaded, StateBadge } from "../components/status";
import { type Column, numberColumn, Table, textColumn } from "../components/table";
import { count, plain, rounded } from "../format";
import { useGet, useSamples } from "../hooks";
import type { Group, GroupDetail, GroupOffset, Member } from "../model";
import { href } from "../route";
import { WriteButton } from "../session";
import { ResetDialog } from "./reset";

const OFFSET_COLUMNS: Column<GroupOffset>[] = [
  linkColumn("Topic", "topics", (row) => row.topic),
  numberColumn("Partition", (row) => row.partition, plain),
  numberColumn("Committed", (row) => row.committed, plain),
  numberColumn("End offset", (row) => row.end, plain),
  numberColumn("Lag", (row) => row.lag),
  textColumn("Member", (row) => row.member),
];

const MEMBER_COLUMNS: Column<Member>[] = [
  textColumn("Member", (row) => row.id),
  textColumn("Client", (row) => row.clientId),
  textColumn("Host", (row) => row.host),
  numberColumn("Partitions", (row) => row.partitions),
];

export const GROUP_COLUMNS: Column<Group>[] = [
  linkColumn("Group", "groups", (row) => row.id),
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
  numberColumn("Members", (row) => row.members),
  numberColumn("Lag", (row) => row.lag),
];

export function GroupsPage() {
  return (
    <Page title="Consumer groups" hint="Lag is the number of records after a group's committed offsets.">
      <Loaded from={useGet("groups")}>
        {({ groups }) => (
          <Table
            name="groups"
            rows={groups}
            columns={GROUP_COLUMNS}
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
  return (
    <>
      <Facts
        values={{
          State: <StateBadge state={group.state} />,
          Lag: count(group.lag),
          Members: count(group.members),
          Protocol: group.type,
        }}
      />
      <Chart
        title="Lag since this page was opened"
        samples={useSamples(group)}
        series={{ Records: (sample) => sample.lag }}
        format={rounded}
      />
      <Tabs
        page="groups"
        tabs={{
          Offsets: <Table name="offsets" rows={offsets} columns={OFFSET_COLUMNS} />,
          Members: <Table name="members" rows={members} columns={MEMBER_COLUMNS} />,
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
        The committed offsets of <strong>{id}</strong> are deleted. Its consumers then start where their{" "}
        <code>auto.offset.reset</code> says.
      </ConfirmButton>
      {isResetting && (
        <ResetDialog group={resource.data.group} onReset={resource.reload} onClose={() => setResetting(false)} />
      )}
    </>
  );
  return (
    <Page title={id} parent={["groups", "Consumer groups"]} actions={actions}>
      <Loaded from={resource}>{(detail) => <Detail {...detail} />}</Loaded>
    </Page>
  );
}
