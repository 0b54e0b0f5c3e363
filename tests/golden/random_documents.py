"""Writes cases of the golden corpus with random variants, XML documents, sketches and ciphers."""

from __future__ import annotations

import random
from collections.abc import Callable

import corpus_files

KEYS = ["a", "b", "c", "A", "é", "x y", "1"]
JSON_SCALARS = [
    "null", "null", "true", "false", "0", "-0", "1", "-129", "40000", "3000000000", "9223372036854775808", "1.5", "1.50", "-0.001", "100.0",
    "0.0", "1e2", "2.5E-10", "1e400", "123456789.123456789012", "0.000000012", "9" * 39, '""', '"x"', '"12"', '" 1.5"', '"true"', '"2024-02-29"',
    '"2024-02-29 01:02:03.5"', r'"\n\u00e9\""', f'"{"long" * 17}"']
SQL_SCALARS = [
    "1Y", "300S", "7", "5000000000L", "1.5F", "-2.5D", "double('NaN')", "12.300", "0.05", "true", "'text'", "'a<b&c>\"d'", "''", "X'00FF'",
    "DATE'2024-02-29'", "TIMESTAMP'2024-07-01 01:02:03.04'", "TIMESTAMP_NTZ'1969-12-31 23:59:00'", "int(NULL)"]
TYPES = ["boolean", "tinyint", "int", "bigint", "float", "double", "decimal(5,2)", "string", "string", "binary",
         "date", "timestamp", "timestamp_ntz", "variant"]
XML_TEXTS = ["1", "2", "-7", " 30 ", "1.5", "1e3", "true", "x", "a &amp; b", "<![CDATA[<z>]]>",
             "2024-02-29", "2024-02-29T01:02:03", "&#233;", "", " "]
AXES = ["ancestor", "ancestor-or-self", "descendant", "descendant-or-self", "following", "following-sibling",
        "parent", "preceding", "preceding-sibling", "self"]
MODES = ["'sum'", "'min'", "'MAX'", "'alwaysone'"]


