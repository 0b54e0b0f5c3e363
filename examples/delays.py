"""Counts the delayed flights of each airport in hourly windows, and prints the worst hours.

Plain PySpark, which reads the topic that `make demo` fills. Start it with `andiron run examples/delays.py`.
"""

import argparse

from pyspark.sql import SparkSession
from pyspark.sql.functions import col, count, desc, from_json, window

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--bootstrap", default="localhost:9092", help="Kafka's address")
parser.add_argument("--topic", default="flights", help="topic to read")
arguments = parser.parse_args()

spark = SparkSession.builder.appName("Delays").getOrCreate()
spark.conf.set("spark.sql.session.timeZone", "America/New_York")

options = {"kafka.bootstrap.servers": arguments.bootstrap, "subscribe": arguments.topic, "startingOffsets": "earliest"}
records = spark.readStream.format("kafka").options(**options).option("maxOffsetsPerTrigger", 100_000).load()
flight = from_json(col("value").cast("string"), "origin STRING, dep_delay INT, time_hour TIMESTAMP")
delayed = records.select(flight.alias("flight")).select("flight.*").where("dep_delay > 15")

# The topic is not ordered by time, so there is no watermark and the state keeps every window.
hours = delayed.groupBy("origin", window("time_hour", "1 hour")).agg(count("*").alias("delayed"))
worst = hours.select("origin", col("window.start").alias("hour"), "delayed").orderBy(desc("delayed"), "hour", "origin").limit(5)

worst.writeStream.format("memory").queryName("worst").outputMode("complete").trigger(availableNow=True).start().awaitTermination()
spark.table("worst").show()
