// The state of the page is in the URL's fragment: #/topics?id=orders&tab=settings.

import { createContext } from "preact";
import { useContext, useLayoutEffect, useState } from "preact/hooks";

export type Params = Record<string, string | number | null | undefined>;

/** Appends the parameters that have a value. */
export function withParams(path: string, params: Params): string {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(params)) {
    if (value != null && value !== "") query.set(name, String(value));
  }
  return query.size ? `${path}?${query}` : path;
}

export const href = (page: string, params: Params = {}) => withParams(`#/${page}`, params);

function currentRoute(): { page: string; params: Record<string, string> } {
  const [, page, query] = /^#\/([^?]*)(.*)/.exec(location.hash) ?? [];
  return { page: page || "overview", params: Object.fromEntries(new URLSearchParams(query)) };
}

/** The address of the current page with some parameters changed. */
export function hrefWith(changes: Params): string {
  const { page, params } = currentRoute();
  return href(page, { ...params, ...changes });
}

/** Changes parameters without a new entry in the browser's history. */
export function setParams(changes: Params) {
  history.replaceState(null, "", hrefWith(changes));
  dispatchEvent(new Event("hashchange"));
}

export function useRoute() {
  const [route, setRoute] = useState(currentRoute);
  useLayoutEffect(() => {
    const update = () => setRoute(currentRoute());
    addEventListener("hashchange", update);
    return () => removeEventListener("hashchange", update);
  }, []);
  return route;
}

export const ParamsContext = createContext<Record<string, string>>({});

export const useParams = () => useContext(ParamsContext);
