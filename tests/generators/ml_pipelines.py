"""Pipelines of pyspark.ml that Spark trains and saves. Spark and Andiron load them, and score rows with nulls, NaN and unseen values.

The cases depend on the major version of PySpark. Spark's answer includes the saved files, which `replayed` gives to Andiron.
"""

from __future__ import annotations

import base64
import decimal
import functools
import importlib
import math
import pathlib
import random
import re
import sys
from collections.abc import Callable, Mapping
from typing import Any

import pyspark
from harness import HERE, Difference, error_class, speed_up

MAJOR = int(pyspark.__version__.partition(".")[0])
NAME, CASES, SAMPLE = f"ml_pipelines/spark-{MAJOR}", 260, range(40)
SPARK_SETTINGS = {"spark.sql.extensions": "", "spark.sql.codegen.wholeStage": "false", "spark.sql.codegen.factoryMode": "NO_CODEGEN",
                  "spark.sql.artifact.isolation.enabled": "false"}
TOLERANCE, NAN, INFINITY = 1e-9, float("nan"), float("inf")
COLUMNS = "id int, a double, b double, n int, f float, flag boolean, s string, t string, text string, label double, target double, kind string"
WORDS = "the The a of and I spark Kafka stream log naïve ÄRGER İstanbul ΟΔΟΣ 日本語 😀 don't x1 42 - offsets topic der und".split()
SEPARATORS = [" ", " ", " ", " ", "  ", "\t", ", ", "\n", ".", "\u00a0"]
ATTRIBUTES = """labels labelsArray categorySizes std mean originalMin originalMax surrogateDF categoryMaps vocabulary idf docFreq numDocs numFeatures
    numClasses coefficients intercept coefficientMatrix interceptVector scale pi theta sigma featureImportances numNodes depth toDebugString
    getNumTrees treeWeights totalNumNodes hasSummary rank userFactors itemFactors""".split()
MODULES = ("feature", "classification", "regression", "clustering", "recommendation", "evaluation", "tuning")
KNOWN = {
    r"\S+rows.error: Spark FAILED_EXECUTE_UDF, Andiron USER_RAISED_EXCEPTION": "Spark reports the first row that fails, Andiron the first stage",
    r"\S+rows.error: Spark UNCLASSIFIED, Andiron USER_RAISED_EXCEPTION": "Spark 3.5 has no class for an invalid id of ALS"}
Stage = tuple[str, dict[str, Any]]


def some(rng: random.Random, **choices: list[Any]) -> dict[str, Any]:
    """Leaves about a third of the parameters at their defaults."""
    return {name: rng.choice(values) for name, values in choices.items() if rng.random() < 0.7}


def columns(rng: random.Random, inputs: list[str], suffix: str) -> dict[str, Any]:
    if len(inputs) == 1 and rng.random() < 0.7:
        return {"inputCol": inputs[0], "outputCol": inputs[0] + suffix}
    return {"inputCols": inputs, "outputCols": [name + suffix for name in inputs]}


