// Requests to the JSON API.

import type { GetRoutes, PostRoutes } from "./model";
import { type Params, withParams } from "./route";

/** Dispatched on the window when the server no longer accepts the session's login. */
export const SESSION_CHANGED = "sessionchanged";

async function request(path: string, signal: AbortSignal, body?: object): Promise<Response> {
  const options = body && {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify(body),
  };
  const response = await fetch(`api/v1/${path}`, { ...options, signal }).catch(() => {
    throw new Error("The server does not answer. Check that Andiron is running.");
  });
  if (response.ok) return response;

  // A refused Host or Origin is plain text, and an error of a proxy can be anything.
  if (response.headers.get("Content-Type")?.startsWith("text/plain")) throw new Error(await response.text());
  const { error } = await response.json().catch(() => ({}));
  if (["login_required", "spark_forbidden"].includes(error?.code)) dispatchEvent(new Event(SESSION_CHANGED));
  throw new Error(error?.message ?? `The server answered with status ${response.status}.`);
}

export async function get<R extends keyof GetRoutes>(
  route: R,
  params: Params,
  signal: AbortSignal,
): Promise<GetRoutes[R]> {
  return (await request(withParams(route, params), signal)).json();
}

export async function post<R extends keyof PostRoutes>(
  route: R,
  body: object,
  signal: AbortSignal,
): Promise<PostRoutes[R]> {
  return (await request(route, signal, body)).json();
}

/** Saves a response as a file. A plain link would save an error too. */
export async function download(file: string, path: string, signal: AbortSignal, body?: object) {
  const response = await request(path, signal, body);
  const link = document.createElement("a");
  link.href = URL.createObjectURL(await response.blob());
  link.download = file;
  link.click();
  URL.revokeObjectURL(link.href);
  return { truncated: response.headers.get("Andiron-Truncated") === "true" };
}
