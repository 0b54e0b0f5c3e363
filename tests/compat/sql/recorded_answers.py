"""Compares every `step`th case of a generator's sample, or of a file of Spark's SQL tests, with Spark's recorded answer."""
import importlib

import harness
from sql_suite import files, listing
from sql_suite.running import left_out, run_file

LISTED = listing.read()


def check_generated(spark, name, step):
    found = harness.differences(importlib.import_module(name), spark, harness.read_sample(name)[::step])
    assert [f"seed {seed}: {difference.text}" for seed, difference in found if not difference.reason] == []


def check_sql_file(andiron, tmp_path, name, step):
    outcomes = run_file(andiron.remote, name, tmp_path, step)
    assert outcomes and LISTED[name].keys() - left_out(files.cases(name, tmp_path), step) <= outcomes.keys()
    faults = listing.faults(LISTED[name], outcomes)
    assert not faults, "\n".join(f"-- {number}: {outcome}" for number, outcome in faults.items())