def tabular_stages(rng: random.Random) -> tuple[list[Stage], str]:
    stages: list[Stage] = []
    inputs = rng.sample(["a", "b", "n", "f", "flag"], rng.randint(1, 4))
    lenient = rng.random() < 0.7

    def invalid(*others: str) -> dict[str, Any]:
        return {"handleInvalid": rng.choice(others)} if lenient else some(rng, handleInvalid=["error", *others])

    if rng.random() < 0.4:
        imputed = rng.sample(["a", "n", "f"], rng.randint(1, 2))
        stages.append(("Imputer", columns(rng, imputed, "_filled") | some(rng, strategy=["mean", "median", "mode"], missingValue=[NAN, 0.0, 1.0])))
        inputs = [name for name in inputs if name not in imputed] + [name + "_filled" for name in imputed]
    if rng.random() < 0.75:
        indexed = rng.sample(["s", "t", "n"], rng.randint(1, 2))
        order = some(rng, stringOrderType=["frequencyDesc", "frequencyAsc", "alphabetDesc", "alphabetAsc"])
        stages.append(("StringIndexer", columns(rng, indexed, "_index") | order | invalid("keep", "skip")))
        inputs += [name + "_index" for name in indexed]
    if rng.random() < 0.35:
        inner = sorted({rng.choice([-1.0, 0.0, 0.5, rng.uniform(-2, 2)]) for _ in range(3)})
        splits = rng.choice([[-INFINITY, *inner, INFINITY], [-4.0, *inner, 4.0]])
        names = columns(rng, rng.sample(["a", "b"], rng.randint(1, 2)), "_bin")
        given = {"splits": splits} if "inputCol" in names else {"splitsArray": [splits] * len(names["inputCols"])}
        stages.append(("Bucketizer", names | given | invalid("keep", "skip")))
        inputs += names.get("outputCols") or [names["outputCol"]]
    encoded = [name for name in inputs if (name.endswith(("_index", "_bin")) or name == "n") and rng.random() < 0.6]
    if encoded:
        stages.append(("OneHotEncoder", columns(rng, encoded, "_hot") | some(rng, dropLast=[True, False]) | invalid("keep")))
        inputs = [name + "_hot" if name in encoded else name for name in inputs]
    assembly = invalid("keep", "skip")
    if rng.random() < 0.5:
        if assembly.get("handleInvalid") == "keep" or rng.random() < 0.3:
            stages.append(("VectorSizeHint", {"inputCol": "v", "size": 6} | invalid("skip", "optimistic")))
        inputs.insert(rng.randint(0, len(inputs)), "v")
    if rng.random() < 0.08:
        stages, column = [], "v"
    else:
        stages.append(("VectorAssembler", {"inputCols": inputs, "outputCol": "assembled"} | assembly))
        column = "assembled"

    scalers = {
        "StandardScaler": some(rng, withMean=[True, False], withStd=[True, False]),
        "MinMaxScaler": some(rng, min=[0.0, -1.0, 0.25], max=[1.0, 5.0]),
        "Normalizer": some(rng, p=[1.0, 2.0, 3.5, INFINITY]),
        "VectorIndexer": {"maxCategories": rng.choice([2, 4, 8])} | invalid("keep", "skip")}
    for name in rng.sample(list(scalers), rng.choice([0, 0, 1, 1, 2])):
        stages.append((name, {"inputCol": column, "outputCol": name.lower()} | scalers[name]))
        column = name.lower()
    return stages, column


def text_stages(rng: random.Random) -> tuple[list[Stage], str]:
    gaps, pattern = rng.choice([(True, r"\s+"), (True, r"\W"), (True, r"[,.\s]+"), (False, r"\p{L}+"), (False, r"\w*"), (False, r"(?U)\b\w{2,}")])
    patterned = rng.choice([{}, {"gaps": gaps, "pattern": pattern}]) | some(rng, minTokenLength=[0, 1, 2, 3], toLowercase=[True, False])
    chain = [rng.choice([("Tokenizer", {}), ("RegexTokenizer", patterned), ("RegexTokenizer", patterned)])]
    if rng.random() < 0.6:
        chain.append(("StopWordsRemover", some(rng, caseSensitive=[True, False], locale=["en_US", "en_US", "tr", "de"])
                      | rng.choice([{}, {"stopWords": rng.sample(WORDS, 6)}])))
    if rng.random() < 0.25:
        chain.append(("NGram", some(rng, n=[1, 2, 3])))
    counted = some(rng, vocabSize=[5, 40], minTF=[1.0, 2.0, 0.2], binary=[True, False])
    hashed = {"numFeatures": rng.choice([7, 32, 100])} | some(rng, binary=[True, False])
    chain.append(rng.choice([("CountVectorizer", counted), ("HashingTF", hashed)]))
    if rng.random() < 0.6:
        chain.append(("IDF", some(rng, minDocFreq=[0, 3, 10])))
    if rng.random() < 0.2:
        chain.append(("Normalizer", {}))
    names = ["text", *(name.lower() for name, _ in chain)]
    return [(name, {"inputCol": names[i], "outputCol": names[i + 1]} | params) for i, (name, params) in enumerate(chain)], names[-1]


