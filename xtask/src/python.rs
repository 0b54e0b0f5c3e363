//! Python for the project's commands. `tests/peers/fetch.py` makes the environments, and keeps them outside the tree.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};

use crate::process::{is_installed, output, run};

/// The release of Python that the environments have.
const RELEASE: &str = include_str!("../../.python-version").trim_ascii();
/// The last release that PySpark 3.5 supports.
const RELEASE_OF_SPARK_3_5: &str = "3.11";

/// Python in the environment `name`.
pub fn command(name: &str) -> anyhow::Result<Command> {
    command_of(environment(name)?)
}

/// An interpreter with the variables that the project's scripts need.
pub fn command_of(interpreter: impl AsRef<OsStr>) -> anyhow::Result<Command> {
    let mut command = Command::new(interpreter);
    command.env("ANDIRON_CACHE", cache()?);
    // An environment has no bytecode until its modules are imported. Without it, each start of PySpark would compile pandas.
    command.env_remove("PYTHONDONTWRITEBYTECODE");
    Ok(command)
}

/// The interpreter of the environment whose requirements are `tests/requirements/NAME.txt`, made if it is not there.
pub fn environment(name: &str) -> anyhow::Result<PathBuf> {
    let python = if name == "spark-3.5" { fetched_interpreter(RELEASE_OF_SPARK_3_5)? } else { interpreter()? };
    environment_of(name, &python)
}

/// Like [`environment`], with this interpreter.
pub fn environment_of(name: &str, python: &str) -> anyhow::Result<PathBuf> {
    let path = fetch(command_of(python)?, &format!("python_environment('{name}')"));
    Ok(path.with_context(|| format!("making the Python environment {name}"))?.into())
}

/// The Python that environments are made with: `$PYTHON`, else the release of `.python-version` from the path or from conda-forge.
pub fn interpreter() -> anyhow::Result<String> {
    if let Ok(python) = std::env::var("PYTHON") {
        ensure!(is_installed(&python), "PYTHON names {python}, which cannot be started");
        return Ok(python);
    }
    let python = format!("python{RELEASE}");
    if is_installed(&python) { Ok(python) } else { fetched_interpreter(RELEASE) }
}

/// A release of Python from conda-forge, fetched as the tests fetch their peers.
fn fetched_interpreter(release: &str) -> anyhow::Result<String> {
    let named = std::env::var("PYTHON");
    let mut python = command_of(named.as_deref().unwrap_or("python3"))?;
    if named.is_err() {
        // In the tree, pyenv's `python3` is the release of `.python-version`, which may be the one that is missing.
        python.current_dir("/");
    }
    let path = fetch(python, &format!("conda_package('python', '{release}') / 'bin/python'"));
    path.with_context(|| format!("fetching Python {release} (set PYTHON to name an interpreter)"))
}

/// Calls a function of `tests/peers/fetch.py`, and returns the path that it gives.
fn fetch(mut python: Command, call: &str) -> anyhow::Result<String> {
    python.args(["-c", &format!("import fetch; print(fetch.{call})")]);
    python.env("PYTHONPATH", crate::tidy::root()?.join("tests/peers"));
    Ok(output(&mut python)?.trim().to_owned())
}

/// The newest release of Python on the path or in pyenv, if it is newer than [`interpreter`].
pub fn newer_interpreter() -> anyhow::Result<Option<String>> {
    let pyenv =
        std::env::var_os("PYENV_ROOT").map(PathBuf::from).or_else(|| Some(std::env::home_dir()?.join(".pyenv")));
    let installed = pyenv.and_then(|root| fs::read_dir(root.join("versions")).ok()).into_iter().flatten().flatten();
    let installed = installed.map(|release| release.path().join("bin/python3").display().to_string());
    let own = minor_release(&interpreter()?).context("the version of Python is unknown")?;
    let found = (own + 1..own + 20)
        .map(|minor| format!("python3.{minor}"))
        .chain(installed)
        .filter_map(|python| Some((minor_release(&python).filter(|minor| *minor > own)?, python)));
    Ok(found.max().map(|(_, python)| python))
}

/// 13 for an interpreter of Python 3.13.0. None if it cannot be started.
fn minor_release(python: &str) -> Option<u32> {
    let version = Command::new(python).arg("--version").output().ok()?.stdout;
    String::from_utf8_lossy(&version).strip_prefix("Python 3.")?.split('.').next()?.parse().ok()
}

/// Lints the Python files and checks the types of the sources, as pyproject.toml says.
pub fn lint() -> anyhow::Result<()> {
    let root = crate::tidy::root()?;
    for arguments in [&["ruff", "check", "--no-cache", "."][..], &["mypy", "--no-incremental"]] {
        println!("== {}", arguments.join(" "));
        run(command("lint")?.arg("-m").args(arguments).current_dir(&root))?;
    }
    Ok(())
}

/// The folder for what set-up fetches and makes outside the tree.
pub fn cache() -> anyhow::Result<PathBuf> {
    match std::env::var_os("ANDIRON_CACHE") {
        Some(folder) => Ok(std::path::absolute(folder)?),
        None => Ok(std::env::home_dir().context("no home directory; set ANDIRON_CACHE")?.join(".cache/andiron")),
    }
}

/// Runs a module of the compatibility tests as a script, with this binary.
pub fn compat_script(module: &str, binary: &Path, options: &[String]) -> anyhow::Result<()> {
    let mut script = command("spark-3.5")?;
    script.arg(crate::tidy::root()?.join("tests/compat/script.py")).arg(module);
    run(script.arg("--andiron").arg(binary).args(options))
}
