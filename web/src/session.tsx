// Logins, and the parts of the page that depend on the user's rights.

import { type ComponentChildren, createContext } from "preact";
import { useContext, useState } from "preact/hooks";
import { post, SESSION_CHANGED } from "./api";
import { Form, Input, Submit } from "./components/forms";
import { Empty, Failure } from "./components/status";
import { useAction } from "./hooks";
import type { Session } from "./model";

export const SessionContext = createContext<Session>({
  version: "",
  loginRequired: true,
  user: null,
  readOnly: true,
  spark: "absent",
  jobs: "absent",
});

export const useSession = () => useContext(SessionContext);

export function useSessionChange(route: "login" | "login/spark" | "logout", body: object = {}) {
  return useAction(async (signal) => {
    await post(route, body, signal);
    dispatchEvent(new Event(SESSION_CHANGED));
  });
}

export function Login() {
  const [user, setUser] = useState("");
  const [password, setPassword] = useState("");
  const login = useSessionChange("login", { user, password });
  return (
    <main class="login">
      <Form class="card stack" onSubmit={login.run}>
        <img src="icon.svg" alt="" width="36" height="36" />
        <h1>Log in to Andiron</h1>
        <p class="muted">Use the name and password that your Kafka clients use.</p>
        <Input label="User" value={user} onValue={setUser} autocomplete="username" required autofocus />
        <Input
          label="Password"
          type="password"
          value={password}
          onValue={setPassword}
          autocomplete="current-password"
          required
        />
        <Failure error={login.error} />
        <Submit busy={login.busy}>Log in</Submit>
      </Form>
    </main>
  );
}

function SparkLogin({ subject }: { subject: string }) {
  const [token, setToken] = useState("");
  const login = useSessionChange("login/spark", { token });
  return (
    <Empty title={`${subject} need the token of Spark Connect`}>
      <Form class="toolbar" onSubmit={login.run}>
        <Input label="Token" type="password" value={token} onValue={setToken} required />
        <Submit busy={login.busy}>Use token</Submit>
      </Form>
      <Failure error={login.error} />
    </Empty>
  );
}

/** Shows its content to a user with the rights of Spark Connect, and tells others what is missing. */
export function NeedsSpark({
  for: access = "spark",
  children,
}: {
  for?: "spark" | "jobs";
  children: ComponentChildren;
}) {
  const subject = access === "jobs" ? "Jobs" : "Queries and SQL";
  switch (useSession()[access]) {
    case "allowed":
      return <>{children}</>;
    case "token_required":
      return <SparkLogin subject={subject} />;
    case "forbidden":
      return (
        <Empty title={`${subject} need the rights of Spark Connect`}>
          An administrator can give Spark Connect a token, which you then enter here.
        </Empty>
      );
    case "absent":
      return <Empty title="This node does not run Spark Connect">Open the console of a node that does.</Empty>;
    case "off":
      return <Empty title="Jobs are off on this node">The setting andiron.jobs.enable turns them on.</Empty>;
  }
}

/** A button that begins a change. */
export function WriteButton({ onClick, children }: { onClick(): void; children: string }) {
  const { readOnly } = useSession();
  return (
    <button
      type="button"
      onClick={onClick}
      disabled={readOnly}
      title={readOnly ? "This console is read-only" : undefined}
    >
      {children}
    </button>
  );
}
