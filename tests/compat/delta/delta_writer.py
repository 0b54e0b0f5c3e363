"""One writer of a Delta table: numbered rows, ten a write, until a file says stop. Every write carries its own number, so that one
whose outcome is unknown, because the server was killed, can be made again."""
import os
import pathlib
import sys
import time

from pyspark.sql import SparkSession
from pyspark.sql.functions import col, lit

remote, table, who, stop = sys.argv[1:]
ROWS = 10


def write(spark, number):
    rows = spark.range(number * ROWS, (number + 1) * ROWS).select(col("id"), lit(who).alias("who"))
    if number % 3 == 2:  # a column that the other writer knows nothing of
        rows = rows.withColumn(f"by_{who}", col("id") * 2)
    options = {"txnAppId": who, "txnVersion": str(number), "mergeSchema": "true"}
    rows.write.format("delta").mode("append").options(**options).save(table)


spark, number, failures = None, 0, 0
# A failed write may have been committed, so it is repeated before the writer stops.
while failures or not pathlib.Path(stop).exists():
    try:
        spark = spark or SparkSession.builder.remote(remote).create()
        write(spark, number)
        number, failures = number + 1, 0
    except Exception as error:  # the server is away, or another writer changed the columns: again, with the same number
        spark, failures = None, failures + 1
        assert failures < 100, error
        time.sleep(0.1)
print(number, flush=True)
os._exit(0)  # PySpark 4 would wait for answers of the servers that were killed
