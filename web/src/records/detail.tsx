// One record in full.

import { useState } from "preact/hooks";
import { Code, HexDump } from "../components/code";
import { Checkbox } from "../components/forms";
import { Dialog, Facts, Section } from "../components/layout";
import { link, originLink } from "../components/links";
import { Empty, Loaded, Notice } from "../components/status";
import { Table } from "../components/table";
import { bytes, time } from "../format";
import { useGet } from "../hooks";
import type { Data, TopicRecord } from "../model";
import { WriteButton } from "../session";

function rawBytes({ base64, text }: Data): Uint8Array {
  return base64 == null ? new TextEncoder().encode(text) : Uint8Array.from(atob(base64), (char) => char.charCodeAt(0));
}

function DataSection({ title, data }: { title: string; data: Data }) {
  const [isHex, setHex] = useState(false);
  const aside = (
    <div class="pager">
      <span class="muted">
        {data.format}
        {data.schemaId != null && ` · schema id ${data.schemaId}`} · {bytes(data.size)}
      </span>
      <Checkbox label="Hex" value={isHex} onValue={setHex} />
    </div>
  );
  return (
    <Section title={title} aside={aside}>
      {data.error && <Notice tone="warning">Not decoded: {data.error}</Notice>}
      {data.truncated && <Notice tone="warning">Only the beginning is shown. An export has all of it.</Notice>}
      {isHex ? (
        <HexDump bytes={rawBytes(data)} />
      ) : (
        <Code text={data.text} json={data.format !== "text" && data.format !== "binary"} />
      )}
    </Section>
  );
}

function RecordDetail({ record, onCopy }: { record: TopicRecord; onCopy(): void }) {
  const { key, value, headers, deadLetter } = record;
  const isWhole = ![key, value, ...headers.map((header) => header.value)].some((data) => data?.truncated);
  return (
    <>
      <Facts
        list
        values={{
          Time: `${time(record.timestamp)} (${record.timestamp})`,
          Key: !key && "none",
          Value: !value && (deadLetter?.group == null ? "none: the record is a tombstone" : "none: see the origin"),
          ...(deadLetter && {
            Reason: deadLetter.reason,
            Message: deadLetter.message,
            Origin: originLink(deadLetter),
            Batch: deadLetter.batch ?? false,
            Group: deadLetter.group != null && link("groups", deadLetter.group),
            Deliveries: deadLetter.deliveryCount ?? false,
          }),
        }}
      />
      {key && <DataSection title="Key" data={key} />}
      {value && <DataSection title="Value" data={value} />}
      {headers.length > 0 && (
        <Table
          name="headers"
          rows={headers}
          columns={[
            { title: "Header", cell: (row) => <code>{row.key}</code> },
            { title: "Value", cell: (row) => (row.value ? <code>{row.value.text}</code> : <i class="muted">none</i>) },
          ]}
        />
      )}
      {isWhole && !deadLetter && <WriteButton onClick={onCopy}>Edit and produce again</WriteButton>}
    </>
  );
}

interface Props {
  topic: string;
  id: string;
  onClose(): void;
  onCopy(record: TopicRecord): void;
}

export function RecordDialog({ topic, id, onClose, onCopy }: Props) {
  const [partition, offset] = id.split("-");
  const resource = useGet("records", { topic, partition, from: "offset", offset, limit: 1 }, { once: true });
  return (
    <Dialog title={`${topic}, partition ${partition}, offset ${offset}`} onClose={onClose}>
      <Loaded from={resource}>
        {({ records: [record] }) =>
          record && record.offset === offset ? (
            <RecordDetail record={record} onCopy={() => onCopy(record)} />
          ) : (
            <Empty title="No record has this offset">Retention or compaction may have removed it.</Empty>
          )
        }
      </Loaded>
    </Dialog>
  );
}
