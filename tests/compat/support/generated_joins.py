"""Generates joins, and compares their rows with those of a nested loop in Python."""
import operator
import random

# The tables have numbers from 0 to 29. Each of these expressions keeps their order.
TYPES = ["@", "tinyint(@)", "(@ - 15) * 500000000000000000", "CASE @ WHEN 0 THEN -9223372036854775808 WHEN 29 THEN 9223372036854775807 ELSE @ END",
         "CASE @ WHEN 29 THEN double('NaN') WHEN 28 THEN double('inf') ELSE (@ - 9) / 4 * if(@ = 9 AND id % 2 = 0, -1, 1) END", "float(@ - 9)",
         "cast(@ / 4 AS decimal(6, 2))", "cast(@ - 9 AS decimal(2)) * 1000000000000000000000BD", "date_from_unix_date(@)", "timestamp_seconds(@)",
         "lpad(@, 2, '0')", "concat('a string that is long ', lpad(@, 2, '0'))", "array(@)"]
NESTED = len(TYPES) - 1
OPERATORS = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge, "<>": operator.ne, "=": operator.eq}
KINDS = ["INNER", "LEFT", "RIGHT", "FULL", "SEMI", "ANTI", "MARK"]
SIZES = {"l": 160, "r": 110}


def table(chance, size):
    """`k` is frequent and `u` unique. `a` and `b` are the ends of short intervals."""
    def value(number):
        return None if chance.random() < 0.08 else number

    starts = [chance.randrange(30) for _ in range(size)]
    return [{"id": at, "k": value(chance.choice([1, 1, 1, 2, 29])), "u": at * 7 % size if at * 7 % size < 30 else None, "a": value(start),
             "b": value(min(29, start + chance.choice([0, 1, 2, 9]))), "c": value(chance.randrange(30))} for at, start in enumerate(starts)]


def create_tables(spark, folder, padding):
    """Each table is stored in small batches as parquet, which has statistics, and as JSON, which has none."""
    tables = {name: table(random.Random(size), size) for name, size in SIZES.items()}
    for name, rows in tables.items():
        frame = spark.createDataFrame([tuple(row.values()) for row in rows], ", ".join(f"{column} int" for column in rows[0]))
        frame = frame.coalesce(1).selectExpr("*", f"concat(id, repeat('x', {padding})) AS padding")
        for format in "parquet", "json":
            frame.write.save(f"{folder}/{format}_{name}", format, maxRecordsPerFile=20, compression="none")
            spark.read.load(f"{folder}/{format}_{name}", format, frame.schema).createOrReplaceTempView(f"{format}_{name}")
    return tables


def comparison(chance, left, symbol, right):
    """The SQL and the function of a condition, in which either side may come first."""
    def test(x, y):
        return x[left] is not None and y[right] is not None and OPERATORS[symbol](x[left], y[right])

    mirrored = symbol if symbol == "<>" else symbol.translate(str.maketrans("<>", "><"))
    return chance.choice([f"l.{left} {symbol} r.{right}", f"r.{right} {mirrored} l.{left}"]), test


def exempting(condition, side, column):
    return f"({side}.{column} IS NULL OR {condition[0]})", lambda x, y: (x if side == "l" else y)[column] is None or condition[1](x, y)


def conditions(chance):
    def less():
        return chance.choice(["<", "<="])

    def more():
        return chance.choice([">", ">="])

    one = (chance.choice("abc"), chance.choice([less(), more()]), chance.choice("abc"))
    shapes = [[("c", more(), "a"), ("c", less(), "b")], [("a", less(), "c"), ("b", more(), "c")], [("a", less(), "b"), ("b", more(), "a")],
              [one], [one, ("c", less(), "c")], [("a", less(), "b"), ("b", more(), "a"), one], [("a", "<>", "a")], [("a", "<>", "a")], []]
    found = []
    for left, symbol, right in chance.choice(shapes):
        condition = comparison(chance, left, symbol, right)
        found.append(exempting(condition, *chance.choice([("l", left), ("r", right)])) if chance.random() < 0.2 else condition)

    keys = chance.choice([[], [], [], ["k"], ["k"], ["u"], ["k", "c"]]) or ([] if found else ["k"])
    if keys and chance.random() < 0.25:
        found += [(f"l.{key} <=> r.{key}", lambda x, y, key=key: x[key] == y[key]) for key in keys]
    else:
        found += [comparison(chance, key, "=", key) for key in keys]
    further = [("(l.id + r.id) % 5 = 0", lambda x, y: (x["id"] + y["id"]) % 5 == 0), ("l.id + 3 > r.id * 2", lambda x, y: x["id"] + 3 > y["id"] * 2)]
    return found + chance.sample(further, chance.choice([0, 0, 1]))


def expected_rows(kind, left, right, tests):
    matches = [[y["id"] for y in right if all(test(x, y) for test in tests)] for x in left]
    if kind in ("SEMI", "ANTI", "MARK"):
        return [(x["id"], bool(own) if kind == "MARK" else None) for x, own in zip(left, matches) if kind == "MARK" or bool(own) == (kind == "SEMI")]
    rows = [(x["id"], id) for x, own in zip(left, matches) for id in own or [None] * (kind in ("LEFT", "FULL"))]
    matched = {id for own in matches for id in own}
    return rows + [(None, y["id"]) for y in right if kind in ("RIGHT", "FULL") and y["id"] not in matched]


def check_join(spark, tables, seed, is_padded):
    """Returns the plan."""
    chance = random.Random(seed)
    kind, format, typed = KINDS[seed % len(KINDS)], chance.choice(["parquet", "json"]), chance.randrange(len(TYPES))
    texts, tests = zip(*conditions(chance))
    names, counts = chance.sample("lr", 2), [chance.choice([999] * (30 if is_padded else 8) + [0, 1, 40]) for _ in range(2)]
    value = f"if(@ IS NULL, NULL, {TYPES[typed]})" if typed == NESTED else TYPES[typed]
    columns = ", ".join(f"{value.replace('@', column)} AS {column}" for column in "kuabc")
    left, right = (f"(SELECT id, padding, {columns} FROM {format}_{name} WHERE id < {count}) {alias}"
                   for name, count, alias in zip(names, counts, "lr"))

    condition = " AND ".join([*texts, *["(l.padding = r.padding) = (l.id = r.id)"] * is_padded])
    query = f"SELECT l.id, {'NULL' if kind in ('SEMI', 'ANTI') else 'r.id'} FROM {left} {kind} JOIN {right} ON {condition}"
    if kind == "MARK":
        query = f"SELECT l.id, EXISTS (SELECT * FROM {right} WHERE {condition}) FROM {left}"
    spark.conf.set("spark.sql.ansi.enabled", chance.choice(["true", "false"]))
    frame = spark.sql(query)
    expected = expected_rows(kind, *(tables[name][:count] for name, count in zip(names, counts)), tests)
    assert sorted(map(tuple, frame.collect()), key=repr) == sorted(expected, key=repr), f"seed {seed}: {query}"
    return frame._explain_string()
