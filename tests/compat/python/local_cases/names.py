"""Generated programs whose last step names columns that were renamed, replaced or dropped, are another DataFrame's, or are misspelled.

A result is the columns and rows of the last DataFrame, or the class of its error.
"""
import random
from dataclasses import dataclass

from pyspark.errors import AnalysisException
from pyspark.sql import Window
from pyspark.sql import functions as F

IS_GENERATED = True
PROGRAMS = 400
SOURCES = {
    "a": (["id", "x", "y"], [(1, 10, 100), (2, 20, None), (3, 30, 300)]),
    "b": (["id", "x", "z"], [(1, 11, 7), (2, None, 8), (4, 41, 9)]),
}
# Self-joins, and the operators that the generator lacks.
EXAMPLES = [
    "l = a.select('id'); f = l.withColumnRenamed('id', 'k').join(a, l['id'] == a['id'])",
    "l = a.where('x > 10'); f = l.join(a.select('id', F.col('x').alias('w')), 'id').select('id', 'w')",
    "g = a.groupBy('id').count(); f = a.join(g, 'id').select(g['count'], 'x')",
    "r = a.where('x > 10'); f = a.where('x < 20').union(r).select(r['x'])",
    "r = a.where('x > 10'); f = r.union(a.where(r['x'] < 20))",
    "r = a.where('x > 10'); f = a.where('x < 30').intersect(r).select(r['x'])",
    "f = a.join(b, 'id', 'left').select(b['id'], a['id'])",
    "f = a.join(b, 'id', 'left').groupBy(b['id']).count().select(b['id'])",
    "f = a.join(b, 'id', 'full').drop(b['x']).where(a['id'].isNull())",
    "f = a.fillna(0).join(b, a['y'] == b['z'])",
    "f = a.localCheckpoint().select(a['x'])",
    "f = a.select('id').distinct().cache().withColumn('x', F.lit(0)).select(a['x'])",
    "f = a.rollup('id').count().select(a['id'])",
    "f = a.groupBy('id').pivot('x').count().select(a['id'])",
    "f = a.unpivot('id', ['x', 'y'], 'k', 'v').select(a['id'], 'v')",
    "f = a.groupBy('id').agg(F.sum('x').alias('x')).where(a['x'] > 10)",
    "f = a.groupBy('id').agg(F.sum('x').alias('s')).orderBy(F.max(a['y']).desc()).limit(1)",
    "f = a.select(F.lit(1).alias('z'), b['z'])",
    "f = a.to(a.select('x', 'id').schema).select(a['x'])",
    "f = a.to(a.select(F.col('x').cast('long')).schema).select(a['x'])",
    "o = a.observe('m', F.count('*')); f = o.where(o['x'] > 10).select(a['y'])",
    "f = a.dropDuplicates(['id']).hint('broadcast').coalesce(1).sample(1.0).select(a['x'])",
    "f = a.select(a.where('x > 10')['*'])",
    "f = a.withColumn('x', F.lit(0)).select(a['*'])",
    "f = a.join(b, a['id'] == b['id']).select(b['*'])",
    "s = a.select(F.struct('x').alias('s')); f = s.withColumn('s', F.struct(F.lit(0).alias('x'))).select(s['s.x'])",
    "f = a.select(a.where('x > 10')['x'])",
    "f = a.drop(a['q'])",
]


@dataclass
class Frame:
    variable: str
    columns: list
    # The sources that it reads. Spark rejects most references after a join of two frames that share one.
    sources: set


