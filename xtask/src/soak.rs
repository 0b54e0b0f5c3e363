//! Runs the whole product under faults: docs/development/soak.md.

use std::path::PathBuf;

use clap::Args;

use crate::python;

#[derive(Args)]
pub struct Soak {
    /// The binary to run; give it first (default: a release build of this tree)
    #[arg(long)]
    andiron: Option<PathBuf>,
    /// Options of the soak, such as --minutes, --seed and --earlier; `-- --help` lists them
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    options: Vec<String>,
}

pub fn run(soak: Soak) -> anyhow::Result<()> {
    let binary = soak.andiron.map_or_else(|| crate::cargo::andiron(true), Ok)?;
    python::compat_script("soak_run", &binary, &soak.options)
}
