"""The text of a column, as a local Spark prints it: in 3.5 like the name of a result, and from 4.0 on with operators as functions."""
from __future__ import annotations

import math
import re
from collections.abc import Iterable
from decimal import Decimal
from typing import Any, Callable

import grpc
from pyspark.errors import PySparkException
from pyspark.sql.connect import proto
from pyspark.sql.connect.session import SparkSession
from pyspark.sql.types import _parse_datatype_string

from andiron_run.calls import quoted, string_literal
from andiron_run.session import is_own

# The extension by which an explain request gets the text of a projection's expressions; see crates/spark/service/connect/src/analyze.rs.
EXPRESSION_TEXT = "andiron/ExpressionText"
# The names in Spark Connect that a local Spark spells otherwise.
FUNCTIONS = {"==": "=", "not": "!", "startsWith": "startswith", "endsWith": "endswith"}
SUFFIXES = {"long": "L", "short": "S", "float": "F"}
CALL_OR_QUOTED = re.compile(r"""'(?:\\.|[^'\\])*'|"(?:\\.|[^"\\])*"|`[^`]*`"""
                            r"|(?P<name>\b[a-z_][\w.]*)\s*\((?P<distinct>\s*distinct\b)?(?P<star>\s*\*\s*\))?", re.IGNORECASE)
ENCODED_NAME = re.compile(r"\bandiron_((?:[0-9a-f]{2})+)(?=\()")
# The words before a parenthesis that begin no call, or one that the parser resolves.
KEYWORDS = """all and any any_value as between by case cast char decimal dec div else exists extract filter first from group having ilike in join last
              like not numeric on or over overlay position regexp rlike select some struct then timestampadd timestampdiff try_cast using values
              varchar when where""".split()


def text_of_3(expression: Any) -> str:
    """Without a server, or for what it cannot read, this is the client's own text."""
    if type(expression).__name__ == "ColumnReference":
        return name(expression._unparsed_identifier)
    session = SparkSession.getActiveSession() or SparkSession._default_session
    if session and is_own(session):
        client = session.client
        request = client._analyze_plan_request_with_metadata()
        request.user_context.extensions.add(type_url=EXPRESSION_TEXT)
        try:
            request.explain.plan.root.project.expressions.append(respelled(expression.to_plan(client)))
            text = client._stub.AnalyzePlan(request, metadata=client._builder.metadata()).explain.explain_string
            return ENCODED_NAME.sub(lambda found: bytes.fromhex(found[1]).decode(), text)
        except (PySparkException, grpc.RpcError):
            pass
    return expression._expr if type(expression).__name__ == "SQLExpression" else repr(expression)


def encoded_call(found: re.Match[str]) -> str:
    """Spark prints a call in SQL text as it is written. The server does so for the functions that it does not know."""
    written, distinct, star = found.group("name", "distinct", "star")
    if written is None or written.lower() in KEYWORDS:
        return found[0]
    return f"andiron_{written.encode().hex()}({'1)' if star and written.lower() == 'count' and not distinct else star or ''}"


def respell(message: Any) -> None:
    """Changes an expression where Spark prints it unlike the name of its result, which the server knows."""
    key, call, names = message.unresolved_extract_value.extraction, message.unresolved_function, message.alias.name
    if key.literal.HasField("string"):
        key.unresolved_attribute.unparsed_identifier = quoted(key.literal.string)
    elif message.HasField("unresolved_attribute"):
        message.unresolved_attribute.unparsed_identifier = quoted(name(message.unresolved_attribute.unparsed_identifier))
    elif message.HasField("expression_string"):
        message.expression_string.expression = CALL_OR_QUOTED.sub(encoded_call, message.expression_string.expression)
    elif call.function_name:
        call.is_distinct &= call.function_name != "count"
    elif len(names) > 1:
        message.CopyFrom(proto.Expression(unresolved_function={"function_name": "multialias", "arguments": [message.alias.expr]}))
    elif names and not re.fullmatch(r"(?!\d+$)\w+", names[0], re.ASCII):
        names[0] = quoted(names[0])


def respelled(message: Any) -> Any:
    for field, value in message.ListFields():
        if field.message_type:
            for part in [value] if hasattr(value, "ListFields") else value:
                respelled(part)
    if isinstance(message, proto.Expression):
        respell(message)
    return message


