// Numbers and times as text.

import type { Int64 } from "./model";

export type Numeric = Int64 | number | null | undefined;
export type Format = (value: Numeric) => string;

export const UNKNOWN = "–";

const grouped = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

function ifKnown(format: (value: Int64 | number) => string): Format {
  return (value) => (value == null ? UNKNOWN : format(value));
}

/** Uses the largest unit that the value reaches. */
function inUnits(units: Record<string, number>): Format {
  return ifKnown((value) => {
    const [unit, size = 1] =
      Object.entries(units).findLast(([, size]) => size === 1 || Math.abs(Number(value)) >= size) ?? [];
    return `${grouped.format(Number(value) / size)} ${unit}`;
  });
}

export const exactly = (value: Int64 | number) => (typeof value === "string" ? BigInt(value) : value);

/** Without separators, for offsets and ids, which users copy. */
export const plain = ifKnown(String);
export const count = ifKnown((value) => grouped.format(exactly(value)));
export const rounded = ifKnown((value) => compact.format(Number(value)));
export const rate = ifKnown((value) => `${rounded(value)}/s`);
export const bytes = inUnits({ B: 1, KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40 });
export const byteRate = ifKnown((value) => `${bytes(value)}/s`);
export const duration = inUnits({ ms: 1, s: 1000, min: 60_000, h: 3_600_000, d: 86_400_000 });

export const plural = (value: Int64 | number, noun: string) =>
  `${count(value)} ${noun}${Number(value) === 1 ? "" : "s"}`;

/** Milliseconds since 1970 in the browser's time zone. A value outside the years 1970 to 9999 stays a number. */
export const time = ifKnown((value) => {
  const date = new Date(Number(value));
  if (!(date.getTime() >= 0 && date.getFullYear() <= 9999)) return String(value);
  return new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toISOString().slice(0, -1).replace("T", " ");
});

export const shortened = (text: string, length: number) =>
  text.length > length ? `${text.slice(0, length - 1)}…` : text;
