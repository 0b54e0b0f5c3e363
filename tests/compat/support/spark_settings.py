"""The engine's tables of settings, read from its source."""
import collections
import pathlib

ROOT = pathlib.Path(__file__).resolve().parents[3]
Setting = collections.namedtuple("Setting", "key type defaults scope other_key support operations")


def table(name):
    lines = (ROOT / f"crates/spark/data/values/src/settings/{name}.tsv").read_text().splitlines()
    return {setting.key: setting for setting in (Setting(*line.split("\t")) for line in lines[1:])}


TABLES = {"Spark": table("spark"), "Delta": table("delta"), "Iceberg": table("iceberg"), "other": table("own")}


def kind_of(setting):
    return "refused" if setting.support.startswith(("only ", "among ")) else setting.support
