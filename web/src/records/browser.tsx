// The records of a topic: seek, search, tail and export.

import { useLayoutEffect, useState } from "preact/hooks";
import { ExportButton } from "../components/export";
import { Checkbox, Form, Input, LOCAL_TIME, Select, Submit, WHOLE_NUMBER } from "../components/forms";
import { originLink, recordId } from "../components/links";
import { Badge, Empty, Failure, Loading, Notice } from "../components/status";
import { type Column, Table } from "../components/table";
import { count, plural, shortened, time } from "../format";
import type { Data, TopicRecord } from "../model";
import { hrefWith, type Params, setParams, useParams, withParams } from "../route";
import { WriteButton } from "../session";
import { RecordDialog } from "./detail";
import { ProduceDialog } from "./produce";
import { type ScanState, useScan } from "./scan";

const PREVIEW_LENGTH_MAX = 300;

function preview(data: Data | null, absent: string) {
  if (!data?.text) return <i class="muted">{data ? "empty" : absent}</i>;
  const hasBadge = data.format !== "text" && data.format !== "json";
  return (
    <>
      {hasBadge && <Badge tone={data.error ? "warning" : "neutral"}>{data.format}</Badge>}{" "}
      <code>{shortened(data.text, PREVIEW_LENGTH_MAX)}</code>
    </>
  );
}

const opening = (record: TopicRecord) => hrefWith({ record: recordId(record) });

const POSITION: Column<TopicRecord>[] = [
  { title: "Offset", class: "number", cell: (row) => <a href={opening(row)}>{row.offset}</a> },
  { title: "Partition", class: "number wide-only", cell: (row) => row.partition },
  { title: "Time", class: "wide-only", cell: (row) => time(row.timestamp) },
];
const KEY: Column<TopicRecord> = { title: "Key", class: "key", cell: (row) => preview(row.key, "none") };
const VALUE: Column<TopicRecord> = {
  title: "Value",
  class: "value",
  cell: (row) => (
    <a href={opening(row)} tabIndex={-1}>
      {preview(row.value, row.deadLetter?.group == null ? "tombstone" : "none")}
    </a>
  ),
};
const LETTER: Column<TopicRecord>[] = [
  { title: "Reason", cell: ({ deadLetter }) => deadLetter && <Badge tone="warning">{deadLetter.reason}</Badge> },
  { title: "Origin", cell: ({ deadLetter }) => deadLetter && originLink(deadLetter) },
];

function Controls({ onSubmit }: { onSubmit(): void }) {
  const { from = "newest", offset = "", timestamp, partition = "", search = "", in: within = "all" } = useParams();
  const applied = { from, offset, time: timestamp ? time(timestamp).replace(" ", "T") : "", partition, search, within };
  const [draft, setDraft] = useState(applied);
  useLayoutEffect(() => setDraft(applied), [JSON.stringify(applied)]);
  const field = (name: keyof typeof draft) => ({
    value: draft[name],
    onValue: (value: string) => setDraft({ ...draft, [name]: value }),
  });

  function apply(form = draft) {
    location.hash = hrefWith({
      from: form.from,
      offset: form.from === "offset" ? form.offset : null,
      timestamp: form.from === "timestamp" ? Date.parse(form.time) : null,
      partition: form.partition,
      search: form.search,
      in: form.search && form.within,
    });
    if (JSON.stringify(form) === JSON.stringify(applied)) onSubmit();
  }

  function startAt(from: string) {
    setDraft({ ...draft, from });
    if (from === "newest" || from === "oldest") apply({ ...draft, from });
  }

  return (
    <Form class="toolbar" onSubmit={apply}>
      <Select
        label="Start at"
        value={draft.from}
        onValue={startAt}
        options={{ newest: "Newest", oldest: "Oldest", offset: "An offset", timestamp: "A time" }}
      />
      {draft.from === "offset" && <Input label="Offset" {...field("offset")} {...WHOLE_NUMBER} size={12} required />}
      {draft.from === "timestamp" && <Input label="Time" {...field("time")} {...LOCAL_TIME} required />}
      <Input label="Partition" {...field("partition")} {...WHOLE_NUMBER} placeholder="All" size={5} />
      <Input label="Search" type="search" {...field("search")} placeholder="Text in a record" />
      <Select
        label="In"
        {...field("within")}
        options={{ all: "Everything", key: "Keys", value: "Values", headers: "Headers" }}
      />
      <Submit>Show</Submit>
    </Form>
  );
}

