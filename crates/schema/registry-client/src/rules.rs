//! The rules of a data contract (`ruleSet`). This client has no rule executors, so it refuses a schema whose rules
//! would have to run.

use serde_json::Value;

use super::RegistryError;

/// What is about to be done with a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RuleMode {
    /// Records are encoded with it.
    Write,
    /// Records are decoded with it.
    Read,
    /// Records of an older version are converted to it.
    Upgrade,
    /// Its records are converted to an older version.
    Downgrade,
}

/// Fails if a schema, in the API's form, has a rule for this mode. `property` gives Confluent's overrides
/// `rule.executors.NAME.disabled` and `rule.executors.NAME.onFailure`, where NAME may also be `_TYPE_` or `_default_`.
pub fn check_rules(
    json: &Value,
    mode: RuleMode,
    property: impl Fn(&str) -> Option<String>,
) -> Result<(), RegistryError> {
    let set = &json["ruleSet"];
    if matches!(set["enableAt"].as_str(), Some("NONE" | "GATEWAY" | "SERVER")) {
        return Ok(());
    }

    // A rule of two modes may name an action for each.
    let (own, both, action_index) = match mode {
        RuleMode::Write => ("WRITE", "WRITEREAD", 0),
        RuleMode::Read => ("READ", "WRITEREAD", 1),
        RuleMode::Upgrade => ("UPGRADE", "UPDOWN", 0),
        RuleMode::Downgrade => ("DOWNGRADE", "UPDOWN", 1),
    };
    let lists = ["domainRules", "encodingRules", "migrationRules"].into_iter().filter_map(|list| set[list].as_array());
    for rule in lists.flatten().filter(|rule| [own, both].contains(&rule["mode"].as_str().unwrap_or("WRITEREAD"))) {
        let (name, executor) = (rule["name"].as_str().unwrap_or_default(), rule["type"].as_str().unwrap_or_default());
        let overridden = |setting: &str| {
            [name, &format!("_{executor}_"), "_default_"]
                .into_iter()
                .find_map(|scope| property(&format!("rule.executors.{scope}.{setting}")))
        };

        let is_disabled =
            overridden("disabled").map_or(rule["disabled"] == true, |flag| flag.trim().eq_ignore_ascii_case("true"));
        let actions =
            overridden("onFailure").unwrap_or_else(|| rule["onFailure"].as_str().unwrap_or_default().to_owned());
        let action = actions.split(',').nth(action_index).unwrap_or(&actions).trim();
        // A transformation that is left out on writing, such as an encryption, cannot be made up for later.
        let may_fail = action == "NONE" && (mode != RuleMode::Write || rule["kind"] == "CONDITION");
        if !is_disabled && !may_fail {
            return Err(RegistryError::Config(format!(
                "Could not find rule executor of type {executor}: the schema has the {own} rule {name}, and rules are not \
                 supported; rule.executors.{name}.disabled=true skips it"
            )));
        }
    }
    Ok(())
}
