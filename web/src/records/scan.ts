// The records that the page has read of a topic so far.

import { useLayoutEffect, useState } from "preact/hooks";
import { get } from "../api";
import { poll, useAction } from "../hooks";
import type { Scan } from "../model";
import type { Params } from "../route";

const TAIL_INTERVAL_MS = 1000;
const TAIL_RECORDS_MAX = 200;

export interface ScanState extends Scan {
  /** The tail has dropped older records, so `cursor` does not continue the list. */
  trimmed?: boolean;
  /** The tail has left out records to keep up. */
  skipped?: boolean;
}

const scannedByBoth = (a: Scan, b: Scan) => String(BigInt(a.scanned) + BigInt(b.scanned));

async function readMore(scan: ScanState, filter: Params, signal: AbortSignal): Promise<ScanState> {
  const more = await get("records", { ...filter, cursor: scan.cursor }, signal);
  return {
    ...more,
    records: [...scan.records, ...more.records],
    scanned: scannedByBoth(scan, more),
    tailCursor: scan.tailCursor,
  };
}

async function readTail(scan: ScanState, filter: Params, signal: AbortSignal): Promise<ScanState> {
  const tail = await get("records", { ...filter, cursor: scan.tailCursor, limit: TAIL_RECORDS_MAX }, signal);
  if (tail.stop !== "end") return { ...(await get("records", filter, signal)), skipped: true };

  const records = [...tail.records.toReversed(), ...scan.records];
  return {
    ...scan,
    records: records.slice(0, TAIL_RECORDS_MAX),
    trimmed: scan.trimmed || records.length > TAIL_RECORDS_MAX,
    scanned: scannedByBoth(scan, tail),
    tailCursor: tail.cursor,
  };
}

/** Reads from `start`, and follows the end while `live`. Another filter or start needs a new component. */
export function useScan(filter: Params, start: Params, live: boolean) {
  const [scan, setScan] = useState<ScanState>();
  const [tailError, setTailError] = useState<Error>();
  const read = useAction(async (signal) =>
    setScan(await (scan ? readMore(scan, filter, signal) : get("records", { ...filter, ...start }, signal))),
  );
  useLayoutEffect(() => void read.run(), []);

  useLayoutEffect(() => {
    setTailError(undefined);
    if (!live || !scan || read.busy) return;
    let latest = scan;
    return poll(TAIL_INTERVAL_MS, async (signal) => {
      try {
        latest = await readTail(latest, filter, signal);
        setScan(latest);
        setTailError(undefined);
      } catch (error) {
        if (!signal.aborted) setTailError(error as Error);
      }
      return true;
    });
  }, [live, read.busy]);

  return { scan, busy: read.busy, error: read.error ?? tailError, readOn: () => read.run() };
}
