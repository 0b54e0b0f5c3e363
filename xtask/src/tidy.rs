//! What the compiler does not check: which crate may use which, where tokio and DataFusion may be, how long a file
//! may get, cycles between modules, which words are refused, and the licences of the dependencies. The rules are
//! pure functions, so that each has a test that shows it refusing.

mod connectors;
mod cycles;
mod dependencies;
pub mod files;
mod licences;
mod paths;
#[cfg(test)]
mod tests;
mod wording;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use cargo_metadata::MetadataCommand;

/// Reads the tree, applies every rule and prints each refusal; fails when there is one.
pub fn run() -> anyhow::Result<()> {
    let root = root()?;
    let metadata = read(&root.join("Cargo.toml"))?;
    let members: Vec<dependencies::Member> = metadata
        .workspace_packages()
        .iter()
        .map(|package| dependencies::Member {
            name: package.name.to_string(),
            folder: folder(&metadata, package),
            uses: package
                .dependencies
                .iter()
                .filter(|d| d.kind != cargo_metadata::DependencyKind::Development)
                .map(|d| d.name.clone())
                .collect(),
        })
        .collect();
    let mut licensed: Vec<licences::Package> = metadata
        .packages
        .iter()
        .map(|p| licences::Package { name: format!("{} {}", p.name, p.version), licence: p.license.clone() })
        .collect();
    licensed.sort_by(|a, b| a.name.cmp(&b.name));
    licensed.dedup_by(|a, b| a.name == b.name);

    let mut refusals = dependencies::check(&members);
    refusals.extend(licences::check(&licensed));
    let sources = files::read(&root)?;
    refusals.extend(files::check(&sources));
    refusals.extend(connectors::check(&sources));
    refusals.extend(cycles::check(&sources));
    refusals.extend(wording::check(&sources));
    for refusal in &refusals {
        eprintln!("tidy: {refusal}");
    }
    if !refusals.is_empty() {
        bail!("tidy refused {} thing(s)", refusals.len());
    }
    println!("tidy: {} crates, {} dependencies, all in order", members.len(), licensed.len());
    Ok(())
}

/// The folder of a package, from the root of the workspace.
fn folder(metadata: &cargo_metadata::Metadata, package: &cargo_metadata::Package) -> String {
    let folder = package.manifest_path.parent().and_then(|folder| folder.strip_prefix(&metadata.workspace_root).ok());
    folder.map(ToString::to_string).unwrap_or_default()
}

/// The packages of a workspace, and all that they depend on.
pub fn read(manifest: &Path) -> anyhow::Result<cargo_metadata::Metadata> {
    MetadataCommand::new()
        .manifest_path(manifest)
        .other_options(vec!["--locked".into(), "--all-features".into()])
        .exec()
        .with_context(|| format!("cargo metadata of {} (is its Cargo.lock up to date?)", manifest.display()))
}

/// The folder of the workspace.
pub fn root() -> anyhow::Result<PathBuf> {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().map(Path::to_path_buf).context("xtask has no parent folder")
}
