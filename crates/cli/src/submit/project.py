"""The script of a job that is a project of `spark-pipelines`. Its argument is the name of the project's file."""
import importlib
import importlib.util
import shutil
import sys
from pathlib import Path
from urllib.parse import unquote


def unpack(job: Path) -> Path:
    """The files of a job have no folders, so their names hold their paths."""
    project = job / "project"
    shutil.rmtree(project, ignore_errors=True)
    for file in job.glob("project%2F*"):
        path = job / unquote(file.name)
        path.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file, path)
    return project


def main() -> None:
    # The bridge for local programs would analyse a DataFrame before the pipeline has created its tables.
    sys.meta_path[:] = [finder for finder in sys.meta_path if type(finder).__module__ != "andiron_run"]
    if importlib.util.find_spec("pyspark.pipelines") is None:
        raise RuntimeError("a project of spark-pipelines needs PySpark 4.1 or later in the server's Python, or in --requirements")
    from pyspark.pipelines.cli import load_pipeline_spec
    from pyspark.sql import SparkSession

    project = unpack(Path(__file__).parent)
    for library in load_pipeline_spec(project / sys.argv[1]).libraries:
        if not any(file.is_file() and project.resolve() in file.resolve().parents for file in project.glob(library.include)):
            raise FileNotFoundError(f"the job has no file of {library.include}: it gets none outside the project's folder, or behind a linked folder")
    # The workers of Python functions may import the project's modules too.
    SparkSession.builder.getOrCreate().addArtifacts(shutil.make_archive(str(project), "zip", project), pyfile=True)
    sys.argv[1:] = ["run", "--spec", str(project / sys.argv[1])]
    importlib.import_module("andiron_pipelines").main()


main()
