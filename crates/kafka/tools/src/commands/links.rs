//! `andiron tools DIR`: creates links to this binary with the names of Kafka's scripts.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::Args;

use crate::print::{print_error, print_line};

/// Make links to this program named as Kafka's shell tools, with and without .sh
#[derive(Debug, Args)]
pub struct Links {
    /// The folder for the links; made if need be
    folder: PathBuf,
}

impl Links {
    /// Creates the links. An existing link is replaced; any other file is kept and reported.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let program = std::env::current_exe().context("cannot find this program's own file")?;
        std::fs::create_dir_all(&self.folder).with_context(|| format!("cannot make {}", self.folder.display()))?;
        let mut kept = Vec::new();
        for tool in crate::scripts::TOOLS {
            for name in [tool.name.to_owned(), format!("{}.sh", tool.name)] {
                let link = self.folder.join(&name);
                if link.is_symlink() {
                    std::fs::remove_file(&link).with_context(|| format!("cannot replace {}", link.display()))?;
                } else if link.exists() {
                    kept.push(name);
                    continue;
                }
                std::os::unix::fs::symlink(&program, &link)
                    .with_context(|| format!("cannot make {}", link.display()))?;
            }
        }

        let folder = self.folder.canonicalize().unwrap_or(self.folder);
        print_line(format_args!(
            "{} links to {} in {}:",
            crate::scripts::TOOLS.len() * 2 - kept.len(),
            program.display(),
            folder.display()
        ));
        for tool in crate::scripts::TOOLS {
            print_line(format_args!("  {0}.sh, {0}", tool.name));
        }
        if !is_on_path(&folder) {
            print_line(format_args!("To call them by name: export PATH={}:$PATH", folder.display()));
        }
        if kept.is_empty() {
            return Ok(ExitCode::SUCCESS);
        }
        print_error(format_args!("andiron: left as they are, since they are files and no links: {}", kept.join(", ")));
        Ok(ExitCode::FAILURE)
    }
}

fn is_on_path(folder: &Path) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|known| known.canonicalize().is_ok_and(|known| known == folder))
}
