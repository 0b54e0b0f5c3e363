//! The options and session settings of a write, and the syntax of their values.

use std::time::Duration;

use andiron_values::conf::Conf;
use andiron_values::options::{Flag, Text, location};
use andiron_values::{Options, SparkError, option_table};

use crate::settings::invalid;

option_table! {
    /// Flags have the original's syntax, so [`flag`] reads them.
    pub(super) mod es {
        "es.resource" as RESOURCE: Text;
        "es.resource.write" as RESOURCE_WRITE: Text;
        "es.nodes" as NODES: Text("localhost");
        "es.port" as PORT: Integer(9200);
        "es.nodes.path.prefix" as NODES_PATH_PREFIX: Text;
        "es.http.timeout" as HTTP_TIMEOUT: Text("1m");
        "es.http.retries" as HTTP_RETRIES: Integer(3);
        "es.net.http.auth.user" as HTTP_AUTH_USER: Text;
        "es.net.http.auth.pass" as HTTP_AUTH_PASS: Text("");
        "es.net.http.header.*": Honoured;
        "es.net.ssl" as SSL: Flag(false);
        "es.net.ssl.cert.allow.self.signed" as ALLOW_SELF_SIGNED: Flag(false);
        "es.net.ssl.truststore.location" as SSL_TRUSTSTORE_LOCATION: Text;
        "es.net.ssl.*": Honoured;
        "es.write.operation" as WRITE_OPERATION: Text("index");
        "es.index.auto.create" as INDEX_AUTO_CREATE: Flag(true);
        "es.ingest.pipeline" as INGEST_PIPELINE: Text;
        "es.mapping.id" as MAPPING_ID: Text;
        "es.mapping.routing" as MAPPING_ROUTING: Text;
        "es.mapping.version" as MAPPING_VERSION: Text;
        "es.mapping.version.type" as MAPPING_VERSION_TYPE: Text("external");
        "es.mapping.include" as MAPPING_INCLUDE: Text("");
        "es.mapping.exclude" as MAPPING_EXCLUDE: Text("");
        "es.update.retry.on.conflict" as UPDATE_RETRY_ON_CONFLICT: Integer;
        "es.spark.dataframe.write.null" as WRITE_NULL: Flag(false);
        "es.batch.size.entries" as BATCH_SIZE_ENTRIES: Integer(1000);
        "es.batch.size.bytes" as BATCH_SIZE_BYTES: Text("1mb");
        "es.batch.write.refresh" as REFRESH: Flag(true);
        "es.batch.write.retry.count" as RETRY_COUNT: Integer(3);
        "es.batch.write.retry.limit" as RETRY_LIMIT: Integer(50);
        "es.batch.write.retry.policy" as RETRY_POLICY: Text("simple");
        "es.batch.write.retry.wait" as RETRY_WAIT: Text("10s");
        "es.keystore.location": Refused;
        "es.mapping.join": Refused;
        "es.mapping.parent": Refused;
        "es.mapping.timestamp": Refused;
        "es.mapping.ttl": Refused;
        "es.net.proxy.http.host": Only("");
        "es.net.proxy.https.host": Only("");
        "es.net.proxy.socks.host": Only("");
        "es.net.spnego.auth.elasticsearch.principal": Refused;
        "es.write.data.error.handlers": Only("fail");
        "es.write.rest.error.handlers": Only("fail");
    }
}

/// This option is refused if it is true. A row `Only` would also refuse the other words for false.
const INPUT_JSON: Flag = Flag { key: "es.input.json", default: false };

/// The session's `es.*` and `spark.es.*`, overridden by the options, which may lack `es.` and have `_` for a dot.
pub(super) fn merged(conf: &Conf, options: &Options) -> Result<Options, SparkError> {
    let session = conf.all();
    let session = session.iter().map(|(key, value)| (key.strip_prefix("spark.").unwrap_or(key), value));
    let mut settings = Options::new(session.filter(|(key, _)| key.starts_with("es.")));
    if let Some(path) = options.value(location::PATH) {
        settings.set(es::RESOURCE.key, path);
    }
    for (key, value) in options.iter() {
        let key = key.to_lowercase().replace('_', ".");
        settings.set(if key.starts_with("es.") { key } else { format!("es.{key}") }, value);
    }

    settings.check("Elasticsearch", es::TABLE)?;
    let is_unsupported = |key: &str| {
        key.starts_with("es.update.script")
            || key.ends_with(".class")
            || key == INPUT_JSON.key && flag(&settings, INPUT_JSON)
    };
    if let Some((key, _)) = settings.iter().find(|(key, _)| is_unsupported(key)) {
        return Err(SparkError::unsupported(format!("the option `{key}` for Elasticsearch")));
    }
    Ok(settings)
}

pub(super) fn flag(settings: &Options, option: Flag) -> bool {
    settings
        .get(option.key)
        .map_or(option.default, |text| !matches!(text.to_lowercase().as_str(), "false" | "0" | "off" | "no"))
}

/// A time such as `10s`.
pub(super) fn duration(settings: &Options, option: Text) -> Result<Duration, SparkError> {
    let units = [("", 1), ("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)];
    quantity(settings, option, &units).map(|ms| Duration::from_millis(ms.into()))
}

/// A size such as `1mb`.
pub(super) fn bytes(settings: &Options, option: Text) -> Result<usize, SparkError> {
    let units = [
        ("", 1),
        ("b", 1),
        ("k", 1 << 10),
        ("kb", 1 << 10),
        ("m", 1 << 20),
        ("mb", 1 << 20),
        ("g", 1 << 30),
        ("gb", 1 << 30),
    ];
    quantity(settings, option, &units).map(|bytes| bytes as usize)
}

fn quantity(settings: &Options, option: Text, units: &[(&str, u32)]) -> Result<u32, SparkError> {
    let text = settings.value(option).trim();
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    match (number.parse::<f64>(), units.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit))) {
        (Ok(number @ 0.0..), Some((_, size))) => Ok((number * f64::from(*size)) as u32),
        _ => Err(invalid(option.key, text, &format!("a number with a unit, such as {}", option.default))),
    }
}
