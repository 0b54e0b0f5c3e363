"""The life of a table in S3 Tables, Glue's REST endpoint, Lakekeeper and Polaris, and what each of them cannot do."""
import contextlib

import pytest
from bucket import Bucket
from catalog_protocol import Name
from catalog_services import GlueRest, Lakekeeper, Polaris, S3Tables
from iceberg_tables import session
from rest_catalogs import add_rest_catalog
from step_scripts import differences

pytestmark = [pytest.mark.spark, pytest.mark.usefixtures("no_cloud")]

ORDERS = Name(("db",), "orders")
CREATE_ORDERS = [("CREATE TABLE rest.db.orders (id INT)", []), ("INSERT INTO rest.db.orders VALUES (1)", [])]


@pytest.fixture
def spark(andiron, tmp_path):
    with session(andiron.remote, tmp_path) as spark:
        yield spark


@pytest.fixture
def run(spark, tmp_path):
    def run(*steps):
        assert differences(spark, tmp_path, steps) == []

    return run


@pytest.fixture
def serve(spark, run, request):
    """serve(service) -> a running double, which is the session's catalog `rest` and has the namespace `db`."""
    with contextlib.ExitStack() as stack:
        def serve(service, **attributes):
            catalog = stack.enter_context(service(stack.enter_context(Bucket())))
            vars(catalog).update(attributes)
            # The header keeps the client from that of an earlier double on the same port.
            add_rest_catalog(spark, catalog.server_port, **catalog.properties(), **{"header.X-Case": request.node.name})
            # Spark's own databases have this scheme, which Glue rejects for a table.
            location = "LOCATION 's3a://lake/db/'" if service is GlueRest else ""
            run((f"CREATE NAMESPACE rest.db {location}", []))
            return catalog

        yield serve


def data_files(catalog):
    return [key for key in catalog.bucket.keys() if key.endswith(".parquet")]


@pytest.mark.parametrize("service", [S3Tables, GlueRest, Lakekeeper, Polaris])
def test_a_table_is_created_written_changed_and_dropped(serve, run, service):
    catalog = serve(service)
    can_stage = service in (Lakekeeper, Polaris)
    can_rename = service is not GlueRest
    name = "sales" if can_rename else "orders"
    run(
        ("CREATE NAMESPACE IF NOT EXISTS rest.db", []),
        ("CREATE NAMESPACE rest.other", []),
        ("SHOW NAMESPACES IN rest", [("db",), ("other",)]),
        ("SHOW NAMESPACES IN rest.db", []),
        ("> [spark.catalog.databaseExists('rest.db.inner'), spark.catalog.tableExists('rest.db.orders.snapshots')]", [False, False]),
        ("CREATE TABLE rest.db.orders (id INT, at TIMESTAMP) PARTITIONED BY (days(at))", []),
        ("SELECT * FROM rest.db.orders", []),
        ("INSERT INTO rest.db.orders VALUES (1, now()), (2, NULL)", []),
        ("> stream(spark.readStream.table('rest.db.orders'), lambda writer: writer.toTable('rest.db.copy'))", None),
        ("SELECT id FROM rest.db.copy", [(1,), (2,)]),
        ("CREATE OR REPLACE TABLE rest.db.copy AS SELECT 3 n", []),
        ("CREATE TABLE rest.other.filled AS SELECT * FROM rest.db.copy", [] if can_stage else "create it without rows"),
        ("SELECT * FROM rest.other.filled", [(3,)] if can_stage else "TABLE_OR_VIEW_NOT_FOUND"),
        ("ALTER TABLE rest.db.orders ADD COLUMN note STRING", []),
        ("ALTER TABLE rest.db.orders ADD PARTITION FIELD bucket(2, id)", []),
        ("UPDATE rest.db.orders SET note = 'late' WHERE id = 2", []),
        ("ALTER TABLE rest.db.orders RENAME TO sales", [] if can_rename else "RenameTable endpoint is not supported"),
        (f"SELECT id, note FROM rest.db.{name}", [(1, None), (2, "late")]),
        (f"SELECT count(*) FROM rest.db.{name}.snapshots", [(2,)]),
        ("SHOW TABLES IN rest.db", [("db", "copy", False), ("db", name, False)]),
        ("DROP NAMESPACE rest.db", "NamespaceNotEmptyException"),
        (f"DROP TABLE rest.db.{name} PURGE", []),
        ("DROP TABLE rest.db.copy PURGE", []),
        ("DROP TABLE IF EXISTS rest.other.filled PURGE", []),
        ("DROP NAMESPACE rest.db", []),
    )
    assert (data_files(catalog), list(catalog.namespaces)) == ([], [("other",)])
    if service is S3Tables:
        assert catalog.rejected_files == []


