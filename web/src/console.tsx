// The entry point: the session, the navigation and the table of pages.

import { type FunctionComponent, render } from "preact";
import { useErrorBoundary, useLayoutEffect, useRef, useState } from "preact/hooks";
import { SESSION_CHANGED } from "./api";
import { Select } from "./components/forms";
import { Icon, type IconName } from "./components/icon";
import { Page } from "./components/layout";
import { Badge, Empty, Failure, Loaded } from "./components/status";
import { useGet } from "./hooks";
import { DeadLettersPage, DeadLetterTopicPage } from "./pages/dead-letters";
import { GraphPage } from "./pages/graph";
import { GroupPage, GroupsPage } from "./pages/groups";
import { JobPage, JobsPage } from "./pages/jobs";
import { BrokerPage, OverviewPage } from "./pages/overview";
import { QueriesPage, QueryPage } from "./pages/queries";
import { SchemasPage, SubjectPage } from "./pages/schemas";
import { SqlPage } from "./pages/sql";
import { TopicPage, TopicsPage } from "./pages/topics";
import { href, ParamsContext, useRoute } from "./route";
import { Login, SessionContext, useSession, useSessionChange } from "./session";

interface Section {
  page: string;
  title: string;
  icon: IconName;
  Main: FunctionComponent;
  /** Shown in place of `Main` if the URL has the parameter `id`. */
  Detail?: FunctionComponent<{ id: string }>;
}

const SECTIONS: Section[] = [
  { page: "overview", title: "Overview", icon: "overview", Main: OverviewPage, Detail: BrokerPage },
  { page: "graph", title: "Graph", icon: "graph", Main: GraphPage },
  { page: "topics", title: "Topics", icon: "topic", Main: TopicsPage, Detail: TopicPage },
  { page: "groups", title: "Groups", icon: "group", Main: GroupsPage, Detail: GroupPage },
  { page: "schemas", title: "Schemas", icon: "schema", Main: SchemasPage, Detail: SubjectPage },
  { page: "jobs", title: "Jobs", icon: "job", Main: JobsPage, Detail: JobPage },
  { page: "queries", title: "Queries", icon: "query", Main: QueriesPage, Detail: QueryPage },
  { page: "dead-letters", title: "Dead letters", icon: "letter", Main: DeadLettersPage, Detail: DeadLetterTopicPage },
  { page: "sql", title: "SQL", icon: "sql", Main: SqlPage },
];

function ThemeSelect() {
  const [theme, setTheme] = useState(localStorage.getItem("theme") ?? "system");
  useLayoutEffect(() => {
    document.documentElement.dataset.theme = theme;
    localStorage.setItem("theme", theme);
  }, [theme]);
  return (
    <Select
      label="Theme"
      value={theme}
      onValue={setTheme}
      options={{ system: "System", light: "Light", dark: "Dark" }}
    />
  );
}

function Footer() {
  const { user, version } = useSession();
  const logout = useSessionChange("logout");
  return (
    <footer>
      {user && (
        <p>
          {user}{" "}
          <button type="button" onClick={() => logout.run()}>
            Log out
          </button>
        </p>
      )}
      <Failure error={logout.error} />
      <ThemeSelect />
      <p>Times in {Intl.DateTimeFormat().resolvedOptions().timeZone}</p>
      <p>
        Version {version} · <a href="licenses.txt">Licences</a>
      </p>
    </footer>
  );
}

function Content({ page, id }: { page: string; id?: string }) {
  const [error, retry] = useErrorBoundary();
  const section = SECTIONS.find((section) => section.page === page);
  if (error) return <Failure error={error} retry={retry} />;
  if (!section) {
    return (
      <Page title="Page not found">
        <Empty title="The console has no such page">
          <a href={href("overview")}>Go to the overview</a>
        </Empty>
      </Page>
    );
  }
  return id && section.Detail ? <section.Detail id={id} /> : <section.Main />;
}

function Shell() {
  const { page, params } = useRoute();
  const { readOnly } = useSession();
  const main = useRef<HTMLElement>(null);
  const address = href(page, { id: params.id });

  // The Tab key and screen readers continue at the top of a new page.
  useLayoutEffect(() => {
    main.current?.focus();
    scrollTo(0, 0);
  }, [address]);

  return (
    <div class="shell">
      <header>
        <p class="brand">
          <img src="icon.svg" alt="" width="26" height="26" /> Andiron{" "}
          {readOnly && <Badge tone="warning">Read-only</Badge>}
        </p>
        <nav aria-label="Pages">
          {SECTIONS.map((section) => (
            <a key={section.page} href={href(section.page)} aria-current={section.page === page && "page"}>
              <Icon name={section.icon} />
              {section.title}
            </a>
          ))}
        </nav>
      </header>
      <main class="stack" ref={main} tabIndex={-1}>
        <ParamsContext.Provider value={params}>
          <Content key={address} page={page} id={params.id} />
        </ParamsContext.Provider>
      </main>
      <Footer />
    </div>
  );
}

function Console() {
  const resource = useGet("session", {}, { once: true });
  useLayoutEffect(() => addEventListener(SESSION_CHANGED, resource.reload), []);
  return (
    <Loaded from={resource}>
      {(session) => (
        <SessionContext.Provider value={session}>
          {session.loginRequired && !session.user ? <Login /> : <Shell />}
        </SessionContext.Provider>
      )}
    </Loaded>
  );
}

addEventListener("keydown", (event) => {
  const field = document.querySelector<HTMLElement>("input[type=search], textarea");
  if (event.key === "/" && field && !document.activeElement?.matches("input, textarea, select")) {
    event.preventDefault();
    field.focus();
  }
});

const root = document.body.appendChild(document.createElement("div"));
render(<Console />, root);
