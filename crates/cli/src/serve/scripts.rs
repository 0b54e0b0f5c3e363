//! The server behind `kafka-server-start` and `kafka-storage`.

use andiron_metadata::config::BrokerConfig;
use andiron_tools::scripts::Server;

use super::Serve;
use crate::logging::{self, Format};

pub(crate) struct ThisServer;

impl Server for ThisServer {
    fn serve(&self, file: &str, overrides: &[String], log_format: Option<&str>, on_ready: fn()) -> anyhow::Result<()> {
        let log_format = match log_format {
            Some(name) => clap::ValueEnum::from_str(name, false)
                .map_err(|_| anyhow::anyhow!("--log-format {name}: expected text or json"))?,
            None => Format::Text,
        };
        let serve = Serve {
            file: Some(file.into()),
            overrides: overrides.to_vec(),
            brokers: 1,
            workers: false,
            from_env: false,
            write_config: None,
            log_format,
        };
        serve.run(logging::begin(log_format), on_ready)
    }

    fn resolve_config(&self, properties: Vec<(String, String)>) -> Result<BrokerConfig, String> {
        let resolved = andiron_server::BrokerConfig::from_properties(Some(""), properties);
        resolved.map(|resolved| BrokerConfig::clone(&resolved.settings)).map_err(|error| error.to_string())
    }
}
