//! `config.providers`: replaces `${provider:[path:]key}` in settings by the content of files and environment variables.

use std::path::{Component, Path};

use andiron_java::regex::Pattern;
use andiron_metadata::config::properties;

const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// The providers that settings define.
#[derive(Debug, Clone, Default)]
pub struct Providers {
    /// The settings `config.providers*`; the last of a name counts.
    settings: Vec<(String, String)>,
    variables: Vec<String>,
}

impl Providers {
    /// Takes `config.providers` and the keys below it.
    pub fn new<'a>(settings: impl Iterator<Item = &'a (String, String)>) -> Providers {
        let settings = settings.filter(|(key, _)| key.starts_with("config.providers")).cloned().collect();
        Providers { settings, variables: Vec::new() }
    }

    /// The environment variables that were read.
    pub fn variables(&self) -> &[String] {
        &self.variables
    }

    /// The value of a setting with its references replaced. One that leads nowhere is an error: its own text would
    /// otherwise become a password.
    pub fn resolve(&mut self, key: &str, value: &str) -> Result<String, String> {
        self.resolve_pieces(key, value, &mut Vec::new())
    }

    /// Like [`Providers::resolve`], and adds the text of each reference to `pieces`.
    pub fn resolve_pieces(&mut self, key: &str, value: &str, pieces: &mut Vec<String>) -> Result<String, String> {
        let mut resolved = String::new();
        let mut rest = value;
        while let Some((before, after)) = rest.split_once("${") {
            let reference = after.split_once('}').and_then(|(inner, tail)| Some((inner.split_once(':')?, tail)));
            resolved.push_str(before);
            match reference.filter(|((provider, _), _)| self.is_defined(provider)) {
                Some(((provider, target), tail)) => {
                    let failed = |reason| format!("{key} refers to ${{{provider}:{target}}}, but {reason}");
                    let piece = self.read(provider, target).map_err(failed)?;
                    resolved.push_str(&piece);
                    pieces.push(piece);
                    rest = tail;
                }
                None => {
                    resolved.push_str("${");
                    rest = after;
                }
            }
        }
        Ok(resolved + rest)
    }

    fn get(&self, key: &str) -> Option<&str> {
        self.settings.iter().rfind(|(name, _)| name == key).map(|(_, value)| value.trim())
    }

    fn is_defined(&self, provider: &str) -> bool {
        !provider.is_empty()
            && self.get("config.providers").is_some_and(|names| names.split(',').any(|name| name.trim() == provider))
    }

    fn read(&mut self, provider: &str, target: &str) -> Result<String, String> {
        let setting = |name: &str| self.get(&format!("config.providers.{provider}.{name}"));
        let (path, key) = target.split_once(':').unwrap_or(("", target));
        let class = setting("class").unwrap_or_default();

        match class.strip_prefix(PACKAGE) {
            Some("FileConfigProvider") => {
                let entries = properties::parse(&read_file(Path::new(path), setting("param.allowed.paths"))?);
                let entry =
                    entries.map_err(|_| "that is no properties file")?.into_iter().rfind(|(name, _)| name == key);
                entry.map(|(_, value)| value).ok_or_else(|| "the file has no such key".to_owned())
            }
            Some("DirectoryConfigProvider") => read_file(&Path::new(path).join(key), setting("param.allowed.paths")),
            Some("EnvVarConfigProvider") => {
                if let Some(pattern) = setting("param.allowlist.pattern")
                    && !Pattern::whole(pattern).is_ok_and(|pattern| pattern.is_match(key) == Ok(true))
                {
                    return Err("the variable does not match the provider's allowlist.pattern".to_owned());
                }
                self.variables.push(key.to_owned());
                std::env::var(key).map_err(|_| "the variable is not set".to_owned())
            }
            _ => Err(format!(
                "config.providers.{provider}.class={class} is not supported: the classes are {PACKAGE}FileConfigProvider, DirectoryConfigProvider and EnvVarConfigProvider"
            )),
        }
    }
}

fn read_file(path: &Path, allowed: Option<&str>) -> Result<String, String> {
    let is_inside = |folder: &str| {
        !folder.is_empty() && path.starts_with(folder) && !path.components().any(|part| part == Component::ParentDir)
    };
    if allowed.is_some_and(|allowed| !allowed.is_empty() && !allowed.split(',').map(str::trim).any(is_inside)) {
        return Err("the file is outside the provider's allowed.paths".to_owned());
    }
    andiron_text::read(path).map_err(|error| format!("the file cannot be read: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_are_replaced_once_and_within_the_providers_limits() {
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path().display();
        std::fs::write(folder.path().join("secrets"), "\u{feff}password=${env:PATH}\r\n").unwrap();
        std::fs::write(folder.path().join("key"), "text").unwrap();
        let settings = format!(
            "config.providers=file, dir,env,vault\nconfig.providers.file.class={PACKAGE}FileConfigProvider\n\
             config.providers.dir.class={PACKAGE}DirectoryConfigProvider\nconfig.providers.dir.param.allowed.paths={dir}\n\
             config.providers.env.class={PACKAGE}EnvVarConfigProvider\nconfig.providers.env.param.allowlist.pattern=PATH.*"
        );
        let mut providers = Providers::new(properties::parse(&settings).unwrap().iter());

        let value = format!("${{file:{dir}/secrets:password}} ${{other:x}} ${{${{dir:{dir}:key}}");
        assert_eq!(providers.resolve("k", &value).unwrap(), "${env:PATH} ${other:x} ${text");
        assert_eq!(providers.resolve("k", "${env:PATH}").ok(), std::env::var("PATH").ok());
        assert_eq!(providers.variables(), ["PATH"]);

        for (reference, reason) in [
            (format!("file:{dir}/secrets:other"), "no such key"),
            (format!("file:{dir}/missing:password"), "cannot be read"),
            (format!("dir:{dir}:../key"), "allowed.paths"),
            ("env:HOME".to_owned(), "allowlist.pattern"),
            ("env:PATH_THAT_IS_UNSET".to_owned(), "not set"),
            ("vault:a:b".to_owned(), "config.providers.vault.class= is not supported"),
        ] {
            let error = providers.resolve("k", &format!("hunter2 ${{{reference}}}")).unwrap_err();
            assert!(error.contains(reason) && !error.contains("hunter2"), "{error}");
        }
    }
}
