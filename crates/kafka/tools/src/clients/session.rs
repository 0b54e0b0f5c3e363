//! Creates the admin client from `--bootstrap-server` and `--command-config`, with Java's error messages.

use andiron_client::{Admin, Client, ClientConfig, ConfigError};

use crate::args::options::ParsedArgs;
use crate::failure::{JavaException, ToolExit};

/// The default limit on the partitions in one DescribeTopicPartitions response.
pub(crate) const PARTITIONS_PER_RESPONSE: i32 = 2000;

/// Runs a future on this thread.
pub(crate) fn block_on<T>(work: impl Future<Output = T>) -> Result<T, JavaException> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(JavaException::io)?;
    Ok(runtime.block_on(work))
}

/// `Utils.loadProps`.
pub fn load_properties(file: &str) -> Result<Vec<(String, String)>, JavaException> {
    let text = andiron_text::decode(&bytes(file)?).map_err(|error| JavaException::io(format!("{file}: {error}")))?;
    crate::input::properties::parse_text(&text)
}

/// The properties of an optional file.
pub(crate) fn load_optional(file: Option<&str>) -> Result<Vec<(String, String)>, JavaException> {
    file.map_or_else(|| Ok(Vec::new()), load_properties)
}

/// `Utils.readFileAsString`.
pub(crate) fn read_file(file: &str) -> Result<String, JavaException> {
    let text = |bytes: Vec<u8>| andiron_text::decode(&bytes).map_err(JavaException::io);
    match bytes(file).and_then(text) {
        Ok(text) => Ok(text),
        Err(cause) => Err(JavaException {
            cause: Some(Box::new(cause)),
            ..JavaException::new("java.io.IOException", format!("Unable to read file {file}"))
        }),
    }
}

fn bytes(file: &str) -> Result<Vec<u8>, JavaException> {
    std::fs::read(file).map_err(|error| match error.kind() {
        std::io::ErrorKind::NotFound => JavaException::new("java.nio.file.NoSuchFileException", file),
        _ => JavaException::io(error),
    })
}

/// The properties of `--command-config`; empty without that option.
pub(crate) fn command_config(opts: &ParsedArgs) -> Result<Vec<(String, String)>, JavaException> {
    load_optional(opts.one("command-config")?)
}

/// Sets a property, replacing an earlier value.
pub(crate) fn with(mut properties: Vec<(String, String)>, name: &str, value: &str) -> Vec<(String, String)> {
    properties.retain(|(known, _)| known != name);
    properties.push((name.to_owned(), value.to_owned()));
    properties
}

/// Sets a property unless it has a value.
pub(crate) fn with_default(properties: Vec<(String, String)>, name: &str, value: &str) -> Vec<(String, String)> {
    if properties.iter().any(|(known, _)| known == name) { properties } else { with(properties, name, value) }
}

/// `Admin.create`: wraps an invalid bootstrap address in a `KafkaException`, but not other invalid values.
pub(crate) fn admin(properties: Vec<(String, String)>) -> Result<Admin, JavaException> {
    let wrapped = |cause: JavaException| JavaException {
        cause: Some(Box::new(cause)),
        ..JavaException::new("org.apache.kafka.common.KafkaException", "Failed to create new KafkaAdminClient")
    };
    match ClientConfig::from_properties(properties) {
        Ok(config) => {
            if !config.bootstrap.iter().any(resolves) {
                let cause = "No resolvable bootstrap urls given in bootstrap.servers";
                return Err(wrapped(JavaException::new("org.apache.kafka.common.config.ConfigException", cause)));
            }
            Ok(Client::new(config).admin())
        }
        Err(error @ (ConfigError::Bootstrap { .. } | ConfigError::Missing(_))) => Err(wrapped(error.into())),
        Err(error) => Err(error.into()),
    }
}

/// The admin client that `--bootstrap-server` and `--command-config` describe.
pub(crate) fn admin_of(opts: &ParsedArgs) -> Result<Admin, JavaException> {
    let servers = opts.one("bootstrap-server")?.unwrap_or_default();
    admin(with(command_config(opts)?, "bootstrap.servers", servers))
}

/// `CommandLineUtils.initializeBootstrapProperties`: takes the addresses of either brokers or controllers.
pub(crate) fn bootstrap(
    opts: &ParsedArgs,
    properties: Vec<(String, String)>,
) -> Result<Vec<(String, String)>, ToolExit> {
    let (server, controller) = (opts.one("bootstrap-server")?, opts.one("bootstrap-controller")?);
    bootstrap_of(properties, server, controller).map_err(ToolExit::Usage)
}

/// Like [`bootstrap`], for tools that use argparse4j. Returns an error message unless exactly one address list is
/// given.
pub(crate) fn bootstrap_of(
    properties: Vec<(String, String)>,
    server: Option<&str>,
    controller: Option<&str>,
) -> Result<Vec<(String, String)>, String> {
    match (server, controller) {
        (Some(_), Some(_)) => Err("You cannot specify both --bootstrap-controller and --bootstrap-server.".to_owned()),
        (None, None) => Err("You must specify either --bootstrap-controller or --bootstrap-server.".to_owned()),
        (Some(servers), None) => Ok(with(properties, "bootstrap.servers", servers)),
        // The client connects to controllers as to brokers. Only DescribeCluster names the endpoint type.
        (None, Some(controllers)) => Ok(with(properties, "bootstrap.servers", controllers)),
    }
}

/// `ToolsUtils.validateBootstrapServer`: checks the syntax of each address (`Utils.getPort`). The client resolves the
/// hosts later.
pub(crate) fn validate_bootstrap_servers(servers: &str) -> Result<(), ToolExit> {
    if servers.trim().is_empty() {
        return Err(ToolExit::Usage("Error while validating the bootstrap address\n".to_owned()));
    }
    let has_port = |entry: &str| {
        let address = entry.split_once("://").map_or(entry, |(_, address)| address);
        address.rsplit_once(':').is_some_and(|(host, port)| {
            let is_legal = |c: char| c.is_ascii_alphanumeric() || "-%._:[]".contains(c);
            host.chars().all(is_legal) && !port.is_empty() && port.bytes().all(|b| b.is_ascii_digit())
        })
    };
    // Java's `split` drops trailing empty strings.
    if servers.trim_end_matches(',').split(',').all(has_port) {
        Ok(())
    } else {
        Err(ToolExit::Usage("Please provide valid host:port like host1:9091,host2:9092\n".to_owned()))
    }
}

fn resolves(address: &andiron_client::Address) -> bool {
    use std::net::ToSocketAddrs as _;
    (address.host.as_str(), address.port).to_socket_addrs().is_ok_and(|mut found| found.next().is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bootstrap_addresses_need_a_host_and_a_port() {
        for good in ["a:1", "a:1,b:2", "a:1,", ":9092", "PLAINTEXT://localhost:1", "[::1]:1", "a-b.c:9092"] {
            assert_eq!(validate_bootstrap_servers(good), Ok(()), "{good}");
        }
        let invalid = Err(ToolExit::Usage("Please provide valid host:port like host1:9091,host2:9092\n".to_owned()));
        for bad in [",", "a", "a:1, b:2", "ho/st:1", "a:1x", "a:", "a:1,,b:2"] {
            assert_eq!(validate_bootstrap_servers(bad), invalid, "{bad}");
        }
        let empty = Err(ToolExit::Usage("Error while validating the bootstrap address\n".to_owned()));
        assert_eq!((validate_bootstrap_servers(""), validate_bootstrap_servers(" ")), (empty.clone(), empty));
    }
}
