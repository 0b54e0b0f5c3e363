// The parts that pages are arranged from.

import { type ComponentChildren, Fragment } from "preact";
import { useId, useLayoutEffect, useRef } from "preact/hooks";
import { href, useParams } from "../route";

interface PageProps {
  title: string;
  parent?: [page: string, title: string];
  hint?: ComponentChildren;
  actions?: ComponentChildren;
  children: ComponentChildren;
}

export function Page({ title, parent, hint, actions, children }: PageProps) {
  useLayoutEffect(() => {
    document.title = `${title} · Andiron`;
  }, [title]);
  return (
    <>
      <div class="heading">
        <div>
          {parent && <a href={href(parent[0])}>‹ {parent[1]}</a>}
          <h1>{title}</h1>
          {hint && <p class="muted">{hint}</p>}
        </div>
        <div class="toolbar">{actions}</div>
      </div>
      {children}
    </>
  );
}

export function Section({
  title,
  aside,
  children,
}: {
  title: string;
  aside?: ComponentChildren;
  children: ComponentChildren;
}) {
  return (
    <section>
      <div class="heading">
        <h2>{title}</h2>
        {aside}
      </div>
      {children}
    </section>
  );
}

/** Named values: large ones in a row, or a `list`. */
export function Facts({ values, list }: { values: Record<string, ComponentChildren>; list?: boolean }) {
  return (
    <dl class={list ? "card facts" : "card figures"}>
      {Object.entries(values).map(
        ([name, value]) =>
          value !== false && (
            <div key={name}>
              <dt>{name}</dt>
              <dd>{value}</dd>
            </div>
          ),
      )}
    </dl>
  );
}

/** Shows the tab that the URL names, or the first. */
export function Tabs({ page, tabs }: { page: string; tabs: Record<string, ComponentChildren> }) {
  const { id, tab } = useParams();
  const titles = Object.keys(tabs);
  const current = titles.find((title) => title.toLowerCase() === tab) ?? titles[0];
  return (
    <>
      <nav class="tabs" aria-label="Tabs">
        {titles.map((title) => (
          <a key={title} href={href(page, { id, tab: title.toLowerCase() })} aria-current={title === current}>
            {title}
          </a>
        ))}
      </nav>
      <Fragment key={current}>{current && tabs[current]}</Fragment>
    </>
  );
}

export function Dialog({ title, onClose, children }: { title: string; onClose(): void; children: ComponentChildren }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  useLayoutEffect(() => dialog.current?.showModal(), []);
  return (
    <dialog ref={dialog} onClose={onClose} aria-labelledby={titleId}>
      <div class="stack">
        <div class="heading">
          <h2 id={titleId}>{title}</h2>
          <button type="button" onClick={() => dialog.current?.close()}>
            Close
          </button>
        </div>
        {children}
      </div>
    </dialog>
  );
}