def predictor(rng: random.Random, classes: int, is_text: bool) -> tuple[Stage, dict[str, Any]]:
    """An estimator, and the parameters that the program changes after it has loaded the model."""
    tree = {"seed": rng.randrange(99), "maxDepth": rng.choice([0, 2, 3, 5])}
    linear = {"maxIter": rng.choice([2, 6])} | some(rng, regParam=[0.0, 0.05, 0.3], fitIntercept=[True, False])
    elastic, forest = linear | some(rng, elasticNetParam=[0.0, 0.5, 1.0]), tree | {"numTrees": rng.choice([1, 3, 7])}
    boosted = tree | {"maxDepth": rng.choice([1, 3]), "maxIter": rng.choice([1, 3])}
    gini = some(rng, impurity=["gini", "entropy"])
    estimators: dict[str, dict[str, Any]] = {
        "LogisticRegression": elastic | some(rng, family=["auto", "multinomial"]),
        "DecisionTreeClassifier": tree | gini, "RandomForestClassifier": forest | gini,
        "NaiveBayes": {"modelType": rng.choice(["multinomial", "complement", "bernoulli"] if is_text else ["gaussian"])},
        "LinearRegression": elastic, "DecisionTreeRegressor": tree, "RandomForestRegressor": forest, "GBTRegressor": boosted,
        "KMeans": {"k": rng.choice([2, 4]), "maxIter": 2, "seed": 1, "initMode": "random"} | some(rng, distanceMeasure=["euclidean", "cosine"])}
    if classes == 2:
        estimators |= {"LinearSVC": linear, "GBTClassifier": boosted}
    name = rng.choice([*estimators, "LogisticRegression", *(["NaiveBayes"] * 2 * is_text), *(["LinearSVC", "GBTClassifier"] * (classes == 2))])

    changes: dict[str, list[Any]] = {"predictionCol": ["answer"] if name == "KMeans" else ["answer", ""]}
    if name.endswith("Classifier") or name in ("LogisticRegression", "NaiveBayes", "LinearSVC"):
        changes |= {"rawPredictionCol": ["", "raw"]}
        changes |= {"threshold": [-0.5, 0.4]} if name == "LinearSVC" else {"probabilityCol": ["", "p"]}
        if name == "LogisticRegression" and classes == 2 and rng.random() < 0.5:
            changes["threshold"] = [0.0, 0.3, 0.8, 1.0]
        elif name != "LinearSVC":
            changes["thresholds"] = [[0.2, 0.7, 0.4][:classes], [0.0, 0.5, 0.5][:classes]]
    if "maxDepth" in estimators[name]:
        changes["leafCol"] = ["leaf"]
    if name == "DecisionTreeRegressor":
        changes["varianceCol"] = ["variance"]
    chosen = {key: rng.choice(values) for key, values in changes.items() if rng.random() < 0.35}
    saved, changed = (chosen, {}) if rng.random() < 0.5 and "" not in chosen.values() else ({}, chosen)
    label = {"labelCol": "target"} if name.endswith(("Regressor", "LinearRegression")) else {}
    return (name, estimators[name] | label | saved), changed


def vector(rng: random.Random) -> list[Any]:
    values = [rng.choice([0.0, 0.0, 1.0, 2.0]) if index < 3 else rng.choice([0.0, round(rng.uniform(-3, 3), 3)]) for index in range(6)]
    stored = [index for index, value in enumerate(values) if value or rng.random() < 0.1]
    return ["dense", values] if rng.random() < 0.5 else ["sparse", 6, stored, [values[index] for index in stored]]


def row(rng: random.Random, number: int, classes: int) -> dict[str, Any]:
    label = number % classes
    words = [rng.choice(WORDS[label::classes] if rng.random() < 0.5 else WORDS) + rng.choice(SEPARATORS) for _ in range(rng.randint(2, 9))]
    a = round(rng.uniform(-2, 1) + label * 0.7, 2)
    return {"id": number, "a": a, "b": rng.choice([0.0, -0.0, 0.5, rng.uniform(-3, 3)]), "n": rng.choice([0, 1, 2, 3, label]),
            "f": rng.randrange(-8, 8) / 4, "flag": rng.random() < 0.5, "s": rng.choice(["red", "green", " ", "Blue", ["red", "é", "green"][label]]),
            "t": rng.choice("xyyzzz"), "text": rng.choice(["", "", " "]) + "".join(words), "label": float(label), "target": a * 2 + rng.random(),
            "kind": "abc"[label], "v": vector(rng)}


def spoiled(rng: random.Random, rows: list[dict[str, Any]], values: dict[str, list[Any]]) -> list[dict[str, Any]]:
    """Replaces values of a few columns."""
    names = rng.sample(list(values), rng.randint(2, len(values)))
    return [row | {name: rng.choice(values[name]) for name in names if rng.random() < 0.2} for row in rows]


