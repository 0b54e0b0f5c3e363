"""Tests of a streaming job with the fixtures of the package `andiron`. Run them with `pytest`, or with `pytest -n 2` on two workers."""
import json
import urllib.request

from pyspark.sql import functions as F

PAYMENT = "customer STRING, amount INT"


def totals(payments):
    """The code under test."""
    return payments.select(F.from_json(F.col("value").cast("string"), PAYMENT).alias("p")).groupBy("p.customer").agg(F.sum("p.amount"))


def test_payments_of_a_topic_are_summed_by_customer(spark, bootstrap_servers):
    kafka = {"kafka.bootstrap.servers": bootstrap_servers}
    payments = [json.dumps({"customer": customer, "amount": amount}) for customer, amount in [("a", 1), ("b", 2), ("a", 3)]]
    spark.createDataFrame(zip(payments), ["value"]).write.format("kafka").options(**kafka, topic="payments").save()

    stream = spark.readStream.format("kafka").options(**kafka, subscribe="payments", startingOffsets="earliest").load()
    totals(stream).writeStream.format("memory").outputMode("complete").queryName("totals").trigger(availableNow=True).start().awaitTermination()

    assert dict(spark.table("totals").collect()) == {"a": 4, "b": 2}


def test_a_payment_that_is_no_json_has_no_customer(spark):
    assert dict(totals(spark.createDataFrame([("{",)], ["value"])).collect()) == {None: None}


def test_each_run_begins_with_an_empty_registry(schema_registry_url):
    with urllib.request.urlopen(f"{schema_registry_url}/subjects") as response:
        assert json.load(response) == []
