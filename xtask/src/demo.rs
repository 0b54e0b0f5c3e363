//! `make demo`: builds the binary and runs `examples/demo.py` with it.

use std::process::Command;

use anyhow::anyhow;
use clap::Args;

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
    crate::python::interpreter()?;
    let python = std::thread::spawn(|| crate::python::environment("demo"));
    let binary = crate::python::andiron(demo.release)?;
    let python = python.join().map_err(|_| anyhow!("the set-up of Python panicked"))??;

    let script = crate::tidy::root()?.join("examples/demo.py");
    crate::python::run(Command::new(python).arg(script).arg("--andiron").arg(binary).args(&demo.options))?;
    if !demo.release {
        println!("\nThis build is mostly unoptimised. For the full speed: cargo xtask demo --release");
    }
    Ok(())
}
