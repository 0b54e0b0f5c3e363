// Requests as the state of a component.

import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { get } from "./api";
import type { GetRoutes } from "./model";
import { type Params, withParams } from "./route";

const REFRESH_MS = 2000;
const SAMPLES_MAX = 300;

export interface Resource<T> {
  data?: T;
  error?: Error;
  reload(): void;
}

/** Repeats `step` while the browser's tab is visible, until it returns false. Returns a function that stops it. */
export function poll(intervalMs: number, step: (signal: AbortSignal) => Promise<boolean>): () => void {
  const controller = new AbortController();
  const { signal } = controller;
  const run = async () => {
    if (!signal.aborted && (await step(signal))) setTimeout(runIfVisible, intervalMs);
  };
  const runIfVisible = () =>
    document.hidden ? document.addEventListener("visibilitychange", run, { once: true, signal }) : run();
  run();
  return () => controller.abort();
}

/** Gets a route, and keeps it current unless `once`. After a failure the last response stays beside the error. */
export function useGet<R extends keyof GetRoutes>(
  route: R,
  params: Params = {},
  { once = false } = {},
): Resource<GetRoutes[R]> {
  const path = withParams(route, params);
  const [state, setState] = useState<{ path: string; data?: GetRoutes[R]; error?: Error }>();
  const [reloads, setReloads] = useState(0);

  useLayoutEffect(() => {
    let data = state?.path === path ? state.data : undefined;
    return poll(REFRESH_MS, async (signal) => {
      let error: Error | undefined;
      try {
        data = await get(route, params, signal);
      } catch (failure) {
        error = failure as Error;
      }
      if (!signal.aborted) setState({ path, data, error });
      return !once;
    });
  }, [path, reloads]);

  return { ...(state?.path === path && state), reload: () => setReloads((count) => count + 1) };
}

/** Work that the user starts. It runs once at a time, and is cancelled by `reset` or when the component is removed. */
export function useAction<T, A extends unknown[]>(work: (signal: AbortSignal, ...args: A) => Promise<T>) {
  const [state, setState] = useState<{ busy?: boolean; data?: T; error?: Error }>({});
  const controller = useRef<AbortController | null>(null);
  useLayoutEffect(() => () => controller.current?.abort(), []);

  async function run(...args: A) {
    if (state.busy) return;
    controller.current = new AbortController();
    const { signal } = controller.current;
    setState({ busy: true });
    const outcome = await work(signal, ...args).then(
      (data) => ({ data }),
      (error: Error) => ({ error }),
    );
    if (!signal.aborted) setState(outcome);
  }

  function reset() {
    controller.current?.abort();
    setState({});
  }

  return { ...state, run, reset };
}

/** The latest responses of a route with their times, for a chart. */
export function useSamples<T extends object>(response: T): (T & { time: number })[] {
  const [samples, setSamples] = useState<(T & { time: number })[]>([]);
  useLayoutEffect(
    () => setSamples((old) => [...old, { ...response, time: Date.now() }].slice(-SAMPLES_MAX)),
    [response],
  );
  return samples;
}
