//! The script's Python: which one, what it needs, and the package of ours (`python/`) that lets programs written for
//! a local Spark run over Spark Connect.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use andiron_tools::print::print_error;
use anyhow::{Context as _, bail};
use tempfile::TempDir;

/// What a script needs, asked for without importing it: an import of PySpark takes a second.
const PROBE: &str = "import importlib.util as u, sys; \
    sys.exit(', '.join(m for m in ('pyspark', 'pandas', 'pyarrow', 'grpc', 'grpc_status') if u.find_spec(m) is None) or 0)";

/// The package, file by file.
pub(crate) const BRIDGE: &[(&str, &str)] = &[
    ("sitecustomize.py", include_str!("../../../../python/sitecustomize.py")),
    ("andiron_run/__init__.py", include_str!("../../../../python/andiron_run/__init__.py")),
    ("andiron_run/accumulators.py", include_str!("../../../../python/andiron_run/accumulators.py")),
    ("andiron_run/adapt.py", include_str!("../../../../python/andiron_run/adapt.py")),
    ("andiron_run/analysis.py", include_str!("../../../../python/andiron_run/analysis.py")),
    ("andiron_run/archives.py", include_str!("../../../../python/andiron_run/archives.py")),
    ("andiron_run/arguments.py", include_str!("../../../../python/andiron_run/arguments.py")),
    ("andiron_run/callbacks.py", include_str!("../../../../python/andiron_run/callbacks.py")),
    ("andiron_run/calls.py", include_str!("../../../../python/andiron_run/calls.py")),
    ("andiron_run/classes.py", include_str!("../../../../python/andiron_run/classes.py")),
    ("andiron_run/column_text.py", include_str!("../../../../python/andiron_run/column_text.py")),
    ("andiron_run/columnar.py", include_str!("../../../../python/andiron_run/columnar.py")),
    ("andiron_run/context.py", include_str!("../../../../python/andiron_run/context.py")),
    ("andiron_run/creation.py", include_str!("../../../../python/andiron_run/creation.py")),
    ("andiron_run/delta/__init__.py", include_str!("../../../../python/andiron_run/delta/__init__.py")),
    ("andiron_run/delta/_connect.py", include_str!("../../../../python/andiron_run/delta/_connect.py")),
    ("andiron_run/delta/exceptions.py", include_str!("../../../../python/andiron_run/delta/exceptions.py")),
    ("andiron_run/delta/pip_utils.py", include_str!("../../../../python/andiron_run/delta/pip_utils.py")),
    ("andiron_run/delta/tables.py", include_str!("../../../../python/andiron_run/delta/tables.py")),
    ("andiron_run/errors.py", include_str!("../../../../python/andiron_run/errors.py")),
    ("andiron_run/exceptions.py", include_str!("../../../../python/andiron_run/exceptions.py")),
    ("andiron_run/findspark.py", include_str!("../../../../python/andiron_run/findspark.py")),
    ("andiron_run/foreach_batch.py", include_str!("../../../../python/andiron_run/foreach_batch.py")),
    ("andiron_run/hadoop.py", include_str!("../../../../python/andiron_run/hadoop.py")),
    ("andiron_run/hadoop_path.py", include_str!("../../../../python/andiron_run/hadoop_path.py")),
    ("andiron_run/instantiated.py", include_str!("../../../../python/andiron_run/instantiated.py")),
    ("andiron_run/jvm.py", include_str!("../../../../python/andiron_run/jvm.py")),
    ("andiron_run/jvm_sql.py", include_str!("../../../../python/andiron_run/jvm_sql.py")),
    ("andiron_run/launch.py", include_str!("../../../../python/andiron_run/launch.py")),
    ("andiron_run/launcher.py", include_str!("../../../../python/andiron_run/launcher.py")),
    ("andiron_run/lines.py", include_str!("../../../../python/andiron_run/lines.py")),
    ("andiron_run/listeners.py", include_str!("../../../../python/andiron_run/listeners.py")),
    ("andiron_run/literals.py", include_str!("../../../../python/andiron_run/literals.py")),
    ("andiron_run/patching.py", include_str!("../../../../python/andiron_run/patching.py")),
    ("andiron_run/pickled.py", include_str!("../../../../python/andiron_run/pickled.py")),
    ("andiron_run/probes.py", include_str!("../../../../python/andiron_run/probes.py")),
    ("andiron_run/queries.py", include_str!("../../../../python/andiron_run/queries.py")),
    ("andiron_run/rdd.py", include_str!("../../../../python/andiron_run/rdd.py")),
    ("andiron_run/results.py", include_str!("../../../../python/andiron_run/results.py")),
    ("andiron_run/session.py", include_str!("../../../../python/andiron_run/session.py")),
    ("andiron_run/tasks.py", include_str!("../../../../python/andiron_run/tasks.py")),
    ("andiron_run/threads.py", include_str!("../../../../python/andiron_run/threads.py")),
    ("andiron_run/v3_5.py", include_str!("../../../../python/andiron_run/v3_5.py")),
    ("andiron_run/v3_5_ml.py", include_str!("../../../../python/andiron_run/v3_5_ml.py")),
    ("andiron_run/v3_5_pandas.py", include_str!("../../../../python/andiron_run/v3_5_pandas.py")),
    ("andiron_run/v3_5_protocol.py", include_str!("../../../../python/andiron_run/v3_5_protocol.py")),
    ("andiron_run/values.py", include_str!("../../../../python/andiron_run/values.py")),
    ("andiron_run/warehouse.py", include_str!("../../../../python/andiron_run/warehouse.py")),
];

