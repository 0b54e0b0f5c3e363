"""Connects pyiceberg or a session to a REST catalog."""


def pyiceberg_catalog(port, **properties):
    from pyiceberg.catalog.rest import RestCatalog

    return RestCatalog("andiron", uri=f"http://127.0.0.1:{port}", **properties)


def add_rest_catalog(spark, port, **properties):
    for key, value in {"": "org.apache.iceberg.spark.SparkCatalog", "type": "rest", "uri": f"http://127.0.0.1:{port}", **properties}.items():
        spark.conf.set(f"spark.sql.catalog.rest.{key}".rstrip("."), value)
    return spark
