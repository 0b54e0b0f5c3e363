//! Which files a read means: paths, patterns and lists of them, without hidden files, as Spark chooses them.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use andiron_store::Location;
use andiron_values::datetime::{Zone, parse_timestamp};
use andiron_values::{Options, SparkError};

use super::partitions::Folder;

/// A file that is read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundFile {
    /// Where it is.
    pub path: PathBuf,
    /// Its length in bytes.
    pub size: u64,
    /// When it was changed.
    pub modified: SystemTime,
    /// Columns and values that the names of its folders tell, outermost first.
    pub folders: Vec<Folder>,
}

/// The options that choose files.
#[derive(Debug, Default)]
struct Choice {
    recursive: bool,
    base: Option<PathBuf>,
    name: Option<regex::Regex>,
    before: Option<SystemTime>,
    after: Option<SystemTime>,
    missing_is_fine: bool,
}

impl Choice {
    fn parse(options: &Options, zone: Zone) -> Result<Self, SparkError> {
        let moment = |key: &str| {
            let Some(text) = options.get(key) else { return Ok(None) };
            let zone = options.get("timeZone").map(Zone::of_session).transpose()?.unwrap_or(zone);
            let us = parse_timestamp(text, zone).ok_or_else(|| {
                SparkError::illegal_argument(format!(
                    "The timestamp provided for the '{key}' option is invalid. The expected format is 'YYYY-MM-DDTHH:mm:ss', but the provided timestamp: {text}"
                ))
            })?;
            Ok::<_, SparkError>(Some(UNIX_EPOCH + Duration::from_micros(u64::try_from(us).unwrap_or(0))))
        };
        Ok(Self {
            recursive: options.bool("recursiveFileLookup")?.unwrap_or(false),
            base: options
                .get("basePath")
                .map(|path| Location::parse(path, &Default::default())?.require_local("files").map(Path::to_owned))
                .transpose()?,
            name: options.get("pathGlobFilter").map(pattern).transpose()?,
            before: moment("modifiedBefore")?,
            after: moment("modifiedAfter")?,
            missing_is_fine: options.bool("ignoreMissingFiles")?.unwrap_or(false),
        })
    }

    fn takes(&self, file: &FoundFile) -> bool {
        let name = file.path.file_name().map(|n| n.to_string_lossy().into_owned()).unwrap_or_default();
        self.name.as_ref().is_none_or(|pattern| pattern.is_match(&name))
            && self.before.is_none_or(|time| file.modified < time)
            && self.after.is_none_or(|time| file.modified > time)
    }
}

/// Spark passes over such files and folders; a folder `_k=1` is one of a partition.
fn is_hidden(name: &str) -> bool {
    name.starts_with('.') || (name.starts_with('_') && !name.contains('=')) || name.ends_with("._COPYING_")
}

/// The files of some paths, in the order of their names.
pub fn files_of(paths: &[String], options: &Options, zone: Zone) -> Result<Vec<FoundFile>, SparkError> {
    let choice = Choice::parse(options, zone)?;
    let mut found = Vec::new();
    for path in paths {
        let location = Location::parse(path, &Default::default())?;
        let path = location.require_local("files")?;
        let roots = if path.exists() { vec![path.to_owned()] } else { matching(&path.to_string_lossy())? };
        if roots.is_empty() && !choice.missing_is_fine {
            return Err(SparkError::path_not_found(&location.absolute().to_string()));
        }
        for root in roots {
            files_below(&root, &choice, &mut found)?;
        }
    }
    found.retain(|file| choice.takes(file));
    Ok(found)
}

fn described(path: PathBuf, folders: Vec<Folder>) -> Result<FoundFile, SparkError> {
    let metadata = path.metadata()?;
    Ok(FoundFile { size: metadata.len(), modified: metadata.modified().unwrap_or(UNIX_EPOCH), path, folders })
}

