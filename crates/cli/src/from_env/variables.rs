//! The environment: which variables are settings, and under which keys.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, bail, ensure};

use andiron_metadata::config::properties;

const PREFIX: &str = "KAFKA_";
const BITNAMI_PREFIX: &str = "KAFKA_CFG_";

/// Variables of Bitnami's scripts, without the prefix. `NAME_FILE` may name a file with the value of each.
const OF_BITNAMI: &[&str] = &[
    "BROKER_PASSWORD",
    "BROKER_USER",
    "CERTIFICATE_PASSWORD",
    "CLIENT_LISTENER_NAME",
    "CLIENT_PASSWORD",
    "CLIENT_PASSWORDS",
    "CLIENT_SASL_MECHANISM",
    "CLIENT_USER",
    "CLIENT_USERS",
    "CONTROLLER_PASSWORD",
    "CONTROLLER_USER",
    "INTER_BROKER_PASSWORD",
    "INTER_BROKER_USER",
    "TLS_CLIENT_AUTH",
    "TLS_TRUSTSTORE_FILE",
    "TLS_TYPE",
];

/// Other variables of start scripts, which occur in the files of any image. They too may be given as `NAME_FILE`.
const OF_SCRIPTS: &[&str] = &[
    "CLUSTER_ID",
    "CREATE_TOPICS",
    "CREATE_TOPICS_SEPARATOR",
    "ENABLE_KRAFT",
    "HOME",
    "INITIAL_CONTROLLERS",
    "KRAFT_CLUSTER_ID",
    "SKIP_KRAFT_STORAGE_INIT",
    "SSL_KEY_CREDENTIALS",
    "SSL_KEYSTORE_CREDENTIALS",
    "SSL_KEYSTORE_FILENAME",
    "SSL_TRUSTSTORE_CREDENTIALS",
    "SSL_TRUSTSTORE_FILENAME",
    "VERSION",
];

/// Variables that hold a shell command, and the variable that gets its output.
const COMMANDS: &[(&str, &str)] = &[
    ("BROKER_ID_COMMAND", "KAFKA_BROKER_ID"),
    ("HOSTNAME_COMMAND", "KAFKA_ADVERTISED_HOST_NAME"),
    ("KAFKA_BROKER_ID_COMMAND", "KAFKA_BROKER_ID"),
    ("KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND", "KAFKA_CONTROLLER_QUORUM_VOTERS"),
    ("KAFKA_NODE_ID_COMMAND", "KAFKA_NODE_ID"),
    ("PORT_COMMAND", "KAFKA_ADVERTISED_PORT"),
    ("RACK_COMMAND", "KAFKA_BROKER_RACK"),
];

/// Not `Debug`, because values may be secret.
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    pub(super) fn of_process() -> anyhow::Result<Variables> {
        let mut variables = Variables(BTreeMap::new());
        for (name, value) in std::env::vars_os() {
            let name = name.to_string_lossy().into_owned();
            match value.into_string() {
                Ok(value) if !is_service_link(&name, &value) => drop(variables.0.insert(name, value)),
                Err(_) if name.starts_with(PREFIX) => bail!("the value of {name} is not UTF-8"),
                _ => {}
            }
        }

        // It may name a JAAS file, and the listeners read only KAFKA_OPTS.
        ensure!(variables.get("KAFKA_OPTS_FILE").is_none(), "KAFKA_OPTS_FILE is not supported; set KAFKA_OPTS");
        for name in OF_BITNAMI.iter().chain(OF_SCRIPTS) {
            let of_file = format!("{PREFIX}{name}_FILE");
            if let Some(path) = variables.0.remove(&of_file).filter(|path| !path.is_empty()) {
                variables.0.insert(format!("{PREFIX}{name}"), read_value(Path::new(&path), &of_file)?);
            }
        }
        Ok(variables)
    }

    /// Runs the commands. The output also replaces `_{NAME}` in all values.
    pub(super) fn run_commands(&mut self) -> anyhow::Result<()> {
        for (name, target) in COMMANDS {
            if self.get(name).is_none() {
                continue;
            }
            let mut shell = Command::new("bash");
            shell.args(["-c", &format!("eval \"${name}\"")]).stderr(Stdio::inherit());
            let done = shell.output().with_context(|| format!("cannot run {name}"))?;
            let output = String::from_utf8_lossy(&done.stdout).trim().to_owned();
            ensure!(done.status.success() && !output.is_empty(), "{name} gave no value ({})", done.status);

            for value in self.0.values_mut() {
                *value = value.replace(&format!("_{{{name}}}"), &output);
            }
            self.0.entry((*target).to_owned()).or_insert(output);
        }
        Ok(())
    }

    /// A value, unless it is empty.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Whether a variable is set, but has no value.
    pub(super) fn is_empty(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(String::is_empty)
    }

    pub(super) fn flag(&self, name: &str) -> Option<bool> {
        self.get(name).map(|value| matches!(&*value.to_ascii_lowercase(), "1" | "true" | "yes"))
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Whether they were written for Bitnami's image, which has defaults of its own.
    pub(super) fn are_bitnamis(&self) -> bool {
        let is_own = |name: &str| name.strip_prefix(PREFIX).is_some_and(|rest| OF_BITNAMI.contains(&rest));
        self.names().any(|name| name.starts_with(BITNAMI_PREFIX) || is_own(name))
    }

    /// Keys and values. `KAFKA_X` comes after `KAFKA_CFG_X`, which it replaces in Bitnami's image too.
    pub(super) fn settings(&self) -> impl Iterator<Item = (String, String)> {
        let (first, last): (Vec<_>, Vec<_>) = self.0.iter().partition(|(name, _)| name.starts_with(BITNAMI_PREFIX));
        first.into_iter().chain(last).filter_map(|(name, value)| Some((key(name)?, unescape(value))))
    }

    /// For messages: the variable that sets a key, or else the key.
    pub(super) fn source<'a>(&'a self, setting: &'a str) -> &'a str {
        self.names().find(|name| key(name).as_deref() == Some(setting)).unwrap_or(setting)
    }
}

