//! Collects the licences and notices of the crates in the binary, and of the console's page.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use crate::tidy;

/// How the names of such files begin.
const NAMES: [&str; 6] = ["COPYING", "COPYRIGHT", "LICENCE", "LICENSE", "NOTICE", "UNLICENSE"];

/// Lists the crates, and then has each text once, after the crates that carry it.
pub fn collect(root: &Path) -> anyhow::Result<String> {
    let mut tree = crate::cargo::command(&["tree", "--edges", "normal", "--prefix", "none"])?;
    let tree = crate::process::output(tree.args(super::SELECTION))?;
    let used: BTreeSet<&str> = tree.lines().filter_map(|line| line.split(" (").next()).collect();

    let mut result =
        String::from("Andiron is built from these crates and from Rust's standard library (MIT OR Apache-2.0).\n\n");
    let mut crates_by_text: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for package in tidy::read(&root.join("Cargo.toml"))?.packages {
        let name = format!("{} v{}", package.name, package.version);
        if package.source.is_none() || !used.contains(&*name) {
            continue;
        }
        let texts = texts_below(package.manifest_path.with_file_name("").as_std_path())?;
        result += &format!("{name}: {}\n", package.license.unwrap_or_default());
        if texts.is_empty() {
            let origin: Vec<String> = package.authors.into_iter().chain(package.repository).collect();
            result += &format!("    is published without the text of its licence; from {}\n", origin.join(", "));
        }
        for text in texts {
            crates_by_text.entry(text).or_default().push(name.clone());
        }
    }

    for (text, crates) in crates_by_text {
        result += &format!("\n======== {}\n\n{text}\n", crates.join(", "));
    }
    let console = fs::read_to_string(root.join("crates/console/static/licenses.txt"))?;
    Ok(format!("{result}\n======== The console's page\n\n{console}"))
}

/// Also looks into folders, where a crate keeps the C library that it compiles.
fn texts_below(folder: &Path) -> anyhow::Result<BTreeSet<String>> {
    let mut texts = BTreeSet::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().to_uppercase();
        if entry.file_type()?.is_dir() {
            texts.extend(texts_below(&entry.path())?);
        } else if NAMES.iter().any(|start| name.starts_with(start)) && !name.ends_with(".RS") {
            texts.insert(String::from_utf8_lossy(&fs::read(entry.path())?).trim_end().to_owned());
        }
    }
    Ok(texts)
}