fn files_below(root: &Path, choice: &Choice, found: &mut Vec<FoundFile>) -> Result<(), SparkError> {
    let base = match &choice.base {
        Some(base) => base.clone(),
        None if root.is_file() => root.parent().map(Path::to_owned).unwrap_or_default(),
        None => root.to_owned(),
    };
    let folders_of = |file: &Path, base: &Path| {
        let below = file.parent().and_then(|folder| folder.strip_prefix(base).ok());
        below.map(Folder::all_of).unwrap_or_default()
    };
    if root.is_file() {
        found.push(described(root.to_owned(), folders_of(root, &base))?);
        return Ok(());
    }
    if let Some(committed) = super::committed_files(root)? {
        // The log spells the folder as its writer did.
        let base = base.canonicalize()?;
        for file in committed {
            let folders = folders_of(&file.canonicalize()?, &base);
            found.push(described(file, folders)?);
        }
        return Ok(());
    }
    let mut below = Vec::new();
    walk(root, &mut below)?;
    below.sort();
    let mut all = below.into_iter().map(|file| (folders_of(&file, &base), file)).collect::<Vec<_>>();
    if choice.recursive {
        all.iter_mut().for_each(|(folders, _)| folders.clear());
    } else if all.iter().all(|(folders, _)| folders.is_empty()) {
        // Without partitions only the folder's own files belong to it.
        all.retain(|(_, file)| file.parent() == Some(root));
    }
    for (folders, file) in all {
        found.push(described(file, folders)?);
    }
    Ok(())
}

fn walk(folder: &Path, found: &mut Vec<PathBuf>) -> Result<(), SparkError> {
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        if is_hidden(&entry.file_name().to_string_lossy()) {
            continue;
        }
        let path = entry.path();
        if path.is_dir() { walk(&path, found)? } else { found.push(path) }
    }
    Ok(())
}

/// The paths that a pattern matches, in order.
fn matching(path: &str) -> Result<Vec<PathBuf>, SparkError> {
    if !path.contains(['*', '?', '[', '{']) {
        return Ok(Vec::new());
    }
    let mut found = Vec::new();
    for path in alternatives(path) {
        let mut places = vec![if path.starts_with('/') { PathBuf::from("/") } else { PathBuf::new() }];
        for name in path.split('/').filter(|name| !name.is_empty()) {
            if !name.contains(['*', '?', '[', '\\']) {
                places.iter_mut().for_each(|place| place.push(name));
                places.retain(|place| place.exists());
                continue;
            }
            let pattern = pattern(name)?;
            let mut next = Vec::new();
            for place in &places {
                let folder = if place.as_os_str().is_empty() { Path::new(".") } else { place };
                let Ok(entries) = std::fs::read_dir(folder) else { continue };
                for entry in entries.flatten() {
                    let name = entry.file_name().to_string_lossy().into_owned();
                    if !is_hidden(&name) && pattern.is_match(&name) {
                        next.push(place.join(name));
                    }
                }
            }
            next.sort();
            places = next;
        }
        found.extend(places);
    }
    Ok(found)
}

/// `a{b,c}` as `ab` and `ac`.
fn alternatives(text: &str) -> Vec<String> {
    let Some(open) = text.find('{') else { return vec![text.to_owned()] };
    let (mut depth, mut from, mut parts) = (0, open + 1, Vec::new());
    for (at, c) in text.char_indices().skip_while(|(at, _)| *at < open) {
        match c {
            '{' => depth += 1,
            ',' if depth == 1 => {
                parts.push(&text[from..at]);
                from = at + 1;
            }
            '}' if depth == 1 => {
                parts.push(&text[from..at]);
                let rest = &text[at + 1..];
                return parts.iter().flat_map(|part| alternatives(&format!("{}{part}{rest}", &text[..open]))).collect();
            }
            '}' => depth -= 1,
            _ => {}
        }
    }
    vec![text.to_owned()]
}

