//! Python environments: each is a file of requirements, made once and kept outside the tree.

use std::collections::hash_map::DefaultHasher;
use std::fs;
use std::hash::{Hash as _, Hasher as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, bail};

/// The release of Python that the environments have.
const RELEASE: &str = include_str!("../../.python-version").trim_ascii();
/// The last release that PySpark 3.5 supports.
const RELEASE_OF_SPARK_3_5: &str = "3.11";

/// The interpreter of the environment whose requirements are `tests/requirements/NAME.txt`, made if it is not there.
///
/// Environments live under `$ANDIRON_CACHE/python` (else `~/.cache/andiron/python`), one for each text of requirements
/// and each Python, so that a change of either makes a new one.
pub fn environment(name: &str) -> anyhow::Result<PathBuf> {
    let python = if name == "spark-3.5" { fetched_interpreter(RELEASE_OF_SPARK_3_5)? } else { interpreter()? };
    environment_of(name, &python)
}

/// Like [`environment`], with this interpreter.
pub fn environment_of(name: &str, python: &str) -> anyhow::Result<PathBuf> {
    let version = version(python)?;
    let requirements = crate::tidy::root()?.join(format!("tests/requirements/{name}.txt"));
    let text = fs::read_to_string(&requirements).with_context(|| format!("reading {}", requirements.display()))?;
    let versions = fs::read_to_string(requirements.with_file_name("versions.txt")).context("reading versions.txt")?;
    let mut hash = DefaultHasher::new();
    (text, versions, &version).hash(&mut hash);
    let environments = cache()?.join("python");
    fs::create_dir_all(&environments).with_context(|| format!("creating {}", environments.display()))?;
    // Another command may be making the same environment.
    let lock = fs::File::create(environments.join(format!("{name}.lock")))?;
    lock.lock()?;
    let folder = environments.join(format!("{name}-{:016x}", hash.finish()));
    let interpreter = folder.join("bin/python");
    let complete = folder.join("complete");
    if !complete.exists() {
        println!("setup: Python environment {name} ({}) -> {}", version.trim(), folder.display());
        // Whatever an interrupted set-up left behind.
        let _ = fs::remove_dir_all(&folder);
        run(Command::new(python).args(["-m", "venv"]).arg(&folder))?;
        let pip = ["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-compile", "-r"];
        run(Command::new(&interpreter).args(pip).arg(&requirements))?;
        // Half of the source is the packages' own tests. A file that does not compile fails only if it is imported.
        Command::new(&interpreter)
            .args(["-m", "compileall", "-qq", "-x", "site-packages/.*/tests/"])
            .arg(folder.join("lib"))
            .output()?;
        fs::write(&complete, "")?;
    }
    Ok(interpreter)
}

/// The Python that environments are made with: `$PYTHON`, else the release of `.python-version` from the path or from conda-forge.
pub fn interpreter() -> anyhow::Result<String> {
    if let Ok(python) = std::env::var("PYTHON") {
        return version(&python).map(|_| python);
    }
    let python = format!("python{RELEASE}");
    version(&python).map(|_| python).or_else(|_| fetched_interpreter(RELEASE))
}

/// A release of Python from conda-forge, fetched as the tests fetch their peers.
fn fetched_interpreter(release: &str) -> anyhow::Result<String> {
    let fetch = format!("import fetch; print(fetch.conda_package('python', '{release}') / 'bin/python')");
    let named = std::env::var("PYTHON");
    let mut python = Command::new(named.as_deref().unwrap_or("python3"));
    if named.is_err() {
        // In the tree, pyenv's `python3` is the release of `.python-version`, which may be the one that is missing.
        python.current_dir("/");
    }
    python.args(["-B", "-c", &fetch]).env("PYTHONPATH", crate::tidy::root()?.join("tests/peers"));
    python.env("ANDIRON_CACHE", std::path::absolute(cache()?)?);
    let path = output(&mut python).with_context(|| format!("fetching Python {release}"))?;
    Ok(path.trim().to_owned())
}

/// The text of an interpreter's `--version`.
fn version(python: &str) -> anyhow::Result<String> {
    output(Command::new(python).arg("--version"))
        .with_context(|| format!("{python} is needed (set PYTHON to name another interpreter)"))
}

