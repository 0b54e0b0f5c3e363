"""Random jobs whose secrets have markers, and whose scripts print all that they are given. The model: no marker is ever shown."""
from __future__ import annotations

import base64
import dataclasses
import json
import pathlib
import random
import string
import urllib.parse

from secured import jaas

ENV = "spark.executorEnv."
SIGNS = [*"\"'\\%&+<>/=:;@#$,{} \t", "é", "ß", "密", "🔑", "%41", "\\n", "&amp;", "''"]

# Expressions of a script over `text`.
ESCAPES = ["repr(text)", "ascii(text)", "str(text.encode())", "json.dumps(text)", "json.dumps(text, ensure_ascii=False)", "re.escape(text)",
           "parse.quote(text)", "parse.quote_plus(text)", "html.escape(text)", "shlex.quote(text)", "text.replace('\"', '\"\"')"]
ENCODINGS = ["base64.b64encode(b'etl:' + text.encode())", "base64.urlsafe_b64encode(text.encode())", "text.encode().hex()"]

PRELUDE = """
import base64, html, json, os, re, shlex, sys
from urllib import parse
own = [value for name, value in os.environ.items() if name.startswith("OWN_")]
given = [*os.environ.values(), *own, *json.loads(os.environ["ANDIRON_RUN_CONF"]).values()]
given += [parse.unquote(parse.urlsplit(value).password) for value in own if value.startswith("postgresql:")]
given += [json.loads(value)["private_key"] for value in own if value.startswith('{"type"')]
given += [value.split("/")[1].split("@")[0] for value in own if value.startswith("jdbc:oracle:")]
print("visible")
"""


@dataclasses.dataclass
class History:
    """`planted` says for each marker where it is. Each of `literals` is a setting that a submission must be refused for."""
    script: str = PRELUDE
    options: list[str] = dataclasses.field(default_factory=list)
    literals: list[str] = dataclasses.field(default_factory=list)
    planted: dict[str, str] = dataclasses.field(default_factory=dict)
    fails: bool = False


def draw(seed: int, folder: pathlib.Path) -> History:
    """Writes the files of its secrets into `folder`, for a config provider `dir`."""
    rng = random.Random(seed)
    history = History(fails=rng.random() < 0.3)

    def marker(place: str) -> str:
        word = "".join(rng.choices(string.ascii_letters, k=12))
        history.planted[word] = place
        return word

    def secret(place: str) -> str:
        signs = ["".join(rng.choices(SIGNS, k=rng.randrange(3))) for _ in range(3)]
        return signs[0] + marker(place) + signs[1] + marker(place) + signs[2]

    def reference(text: str) -> str:
        name = f"{seed}-{len(history.planted)}"
        (folder / name).write_text(text, encoding="utf-8")
        return f"${{dir:{folder}:{name}}}"

    def in_url(place: str) -> str:
        return urllib.parse.quote(secret(place), safe="")

    settings = [
        f"{ENV}OWN_PLAIN=" + reference(secret("a variable") + rng.choice(["", "\n"])),
        f"{ENV}OWN_LINES=" + reference("\n".join(secret("a line") for _ in range(3))),
        f"{ENV}OWN_PART=postgresql://etl:" + reference(in_url("a part of a URL")) + "@localhost/shop",
        f"{ENV}OWN_URL=" + reference(f"postgresql://etl:{in_url('a whole URL')}@localhost/shop"),
        f"{ENV}OWN_LOGIN=" + reference(f"jdbc:oracle:thin:etl/{marker('a login of Oracle')}@db"),
        f"{ENV}OWN_JSON=" + reference(json.dumps({"type": "account", "private_key": "-" + secret("a key in JSON")})),
        "spark.app.sasl.jaas.config=" + jaas("PLAIN", username="etl", password=reference(marker("a login"))),
        "spark.app.pair=" + reference(secret("the first of two")) + "," + reference(secret("the second of two")),
    ]
    history.options = [word for setting in rng.sample(settings, 4) for word in ("--conf", setting)]
    literals = [f"{ENV}API_KEY=%s", f"{ENV}GITHUB_TOKEN=%s", f"{ENV}MYSQL_PWD=%s", f"{ENV}DB=postgresql://etl:%s@localhost/shop",
                "spark.app.url=jdbc:mysql://localhost/shop?user=etl&password=%s", "spark.app.store=AccountName=a;AccountKey=%s",
                "spark.app.url=jdbc:oracle:thin:etl/%s@db", f"{ENV}DSN=etl:%s@tcp(localhost)/shop", f"{ENV}DSN=etl/%s@localhost:1521/shop"]
    history.literals = [rng.choice(literals) % marker("a literal")]

    for _ in range(4):
        layers = "".join(f"    text = {escape}\n" for escape in rng.choices(ESCAPES, k=rng.randrange(4)))
        history.script += f"for text in given:\n{layers}    print(text, file=sys.{rng.choice(['stdout', 'stderr'])})\n"
    history.script += f"for text in own:\n    print({rng.choice(ENCODINGS)})\n    print('-' * {8192 - rng.randrange(40)} + text)\n"
    history.script += "raise ValueError(own, os.environ['SPARK_REMOTE'])\n" if history.fails else "print(os.environ)\n"
    return history


def leaks(planted: dict[str, str], shown: dict[str, str]) -> list[str]:
    """Which markers are in which texts. No escaping changes a marker, since it has only letters."""
    def forms(word: bytes) -> list[str]:
        return [word.decode(), word.hex(), *(base64.b64encode(word[at:at + 9]).decode() for at in range(3))]

    return sorted({f"{place} in {name}" for word, place in planted.items() for name, text in shown.items()
                   if any(form in text for form in forms(word.encode()))})
