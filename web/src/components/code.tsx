// JSON and bytes for reading.

import type { ComponentChild } from "preact";

const JSON_TOKEN = /"(?:[^"\\]|\\.)*"?|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g;
const INDENTED_LENGTH_MAX = 100_000;
const INDENTED_DEPTH_MAX = 20;

/** Indents tokens and never parses them, so numbers keep all their digits. */
function indented(json: string): ComponentChild[] {
  let depth = 0;
  const newline = () => `\n${"".padEnd(2 * Math.min(depth, INDENTED_DEPTH_MAX))}`;
  return (json.match(JSON_TOKEN) ?? []).map((token, index, tokens) => {
    switch (token) {
      case "{":
      case "[":
        depth++;
        return token + newline();
      case "}":
      case "]":
        depth--;
        return newline() + token;
      case ",":
        return token + newline();
      case ":":
        return ": ";
      default:
        return tokens[index + 1] === ":" ? (
          token
        ) : (
          <span class={token.startsWith('"') ? "string" : "literal"}>{token}</span>
        );
    }
  });
}

export function Code({ text, json }: { text: string; json?: boolean }) {
  return <pre class="card wrap">{json && text.length <= INDENTED_LENGTH_MAX ? indented(text) : text}</pre>;
}

export function HexDump({ bytes }: { bytes: Uint8Array }) {
  const hex = (value: number, digits: number) => value.toString(16).padStart(digits, "0");
  const lines = [];
  for (let start = 0; start < bytes.length; start += 16) {
    const line = [...bytes.subarray(start, start + 16)];
    const digits = line.map((byte) => hex(byte, 2)).join(" ");
    lines.push(`${hex(start, 6)}  ${digits.padEnd(48)} ${String.fromCharCode(...line).replace(/[^ -~]/g, ".")}`);
  }
  return <pre class="card">{lines.join("\n")}</pre>;
}
