//! The location of a file or directory. No other module interprets the scheme of a path.

use std::fmt;
use std::path::{Path, PathBuf};

use andiron_values::SparkError;

const LOCAL_SCHEME: &str = "file:";

/// A file or directory that a user named by a path or URL. Only the local file system is supported.
///
/// The constructors differ in how they read `file://name/path` and other schemes. Existing tables and checkpoints were
/// placed by these rules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Location {
    path: PathBuf,
}

impl Location {
    /// Parses the path of files or of a Delta table, which may be a glob pattern. A relative path stays relative, and
    /// `file://name/path` is one.
    pub fn parse(text: &str) -> Result<Self, SparkError> {
        if let Some((scheme, _)) = text.split_once("://")
            && scheme != "file"
            && !scheme.contains(['/', '*'])
        {
            return Err(SparkError::unsupported(format!("files under {scheme}://")));
        }

        let path = text.strip_prefix(LOCAL_SCHEME).map_or(text, |rest| rest.strip_prefix("//").unwrap_or(rest));
        Ok(PathBuf::from(path).into())
    }

    /// Parses the path of a checkpoint or of a file sink and makes it absolute. The host of `file://host/path` is ignored.
    pub fn parse_streaming(text: &str) -> Result<Self, SparkError> {
        let path = match text.split_once(':') {
            Some(("file", rest)) => rest.strip_prefix("//").map_or(rest, |rest| &rest[rest.find('/').unwrap_or(0)..]),
            Some((scheme, rest)) if rest.starts_with("//") => {
                return Err(SparkError::unsupported(format!("a checkpoint or output under {scheme}://")));
            }
            _ => text,
        };
        Ok(std::path::absolute(path)?.into())
    }

    /// Parses the warehouse directory or the location of a table in the catalog. Other schemes count as part of the path.
    pub fn parse_catalog(text: &str) -> Self {
        PathBuf::from(text.trim_start_matches(LOCAL_SCHEME)).into()
    }

    /// The path in the local file system.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The path in the local file system.
    pub fn into_path(self) -> PathBuf {
        self.path
    }

    /// The location below this one.
    pub fn join(&self, name: impl AsRef<Path>) -> Self {
        self.path.join(name).into()
    }

    /// Resolves a relative path against the working directory, if that can be read.
    pub fn absolute(&self) -> Self {
        std::path::absolute(&self.path).map_or_else(|_| self.clone(), Self::from)
    }

    /// The location as `java.net.URI` prints it: reserved ASCII characters are escaped, letters of any script are not.
    pub fn uri(&self) -> String {
        let mut uri = format!("{LOCAL_SCHEME}//");
        for c in self.absolute().path.to_string_lossy().chars() {
            if c.is_ascii_control() || " \"#%<>?[\\]^`{|}".contains(c) {
                uri += &format!("%{:02X}", u32::from(c));
            } else {
                uri.push(c);
            }
        }
        uri
    }
}

impl From<PathBuf> for Location {
    fn from(path: PathBuf) -> Self {
        Self { path }
    }
}

/// Hadoop's form, `file:/path`, which Spark shows in messages and in DESCRIBE.
impl fmt::Display for Location {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{LOCAL_SCHEME}{}", self.path.display())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::Location;

    #[test]
    fn paths_and_file_urls_are_parsed() {
        let relative = std::env::current_dir().unwrap().join("a/b");
        for (text, files, streaming, catalog) in [
            ("/a/b", "/a/b", "/a/b", "/a/b"),
            ("file:/a/b", "/a/b", "/a/b", "/a/b"),
            ("file:///a/b", "/a/b", "/a/b", "///a/b"),
            ("file://host/a", "host/a", "/a", "//host/a"),
            ("a/b", "a/b", relative.to_str().unwrap(), "a/b"),
            ("/a/12:30", "/a/12:30", "/a/12:30", "/a/12:30"),
        ] {
            assert_eq!(Location::parse(text).unwrap().path().as_os_str(), files);
            assert_eq!(Location::parse_streaming(text).unwrap().path().as_os_str(), streaming);
            assert_eq!(Location::parse_catalog(text).path().as_os_str(), catalog);
        }
    }

    #[test]
    fn other_schemes_are_refused_by_name() {
        assert!(Location::parse("s3a://bucket/a").unwrap_err().message().contains("files under s3a://"));
        assert!(Location::parse_streaming("hdfs://node/a").unwrap_err().message().contains("output under hdfs://"));
    }
}
