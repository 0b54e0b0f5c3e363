//! `make demo`: builds the binary and runs `examples/demo.py` with it.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use clap::Args;

use crate::{cargo, process, programs, python};

/// The shortest time between two lines of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Args)]
pub struct Demo {
    /// Use the optimised build, which takes longer to compile
    #[arg(long)]
    release: bool,
    /// Options of examples/demo.py
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    options: Vec<String>,
}

pub fn run(demo: &Demo) -> anyhow::Result<()> {
    // A missing Python must not be reported after the build.
    python::interpreter()?;
    let python = std::thread::spawn(|| python::command("demo"));
    let binary = build(demo.release)?;
    let mut python = python.join().map_err(|_| anyhow!("the set-up of Python panicked"))??;

    let script = crate::tidy::root()?.join("examples/demo.py");
    process::run(python.arg(script).arg("--andiron").arg(binary).args(&demo.options))?;
    if !demo.release {
        println!("\nThis build is not optimised. For the full speed: cargo xtask demo --release");
    }
    Ok(())
}

/// Builds the binary, and prints how far the build is. Cargo shows that only on a terminal.
fn build(release: bool) -> anyhow::Result<PathBuf> {
    println!("downloading the crates");
    let total = count_crates()?;
    println!("compiling {total} crates; the large ones come last");

    let start = Instant::now();
    let mut last_line = start;
    let mut compiled = BTreeSet::new();
    let mut build = cargo::build_of_andiron(release)?;
    build.arg("--quiet");
    let programs = programs::build(build, &mut |artifact| {
        if artifact.target.is_custom_build() {
            return;
        }
        compiled.insert(artifact.package_id.clone());
        if last_line.elapsed() >= PROGRESS_INTERVAL {
            last_line = Instant::now();
            let seconds = start.elapsed().as_secs();
            let name = &artifact.target.name;
            println!("  {:2}:{:02}  {:3} of {total}  {name}", seconds / 60, seconds % 60, compiled.len());
        }
    })?;
    programs::path_of("andiron", programs)
}

/// Downloads the crates of the binary, and returns their number.
fn count_crates() -> anyhow::Result<usize> {
    let mut tree = cargo::command(&["tree", "--quiet", "--edges", "normal,build", "--prefix", "none"])?;
    let tree = process::output(tree.args(cargo::ANDIRON))?;
    let crates: BTreeSet<&str> = tree.lines().map(|line| line.trim_end_matches(" (*)")).collect();
    Ok(crates.len())
}
