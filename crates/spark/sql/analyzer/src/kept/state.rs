//! The part of a session that Spark reads when it analyzes a DataFrame. It reads the rest at each action.

use std::collections::HashMap;

use andiron_catalog::CatalogSession;
use andiron_plan::spec::PythonUdf;
use andiron_python::UserCode;
use andiron_values::conf::{Conf, Settings};
use andiron_values::settings::{self, Definition, Scope};

/// Views and reads keep these, but Spark reads them only when it optimizes or runs a plan.
const READ_BY_ACTIONS: [&str; 6] = [
    settings::AVRO_REBASE_MODE.key,
    settings::JSON_IGNORE_NULL_FIELDS.key,
    settings::MAP_KEY_DEDUP_POLICY.key,
    settings::NULL_IN_EMPTY_LIST,
    settings::TIME_PARSER_POLICY.key,
    settings::PARTITION_OVERWRITE_MODE.key,
];

/// Analysis reads these too, although views do not keep them.
const READ_BY_ANALYSIS: [&str; 8] = [
    settings::CURRENT_SETTINGS_FOR_VIEWS.key,
    settings::DUPLICATE_VARIANT_KEYS.key,
    settings::HASH_OF_MAPS.key,
    settings::MULTIPLE_TABLE_ARGUMENTS.key,
    settings::NO_CHAR_PADDING_IN_PREDICATE.key,
    settings::READ_SIDE_CHAR_PADDING.key,
    settings::VIEW_SCHEMA_COMPENSATION.key,
    settings::VIEW_SCHEMA_MODES.key,
];

fn is_read_by_analysis(key: &str) -> bool {
    let is_kept = || Definition::find(key).is_some_and(|definition| definition.scope == Scope::Kept);
    READ_BY_ANALYSIS.contains(&key)
        || key.starts_with(settings::CATALOG_PREFIX)
        || is_kept() && !READ_BY_ACTIONS.contains(&key)
}

fn settings_of(conf: &Conf) -> Settings {
    let mut all = conf.all();
    all.retain(|key, _| is_read_by_analysis(key));
    all
}

/// The registered functions of Python, by name and by whether they are table functions.
type Functions = HashMap<(String, bool), PythonUdf>;

fn functions_of(user_code: &UserCode) -> Functions {
    let mut functions = Functions::new();
    for name in user_code.function_names() {
        functions.extend(user_code.function(&name).map(|function| ((name.clone(), false), function)));
        functions.extend(user_code.table_function(&name).map(|function| ((name, true), function)));
    }
    functions
}

/// Settings, the current database, temporary views and functions, and variables.
pub(crate) struct FrameState {
    settings: Settings,
    names: CatalogSession,
    functions: Functions,
}

impl FrameState {
    pub(crate) fn of(session: &CatalogSession, user_code: &UserCode) -> Self {
        Self { settings: settings_of(session.conf()), names: session.snapshot(), functions: functions_of(user_code) }
    }

    pub(crate) fn is_that_of(&self, session: &CatalogSession, user_code: &UserCode) -> bool {
        let current = functions_of(user_code);
        // Each registration has its own bytes, and they may be many.
        let is_current = |(key, function): (_, &PythonUdf)| {
            current.get(key).is_some_and(|other| other.command.as_ptr() == function.command.as_ptr())
        };
        self.names.has_names_of(session)
            && self.settings == settings_of(session.conf())
            && self.functions.len() == current.len()
            && self.functions.iter().all(is_current)
    }

    /// This state, with the other settings of the action.
    pub(crate) fn names(&self, action: &Conf) -> CatalogSession {
        let conf = action.clone();
        settings_of(action).keys().for_each(|key| conf.unset(key));
        self.settings.iter().for_each(|(key, value)| conf.insert(key, value));
        self.names.with_conf(conf)
    }

    pub(crate) fn conf(&self) -> &Conf {
        self.names.conf()
    }

    /// `name` is in lower case.
    pub(crate) fn function(&self, name: &str, is_table: bool) -> Option<PythonUdf> {
        self.functions.get(&(name.to_owned(), is_table)).cloned()
    }
}
