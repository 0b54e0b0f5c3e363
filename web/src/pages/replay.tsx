// Replays dead letters. That is offered only after a preview of the same form.

import { useState } from "preact/hooks";
import { post } from "../api";
import { Checkbox, Form, Input, Select, Submit } from "../components/forms";
import { Dialog } from "../components/layout";
import { Failure, Notice } from "../components/status";
import { type Column, numberColumn, Table, textColumn } from "../components/table";
import { plain, plural } from "../format";
import { useAction } from "../hooks";
import type { Replay, UnsendableLetter } from "../model";

const REASONS = ["malformed", "wrong-type", "no-schema-id", "unknown-schema", "incompatible-schema"];

const REMEDIES = {
  force: "; allow compacted topics, or send it to another one",
  to: "; name the topic in “Send to”, so that the key chooses a partition",
};

const SENT_COLUMNS: Column<Replay["sent"][number]>[] = [
  textColumn("To topic", (row) => row.topic),
  numberColumn("Records", (row) => row.records),
];

const UNSENDABLE_COLUMNS: Column<UnsendableLetter>[] = [
  { ...textColumn("From topic", (row) => row.topic), class: "name" },
  numberColumn("Partition", (row) => row.partition, plain),
  numberColumn("Offset", (row) => row.offset, plain),
  { ...textColumn("Why not", (row) => row.reason + (row.remedy ? REMEDIES[row.remedy] : "")), class: "prose" },
];

function Result({ replay, onExecute }: { replay: Replay; onExecute(): void }) {
  const { executed, sent, kept, unsendable, otherRecords, partial } = replay;
  const total = sent.reduce((sum, { records }) => sum + Number(records), 0);
  return (
    <>
      {total > 0 && (
        <>
          <Notice tone={executed ? "good" : "neutral"}>
            {executed ? `Sent ${plural(total, "record")}.` : "Nothing has been sent yet."}
          </Notice>
          <Table name="destinations" rows={sent} pageSize={5} columns={SENT_COLUMNS} />
        </>
      )}
      {total === 0 && kept === "0" && !partial && <Notice tone="neutral">No dead letters are left to replay.</Notice>}
      {kept !== "0" && (
        <>
          <Notice tone="warning">
            {plural(kept, "letter")} cannot be sent, and will stay for a later replay.
            {unsendable.length < Number(kept) && ` These are the first ${unsendable.length}.`}
          </Notice>
          <Table name="unsendable" rows={unsendable} pageSize={5} columns={UNSENDABLE_COLUMNS} />
        </>
      )}
      {partial && (
        <Notice tone="warning">
          The console reads only the beginning of so large a topic. For the rest, use{" "}
          <code>andiron dead-letters replay</code>.
        </Notice>
      )}
      {otherRecords !== "0" && (
        <p class="muted">Skipped: {plural(otherRecords, "record")} without the headers of a query's dead letter.</p>
      )}
      {!executed && total > 0 && (
        <button type="button" class="danger" onClick={onExecute}>
          Replay {plural(total, "record")}
        </button>
      )}
    </>
  );
}

export function ReplayDialog({ topic, onClose }: { topic: string; onClose(): void }) {
  const [form, setForm] = useState({ reason: "", to: "", force: false });
  const { reason, force } = form;
  const to = form.to.trim();
  const action = useAction((signal, execute: boolean) =>
    post("dead-letters/replay", { topic, force, execute, ...(reason && { reason }), ...(to && { to }) }, signal),
  );

  function change(changes: Partial<typeof form>) {
    setForm({ ...form, ...changes });
    action.reset();
  }

  return (
    <Dialog title={`Replay the letters of ${topic}`} onClose={onClose}>
      <p>
        Correct the query or register the schema first. Each record is sent once, however often you replay, and{" "}
        <strong>every consumer of its topic sees it again</strong>.
      </p>
      <Form class="toolbar" onSubmit={() => action.run(false)}>
        <Select
          label="Reason"
          value={reason}
          onValue={(reason) => change({ reason })}
          options={{ "": "All reasons", ...Object.fromEntries(REASONS.map((name) => [name, name])) }}
        />
        <Input label="Send to" value={form.to} onValue={(to) => change({ to })} placeholder="Their own topics" />
        <Checkbox label="Allow compacted topics" value={force} onValue={(force) => change({ force })} />
        <Submit busy={action.busy}>Preview</Submit>
      </Form>
      {force && <Notice tone="warning">In a compacted topic, a letter replaces any newer value of its key.</Notice>}
      <Failure error={action.error} />
      {action.data && <Result replay={action.data} onExecute={() => action.run(true)} />}
    </Dialog>
  );
}
