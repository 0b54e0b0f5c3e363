"""Generated sequences of CREATE, REPLACE and ALTER TABLE on an Iceberg table, and what each statement does to its metadata.

`python tests/compat/script.py iceberg_definitions` records the answers of Apache Spark with Iceberg.
"""
from __future__ import annotations

import json
import pathlib
import random
import re
import tempfile
from collections.abc import Iterator
from typing import Any

import iceberg_tables

RECORDED = pathlib.Path(__file__).with_name("iceberg_definitions.json")
SEEDS = range(12)
STEPS = 30

NAMES = ["a", "b", "c", "d", "e", "f", "g", "A", "a_bucket", "b_day"]
PLAIN = ["int", "int", "bigint", "tinyint", "float", "double", "string", "varchar(3)", "date", "timestamp", "timestamp_ntz", "decimal(5,2)",
         "decimal(9,2)", "binary", "boolean"]
TRANSFORMS = ["{}", "{}", "bucket(4, {})", "bucket(8, {})", "truncate(3, {})", "years({})", "months({})", "days({})", "hours({})"]
PROMOTIONS = {"int": "bigint", "float": "double", "decimal(5, 2)": "decimal(9,2)"}
MAPPING = "schema.name-mapping.default"
METADATA_TABLES = ["snapshots", "history", "metadata_log_entries", "refs", "manifests", "all_manifests", "files", "data_files", "delete_files",
                   "all_files", "all_data_files", "all_delete_files", "entries", "all_entries", "partitions"]


def children(of: Any) -> list[dict[str, Any]]:
    """The fields of a struct, a list or a map in Iceberg's JSON."""
    if isinstance(of, str):
        return []
    parts = [{"id": of[f"{name}-id"], "name": name, "type": of[name], "required": of.get(f"{name}-required", True)}
             for name in ("element", "key", "value") if name in of]
    return of.get("fields", parts)


def paths(of: Any, prefix: str = "") -> Iterator[tuple[str, Any]]:
    for field in children(of):
        yield prefix + field["name"], field["type"]
        yield from paths(field["type"], f"{prefix}{field['name']}.")


def name_mapping(of: Any) -> list[dict[str, Any]]:
    return [{"field-id": field["id"], "names": [field["name"]], **({"fields": name_mapping(field["type"])} if children(field["type"]) else {})}
            for field in children(of)]


def current(metadata: dict[str, Any], items: str, key: str, chosen: str) -> dict[str, Any]:
    return next(item for item in metadata[items] if item[key] == metadata[chosen])


def new_type(rng: random.Random, depth: int = 2) -> str:
    kind = rng.randrange(10) if depth else 9
    if kind < 2:
        return f"struct<{', '.join(new_fields(rng, rng.randint(1, 3), depth - 1).values())}>"
    if kind == 2:
        return f"array<{new_type(rng, depth - 1)}>"
    return f"map<{rng.choice(['int', 'struct<k int>'])}, {new_type(rng, depth - 1)}>" if kind == 3 else rng.choice(PLAIN)


def new_fields(rng: random.Random, count: int, depth: int = 2) -> dict[str, str]:
    return {name: f"{name} {new_type(rng, depth)}{rng.choice(['', '', ' NOT NULL'])}{rng.choice(['', '', '', ' COMMENT ' + repr(name)])}"
            for name in rng.sample(NAMES[:6], count)}


def transform(rng: random.Random, name: str, of: Any) -> str:
    """Mostly one that fits the type."""
    fitting = TRANSFORMS[:4] + TRANSFORMS[5:8] if "date" in str(of) or "time" in str(of) else TRANSFORMS[:5]
    return rng.choice(fitting if rng.random() < 0.85 else TRANSFORMS).format(name)


def definition(rng: random.Random, metadata: dict[str, Any] | None) -> str:
    fields = new_fields(rng, rng.randint(3, 6))
    if metadata:
        # Iceberg cannot load a table in which the source of an earlier transform has got a type that does not fit.
        sources = {field["source-id"] for item in metadata["partition-specs"] + metadata["sort-orders"] for field in item["fields"]}
        for old in current(metadata, "schemas", "schema-id", "current-schema-id")["fields"]:
            if old["id"] in sources:
                fields[old["name"]] = f"{old['name']} {old['type']}".replace("timestamptz", "timestamp")
            elif any(f'"id": {source},' in json.dumps(old["type"]) for source in sources):
                fields.pop(old["name"], None)
        fields = {name: text for name, text in fields.items() if "{" not in text} or {"g": "g int"}
    plain = [name for name, text in fields.items() if not re.search("<|float|double|boolean", text) or rng.random() < 0.05]
    keys = [transform(rng, name, fields[name]) for name in rng.sample(plain, min(len(plain), rng.randrange(3)))]
    clauses = [f"PARTITIONED BY ({', '.join(keys)})"] * bool(keys)
    clauses += [f"TBLPROPERTIES ('format-version' = '{rng.choice('112')}')"] * (rng.random() < 0.5)
    return " ".join([f"({', '.join(fields.values())}) USING iceberg", *clauses, rng.choice(["", "COMMENT 'x'", "OPTIONS (k = 'v')"])]).strip()