/// A pattern of one name: `*`, `?`, `[a-z]`, `[^a]`, `{a,b}`, and a backslash before what is to be taken as it is.
fn pattern(text: &str) -> Result<regex::Regex, SparkError> {
    let mut out = String::from("^(?s:");
    for (i, text) in alternatives(text).into_iter().enumerate() {
        if i > 0 {
            out.push('|');
        }
        let mut chars = text.chars();
        let mut in_class = false;
        while let Some(c) = chars.next() {
            match c {
                '*' if !in_class => out.push_str(".*"),
                '?' if !in_class => out.push('.'),
                '[' if !in_class => {
                    in_class = true;
                    out.push('[');
                    if chars.as_str().starts_with(['^', '!']) {
                        chars.next();
                        out.push('^');
                    }
                }
                ']' if in_class => {
                    in_class = false;
                    out.push(']');
                }
                '-' if in_class => out.push('-'),
                '\\' => out.push_str(&regex::escape(&chars.next().unwrap_or('\\').to_string())),
                other => out.push_str(&regex::escape(&other.to_string())),
            }
        }
    }
    out.push_str(")$");
    regex::Regex::new(&out).map_err(|_| SparkError::illegal_argument(format!("Illegal file pattern: {text}")))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

    use super::{Options, Zone, files_of};

    #[test]
    fn paths_patterns_and_options_choose_files() {
        let folder = tempfile::tempdir().unwrap();
        for name in [
            "a/1.csv",
            "a/2.json",
            "a/_SUCCESS",
            "a/.3.csv.crc",
            "a/deep/4.csv",
            "b/k=1/name=x%20y/5.csv",
            "b/k=2/name=z/6.csv",
            "b/_temporary/7.csv",
            "c[1]/8.csv",
        ] {
            let path = folder.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, "x").unwrap();
        }
        let found = |paths: &[&str], options: &[(&str, &str)]| {
            let root = folder.path().to_str().unwrap();
            let paths: Vec<String> = paths.iter().map(|p| format!("{root}/{p}")).collect();
            let options = options.iter().map(|(k, v)| (*k, v.replace("ROOT", root)));
            let files = files_of(&paths, &Options::new(options), Zone::UTC)?;
            let named = files.iter().map(|file| {
                let folders: Vec<String> =
                    file.folders.iter().map(|f| format!("{}={}", f.name, f.value.as_deref().unwrap_or("-"))).collect();
                format!("{}{}", file.path.file_stem().unwrap().to_str().unwrap(), folders.join(","))
            });
            Ok::<_, andiron_values::SparkError>(named.collect::<Vec<_>>().join(" "))
        };
        for (paths, options, wanted) in [
            (&["a"][..], &[][..], "1 2"),
            (&["a"], &[("recursiveFileLookup", "true")], "1 2 4"),
            (&["a"], &[("pathGlobFilter", "*.{csv,txt}")], "1"),
            (&["a/*.csv"], &[], "1"),
            (&["a/[12].*"], &[], "1 2"),
            (&["{a,b/k=2}/"], &[], "1 2 6name=z"),
            (&["b"], &[], "5k=1,name=x y 6k=2,name=z"),
            (&["b/k=1"], &[], "5name=x y"),
            (&["b/k=1"], &[("basePath", "ROOT/b")], "5k=1,name=x y"),
            (&["c[1]", "a/1.csv"], &[], "8 1"),
            (&["a"], &[("modifiedBefore", "2001-01-01T00:00:00")], ""),
            (&["a"], &[("modifiedAfter", "2001-01-01T00:00:00")], "1 2"),
        ] {
            assert_eq!(found(paths, options).unwrap(), wanted, "{paths:?} {options:?}");
        }
        assert_eq!(found(&["none/*"], &[]).unwrap_err().class(), Some("PATH_NOT_FOUND"));
        let far = files_of(&["s3://a/b".to_owned()], &Options::default(), Zone::UTC);
        assert!(far.unwrap_err().message().contains("s3://"));
    }
}
