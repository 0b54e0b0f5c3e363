//! While another program rewrites a file of profiles, that is missing, empty or half written. Its identities stay meanwhile, so that a
//! running query neither fails nor goes on as the machine.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use parking_lot::Mutex;

use super::{SSO_SESSION, Section, Sections};
use crate::Error;
use crate::limits::{REMEMBERED_FILES_MAX, REWRITE_PERIOD};

static FILES: Mutex<BTreeMap<PathBuf, Remembered>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
struct Remembered {
    /// The sections that have an identity.
    identities: Sections,
    incomplete_since: Option<SystemTime>,
}

/// Whether a section has all parts of an identity, or of a login to IAM Identity Center.
fn has_identity(title: &str, section: &Section) -> bool {
    let has = |name: &str| section.get(name).is_some_and(|value| !value.is_empty());
    let has_portal = has("sso_start_url") && has("sso_region");
    if title.starts_with(SSO_SESSION) {
        return has_portal;
    }
    let has_keys = has("aws_access_key_id") && has("aws_secret_access_key");
    let has_sso_role = has("sso_account_id") && has("sso_role_name") && (has("sso_session") || has_portal);
    has_keys || has_sso_role || has("role_arn") || has("credential_process")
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
    known.identities.extend(read.iter().flatten().filter(|(title, section)| has_identity(title, section)).cloned());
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
    fn a_profile_of_identity_center_outlasts_a_rewrite_with_its_session() {
        let text = "[profile p]\nsso_session=s\nsso_account_id=1\nsso_role_name=r\n\
                    [sso-session s]\nsso_start_url=u\nsso_region=r";
        let sections = Ok(super::super::parse(text).unwrap());
        let now = SystemTime::now();
        completed(Path::new("rewritten-sso"), sections.clone(), now).unwrap();
        assert_eq!(completed(Path::new("rewritten-sso"), Ok(Vec::new()), now), sections);
    }

    #[test]
    fn the_period_begins_with_the_change_of_the_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let now = SystemTime::now();
        completed(file.path(), Ok(super::super::parse("[p]\nrole_arn=r").unwrap()), now).unwrap();
        assert_eq!(completed(file.path(), Ok(Vec::new()), now + 2 * REWRITE_PERIOD), Ok(Vec::new()));
    }
}