class Program:
    def __init__(self, seed):
        self.random = random.Random(seed)
        self.frames = [Frame(name, columns, {name}) for name, (columns, _) in SOURCES.items()]
        self.lines = []
        self.is_last_step = False

    def name(self, frame):
        """A name that the frame has only once, if there is one."""
        unique = [name for name in frame.columns if frame.columns.count(name) == 1]
        return self.random.choice(unique or frame.columns)

    def column(self, frame):
        """The name and the text of a column for a step over `frame`. Only in the last step it may be a mistake."""
        kind = self.random.choice(["related"] * 8 + ["any", "any", "plain", "misspelled"]) if self.is_last_step else "own"
        related = [other for other in self.frames if other.sources & frame.sources]
        owner = frame if kind == "own" else self.random.choice(self.frames if kind == "any" else related)
        name = self.name(owner) + ("q" if kind == "misspelled" else "")
        return name, f"F.col('{name}')" if kind == "plain" else f"{owner.variable}['{name}']"

    def add(self, call, frame, columns, sources=None):
        result = Frame(f"f{len(self.lines)}", columns, sources or frame.sources)
        self.lines.append(f"{result.variable} = {call}")
        self.frames.append(result)

    def change(self, frame):
        """Adds a step that renames, replaces or drops a column, or passes all on."""
        name, columns = self.name(frame), frame.columns
        others = [other for other in columns if other != name]
        renamed = [f"{other}2" if other == name else other for other in columns]
        call, result = self.random.choice([
            (f"withColumnRenamed('{name}', '{name}2')", renamed),
            (f"withColumnRenamed('{name}', '{name}2').withColumnRenamed('{name}2', '{name}')", columns),
            (f"withColumn('{name}', F.col('{name}') + 1)", columns),
            (f"drop('{name}')", others) if others else ("limit(9)", columns),
            (f"select('{name}')", [name]),
            (f"select(F.col('{name}').alias('{name}'))", [name]),
            (f"toDF(*{columns})", columns),
            (f"fillna(0, ['{name}'])", columns),
            (f"replace(1, 5, ['{name}'])", columns),
            (f"groupBy('{name}').count()", [name, "count"]),
            (f"where('{name} > 1')", columns),
            (f"where('{name} > 1').union({frame.variable})", columns),
            (f"dropna(subset=['{name}'])", columns),
            (f"withColumn('e', F.explode(F.array('{name}')))", [*(other for other in columns if other != "e"), "e"]),
            ("alias('t')", columns),
            ("distinct()", columns),
            ("repartition(2)", columns),
            ("transform(through_view)", columns),
        ])
        self.add(f"{frame.variable}.{call}", frame, result)

    def join(self, left):
        unrelated = [other for other in self.frames if not other.sources & left.sources]
        if not unrelated:
            return self.change(left)
        right = self.random.choice(unrelated)
        how = self.random.choice(["inner", "left", "full", "left_semi"])
        keys = [name for name in left.columns if name in right.columns][:1]
        if keys and not self.is_last_step and self.random.random() < 0.5:
            on, columns = keys, [*left.columns, *(name for name in right.columns if name not in keys)]
        else:
            on, columns = f"{self.column(left)[1]} == {self.column(right)[1]}", left.columns + right.columns
        call = f"{left.variable}.join({right.variable}, {on}, '{how}')"
        self.add(call, left, left.columns if how == "left_semi" else columns, left.sources | right.sources)

    def use(self, frame):
        """Adds the last step."""
        _, column = self.column(frame)
        call = self.random.choice([
            f"select({column})",
            f"select({column})",
            f"withColumn('n', {column} + 1)",
            f"withColumn('n', F.count('*').over(Window.partitionBy({column})))",
            f"where({column} > 10)",
            f"where({column} > 10)",
            f"orderBy({column})",
            f"groupBy({column}).count()",
            f"agg(F.max({column}).alias('m'))",
            f"drop({column})",
            f"drop({column})",
        ])
        self.add(f"{frame.variable}.{call}", frame, [])

    def text(self):
        for _ in range(self.random.randint(1, 3)):
            frame = self.random.choice([self.frames[-1]] * 3 + self.frames)
            self.random.choice([self.change, self.change, self.change, self.join])(frame)
        self.is_last_step = True
        frame = self.random.choice([self.frames[-1]] * 4 + self.frames[-2:])
        self.random.choice([self.use, self.use, self.use, self.join])(frame)
        return "; ".join(self.lines)


def through_view(frame):
    frame.createOrReplaceTempView("passed")
    return frame.sparkSession.table("passed")


def result_of(spark, text):
    variables = {"F": F, "Window": Window, "through_view": through_view}
    for name, (columns, rows) in SOURCES.items():
        values = ", ".join(map(str, rows)).replace("None", "NULL")
        variables[name] = spark.sql(f"SELECT * FROM VALUES {values} AS {name}({', '.join(columns)})")
    try:
        exec(text, variables)
        last = variables[text.rpartition("; ")[2].partition(" = ")[0]]
        return last.columns, sorted(map(tuple, last.collect()), key=repr)
    except AnalysisException as error:
        return error.getErrorClass()


def cases(spark):
    for text in dict.fromkeys([*EXAMPLES, *(Program(seed).text() for seed in range(PROGRAMS))]):
        yield text, lambda text=text: result_of(spark, text)