def many_categories(rng: random.Random) -> dict[str, Any]:
    """Trees over features with about as many categories as a word has bits, and with many more."""
    counts = {"s": rng.choice([62, 63, 64, 127]), "t": rng.choice([40, 65, 130])}

    def rows(count: int, unseen: int) -> list[dict[str, Any]]:
        labels = [{name: str(number * 7919 % (size + unseen)) for name, size in counts.items()} for number in range(count)]
        return [row(rng, rng.randrange(99), 2) | given for given in labels]

    trees = {"maxBins": 140, "maxDepth": 4, "numTrees": 3, "labelCol": "target", "leafCol": "leaf"}
    stages = [("StringIndexer", {"inputCols": ["s", "t"], "outputCols": ["i", "j"], "handleInvalid": "keep"}),
              ("VectorAssembler", {"inputCols": ["i", "j"], "outputCol": "features"}), ("RandomForestRegressor", trees)]
    return {"spark": MAJOR, "stages": stages, "changes": {}, "rows": rows(150, 0), "mistake": ("drop", "a"), "tuning": None, "scored": [rows(70, 5)]}


def generate(seed: int) -> dict[str, Any]:
    rng = random.Random(f"{MAJOR}-{seed}")
    if seed % 50 == 32:
        return many_categories(rng)
    classes, family = rng.choice([2, 2, 3]), rng.choices(["tabular", "text", "ratings"], [66, 30, 4])[0]
    changes: dict[str, Any] = {}
    if family == "ratings":
        factors = {"rank": rng.choice([1, 3]), "maxIter": 1, "numUserBlocks": 1, "numItemBlocks": 1, "seed": seed, "ratingCol": "target"}
        names = {"userCol": "n", "itemCol": rng.choice(["label", "id"])}
        stages: list[Stage] = [("ALS", names | factors | some(rng, coldStartStrategy=["nan", "drop"]))]
    else:
        stages, features = (text_stages if family == "text" else tabular_stages)(rng)
        (name, params), changes = predictor(rng, classes, family == "text")
        if params.get("modelType") == "bernoulli":
            stages = [(kind, given | {"binary": True} if kind in ("CountVectorizer", "HashingTF") else given) for kind, given in stages]
            stages = [stage for stage in stages if stage[0] not in ("IDF", "Normalizer")]
            features = stages[-1][1]["outputCol"]
        if "labelCol" not in params and name != "KMeans" and rng.random() < 0.3:
            stages.insert(0, ("StringIndexer", {"inputCol": "kind", "outputCol": "class"}))
            params["labelCol"] = "class"
        stages.append((name, params | {"featuresCol": features}))
        if params.get("labelCol") == "class" and "predictionCol" not in params | changes:
            source: dict[str, Any] = rng.choice([{"inputCol": "class"}, {"inputCol": "prediction", "labels": ["u", "v"]}])
            stages.append(("IndexToString", {"outputCol": "name"} | source))

    rows = [row(rng, number, classes) for number in range(30)]
    scored = [row(rng, rng.randrange(30), classes) for _ in range(10)]
    unseen: dict[str, list[Any]] = {
        "s": ["pink", "RED", ""], "t": ["w"], "n": [7, -1], "a": [9.5, -INFINITY, 4.0], "b": [-0.0, 1e300], "text": ["", " ", "zebra  "],
        "id": [99], "label": [0.5], "v": [["dense", [5.0] * 6], ["sparse", 6, [], []], ["sparse", 6, [1], [0.5]]]}
    missing = {name: [None] for name in ("s", "t", "n", "flag", "text")} | {name: [None, NAN] for name in "abf"} | {"v": [None, ["dense", [NAN] * 6]]}
    mistake = rng.choice([("drop", rng.choice(["s", "a", "v", "text", "kind", "n"])), ("add", rng.choice(["prediction", "assembled", "s_index"])),
                          ("cast", rng.choice(["a", "n"]), rng.choice(["string", "long", "decimal(9,2)"])), ("short",)])
    is_tuned = family != "ratings" and not changes and "predictionCol" not in stages[-1][1] and rng.random() < 0.08
    return {"spark": MAJOR, "stages": stages, "changes": changes, "rows": rows, "mistake": mistake,
            "tuning": rng.choice(["CrossValidator", "TrainValidationSplit"]) if is_tuned else None,
            "scored": [scored, spoiled(rng, scored, unseen), spoiled(rng, scored, missing)]}


def ml_class(name: str) -> Any:
    return next(found for module in MODULES if (found := getattr(importlib.import_module(f"pyspark.ml.{module}"), name, None)))


def frame(spark: Any, rows: list[dict[str, Any]]) -> Any:
    from pyspark.ml.linalg import Vectors, VectorUDT
    from pyspark.sql import types

    kinds = {"int": types.IntegerType, "double": types.DoubleType, "float": types.FloatType, "boolean": types.BooleanType, "string": types.StringType}
    schema = types.StructType([types.StructField(name, kinds[kind]()) for name, kind in map(str.split, COLUMNS.split(","))]).add("v", VectorUDT())
    values = [[*(row[name] for name in schema.names[:-1]), row["v"] and getattr(Vectors, row["v"][0])(*row["v"][1:])] for row in rows]
    return spark.createDataFrame(values, schema)


