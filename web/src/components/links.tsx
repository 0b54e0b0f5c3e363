// Links between the pages.

import type { ComponentChild } from "preact";
import { UNKNOWN } from "../format";
import type { Dataset, DeadLetter, Int64, Query } from "../model";
import { href } from "../route";
import { type Column, textColumn } from "./table";

export const link = (page: string, id: string, text = id) => <a href={href(page, { id })}>{text}</a>;

export const topicLink = (topic: string) => link("topics", topic);

export const jobLink = (job: string) => link("jobs", job);

export const datasetLinks = (datasets: Dataset[]) =>
  datasets.map(({ kind, name }) => (kind === "topic" ? topicLink(name) : name));

export const queryName = (query: Pick<Query, "name" | "runId">) => query.name ?? `Query ${query.runId.slice(0, 8)}`;

export const queryLink = (query: Pick<Query, "name" | "runId">) => link("queries", query.runId, queryName(query));

export function linkColumn<T>(title: string, page: string, id: (row: T) => string): Column<T> {
  return textColumn(title, id, (row) => link(page, id(row)));
}

export const recordId = ({ partition, offset }: { partition: number; offset: Int64 }) => `${partition}-${offset}`;

export function originLink({ topic, partition, offset }: DeadLetter) {
  const params = { id: topic, from: "offset", partition, offset, record: recordId({ partition, offset }) };
  return (
    <a href={href("topics", params)}>
      {topic}, partition {partition}, offset {offset}
    </a>
  );
}

/** Joins the first items with commas, and counts the others. */
export function listed(items: ComponentChild[], shown = 4) {
  if (items.length === 0) return UNKNOWN;
  return (
    <>
      {items.slice(0, shown).map((item, index) => [index > 0 && ", ", item])}
      {items.length > shown && ` and ${items.length - shown} more`}
    </>
  );
}