@pytest.mark.parametrize("service", [S3Tables, GlueRest, Lakekeeper, Polaris])
def test_a_drop_without_purge_deletes_no_file(serve, run, service):
    catalog = serve(service)
    run(*CREATE_ORDERS, ("DROP TABLE rest.db.orders", "only supports dropping tables with purge" if service is S3Tables else []))
    assert len(data_files(catalog)) == 1


def test_s3_tables_is_not_asked_for_what_it_would_not_do(serve, run):
    catalog = serve(S3Tables)
    run(
        *CREATE_ORDERS,
        ("CREATE TABLE rest.db.placed (id INT) LOCATION 's3://own/placed'", "LOCATION of a table in S3 Tables"),
        ("ALTER TABLE rest.db.orders SET LOCATION 's3://own/orders'", "LOCATION of a table in S3 Tables"),
        ("CREATE NAMESPACE rest.placed LOCATION 's3://own'", "`location` of a namespace in S3 Tables"),
        ("ALTER NAMESPACE rest.db SET PROPERTIES (a = 'b')", "does not serve POST /v1/{prefix}/namespaces/{namespace}/properties"),
        ("CREATE NAMESPACE rest.db.inner", "Multipart namespaces are not supported"),
        ("CREATE TABLE rest.db.Upper (id INT)", "table name isn't valid"),
    )
    assert (list(catalog.namespaces), list(catalog.tables)) == ([("db",)], [ORDERS])
    assert catalog.tables[ORDERS].metadata.location == "s3://lake--table-s3"


def test_glue_loses_no_table_of_another_format(serve, run):
    catalog = serve(GlueRest, other_tables={ORDERS})
    run(
        ("DROP TABLE IF EXISTS rest.db.orders", []),
        ("CREATE OR REPLACE TABLE rest.db.orders (id INT)", "TABLE_OR_VIEW_ALREADY_EXISTS"),
        ("DROP NAMESPACE rest.db CASCADE", "it has the table orders"),
    )
    assert catalog.other_tables == {ORDERS}


def test_glue_needs_a_location_and_its_unknown_operations_fail(serve, run):
    catalog = serve(GlueRest)
    run(("CREATE NAMESPACE rest.bare", []), ("CREATE TABLE rest.bare.t (id INT)", "Location information cannot be null"), *CREATE_ORDERS)
    assert catalog.tables[ORDERS].metadata.location == "s3://lake/db/orders"

    catalog.routes = {route: handler for route, handler in catalog.routes.items() if handler != "alter_namespace"}
    run(("ALTER NAMESPACE rest.db SET PROPERTIES (a = 'b')", "does not serve POST"))


def test_a_property_that_lakekeeper_rejects_is_not_taken_for_a_conflict(serve, run):
    catalog = serve(Lakekeeper)
    run(CREATE_ORDERS[0], ("ALTER TABLE rest.db.orders SET TBLPROPERTIES (write.data.path = 's3://lake/rows')", "unsupported property"))
    assert sum(request.is_commit for request in catalog.requests) == 2


def test_with_soft_deletion_lakekeeper_purges_a_table_itself(serve, run):
    catalog = serve(Lakekeeper, deletes_softly=True)
    run(*CREATE_ORDERS)
    catalog.bucket.refusal = lambda key: "AccessDenied"
    run(("DROP TABLE rest.db.orders PURGE", []))
    assert catalog.bucket.keys() == []


def test_a_commit_whose_outcome_polaris_does_not_know_keeps_its_files(serve, run):
    catalog = serve(Polaris)

    def answer(request):
        response = catalog.serve(request)
        return Polaris.UNKNOWN_OUTCOME if request.is_commit else response

    catalog.answer = answer
    run(*CREATE_ORDERS, ("SELECT * FROM rest.db.orders", [(1,)]))


def test_a_table_without_its_metadata_file_is_not_taken_for_a_missing_one(serve, run):
    catalog = serve(Polaris)
    catalog.answer = lambda request: Polaris.MISSING_FILE if request.target.endswith("/tables/orders") else catalog.serve(request)
    run(("> spark.catalog.tableExists('rest.db.orders')", "Location does not exist"))


@pytest.mark.parametrize(("service", "key", "value", "message"), [
    (Polaris, "scope", "catalog", "invalid_scope"),
    (Lakekeeper, "token", "expired", "AuthenticationFailed"),
    (S3Tables, "rest.signing-region", "us-east-1", "should be scoped to"),
    (GlueRest, "uri", "{url}", "does not serve GET /v1/config"),
])
def test_a_wrong_setting_gets_the_reason_of_the_service(spark, serve, run, service, key, value, message):
    catalog = serve(service)
    spark.conf.set(f"spark.sql.catalog.rest.{key}", value.format(url=catalog.url))
    run(("SHOW TABLES IN rest.db", message))
