"""Evaluates a file in the format of sql/dataframes.txt, and compares the answers with Spark's recorded ones."""


def evaluated(text, names):
    """The lines of a file of cases, each case with its answer. The cases may use `names`."""
    from pyspark.errors import PySparkException

    for line in text.splitlines():
        if line.startswith("#"):
            yield line
        elif not line.startswith("\t"):
            try:
                answer = eval(line, names)
                if hasattr(answer, "collect"):
                    found = [str(tuple(row)) for row in answer.collect()]
                    answer = " ".join([answer.schema.simpleString(), *(found if "orderBy" in line else sorted(found))])
            except PySparkException as error:
                answer = str(error).split()[0] if str(error).startswith("[") else type(error).__name__
            yield f"{line}\n\t{answer}"


def assert_answers(text, cases):
    wanted = text.replace("\n\t", "\t").splitlines()
    got = [case.replace("\n\t", "\t") for case in cases]
    differences = [f"Spark: {wanted[at]}\nhere:  {case}" for at, case in enumerate(got) if case != wanted[at]]
    assert not differences, "\n".join(differences)
