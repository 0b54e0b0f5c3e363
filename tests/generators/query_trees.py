"""Random trees of operators, and the circumstances in which they run. See whole_queries.py."""

from __future__ import annotations

import dataclasses
import random
from dataclasses import dataclass

import query_operators as operators
from query_expressions import LAMBDA_END, LAMBDA_START, Expressions
from query_operators import COLUMNS, KEY, NUMBERS, UNCHANGED, Bounds, Operator, Page, SortKey, Table, with_value
from query_roots import WRITES, Rows, Totals, Write
from query_tables import HUGE_STORES, KEY_TYPES, STORES, STREAM_STORES, Dataset

PLACES = {"single": 88, "workers": 11, "spilling": 1}
ACTIONS = {"batch": 86, "stream": 11, "write": 3}
LARGE_SHARE = 0.05
# So many consecutive seeds have the same rows, and the same type of s. Tables take longer to write than to query.
SEEDS_PER_VARIANT = 5000
SEEDS_PER_KEY_TYPE = {"tiny": 250, "large": 1250, "huge": 5000}

KINDS = ("project", "filter", "filter", "join", "join", "join", "chain", "semi", "group", "group", "cube", "distinct", "window", "window",
         "moving", "top", "limit", "limit", "sort", "set", "set", "exists", "scalar", "explode", "collect", "tagged", "twice", "cached",
         "first_matches", "labelled", "halves")
STATELESS_KINDS = ("project", "filter", "join", "join", "semi", "exists", "scalar", "explode")
RESULTS = ("aggregated", "unordered", "unordered", "ordered", "ordered", "paged", "paged", "paged", "best_values")
# Steps that programs often take one after the other, and the result that they then often ask for. All other sequences occur too, but more seldom.
IDIOMS = (
    (("totals", "joined_back", "subtotals"), "ordered"),
    (("totals", "share"), "paged"),
    (("extremes",), "best_values"),
    (("totals", "ahead", "ahead"), "paged"),
    (("pinned", "cube"), "ordered"),
    (("collect", "join"), "aggregated"),
    (("join", "tagged"), "aggregated"),
    (("limit",), "ordered"),
    (("group", "group"), "paged"),
    (("window", "window"), "paged"),
    (("join", "join", "filter"), "aggregated"),
    (("set", "group"), "paged"),
)
IDIOM_SHARE = 0.35
ROW_ID = "monotonically_increasing_id()"


@dataclass(frozen=True)
class Case:
    root: Operator
    dataset: Dataset
    place: str
    is_sql: bool
    is_optimized: bool = True

    def is_stream(self) -> bool:
        return reads_stream(self.root)

    def action(self) -> str:
        return "stream" if self.is_stream() else "write" if isinstance(self.root, Write) else "batch"


def reads_stream(tree: Operator) -> bool:
    return any(isinstance(operator, Table) and operator.is_stream for operator in tree.walk())


