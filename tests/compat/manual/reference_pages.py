"""The generated parts of docs/reference: the program's tables of settings and options, and its help, as Markdown."""
from __future__ import annotations

import ast
import collections
import re
import subprocess
import textwrap
from collections.abc import Iterable

from catalog_properties import PROPERTIES
from markdown_pages import ROOT
from spark_settings import TABLES, kind_of

KINDS = ("honoured", "harmless", "refused")


def heading(title: str, level: int = 2) -> str:
    return f"\n{'#' * level} {title}\n"


def paragraph(text: str) -> str:
    return "\n" + textwrap.fill(text, 140, break_on_hyphens=False, break_long_words=False) + "\n"


def names(words: Iterable[str], label: str = "") -> str:
    """A paragraph, or nothing if there are no words."""
    listed = ", ".join(f"`{word}`" for word in words)
    return paragraph(f"{label} {listed}." if label else listed) if listed else ""


def table(columns: list[str], rows: Iterable[Iterable[object]]) -> str:
    lines = ["| " + " | ".join(str(cell).replace("|", r"\|") for cell in row) + " |\n" for row in [columns, ["---"] * len(columns), *rows]]
    return "\n" + "".join(lines) if lines[2:] else ""


def prose(text: str) -> str:
    """Text of a terminal, in which Markdown must not find emphasis, tags or links."""
    parts = re.split("(`[^`]*`)", " ".join(text.split()))
    return "".join(part if part.startswith("`") else re.sub(r"([*<$\[])", r"\\\1", part) for part in parts)


ServerSetting = collections.namedtuple("ServerSetting", "key type default importance allowed change kind meaning")


def server_table(name: str) -> list[ServerSetting]:
    lines = (ROOT / f"crates/kafka/metadata/src/config/{name}.tsv").read_text().splitlines()
    return [ServerSetting(*line.split("\t")) for line in lines[1:]]


def server_settings() -> str:
    def default(setting: ServerSetting) -> str:
        return {"~": "", "": "", "!": "required"}.get(setting.default, f"`{setting.default}`")

    def change(setting: ServerSetting) -> str:
        return {"b": "for a broker", "c": "for a broker or the cluster"}.get(setting.change[:1], "")

    def synonyms(setting: ServerSetting) -> str:
        return ", ".join(f"`{synonym.split(':')[0]}`" for synonym in setting.change.split(",") if "." in synonym)

    tables = {"Brokers": server_table("broker") + server_table("throttle"), "Topics": server_table("topic"), "Groups": server_table("group"),
              "Client metrics": server_table("client_metrics")}
    text = heading("Andiron's own settings")
    text += table(["setting", "default", "meaning"], [(f"`{s.key}`", default(s), prose(s.meaning)) for s in server_table("own")])
    text += heading("Kafka's settings")
    for kind in "refused", "harmless":
        text += heading(kind.title(), 3) + "".join(names((s.key for s in rows if s.kind == kind), f"{title}:") for title, rows in tables.items())
    for title, column, cell in [("Brokers", "can change while running", change), ("Topics", "the broker's setting", synonyms),
                                ("Groups", "the broker's setting", synonyms)]:
        rows = [(f"`{s.key}`", default(s), cell(s)) for s in tables[title] if s.kind == "honoured"]
        text += heading(f"Honoured for {title.lower()}", 3) + table(["setting", "default", column], rows)
    return text


def spark_settings() -> str:
    def code(text: str) -> str:
        return " or ".join(f"`{value}`" for value in text.split("|")) if text != "~" else "unset"

    def supported(support: str) -> str:
        kind, values = support.split(" ", 1)
        if kind == "only":
            return code(values)
        return "empty" if values == "~" else f"a list of {code(values)}"

    def default(defaults: str) -> str:
        first, *changes = defaults.split(";")
        return ", ".join([code(first), *(f"from {since} {code(value)}" for since, value in (change.split("=") for change in changes))])

    counts = {name: collections.Counter(map(kind_of, TABLES[name].values())) for name in ("Spark", "Delta", "Iceberg")}
    settings = [setting for settings in TABLES.values() for setting in settings.values()]
    honoured = [(f"`{s.key}`", s.type.replace("|", ", ") + ", static" * (s.scope == "static"), default(s.defaults))
                for s in settings if kind_of(s) == "honoured"]
    refused = [(f"`{s.key}`", supported(s.support), "the session" if s.operations == "-" else s.operations.replace(",", ", "))
               for s in settings if kind_of(s) == "refused"]
    return (heading("Reference") + table(["settings of", *KINDS], [(name, *(count[kind] for kind in KINDS)) for name, count in counts.items()])
            + heading("Honoured", 3) + table(["setting", "type", "default"], honoured)
            + heading("Refused", 3) + table(["setting", "can only be", "other values are refused by"], refused))


