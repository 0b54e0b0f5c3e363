// A table whose filter, order and page are in the URL. It renders one page, however many rows it has.

import type { ComponentChildren } from "preact";
import { count, exactly, type Format, type Numeric, UNKNOWN } from "../format";
import { setParams, useParams } from "../route";
import { Input } from "./forms";
import { Empty } from "./status";

type SortKey = string | number | bigint;

export interface Column<T> {
  title: string;
  subtitle?: string;
  class?: string;
  cell(row: T): ComponentChildren;
  /** Rows are sorted by it and, if it is text, filtered. */
  value?(row: T): SortKey;
}

export function textColumn<T>(title: string, text: (row: T) => string | null, cell?: Column<T>["cell"]): Column<T> {
  return { title, value: (row) => text(row) ?? "", cell: cell ?? ((row) => text(row) ?? UNKNOWN) };
}

export function numberColumn<T>(title: string, number: (row: T) => Numeric, format: Format = count): Column<T> {
  return { title, class: "number", value: (row) => exactly(number(row) ?? -1), cell: (row) => format(number(row)) };
}

const collator = new Intl.Collator("en", { numeric: true });

function compare(a: SortKey, b: SortKey): number {
  return typeof a === "string" ? collator.compare(a, String(b)) : Number(a > (b as number)) - Number(a < (b as number));
}

/** `order` is the title of a column, after a minus for descending. */
function sorted<T>(rows: T[], columns: Column<T>[], order: string): T[] {
  const value = columns.find(({ title }) => title === order.replace(/^-/, ""))?.value;
  const sign = order.startsWith("-") ? -1 : 1;
  return value ? rows.toSorted((a, b) => sign * compare(value(a), value(b))) : rows;
}

function filtered<T>(rows: T[], columns: Column<T>[], filter: string): T[] {
  const wanted = filter.trim().toLowerCase();
  const matches = (value?: SortKey) => typeof value === "string" && value.toLowerCase().includes(wanted);
  return wanted ? rows.filter((row) => columns.some((column) => matches(column.value?.(row)))) : rows;
}

function Header<T>({ column, order, onOrder }: { column: Column<T>; order: string; onOrder(order: string): void }) {
  const [ascending, descending] = [column.title, `-${column.title}`];
  const [first, second] = column.class === "number" ? [descending, ascending] : [ascending, descending];
  const direction = order === ascending ? "ascending" : order === descending ? "descending" : undefined;
  return (
    <th class={column.class} aria-sort={direction}>
      {column.value ? (
        <button type="button" onClick={() => onOrder(order === first ? second : first)}>
          {column.title}
        </button>
      ) : (
        column.title
      )}
      {column.subtitle && <small>{column.subtitle}</small>}
    </th>
  );
}

interface Props<T> {
  /** What the rows are, in the plural; also the prefix of the table's parameters. */
  name: string;
  rows: T[];
  columns: Column<T>[];
  rowKey?(row: T): string;
  order?: string;
  pageSize?: number;
  filterable?: boolean;
  /** Controls beside the filter. */
  controls?: ComponentChildren;
  empty?: ComponentChildren;
}

export function Table<T>({ name, columns, pageSize = 50, ...props }: Props<T>) {
  const params = useParams();
  const set = (param: string, value: string | number) =>
    setParams({ [`${name}.page`]: null, [`${name}.${param}`]: value });
  const filter = params[`${name}.filter`] ?? "";
  const order = params[`${name}.order`] ?? props.order ?? "";

  const rows = sorted(filtered(props.rows, columns, filter), columns, order);
  const pages = Math.ceil(rows.length / pageSize);
  const page = Math.max(1, Math.min(pages, Math.trunc(Number(params[`${name}.page`])) || 1));
  const skipped = (page - 1) * pageSize;
  const shown = rows.slice(skipped, skipped + pageSize);

  return (
    <>
      {props.filterable && (props.rows.length > 0 || props.controls) && (
        <div class="toolbar">
          <Input
            label={`Filter ${name}`}
            type="search"
            placeholder="Press / to type here"
            value={filter}
            onValue={(text) => set("filter", text)}
          />
          {props.controls}
        </div>
      )}
      {props.rows.length === 0 && (props.empty ?? <Empty title={`No ${name}`} />)}
      {props.rows.length > 0 && rows.length === 0 && <Empty title={`No ${name} match the filter`} />}
      {rows.length > 0 && (
        <div class="card scroll">
          <table aria-label={name}>
            <thead>
              <tr>
                {columns.map((column) => (
                  <Header column={column} order={order} onOrder={(order) => set("order", order)} />
                ))}
              </tr>
            </thead>
            <tbody>
              {shown.map((row) => (
                <tr key={props.rowKey?.(row)}>
                  {columns.map((column) => (
                    <td class={column.class}>{column.cell(row)}</td>
                  ))}
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
      {pages > 1 && (
        <div class="pager">
          <span class="muted">
            {count(skipped + 1)}–{count(skipped + shown.length)} of {count(rows.length)}
          </span>
          <button type="button" disabled={page === 1} onClick={() => set("page", page - 1)}>
            Previous
          </button>
          <button type="button" disabled={page === pages} onClick={() => set("page", page + 1)}>
            Next
          </button>
        </div>
      )}
    </>
  );
}
