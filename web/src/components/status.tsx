// Badges, messages, and the loading, empty and failed states.

import type { ComponentChildren } from "preact";
import { plural } from "../format";
import type { Resource } from "../hooks";
import type { Health } from "../model";

type Tone = "good" | "warning" | "bad" | "neutral";

export function Badge({ tone = "neutral", children }: { tone?: Tone; children: ComponentChildren }) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

const STATE_TONES: Record<string, Tone> = {
  running: "good",
  stable: "good",
  failed: "bad",
  restarting: "bad",
  "set-aside": "bad",
  waiting: "warning",
};

/** The state of a query, a job or a group. */
export function StateBadge({ state }: { state: string }) {
  return <Badge tone={STATE_TONES[state.toLowerCase()]}>{state}</Badge>;
}

export function HealthBadge({ offline, underReplicated }: Health) {
  if (offline) return <Badge tone="bad">{plural(offline, "partition")} offline</Badge>;
  if (underReplicated) return <Badge tone="warning">{plural(underReplicated, "partition")} under-replicated</Badge>;
  return <Badge tone="good">In sync</Badge>;
}

export function Notice({ tone, children }: { tone: Tone; children: ComponentChildren }) {
  return (
    <div class={`notice ${tone}`} role={tone === "bad" ? "alert" : "status"}>
      {children}
    </div>
  );
}

export function Failure({ error, retry }: { error?: Error; retry?(): void }) {
  if (!error) return null;
  return (
    <Notice tone="bad">
      {error.message}
      {retry && (
        <button type="button" onClick={() => retry()}>
          Try again
        </button>
      )}
    </Notice>
  );
}

export function Empty({ title, children }: { title: string; children?: ComponentChildren }) {
  return (
    <div class="card empty">
      <strong>{title}</strong>
      {children}
    </div>
  );
}

export function Loading() {
  return (
    <p class="loading" role="status">
      Loading…
    </p>
  );
}

export function Loaded<T>({ from, children }: { from: Resource<T>; children(data: T): ComponentChildren }) {
  return (
    <>
      <Failure error={from.error} retry={from.reload} />
      {from.data ? (
        <div class={from.error ? "stack stale" : "stack"}>{children(from.data)}</div>
      ) : (
        !from.error && <Loading />
      )}
    </>
  );
}
