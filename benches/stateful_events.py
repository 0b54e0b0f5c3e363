"""The JSON records of `bench stateful`, as SQL expressions of a record's number `id`. Every run has the same ones.

People, auctions and bids have the proportions, sizes and skew of the Nexmark benchmark, and a topic each.
"""

from typing import Any, NamedTuple

START_MS = 1_600_000_200_000
# The time of each topic's last record, which moves the watermark past all others.
END_MS = 1_700_000_000_000
KEYS = 10_000

# In each round of 5 ms, Nexmark has one person, three auctions and 46 bids.
ROUND_MS, PEOPLE, AUCTIONS, BIDS = 5, 1, 3, 46
ACTIVE_PEOPLE, OPEN_AUCTIONS = 1000, 100
# One person and one auction in so many are popular until the next such one appears.
POPULAR_INTERVAL = 100
AUCTION_MS_MAX = 2 * OPEN_AUCTIONS * ROUND_MS // AUCTIONS


class Stream(NamedTuple):
    name: str
    # The number of records in a round.
    share: int
    ms: str
    # The other fields, by type.
    numbers: dict[str, str]
    texts: dict[str, str]

    def schema(self) -> str:
        """As both Spark and Flink write it."""
        return ", ".join([*(f"`{name}` BIGINT" for name in ["ms", *self.numbers]), *(f"`{name}` STRING" for name in self.texts)])

    def records(self, spark: Any, count: int) -> Any:
        """A DataFrame of `id` and `value`: `count` records and the one at END_MS."""
        fields = {"ms": f"if(id < {count}, {self.ms}, {END_MS})", **self.numbers, **self.texts}
        members = ", ".join(f"'{name}', {value}" for name, value in fields.items())
        return spark.range(0, count + 1, 1, 1).selectExpr("id", f"to_json(named_struct({members})) AS value")


def below(limit: int, seed: str) -> str:
    """A random number."""
    return f"pmod(xxhash64('{seed}', id), {limit})"


def text(length: int, seed: str) -> str:
    digits = f"lpad(hex(xxhash64('{seed}', id)), 16, '0')"
    return f"substring(repeat({digits}, {length // 16 + 1}), 1, {length})"


def price(seed: str) -> str:
    """In cents, evenly spread over six orders of magnitude."""
    return f"cast(100 * pow(10, {below(6_000_000, seed)} / 1e6) AS bigint)"


def recent(latest: str, among: int, popular_percent: int, seed: str) -> str:
    """The id of the popular person or auction, or of any of the latest ones."""
    popular, other = f"({latest}) div {POPULAR_INTERVAL} * {POPULAR_INTERVAL}", f"greatest(0, {latest} - {below(among, seed)})"
    return f"if({below(100, f'popular {seed}')} < {popular_percent}, {popular}, {other})"


def round_ms(share: int) -> str:
    return f"{START_MS} + id div {share} * {ROUND_MS}"


# Each payment is sent twice, and there are 1,000 in a second.
payments = Stream(
    "payments",
    share=2,
    ms=f"{START_MS} + id div 2",
    numbers={"id": "id div 2", "amount": "id div 2 % 100"},
    texts={"account": f"concat('key-', id div 2 % {KEYS})"},
)

people = Stream(
    "people",
    share=PEOPLE,
    ms=round_ms(PEOPLE),
    numbers={"id": "id"},
    texts={name: text(length, name) for name, length in {"name": 12, "email": 16, "card": 19, "city": 10, "state": 2, "extra": 130}.items()},
)

auctions = Stream(
    "auctions",
    share=AUCTIONS,
    ms=round_ms(AUCTIONS),
    numbers={
        "id": "id",
        "seller": recent(f"id div {AUCTIONS}", ACTIVE_PEOPLE, 75, "seller"),
        "category": f"10 + {below(5, 'category')}",
        "initial_bid": price("initial bid"),
        "reserve": f"{price('initial bid')} + {price('reserve')}",
        "expires_ms": f"{round_ms(AUCTIONS)} + 1 + {below(AUCTION_MS_MAX, 'expires')}",
    },
    texts={name: text(length, name) for name, length in {"item": 12, "description": 50, "extra": 390}.items()},
)

bids = Stream(
    "bids",
    share=BIDS,
    ms=round_ms(BIDS),
    numbers={
        "auction": recent(f"(id div {BIDS} + 1) * {AUCTIONS} - 1", OPEN_AUCTIONS, 50, "auction"),
        "bidder": recent(f"id div {BIDS}", ACTIVE_PEOPLE, 75, "bidder"),
        "price": price("price"),
    },
    texts={"extra": text(68, "extra")},
)