def iceberg_properties() -> str:
    def values(support: str) -> str:
        allowed = support.removeprefix("only ").split("|")
        return "unset" if allowed == ["~"] else " or ".join(f"`{value}`" for value in allowed)

    supported = [(f"`{p.key}`", p.note) for p in PROPERTIES if p.kind == "supported"]
    rejected = [(f"`{p.key}`", values(p.support), p.scopes.replace(",", ", "), p.note) for p in PROPERTIES if p.kind == "rejected"]
    keys_by_reason = collections.defaultdict(list)
    for p in PROPERTIES:
        if p.kind == "ignored":
            keys_by_reason[p.note].append(f"`{p.key}`")
    ignored = [(", ".join(keys), reason) for reason, keys in keys_by_reason.items()]

    return (heading("Supported") + table(["property", "meaning"], supported)
            + heading("Rejected") + table(["property", "can only be", "other values are rejected for", "reason or remedy"], rejected)
            + heading("Ignored") + table(["properties", "reason"], ignored))


# Every module of an `option_table!`, by the folder of its crate and its name.
OPTION_SECTIONS = {
    "Kafka": {
        "Connections to Kafka": "streaming::kafka_client", "Reading Kafka": "streaming::kafka_source", "Writing Kafka": "streaming::kafka_sink",
        "Topics as tables": "kafka::topic_table", "Debezium's records": "codecs::change_records"},
    "Files": {
        "Files, Delta and Iceberg": "values::location", "Selecting files": "files::selection",
        "Streams of files": "files::stream_read", "Streams into files": "files::stream_write",
        "Reading CSV, JSON and text": "files::text_input", "Writing CSV, JSON and text": "files::text_output",
        "Parsing CSV, JSON and XML": "codecs::parsing", "Dates and timestamps in CSV, JSON and XML": "values::times",
        "Reading and writing CSV": "codecs::csv_separator", "Reading CSV": "codecs::csv_read", "Writing CSV": "codecs::csv_write",
        "Reading JSON": "codecs::json_read", "Writing JSON": "codecs::json_write", "Reading text": "files::text_read",
        "Reading parquet": "files::parquet_read", "Writing parquet": "files::parquet_write",
        "Reading Avro": "codecs::avro_read", "Writing Avro": "files::avro_write",
        "Reading and writing XML": "functions::xml_format", "Required for XML files": "files::xml_files", "Writing XML": "files::xml_write"},
    "Functions": {
        "`to_json`": "codecs::to_json", "`from_avro` and `from_protobuf`": "codecs::binary_records", "`from_protobuf`": "codecs::from_protobuf",
        "Schema registries": "codecs::registry_options", "Writing with a schema registry": "codecs::serializer"},
    "Delta": {
        "Reading Delta": "delta::reading", "Time travel in Delta and Iceberg": "connector-api::time_travel",
        "Delta's change feed, and the start of a stream": "connector-api::feed_read", "Streams from Delta": "delta::streaming",
        "Writing Delta": "delta::writing", "Schemas and overwrites in Delta": "connector-api::table_write"},
    "Iceberg": {
        "Reading Iceberg": "iceberg::reading", "Streams from Iceberg": "iceberg::streaming", "Writing Iceberg": "iceberg::writing",
        "The procedure `rewrite_data_files`": "iceberg::rewriting"},
    "Mirrors": {"Streams into Delta and Iceberg": "tables::mirror_options"},
    "Databases": {
        "JDBC": "jdbc::jdbc", "All JDBC connections": "jdbc::connection", "Connections to PostgreSQL": "jdbc::pgjdbc",
        "Connections to MySQL and MariaDB": "jdbc::connector_j", "Cassandra": "nosql::cassandra",
        "MongoDB": "nosql::mongodb", "The format `mongodb`": "nosql::version_10", "The format `mongo`": "nosql::version_3",
        "Connections to MongoDB": "nosql::uri_options", "Elasticsearch": "nosql::es"},
    "Others": {
        "All streaming queries": "connector-api::query_options",
        "The rate source": "connector-api::rate_options", "The rate-micro-batch source": "connector-api::batch_options",
        "The socket source": "connector-api::socket_options",
        "The console sink": "engine::console_options", "The state reader": "engine::state_options"},
}
OPTION_MACRO = re.compile(r"^option_table! \{$(.*?)^\}$", re.DOTALL | re.MULTILINE)
OPTION_TABLE = re.compile(r"mod (\w+) \{$(.*?)^    \}$", re.DOTALL | re.MULTILINE)
OPTION = re.compile(r'"([\w.*-]+)"(?: as \w+)?:\s+(\w+)(?:\((.*)\))?;')