class Trees(Expressions):
    """Each kind of operator is a method that puts one on the given input."""

    def choose_habits(self, dataset: Dataset) -> None:
        super().choose_habits(dataset)
        self.kinds = self.sample(KINDS, self.one(2, 3, 3, 10))
        self.stores = HUGE_STORES if dataset.size == "huge" else STORES
        self.store = self.choice(self.stores)
        self.is_sql = self.chance(0.6)
        self.id_calls = ["uuid()", ROW_ID]
        # How many operators the second inputs may still have.
        self.spare = self.one(0, 0, 1) if self.is_large else self.one(0, 1, 2, 3)

    def table(self) -> Table:
        store = self.store if self.chance(0.85) else self.choice(self.stores)
        return Table((), self.one(0, 0, 0, 1) if self.is_large else self.one(0, 0, 1, 1, 1, 2), store)

    def stack(self, tree: Operator, kinds: list[str] | tuple[str, ...]) -> Operator:
        for kind in kinds:
            tree = getattr(self, kind)(tree)
        return tree

    def second_input(self) -> Operator:
        size = self.randint(0, self.spare)
        self.spare -= size
        return self.stack(self.table(), self.choices(self.kinds, k=size))

    def two_inputs(self, tree: Operator) -> tuple[Operator, Operator]:
        other = self.second_input()
        return (tree, other) if reads_stream(tree) or self.chance(0.6) else (other, tree)

    def project(self, tree: Operator) -> Operator:
        values = [self.one(f"l.{name}", self.value(), self.computed()) for name in NUMBERS]
        if self.chance(0.05):
            values[self.randrange(len(values))] = LAMBDA_START + self.column() + LAMBDA_END
        key = self.one("l.s", "l.s", "l.s", f"coalesce(l.s, {KEY})", f"CASE WHEN {self.condition()} THEN l.s END")
        return operators.Project((tree,), (*values, key))

    def filter(self, tree: Operator) -> Operator:
        return operators.Filter((tree,), self.condition())

    def pinned(self, tree: Operator) -> Operator:
        """Makes the key constant."""
        return operators.Filter((tree,), f"l.{self.key} = {self.randrange(4)}")

    def joined_values(self) -> tuple[str, ...]:
        sides = self.one("l", "r", "lr", "lr", "lr")
        values = [f"{self.choice(sides)}.{name}" if self.chance(0.75) else self.value(self.choice(sides)) for name in NUMBERS]
        return *values, f"{self.choice(sides)}.s"

    def join(self, tree: Operator) -> Operator:
        inputs = self.two_inputs(tree)
        if not self.is_large and self.chance(0.04):
            return operators.Join(inputs, "CROSS", (), self.joined_values())
        kinds = ["INNER", "INNER", "LEFT", "LEFT"] + ([] if reads_stream(tree) else ["RIGHT", "FULL"])
        return operators.Join(inputs, self.choice(kinds), self.link(), self.joined_values())

    def joined_back(self, tree: Operator) -> Operator:
        """Adds the details of each key from a table."""
        values = with_value(self.key, f"l.{self.key}", tuple(f"r.{name}" for name in COLUMNS))
        return operators.Join((tree, self.table()), self.one("INNER", "LEFT"), (f"l.{self.key} = r.{self.key}",), values)

    def chain(self, tree: Operator) -> Operator:
        first = " AND ".join(self.link()).replace("r.", "m.")
        of_both = f"{self.column('r')} = {self.column('l')} {self.one('+', '-')} {self.column('m')}"
        second = self.one(self.equal_keys(), self.equal_keys().replace("l.", "m."))
        second += self.one("", f" AND {of_both}", f" AND {self.pair(self.comparison()).replace('l.', 'm.')}")
        left_kind, right_kind = self.choices(["INNER", "INNER", "INNER", "INNER", "LEFT", "RIGHT", "FULL"], k=2)
        values = tuple(f"{self.choice('lmr')}.{name}" for name in COLUMNS)
        return operators.JoinChain((tree, self.second_input(), self.table()), (left_kind, right_kind), (first, second), values)

    def semi(self, tree: Operator) -> Operator:
        return operators.Join(self.two_inputs(tree), self.one("SEMI", "ANTI"), self.link(), UNCHANGED)

    def grouped_values(self, tree: Operator, keys: tuple[str, ...]) -> tuple[str, ...]:
        values = [f"l.{name}" if name in keys else self.call(may_be_distinct=not reads_stream(tree)) for name in NUMBERS]
        return *values, "l.s" if "s" in keys else self.one("max(l.s)", "min(l.s)")

    def group(self, tree: Operator) -> Operator:
        keys = self.keys(self.one(0, 1, 1, 1, 1, 1, 2, 2, 2, 3))
        return operators.Group((tree,), keys, self.grouped_values(tree, keys))

    def totals(self, tree: Operator) -> Operator:
        return operators.Group((tree,), (self.key,), self.grouped_values(tree, (self.key,)))

    def extremes(self, tree: Operator) -> Operator:
        function = self.one("min", "max", "max")
        return operators.Group((tree,), (self.key,), tuple(f"l.{name}" if name == self.key else f"{function}(l.{name})" for name in COLUMNS))

    def subtotals(self, tree: Operator) -> Operator:
        keys = (self.key, self.measure)
        return operators.Group((tree,), keys, self.grouped_values(tree, keys))

    def cube(self, tree: Operator) -> Operator:
        keys = self.keys(self.one(1, 2, 2, 2, 3))
        values = self.grouped_values(tree, keys)
        if self.measure not in keys and self.chance(0.2):
            values = with_value(self.measure, f"CAST(grouping(l.{keys[0]}) AS BIGINT)", values)
        if self.chance(0.25):
            sets = [keys, *(tuple(self.sample(keys, self.randrange(len(keys)))) for _ in range(self.one(1, 2)))]
            return operators.Group((tree,), keys, values, "GROUPING SETS", tuple(self.sample(sets, len(sets))))
        return operators.Group((tree,), keys, values, self.one("ROLLUP", "CUBE"))

    def labelled(self, tree: Operator) -> Operator:
        keys = self.keys(self.one(1, 2))
        return operators.LabelledRollup((tree,), keys, self.grouped_values(tree, keys), self.one(0, 1))

    def distinct(self, tree: Operator) -> Operator:
        # As in Spark, the state of a stream tells 0.0 from -0.0 when it drops duplicates.
        columns = NUMBERS if reads_stream(tree) and self.dataset.key.has_equal_values() else COLUMNS
        if columns == COLUMNS and self.chance(0.5):
            return operators.Distinct((tree,))
        first = self.one(self.key, self.measure)
        keys = tuple(dict.fromkeys([first, *self.sample(columns, self.one(0, 0, 1, 2))]))
        values = [f"l.{name if name in keys else first}" for name in NUMBERS]
        return operators.Distinct((tree,), keys, (*values, "l.s" if "s" in keys else KEY))

    def partition(self) -> tuple[str, ...]:
        return self.usual_partition if self.chance(self.habit_share) else self.keys(self.one(0, 1, 1, 2))

    def window_call(self) -> str:
        if self.chance(0.15):
            return "count(*)"
        return f"{self.one('sum', 'sum', 'min', 'max', 'count')}({self.one(f'l.{self.measure}', self.value())})"

    def window(self, tree: Operator) -> Operator:
        whole = operators.Window((tree,), self.target(), self.window_call(), self.partition(), ())
        order = self.order()
        kind = self.one("whole", "whole", "whole", "running", "range", "rank", "rank", "moving")
        if kind == "running":
            return dataclasses.replace(whole, order=order)
        if kind == "range":
            return dataclasses.replace(whole, order=self.order(NUMBERS)[:1], bounds=self.range_bounds())
        if kind == "rank":
            return dataclasses.replace(whole, order=order, call=self.one("row_number()", "rank()", "dense_rank()", "ntile(3)"))
        return whole if kind == "whole" else self.moving(tree)

    def moving(self, tree: Operator) -> Operator:
        """A window function of the neighbouring rows."""
        frame = operators.Window((tree,), self.target(), self.window_call(), self.partition(), self.order(), self.row_bounds())
        argument = self.one(f"l.{self.measure}", self.column())
        kind = self.one("frame", "frame", "shift", "pick")
        if kind == "shift":
            call = f"{self.one('lag', 'lead', 'lead')}({argument}, {self.one(1, 1, 2)})"
            return dataclasses.replace(frame, call=call, bounds=None, ignores_nulls=self.chance(0.3))
        if kind == "pick":
            call = self.one(f"first_value({argument})", f"last_value({argument})", f"nth_value({argument}, 2)")
            return dataclasses.replace(frame, call=call, ignores_nulls=self.chance(0.5))
        return frame

    def share(self, tree: Operator) -> Operator:
        """A total beside each row."""
        return operators.Window((tree,), self.target(), self.one("count(*)", self.window_call()), self.partition(), ())

    def ahead(self, tree: Operator) -> Operator:
        """A window function of the following rows."""
        window = operators.Window((tree,), self.measure, f"lead(l.{self.measure}, {self.one(1, 2)})", self.partition(), self.usual_order[:1])
        moving_sum = dataclasses.replace(window, call=f"sum(l.{self.measure})", bounds=Bounds("ROWS", self.one(-1, 0), self.one(1, 2, 3)))
        return self.one(window, moving_sum, moving_sum)

    def top(self, tree: Operator) -> Operator:
        """The first rows of each group."""
        column = self.target()
        call = self.one("row_number()", "row_number()", "rank()", "dense_rank()")
        ranked = operators.Window((tree,), column, call, self.keys(self.one(0, 1, 1, 2)), self.order())
        return operators.Filter((ranked,), f"l.{column} {self.one('= 1', '<= 2', '< 4', '= 2')}")

    def limit(self, tree: Operator) -> Operator:
        is_cached = not self.is_sql and not reads_stream(tree) and self.chance(0.2)
        # A stream can have no offset.
        page = Page(self.one(1, 3, 12)) if reads_stream(tree) else self.page()
        return operators.Limit((tree,), self.order(), page, is_cached)

    def sort(self, tree: Operator) -> Operator:
        return operators.Sort((tree,), self.order(), self.one(0, 0, 0, 1, 3))

    def set(self, tree: Operator) -> Operator:
        return operators.SetOperation(self.two_inputs(tree), self.one("UNION ALL", "UNION ALL", *operators.SET_METHODS))

    def existence_test(self) -> str:
        negation = self.one("", "NOT ")
        if self.chance(0.5):
            test = f"{negation}EXISTS (SELECT 1 FROM {{}} r WHERE {' AND '.join(self.link())})"
        else:
            correlation = "" if self.is_large else self.one("", "", " WHERE l.s = r.s")
            test = f"{self.column()} {negation}IN (SELECT {self.column('r')} FROM {{}} r{correlation})"
        return test + (f" OR {self.condition()}" if self.chance(0.3) else "")

    def exists(self, tree: Operator) -> Operator:
        return operators.Subquery(self.two_inputs(tree), self.existence_test())

    def first_matches(self, tree: Operator) -> Operator:
        return operators.FirstMatches(self.two_inputs(tree), self.order(), self.page(), test=self.existence_test())

    def scalar(self, tree: Operator) -> Operator:
        link = "l.a = r.a" if reads_stream(tree) else " AND ".join(self.link())
        value = f"(SELECT {self.call('r')} FROM {{}} r{self.one('', f' WHERE {link}')})"
        if self.chance(0.5):
            return operators.Subquery(self.two_inputs(tree), value, self.target())
        return operators.Subquery(self.two_inputs(tree), f"{self.column()} {self.comparison()} {value}")

    def explode(self, tree: Operator) -> Operator:
        column, position = self.sample(NUMBERS, 2)
        elements = tuple(self.value() for _ in range(self.one(1, 2, 2, 3)))
        return operators.Explode((tree,), column, elements, None, self.one(None, None, position), self.chance(0.3))

    def collect(self, tree: Operator) -> Operator:
        """Collects the values of each group, and explodes them again."""
        key = self.keys(1)[0]
        column, position = self.sample([name for name in NUMBERS if name != key], 2)
        return operators.Explode((tree,), column, (self.value(),), key, self.one(None, None, position), self.chance(0.3))

    def tagged(self, tree: Operator) -> Operator:
        return operators.Tagged((tree,), self.choice(self.id_calls)) if self.id_calls else tree

    def halves(self, tree: Operator) -> Operator:
        # A stream has new seeds in each batch. Spilling changes the order of rows, and so do groups by `uuid()`.
        is_repeatable = ROW_ID in self.id_calls and self.dataset.size != "huge"
        has_new_ids = any(isinstance(operator, operators.Tagged) for operator in tree.walk())
        return operators.Halves((tree,)) if is_repeatable and not has_new_ids else tree

    def twice(self, tree: Operator) -> Operator:
        """Combines a common table expression with itself."""
        shared = operators.Shared((tree,))
        if reads_stream(tree):
            inputs = (shared, self.filter(shared))
            join = operators.Join(inputs, "INNER", ("l.a = r.a",), self.joined_values())
            return self.one(join, operators.SetOperation(inputs, "UNION ALL"))
        other = self.stack(shared, [self.one("filter", "group", "project", "limit", "window")])
        combined = self.stack(self.table(), [self.one("join", "join", "semi", "set", "exists", "scalar")])
        return dataclasses.replace(combined, inputs=self.one((shared, other), (other, shared)))

    def cached(self, tree: Operator) -> Operator:
        return operators.Cached((tree,))

    def body(self) -> Operator:
        size = self.one(0, 0, 0, 1, 1, 2) if self.is_large else self.one(1, 1, 2, 2, 3, 4)
        return self.stack(self.table(), self.choices(self.kinds, k=size))

    def result_columns(self) -> tuple[str, ...]:
        """Mostly few, since the rules that prune the others enable further rules."""
        if self.chance(self.habit_share - 0.2):
            return self.key, self.measure
        return tuple(self.sample(COLUMNS, self.randint(1, 4)))

    def aggregated(self, tree: Operator) -> Operator:
        if isinstance(tree, Table) and self.chance(0.5):
            # The statistics of files can answer these, or skip files.
            return Totals((tree,), tuple(f"{self.one('min', 'max')}({self.value()})" for _ in range(self.one(1, 2, 3, 4))))
        if self.chance(0.3):
            return Totals((tree,), ("count(*)",))
        return Totals((tree,), tuple(self.call() for _ in range(self.one(1, 2, 2, 3, 3))))

    def unordered(self, tree: Operator) -> Rows:
        return Rows((tree,), self.result_columns(), self.chance(0.2))

    def ordered(self, tree: Operator) -> Rows:
        rows = self.unordered(tree)
        return dataclasses.replace(rows, order=self.order(rows.columns))

    def paged(self, tree: Operator) -> Operator:
        return dataclasses.replace(self.ordered(tree), page=self.page())

    def best_values(self, tree: Operator) -> Operator:
        key = self.one(self.sort_key(self.measure), SortKey(self.measure, is_descending=True, nulls_first=False))
        return Rows((tree,), (self.measure,), True, (key,), Page(self.one(2, 3, 5)))

    def batch(self) -> Operator:
        if self.chance(IDIOM_SHARE):
            steps, result = self.choice(IDIOMS)
            self.habit_share = 0.9
            before = self.choices(self.kinds, k=self.one(0, 0, 0, 1))
            after = self.choices(self.kinds, k=self.one(0, 0, 0, 1))
            tree = self.stack(self.table(), [*before, *steps, *after])
        else:
            tree = self.body()
            result = "aggregated" if isinstance(tree, Table) else self.choice(RESULTS)
        return self.stack(tree, [result if self.chance(0.75) else self.choice(RESULTS)])

    def write(self) -> Operator:
        kind = self.choice(WRITES)
        if kind != "insert":
            # As in Spark, these statements must be deterministic.
            self.id_calls.clear()
        formats = ["delta", "iceberg"] + (["parquet"] if kind == "insert" else [])
        return Write((self.body(), Table((), 1, "parquet")), kind, self.choice(formats), self.key)

    def stream(self) -> Operator:
        """At most one operator has state. The other inputs are tables with any operators."""
        self.id_calls.remove(ROW_ID)
        source = Table((), 0, self.choice(STREAM_STORES), is_stream=True)
        tree = self.stack(source, self.choices(STATELESS_KINDS, k=self.one(0, 1, 1) if self.is_large else self.one(1, 1, 2, 3)))
        stateful = self.one("", "", "group", "group", "cube", "distinct", "twice")
        if stateful == "distinct":
            # Spark takes the DISTINCT of SQL for an aggregation.
            self.is_sql = False
        if stateful:
            later = ["project", "filter"] + (["limit"] if stateful in ("group", "cube") else ["join", "explode"])
            tree = self.stack(tree, [stateful, *self.choices(later, k=self.one(0, 0, 1))])
        return Rows((tree,), self.result_columns())


def weighted(chance: random.Random, weights: dict[str, int]) -> str:
    return chance.choices(list(weights), list(weights.values()))[0]


def generate(seed: int, attempt: int, place: str | None = None, action: str | None = None) -> Case:
    """Attempts differ only in their tree. The arguments replace the seed's own place and action."""
    chance = random.Random(seed)
    own_place = weighted(chance, PLACES)
    own_action = weighted(chance, ACTIONS)
    place = place or own_place
    size = "huge" if place == "spilling" else "large" if chance.random() < LARGE_SHARE else "tiny"
    key_type = list(KEY_TYPES)[seed // SEEDS_PER_KEY_TYPE[size] % len(KEY_TYPES)]
    dataset = Dataset(size, key_type, seed // SEEDS_PER_VARIANT)

    trees = Trees(f"{seed} {attempt}")
    trees.choose_habits(dataset)
    root = getattr(trees, action or own_action)()
    return Case(root, dataset, place, trees.is_sql or isinstance(root, Write))