def train(spark: Any, case: dict[str, Any], path: pathlib.Path) -> None:
    from pyspark.ml import Pipeline

    speed_up(spark, "ModelessFileSystem$WithChecksums")
    estimator = Pipeline(stages=[ml_class(name)()._set(**params) for name, params in case["stages"]])
    if case["tuning"]:
        last = next(stage for stage in estimator.getStages() if stage.hasParam("featuresCol"))
        grid = [{last.featuresCol: last.getFeaturesCol()}]
        folds = {"numFolds": 2} if case["tuning"] == "CrossValidator" else {"trainRatio": 0.9}
        estimator = ml_class(case["tuning"])(estimator=estimator, estimatorParamMaps=grid, evaluator=ml_class("RegressionEvaluator")(
            predictionCol="target"), seed=1, **folds)
    rows = frame(spark, case["rows"]).localCheckpoint()
    estimator.fit(rows).save(str(path))


def plain(value: Any) -> Any:
    from pyspark.ml.linalg import DenseVector, Matrix, SparseVector

    if isinstance(value, SparseVector):
        return ["sparse", value.size, value.indices.tolist(), value.values.tolist()]
    if isinstance(value, DenseVector):
        return ["dense", value.values.tolist()]
    if isinstance(value, Matrix):
        return [type(value).__name__, value.isTransposed, value.toArray().tolist()]
    if isinstance(value, Mapping):
        return {str(key): plain(item) for key, item in value.items()}
    if hasattr(value, "collect"):
        return {"schema": value.schema.jsonValue(), "rows": plain(sorted(value.collect(), key=lambda row: row[:2] if len(row) == 3 else row[0]))}
    if isinstance(value, decimal.Decimal):
        return str(value)
    if hasattr(value, "tolist"):
        return value.tolist()
    return [plain(item) for item in value] if hasattr(value, "__len__") and not isinstance(value, str) else value


def outcome(compute: Callable[..., Any], *arguments: Any) -> Any:
    try:
        return plain(compute(*arguments))
    except Exception as error:
        is_argument = type(error).__name__ == "IllegalArgumentException"
        found = error_class(error)
        return {"error": "IllegalArgument" if is_argument and found == "UNCLASSIFIED" else found, "text": str(error)[:500]}


def score(model: Any, rows: Any) -> dict[str, Any]:
    scored = model.transform(rows)
    return {"schema": scored.schema.jsonValue(), "rows": outcome(lambda: [row[:1] + row[13:] for row in scored.collect()])}


def mistaken(spark: Any, case: dict[str, Any]) -> Any:
    from pyspark.sql.functions import col, lit

    kind, *words = case["mistake"]
    rows = frame(spark, [row | {"v": ["dense", [1.0] * 4]} if kind == "short" else row for row in case["scored"][0]])
    if kind == "cast":
        return rows.withColumn(words[0], col(words[0]).cast(words[1]))
    return rows.drop(*words) if kind == "drop" else rows.withColumn(words[0], lit(1.0)) if kind == "add" else rows


def described(stage: Any, features: Any) -> dict[str, Any]:
    """What a program can read of a stage."""
    properties = [name for name in ATTRIBUTES if isinstance(getattr(type(stage), name, None), (property, functools.cached_property))]
    answer = {name: outcome(getattr, stage, name) for name in properties}
    answer |= {"repr": repr(stage), "params": {param.name: plain(stage.getOrDefault(param)) for param in stage.params if stage.isSet(param)}}
    for name in ("predict", "predictRaw", "predictProbability", "predictLeaf"):
        if features is not None and hasattr(stage, name):
            answer[name] = outcome(getattr(stage, name), features)
    if hasattr(type(stage), "trees"):
        answer["trees"] = [[tree.toDebugString, plain(tree.featureImportances)] for tree in stage.trees[:2]]
    if hasattr(stage, "clusterCenters"):
        answer["clusterCenters"] = plain(stage.clusterCenters())
    return answer


def load(case: dict[str, Any], path: pathlib.Path) -> Any:
    from pyspark.ml import PipelineModel

    return ml_class(case["tuning"] + "Model").load(str(path)).bestModel if case["tuning"] else PipelineModel.load(str(path))