function progress({ records, scanned, remaining, stop, trimmed }: ScanState, isSearch: boolean): string {
  const read = `${isSearch ? "Searched" : "Read"} ${plural(scanned, "record")}`;
  if (trimmed) return `${read}; showing the newest ${records.length}.`;
  // Compaction and transactions leave offsets without a record.
  const rest = stop === "end" ? "none left" : `up to ${count(remaining)} left`;
  return `${read}${isSearch ? ` and found ${count(records.length)}` : ""}; ${rest}.`;
}

function Results({ filter, start }: { filter: Params; start: Params }) {
  const live = "live" in useParams() && start.from === "newest";
  const { scan, busy, error, readOn } = useScan(filter, start, live);
  if (!scan) return error ? <Failure error={error} retry={readOn} /> : <Loading />;

  const isComplete = scan.stop === "end";
  const hasLetters = scan.records.some((record) => record.deadLetter);
  return (
    <>
      <div class="heading">
        <p class="muted" role="status" aria-live={live ? "off" : "polite"}>
          {progress(scan, Boolean(filter.search))}
        </p>
        <div class="toolbar">
          <Checkbox
            label="Live tail"
            value={live}
            onValue={(on) => setParams({ live: on ? 1 : null, from: null, offset: null, timestamp: null })}
          />
          {["csv", "json"].map((format) => (
            <ExportButton
              key={format}
              file={`${filter.topic}.${format}`}
              path={withParams("records/export", { ...filter, ...start, format })}
            >{`Export ${format.toUpperCase()}`}</ExportButton>
          ))}
        </div>
      </div>
      <Failure error={error} />
      {live && scan.skipped && (
        <Notice tone="warning">Records came faster than they can be shown, so some were left out.</Notice>
      )}
      <Table
        name="records"
        rows={scan.records}
        rowKey={recordId}
        pageSize={Number.MAX_SAFE_INTEGER}
        columns={[...POSITION, ...(hasLetters ? LETTER : [KEY]), VALUE]}
        empty={<Empty title={live ? "Waiting for records" : `No records found${isComplete ? "" : " so far"}`} />}
      />
      {!isComplete && !live && !scan.trimmed && (
        <button type="button" aria-disabled={busy} onClick={readOn}>
          {filter.search ? "Search further" : "Load more"}
        </button>
      )}
    </>
  );
}

export function RecordBrowser({ topic }: { topic: string }) {
  const { from = "newest", offset, timestamp, partition, search, in: within, record } = useParams();
  const filter = { topic, partition, search, in: within };
  const start = { from, offset, timestamp };
  const [producing, setProducing] = useState<{ template?: TopicRecord }>();
  const [reloads, setReloads] = useState(0);
  const reload = () => setReloads(reloads + 1);
  const closeRecord = () => setParams({ record: null });

  function produceCopy(template: TopicRecord) {
    closeRecord();
    setProducing({ template });
  }

  return (
    <>
      <div class="heading bottom">
        <Controls onSubmit={reload} />
        <WriteButton onClick={() => setProducing({})}>Produce a record</WriteButton>
      </div>
      <Results key={JSON.stringify([filter, start, reloads])} filter={filter} start={start} />
      {record && <RecordDialog topic={topic} id={record} onClose={closeRecord} onCopy={produceCopy} />}
      {producing && (
        <ProduceDialog
          topic={topic}
          template={producing.template}
          onClose={() => setProducing(undefined)}
          onProduced={reload}
        />
      )}
    </>
  );
}
