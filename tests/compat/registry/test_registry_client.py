"""The engine as a client of a schema registry: contexts, lagging and replaced registries, and rules."""

import contextlib
import http.server
import json
import threading

import pytest
import schema_samples as samples

pytestmark = pytest.mark.spark

NOT_FOUND = 404, {"error_code": 40403, "message": "Schema not found"}


def record(*names, **more):
    return json.dumps({"type": "record", "name": "R", "fields": [{"name": name, "type": "long", **more} for name in names]})


def register(andiron, subject, schema, **more):
    return samples.rest(andiron.registry, f"/subjects/{subject}/versions", {"schema": schema, **more})["id"]


def decoded(spark, records, url, schema="", **options):
    """The rows of (schema id, small numbers) in PERMISSIVE mode."""
    from pyspark.sql.avro.functions import from_avro

    values = [(bytearray(b"\0" + id.to_bytes(4, "big") + bytes(2 * n for n in numbers)),) for id, *numbers in records]
    options = {"schema.registry.url": url, "mode": "PERMISSIVE", "retries.wait.ms": "1", **options}
    frame = spark.createDataFrame(values, "value binary").coalesce(1)
    return [tuple(row[0]) for row in frame.select(from_avro("value", schema, options)).collect()]


@contextlib.contextmanager
def scripted(responses):
    """Yields the URL of a server that gives the responses in turn and then repeats the last, and the paths asked for."""
    paths = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            status, body = responses[min(len(paths), len(responses) - 1)]
            paths.append(self.path)
            self.send_response(status)
            self.end_headers()
            self.wfile.write(json.dumps(body).encode())

        def log_message(self, *_):
            pass

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}", paths
        server.shutdown()


def test_an_id_and_its_references_are_found_in_the_context_of_the_subject(andiron, spark):
    register(andiron, ":.east:part", record("a"))
    outer = json.dumps({"type": "record", "name": "Outer", "fields": [{"name": "r", "type": "R"}]})
    id = register(andiron, ":.east:whole", outer, references=[{"name": "R", "subject": "part", "version": 1}])
    assert decoded(spark, [(id, 7)], andiron.registry, subject="whole") == [((7,),)]


def test_a_registry_that_lags_or_is_busy_loses_no_record(spark):
    with scripted([(503, {}), NOT_FOUND, (429, {}), (200, {"schema": record("a")})]) as (url, _):
        assert decoded(spark, [(1, 7)], url, record("a")) == [(7,)]


def test_an_unknown_id_is_not_asked_for_with_every_record(spark):
    with scripted([NOT_FOUND]) as (url, paths):
        assert decoded(spark, [(1, 7)] * 50, url, record("a")) == [(None,)] * 50
        assert len(paths) < 10


def test_a_failing_registry_fails_a_permissive_query(spark):
    with scripted([(503, {})]) as (url, _), pytest.raises(Exception, match="503"):
        decoded(spark, [(1, 7)], url, record("a"))


def test_the_next_query_sees_an_id_that_was_given_to_another_schema(spark):
    with scripted([(200, {"schema": record("a", "b")}), (200, {"schema": record("b", "a")})]) as (url, _):
        assert decoded(spark, [(1, 1, 2)], url, record("a", "b")) == [(1, 2)]
        assert decoded(spark, [(1, 1, 2)], url, record("a", "b")) == [(2, 1)]


@pytest.mark.parametrize("option", ["use.latest.version", "auto.register.schemas"])
def test_a_rule_that_cannot_be_run_is_refused(andiron, spark, option):
    rule = {"name": "hide", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT", "tags": ["PII"]}
    id = register(andiron, option, record("a"), ruleSet={"domainRules": [rule]})
    options = f"'schema.registry.url', '{andiron.registry}', 'subject', '{option}', '{option}', 'true'"
    written = f"SELECT to_avro(named_struct('a', 1L), '{record('a')}', map({options}%s))"

    with pytest.raises(Exception, match="rule executor of type ENCRYPT"):
        spark.sql(written % "").collect()
    with pytest.raises(Exception, match="rule executor of type ENCRYPT"):
        decoded(spark, [(id, 7)], andiron.registry, record("a"))
    assert spark.sql(written % ", 'rule.executors.hide.disabled', 'true'").first()[0][5:] == b"\2"


def test_a_migration_rule_between_a_record_and_the_latest_version_is_refused(andiron, spark):
    rule = {"name": "rename", "kind": "TRANSFORM", "mode": "UPGRADE", "type": "JSONATA", "expr": "$"}
    old = register(andiron, "migrated", record("a", default=0))
    renamed = register(andiron, "migrated", record("b", default=0), ruleSet={"migrationRules": [rule]})
    register(andiron, "migrated", record("b", "c", default=0), ruleSet={})

    assert decoded(spark, [(renamed, 7)], andiron.registry, subject="migrated") == [(7, 0)]
    with pytest.raises(Exception, match="UPGRADE rule rename"):
        decoded(spark, [(old, 7)], andiron.registry, subject="migrated")