/// The newest release of Python on the path or in pyenv, if it is newer than [`interpreter`].
pub fn newer_interpreter() -> anyhow::Result<Option<String>> {
    let pyenv =
        std::env::var_os("PYENV_ROOT").map(PathBuf::from).or_else(|| Some(std::env::home_dir()?.join(".pyenv")));
    let installed = pyenv.and_then(|root| fs::read_dir(root.join("versions")).ok()).into_iter().flatten().flatten();
    let installed = installed.map(|release| release.path().join("bin/python3").display().to_string());
    let own = minor_release(&version(&interpreter()?)?).context("the version of Python is unknown")?;
    let found = (own + 1..own + 20)
        .map(|minor| format!("python3.{minor}"))
        .chain(installed)
        .filter_map(|python| Some((minor_release(&version(&python).ok()?).filter(|minor| *minor > own)?, python)));
    Ok(found.max().map(|(_, python)| python))
}

/// 13 for `Python 3.13.0`.
fn minor_release(version: &str) -> Option<u32> {
    version.strip_prefix("Python 3.")?.split('.').next()?.parse().ok()
}

/// Lints the Python files and checks the types of the sources, as pyproject.toml says.
pub fn lint() -> anyhow::Result<()> {
    let python = environment("lint")?;
    let root = crate::tidy::root()?;
    for arguments in [&["ruff", "check", "--no-cache", "."][..], &["mypy", "--no-incremental"]] {
        println!("== {}", arguments.join(" "));
        run(Command::new(&python).arg("-m").args(arguments).current_dir(&root))?;
    }
    Ok(())
}

/// The folder for what set-up fetches and makes outside the tree.
pub fn cache() -> anyhow::Result<PathBuf> {
    match std::env::var_os("ANDIRON_CACHE") {
        Some(folder) => Ok(folder.into()),
        None => Ok(std::env::home_dir().context("no home directory; set ANDIRON_CACHE")?.join(".cache/andiron")),
    }
}

/// Builds the `andiron` binary and returns where it is.
pub fn andiron(release: bool) -> anyhow::Result<PathBuf> {
    built("the andiron binary", build_of_andiron(release)?, "andiron")
}

/// The command that builds the binary alone: optimised, or as the tests use it.
pub fn build_of_andiron(release: bool) -> anyhow::Result<Command> {
    match release {
        true => crate::verify::command(&["build", "--release", "-p", "andiron"]),
        false => crate::verify::linting(&["build", "-p", "andiron", "--features", "tested"]),
    }
}

/// Builds the integration tests of our client and returns the program that runs them.
pub fn client_tests() -> anyhow::Result<PathBuf> {
    let build =
        ["test", "--no-run", "-p", "andiron", "-p", "andiron-client", "--features", "andiron/tested", "--test", "it"];
    built("the tests of our client", crate::verify::linting(&build)?, "it")
}

/// Builds the program that measures latencies and returns where it is.
pub fn latency() -> anyhow::Result<PathBuf> {
    // With `andiron` the dependencies have the features with which they are built already.
    let build = crate::verify::command(&[
        "build",
        "--release",
        "-p",
        "andiron",
        "-p",
        "andiron-client",
        "--example",
        "latency",
    ])?;
    built("the program that measures latencies", build, "latency")
}

/// Builds, and returns where the program `target` is.
pub fn built(what: &str, build: Command, target: &str) -> anyhow::Result<PathBuf> {
    let program = crate::programs::build(what, build)?.into_iter().find(|program| program.target == target);
    Ok(program.with_context(|| format!("cargo built no {target}"))?.path)
}

/// Runs a command whose failure ends the whole.
pub fn run(command: &mut Command) -> anyhow::Result<()> {
    let status = command.status().with_context(|| format!("starting {}", command.get_program().display()))?;
    if !status.success() {
        bail!("{} failed: {status}", command.get_program().display());
    }
    Ok(())
}

/// What a command prints, if it succeeds.
pub fn output(command: &mut Command) -> anyhow::Result<String> {
    let done = command.output().with_context(|| format!("starting {}", command.get_program().display()))?;
    if !done.status.success() {
        bail!("{} failed: {}", command.get_program().display(), String::from_utf8_lossy(&done.stderr));
    }
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}

/// Runs a module of the compatibility tests as a script, with this binary.
pub fn compat_script(module: &str, binary: &Path, options: &[String]) -> anyhow::Result<()> {
    let mut script = Command::new(environment("spark-3.5")?);
    script.arg("-B").arg(crate::tidy::root()?.join("tests/compat/script.py")).arg(module);
    script.arg("--andiron").arg(binary).args(options);
    run(script.env("ANDIRON_CACHE", cache()?))
}