def statement(rng: random.Random, metadata: dict[str, Any] | None) -> str:
    """The next statement on the table `{}`."""
    schema = current(metadata, "schemas", "schema-id", "current-schema-id") if metadata else {"fields": []}
    known = list(paths(schema))
    if not metadata or not known or rng.random() < 0.06:
        return "CREATE OR REPLACE TABLE {} " + definition(rng, metadata)

    def column(wanted: Any = lambda name, of: True) -> tuple[str, Any]:
        name, of = rng.choice([item for item in known if wanted(*item) or rng.random() < 0.05] or known)
        return rng.choices([name, name.upper(), name + ".z", "z"], [30, 1, 1, 1])[0], of

    def key() -> str:
        return transform(rng, *column(lambda name, of: isinstance(of, str) and not re.search("element|key|value", name)))

    def partition() -> str:
        fields = current(metadata, "partition-specs", "spec-id", "default-spec-id")["fields"]
        name = rng.choice(fields)["name"] if fields else "z"
        return rng.choice([f"`{name}`" if "." not in name else name] * 3 + [key()])

    def added() -> str:
        parent = rng.choice(["", column(lambda _, of: "fields" in of)[0] + "."])
        return f"{parent}{rng.choice(NAMES)} {new_type(rng)}{rng.choice(['', '', ' FIRST', ' AFTER ' + rng.choice(NAMES[:4])])}"

    name, of = column(lambda _, of: str(of) in PROMOTIONS)
    required = column(lambda name, of: isinstance(of, str) and any(field["name"] == name and field["required"] for field in schema["fields"]))[0]
    alias = rng.choice(["", "", f" AS {rng.choice([*NAMES, 'p', 'q'])}"])
    return "ALTER TABLE {} " + rng.choice([
        f"ADD COLUMN {added()}", f"ADD COLUMNS ({added()}, {added()})", f"DROP COLUMN {rng.choice(['', 'IF EXISTS '])}{column()[0]}",
        f"RENAME COLUMN {column()[0]} TO {rng.choice(NAMES)}", f"RENAME COLUMN {column()[0]} TO n{rng.randrange(9)}",
        f"ALTER COLUMN {name} TYPE {PROMOTIONS.get(str(of), 'string')}", f"ALTER COLUMN {column()[0]} TYPE {new_type(rng)}",
        f"ALTER COLUMN {column()[0]} {rng.choice(['COMMENT ' + repr(name), 'DROP NOT NULL', 'SET NOT NULL'])}",
        f"ALTER COLUMN {column()[0]} {rng.choice(['FIRST', 'AFTER ' + rng.choice(NAMES[:6])])}",
        f"ADD PARTITION FIELD {key()}{alias}", f"ADD PARTITION FIELD {key()}", f"DROP PARTITION FIELD {partition()}",
        f"REPLACE PARTITION FIELD {partition()} WITH {key()}{alias}",
        "WRITE " + rng.choice([f"ORDERED BY {key()} DESC, {key()} NULLS LAST", f"LOCALLY ORDERED BY {key()}", "UNORDERED",
                               "DISTRIBUTED BY PARTITION"]),
        f"{rng.choice(['SET', 'SET', 'DROP'])} IDENTIFIER FIELDS {required}",
        rng.choice([f"SET TBLPROPERTIES ('format-version' = '{rng.choice('122')}', 'uuid' = 'x')", "UNSET TBLPROPERTIES ('k', 'comment')",
                    f"SET TBLPROPERTIES ('write.parquet.bloom-filter-enabled.column.{rng.choice(schema['fields'])['name']}' = 'true')",
                    f"SET TBLPROPERTIES ('{MAPPING}' = '{json.dumps(name_mapping(schema))}')"]),
    ])


def type_text(of: Any) -> str:
    fields = (f"{field['id']} {field['name']}{'!' * field['required']} {type_text(field['type'])} {field.get('doc', '')}".strip()
              for field in children(of))
    return of if isinstance(of, str) else f"{of['type']}<{', '.join(fields)}>"


