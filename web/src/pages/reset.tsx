// Resets a group's offsets. It can be applied only after a dry run of the same form.

import { useState } from "preact/hooks";
import { post } from "../api";
import { Form, Input, LOCAL_TIME, Select, Submit, WHOLE_NUMBER } from "../components/forms";
import { Dialog } from "../components/layout";
import { Failure, Notice } from "../components/status";
import { type Column, numberColumn, Table, textColumn } from "../components/table";
import { plain, plural } from "../format";
import { useAction } from "../hooks";
import type { Group, OffsetChange } from "../model";

const COLUMNS: Column<OffsetChange>[] = [
  textColumn("Topic", (row) => row.topic),
  numberColumn("Partition", (row) => row.partition, plain),
  numberColumn("Old offset", (row) => row.committed, plain),
  numberColumn("New offset", (row) => row.target, plain),
];

const TARGETS = {
  earliest: "Earliest",
  latest: "Latest",
  offset: "An offset",
  timestamp: "A time",
  shift: "Shifted offsets",
};

export function ResetDialog({ group, onReset, onClose }: { group: Group; onReset(): void; onClose(): void }) {
  const [form, setForm] = useState({ to: "earliest", value: "", topic: "", partitions: "" });
  const { to, value, topic, partitions } = form;

  const action = useAction(async (signal, execute: boolean) => {
    const request = {
      group: group.id,
      to,
      execute,
      ...(value && { value: to === "timestamp" ? String(Date.parse(value)) : value }),
      ...(topic && { topic, partitions: partitions.match(/\d+/g)?.map(Number) }),
    };
    const response = await post("group/reset", request, signal);
    if (response.executed) onReset();
    return response;
  });

  function change(changes: Partial<typeof form>) {
    setForm({ ...form, ...changes });
    action.reset();
  }

  const valueField = { value, onValue: (value: string) => change({ value }), required: true };
  const result = action.data;
  return (
    <Dialog title={`Reset the offsets of ${group.id}`} onClose={onClose}>
      {group.members > 0 && (
        <Notice tone="warning">The group has {plural(group.members, "member")}. Stop its consumers first.</Notice>
      )}
      <Form class="toolbar" onSubmit={() => action.run(false)}>
        <Select
          label="Topic"
          value={topic}
          onValue={(topic) => change({ topic })}
          options={{ "": "All topics", ...Object.fromEntries(group.topics.map((name) => [name, name])) }}
        />
        {topic && (
          <Input
            label="Partitions"
            value={partitions}
            onValue={(partitions) => change({ partitions })}
            placeholder="All"
            pattern="\d+(, *\d+)*"
            title="Numbers, such as 0, 2"
            size={8}
          />
        )}
        <Select label="Reset to" value={to} onValue={(to) => change({ to, value: "" })} options={TARGETS} />
        {to === "offset" && <Input label="Offset" {...valueField} {...WHOLE_NUMBER} size={12} />}
        {to === "timestamp" && <Input label="Time" {...valueField} {...LOCAL_TIME} />}
        {to === "shift" && (
          <Input
            label="Shift by"
            {...valueField}
            pattern="-?\d+"
            title="A whole number; a negative one goes back"
            size={12}
          />
        )}
        <Submit busy={action.busy}>Dry run</Submit>
      </Form>
      <Failure error={action.error} />
      {result && (
        <>
          <Notice tone={result.executed ? "good" : "neutral"}>
            {result.executed ? "The offsets are reset." : "Nothing has changed yet."}
          </Notice>
          <Table name="changes" rows={result.offsets} pageSize={10} columns={COLUMNS} />
          {!result.executed && (
            <button type="button" class="danger" onClick={() => action.run(true)}>
              Reset {plural(result.offsets.length, "offset")}
            </button>
          )}
        </>
      )}
    </Dialog>
  );
}
