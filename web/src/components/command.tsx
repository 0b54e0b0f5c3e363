import { useGet } from "../hooks";
import { Code } from "./code";

/** A command line of a tool, with the address of this cluster. */
export function Command({ words }: { words: string }) {
  const broker = useGet("overview", {}, { once: true }).data?.brokers[0];
  return (
    <Code text={`andiron ${words} --bootstrap-server ${broker ? `${broker.host}:${broker.port}` : "HOST:PORT"}`} />
  );
}
