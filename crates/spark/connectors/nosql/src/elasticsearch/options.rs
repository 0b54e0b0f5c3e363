//! The options and session settings of a write, and the syntax of their values.

use std::time::Duration;

use andiron_values::conf::Conf;
use andiron_values::options::OptionTable;
use andiron_values::options::OptionUse::{Only, Refused};
use andiron_values::{Options, SparkError};

use crate::settings::invalid;

const UNSUPPORTED: &OptionTable = &[
    ("es.keystore.location", Refused),
    ("es.mapping.join", Refused),
    ("es.mapping.parent", Refused),
    ("es.mapping.timestamp", Refused),
    ("es.mapping.ttl", Refused),
    ("es.net.proxy.http.host", Only("")),
    ("es.net.proxy.https.host", Only("")),
    ("es.net.proxy.socks.host", Only("")),
    ("es.net.spnego.auth.elasticsearch.principal", Refused),
    ("es.write.data.error.handlers", Only("fail")),
    ("es.write.rest.error.handlers", Only("fail")),
];

/// The session's `es.*` and `spark.es.*`, overridden by the options, which may lack `es.` and have `_` for a dot.
pub(super) fn merged(conf: &Conf, options: &Options) -> Result<Options, SparkError> {
    let session = conf.all();
    let session = session.iter().map(|(key, value)| (key.strip_prefix("spark.").unwrap_or(key), value));
    let mut settings = Options::new(session.filter(|(key, _)| key.starts_with("es.")));
    if let Some(path) = options.get("path") {
        settings.set("es.resource", path);
    }
    for (key, value) in options.iter() {
        let key = key.to_lowercase().replace('_', ".");
        settings.set(if key.starts_with("es.") { key } else { format!("es.{key}") }, value);
    }

    settings.check("Elasticsearch", UNSUPPORTED)?;
    let is_unsupported = |key: &str| {
        key.starts_with("es.update.script")
            || key.ends_with(".class")
            || key == "es.input.json" && flag(&settings, key, false)
    };
    if let Some((key, _)) = settings.iter().find(|(key, _)| is_unsupported(key)) {
        return Err(SparkError::unsupported(format!("the option `{key}` for Elasticsearch")));
    }
    Ok(settings)
}

pub(super) fn flag(settings: &Options, key: &str, default: bool) -> bool {
    settings.get(key).map_or(default, |text| !matches!(text.to_lowercase().as_str(), "false" | "0" | "off" | "no"))
}

/// A time such as `10s`.
pub(super) fn duration(settings: &Options, key: &str, default: &str) -> Result<Duration, SparkError> {
    let units = [("", 1), ("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)];
    quantity(settings, key, default, &units).map(|ms| Duration::from_millis(ms.into()))
}

/// A size such as `1mb`.
pub(super) fn bytes(settings: &Options, key: &str, default: &str) -> Result<usize, SparkError> {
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
    quantity(settings, key, default, &units).map(|bytes| bytes as usize)
}

fn quantity(settings: &Options, key: &str, default: &str, units: &[(&str, u32)]) -> Result<u32, SparkError> {
    let text = settings.get(key).unwrap_or(default).trim();
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    match (number.parse::<f64>(), units.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit))) {
        (Ok(number @ 0.0..), Some((_, size))) => Ok((number * f64::from(*size)) as u32),
        _ => Err(invalid(key, text, &format!("a number with a unit, such as {default}"))),
    }
}
