"""`pyspark.ml` of PySpark 3.5, whose classes call Java. Here they send the messages of PySpark 4, as fields that their protocol lacks.

The numbers of the fields are in ml.proto and relations.proto of crates/spark/data/plan/proto.
"""
from __future__ import annotations

import weakref
from types import SimpleNamespace
from typing import Any

from google.protobuf.empty_pb2 import Empty
from pyspark.ml import evaluation, feature, linalg, stat, util, wrapper
from pyspark.ml.param import Params
from pyspark.sql.connect import expressions, plan, proto
from pyspark.sql.connect.dataframe import DataFrame
from pyspark.sql.connect.session import SparkSession

from andiron_run.errors import refused
from andiron_run.v3_5_protocol import encoded, run, unknown

# Fields of Command, ExecutePlanResponse and Relation; of MlCommand; and the types of operators.
COMMAND, RESULT, RELATION = 17, 20, 300
FIT, FETCH, DELETE, WRITE, READ, EVALUATE = range(1, 7)
KINDS = [(wrapper.JavaModel, 4), (wrapper.JavaEstimator, 1), (evaluation.JavaEvaluator, 3), (object, 2)]
HELPER = "______ML_CONNECT_HELPER______"
Literal = proto.Expression.Literal


class Stage:
    """Stands for an object of Java: a class, and for a model its id in the session."""

    def __init__(self, name: str, model: str = "") -> None:
        self.name, self.model = name, model
        if model:
            # A finalizer may run on any thread, so it only notes what the next command deletes.
            weakref.finalize(self, vars(SparkSession.active().client).setdefault("_released_models", []).append, model)

    def getLocale(self) -> str:
        return str(fetch(HELPER, "stopWordsRemoverGetDefaultOrUS"))

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        raise refused(f"{self.name.rpartition('.')[2]}.{name} of pyspark.ml", "run it on Spark")


class Relation(plan.LogicalPlan):
    """An MlRelation, whose fields `content` builds from the encoded input. It keeps its model."""

    def __init__(self, stage: Stage, frame: Any, content: Any) -> None:
        super().__init__(frame._plan if frame else None)
        self.stage, self.content = stage, content

    def plan(self, session: Any) -> Any:
        relation = self._create_proto_relation()
        relation.MergeFromString(encoded(RELATION, self.content(self._child and self._child.plan(session).SerializeToString())))
        return relation


def literal(value: Any) -> Any:
    if isinstance(value, linalg.Vector):
        parts = [0, value.size, value.indices.tolist()] if isinstance(value, linalg.SparseVector) else [1, None, None]
        return Literal(struct=Literal.Struct(elements=map(literal, [*parts, value.values.tolist()])))
    if isinstance(value, (list, tuple)):
        return Literal(array=Literal.Array(elements=map(literal, value)))
    return expressions.LiteralExpression._from_value(value).to_plan(None).literal if isinstance(value, (int, float, str)) else Literal()


def value_of(message: Any) -> Any:
    kind = message.WhichOneof("literal_type")
    if kind == "map":
        return dict(zip(map(value_of, message.map.keys), map(value_of, message.map.values)))
    if kind not in ("array", "struct"):
        return None if kind == "null" else getattr(message, kind)
    parts = [value_of(part) for part in getattr(message, kind).elements]
    if kind == "array":
        return parts
    if len(parts) == 4:
        return linalg.DenseVector(parts[3]) if parts[0] else linalg.SparseVector(*parts[1:])
    return linalg.DenseMatrix(*parts[1:3], *parts[5:]) if parts[0] else linalg.SparseMatrix(*parts[1:])


def fields(content: bytes, *numbers: int) -> list[bytes]:
    """The values at the end of a path of fields."""
    return [value for part in unknown(Empty.FromString(content), numbers[0]) for value in fields(part, *numbers[1:])] if numbers else [content]


def command(number: int, content: bytes) -> bytes:
    """Returns the MlCommandResult."""
    client = SparkSession.active().client
    released = vars(client).get("_released_models", [])
    while released:
        run(client, COMMAND, encoded(DELETE, encoded(1, encoded(1, released.pop().encode()))))
    return b"".join(result for response in run(client, COMMAND, encoded(number, content)) for result in unknown(response, RESULT))


def method_call(model: str, name: str, arguments: Any, rows: bytes | None = None) -> bytes:
    given = [encoded(2, rows) if rows and isinstance(value, DataFrame) else encoded(1, literal(value).SerializeToString()) for value in arguments]
    return encoded(1, encoded(1, model.encode())) + encoded(2, encoded(1, name.encode()) + b"".join(encoded(2, value) for value in given))


def fetch(model: str, name: str, *arguments: Any) -> Any:
    """A value, or a list of models."""
    result = command(FETCH, method_call(model, name, arguments))
    if ids := fields(result, 3, 1, 1):
        return [Stage("Model", model) for model in ids[0].decode().split(",")]
    return value_of(Literal.FromString(fields(result, 1)[0]))


