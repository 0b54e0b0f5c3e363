//! While another program rewrites a file of profiles, that is missing, empty or half written. Its identities stay meanwhile, so that a
//! running query neither fails nor goes on as the machine.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use parking_lot::Mutex;

use super::{Section, Sections};
use crate::Error;
use crate::limits::{REMEMBERED_FILES_MAX, REWRITE_PERIOD};

static FILES: Mutex<BTreeMap<PathBuf, Remembered>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
struct Remembered {
    /// The sections that have an identity.
    identities: Sections,
    incomplete_since: Option<SystemTime>,
}

fn has_identity(section: &Section) -> bool {
    let has = |name: &str| section.get(name).is_some_and(|value| !value.is_empty());
    has("aws_access_key_id") && has("aws_secret_access_key") || ["role_arn", "credential_process"].into_iter().any(has)
}

/// For a file that is gone, that of its folder.
fn last_change(file: &Path) -> Option<SystemTime> {
    file.ancestors().find_map(|path| path.metadata().ok())?.modified().ok()
}

/// What was read from a file, with the identities that it has lately lost.
pub(super) fn completed(file: &Path, read: Result<Sections, Error>, now: SystemTime) -> Result<Sections, Error> {
    let mut files = FILES.lock();
    if files.len() > REMEMBERED_FILES_MAX {
        files.clear();
    }
    let known = files.entry(file.to_owned()).or_default();
    let mut lost = std::mem::take(&mut known.identities);
    known.identities.extend(read.iter().flatten().filter(|(_, section)| has_identity(section)).cloned());
    lost.retain(|(title, _)| known.identities.iter().all(|(present, _)| present != title));

    let since = known.incomplete_since.take();
    if lost.is_empty() {
        return read;
    }
    let since = since.or_else(|| last_change(file)).unwrap_or(now).min(now);
    if now > since + REWRITE_PERIOD {
        return read;
    }
    known.incomplete_since = Some(since);
    known.identities.extend(lost.clone());
    Ok([read.unwrap_or_default(), lost].concat())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn an_identity_outlasts_a_rewrite_but_not_its_removal() {
        let started = SystemTime::now();
        for (second, text, expected) in [
            (0, "[p]\naws_access_key_id=old\naws_secret_access_key=s", Some("old")),
            (500, "", Some("old")),
            (501, "[p]\naws_acc", Some("old")),
            (502, "[p]\naws_access_key_id=new", Some("old")),
            (503, "[p]\naws_access_key_id=new\naws_secret_access_key=s", Some("new")),
            (900, "", Some("new")),
            (961, "", None),
        ] {
            let read = super::super::parse(text).map_err(|_| Error::Invalid(String::new()));
            let sections = completed(Path::new("rewritten"), read, started + Duration::from_secs(second)).unwrap();
            assert_eq!(sections.last().map(|(_, section)| section["aws_access_key_id"].as_str()), expected, "{second}");
        }
    }

    #[test]
    fn the_period_begins_with_the_change_of_the_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let now = SystemTime::now();
        completed(file.path(), Ok(super::super::parse("[p]\nrole_arn=r").unwrap()), now).unwrap();
        assert_eq!(completed(file.path(), Ok(Vec::new()), now + 2 * REWRITE_PERIOD), Ok(Vec::new()));
    }
}
