"""Long flat lists in plans, and date patterns in the options of files. The golden corpus has the patterns themselves."""

import pytest

pytestmark = pytest.mark.spark

POLICY = "spark.sql.legacy.timeParserPolicy"


def values(frame):
    return [row[0] for row in frame.collect()]


def test_long_chains_of_conditions_in_sql(spark):
    any_of = " OR ".join(f"id = {2 * i}" for i in range(1500))
    all_of = " AND ".join(f"id <> {2 * i}" for i in range(1500))
    assert values(spark.sql(f"SELECT id FROM range(4) WHERE {any_of} ORDER BY id")) == [0, 2]
    assert values(spark.sql(f"SELECT id FROM range(4) WHERE {all_of} ORDER BY id")) == [1, 3]


def test_long_union_and_case(spark):
    union = " UNION ALL ".join(f"SELECT {i} AS n" for i in range(1100))
    assert values(spark.sql(f"SELECT sum(n) FROM ({union})")) == [sum(range(1100))]
    branches = " ".join(f"WHEN id = {i} THEN {-i}" for i in range(1500))
    assert values(spark.sql(f"SELECT CASE {branches} END FROM range(1499, 1501) ORDER BY id")) == [-1499, None]


@pytest.mark.parametrize(("kind", "line"), [("json", '{"t": "2024-1-2 3:04"}'), ("csv", "2024-1-2 3:04")])
def test_files_follow_the_parser_policy(spark, tmp_path, kind, line):
    (tmp_path / "rows").write_text(line + "\n")

    def read(policy):
        spark.conf.set(POLICY, policy)
        frame = spark.read.format(kind).schema("t TIMESTAMP").option("timestampFormat", "yyyy-MM-dd HH:mm").load(str(tmp_path))
        return values(frame.selectExpr("string(t)"))

    try:
        assert read("CORRECTED") == [None]
        assert read("LEGACY") == ["2024-01-02 03:04:00"]
        with pytest.raises(Exception, match="PARSE_DATETIME_BY_NEW_PARSER"):
            read("EXCEPTION")
    finally:
        spark.conf.unset(POLICY)
