// Rewinds a job. That is offered only after a dry run of the same form.

import { useState } from "preact/hooks";
import { post } from "../api";
import { Form, Input, LOCAL_TIME, Select, Submit } from "../components/forms";
import { Dialog } from "../components/layout";
import { Failure, Notice } from "../components/status";
import { shortened, time } from "../format";
import { useAction, useGet } from "../hooks";
import type { QueryRewind } from "../model";

function Step({ query, batch, time: batchTime, changes, warnings }: QueryRewind) {
  return (
    <section class="card plan">
      <strong>
        The query {query} goes back to{" "}
        {batch == null ? "its start" : `the end of batch ${batch}, of ${time(batchTime)}`}
      </strong>
      {changes.length > 0 && (
        <ul>
          {changes.map((change) => (
            <li>{change}</li>
          ))}
        </ul>
      )}
      {warnings.map((warning) => (
        <Notice tone="warning">
          <strong>Not undone:</strong> {warning}
        </Notice>
      ))}
    </section>
  );
}

function Progress({ job, id }: { job: string; id: string }) {
  const { data, error } = useGet("job/rewind", { job, id });
  if (data?.complete) {
    return <Notice tone="good">The job is rewound and stopped. Start it, or submit a corrected version.</Notice>;
  }
  if (error) return <Failure error={error} />;
  const { state, detail, error: failure } = data?.job ?? {};
  return (
    <Notice tone="neutral">
      Rewinding… It goes on if you close this.
      {detail && `\nThe job ${detail}.`}
      {detail && state === "rewinding" && failure && ` The last attempt failed: ${shortened(failure.text, 500)}`}
    </Notice>
  );
}

export function RewindDialog({ job, onClose }: { job: string; onClose(): void }) {
  const [form, setForm] = useState({ to: "time", value: "" });
  const action = useAction((signal, execute: boolean) =>
    post("job/rewind", { job, to: form.to === "time" ? Date.parse(form.value) : 0, execute }, signal),
  );

  function change(changes: Partial<typeof form>) {
    setForm({ ...form, ...changes });
    action.reset();
  }

  const plan = action.data;
  return (
    <Dialog title={`Rewind ${job}`} onClose={onClose}>
      <p>Offsets, state and Delta tables go back together. The job is stopped for that, and stays stopped.</p>
      <Form class="toolbar" onSubmit={() => action.run(false)}>
        <Select
          label="Rewind to"
          value={form.to}
          onValue={(to) => change({ to })}
          options={{ time: "A time", start: "The start" }}
        />
        {form.to === "time" && (
          <Input label="Time" value={form.value} onValue={(value) => change({ value })} required {...LOCAL_TIME} />
        )}
        <Submit busy={action.busy}>Dry run</Submit>
      </Form>
      <Failure error={action.error} />
      {plan && (
        <>
          {plan.id ? <Progress job={job} id={plan.id} /> : <Notice tone="neutral">Nothing has changed yet.</Notice>}
          {plan.queries.map((query) => (
            <Step key={query.checkpoint} {...query} />
          ))}
          {!plan.id && (
            <button type="button" class="danger" onClick={() => action.run(true)}>
              Rewind the job
            </button>
          )}
        </>
      )}
    </Dialog>
  );
}
