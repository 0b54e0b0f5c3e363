// The form that creates a topic. The broker checks it, and its errors are shown as they are.

import { useState } from "preact/hooks";
import { post } from "../api";
import { Form, Input, Submit, TextArea } from "../components/forms";
import { Dialog } from "../components/layout";
import { Failure } from "../components/status";
import { useAction } from "../hooks";
import { href } from "../route";

const COUNT = { pattern: "[1-9]\\d{0,8}", title: "A whole number, from 1", placeholder: "Default", size: 8 };

function parseSettings(text: string): Record<string, string> {
  const settings = new Map<string, string>();
  for (const line of text.split("\n").filter((line) => line.trim())) {
    const [, name, value = ""] = /^\s*([^=\s]+)\s*=(.*)$/.exec(line) ?? [];
    if (!name) throw new Error(`A setting has the form name=value, unlike: ${line}`);
    if (settings.has(name)) throw new Error(`The setting ${name} is given twice.`);
    settings.set(name, value.trim());
  }
  return Object.fromEntries(settings);
}

export function CreateTopicDialog({ onClose }: { onClose(): void }) {
  const [form, setForm] = useState({ name: "", partitions: "", replicas: "", settings: "" });
  const field = (key: keyof typeof form) => ({
    value: form[key],
    onValue: (value: string) => setForm({ ...form, [key]: value }),
  });

  const create = useAction(async (signal) => {
    const topic = form.name.trim();
    const request = {
      topic,
      settings: parseSettings(form.settings),
      ...(form.partitions && { partitions: Number(form.partitions) }),
      ...(form.replicas && { replicationFactor: Number(form.replicas) }),
    };
    await post("topics", request, signal);
    location.hash = href("topics", { id: topic });
  });

  return (
    <Dialog title="Create a topic" onClose={onClose}>
      <Form class="stack" onSubmit={create.run}>
        <div class="toolbar">
          <Input label="Name" {...field("name")} size={32} required autofocus />
          <Input label="Partitions" {...field("partitions")} {...COUNT} />
          <Input label="Replication factor" {...field("replicas")} {...COUNT} pattern="[1-9]\d{0,3}" />
        </div>
        <TextArea
          label="Settings, one on each line"
          {...field("settings")}
          rows={4}
          placeholder={"cleanup.policy=compact\nretention.ms=86400000"}
        />
        <Failure error={create.error} />
        <Submit busy={create.busy}>Create</Submit>
      </Form>
    </Dialog>
  );
}
