//! The profiles of `~/.aws/config` and `~/.aws/credentials`.

mod rewrites;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::{Credentials, Error};

pub(crate) const DEFAULT_PROFILE: &str = "default";
/// How the title of a section with a login to IAM Identity Center begins.
const SSO_SESSION: &str = "sso-session";

/// A nested property has the name `outer.inner`.
type Section = BTreeMap<String, String>;
/// Those of a file, with their titles.
type Sections = Vec<(String, Section)>;

/// The two files of profiles.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProfileFiles {
    pub(crate) config: Option<PathBuf>,
    pub(crate) credentials: Option<PathBuf>,
}

pub(crate) struct Profiles {
    pub(crate) files: ProfileFiles,
    profiles: BTreeMap<String, Section>,
    services: BTreeMap<String, Section>,
    sso_sessions: BTreeMap<String, Section>,
}

impl ProfileFiles {
    /// Also while it is being replaced.
    pub(crate) fn has_credentials_file(&self) -> bool {
        let file = self.credentials.as_deref();
        file.is_some_and(Path::exists) || read_sections(file).is_ok_and(|sections| !sections.is_empty())
    }

    pub(crate) fn read(&self) -> Result<Profiles, Error> {
        let mut all = Profiles {
            files: self.clone(),
            profiles: BTreeMap::new(),
            services: BTreeMap::new(),
            sso_sessions: BTreeMap::new(),
        };
        let config = read_sections(self.config.as_deref())?;
        let has_prefixed_default =
            config.iter().any(|(title, _)| title.split_whitespace().eq(["profile", DEFAULT_PROFILE]));
        for (title, section) in config {
            let (sections, name) = match title.split_once(char::is_whitespace) {
                Some(("profile", name)) => (&mut all.profiles, name),
                Some(("services", name)) => (&mut all.services, name),
                Some((SSO_SESSION, name)) => (&mut all.sso_sessions, name),
                None if title == DEFAULT_PROFILE && !has_prefixed_default => (&mut all.profiles, DEFAULT_PROFILE),
                _ => continue,
            };
            sections.entry(name.trim().trim_matches(['"', '\'']).to_owned()).or_default().extend(section);
        }
        for (name, section) in read_sections(self.credentials.as_deref())? {
            all.profiles.entry(name).or_default().extend(section);
        }
        Ok(all)
    }
}

fn read_sections(file: Option<&Path>) -> Result<Sections, Error> {
    let Some(file) = file else { return Ok(Vec::new()) };
    rewrites::completed(file, present_sections(file), SystemTime::now())
}

