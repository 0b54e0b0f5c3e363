"""The random steps of iceberg_histories.py. Conditions, assignments and the clauses of MERGE are those of delta_statements.py."""

from __future__ import annotations

from typing import Any

from delta_statements import ASSIGNED, DECIMAL, Array, Clauses, History, Map, Schema, Step, Type, ddl, merged, paths

WIDE_DECIMAL, LONG_DECIMAL = "DECIMAL(12,2)", "DECIMAL(38,10)"
TIMES = ["2024-01-01 00:00:00", "2024-01-01 00:59:59.999999", "2024-01-01 13:00:00", "2024-02-29 23:30:00", "1969-12-31 23:59:59.5", "1970-01-01"]
# Few values of each type, so that conditions match. They lie at the edges of transforms and of shortened bounds.
VALUES = {
    "BOOLEAN": ["true", "false"],
    "SMALLINT": ["0S", "1S", "-3S"],
    "INT": ["0", "1", "2", "3", "4", "1", "2", "-1", "-11", "34", "1000000"],
    "BIGINT": ["0L", "1L", "2L", "3L", "-1L", "34L", "5000000000L"],
    "FLOAT": ["0.5F", "1.1F", "-2.25F", "3F", "0F", "float('NaN')"],
    "DOUBLE": ["0.75D", "1.75D", "-2.5D", "3D", "0D", "1E10D", "double('NaN')", "double('-inf')"],
    "STRING": ["'0'", "'1'", "'2'", "'ab'", "'abc'", "''", "'a b/c=%'", "'é😀z'", "'0123456789abcdefX'", "'0123456789abcdefY'"],
    "BINARY": ["X'00'", "X'0102'", "X'010203'", "X'FF'", "X''", f"X'{'FF' * 17}'"],
    "DATE": [f"DATE'{day}'" for day in ("2024-01-01", "2024-01-02", "2024-02-29", "2023-12-31", "1969-12-31", "1970-01-01", "1900-06-15")],
    "TIMESTAMP": [f"TIMESTAMP'{time}'" for time in TIMES],
    "TIMESTAMP_NTZ": [f"TIMESTAMP_NTZ'{time}'" for time in TIMES],
    **{name: [f"CAST({number} AS {name})" for number in ("0", "0.25", "1.25", "-0.01", "14.2", "-1.28")] for name in (DECIMAL, WIDE_DECIMAL)},
    LONG_DECIMAL: [f"CAST({number} AS {LONG_DECIMAL})" for number in ("0", "1.25", "-0.0000000001", "12345678901234567890.5")],
}
SIMPLE = [*(name for name in VALUES if name != "SMALLINT"), "INT", "STRING", "DATE", "TIMESTAMP", "TIMESTAMP"]
WIDER = {"INT": "BIGINT", "FLOAT": "DOUBLE", DECIMAL: WIDE_DECIMAL}
MERGE_ON_READ = {f"write.{command}.mode": "merge-on-read" for command in ("delete", "update", "merge")}
PROPERTIES = [
    {"write.parquet.compression-codec": "snappy"},
    {"write.parquet.compression-codec": "gzip", "team": "x"},
    {"write.metadata.metrics.default": "none"},
    {"write.metadata.metrics.default": "counts", "write.metadata.metrics.column.k": "full"},
    {"write.metadata.metrics.default": "truncate(2)"},
    {"write.distribution-mode": "none"},
    {"write.distribution-mode": "range"},
    {"commit.manifest.min-count-to-merge": "2"},
    {"commit.manifest.min-count-to-merge": "2"},
    {"write.metadata.delete-after-commit.enabled": "true", "write.metadata.previous-versions-max": "2"},
    {"write.delete.isolation-level": "snapshot", "write.merge.isolation-level": "snapshot"},
    {"write.object-storage.enabled": "true"},
    {"history.expire.min-snapshots-to-keep": "2"},
    {"commit.manifest-merge.enabled": "false"},
    {"gc.enabled": "false"},
    {"write.parquet.bloom-filter-enabled.column.k": "true"},
]
METADATA_TABLES = ["snapshots", "history", "files", "partitions"] * 3 + [
    "manifests", "refs", "entries", "data_files", "delete_files", "all_data_files", "all_manifests", "metadata_log_entries"]
