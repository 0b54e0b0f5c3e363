//! Reads and writes the files of the corpus, and compares answers.

use std::path::{Path, PathBuf};

/// An unindented line with the indented lines under it.
pub(super) struct Entry {
    pub(super) line: String,
    /// `both`, `ansi` or `legacy`, and Spark's answer.
    pub(super) answers: Vec<(String, String)>,
    /// The aspects in which the engine is known to differ.
    pub(super) differs: Vec<String>,
}

pub(super) fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/golden")
}

pub(super) fn files() -> Vec<PathBuf> {
    let mut files: Vec<_> = std::fs::read_dir(folder()).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

pub(super) fn read(path: &Path) -> Vec<Entry> {
    let mut entries: Vec<Entry> = Vec::new();
    for line in std::fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display())).lines() {
        match (line.strip_prefix('\t').and_then(|line| line.split_once('\t')), entries.last_mut()) {
            (Some(("differs", aspects)), Some(entry)) => entry.differs.extend(aspects.split('\t').map(str::to_owned)),
            (Some((mode, answer)), Some(entry)) => entry.answers.push((mode.to_owned(), answer.to_owned())),
            _ => entries.push(Entry { line: line.to_owned(), answers: Vec::new(), differs: Vec::new() }),
        }
    }
    entries
}

pub(super) fn write(path: &Path, entries: &[Entry]) {
    let mut text = String::new();
    for entry in entries {
        text += &format!("{}\n", entry.line);
        text.extend(entry.answers.iter().map(|(mode, answer)| format!("\t{mode}\t{answer}\n")));
        if !entry.differs.is_empty() {
            text += &format!("\tdiffers\t{}\n", entry.differs.join("\t"));
        }
    }
    std::fs::write(path, text).unwrap();
}

pub(super) fn escape(text: &str) -> String {
    text.replace('\\', "\\\\").replace('\t', "\\t").replace('\n', "\\n").replace('\r', "\\r").replace('\0', "\\0")
}

/// Whether a statement has an ORDER BY outside all parentheses.
pub(super) fn is_sorted(statement: &str) -> bool {
    let statement = statement.to_uppercase();
    let outside = |before: &str| before.matches('(').count() == before.matches(')').count();
    statement.match_indices("ORDER BY").any(|(at, _)| outside(&statement[..at]))
}

/// The aspects in which two answers differ. An answer is an error class, or names, types and rows.
pub(super) fn compare(spark: &str, ours: &str, ordered: bool) -> Vec<&'static str> {
    let [mut spark, mut ours] = [spark, ours].map(|answer| answer.split('\t').collect::<Vec<_>>());
    match (spark.as_mut_slice(), ours.as_mut_slice()) {
        (_, ["PANIC"]) => vec!["panic"],
        ([names, types, rows @ ..], [our_names, our_types, our_rows @ ..]) => {
            if !ordered {
                rows.sort_unstable();
                our_rows.sort_unstable();
            }
            let required = |types: &str| types.split('|').map(|t| t.ends_with(" not null")).collect::<Vec<_>>();
            let aspects = [
                ("value", rows != our_rows),
                ("type", types.replace(" not null", "") != our_types.replace(" not null", "")),
                ("name", names != our_names),
                ("nullability", required(types) != required(our_types)),
            ];
            aspects.into_iter().filter_map(|(aspect, differs)| differs.then_some(aspect)).collect()
        }
        ([class], [our_class]) if class == our_class || *class == "UNCLASSIFIED" => Vec::new(),
        ([_], [_]) => vec!["error class"],
        ([_], _) => vec!["accepted"],
        _ => vec!["refused"],
    }
}
