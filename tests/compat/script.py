"""Runs a module of these tests as a script, with the import path of pytest.ini: `python tests/compat/script.py MODULE [ARGUMENT...]`.

The modules that have recorded answers record them in this way, and each names its arguments.
"""
import configparser
import pathlib
import runpy
import sys

if __name__ == "__main__":
    here = pathlib.Path(__file__).resolve().parent
    settings = configparser.ConfigParser()
    settings.read(here / "pytest.ini")
    sys.path[:0] = [str(here / folder) for folder in settings["pytest"]["pythonpath"].split()]
    del sys.argv[0]
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