class Cases(random.Random):
    def one(self, *choices: str) -> str:
        return self.choice(choices)

    def some(self, make: Callable[[], str], most: int, separator: str = "") -> str:
        return separator.join(make() for _ in range(self.randint(0, most)))

    def json(self, depth: int) -> str:
        kind = self.random()
        if not depth or kind < 0.25:
            return self.choice(JSON_SCALARS)
        if kind < 0.55:
            return f"[{self.some(lambda: self.json(depth - 1), 3, ',')}]"
        keys = dict.fromkeys(self.choices(KEYS, [6, 6, 1, 1, 1, 1, 1], k=self.randint(0, 4)))
        return "{" + ",".join(f'"{key}":{self.json(depth - 1)}' for key in keys) + "}"

    def data_type(self, depth: int) -> str:
        if not depth:
            return self.choice(TYPES)
        a, b = self.data_type(depth - 1), self.data_type(depth - 1)
        return self.one(a, f"array<{a}>", f"map<string,{a}>", f"struct<a:{a},b:{b}>")

    def value(self, depth: int) -> str:
        if not depth:
            return self.choice(SQL_SCALARS)
        a, b = self.value(depth - 1), self.value(depth - 1)
        return self.one(a, f"array({a}, NULL)", f"map('k', {a})", f"named_struct('b', {a}, 'a', {b})")

    def variant_path(self) -> str:
        return "'$" + self.some(lambda: self.one(".a", ".a", ".b", '["b"]', "[0]", "[1]", "[4]"), 2) + "'"

    def variants(self) -> str:
        text, path, to = f"r'{self.json(2)}'", self.variant_path(), self.data_type(self.randint(0, 2))
        v, value, mode = f"parse_json({text})", self.value(0), self.one("", "try_")
        scalars = ", ".join(self.one(f"parse_json(r'{self.json(0)}')", f"{self.value(0)}::variant") for _ in range(self.randint(2, 6)))
        return "SELECT " + self.one(
            f"v, schema_of_variant(v) FROM VALUES ({v}) t(v)",
            f"v, schema_of_variant(v) FROM VALUES (to_variant_object(array({self.value(2)}))) t(v)",
            f"schema_of_variant_agg(v) FROM VALUES ({v}), (parse_json(r'{self.json(2)}')) t(v)",
            f"try_cast(array({scalars})::variant AS array<{self.data_type(0)}>) r",
            f"try_cast(array({scalars}) AS array<{self.data_type(0)}>) r",
            f"{mode}variant_get({v}, {path}, '{to}') r",
            f"{mode}cast({v} AS {to}) r",
            f"{mode}variant_insert({v}, {path}, {value}) r",
            f"{mode}variant_set({v}, {path}, {value}, {self.one('true', 'false')}) r",
            f"{mode}variant_array_append({v}, {path}, {value}) r",
            f"variant_delete({v}, {path}, {self.variant_path()}) r",
            f"variant_strip_nulls({v}, {self.one('true', 'false')}) r",
            f"from_json({text}, '{self.one('variant', 'a variant, b int', 'array<variant>', 'map<string,variant>')}') r")

    def element(self, name: str, depth: int) -> str:
        attributes = self.one("", "", "", ' i="1"', ' i="2" k="x"')
        if not depth or (name != "r" and self.random() < 0.5):
            return f"<{name}{attributes}>{self.choice(XML_TEXTS)}</{name}>"
        children = (self.element(self.choice("aabc"), depth - 1) + self.one(*[""] * 8, " ", "5", "<!--n-->") for _ in range(self.randint(1, 3)))
        return f"<{name}{attributes}>{''.join(children)}</{name}>"

    def step(self) -> str:
        test = self.one("a", "b", "*", "*", "node()")
        predicate = self.one(*[""] * 8, "[1]", "[2]", "[last()]", "[@i]", "[@i=1]", "[.>1]", "[a or b]", "[not(*)]", "[position()>1][1]")
        return self.one(test, test, f"{self.choice(AXES)}::{test}") + predicate

    def location(self) -> str:
        return self.one("r/", "/r/*/", "//", "//a/") + self.step() + self.one("", "", "/text()", "//text()", "/@i", "/..")

    def xml(self) -> str:
        document, a, b = f"'{self.element('r', 2)}'", self.location(), self.location()
        options = self.one(*[""] * 5, "'excludeAttribute', 'true'", "'valueTag', 'v'", "'nullValue', 'x'", "'ignoreSurroundingSpaces', 'false'",
                           "'attributePrefix', 'at'", "'inferSchema', 'false'")
        options = options and f", map({options})"
        return "SELECT " + self.one(
            f"xpath({document}, '{a}{self.one('', f' | {b}')}')",
            f"xpath_string({document}, '{self.one('string', 'count', 'sum', 'name', 'normalize-space', 'string-length', 'boolean')}({a})')",
            f"xpath_string({document}, '({a}) {self.one('=', '!=', '<', '>=', '+', 'div', 'mod')} {self.one(b, '2', 'true()')}')",
            f"from_xml({document}, schema_of_xml({document}{options}){options})",
            f"from_xml({document}, 'variant'{options})",
            f"from_xml({document}, 'a {self.data_type(1)}, b {self.data_type(1)}, _i int'{options})",
            f"to_xml(named_struct('a', {self.value(2)}, '_i', 1, '{self.one('b', '_VALUE')}', {self.value(0)}){options})",
            f"to_xml(from_xml({document}, 'variant'){options})") + " r"

    def sketches(self) -> str:
        rows, bits, mode = self.choice([0, 1, 5, 40, 300, 3000]), self.choice([5, 7, 12]), self.choice(MODES)
        exact = self.one("{}", "int({})", "string({})", "binary(string({}))")
        wide = self.one(exact, "double({})", "float({} / 3)", "array({}, 1L)", "array(int({}))")
        ids = "id % 1000", "nullif(id * 2, 4)"
        kind, number = self.choice([("double", "double(id)"), ("integer", "int(id - 3)")])
        hll = [f"hll_sketch_agg({exact.format(key)}, {bits})" for key in ids]
        theta = [f"theta_sketch_agg({wide.format(key)}, {bits})" for key in ids]
        pairs = [f"tuple_sketch_agg_{kind}({wide.format(key)}, {number}, {bits}, {mode})" for key in ids]
        operation, extra = self.choice([("union", f", {bits}, {mode}"), ("intersection", f", {mode}"), ("difference", "")])
        combined, item = self.one("union", "intersection"), self.one("bigint", "float", "double")
        of_hll, of_theta = "hll_sketch_estimate(s)", "theta_sketch_estimate(s), md5(s)"
        of_tuple = f"tuple_sketch_estimate_{kind}(s), tuple_sketch_theta_{kind}(s), tuple_sketch_summary_{kind}(s, {self.choice(MODES)}), length(s)"
        of_kll = f"kll_sketch_get_n_{item}(s), kll_sketch_get_quantile_{item}(s, array(0, 0.3, 1)), kll_sketch_get_rank_{item}(s, 3)"
        # Beyond k values, a KLL sketch is random.
        kll = f"kll_sketch_agg_{item}({item}(id * 7 % 31), 8000)"
        table = f"FROM range({rows})"
        shown, sketch = self.choice([
            (of_hll, f"{hll[0]} s {table}"),
            (of_hll, f"hll_union({hll[0]}, {hll[1]}) s {table}"),
            (of_hll, f"hll_union_agg(col) s FROM (SELECT explode(array({hll[0]}, {hll[1]})) {table})"),
            (of_theta, f"{theta[0]} s {table}"),
            (of_theta, f"theta_{operation}({theta[0]}, {theta[1]}) s {table}"),
            (of_theta, f"theta_{combined}_agg(col) s FROM (SELECT explode(array({theta[0]}, {theta[1]})) {table})"),
            (of_tuple, f"{pairs[0]} s {table}"),
            (of_tuple, f"tuple_{operation}_{kind}({pairs[0]}, {pairs[1]}{extra}) s {table}"),
            (of_tuple, f"tuple_{operation}_theta_{kind}({pairs[0]}, {theta[1]}{extra}) s {table}"),
            (of_tuple, f"tuple_{combined}_agg_{kind}(col) s FROM (SELECT explode(array({pairs[0]}, {pairs[1]})) {table})"),
            (of_kll, f"kll_sketch_merge_{item}({kll}, {kll}) s {table}"),
            (of_kll, f"kll_merge_agg_{item}(k) s FROM (SELECT {kll} k {table} GROUP BY id % 3)"),
            ("md5(s)",
             f"count_min_sketch({exact.format('id - 9')}, {self.one('0.01', '0.3')}D, {self.one('0.5', '0.99')}D, {self.randint(-9, 9)}) s {table}")])
        return f"SELECT {shown} FROM (SELECT {sketch})"

    def binary(self, *sizes: int) -> str:
        return f"X'{self.randbytes(self.choice(sizes)).hex()}'"

    def ciphers(self) -> str:
        mode, padding, size = self.choice([("GCM", "NONE", 12), ("cbc", "pkcs", 16), ("ECB", "PKCS", 0)])
        how = f"{self.binary(*[16, 24, 32] * 4, 5)}, '{mode}', '{self.one(*[padding, 'DEFAULT'] * 4, 'NONE')}'"
        aad = self.binary(0, 9) if mode == "GCM" else self.binary(*[0] * 8, 1)
        encrypted = f"aes_encrypt({self.binary(0, 1, 16, 21)}, {how}, {self.binary(*[size] * 9, 7)}, {aad})"
        received = self.one("e", "e", "e", "substr(e, 2)", "substr(e, 1, 16)", "X''")
        return f"SELECT hex(e), hex({self.one('', 'try_')}aes_decrypt({received}, {how}, {aad})) d FROM (SELECT {encrypted} e)"


def generate(seed: int, queries: int) -> dict[str, str]:
    cases = Cases(seed)
    header = f"# Written by tests/golden/random_documents.py, seed {seed}.\n%set spark.sql.session.timeZone=Europe/Berlin\n%modes ansi\n%queries\n"
    counts = {cases.variants: queries, cases.xml: queries, cases.sketches: queries // 4, cases.ciphers: queries // 6}
    return {f"{make.__name__}_{seed}": header + "".join(f"{make()}\n" for _ in range(count)) for make, count in counts.items()}


if __name__ == "__main__":
    corpus_files.write(__doc__, 3, 360, generate)