def option_tables() -> dict[str, list[tuple[str, str, str]]]:
    """The key, use and argument of each option. The tables are private to their crates, so they are read from the source."""
    tables = {}
    for crate in (ROOT / "crates/spark").glob("*/*"):
        macros = "".join(macro for file in crate.glob("src/**/*.rs") for macro in OPTION_MACRO.findall(file.read_text()))
        for module, body in OPTION_TABLE.findall(macros):
            name = f"{crate.name}::{module}"
            body = re.sub(r"^ *//.*", "", body, flags=re.MULTILINE)
            assert name not in tables, f"two tables are named {name}"
            assert not OPTION.sub("", body).strip(), f"{name} has a row of an unknown form"
            tables[name] = OPTION.findall(body)
    return tables


def option_value(use: str, argument: str) -> str:
    if use == "Flag":
        return f"`{argument}`"
    if use == "Integer":
        return f"`{int(argument)}`"
    assert use in ("Text", "Only"), use
    text = ast.literal_eval(argument).replace("\n", r"\n")
    return f"`{text}`" if text.strip() else f"{len(text)} spaces" if text else "empty"


def connector_options() -> str:
    tables, text = option_tables(), ""
    for section, titles in OPTION_SECTIONS.items():
        text += heading(section)
        for title, module in titles.items():
            options = tables.pop(module)
            uses = collections.defaultdict(list)
            for name, use, argument in options:
                if not argument:
                    uses[use.lower() if use in ("Harmless", "Refused") else "honoured"].append(name)
            rows = [(f"`{name}`", option_value(use, argument) + ", the only value" * (use == "Only")) for name, use, argument in options if argument]
            text += heading(title, 3) + table(["option", "default"], rows)
            text += names(uses["honoured"], "Also honoured:" if rows else "Honoured:")
            text += names(uses["harmless"], "Harmless:") + names(uses["refused"], "Refused:")
    assert not tables, f"OPTION_SECTIONS has no title for {list(tables)}"
    return text


def help_entries(body: str) -> list[tuple[str, str]]:
    """The commands, arguments or options under a heading of the help, each with its description."""
    body = re.sub(r"\n *- ([\w-]+): +(.*)", r" `\1`: \2.", body).replace("\n\n          Possible values:", ".")
    entries = re.split(r"\n(?= {2,6}\S)", "\n" + body)[1:]
    pairs = [re.split(r" {2,}|\n", entry.strip() + "\n", maxsplit=1) for entry in entries]
    return [(name, description) for name, description in pairs if name not in ("help", "-h, --help")]


def help_of(binary: str, words: list[str]) -> str:
    return subprocess.run([binary, *words, "--help"], capture_output=True, text=True, check=True).stdout


def command(binary: str, words: list[str], inherited: Iterable[str] = ()) -> str:
    """A command and its subcommands. These do not repeat its options, and `serve` leaves out the server's settings."""
    about, rest = help_of(binary, words).split("\nSettings that only Andiron has")[0].split("\nUsage: ")
    usage, *sections = re.split(r"\n\n(?=\S)", rest)
    text = heading(f"andiron {' '.join(words)}", len(words) + 1)
    text += "".join(paragraph(prose(part).rstrip(".") + ".") for part in about.split("\n\n"))
    text += "\n```text\n" + "\n".join(line.strip() for line in usage.splitlines()) + "\n```\n"

    rows, after, subcommands = [], "", []
    for section in sections:
        title, _, body = section.partition(":\n")
        if title == "Commands":
            subcommands = [name for name, _ in help_entries(body)]
        elif title in ("Arguments", "Options"):
            rows += [(f"`{name}`", prose(meaning)) for name, meaning in help_entries(body) if f"`{name}`" not in inherited]
        elif title.startswith("Options"):
            after += names((name.split()[0] for name, _ in help_entries(body)), f"{title}:")
        else:
            after += f"\n{title}:\n\n```text\n{textwrap.dedent(body).strip()}\n```\n" if body else paragraph(prose(section))
    text += table(["argument", "meaning"], rows) + after
    return text + "".join(command(binary, [*words, name], [name for name, _ in rows]) for name in subcommands)


def commands(binary: str) -> str:
    own, kafka = help_of(binary, []).split("\nKafka's tools")
    listed = help_entries(own.split("Commands:\n")[1].split("\n\n")[0])
    tools = re.findall(r"^ {4}(\S+) +(.*)", kafka, re.MULTILINE)
    return (table(["command", "purpose"], [(f"[`{name}`](#andiron-{name})", prose(purpose)) for name, purpose in listed])
            + "".join(command(binary, [name]) for name, _ in listed)
            + heading("Kafka's tools") + table(["command", "purpose"], [(f"`{name}`", prose(purpose)) for name, purpose in tools]))
