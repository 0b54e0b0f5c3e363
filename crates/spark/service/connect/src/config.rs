//! `spark.conf`: the session's settings, with the defaults of the client's Spark version.

use andiron_engine::settings::{Definition, Scope};
use andiron_engine::{Exception, SparkError};
use andiron_plan::proto::{self as proto, config_request::operation::OpType};

use crate::session::ConnectSession;

/// Reading this key makes the present settings those to which RESET returns, like those of the context in a local Spark.
const KEEP_FOR_RESET: &str = "spark.andiron.keepForReset";

type ConfigResult = (Vec<proto::KeyValue>, Vec<String>);

/// Handles one Config request. Returns key-value pairs and warnings.
pub(super) fn handle(session: &ConnectSession, operation: OpType) -> Result<ConfigResult, SparkError> {
    let conf = session.session.conf();
    let mut pairs = Vec::new();
    let mut warnings = Vec::new();
    let mut pair = |key: String, value: Option<String>| pairs.push(proto::KeyValue { key, value });
    match operation {
        OpType::Set(set) => {
            let is_silent = set.silent == Some(true);
            for setting in set.pairs {
                match self::set(session, &setting.key, setting.value.as_deref(), is_silent) {
                    Ok(()) => {}
                    Err(error) if is_silent => warnings.push(error.to_string()),
                    Err(error) => return Err(error),
                }
                pair(setting.key, None);
            }
        }
        OpType::Get(get) => {
            for key in get.keys {
                let value = session.session.setting(&key);
                if value.is_none() && Definition::find(&key).is_none() {
                    return Err(not_found(&key));
                }
                pair(key, value);
            }
        }
        OpType::GetWithDefault(get) => {
            for wanted in get.pairs {
                let value = match wanted.key.as_str() {
                    KEEP_FOR_RESET => {
                        conf.start_with(&conf.all());
                        None
                    }
                    key => conf.get(key).or(wanted.value),
                };
                pair(wanted.key, value);
            }
        }
        OpType::GetOption(get) => {
            for key in get.keys {
                let value = session.session.setting(&key);
                pair(key, value);
            }
        }
        OpType::GetAll(get) => {
            let prefix = get.prefix.unwrap_or_default();
            for (key, value) in conf.all() {
                if let Some(rest) = key.strip_prefix(&prefix) {
                    pair(rest.to_owned(), Some(value));
                }
            }
        }
        OpType::Unset(unset) => {
            for key in unset.keys {
                // Unlike RESET, this does not return to the settings of a context.
                conf.reset_to(&key, session.session.server_settings().remove(&key))?;
                pair(key, None);
            }
        }
        OpType::IsModifiable(wanted) => {
            for key in wanted.keys {
                let modifiable = Definition::find(&key).is_some_and(|setting| setting.scope != Scope::Static);
                pair(key, Some(modifiable.to_string()));
            }
        }
    }
    Ok((pairs, warnings))
}

fn set(session: &ConnectSession, key: &str, value: Option<&str>, is_silent: bool) -> Result<(), SparkError> {
    let value = value.ok_or_else(|| SparkError::illegal_argument(format!("the value of {key} is missing")))?;
    if let Some(definition) = Definition::find(key) {
        // As in Spark Connect, a builder only gets a warning for a setting that belongs to the server.
        definition.check_modifiable()?;
        if let Err(error) = definition.check_references(value).and(definition.check_value(key, value)) {
            if is_silent || may_swallow_errors(session) {
                session.session.conf().keep_rejection(key, &error);
            }
            return Err(error);
        }
    }
    session.session.set_setting(key, value)?;
    Ok(())
}

/// The builder of PySpark 3.5 sends the requests of `conf.set`, and turns their errors into warnings. From 4.0 on it marks its
/// request as silent. The builder of `andiron run` raises the errors.
fn may_swallow_errors(session: &ConnectSession) -> bool {
    !session.is_version_4() && !session.session.conf().is_of_local_program()
}

fn not_found(key: &str) -> SparkError {
    SparkError::new(
        Exception::NoSuchElement,
        "SQL_CONF_NOT_FOUND",
        "42K0I",
        format!("The SQL config \"{key}\" cannot be found. Please verify that the config exists."),
    )
    .with("sqlConf", format!("\"{key}\""))
}
