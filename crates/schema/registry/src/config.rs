//! The config and mode of a subject, a context or the registry.

use std::fmt;

use andiron_schemas::json::{Json, Members, ObjectBuilder};

use crate::error::RegistryError;
use crate::schema::{Metadata, RuleSet};

/// The compatibility level: which earlier versions a new schema is checked against, and in which direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// No check.
    None,
    /// The new schema reads data of the latest version.
    Backward,
    /// The new schema reads data of every version.
    BackwardTransitive,
    /// The latest version reads data of the new schema.
    Forward,
    /// Every version reads data of the new schema.
    ForwardTransitive,
    /// Backward and forward with the latest version.
    Full,
    /// Backward and forward with every version.
    FullTransitive,
}

impl Level {
    const ALL: [(Level, &'static str); 7] = [
        (Level::None, "NONE"),
        (Level::Backward, "BACKWARD"),
        (Level::BackwardTransitive, "BACKWARD_TRANSITIVE"),
        (Level::Forward, "FORWARD"),
        (Level::ForwardTransitive, "FORWARD_TRANSITIVE"),
        (Level::Full, "FULL"),
        (Level::FullTransitive, "FULL_TRANSITIVE"),
    ];

    pub(crate) fn word(self) -> &'static str {
        Self::ALL.iter().find(|(level, _)| *level == self).map_or("", |(_, word)| word)
    }

    fn from_word(word: &str) -> Option<Level> {
        Self::ALL.iter().find(|(_, known)| known.eq_ignore_ascii_case(word)).map(|(level, _)| *level)
    }

    pub(crate) fn is_transitive(self) -> bool {
        matches!(self, Level::BackwardTransitive | Level::ForwardTransitive | Level::FullTransitive)
    }
}

/// The mode, which determines the permitted writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Schemas can be registered and deleted.
    ReadWrite,
    /// Schemas cannot be registered or deleted.
    ReadOnly,
    /// As `ReadOnly`.
    ReadOnlyOverride,
    /// Clients supply ids and versions, and compatibility is not checked.
    Import,
    /// As `Import`.
    Forward,
}

impl Mode {
    const ALL: [(Mode, &'static str); 5] = [
        (Mode::ReadWrite, "READWRITE"),
        (Mode::ReadOnly, "READONLY"),
        (Mode::ReadOnlyOverride, "READONLY_OVERRIDE"),
        (Mode::Import, "IMPORT"),
        (Mode::Forward, "FORWARD"),
    ];

    pub(crate) fn from_word(word: &str) -> Option<Mode> {
        Self::ALL.iter().find(|(_, known)| known.eq_ignore_ascii_case(word)).map(|(mode, _)| *mode)
    }

    pub(crate) fn is_read_only(self) -> bool {
        matches!(self, Mode::ReadOnly | Mode::ReadOnlyOverride)
    }

    pub(crate) fn is_import(self) -> bool {
        matches!(self, Mode::Import | Mode::Forward)
    }
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Self::ALL.iter().find(|(mode, _)| mode == self).map_or("", |(_, word)| word))
    }
}

/// The config of a subject, a context or the registry. Holds only the settings that are set.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Config(Members);

/// The names of the settings, in serialization order.
const SETTINGS: [&str; 13] = [
    "alias",
    "aliasForDeks",
    "normalize",
    "validateFields",
    "validateNewSchemas",
    "validateRules",
    LEVEL,
    "compatibilityPolicy",
    "compatibilityGroup",
    "defaultMetadata",
    "overrideMetadata",
    "defaultRuleSet",
    "overrideRuleSet",
];

/// The name of the compatibility level in records and `GET` responses.
const LEVEL: &str = "compatibilityLevel";
/// The name of the compatibility level in `PUT` requests and their responses.
const LEVEL_IN_UPDATE: &str = "compatibility";

impl Config {
    /// Reads the value of a `CONFIG` record.
    pub(crate) fn from_record(value: &Members) -> Config {
        let known = SETTINGS.iter().filter_map(|name| Some(((*name).to_owned(), value.get(*name)?.clone())));
        Config(known.filter(|(_, value)| !value.is_null()).collect())
    }

    /// Applies an update request. `null` unsets a setting.
    pub(crate) fn updated(&self, request: &Members) -> Result<Config, RegistryError> {
        let mut updated = Members::new();
        for name in SETTINGS {
            let requested = request.get(if name == LEVEL { LEVEL_IN_UPDATE } else { name });
            let value = match requested {
                None => self.0.get(name).cloned(),
                Some(Json::Null) => None,
                Some(value) => Some(validate_setting(name, value)?),
            };
            if let Some(value) = value {
                updated.insert(name.to_owned(), value);
            }
        }
        Ok(Config(updated))
    }