def call_java(self: Any, name: str, *arguments: Any) -> Any:
    stage, frame = self._java_obj, next((value for value in arguments if isinstance(value, DataFrame)), None)
    if name.endswith(("Factors", "DF")) or name.startswith("recommend"):
        relation = Relation(stage, frame, lambda rows: encoded(2, method_call(stage.model, name, arguments, rows)))
        return DataFrame.withPlan(relation, frame._session if frame else SparkSession.active())
    return fetch(stage.model, name.replace("javaTreeWeights", "treeWeights"), *arguments) if stage.model else getattr(stage, name)


def operator(name: str, uid: str = "", kind: int = 2) -> bytes:
    return encoded(1, name.encode()) + encoded(2, uid.encode()) + encoded(3, kind)


def transform(self: Any, frame: Any) -> Any:
    stage = self._java_obj
    params = [encoded(1, param.name.encode()) + encoded(2, literal(value).SerializeToString()) for param, value in self._paramMap.items()]
    own = encoded(1, encoded(1, stage.model.encode())) if stage.model else encoded(2, operator(stage.name, self.uid))
    own += encoded(4, b"".join(encoded(1, param) for param in params))
    return DataFrame.withPlan(Relation(stage, frame, lambda rows: encoded(1, own + encoded(3, rows))), frame._session)


def load(self: Any, path: str) -> Any:
    kind, name = next(kind for base, kind in KINDS if issubclass(self._clazz, base)), self._java_loader_class(self._clazz)
    info = fields(command(READ, encoded(1, operator(name, kind=kind)) + encoded(2, path.encode())), 3)[0]
    stage = self._clazz()._resetUid(fields(info, 3)[0].decode())
    stage._java_obj = Stage(name, b"".join(fields(info, 1, 1)).decode())
    params = {fields(entry, 1)[0].decode(): value_of(Literal.FromString(fields(entry, 2)[0])) for entry in fields(info, 4, 1)}
    return stage._set(**{name: value for name, value in params.items() if stage.hasParam(name)})


def load_metadata(path: str, sc: Any, expectedClassName: str = "") -> Any:
    return util.DefaultParamsReader._parseMetaData(SparkSession.active().read.text(f"{path}/metadata").first()[0], expectedClassName)


def from_words(kind: Any, name: str, words: Any) -> Any:
    model, is_nested = kind(), bool(words) and not isinstance(words[0], str)
    method = "countVectorizerModelFromVocabulary" if "Count" in name else "stringIndexerModelFromLabels" + "Array" * is_nested
    (model._java_obj,) = fetch(HELPER, method, model.uid, words)
    return model


def new_model(self: Any, stage: Stage | None = None) -> None:
    super(wrapper.JavaModel, self).__init__(stage)


def adapt() -> None:
    objects, params, reader = wrapper.JavaWrapper, wrapper.JavaParams, util.JavaMLReader
    objects._new_java_obj = staticmethod(lambda name, *_: Stage(name))
    objects._new_java_array = staticmethod(lambda values, _: list(values))
    objects._create_from_java_class, objects._call_java, objects.__del__ = classmethod(from_words), call_java, lambda self: None
    params.copy, params.clear, params._transfer_params_to_java = Params.copy, Params.clear, lambda self: None
    wrapper.JavaModel.__init__, wrapper.JavaTransformer._transform = new_model, transform
    reader.__init__, reader.load, reader.session = lambda self, kind: setattr(self, "_clazz", kind), load, lambda self, _: self
    util.BaseReadWrite.sc, util.DefaultParamsReader.loadMetadata = None, staticmethod(load_metadata)
    feature.StopWordsRemover.loadDefaultStopWords = staticmethod(lambda language: fetch(HELPER, "stopWordsRemoverLoadDefaultStopWords", language))
    # `from_labels` and its like look up a class of Java there.
    java = SimpleNamespace(java=SimpleNamespace(lang=SimpleNamespace(String=str)))
    feature.SparkContext = SimpleNamespace(_active_spark_context=SimpleNamespace(_gateway=SimpleNamespace(jvm=java)))

    # The server refuses these by name.
    wrapper.JavaEstimator._fit = lambda self, _: command(FIT, encoded(1, operator(self._java_obj.name)))
    evaluation.JavaEvaluator._evaluate = lambda self, _: command(EVALUATE, encoded(1, operator(self._java_obj.name)))
    for kind, name in [(stat.Correlation, "corr"), (stat.ChiSquareTest, "test"), (stat.KolmogorovSmirnovTest, "test")]:
        setattr(kind, name, lambda *_, what=f"{kind.__name__}.{name}", **__: fetch(HELPER, what))
    util.JavaMLWriter.__init__ = util.MLWriter.save = lambda self, _: command(WRITE, b"")
