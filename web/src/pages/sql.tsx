// The SQL box. A statement in the URL is only shown: a link from another site must not run it.

import { useLayoutEffect, useState } from "preact/hooks";
import { post } from "../api";
import { ExportButton } from "../components/export";
import { Form, Submit, TextArea } from "../components/forms";
import { Page } from "../components/layout";
import { listed } from "../components/links";
import { Empty, Failure, Loading, Notice } from "../components/status";
import { Table } from "../components/table";
import { duration, plural } from "../format";
import { useAction, useGet } from "../hooks";
import type { SqlResult } from "../model";
import { href, useParams } from "../route";
import { NeedsSpark, useSession } from "../session";

/** An export runs the statement again, so it is not offered for UPDATE and others that report a change in rows. */
const READING_STATEMENT = /^(\s|\(|--.*\n)*(select|with|from|table|values|show|desc)/i;
const NUMERIC_TYPE = /^(tinyint|smallint|int|bigint|float|double|decimal)\b/i;

export const selectFromTopic = (topic: string) =>
  `SELECT * FROM kafka.${/^[a-z_]\w*$/i.test(topic) ? topic : `\`${topic}\``} LIMIT 100`;

function Suggestions() {
  const topics = useGet("topics", {}, { once: true }).data?.topics.filter((topic) => !topic.internal);
  if (!topics?.length) return null;
  return (
    <p class="muted">
      Begin with a topic:{" "}
      {listed(
        topics.map(({ name }) => <a href={href("sql", { sql: selectFromTopic(name) })}>{name}</a>),
        8,
      )}
    </p>
  );
}

function Result({ sql, columns, rows, truncated, elapsedMs }: SqlResult & { sql: string }) {
  if (columns.length === 0) return <Notice tone="good">Done in {duration(elapsedMs)}.</Notice>;
  return (
    <>
      <div class="heading">
        <p class="muted" role="status">
          {plural(rows.length, "row")} in {duration(elapsedMs)}.
          {truncated && " The result has more rows, which are left out."}
        </p>
        <div class="toolbar">
          {READING_STATEMENT.test(sql) && (
            <ExportButton file="result.csv" path="sql" body={{ sql, format: "csv" }}>
              Run again as CSV
            </ExportButton>
          )}
        </div>
      </div>
      <Table<(string | null)[]>
        name="rows"
        rows={rows}
        columns={columns.map(({ name, type }, index) => ({
          title: name,
          subtitle: type,
          class: NUMERIC_TYPE.test(type) ? "number" : "result",
          cell: (row) => (row[index] == null ? <i class="muted">NULL</i> : <code>{row[index]}</code>),
        }))}
      />
    </>
  );
}

function Editor() {
  const linked = useParams().sql ?? "";
  const [sql, setSql] = useState(linked);
  const statement = useAction(async (signal) => {
    location.hash = href("sql", { sql });
    return { sql, ...(await post("sql", { sql }, signal)) };
  });

  useLayoutEffect(() => {
    if (linked === sql) return;
    setSql(linked);
    statement.reset();
  }, [linked]);

  return (
    <>
      <Form class="stack" onSubmit={statement.run}>
        <TextArea label="Statement" value={sql} onValue={setSql} rows={6} required />
        <div class="pager start">
          <Submit busy={statement.busy}>Run</Submit>
          {statement.busy ? (
            <button type="button" onClick={statement.reset}>
              Cancel
            </button>
          ) : (
            <span class="muted">Ctrl+Enter</span>
          )}
        </div>
      </Form>
      {!sql && <Suggestions />}
      {statement.busy && <Loading />}
      <Failure error={statement.error} />
      {statement.data && <Result {...statement.data} />}
    </>
  );
}

export function SqlPage() {
  return (
    <Page
      title="SQL"
      hint={
        <>
          Spark SQL, each statement in a new session. A topic is a table named <code>kafka.TOPIC</code>. Timestamps are
          in the server's time zone.
        </>
      }
    >
      {useSession().readOnly ? (
        <Empty title="SQL is off in a read-only console">A statement could write files and tables.</Empty>
      ) : (
        <NeedsSpark>
          <Editor />
        </NeedsSpark>
      )}
    </Page>
  );
}