MISTAKES = [
    "CREATE TABLE {table} (k INT) USING iceberg",
    "INSERT INTO {table} VALUES (1)",
    "INSERT INTO {table} (k, nope) VALUES (1, 1)",
    "INSERT INTO {table}_not VALUES (1)",
    "DELETE FROM {table} WHERE nope = 1",
    "DELETE FROM {table} WHERE rand() < 2",
    "UPDATE {table} SET k = raise_error('stop')",
    "ALTER TABLE {table} ADD COLUMN k INT",
    "ALTER TABLE {table} ADD COLUMN required INT NOT NULL",
    "ALTER TABLE {table} ADD COLUMN k.x INT",
    "ALTER TABLE {table} DROP COLUMN nope",
    "ALTER TABLE {table} RENAME COLUMN nope TO other",
    "ALTER TABLE {table} ALTER COLUMN k TYPE DATE",
    "ALTER TABLE {table} ALTER COLUMN k SET NOT NULL",
    "ALTER TABLE {table} ADD PARTITION FIELD days(k)",
    "ALTER TABLE {table} ADD PARTITION FIELD bucket(0, k)",
    "ALTER TABLE {table} ADD PARTITION FIELD nope",
    "ALTER TABLE {table} DROP PARTITION FIELD bucket(77, k)",
    "ALTER TABLE {table} SET TBLPROPERTIES ('format-version' = '9')",
    "REPLACE TABLE {table} (k INT) USING iceberg PARTITIONED BY (hours(k))",
    "REPLACE TABLE {table} USING iceberg AS SELECT CAST(raise_error('stop') AS INT) AS k",
    "CALL ice.system.rollback_to_snapshot('{name}', 5)",
    "CALL ice.system.expire_snapshots(table => '{name}', retain_last => 0)",
    "CALL ice.system.remove_orphan_files(table => '{name}', older_than => TIMESTAMP '2999-01-01')",
    "CALL ice.system.rewrite_data_files(table => '{name}', options => map('nope', '1'))",
    "CALL ice.system.rewrite_manifests()",
]


def listed(properties: dict[str, str]) -> str:
    return "(" + ", ".join(f"'{key}' = '{value}'" for key, value in properties.items()) + ")"


def structs(data_type: Type, prefix: str = "") -> list[tuple[str, Schema]]:
    """The schema and the structs at every depth, each with the prefix of its fields in ALTER TABLE."""
    if isinstance(data_type, dict):
        return [(prefix, data_type), *(found for name, field in data_type.items() for found in structs(field, f"{prefix}{name}."))]
    if isinstance(data_type, str):
        return []
    return structs(data_type[0], prefix + ("element." if isinstance(data_type, Array) else "value."))


def transform_text(transform: list[Any]) -> str:
    """A transform is [name, column] or [name, width, column]."""
    return transform[1] if transform[0] == "identity" else f"{transform[0]}({', '.join(map(str, transform[1:]))})"


