"""Writes random statements with the answers of Spark's parser. Run by `cargo xtask compare statements`; docs/development/sql.md has the format.

Those of odd seeds are damaged by one token.
"""

from __future__ import annotations

import argparse
import collections
import pathlib
import random
import re
import subprocess
import sys
from typing import NamedTuple

HERE = pathlib.Path(__file__).resolve().parent
sys.path += [str(HERE.parent / "peers"), str(HERE.parents[1] / "examples")]

import java_17  # noqa: E402
import peers  # noqa: E402

NOTATION = re.compile(r'""\w+""|"[^"]*"|,?\.\.\.|[\[\]{}|]|[^\s\[\]{}|]+')
MARKS = ["(", ")", ",", ".", ";", "*", "=", "-", "+", "<", ">", "[", "]", ":", "::", "|", "!", "->", "'", "`", "@", "{", "\\"]
COMMENTS = [" /* c */ ", "/**/", " /* a /* b */ ' */ ", " -- c\n", " -- it's\n", "\n", "\t", "\r\n  "]


class Node(NamedTuple):
    """A part of a rule. `text` is a token, the name of a rule, or the separator of a repetition."""

    kind: str
    text: str = ""
    parts: tuple[Node, ...] = ()


def read_choice(words: collections.deque[str]) -> Node:
    """Takes the words up to and with the closing bracket."""
    alternatives: list[Node] = []
    parts: list[Node] = []
    weight = 1
    while True:
        word = words.popleft() if words else "}"
        if word in ("|", "]", "}"):
            alternatives += [Node("sequence", parts=tuple(parts))] * weight
            parts, weight = [], 1
            if word != "|":
                return Node("choice", parts=tuple(alternatives))
        elif word in ("[", "{"):
            inner = read_choice(words)
            parts.append(Node("optional", parts=(inner,)) if word == "[" else inner)
        elif word.endswith("..."):
            parts.append(Node("repetition", word[:-3], (parts.pop(),)))
        elif re.fullmatch(r"\d+\*", word):
            weight = int(word[:-1])
        elif word[0] == '"':
            parts.append(Node("token", word[1:-1]))
        else:
            parts.append(Node("rule" if re.fullmatch("[a-z_]+", word) else "token", word))


GRAMMAR = re.sub(r"(?m)^#.*", "", (HERE / "statements.grammar").read_text())
KEYWORDS = sorted({word for word in NOTATION.findall(GRAMMAR) if re.fullmatch("[A-Z_]+", word)})
RULES = {name: read_choice(collections.deque(NOTATION.findall(body))) for name, body in re.findall(r"(?m)^(\w+) = (.*(?:\n .*)*)", GRAMMAR)}
RULES["keyword"] = Node("choice", parts=tuple(Node("token", word) for word in KEYWORDS))


def expand(node: Node, rng: random.Random, open_rules: tuple[str, ...] = (), is_shortest: bool = False) -> list[str]:
    """The tokens of a random text of the node. The deeper the rule, the likelier its shortest text."""
    parts = node.parts
    if node.kind == "token":
        return [node.text] if node.text else []
    if node.kind == "rule":
        is_shortest = is_shortest or rng.random() < 0.4 * open_rules.count(node.text) + 0.03 * len(open_rules)
        parts, open_rules = (RULES[node.text],), (*open_rules, node.text)
    elif node.kind == "choice":
        parts = (parts[0] if is_shortest else rng.choice(parts),)
    elif node.kind == "optional" and (is_shortest or rng.random() > 0.38):
        parts = ()
    elif node.kind == "repetition" and not is_shortest:
        parts += (Node("token", node.text), *parts) * rng.choice([0, 0, 0, 0, 1, 1, 2])
    return [token for part in parts for token in expand(part, rng, open_rules, is_shortest)]


def damage(tokens: list[str], rng: random.Random) -> None:
    """Deletes, doubles, replaces, inserts or swaps a token."""
    at = rng.randrange(len(tokens))
    other = rng.choice(rng.choice([KEYWORDS, MARKS, tokens, expand(RULES["operand"], rng)]))
    here, following = tokens[at], tokens[at + 1 : at + 2]
    tokens[at : at + 2] = rng.choice([following, [here, here, *following], [other, *following], [here, other, *following], [*following, here]])


def statement(seed: int) -> str:
    rng = random.Random(seed)
    while len(tokens := expand(RULES["text"], rng)) > 70:
        pass
    if seed % 2:
        damage(tokens, rng)
    is_tight, is_lower, has_comments = rng.random() < 0.3, rng.random() < 0.3, rng.random() < 0.15
    text = previous = ""
    for token in tokens:
        has_mark = not all(re.match(r"[\w'\"`]", side) for side in (previous[-1:], token))
        if has_comments and rng.random() < 0.15:
            text += rng.choice(COMMENTS)
        elif previous and not (is_tight and has_mark or token in (",", ")", ".") or previous in ("(", ".")):
            text += " "
        text += token.lower() if is_lower and token in KEYWORDS else token
        previous = token
    return text


def escaped(text: str) -> str:
    return text.replace("\\", "\\\\").replace("\t", "\\t").replace("\n", "\\n").replace("\r", "\\r")


def answers(python: str, delta: str, statements: list[str]) -> list[str]:
    """What the parser of the interpreter's Spark answers, with the Delta of a set of jars in front of it."""
    jars = [f"{peers.spark_home(python)}/jars/*", *map(str, (peers.jars(delta) / "jars").glob("delta-*.jar"))]
    command = [java_17.program(), "-Xmx2g", "-Xss16m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", ":".join(jars),
               str(peers.HERE / "Parses.java")]
    return subprocess.run(command, input="\0".join(statements).encode(), stdout=subprocess.PIPE, check=True).stdout.decode().splitlines()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("file", type=pathlib.Path)
    parser.add_argument("--seed", type=int, default=0, help="the first seed")
    parser.add_argument("--cases", type=int, default=20_000)
    parser.add_argument("--python-3.5", dest="python_3", required=True, help="an interpreter with PySpark 3.5; this one needs PySpark 4.3")
    options = parser.parse_args()

    statements = [statement(seed) for seed in range(options.seed, options.seed + options.cases)]
    new = dict(zip(statements, answers(sys.executable, "spark-4", statements), strict=True))
    refused = [text for text, answer in new.items() if answer != "ok"]
    old = dict(zip(refused, answers(options.python_3, "spark", refused), strict=True))
    options.file.write_text("".join(f"{escaped(text)}\t{new[text]}{' but 3.5' * (old.get(text) == 'ok')}\n" for text in statements))


if __name__ == "__main__":
    main()