/// The interpreter, with what a script needs in it: PYSPARK_PYTHON, the one of the virtual environment in which this binary is
/// installed, or the first on the path.
pub(super) fn interpreter() -> anyhow::Result<String> {
    if let Some(named) = named_interpreter() {
        return complete(named);
    }
    let beside = own_interpreter();
    let first = complete(beside.clone().unwrap_or_else(|| "python3".to_owned()));
    match (&first, beside) {
        // The environment may hold this binary alone.
        (Err(_), Some(_)) => complete("python3".to_owned()).or(first),
        _ => first,
    }
}

/// Spark's other ways to name an interpreter are not followed, since they often name that of a cluster.
pub(super) fn warn_of_others(python: &str, settings: &BTreeMap<String, String>) {
    let variable = ("PYSPARK_DRIVER_PYTHON", std::env::var("PYSPARK_DRIVER_PYTHON").ok());
    let keys = ["spark.pyspark.python", "spark.pyspark.driver.python"].map(|key| (key, settings.get(key).cloned()));
    for (name, named) in keys.into_iter().chain([variable]) {
        if named.is_some_and(|named| !named.is_empty() && named != python) {
            print_error(format_args!(
                "warning: {name} is ignored, and the program runs in {python}; name another in PYSPARK_PYTHON"
            ));
        }
    }
}

/// Replaces the process by one with PYSPARK_PYTHON, if only the binary's virtual environment has PySpark, as after `uv tool install`.
#[cfg(feature = "spark")]
pub(crate) fn restart_with_own_python() {
    use std::os::unix::process::CommandExt as _;

    let Some(own) = own_interpreter().filter(|_| named_interpreter().is_none()) else { return };
    let path = std::env::var_os("PATH").unwrap_or_default();
    let first = std::env::split_paths(&path).map(|folder| folder.join("python3")).find(|python| python.is_file());
    if first.is_some_and(|first| first == Path::new(&own)) || complete("python3".to_owned()).is_ok() {
        return;
    }
    let mut words = std::env::args_os();
    if let (Ok(own), Ok(binary), Some(name)) = (complete(own), std::env::current_exe(), words.next()) {
        let _ = Command::new(binary).arg0(name).args(words).env("PYSPARK_PYTHON", own).exec();
    }
}

fn named_interpreter() -> Option<String> {
    std::env::var("PYSPARK_PYTHON").ok().filter(|named| !named.is_empty())
}

fn own_interpreter() -> Option<String> {
    // On macOS this is the link that pipx or uv has made.
    of_environment(&std::env::current_exe().ok()?.canonicalize().ok()?)
}

/// The interpreter of the virtual environment that a program is installed in: `pip` and `uvx` put both into one folder.
fn of_environment(program: &Path) -> Option<String> {
    let folder = program.parent()?;
    let python = folder.join("python3");
    (folder.parent()?.join("pyvenv.cfg").is_file() && python.is_file()).then(|| python.to_str().map(str::to_owned))?
}

/// The interpreter if it has what a script needs, or how to install that.
fn complete(python: String) -> anyhow::Result<String> {
    let probe = Command::new(&python).args(["-c", PROBE]).stdin(Stdio::null()).output();
    let Ok(probe) = probe else {
        bail!(
            "{python} cannot be started; install Python 3.9 or later (for instance `apt install python3 python3-venv`), \
             or name an interpreter in PYSPARK_PYTHON"
        );
    };
    if !probe.status.success() {
        let missing = String::from_utf8_lossy(&probe.stderr);
        bail!(
            "{python} has no {}; install it with `{python} -m pip install \"pyspark[connect]\"`, \
             or name an interpreter that has it in PYSPARK_PYTHON",
            missing.trim()
        );
    }
    Ok(python)
}

/// The package in a folder of its own, which is removed when this is dropped.
pub(super) fn write_bridge() -> anyhow::Result<TempDir> {
    let folder = tempfile::Builder::new().prefix("andiron-run-").tempdir().context("cannot make a temporary folder")?;
    let write = |file: &Path, text: &str| {
        file.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        std::fs::write(file, text)
    };
    for (name, text) in BRIDGE {
        let file = folder.path().join(name);
        write(&file, text).with_context(|| format!("cannot write {}", file.display()))?;
    }
    Ok(folder)
}

/// PYTHONPATH with the package first and the caller's own entries last.
pub(super) fn path(bridge: &Path, more: Vec<PathBuf>) -> anyhow::Result<OsString> {
    let own = std::env::var_os("PYTHONPATH").filter(|path| !path.is_empty());
    let own: Vec<PathBuf> = own.iter().flat_map(std::env::split_paths).collect();
    let entries = std::iter::once(bridge.to_owned()).chain(more).chain(own);
    std::env::join_paths(entries).context("a path with a colon cannot be on Python's path")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn python_is_taken_from_the_virtual_environment_of_the_binary_only() {
        let environment = tempfile::tempdir().unwrap();
        let binary = environment.path().join("bin/andiron");
        std::fs::create_dir(environment.path().join("bin")).unwrap();
        std::fs::write(binary.with_file_name("python3"), "").unwrap();
        assert_eq!(of_environment(&binary), None);
        std::fs::write(environment.path().join("pyvenv.cfg"), "").unwrap();
        assert_eq!(of_environment(&binary).as_deref(), binary.with_file_name("python3").to_str());
    }
}
