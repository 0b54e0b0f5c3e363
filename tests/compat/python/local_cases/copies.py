"""Functions and programs that change the values of RDDs, broadcasts and closures; accumulators; the contexts of tasks."""
from pyspark import AccumulatorParam, TaskContext, cloudpickle
from pyspark.sql import functions as F

IS_GENERATED = False


def raised(order):
    order["price"] += 1
    return order


def function_changes_its_row(spark, sc):
    orders = [{"price": 1}, {"price": 5}]
    rows = sc.parallelize(orders, 2)
    once, twice = rows.map(raised), rows.map(raised).map(raised)
    return once.count(), once.collect(), twice.first(), twice.collect(), rows.collect(), orders


def program_changes_its_rows(spark, sc):
    orders = [{"price": 1}]
    rows = sc.parallelize(orders, 1)
    raised(orders[0]), raised(rows.collect()[0]), raised(rows.first()), raised(next(rows.toLocalIterator())), raised(rows.glom().first()[0])
    return rows.collect()


def cached_rows_are_changed(spark, sc):
    rows = sc.parallelize([{"price": 1}], 1).map(raised).cache()
    raised(rows.collect()[0])
    return rows.map(raised).collect(), rows.collect()


def function_changes_its_closure(spark, sc):
    seen = []
    rows = sc.parallelize(range(4), 2)
    rows.foreach(seen.append)
    spark.range(2).foreach(lambda row: seen.append(row))
    spark.range(2).foreachPartition(lambda rows: seen.extend(rows))
    counted = rows.map(lambda n: seen.append(n) or len(seen))
    return counted.collect(), counted.collect(), seen


def program_changes_a_closure(spark, sc):
    step = [1]
    rows = sc.parallelize([0], 1).map(lambda n: n + step[0])
    step[0] = 2
    first = rows.collect()
    step[0] = 3
    return first, rows.collect(), rows.first(), rows.map(str).collect()


def objects_keep_their_class(spark, sc):
    class Order:
        pass

    order = Order()
    order.price = 1
    sc.parallelize([order], 1).foreach(lambda it: setattr(it, "price", 2))
    back = sc.parallelize([order], 1).map(lambda it: it).first()
    return type(back) is Order, back is order, back.price, order.price


def broadcast_is_a_copy(spark, sc):
    rates = {"NO": [1]}
    shared = sc.broadcast(rates)
    rates["NO"].append(2)
    shared.value["NO"].append(3)
    sc.parallelize([0], 1).map(lambda _: shared.value["NO"]).first().append(4)
    in_udf = spark.range(1).select(F.udf(lambda _: str(shared.value))("id")).first()[0]
    return shared.value, sc.parallelize([0], 1).map(lambda _: shared.value).collect(), in_udf, rates


def local_rows_are_a_copy(spark, sc):
    rows = [([1], {"a": 1})]
    frame = spark.createDataFrame(rows, "l array<int>, m map<string, int>")
    rows[0][0].append(2)
    frame.rdd.foreach(lambda row: row.l.append(3))
    frame.first().m["b"] = 2
    return frame.rdd.collect()


def accumulators_count_each_action(spark, sc):
    count, total = sc.accumulator(0), sc.accumulator(0.5)
    rows = sc.parallelize(range(4), 2).map(lambda n: count.add(1) or total.add(n))
    seen = [count.value, rows.count(), count.value, len(rows.collect()), count.value, rows.first(), count.value]
    rows.cache().count(), rows.count()
    count += 100
    return seen, count.value, total.value, str(count)


def accumulator_of_lists(spark, sc):
    class Lists(AccumulatorParam):
        def zero(self, value):
            return []

        def addInPlace(self, first, second):
            first.extend(second)
            return first

    ids = sc.accumulator([9], Lists())
    spark.range(3).foreachPartition(lambda rows: ids.add([row.id for row in rows]))
    spark.range(3, 5).select(F.udf(lambda n: ids.add([n]))("id")).collect()
    return sorted(ids.value)


def accumulator_in_a_udf(spark, sc):
    count = sc.accumulator(10)

    def counted(n):
        nonlocal count
        count += 1
        return n

    spark.range(5).select(F.udf(counted, "long")("id")).collect()
    return count.value


def accumulator_of_a_failed_task(spark, sc):
    count = sc.accumulator(0)
    try:
        sc.parallelize([1, 0], 1).foreach(lambda n: count.add(1 // n))
    except Exception:
        return count.value


def accumulator_is_read_in_a_task(spark, sc):
    count = sc.accumulator(0)
    return sc.parallelize([1], 1).map(lambda _: count.value).collect()


def accumulator_without_a_parameter(spark, sc):
    return sc.accumulator("text")


def function_yields_one_row_again(spark, sc):
    rows = sc.parallelize([{"price": 0}], 1).flatMap(lambda order: (raised(order) for _ in range(3)))
    return [[row.price for row in frame.collect()] for frame in (rows.toDF(), spark.read.json(rows))]


def zero_of_an_accumulator_is_its_value(spark, sc):
    class Lists(AccumulatorParam):
        def zero(self, value):
            return value

        def addInPlace(self, first, second):
            return first + second

    ids = sc.accumulator([], Lists())
    sc.parallelize(range(3), 3).foreach(lambda n: ids.add([n]))
    return sorted(ids.value)


def context_of_a_task(spark, sc):
    def described(rows):
        task = TaskContext.get()
        return [(task.partitionId(), task.attemptNumber(), task.cpus(), task.resources(), task.getLocalProperty("team"), task.getLocalProperty("x"))]

    sc.setLocalProperty("team", "a")
    tasks = spark.range(0, 4, 1, 2).rdd.mapPartitions(described).collect()
    ids = sc.parallelize(range(2), 2).map(lambda _: (TaskContext.get().stageId(), TaskContext.get().taskAttemptId())).collect()
    return tasks, [len(set(column)) for column in zip(*ids)], TaskContext.get()


def stop_iteration_in_a_function(spark, sc):
    return sc.parallelize([1, 2], 1).map(lambda _: next(iter([]))).collect()


def cases(spark):
    # Spark's workers cannot import this module.
    cloudpickle.register_pickle_by_value(__import__(__name__))
    for name, case in list(globals().items()):
        if getattr(case, "__module__", None) == __name__ and case not in (cases, raised):
            yield name, lambda case=case: case(spark, spark.sparkContext)
