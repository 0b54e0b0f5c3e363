// The form that writes a record.

import { useState } from "preact/hooks";
import { post } from "../api";
import { Form, Input, Select, Submit, TextArea, WHOLE_NUMBER } from "../components/forms";
import { Dialog } from "../components/layout";
import { Failure, Loading, Notice } from "../components/status";
import { useAction, useGet } from "../hooks";
import type { Data, TopicRecord } from "../model";

const FORMATS = { text: "Text or JSON", registry: "JSON, encoded with the topic's schema", base64: "Bytes in Base64" };

interface Header {
  key: string;
  value: string | null;
}

/** The fields' first content: that of a record to copy, or else nothing. */
function draft(data: Data | null | undefined, hasSchema: boolean) {
  if (!data) return { text: "", format: hasSchema ? "registry" : "text" };
  if (hasSchema && data.schemaId != null && !data.error) return { text: data.text, format: "registry" };
  return data.base64 == null ? { text: data.text, format: "text" } : { text: data.base64, format: "base64" };
}

function HeaderFields({ headers, onChange }: { headers: Header[]; onChange(headers: Header[]): void }) {
  return (
    <>
      {headers.map((header, index) => (
        <div class="toolbar">
          <Input
            label="Header name"
            value={header.key}
            onValue={(key) => onChange(headers.with(index, { ...header, key }))}
            required
          />
          <Input
            label="Header value"
            value={header.value ?? ""}
            onValue={(value) => onChange(headers.with(index, { ...header, value }))}
          />
          <button type="button" onClick={() => onChange(headers.toSpliced(index, 1))}>
            Remove
          </button>
        </div>
      ))}
      <button type="button" onClick={() => onChange([...headers, { key: "", value: "" }])}>
        Add a header
      </button>
    </>
  );
}

interface Props {
  topic: string;
  template?: TopicRecord;
  onProduced(): void;
}

function ProduceForm({ topic, template, onProduced, subjects }: Props & { subjects: string[] }) {
  const textHeaders = template?.headers.filter(({ value }) => value?.base64 == null) ?? [];
  const [key, setKey] = useState(draft(template?.key, subjects.includes(`${topic}-key`)));
  const [value, setValue] = useState(
    template?.value === null
      ? { text: "", format: "tombstone" }
      : draft(template?.value, subjects.includes(`${topic}-value`)),
  );
  const [headers, setHeaders] = useState(textHeaders.map(({ key, value }) => ({ key, value: value?.text ?? null })));
  const [partition, setPartition] = useState(String(template?.partition ?? ""));
  const hasValue = value.format !== "tombstone";

  function editKey(text: string) {
    // Another key need not belong to the partition of the copied record.
    if (partition === String(template?.partition)) setPartition("");
    setKey({ ...key, text });
  }

  const produce = useAction(async (signal) => {
    const record = {
      topic,
      headers,
      ...(partition && { partition: Number(partition) }),
      ...((key.text || template?.key?.size === 0) && { key: key.text, keyFormat: key.format }),
      ...(hasValue ? { value: value.text, valueFormat: value.format } : { value: null }),
    };
    const written = await post("records", record, signal);
    onProduced();
    return written;
  });

  return (
    <Form class="stack" onSubmit={produce.run}>
      <div class="toolbar">
        <Input label="Key" value={key.text} onValue={editKey} placeholder="None" />
        <Select
          label="Key format"
          value={key.format}
          onValue={(format) => setKey({ ...key, format })}
          options={FORMATS}
        />
        <Input
          label="Partition"
          value={partition}
          onValue={setPartition}
          {...WHOLE_NUMBER}
          placeholder="By key"
          size={6}
        />
      </div>
      <Select
        label="Value format"
        value={value.format}
        onValue={(format) => setValue({ ...value, format })}
        options={{ ...FORMATS, tombstone: "No value (tombstone)" }}
      />
      {hasValue && (
        <TextArea label="Value" value={value.text} onValue={(text) => setValue({ ...value, text })} rows={7} />
      )}
      <HeaderFields headers={headers} onChange={setHeaders} />
      {template && textHeaders.length < template.headers.length && (
        <Notice tone="warning">Headers with binary values are not copied.</Notice>
      )}
      <Failure error={produce.error} />
      {produce.data && (
        <Notice tone="good">
          Written to partition {produce.data.partition} at offset {produce.data.offset}.
        </Notice>
      )}
      <Submit busy={produce.busy}>Produce</Submit>
    </Form>
  );
}

export function ProduceDialog({ onClose, ...props }: Props & { onClose(): void }) {
  // The subjects only choose the first formats, so the form also works without a registry.
  const { data, error } = useGet("subjects", {}, { once: true });
  return (
    <Dialog title={`Produce to ${props.topic}`} onClose={onClose}>
      {data || error ? <ProduceForm {...props} subjects={data?.subjects.map(({ name }) => name) ?? []} /> : <Loading />}
    </Dialog>
  );
}