def mapping_text(mapping: list[dict[str, Any]]) -> str:
    return " ".join(sorted(f"{field['field-id']}:{'|'.join(sorted(field['names']))}({mapping_text(field.get('fields', []))})" for field in mapping))


def state(metadata: dict[str, Any]) -> dict[str, str]:
    """All of a table's definition, in parts that seldom change together."""
    schema = current(metadata, "schemas", "schema-id", "current-schema-id")
    spec = current(metadata, "partition-specs", "spec-id", "default-spec-id")
    order = current(metadata, "sort-orders", "order-id", "default-sort-order-id")
    properties = {key: mapping_text(json.loads(value)) if key == MAPPING else value
                  for key, value in metadata["properties"].items() if key != "owner"}
    return {
        "format": str(metadata["format-version"]),
        "schema": f"{schema['schema-id']} of {len(metadata['schemas'])}, up to {metadata['last-column-id']}: "
                  f"{[field['id'] for field in schema['fields']]}",
        **{f"column {field['id']}": type_text({"type": "", "fields": [field]})[1:-1] for field in schema["fields"]},
        "keys": str(sorted(schema.get("identifier-field-ids", []))),
        "spec": f"{spec['spec-id']}, up to {metadata['last-partition-id']}: "
                + ", ".join("{field-id} {name} {transform}({source-id})".format(**field) for field in spec["fields"]),
        "order": f"{order['order-id']}: "
                 + ", ".join("{transform}({source-id}) {direction} {null-order}".format(**field) for field in order["fields"]),
        **dict(sorted(properties.items())),
    }


def failure(error: Exception) -> str:
    """The exception of Python and the error class, or else the first words of the message."""
    kind = type(error).__name__
    kind = kind if kind in ("AnalysisException", "ParseException", "IllegalArgumentException", "UnsupportedOperationException") else "Exception"
    message = str(error.java_exception.getMessage() if hasattr(error, "java_exception") else error).strip()
    if named := re.match(r"\[([A-Z_.]+)]", message):
        return f"{kind} {named[1]}"
    words = re.sub(r"^(\([\w.]+\) )?(org[\w.]+: )?(Unsupported table change: )?", "", message).split()
    # Iceberg has two texts for a transform that does not fit a type.
    return f"{kind} {' '.join(words[:2]).replace('Cannot bind:', 'Invalid source')}"


def run(spark: Any, warehouse: pathlib.Path, seed: int, steps: int = STEPS) -> Iterator[tuple[str, Any]]:
    """Each statement with its error, or with the parts of `state` that it has changed."""
    rng, folder, metadata, before = random.Random(seed), warehouse / "ddl" / f"s{seed}", None, {}
    for _ in range(steps):
        text = statement(rng, metadata).replace("{}", f"ice.ddl.s{seed}", 1)
        try:
            spark.sql(text)
        except Exception as error:
            yield text, failure(error)
            continue
        metadata = iceberg_tables.metadata(folder)
        after = state(metadata)
        yield text, {key: after.get(key) for key in {**before, **after} if before.get(key) != after.get(key)}
        before = after


def layouts(spark: Any) -> dict[str, str]:
    """The columns of each metadata table, without their comments."""
    spark.sql("CREATE TABLE ice.ddl.layouts (t timestamp, s struct<n array<float>>) USING iceberg PARTITIONED BY (days(t))")
    schemas = {name: spark.table(f"ice.ddl.layouts.{name}").schema for name in METADATA_TABLES}

    def text(of: Any) -> str:
        if hasattr(of, "fields"):
            return f"<{', '.join(field.name + '!' * (not field.nullable) + ' ' + text(field.dataType) for field in of.fields)}>"
        if hasattr(of, "elementType"):
            return f"[{text(of.elementType)}{'!' * (not of.containsNull)}]"
        return of.simpleString() + "!" * (not getattr(of, "valueContainsNull", True))
    return {name: text(schema) for name, schema in schemas.items()}


def record(spark: Any, warehouse: pathlib.Path) -> None:
    steps = ",\n".join(json.dumps([seed, *step]) for seed in SEEDS for step in run(spark, warehouse, seed))
    RECORDED.write_text(f'{{"layouts": {json.dumps(layouts(spark), indent=0)},\n"steps": [\n{steps}\n]}}\n')


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary, iceberg_tables.apache_spark() as original:
        record(iceberg_tables.add_catalog(original, temporary), pathlib.Path(temporary))