def text_of_4(expression: Any) -> str:
    return TEXTS.get(type(expression).__name__, repr)(expression)


def joined(expressions: Iterable[Any]) -> str:
    return ", ".join(map(text_of_4, expressions))


def literal(node: Any) -> str:
    kind, value, text = node._dataType.typeName(), node._value, repr(node)
    if kind == "string":
        return string_literal(value)
    if kind == "double" and math.isfinite(value) and value and not 1e-3 <= abs(value) < 1e7:
        digits, exponent = f"{Decimal(text).normalize():E}".split("E")
        return f"{float(digits)}E{int(exponent)}"
    if kind == "timestamp":
        return re.sub(r"(\.\d+?)0+$", r"\1", text)
    return text.lower() if kind == "boolean" else text + SUFFIXES.get(kind, "")


def name(identifier: str) -> str:
    """Only a part with a dot stays quoted."""
    return re.sub(r"`((?:[^`]|``)*)`", lambda part: part[0] if "." in part[1] else part[1].replace("``", "`"), identifier)


def alias(node: Any) -> str:
    names = ", ".join(node._alias)
    return f"{text_of_4(node._child)} AS {names if len(node._alias) == 1 else f'({names})'}"


def cast(node: Any) -> str:
    from andiron_run.jvm_sql import type_sql

    kind = _parse_datatype_string(node._data_type) if isinstance(node._data_type, str) else node._data_type
    return f"{'TRY_' * (node._eval_mode == 'try')}CAST({text_of_4(node._expr)} AS {type_sql(kind)})"


def case(node: Any) -> str:
    branches = "".join(f" WHEN {text_of_4(condition)} THEN {text_of_4(value)}" for condition, value in node._branches)
    return f"CASE{branches}{'' if node._else_value is None else f' ELSE {text_of_4(node._else_value)}'} END"


def bound(offset: int, is_row: bool) -> str:
    return {0: "CURRENT ROW", -1 << 63: "UNBOUNDED PRECEDING", (1 << 63) - 1: "UNBOUNDED FOLLOWING"}.get(offset, f"{offset}{'' if is_row else 'L'}")


def window(node: Any) -> str:
    spec, frame = node._windowSpec, node._windowSpec._frame
    parts = [f"{words} {joined(keys)}" for words, keys in [("PARTITION BY", spec._partitionSpec), ("ORDER BY", spec._orderSpec)] if keys]
    if frame:
        is_row = frame._isRowFrame
        parts.append(f"{'ROWS' if is_row else 'RANGE'} BETWEEN {bound(frame._start, is_row)} AND {bound(frame._end, is_row)}")
    return f"{text_of_4(node._windowFunction)} OVER ({' '.join(parts)})"


def function(node: Any) -> str:
    return f"{FUNCTIONS.get(node._name, node._name)}({joined(node._args)})"


def lambda_function(node: Any) -> str:
    variables = joined(node._arguments)
    return f"{variables if len(node._arguments) == 1 else f'({variables})'} -> {text_of_4(node._function)}"


TEXTS: dict[str, Callable[[Any], str]] = {
    "CallFunction": function, "CaseWhen": case, "CastExpression": cast, "ColumnAlias": alias,
    "ColumnReference": lambda node: name(node._unparsed_identifier),
    "LambdaFunction": lambda_function, "LiteralExpression": literal, "UnresolvedFunction": function, "WindowExpression": window,
    "CommonInlineUserDefinedFunction": lambda node: f"{node._function_name}({joined(node._arguments)})",
    "DropField": lambda node: f"drop_field({text_of_4(node._structExpr)}, {node._fieldName})",
    "SortOrder": lambda node: f"{text_of_4(node._child)} {'ASC' if node._ascending else 'DESC'} NULLS {'FIRST' if node._nullsFirst else 'LAST'}",
    "UnresolvedExtractValue": lambda node: f"{text_of_4(node._child)}[{text_of_4(node._extraction)}]",
    "UnresolvedStar": lambda node: f"{node._unparsed_target}.*" if node._unparsed_target else "*",
    "WithField": lambda node: f"update_field({text_of_4(node._structExpr)}, {node._fieldName}, {text_of_4(node._valueExpr)})",
}
