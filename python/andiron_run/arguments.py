"""A DataFrame keeps its arguments as they were when it was made. Spark Connect's client reads them again at each action."""
from __future__ import annotations

import copy
import pickle
import random
from functools import wraps
from typing import Any, Callable

import pyarrow as pa
from pyspark.serializers import CloudPickleSerializer
from pyspark.sql.connect import expressions, functions, group, plan, udf, udtf
from pyspark.sql.connect.client import SparkConnectClient
from pyspark.sql.types import ArrayType, MapType, StructType

from andiron_run.context import SparkFiles, load_in_worker
from andiron_run.patching import IS_3, around


class Pickled:
    """A function with the values that its variables had. Unpickling gives the function."""

    def __init__(self, function: Any) -> None:
        # The function takes the folder's name with it, and must find the files that are added later.
        self.root = SparkFiles.getRootDirectory()
        self.content = CloudPickleSerializer().dumps(function)

    def __reduce__(self) -> tuple[Any, ...]:
        return load_in_worker, (self.content, self.root)


def pickled_at_first_use(build: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(build)
    def builds(self: Any, *arguments: Any, **keywords: Any) -> Any:
        call = build(self, *arguments, **keywords)
        if "_pickled" not in vars(self):
            try:
                self._pickled = Pickled(self.func)
            except pickle.PicklingError:
                if isinstance(self, udtf.UserDefinedTableFunction):
                    # PySpark raises UDTF_SERIALIZATION_ERROR when it writes the plan.
                    return call
                raise
        call._function._func = self._pickled
        return call

    return builds


def as_nondeterministic(original: Callable[..., Any], self: Any) -> Any:
    """The function's variables are taken again at its next use."""
    vars(self).pop("_pickled", None)
    return original(self)


def register(original: Callable[..., Any], self: Any, name: str, f: Any, returnType: Any = None) -> Any:
    """The UDF that is made of a plain function has the variables of this moment."""
    registered = original(self, name, f, returnType)
    if registered is not f:
        registered._unwrapped._pickled = Pickled(f)
    return registered


def copied(value: Any) -> Any:
    if isinstance(value, (StructType, ArrayType, MapType)):
        return copy.deepcopy(value)
    if isinstance(value, pa.Table) and value.num_columns:
        # Its numbers may be those of a pandas frame or of a NumPy array.
        columns = [pa.chunked_array([pa.concat_arrays([chunk]) for chunk in column.chunks], column.type) for column in value.columns]
        return pa.Table.from_arrays(columns, schema=value.schema)
    return value.copy() if isinstance(value, (list, dict, bytearray)) else value


def with_copies(init: Callable[..., None]) -> Callable[..., None]:
    @wraps(init)
    def inits(self: Any, *arguments: Any, **keywords: Any) -> None:
        init(self, *arguments, **keywords)
        vars(self).update({name: copied(value) for name, value in vars(self).items()})

    return inits


def adapt_seeds() -> None:
    """A column of random values gets its seed when it is made, and `random.seed` of the program does not decide it."""
    seeds = random.SystemRandom()
    if IS_3:
        around(functions, "rand randn")(lambda original, seed=None: original(seeds.getrandbits(63) if seed is None else seed))
        return
    # The releases import the module under different names.
    names = vars(functions.builtin)
    names.update({name: seeds for name, value in names.items() if value is random})


def adapt() -> None:
    adapt_seeds()
    for kind, name in [(udf.UserDefinedFunction, "_build_common_inline_user_defined_function"),
                       (udtf.UserDefinedTableFunction, "_build_common_inline_user_defined_table_function")]:
        setattr(kind, name, pickled_at_first_use(getattr(kind, name)))
    around(udf.UserDefinedFunction, "asNondeterministic")(as_nondeterministic)
    around(udf.UDFRegistration, "register")(register)
    around(SparkConnectClient, "register_udf")(lambda original, self, function, *others, **named: original(self, Pickled(function), *others, **named))
    parts = [expressions.CastExpression, expressions.ColumnAlias, expressions.LiteralExpression, expressions.PythonUDF, group.GroupedData]
    for node in [*plan.LogicalPlan.__subclasses__(), *parts]:
        node.__init__ = with_copies(node.__init__)