fn present_sections(file: &Path) -> Result<Sections, Error> {
    // A service may not even look into its home directory.
    if !file.is_file() {
        return Ok(Vec::new());
    }
    let invalid = |cause: String| Error::Invalid(format!("Cannot read the profiles in {} ({cause}).", file.display()));
    match andiron_text::read(file) {
        Ok(text) => parse(&text).map_err(|line| invalid(format!("line {line} is malformed"))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(invalid(error.to_string())),
    }
}

/// The sections with their titles, or the number of a malformed line.
fn parse(text: &str) -> Result<Sections, usize> {
    let mut sections = Sections::new();
    // The last property that is not nested, with its indentation.
    let mut outer: Option<(String, usize)> = None;

    for (number, line) in (1_usize..).zip(text.lines()) {
        let indentation = line.len() - line.trim_start().len();
        let line = without_comment(line.trim());
        if line.is_empty() {
            continue;
        }
        if let Some(rest) = line.strip_prefix('[') {
            let (title, _) = rest.split_once(']').ok_or(number)?;
            sections.push((title.trim().to_owned(), Section::new()));
            outer = None;
            continue;
        }

        let (_, section) = sections.last_mut().ok_or(number)?;
        let parent = outer.as_ref().filter(|(_, depth)| indentation > *depth).map(|(name, _)| name.clone());
        if let Some(value) = parent.as_ref().and_then(|name| section.get_mut(name)).filter(|value| !value.is_empty()) {
            value.push(' ');
            value.push_str(line);
            continue;
        }
        let (name, value) = line.split_once('=').ok_or(number)?;
        let mut name = name.trim().to_ascii_lowercase();
        match parent {
            Some(parent) => name = format!("{parent}.{name}"),
            None => outer = Some((name.clone(), indentation)),
        }
        section.insert(name, value.trim().to_owned());
    }
    Ok(sections)
}

/// As in Java's SDK, a comment begins a line or follows a blank.
fn without_comment(line: &str) -> &str {
    let mut beginnings = line.match_indices(['#', ';']).map(|(at, _)| &line[..at]);
    beginnings.find(|before| before.is_empty() || before.ends_with([' ', '\t'])).unwrap_or(line)
}

impl Profiles {
    pub(crate) fn contains(&self, profile: &str) -> bool {
        self.profiles.contains_key(profile)
    }

    pub(crate) fn property(&self, profile: &str, name: &str) -> Option<String> {
        self.profiles.get(profile)?.get(name).filter(|value| !value.is_empty()).cloned()
    }

    /// A property that the profile or its `sso_session` has. They must not disagree.
    pub(crate) fn sso_property(&self, profile: &str, name: &str) -> Result<Option<String>, Error> {
        let own = self.property(profile, name);
        let Some(session_name) = self.property(profile, "sso_session") else { return Ok(own) };
        let Some(session) = self.sso_sessions.get(&session_name) else {
            return Err(invalid(profile, &format!("needs a section [{SSO_SESSION} {session_name}]")));
        };
        let of_session = session.get(name).filter(|value| !value.is_empty()).cloned();
        if own.is_some() && of_session.is_some() && own != of_session {
            return Err(invalid(profile, &format!("has another {name} than its sso_session")));
        }
        Ok(own.or(of_session))
    }

    pub(crate) fn endpoint(&self, profile: &str, service: &str) -> Option<String> {
        let ignores = self.property(profile, "ignore_configured_endpoint_urls");
        if ignores.is_some_and(|value| value.eq_ignore_ascii_case("true")) {
            return None;
        }
        let services = self.property(profile, "services").and_then(|name| self.services.get(&name));
        let of_service = services.and_then(|section| section.get(&format!("{service}.endpoint_url")));
        of_service.cloned().or_else(|| self.property(profile, "endpoint_url"))
    }

    pub(crate) fn keys(&self, profile: &str) -> Result<Option<Credentials>, Error> {
        let parts = ["aws_access_key_id", "aws_secret_access_key", "aws_session_token"];
        let names = format!("aws_access_key_id and aws_secret_access_key in the profile `{profile}`");
        Credentials::of_parts(parts.map(|name| self.property(profile, name)), &names)
    }

    /// Whether a profile has a part of an identity, even with an empty value.
    pub(crate) fn names_identity(&self, profile: &str) -> bool {
        let parts = [
            "aws_access_key_id",
            "aws_session_token",
            "credential_process",
            "role_arn",
            "sso_role_name",
            "sso_session",
            "sso_start_url",
        ];
        self.profiles.get(profile).is_some_and(|section| parts.iter().any(|name| section.contains_key(*name)))
    }

    /// The error for a profile that was named and gives no credentials.
    pub(crate) fn lacking(&self, profile: &str) -> Error {
        if self.contains(profile) {
            return invalid(profile, "has no credentials");
        }
        let files = self.files.config.iter().chain(&self.files.credentials);
        let files: Vec<String> = files.map(|file| file.display().to_string()).collect();
        if files.is_empty() {
            return invalid(profile, "cannot be found, because neither HOME nor AWS_CONFIG_FILE is set");
        }
        invalid(profile, &format!("is not in {}", files.join(" or ")))
    }
}

pub(crate) fn invalid(profile: &str, fault: &str) -> Error {
    Error::Invalid(format!("The AWS profile `{profile}` {fault}."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_saved_on_windows_is_read_or_its_encoding_is_named() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let marked = "\u{feff}[p]\r\nregion = eu-west-1\r\n";
        for bytes in [marked.as_bytes().to_vec(), marked.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
            std::fs::write(&file, bytes).unwrap();
            let section = Section::from([("region".to_owned(), "eu-west-1".to_owned())]);
            assert_eq!(present_sections(file.path()), Ok(vec![("p".to_owned(), section)]));
        }

        std::fs::write(&file, b"[p]\r\n# Z\xfcrich\r\n").unwrap();
        let error = present_sections(file.path()).unwrap_err().to_string();
        assert!(error.contains("line 2 is not valid UTF-8"), "{error}");
    }
}
