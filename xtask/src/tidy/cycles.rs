//! Keeps the top-level modules of every crate free of import cycles.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::files::Source;
use super::paths::paths;

/// The crates whose modules may still import each other in a cycle.
const WITH_CYCLES: [&str; 7] = ["cli", "client", "console", "files", "metadata", "security", "server"];

/// For each top-level module, the others that it imports.
type Imports<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

/// Returns a message for one cycle of every crate that has any.
pub fn check(sources: &[Source]) -> Vec<String> {
    let mut crates: BTreeMap<&str, Vec<(&str, &str)>> = BTreeMap::new();
    for Source { path, text } in sources {
        let within = path.strip_prefix("crates/").and_then(|path| path.strip_suffix(".rs"));
        if let Some((folder, file)) = within.and_then(|path| path.split_once("/src/")) {
            crates.entry(folder).or_default().push((file, text));
        }
    }

    let mut refusals = Vec::new();
    for (folder, files) in crates {
        let name = folder.rsplit('/').next().unwrap_or(folder);
        let imports = if WITH_CYCLES.contains(&name) { Imports::new() } else { imports(&files) };
        if let Some(cycle) = imports.keys().filter_map(|module| shortest_cycle(&imports, module)).min_by_key(Vec::len) {
            refusals.push(format!("crate {name} has a cycle between its modules: {}", cycle.join(" -> ")));
        }
    }
    refusals
}

fn without_tests<'a>(file: &str, text: &'a str) -> &'a str {
    if file.split('/').any(|name| name == "tests") { "" } else { text.split("\nmod tests {").next().unwrap_or(text) }
}

/// Collects the imports outside tests. `files` are paths below `src`, without `.rs`, and their texts.
fn imports<'a>(files: &[(&'a str, &'a str)]) -> Imports<'a> {
    let modules = files.iter().filter_map(|(file, text)| {
        let module: Vec<&str> = file.trim_end_matches("/mod").split('/').collect();
        (module != ["lib"] && module != ["main"]).then_some((module, without_tests(file, text)))
    });
    let modules: Vec<_> = modules.collect();

    // A name at the crate's root is a module, or something that lib.rs imports from one and not from another crate.
    let mut owners: BTreeMap<&str, &str> = modules.iter().map(|(module, _)| (module[0], module[0])).collect();
    let root = files.iter().find(|(file, _)| *file == "lib").map_or("", |(_, text)| text);
    let (foreign, own): (Vec<_>, Vec<_>) = paths(root).into_iter().partition(|path| path[0].starts_with("andiron_"));
    for path in own.iter().filter(|path| foreign.iter().all(|other| other.last() != path.last())) {
        let first = path.iter().find(|segment| !matches!(**segment, "crate" | "self"));
        if let Some((owner, name)) = first.and_then(|first| owners.get(first).copied()).zip(path.last()) {
            owners.entry(name).or_insert(owner);
        }
    }

    let mut imports = Imports::new();
    for (module, text) in modules {
        let paths = paths(text);
        let imported = paths.iter().filter_map(|path| owners.get(name_at_root(path, module.len())?));
        imports.entry(module[0]).or_default().extend(imported.filter(|other| **other != module[0]));
    }
    imports
}

/// The first name after the crate's root, if a path in a module of this depth goes through the root.
fn name_at_root<'a>(path: &[&'a str], depth: usize) -> Option<&'a str> {
    let supers = path.iter().take_while(|segment| **segment == "super").count();
    match path {
        ["crate", name, ..] => Some(name),
        _ if supers == depth => path.get(supers).copied(),
        _ => None,
    }
}

/// Searches breadth first for a chain of imports from `start` back to it.
fn shortest_cycle<'a>(imports: &Imports<'a>, start: &'a str) -> Option<Vec<&'a str>> {
    let mut seen = BTreeSet::new();
    let mut chains = VecDeque::from([vec![start]]);
    while let Some(chain) = chains.pop_front() {
        for &next in imports.get(chain.last()?).into_iter().flatten() {
            let longer = [&chain[..], &[next]].concat();
            if next == start {
                return Some(longer);
            }
            if seen.insert(next) {
                chains.push_back(longer);
            }
        }
    }
    None
}
