// What was submitted: a job's program and its settings.

import { Facts, Section } from "../components/layout";
import { link, listed, topicLink } from "../components/links";
import { Empty, Loaded } from "../components/status";
import { type Column, Table, textColumn } from "../components/table";
import { count } from "../format";
import { useGet } from "../hooks";
import type { JobFile, Mirror } from "../model";

/** The layout of a longer text would block the page. */
const FILE_LENGTH_MAX = 200_000;

type Pair = [string, string];

const pairColumns = (title: string): Column<Pair>[] => [
  { ...textColumn<Pair>(title, ([name]) => name), class: "name" },
  { title: "Value", class: "prose", cell: ([, value]) => <code>{value}</code> },
];

const useDefinition = (job: string) => useGet("job/definition", { job }, { once: true });

function File({ name, text }: JobFile) {
  const isCut = text != null && text.length > FILE_LENGTH_MAX;
  return (
    <Section title={name} aside={isCut && <p class="muted">The first {count(FILE_LENGTH_MAX)} characters.</p>}>
      {text ? (
        <pre class="card">{text.slice(0, FILE_LENGTH_MAX)}</pre>
      ) : (
        <p class="muted">{text == null ? "A binary file." : "An empty file."}</p>
      )}
    </Section>
  );
}

function MirrorOptions(mirror: Mirror) {
  return (
    <>
      <Facts
        list
        values={{
          Topic: topicLink(mirror.topic),
          Table: mirror.path,
          Format: mirror.format === "iceberg" ? "Iceberg" : "Delta",
          Checkpoint: mirror.checkpoint ?? false,
          Interval: mirror.interval ?? "None: it ends at the end of the topic",
          Upserts: mirror.upsert != null && (mirror.upsert ? "Yes" : "No"),
          Schema: mirror.schema != null && <code>{mirror.schema}</code>,
          "Partitioned by": mirror.partitionBy.length > 0 && listed(mirror.partitionBy, 50),
          "Dead letters": mirror.deadLetterTopic != null && link("dead-letters", mirror.deadLetterTopic),
        }}
      />
      {mirror.options.length > 0 && <Table name="options" rows={mirror.options} columns={pairColumns("Option")} />}
    </>
  );
}

export function JobProgram({ job }: { job: string }) {
  return (
    <Loaded from={useDefinition(job)}>
      {({ files, arguments: words, mirror }) => (
        <>
          {mirror && <MirrorOptions {...mirror} />}
          {words.length > 0 && (
            <Facts
              list
              values={{
                Arguments: (
                  <code>{words.map((word) => (/^\S+$/.test(word) ? word : JSON.stringify(word))).join(" ")}</code>
                ),
              }}
            />
          )}
          {files.map((file) => (
            <File key={file.name} {...file} />
          ))}
        </>
      )}
    </Loaded>
  );
}

export function JobSettings({ job }: { job: string }) {
  return (
    <Loaded from={useDefinition(job)}>
      {({ settings }) => (
        <Table
          name="settings"
          rows={Object.entries(settings)}
          columns={pairColumns("Setting")}
          empty={<Empty title="The job has no settings of its own" />}
        />
      )}
    </Loaded>
  );
}
