"""The queries of `bench stateful`: for Spark in append mode, and in Flink's SQL.

Each stream has the event time `ts` with a watermark, and in Flink the processing time `arrival`. A result's `opened` is the start of its window.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

from pyspark.sql.functions import expr, window
from stateful_events import Stream, auctions, bids, payments, people

DELAY_SECONDS = 10
OPENED = "window.start AS opened"


class Query(NamedTuple):
    streams: list[Stream]
    # Takes a DataFrame for each stream: Spark Connect 3.5 runs no SQL over streams.
    spark: Callable[..., Any]
    flink: str
    # The records that it reads by default, which Spark's joins limit.
    rows: int = 500_000


def tumble(table: str, seconds: int = 10) -> str:
    return f"TUMBLE(TABLE {table}, DESCRIPTOR(ts), INTERVAL '{seconds}' SECOND(3))"


def same_window(left: str, right: str) -> str:
    return f"{left}.window_start = {right}.window_start AND {left}.window_end = {right}.window_end"


def totals(payments: Any) -> Any:
    sums = payments.groupBy(window("ts", "300 seconds"), "account").agg(expr("count(*) AS payments"), expr("sum(amount) AS amount"))
    return sums.selectExpr(OPENED, "account", "payments", "amount")


TOTALS = f"""
    SELECT window_start AS opened, account, count(*) AS payments, sum(amount) AS amount
    FROM {tumble("payments", 300)} GROUP BY window_start, window_end, account"""


def unique(payments: Any) -> Any:
    """The filter keeps the cost of the sink small. It is not on a key, so no system can apply it first."""
    return payments.dropDuplicates(["id", "ts"]).where("amount = 0").select("id", "ms", "account")


UNIQUE = """
    SELECT id, ms, account
    FROM (SELECT *, row_number() OVER (PARTITION BY id, ms ORDER BY arrival) AS n FROM payments)
    WHERE n = 1 AND amount = 0"""


def q4(auctions: Any, bids: Any) -> Any:
    """The average winning bid in each category. Spark chains aggregations only by windows, so it is over the auctions that opened in each."""
    offers = bids.selectExpr("auction", "price", "ts AS bid_ts", "ms AS bid_ms")
    in_time = expr("id = auction AND bid_ts BETWEEN ts AND ts + INTERVAL 1 SECOND AND bid_ms <= expires_ms")
    valid = auctions.join(offers, in_time).select("id", "category", "ts", "price")
    winning = valid.groupBy(window("ts", "10 seconds"), "id", "category").agg(expr("max(price) AS price"))
    return winning.groupBy("window", "category").agg(expr("avg(price) AS price")).selectExpr(OPENED, "category", "price")


Q4 = f"""
    WITH valid AS (
        SELECT a.id, a.category, a.ts, b.price FROM auctions a JOIN bids b
        ON a.id = b.auction AND b.ts BETWEEN a.ts AND a.ts + INTERVAL '1' SECOND AND b.ms <= a.expires_ms),
    winning AS (
        SELECT window_start, window_end, category, max(price) AS price FROM {tumble("valid")} GROUP BY window_start, window_end, id, category)
    SELECT window_start AS opened, category, avg(cast(price AS double)) AS price FROM winning GROUP BY window_start, window_end, category"""


def q5(bids: Any) -> Any:
    """The auctions with the most bids in the last ten seconds, every two seconds."""
    counts = bids.groupBy(window("ts", "10 seconds", "2 seconds"), "auction").agg(expr("count(*) AS bids"))
    most = counts.groupBy("window").agg(expr("max(bids) AS bids"))
    return counts.join(most, ["window", "bids"]).selectExpr(OPENED, "auction", "bids")


Q5 = f"""
    WITH counts AS (
        SELECT window_start, window_end, auction, count(*) AS bids
        FROM HOP(TABLE bids, DESCRIPTOR(ts), INTERVAL '2' SECOND, INTERVAL '10' SECOND) GROUP BY window_start, window_end, auction),
    most AS (SELECT window_start, window_end, max(bids) AS bids FROM counts GROUP BY window_start, window_end)
    SELECT c.window_start AS opened, c.auction, c.bids FROM counts c JOIN most m ON {same_window("c", "m")} AND c.bids = m.bids"""


def q7(bids: Any) -> Any:
    """The highest bids of each window."""
    columns = ["auction", "bidder", "price", "ms", "extra"]
    highest = bids.groupBy(window("ts", "10 seconds")).agg(expr("max(price) AS price"))
    return bids.select(window("ts", "10 seconds"), *columns).join(highest, ["window", "price"]).selectExpr(OPENED, *columns)


Q7 = f"""
    WITH windowed AS (SELECT window_start, window_end, auction, bidder, price, ms, extra FROM {tumble("bids")}),
    highest AS (SELECT window_start, window_end, max(price) AS price FROM {tumble("bids")} GROUP BY window_start, window_end)
    SELECT b.window_start AS opened, b.auction, b.bidder, b.price, b.ms, b.extra
    FROM windowed b JOIN highest h ON {same_window("b", "h")} AND b.price = h.price"""


def q8(people: Any, auctions: Any) -> Any:
    """The people who opened an auction in the window in which they registered."""
    registered = people.select(window("ts", "10 seconds"), "id", "name").distinct()
    sellers = auctions.select(window("ts", "10 seconds"), expr("seller AS id")).distinct()
    return registered.join(sellers, ["window", "id"]).selectExpr(OPENED, "id", "name")


Q8 = f"""
    WITH registered AS (SELECT window_start, window_end, id, name FROM {tumble("people")} GROUP BY window_start, window_end, id, name),
    sellers AS (SELECT window_start, window_end, seller FROM {tumble("auctions")} GROUP BY window_start, window_end, seller)
    SELECT r.window_start AS opened, r.id, r.name FROM registered r JOIN sellers s ON {same_window("r", "s")} AND r.id = s.seller"""

QUERIES = {
    "window": Query([payments], totals, TOTALS, rows=2_000_000),
    "deduplication": Query([payments], unique, UNIQUE, rows=2_000_000),
    "q4": Query([auctions, bids], q4, Q4),
    "q5": Query([bids], q5, Q5),
    "q7": Query([bids], q7, Q7),
    "q8": Query([people, auctions], q8, Q8),
}
