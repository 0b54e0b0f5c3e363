// The log of a job, which follows new lines while it is scrolled to its end.

import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { get } from "../api";
import { Empty, Failure, Loading } from "../components/status";
import { count, time } from "../format";
import { poll } from "../hooks";
import type { Line } from "../model";

const REFRESH_MS = 1000;
const LINES_MAX = 2000;
const END_MARGIN_PX = 8;
// biome-ignore lint/suspicious/noControlCharactersInRegex: a terminal's colours begin with ESC
const COLOURS = /\x1b\[[\d;]*m/g;

/** The latest lines, without a gap. `next` is the number after the last. */
interface Log {
  lines: Line[];
  next: number;
}

function useLog(job: string) {
  const [state, setState] = useState<{ log?: Log; error?: Error }>({});
  useLayoutEffect(() => {
    let log: Log | undefined;
    return poll(REFRESH_MS, async (signal) => {
      let error: Error | undefined;
      try {
        const from = log?.next ?? 0;
        const response = await get("job/log", { job, from }, signal);
        const next = Number(response.next);
        if (next < from) {
          // The job was removed and submitted again.
          log = undefined;
        } else if (!log || next > from) {
          const earlier = log && next - response.lines.length === from ? log.lines : [];
          log = { lines: [...earlier, ...response.lines].slice(-LINES_MAX), next };
        }
      } catch (failure) {
        error = failure as Error;
      }
      if (!signal.aborted) setState({ log, error });
      return true;
    });
  }, [job]);
  return state;
}

function Lines({ job, latest }: { job: string; latest: Log }) {
  const box = useRef<HTMLDivElement>(null);
  // While the user reads further up, the lines stay as they are.
  const [paused, setPaused] = useState<Log>();
  const { lines, next } = paused ?? latest;
  const first = next - lines.length;
  const lastTop = useRef(0);

  useLayoutEffect(() => {
    if (paused) return;
    const toEnd = () => box.current?.scrollTo(0, box.current.scrollHeight);
    toEnd();
    addEventListener("resize", toEnd);
    return () => removeEventListener("resize", toEnd);
  }, [latest, paused]);

  function onScroll({ scrollHeight, scrollTop, clientHeight }: HTMLElement) {
    if (scrollHeight - scrollTop - clientHeight <= END_MARGIN_PX) setPaused(undefined);
    else if (scrollTop < lastTop.current) setPaused(paused ?? latest);
    lastTop.current = scrollTop;
  }

  return (
    <section>
      <div
        ref={box}
        class="card log"
        role="log"
        aria-label={`Log of ${job}`}
        // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard scrolls it
        tabIndex={0}
        onScroll={(event) => onScroll(event.currentTarget)}
      >
        {lines.map((line, index) => (
          <div key={first + index}>
            <time class="muted">{time(line.time)} </time>
            <code>{line.text.replace(COLOURS, "")}</code>
          </div>
        ))}
      </div>
      <div class="heading">
        <p class="muted">
          {paused ? "Paused while you read." : "Following new lines."}
          {first > 0 && ` Only the latest ${count(lines.length)} are shown.`}
        </p>
        {paused && (
          <button type="button" onClick={() => setPaused(undefined)}>
            Follow
          </button>
        )}
      </div>
    </section>
  );
}

export function JobLog({ job }: { job: string }) {
  const { log, error } = useLog(job);
  return (
    <>
      <Failure error={error} />
      {!log && !error && <Loading />}
      {log && (log.lines.length > 0 ? <Lines job={job} latest={log} /> : <Empty title="The log is empty" />)}
    </>
  );
}