def activate(spark: Any) -> None:
    """Lets `pyspark.ml` use a session of Andiron, as `andiron run` does."""
    type(spark)._active_session.session = spark
    if sys.modules["pyspark"].__version__ < "4.1" and "andiron_run.adapt" not in sys.modules:
        sys.path.append(str(HERE.parents[1] / "python"))
        importlib.import_module("andiron_run.adapt").adapt_ml(importlib.import_module("pyspark.ml"))


def unpack(files: dict[str, str], path: pathlib.Path) -> None:
    for name, content in files.items():
        (path / name).parent.mkdir(parents=True, exist_ok=True)
        (path / name).write_bytes(base64.b64decode(content))


def run(spark: Any, case: dict[str, Any], folder: pathlib.Path) -> dict[str, Any]:
    path, answer = folder / "model", {}
    if "files" in case:
        activate(spark)
        unpack(case["files"], path)
    else:
        answer["training"] = outcome(train, spark, case, path)
        saved = [] if answer["training"] else [file for file in path.rglob("*") if file.is_file() and file.suffix != ".crc"]
        answer["files"] = {str(file.relative_to(path)): base64.b64encode(file.read_bytes()).decode() for file in saved}
    if not (case.get("files") or answer.get("files")):
        return answer

    model, frames = load(case, path), [frame(spark, rows) for rows in case["scored"]]
    last = next(stage for stage in reversed(model.stages) if stage.hasParam("predictionCol"))
    features = None
    if last.hasParam("featuresCol"):
        prepared = type(model)(model.stages[:model.stages.index(last)]).transform(frame(spark, case["rows"][:3])).select(last.getFeaturesCol())
        features, answer["shown"] = prepared.first()[0], [row[0] for row in prepared.select(prepared[0].cast("string")).collect()]
    answer["stages"] = [described(stage, features) for stage in model.stages]
    if hasattr(last, "recommendForAllUsers"):
        answer["recommended"] = [outcome(last.recommendForAllUsers, 2), outcome(last.recommendForAllItems, 9),
                                 outcome(last.recommendForUserSubset, frames[2], 3), outcome(last.recommendForItemSubset, frames[1], 1)]
    for name, value in case["changes"].items():
        getattr(last, f"set{name[0].upper()}{name[1:]}")(value)
    answer["scores"] = [outcome(score, model, rows) for rows in [*frames, mistaken(spark, case)]]
    return answer


def replayed(case: dict[str, Any], expected: dict[str, Any]) -> dict[str, Any]:
    return case | {"files": expected["files"]}


def is_same(expected: Any, actual: Any, tolerance: float) -> bool:
    if isinstance(expected, float) and isinstance(actual, float):
        return math.isclose(expected, actual, rel_tol=tolerance, abs_tol=tolerance) or (math.isnan(expected) and math.isnan(actual))
    return (isinstance(expected, float), expected) == (isinstance(actual, float), actual)


def first_difference(expected: Any, actual: Any, place: str) -> str | None:
    if isinstance(expected, dict) and isinstance(actual, dict) and expected.keys() == actual.keys():
        parts = [(expected[key], actual[key], f"{place}.{key}") for key in expected if not (key == "text" and "error" in expected)]
    elif isinstance(expected, list) and isinstance(actual, list) and len(expected) == len(actual):
        parts = [(*pair, f"{place}[{index}]") for index, pair in enumerate(zip(expected, actual))]
    else:
        # Spark adds the floats of a recommendation in the order that its BLAS chooses.
        tolerance = 1e-5 if ".recommended" in place else TOLERANCE
        return None if is_same(expected, actual, tolerance) else f"{place}: Spark {expected!s:.600}, Andiron {actual!s:.600}"
    return next(filter(None, (first_difference(*part) for part in parts)), None)


def difference(case: dict[str, Any], expected: dict[str, Any], actual: dict[str, Any]) -> Difference | None:
    if expected["training"]:
        return Difference("", "Spark could not train the pipeline")
    text = first_difference({key: value for key, value in expected.items() if key not in ("training", "files")}, actual, "")
    if not text:
        return None
    reason = next((reason for pattern, reason in KNOWN.items() if re.match(pattern, text)), None)
    if re.match(r"\.scores\[3\]\S*error: Spark UNCLASSIFIED", text) and "VectorIndexerModel" in str(expected["scores"][3]):
        reason = "Spark's VectorIndexerModel has an internal error for vectors of a wrong size"
    return Difference(f"{' '.join(name for name, _ in case['stages'])}\n  {text}", reason)
