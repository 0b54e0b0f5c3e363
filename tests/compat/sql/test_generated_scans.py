"""A scan of flat parquet columns has the rows of DataFusion's reader, which runs if a nested column is read too."""
import random
from decimal import Decimal

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyspark.errors import PySparkException
from samples import sample

pytestmark = pytest.mark.spark

ROWS = 26_000
# For each column its type, its value for a number, and the same in SQL.
COLUMNS = {
    "tiny": (pa.int8(), lambda n: n % 100, "{} % 100"),
    "int": (pa.int32(), int, "{}"),
    "long": (pa.int64(), lambda n: n << 33, "{} * 8589934592"),
    "double": (pa.float64(), lambda n: {1: float("nan"), 2: -0.0}.get(n, n / 4), "{} / 4"),
    "money": (pa.decimal128(9, 2), lambda n: Decimal(n) / 100, "{} * 0.01"),
    "wide": (pa.decimal128(30, 0), lambda n: Decimal(-n * 10**20), "{} * -100000000000000000000"),
    "day": (pa.date32(), int, "date_from_unix_date({})"),
    "time": (pa.timestamp("ms", "UTC"), int, "timestamp_millis({})"),
    "short": (pa.string(), str, "'{}'"),
    "text": (pa.string(), "a text that is länger than a view {}".format, "'a text that is länger than a view {}'"),
    "bytes": (pa.binary(), lambda n: str(n).encode(), "binary('{}')"),
    "flag": (pa.bool_(), lambda n: n % 3 == 0, "({} % 3 = 0)"),
}


