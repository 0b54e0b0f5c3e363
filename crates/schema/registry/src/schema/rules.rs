//! Rule sets, which clients apply to the records of a schema. The registry only validates and stores them.

use std::collections::{BTreeMap, BTreeSet};

use andiron_schemas::json::{Json, ObjectBuilder};

use super::{optional_object, string_map, strings};

const KINDS: [&str; 2] = ["TRANSFORM", "CONDITION"];
const MIGRATION_MODES: [&str; 3] = ["UPGRADE", "DOWNGRADE", "UPDOWN"];
const DATA_MODES: [&str; 3] = ["WRITE", "READ", "WRITEREAD"];
const RULE_NAME_MAX: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RuleSet {
    migration: Vec<Rule>,
    domain: Vec<Rule>,
    encoding: Vec<Rule>,
    enable_at: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Rule {
    name: Option<String>,
    doc: Option<String>,
    kind: String,
    mode: String,
    rule_type: Option<String>,
    tags: BTreeSet<String>,
    params: BTreeMap<String, String>,
    expr: Option<String>,
    on_success: Option<String>,
    on_failure: Option<String>,
    disabled: bool,
}

impl RuleSet {
    pub(crate) fn read(json: &Json) -> Result<Option<RuleSet>, String> {
        let Some(members) = optional_object(json, "ruleSet")? else { return Ok(None) };
        let rules = |name: &str| match members.get(name) {
            None | Some(Json::Null) => Ok(Vec::new()),
            Some(Json::Array(rules)) => rules.iter().map(Rule::read).collect(),
            Some(_) => Err(format!("{name} is not an array")),
        };
        Ok(Some(RuleSet {
            migration: rules("migrationRules")?,
            domain: rules("domainRules")?,
            encoding: rules("encodingRules")?,
            enable_at: members.get("enableAt").and_then(Json::as_str).map(str::to_owned),
        }))
    }

    pub(crate) fn json(&self) -> Json {
        let rules = |rules: &[Rule]| Some(Json::Array(rules.iter().map(Rule::json).collect()));
        ObjectBuilder::default()
            .maybe("migrationRules", rules(&self.migration))
            .maybe("domainRules", rules(&self.domain))
            .maybe("encodingRules", rules(&self.encoding))
            .maybe("enableAt", self.enable_at.as_ref().map(Json::string))
            .build()
    }

    pub(super) fn visit_strings(&self, visit: &mut dyn FnMut(&str)) {
        for rule in self.migration.iter().chain(&self.domain).chain(&self.encoding) {
            rule.visit_strings(visit);
        }
        self.enable_at.iter().for_each(|text| visit(text));
    }

    /// Returns the first validation error.
    pub(crate) fn problem(&self) -> Option<String> {
        let lists = [
            (&self.migration, MIGRATION_MODES, "Migration rules can only be UPGRADE, DOWNGRADE, UPDOWN"),
            (&self.domain, DATA_MODES, "Domain rules can only be WRITE, READ, WRITEREAD"),
            (&self.encoding, DATA_MODES, "Encoding rules can only be WRITE, READ, WRITEREAD"),
        ];
        let mut names = BTreeSet::new();
        for (rules, modes, reason) in lists {
            for rule in rules {
                if let Some(name) = rule.name.as_ref().filter(|name| !names.insert((*name).clone())) {
                    return Some(format!("Found rule with duplicate name '{name}'"));
                }
                let problem = rule.problem();
                if problem.is_some() {
                    return problem;
                }
                if !modes.contains(&rule.mode.as_str()) {
                    return Some(reason.to_owned());
                }
            }
        }
        None
    }

    /// Merges two rule sets. A rule of `newer` replaces one of the same name.
    pub(crate) fn merge(older: Option<RuleSet>, newer: Option<RuleSet>) -> Option<RuleSet> {
        let (Some(older), Some(newer)) = (older.clone(), newer.clone()) else { return newer.or(older) };
        let merge = |older: Vec<Rule>, newer: Vec<Rule>| {
            let kept = older.into_iter().filter(|old| newer.iter().all(|new| new.name != old.name));
            kept.chain(newer.iter().cloned()).collect()
        };
        Some(RuleSet {
            migration: merge(older.migration, newer.migration),
            domain: merge(older.domain, newer.domain),
            encoding: merge(older.encoding, newer.encoding),
            enable_at: newer.enable_at.or(older.enable_at),
        })
    }

    pub(crate) fn has_type(&self, word: &str) -> bool {
        self.migration
            .iter()
            .chain(&self.domain)
            .chain(&self.encoding)
            .any(|rule| rule.rule_type.as_deref() == Some(word))
    }
}

impl Rule {
    fn read(json: &Json) -> Result<Rule, String> {
        let Some(members) = json.as_object() else { return Err("a rule is not an object".to_owned()) };
        let text = |name: &str| members.get(name).and_then(Json::as_str).map(str::to_owned);
        let word = |name: &str, known: &[&str], default: &str| match text(name) {
            None => Ok(default.to_owned()),
            Some(word) if known.contains(&word.as_str()) => Ok(word),
            Some(word) => Err(format!("'{word}' is not a {name} of a rule")),
        };
        let modes = [MIGRATION_MODES, DATA_MODES].concat();
        Ok(Rule {
            name: text("name"),
            doc: text("doc"),
            kind: word("kind", &KINDS, "TRANSFORM")?,
            mode: word("mode", &modes, "WRITEREAD")?,
            rule_type: text("type"),
            tags: members.get("tags").map_or(Ok(Vec::new()), |tags| strings(tags, "tags"))?.into_iter().collect(),
            params: members.get("params").map_or(Ok(BTreeMap::new()), |params| string_map(params, "params"))?,
            expr: text("expr"),
            on_success: text("onSuccess"),
            on_failure: text("onFailure"),
            disabled: members.get("disabled").and_then(Json::as_bool).unwrap_or_default(),
        })
    }

    fn json(&self) -> Json {
        let text = |text: &Option<String>| text.as_ref().map(Json::string);
        let params = self.params.iter().map(|(name, value)| (name.clone(), Json::string(value))).collect();
        ObjectBuilder::default()
            .maybe("name", text(&self.name))
            .maybe("doc", text(&self.doc))
            .with("kind", Json::string(&self.kind))
            .with("mode", Json::string(&self.mode))
            .maybe("type", text(&self.rule_type))
            .maybe("tags", Some(Json::Array(self.tags.iter().map(Json::string).collect())))
            .maybe("params", Some(Json::Object(params)))
            .maybe("expr", text(&self.expr))
            .maybe("onSuccess", text(&self.on_success))
            .maybe("onFailure", text(&self.on_failure))
            .with("disabled", Json::Bool(self.disabled))
            .build()
    }

    fn visit_strings(&self, visit: &mut dyn FnMut(&str)) {
        self.name.iter().chain(&self.doc).for_each(|text| visit(text));
        visit(&self.kind);
        visit(&self.mode);
        self.rule_type.iter().chain(&self.tags).for_each(|text| visit(text));
        for (name, value) in &self.params {
            visit(name);
            visit(value);
        }
        self.expr.iter().chain(&self.on_success).chain(&self.on_failure).for_each(|text| visit(text));
        if self.disabled {
            visit("\u{1}");
        }
    }

    fn problem(&self) -> Option<String> {
        let Some(name) = &self.name else { return Some("Missing rule name".to_owned()) };
        let mut chars = name.chars();
        let problem = match chars.next() {
            None => "Empty rule name".to_owned(),
            Some(_) if name.chars().count() > RULE_NAME_MAX => "Rule name too long".to_owned(),
            Some(first) if !(first.is_alphabetic() || first == '_') => {
                format!("Illegal initial character in rule name: {name}")
            }
            Some(_) if !chars.all(|c| c.is_alphanumeric() || c == '_' || c == '-') => {
                format!("Illegal character in rule name: {name}")
            }
            Some(_) if self.rule_type.is_none() => "Missing rule type".to_owned(),
            Some(_) => {
                let has_two_modes = matches!(self.mode.as_str(), "WRITEREAD" | "UPDOWN");
                let has_two_actions =
                    [&self.on_success, &self.on_failure].into_iter().flatten().any(|a| a.contains(','));
                let is_invalid = has_two_actions && !has_two_modes;
                return is_invalid.then(|| "Multiple actions only valid with WRITEREAD and UPDOWN".to_owned());
            }
        };
        Some(problem)
    }
}