    /// Fills in the inheritable settings that are unset from `global`.
    pub(crate) fn inheriting(&self, global: &Config) -> Config {
        let inherited = [
            "normalize",
            "validateFields",
            "validateNewSchemas",
            "validateRules",
            "compatibilityPolicy",
            "compatibilityGroup",
        ];
        let merged = SETTINGS.iter().filter_map(|name| {
            let fallback = global.0.get(*name).filter(|_| inherited.contains(name));
            Some(((*name).to_owned(), self.0.get(*name).or(fallback)?.clone()))
        });
        Config(merged.collect())
    }

    /// Adds the default compatibility level if none is set.
    pub(crate) fn with_level(self) -> Config {
        if self.0.contains_key(LEVEL) {
            return self;
        }
        let level = Members::from_iter([(LEVEL.to_owned(), Json::string(Level::Backward.word()))]);
        Config(
            SETTINGS
                .iter()
                .filter_map(|n| Some(((*n).to_owned(), level.get(*n).or(self.0.get(*n))?.clone())))
                .collect(),
        )
    }

    pub(crate) fn json(&self) -> Json {
        Json::Object(self.0.clone())
    }

    /// The config with the member names of an update request.
    pub(crate) fn update_json(&self) -> Json {
        let name = |name: &String| if name == LEVEL { LEVEL_IN_UPDATE.to_owned() } else { name.clone() };
        Json::Object(self.0.iter().map(|(key, value)| (name(key), value.clone())).collect())
    }

    pub(crate) fn record_value(&self, subject: &str) -> Json {
        let subject = Some(Json::string(subject));
        let start = ObjectBuilder::default().maybe("subject", subject);
        self.0.iter().fold(start, |object, (name, value)| object.with(name, value.clone())).build()
    }

    pub(crate) fn level(&self) -> Level {
        self.text(LEVEL).and_then(Level::from_word).unwrap_or(Level::Backward)
    }

    pub(crate) fn is_lenient(&self) -> bool {
        self.text("compatibilityPolicy") == Some("LENIENT")
    }

    pub(crate) fn flag(&self, name: &str) -> Option<bool> {
        self.0.get(name).and_then(Json::as_bool)
    }

    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name).and_then(Json::as_str).filter(|text| !text.is_empty())
    }

    pub(crate) fn metadata(&self, name: &str) -> Option<Metadata> {
        self.0.get(name).and_then(|json| Metadata::read(json).ok().flatten())
    }

    pub(crate) fn rule_set(&self, name: &str) -> Option<RuleSet> {
        self.0.get(name).and_then(|json| RuleSet::read(json).ok().flatten())
    }
}

/// Validates a setting and returns its stored form.
fn validate_setting(name: &str, value: &Json) -> Result<Json, RegistryError> {
    let bad = RegistryError::BadRequest;
    match name {
        LEVEL => {
            let level = value.as_str().and_then(Level::from_word).ok_or(RegistryError::InvalidCompatibility)?;
            Ok(Json::string(level.word()))
        }
        "compatibilityPolicy" => match value.as_str().map(str::to_ascii_uppercase).as_deref() {
            Some(word @ ("STRICT" | "LENIENT")) => Ok(Json::string(word)),
            _ => Err(RegistryError::UnsupportedSetting(format!(
                "compatibilityPolicy {value} is not supported; valid values are STRICT and LENIENT"
            ))),
        },
        "defaultMetadata" | "overrideMetadata" => {
            Ok(Metadata::read(value).map_err(bad)?.map(|metadata| metadata.json()).unwrap_or_default())
        }
        "defaultRuleSet" | "overrideRuleSet" => {
            let rules = RuleSet::read(value).map_err(bad)?.unwrap_or_default();
            match rules.problem() {
                Some(problem) => Err(RegistryError::InvalidRuleSet(problem)),
                None => Ok(rules.json()),
            }
        }
        "alias" | "aliasForDeks" | "compatibilityGroup" if value.as_str().is_some() => Ok(value.clone()),
        "normalize" | "validateFields" | "validateNewSchemas" | "validateRules" if value.as_bool().is_some() => {
            Ok(value.clone())
        }
        _ => Err(bad(format!("{value} is not a value of {name}"))),
    }
}
