"""Keeps the valid orders of the topic `orders` in a Delta table. With --once it ends after those that have arrived, and prints totals."""
import os
import sys

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

ORDER = "email STRING, amount DECIMAL(9, 2)"


def domain(email: str) -> str:
    return email.rpartition("@")[2].lower()


def valid_orders(records: DataFrame) -> DataFrame:
    orders = records.select(F.from_json(F.col("value").cast("string"), ORDER).alias("order")).select("order.*")
    return orders.where("email IS NOT NULL AND amount > 0").withColumn("domain", F.udf(domain, useArrow=False)("email"))


def run(spark: SparkSession, servers: str, folder: str, once: bool) -> None:
    """Goes on where the last run with this folder ended."""
    source = {"kafka.bootstrap.servers": servers, "subscribe": "orders", "startingOffsets": "earliest"}
    orders = valid_orders(spark.readStream.format("kafka").options(**source).load())

    writer = orders.writeStream.format("delta").queryName("orders").option("checkpointLocation", f"{folder}/checkpoint")
    if once:
        writer = writer.trigger(availableNow=True)
    # With mergeSchema, a field that you add to ORDER becomes a column of the table.
    writer.option("mergeSchema", True).start(f"{folder}/orders").awaitTermination()


def totals(spark: SparkSession, folder: str) -> DataFrame:
    orders = spark.read.format("delta").load(f"{folder}/orders")
    return orders.groupBy("domain").agg(F.sum("amount").alias("total")).orderBy("domain")


if __name__ == "__main__":
    spark = SparkSession.builder.getOrCreate()
    run(spark, os.environ.get("ANDIRON_BOOTSTRAP_SERVERS", "localhost:9092"), "lake", once="--once" in sys.argv)
    totals(spark, "lake").show()