class IcebergHistory(History):
    """Makes the steps of one history. `schema` and `spec` are guesses: a step that fails does not change the table."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.named = False
        self.version = self.random.choices([1, 2, 3], [15, 50, 35])[0]
        self.spec: list[list[Any]] = []
        # Iceberg cannot read a table that has lost the source of an earlier partition field, or the column of a property.
        self.kept = {"k"}
        self.dropped: list[str] = []
        self.snapshots = 0
        self.accepts_any_schema = self.chance(0.03)

    # Types, values and conditions

    def new_type(self, depth: int) -> Type:
        if self.chance([0.65, 0.8, 1][depth]):
            return self.one(*SIMPLE)
        kind = self.one("struct", "struct", Array, Map)
        if kind == "struct":
            return self.new_struct(depth)
        return kind(self.new_struct(depth) if self.chance(0.5) else self.one(*SIMPLE))

    def new_schema(self) -> Schema:
        more = {next(self.names): self.new_type(0) for _ in range(self.one(1, 2, 2, 3))}
        return {"k": self.one("INT", "INT", "BIGINT", "STRING"), "p": self.one("STRING", "INT"), **more}

    def value(self, data_type: Type, nulls: float = 0.15) -> str:
        if isinstance(data_type, (Array, Map)) and self.chance(0.1):
            return f"CAST({'array' if isinstance(data_type, Array) else 'map'}() AS {ddl(data_type)})"
        if not isinstance(data_type, str):
            return super().value(data_type, nulls)
        return f"CAST(NULL AS {data_type})" if self.chance(nulls) else self.one(*VALUES[data_type])

    def condition(self, scope: list[tuple[str, Type]], depth: int = 0) -> str:
        sources = [(name, field) for name, field in scope if name.split(".")[-1] in {source.split(".")[-1] for source in self.kept}]
        scope = sources if sources and self.chance(0.35) else scope
        name, data_type = self.one(*scope)
        if not isinstance(data_type, str) or self.chance(0.8):
            return super().condition(scope, depth)
        if data_type == "STRING":
            return f"{name} {self.one('', '', 'NOT ')}LIKE '{self.one('a', 'ab', 'abc', '0', 'é', '0123456789abcdefX')}%'"
        if data_type.startswith("TIMESTAMP"):
            return f"CAST({name} AS DATE) {self.one('=', '<', '>=')} {self.value('DATE', 0)}"
        return f"{name} BETWEEN {self.value(data_type, 0)} AND {self.value(data_type, 0)}"

    def some_rows(self, schema: Schema | None = None, fixed: dict[str, int] | None = None) -> str:
        self.snapshots += 1
        return self.rows(schema or self.schema, self.one(2, 3, 4, 5), 0.1, fixed)

    # Definitions

    def transform(self) -> list[Any]:
        columns = [(name, field) for name, field in paths(self.schema) if isinstance(field, str)]
        name, data_type = self.one(*columns, *(column for column in columns if column[1].startswith(("DATE", "TIME")) or column[0] == "p"))
        choices: list[list[Any]] = [["identity"]] * (6 if name == "p" else 1)
        if data_type not in ("BOOLEAN", "FLOAT", "DOUBLE"):
            choices.append(["bucket", self.one(2, 3, 16)])
        if data_type.startswith(("INT", "BIGINT", "STRING", "BINARY", "DECIMAL")):
            choices.append(["truncate", self.one(1, 2, 10)])
        if data_type.startswith(("DATE", "TIME")):
            choices += [[unit] for unit in ["years", "months", "days", "days"] + ["hours"] * (data_type != "DATE")]
        self.kept.add(name)
        return [*self.one(*choices), name]

    def properties(self) -> dict[str, str]:
        properties = {key: value for some in self.random.sample(PROPERTIES, self.one(0, 0, 1, 2, 3)) for key, value in some.items()}
        if self.version != 2 or self.chance(0.1):
            properties["format-version"] = str(self.version)
        if self.chance({1: 0, 2: 0.35, 3: 0.6}[self.version]):
            properties.update(MERGE_ON_READ)
            properties.update({"write.delete.granularity": "partition"} if self.chance(0.3) else {})
            properties.update({"write.delete.format.default": "avro"} if self.version == 2 and self.chance(0.25) else {})
        return {**properties, **({"write.spark.accept-any-schema": "true"} if self.accepts_any_schema else {})}

    def define(self, verb: str) -> list[Step]:
        """CREATE, REPLACE or both, with rows."""
        self.spec = list({transform[-1]: transform for transform in (self.transform() for _ in range(self.one(0, 1, 1, 1, 2)))}.values())
        properties = self.properties()
        if self.chance(0.25) and all(transform[0] != "truncate" for transform in self.spec):
            method = {"CREATE": "create", "REPLACE": "replace", "CREATE OR REPLACE": "createOrReplace"}[verb]
            return [{"query": self.some_rows(), "writeTo": method, "partitionedBy": list(self.spec), "properties": properties}]

        clauses = f" PARTITIONED BY ({', '.join(map(transform_text, self.spec))})" * bool(self.spec) + " COMMENT 'about'" * self.chance(0.1)
        clauses += f" TBLPROPERTIES {listed(properties)}" * bool(properties)
        if self.chance(0.55):
            return [{"sql": f"{verb} TABLE {{table}} USING iceberg{clauses} AS {self.some_rows()}"}]

        declared = {"INT": self.one("INT", "INT", "SMALLINT", "TINYINT"), "STRING": self.one("STRING", "STRING", "VARCHAR(40)")}
        columns = [f"{name} {declared.get(ddl(field), ddl(field))}" + " NOT NULL" * (name == "k" and self.chance(0.25))
                   + " COMMENT 'c'" * self.chance(0.1) for name, field in self.schema.items()]
        definition = f"{verb} TABLE {{table}} ({', '.join(columns)}) USING iceberg{clauses}"
        return [{"sql": definition}, {"sql": f"INSERT INTO {{table}} {self.some_rows()}"}]

    def replace(self) -> list[Step]:
        self.schema = {name: field for name, field in self.schema.items() if name in self.kept or self.chance(0.7) or isinstance(field, dict)}
        self.schema[next(self.names)] = self.new_type(0)
        return self.define(self.one("REPLACE", "CREATE OR REPLACE"))

    def alter_column(self) -> Step:
        prefix, struct = self.one(*structs(self.schema), ("", self.schema))
        name = self.one(*struct)
        is_free = not any(f"{source}.".startswith(f"{prefix}{name}.") for source in self.kept)
        narrow = [other for other, field in struct.items() if ddl(field) in WIDER]
        kind = self.one("add", "add", "rename", "rename", "drop", "drop", "widen", "widen", "move", "describe")

        if kind == "rename" and is_free and name != "p":
            new = self.dropped.pop() if self.dropped and self.dropped[-1] not in struct else next(self.names)
            self.set_fields(struct, [(new if other == name else other, field) for other, field in struct.items()])
            self.dropped.append(name)
            change = f"RENAME COLUMN {prefix}{self.spelled(name)} TO {new}"
        elif kind == "drop" and is_free and len(struct) > (1 if prefix else 2) and name != "p":
            del struct[name]
            self.dropped.append(name)
            change = f"DROP COLUMN {prefix}{self.spelled(name)}"
        elif kind == "widen" and narrow:
            name = self.one(*narrow)
            struct[name] = WIDER[ddl(struct[name])]
            change = f"ALTER COLUMN {prefix}{name} TYPE {struct[name]}"
        elif kind == "move" and len(struct) > 1:
            change = f"ALTER COLUMN {prefix}{name}{self.place(struct, name, struct.pop(name))}"
        elif kind == "describe":
            change = self.one(f"ALTER COLUMN {prefix}{name} COMMENT 'new'", "ALTER COLUMN k DROP NOT NULL")
        else:
            name = self.dropped.pop() if self.dropped and self.dropped[-1] not in struct else next(self.names)
            struct[name] = self.new_type(1 if prefix else 0)
            change = f"ADD COLUMN {prefix}{name} {ddl(struct[name])}" + (self.place(struct, name, struct.pop(name)) if self.chance(0.3) else "")
        return {"sql": f"ALTER TABLE {{table}} {change}"}

    @staticmethod
    def set_fields(struct: Schema, fields: list[tuple[str, Type]]) -> None:
        struct.clear()
        struct.update(fields)

    def place(self, struct: Schema, name: str, data_type: Type) -> str:
        """Inserts a field somewhere, and gives the clause for that."""
        fields, position = list(struct.items()), self.random.randint(0, len(struct))
        self.set_fields(struct, [*fields[:position], (name, data_type), *fields[position:]])
        return f" AFTER {fields[position - 1][0]}" if position else " FIRST"

    def alter_spec(self) -> Step:
        old = self.spec.pop(self.random.randrange(len(self.spec))) if self.spec and self.chance(0.55) else None
        if old and self.chance(0.5):
            return {"sql": f"ALTER TABLE {{table}} DROP PARTITION FIELD {transform_text(old)}"}

        new = self.transform()
        self.spec += [new] * (new not in self.spec)
        verb = f"REPLACE PARTITION FIELD {transform_text(old)} WITH" if old else "ADD PARTITION FIELD"
        return {"sql": f"ALTER TABLE {{table}} {verb} {transform_text(new)}" + f" AS part_{next(self.names)}" * self.chance(0.2)}

    def alter_table(self) -> Step:
        if self.chance(0.5):
            self.version = min(self.version + 1, 3)
            return {"sql": f"ALTER TABLE {{table}} SET TBLPROPERTIES {listed({'format-version': str(self.version), **self.one({}, MERGE_ON_READ)})}"}
        return {"sql": "ALTER TABLE {table} " + self.one(
            f"SET TBLPROPERTIES {listed(self.one(*PROPERTIES))}",
            "UNSET TBLPROPERTIES IF EXISTS ('write.delete.mode', 'team')", f"WRITE {self.one('', 'LOCALLY ')}ORDERED BY k DESC NULLS FIRST",
            self.one("WRITE UNORDERED", "WRITE DISTRIBUTED BY PARTITION"))}

    # Writes

    def insert(self) -> Step:
        verb = self.one("INTO", "INTO", "INTO", "OVERWRITE")
        conf = {"spark.sql.sources.partitionOverwriteMode": "dynamic"} if verb == "OVERWRITE" and self.chance(0.6) else {}
        schema = {name: self.changed(field, 0.05, ASSIGNED, 1) if self.chance(0.2) else field for name, field in self.schema.items()}
        columns = ""
        if "p" in schema and self.chance(0.5 if ["identity", "p"] in self.spec else 0.01):
            columns = f" PARTITION (p = {self.key(schema.pop('p'), 1)})"
        elif self.chance(0.25):
            schema = {name: schema[name] for name in self.random.sample(list(schema), len(schema)) if name == "k" or self.chance(0.9)}
            columns = f" ({', '.join(schema)})"
        return {"sql": f"INSERT {verb} {{table}}{columns} {self.some_rows(schema)}", "conf": conf}

    def racing_inserts(self) -> Step:
        """The rows are the same, so the order of the commits does not matter."""
        return {"sql": f"INSERT INTO {{table}} {self.some_rows()}", "times": 3}

    def save(self) -> Step:
        schema = self.changed(self.schema, 0.6 if self.accepts_any_schema else 0.04, ASSIGNED)
        if self.accepts_any_schema:
            evolves = self.chance(0.8)
            self.schema = merged(self.schema, schema) if evolves else self.schema
            return {"query": self.some_rows(schema), "writeTo": "append", "options": {"mergeSchema": str(evolves).lower()}}

        options = {"snapshot-property.origin": "test"} if self.chance(0.1) else {}
        kind = self.one("append", "append", "overwritePartitions", "overwritePartitions", "overwrite", "save", "saveAsTable", "insertInto")
        if kind == "overwrite":
            by_partition = "p" in self.schema and ["identity", "p"] in self.spec
            where = f"p = {self.key(self.schema['p'], 1)}" if by_partition else self.one("true", "k IS NOT NULL", self.condition(paths(self.schema)))
            return {"query": self.some_rows(schema, {"p": 1}), "writeTo": kind, "where": where, "options": options}
        if kind.startswith(("append", "overwrite")):
            return {"query": self.some_rows(schema), "writeTo": kind, "options": options}
        mode = "append" if kind == "saveAsTable" else self.one("append", "append", "overwrite")
        target = self.one("{table}", "{path}") if kind == "save" else "{table}"
        return {"query": self.some_rows(self.schema if kind == "insertInto" else schema), "write": kind, "mode": mode, "target": target}

    def delete(self) -> Step:
        self.snapshots += 1
        if self.chance(0.12):
            keys = ", ".join(f"({self.key(self.schema['k'], number)})" for number in self.random.sample(range(7), 3))
            test = self.one("k IN (SELECT x FROM {})", "k NOT IN (SELECT x FROM {})", "EXISTS (SELECT 1 FROM {} WHERE x = t.k)")
            return {"sql": "DELETE FROM {table} t WHERE " + test.format(f"VALUES {keys} AS v(x)")}
        return {"sql": "TRUNCATE TABLE {table}"} if self.chance(0.04) else super().delete()

    def update(self) -> Step:
        self.snapshots += 1
        return super().update()

    def merge(self) -> Step:
        source = self.changed(self.schema, 0.04, ASSIGNED)
        (table, t), s = self.target(), self.one("s", "src")
        self.snapshots += 1
        query = self.rows(source, self.one(2, 3, 4), 0.08)
        clauses = Clauses(self, merged({}, source), t, s + ".", False)
        on = f"{t}k {self.one('=', '=', '=', '<=>')} {s}.k"
        if self.chance(0.25):
            on += f" AND {self.condition(self.one(clauses.target, clauses.target, clauses.source, clauses.both))}"
        return {"sql": f"MERGE INTO {table} USING ({query}) {s} ON {on} {clauses.all()}"}

    def snapshot(self) -> int:
        return self.random.randrange(max(self.snapshots, 1))

    def call(self) -> Step:
        table = self.one("table => '{name}'", "table => 'ice.{name}'")
        options = self.one("'rewrite-all', 'true'", "'rewrite-all', 'true'", "'min-input-files', '2'", "'delete-file-threshold', '1'")
        where = self.one("", "", "", ", where => 'k IS NOT NULL'", f', where => "k >= {self.key(self.schema["k"], 3)}"')
        older_than = self.one("TIMESTAMP '2999-01-01'", f"TIMESTAMP '{{time:{self.snapshot()}}}'")
        calls = [
            f"rewrite_data_files({table}, options => map({options}){where})",
            f"rewrite_data_files({table}, options => map({options}))",
            "rewrite_data_files('{name}')" if self.chance(0.3) else "rewrite_manifests('{name}')",
            f"expire_snapshots({table}, older_than => {older_than}{self.one('', ', retain_last => 2')})",
            f"expire_snapshots('{{name}}', {older_than})" if self.chance(0.6) else
            f"expire_snapshots({table}, older_than => TIMESTAMP '2000-01-01', snapshot_ids => array({{snapshot:{self.snapshot()}}}))",
            f"rollback_to_snapshot('{{name}}', {{snapshot:{self.snapshot()}}})",
            f"rollback_to_snapshot({table}, snapshot_id => {{snapshot:{self.snapshot()}}})" if self.chance(0.5) else f"rewrite_manifests({table})",
            f"remove_orphan_files({table}{self.one('', '', ', dry_run => true')})",
        ]
        return {"sql": f"CALL ice.system.{self.one(*calls)}"}

    # pyiceberg, which writes neither format 3 nor, without its native module, other partitions than identities

    def define_in_pyiceberg(self) -> list[Step]:
        partitions = self.one([], [], ["p"], ["k"])
        self.spec = [["identity", name] for name in partitions]
        self.kept.update(partitions)
        return [{"pyiceberg": "create", "type": ddl(self.schema), "partitionedBy": partitions, "properties": self.properties()},
                {"pyiceberg": "append", "rows": self.some_rows()}]

    def change_in_pyiceberg(self) -> Step:
        writes = ["append"] * 4 + ["overwrite", "delete", "delete"] if all(transform[0] == "identity" for transform in self.spec) else []
        kind = self.one(*writes, *["add_files"] * 3 * (not self.spec), "add_column", "tag")
        if kind == "delete":
            return {"pyiceberg": kind, "filter": f"k {self.one('=', '<')} '{self.one(1, 2, 3)}'"}
        if kind not in ("add_column", "tag"):
            return {"pyiceberg": kind, "rows": self.some_rows()}
        name = next(self.names)
        self.schema.update({name: "STRING"} if kind == "add_column" else {})
        return {"pyiceberg": kind, "name": name}

    # Reads

    def select(self) -> Step:
        columns = paths(self.schema)
        simple = self.one(*(name for name, field in columns if isinstance(field, str)))
        selected = self.one("*", "*", "*", f"k, {self.one(*columns)[0]} AS x", f"count(*), count({simple}), min({simple}), max({simple})",
                            "k, _spec_id, _partition" if self.chance(0.4) else "count(*)")
        where = f" WHERE {self.condition(columns)}" if selected == "*" or self.chance(0.5) else ""
        return {"select": f"SELECT {selected} FROM {{table}}{where}"}

    def time_travel(self, versions: int = 0) -> Step:
        first, last = sorted((self.snapshot(), self.snapshot()))
        where = self.one("", "", f" WHERE k > {self.key(self.schema['k'], 2)}")
        return self.one(
            {"select": f"SELECT * FROM {{table}} VERSION AS OF {{snapshot:{first}}}{where}"},
            {"select": f"SELECT * FROM {{table}} {self.one('', 'FOR ')}TIMESTAMP AS OF '{self.one(*[f'{{time:{last}}}'] * 7, '2001-01-01')}'{where}"},
            {"read": {self.one("versionAsOf", "versionAsOf", "snapshot-id"): f"{{snapshot:{last}}}"}, "target": self.one("{table}", "{path}")},
            {"read": self.one({"timestampAsOf": f"{{time:{first}}}"}, {"as-of-timestamp": f"{{millis:{first}}}"}), "target": "{table}"},
            {"read": {"start-snapshot-id": f"{{snapshot:{first}}}"}, "target": "{table}"},
            {"read": {"start-snapshot-id": f"{{snapshot:{self.one(0, first)}}}", "end-snapshot-id": f"{{snapshot:{last}}}"}, "target": "{table}"},
        )

    def inspect(self) -> Step:
        if self.chance(0.12):
            return {"select": "DESCRIBE TABLE {table}"}
        name = self.one(*METADATA_TABLES)
        return {"select": f"SELECT * FROM {{full}}.{name}", "metadata": name}

    # Histories

    def change(self, mistakes: float) -> list[Step]:
        if self.accepts_any_schema:
            return [self.save()]
        if self.chance(mistakes):
            return [{"sql": self.one(*MISTAKES)}]
        if self.chance(0.035):
            return self.replace()
        if self.chance(0.12 if self.version == 3 else 0.02):
            return [self.racing_inserts()]
        makers = [self.insert, self.save, self.merge, self.update, self.delete, self.alter_column, self.alter_spec, self.alter_table, self.call]
        return [self.random.choices(makers, [11, 12, 14, 10, 13, 14, 9, 8, 14])[0]()]

    def query(self) -> Step:
        return self.random.choices([self.select, self.time_travel, self.inspect], [4, 3, 3])[0]()

    def case(self) -> dict[str, Any]:
        """Spark or pyiceberg writes the steps before `first`."""
        by_pyiceberg = self.version < 3 and self.chance(0.4)
        steps = self.define_in_pyiceberg() if by_pyiceberg else self.define(self.one("CREATE", "CREATE", "CREATE", "CREATE OR REPLACE"))
        begins = not by_pyiceberg and self.chance(0.25)
        for _ in range(0 if begins else self.one(0, 0, 1) if by_pyiceberg else self.one(1, 2, 2, 3)):
            steps += self.change(0)
        first = 0 if begins else len(steps)

        for _ in range(4):
            steps += self.change(0.05)
            steps += [self.change_in_pyiceberg()] if self.version < 3 and self.chance(0.25) else []
            steps += [self.query()] if self.chance(0.2) else []
        steps += [self.query() for _ in range(2)]
        return {"steps": steps, "first": first, "is_current": self.chance(0.15)}