/// The setting that a variable stands for.
pub(super) fn key(name: &str) -> Option<String> {
    let rest = name.strip_prefix(BITNAMI_PREFIX).or(name.strip_prefix(PREFIX))?;
    let is_of_jvm = rest.ends_with("OPTS") || rest.starts_with("JMX_") || rest.contains("LOG4J_");
    let is_of_scripts =
        name.strip_prefix(PREFIX).is_some_and(|rest| OF_BITNAMI.contains(&rest) || OF_SCRIPTS.contains(&rest))
            || COMMANDS.iter().any(|(command, _)| *command == name)
            || client_auth_listener(name).is_some();

    (!is_of_jvm && !is_of_scripts)
        .then(|| rest.to_ascii_lowercase().replace('_', ".").replace("...", "-").replace("..", "_"))
}

/// The listener in `KAFKA_TLS_<LISTENER>_CLIENT_AUTH`.
pub(super) fn client_auth_listener(name: &str) -> Option<&str> {
    name.strip_prefix("KAFKA_TLS_")?.strip_suffix("_CLIENT_AUTH")
}

/// Reads a file that a variable names. An error omits the path, because a password is easily put in its place.
pub(super) fn read_value(path: &Path, variable: &str) -> anyhow::Result<String> {
    let unreadable = || format!("cannot read the file that {variable} names");
    let text = andiron_text::read(path).with_context(unreadable)?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

/// Kubernetes sets such variables for each service, so one named `kafka` gives `KAFKA_PORT=tcp://10.0.0.1:9092`.
fn is_service_link(name: &str, value: &str) -> bool {
    name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || (name.contains("_PORT_") && name.contains("_TCP"))
        || (name.ends_with("_PORT") && value.starts_with("tcp://"))
}

/// The images paste a value into a properties file, so its escapes count. A value of several lines is taken as it is.
fn unescape(value: &str) -> String {
    match properties::parse(&format!("key={value}")).as_deref() {
        Ok([(_, value)]) => value.trim().to_owned(),
        _ => value.trim().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn underscores_become_dots_underscores_and_dashes() {
        assert_eq!(key("KAFKA_A_B__C___D").as_deref(), Some("a.b_c-d"));
        assert_eq!(key("KAFKA_CFG_NODE_ID").as_deref(), Some("node.id"));
        for name in ["PATH", "KAFKA_OPTS", "KAFKA_JMX_PORT", "KAFKA_CLIENT_PASSWORDS", "KAFKA_TLS_A_CLIENT_AUTH"] {
            assert_eq!(key(name), None, "{name}");
        }
    }

    #[test]
    fn a_password_file_may_have_a_byte_order_mark() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for bytes in [&b"pw\n"[..], b"\xef\xbb\xbfpw\r\n", b"\xff\xfep\0w\0\r\0\n\0"] {
            std::fs::write(&file, bytes).unwrap();
            assert_eq!(read_value(file.path(), "NAME").unwrap(), "pw");
        }
    }

    #[test]
    fn values_are_read_as_in_a_properties_file_unless_that_loses_lines() {
        assert_eq!(unescape("Module required \\\n  user=\"a\";\n"), "Module required user=\"a\";");
        assert_eq!(unescape("BEGIN\\nEND"), "BEGIN\nEND");
        assert_eq!(unescape("BEGIN\nEND\n"), "BEGIN\nEND");
    }
}
