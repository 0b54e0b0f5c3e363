import { useState } from "preact/hooks";
import { post } from "../api";
import { Code } from "../components/code";
import { Form, Select, Submit, TextArea } from "../components/forms";
import { Facts, Page, Tabs } from "../components/layout";
import { linkColumn } from "../components/links";
import { Empty, Failure, Loaded, Notice } from "../components/status";
import { type Column, numberColumn, Table, textColumn } from "../components/table";
import { plain } from "../format";
import { useAction, useGet } from "../hooks";
import type { Reference, SchemaVersion, Subject } from "../model";
import { href, setParams, useParams } from "../route";

const SUBJECT_COLUMNS: Column<Subject>[] = [
  linkColumn("Subject", "schemas", (row) => row.name),
  textColumn("Type", (row) => row.type),
  textColumn("Compatibility", (row) => row.compatibility),
  numberColumn("Versions", (row) => row.versions),
  numberColumn("Latest id", (row) => row.latestId, plain),
];

const REFERENCE_COLUMNS: Column<Reference>[] = [
  textColumn("Reference", (row) => row.name),
  {
    title: "Subject",
    cell: ({ subject, version }) => (
      <a href={href("schemas", { id: subject, version })}>
        {subject}, version {version}
      </a>
    ),
  },
];

export function SchemasPage() {
  return (
    <Page
      title="Schemas"
      hint="A subject holds the versions of a schema. Those of a topic are TOPIC-key and TOPIC-value."
    >
      <Loaded from={useGet("subjects")}>
        {({ subjects }) => (
          <Table
            name="subjects"
            rows={subjects}
            order="Subject"
            filterable
            empty={
              <Empty title="No schemas yet">
                Serializers for Avro, Protobuf and JSON Schema register theirs with the first record.
              </Empty>
            }
            columns={SUBJECT_COLUMNS}
          />
        )}
      </Loaded>
    </Page>
  );
}

/** The version that a parameter of the URL names, and the field that changes it. */
function useVersion(param: string, label: string, versions: SchemaVersion[], defaultIndex: number) {
  const value = useParams()[param] ?? String(versions.at(defaultIndex)?.version);
  const options = Object.fromEntries(versions.map(({ version, id }) => [version, `Version ${version} (id ${id})`]));
  return [
    value,
    <Select label={label} value={value} onValue={(value) => setParams({ [param]: value })} options={options} />,
  ] as const;
}

function Versions({ versions }: { versions: SchemaVersion[] }) {
  const [number, select] = useVersion("version", "Version", versions, -1);
  const shown = versions.find(({ version }) => String(version) === number);
  return (
    <>
      {select}
      {shown ? (
        <Code text={shown.schema} json={shown.type !== "PROTOBUF"} />
      ) : (
        <Empty title={`The subject has no version ${number}`} />
      )}
      {shown && shown.references.length > 0 && (
        <Table name="references" rows={shown.references} columns={REFERENCE_COLUMNS} />
      )}
    </>
  );
}

const DIFF_TAGS = { same: "span", removed: "del", added: "ins" } as const;

function Diff({ subject, versions }: { subject: string; versions: SchemaVersion[] }) {
  const [from, selectFrom] = useVersion("from", "From", versions, -2);
  const [to, selectTo] = useVersion("to", "To", versions, -1);
  return (
    <>
      <div class="toolbar">
        {selectFrom}
        {selectTo}
      </div>
      <Loaded from={useGet("subject/diff", { subject, from, to }, { once: true })}>
        {({ lines }) => (
          <pre class="card wrap diff">
            {lines.map(({ change, text }) => {
              const Line = DIFF_TAGS[change];
              return <Line>{text}</Line>;
            })}
          </pre>
        )}
      </Loaded>
    </>
  );
}

function CompatibilityCheck({ subject, latest }: { subject: string; latest: string }) {
  const [schema, setSchema] = useState(latest);
  const check = useAction((signal) => post("subject/check", { subject, schema }, signal));

  function edit(text: string) {
    setSchema(text);
    check.reset();
  }

  return (
    <Form class="stack" onSubmit={check.run}>
      <TextArea label="A new version to check; it is not registered" value={schema} onValue={edit} rows={14} required />
      <Submit busy={check.busy}>Check</Submit>
      <Failure error={check.error} />
      {check.data &&
        (check.data.compatible ? (
          <Notice tone="good">Compatible.</Notice>
        ) : (
          <Notice tone="bad">{["Not compatible.", ...check.data.messages].join("\n")}</Notice>
        ))}
    </Form>
  );
}

export function SubjectPage({ id }: { id: string }) {
  return (
    <Page title={id} parent={["schemas", "Schemas"]}>
      <Loaded from={useGet("subject", { subject: id })}>
        {({ compatibility, mode, versions }) => (
          <>
            <Facts
              values={{
                Type: versions.at(-1)?.type,
                Versions: versions.length,
                Compatibility: compatibility,
                Mode: mode,
              }}
            />
            <Tabs
              page="schemas"
              tabs={{
                Versions: <Versions versions={versions} />,
                Diff:
                  versions.length > 1 ? (
                    <Diff subject={id} versions={versions} />
                  ) : (
                    <Empty title="The subject has only one version" />
                  ),
                Compatibility: <CompatibilityCheck subject={id} latest={versions.at(-1)?.schema ?? ""} />,
              }}
            />
          </>
        )}
      </Loaded>
    </Page>
  );
}