def numbers(chance):
    """Few or many distinct values, in runs or not, whose variety may change after some pages. Nulls are absent, scattered or in runs."""
    found, share = [], chance.choice([0, 0, 0.1, 0.9, 1])
    while len(found) < ROWS:
        distinct, run, nulls = chance.choice([1, 5, 40, 40, 3000]), chance.choice([1, 1, 20]), chance.choice([share, share, 0])
        drawn = [None if chance.random() < nulls else chance.randrange(distinct) for _ in range(chance.randrange(9000) // run)]
        found += [number for number in drawn for _ in range(run)]
    return found[:ROWS]


def write(chance, path, first):
    arrays = {"id": pa.array(range(first, first + ROWS)), "nested": pa.array([[]] * ROWS, pa.list_(pa.int32()))}
    for name, (kind, value, _) in COLUMNS.items():
        arrays[name] = pa.array([value(n) for n in range(3000)], kind).take(pa.array(numbers(chance), pa.int32()))
    schema = pa.schema(pa.field(name, array.type, array.null_count > 0 or chance.random() < 0.5) for name, array in arrays.items())
    encodings = {"id": "DELTA_BINARY_PACKED", "short": "DELTA_BYTE_ARRAY", "double": "BYTE_STREAM_SPLIT", "int": "PLAIN", "text": "PLAIN"}
    encodings = dict(chance.sample(sorted(encodings.items()), 2))
    path.parent.mkdir()
    pq.write_table(
        pa.table(arrays, schema), path, row_group_size=chance.choice([5000, 17_000, ROWS]), data_page_size=chance.choice([100, 9000, 1 << 20]),
        write_batch_size=chance.choice([333, 1024]), dictionary_pagesize_limit=chance.choice([600, 1 << 20]), column_encoding=encodings,
        use_dictionary=[name for name in arrays if name not in encodings], data_page_version=chance.choice(["1.0", "2.0"]),
        compression=chance.choice(["none", "snappy"]), write_page_index=chance.random() < 0.5, store_decimal_as_integer=chance.random() < 0.5,
        use_deprecated_int96_timestamps=chance.random() < 0.5, store_schema=False)


def condition(chance):
    name = chance.choice(list(COLUMNS))
    a, b = (COLUMNS[name][2].format(chance.choice([0, 1, 2, 4, 30, 2000])) for _ in range(2))
    start = chance.randrange(2 * ROWS)
    return chance.choice([
        f"{name} {chance.choice(['=', '<', '>=', '<>'])} {a}", f"{name} <> {a}", f"{name} IN ({a}, {b})", f"NOT {name} <=> {a}",
        f"{name} IS {chance.choice(['', 'NOT'])} NULL", f"({name} IS NULL OR {name} > {a})", f"({name} = {a} OR tiny < int)", "text LIKE '%1%'",
        f"id BETWEEN {start} AND {start + chance.choice([3, 9000, 30_000])}", f"id % 17000 = {start % 17000}", f"(part = 1 OR {name} = {a})"])


def digest(spark, source, columns, extra=""):
    """Depends on the order of the rows."""
    return spark.sql(f"SELECT count(*), hash(collect_list(xxhash64(id, {columns}))) {extra} FROM {source}")


@pytest.mark.parametrize("seed", sample(range(12), [0]))
def test_filtered_columns_equal_those_of_the_general_reader(spark, tmp_path, seed):
    chance = random.Random(seed)
    for part in range(2):
        write(chance, tmp_path / f"part={part}" / "rows.parquet", part * ROWS)
    spark.read.parquet(str(tmp_path)).createOrReplaceTempView("scanned")

    counts = []
    for number in range(12):
        columns = ", ".join(chance.sample([*COLUMNS, "part"], 3) if number else COLUMNS)
        source = f"scanned WHERE {' AND '.join(['true', *(condition(chance) for _ in range(number % 4))])}"
        flat, general = digest(spark, source, columns), digest(spark, source, columns, ", max(size(nested))")
        if number == 0:
            assert "reader=flat" in flat._explain_string() and "reader=flat" not in general._explain_string()
        found = flat.first()
        assert found == general.first()[:2], f"{columns} FROM {source}"
        counts.append(found[0])
    assert len(set(counts)) > 3, counts


def test_a_page_with_a_key_outside_its_dictionary_is_an_error(spark, tmp_path):
    path = tmp_path / "rows.parquet"
    pq.write_table(pa.table({"n": [5] * 40 + [6] * 40 + [7] * 40}), path, compression="none")
    last_run = bytes([80, 1, 80, 2])
    assert path.read_bytes().count(last_run) == 1
    path.write_bytes(path.read_bytes().replace(last_run, bytes([80, 1, 80, 3])))
    with pytest.raises(PySparkException, match="a page of column n is malformed"):
        spark.read.parquet(str(path)).collect()


def test_a_page_with_the_header_of_another_kind_is_an_error(spark, tmp_path):
    path = tmp_path / "rows.parquet"
    pq.write_table(pa.table({"n": [5, 6]}), path)
    dictionary_page, data_page = b"PAR1\x15\x04", b"PAR1\x15\x00"
    assert path.read_bytes().startswith(dictionary_page)
    path.write_bytes(path.read_bytes().replace(dictionary_page, data_page, 1))
    with pytest.raises(PySparkException, match="Missing V1 data page header"):
        spark.read.parquet(str(path)).collect()


def test_a_sort_with_a_limit_does_not_read_row_groups_after_its_last_row(spark, tmp_path):
    path = tmp_path / "sorted.parquet"
    pq.write_table(pa.table({"text": [f"{n:05}" for n in range(ROWS)]}), path, row_group_size=10_000)
    with open(path, "r+b") as file:
        file.seek(pq.read_metadata(path).row_group(2).column(0).data_page_offset)
        file.write(b"\xff" * 20)
    rows = spark.read.parquet(str(path))

    assert rows.orderBy("text").take(2) == [("00000",), ("00001",)]
    with pytest.raises(PySparkException, match="Parquet error"):
        rows.orderBy("text", ascending=False).take(2)


def test_a_sort_with_a_limit_finds_nulls_ties_and_nan_in_later_row_groups(spark, tmp_path):
    path = tmp_path / "sorted.parquet"
    ids = list(range(ROWS))
    columns = {"id": ids, "missing": [*ids[:-1], None], "tied": [*ids[:-1], 0], "nan": [*(-1.0 * n for n in ids[:-1]), float("nan")]}
    pq.write_table(pa.table(columns), path, row_group_size=10_000)

    for order in "missing", "tied, id DESC", "nan DESC":
        assert spark.sql(f"SELECT id FROM parquet.`{path}` ORDER BY {order} LIMIT 1").collect() == [(ROWS - 1,)], order
