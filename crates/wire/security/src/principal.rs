//! The user of a client's certificate: its subject as Java writes it, changed by `ssl.principal.mapping.rules`.

use andiron_java::regex::{Buffers, Match, Pattern};

use crate::x509::Certificate;

/// `ssl.principal.mapping.rules`. The first rule that matches the whole subject gives the user.
#[derive(Debug)]
pub struct MappingRules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    Default,
    Replace { whole: Box<Pattern>, pattern: Box<Pattern>, replacement: String, case: Option<char> },
}

impl MappingRules {
    /// Reads `DEFAULT` and `RULE:pattern/replacement/[LU]`, separated by commas.
    pub fn parse(mut text: &str) -> Result<MappingRules, String> {
        let mut rules = Vec::new();
        loop {
            text = text.trim_start_matches(|c: char| c == ',' || c.is_whitespace());
            if text.is_empty() {
                return Ok(MappingRules(rules));
            }

            let invalid = || format!("Invalid rule: `{text}` (ssl.principal.mapping.rules)");
            let (rule, rest) = Rule::parse(text).ok_or_else(invalid)?;
            if rest.trim_start().starts_with(|c| c != ',') {
                return Err(invalid());
            }
            rules.push(rule);
            text = rest;
        }
    }

    /// The user of a certificate in DER.
    pub fn user_of_certificate(&self, der: &[u8]) -> Result<String, String> {
        let certificate = Certificate::parse(der).map_err(|_| "the subject of the certificate cannot be read")?;
        self.user(&certificate.subject.to_string())
    }

    /// The user of a subject. A pattern that exceeds its limit of backtracking ends the search.
    pub fn user(&self, subject: &str) -> Result<String, String> {
        match self.0.iter().find_map(|rule| rule.apply(subject).transpose()) {
            Some(user) => user,
            None => Err(format!("No rules apply to {subject:?} (ssl.principal.mapping.rules)")),
        }
    }
}

impl Rule {
    /// The rule at the start of a text, and the rest.
    fn parse(text: &str) -> Option<(Rule, &str)> {
        if let Some(rest) = text.strip_prefix("DEFAULT") {
            return Some((Rule::Default, rest));
        }
        let (pattern, rest) = split_at_slash(text.strip_prefix("RULE:")?)?;
        let (replacement, rest) = split_at_slash(rest)?;
        let case = rest.chars().next().filter(|c| matches!(c, 'L' | 'U'));

        // Unlike in Kafka, `(?i)` applies to all letters, and `.` matches everything but a line feed.
        let pattern = format!("(?ud){pattern}");
        let (whole, pattern) = (Box::new(Pattern::whole(&pattern).ok()?), Box::new(Pattern::new(&pattern).ok()?));
        let rule = Rule::Replace { whole, pattern, replacement: replacement.to_owned(), case };
        Some((rule, rest.strip_prefix(['L', 'U']).unwrap_or(rest)))
    }

    fn apply(&self, subject: &str) -> Result<Option<String>, String> {
        let Rule::Replace { whole, pattern, replacement, case } = self else { return Ok(Some(subject.to_owned())) };
        let failed = |error| format!("{error} (ssl.principal.mapping.rules)");
        if !whole.is_match(subject).map_err(failed)? {
            return Ok(None);
        }

        let (mut user, mut copied, mut buffers) = (String::new(), 0, Buffers::default());
        let mut matches = pattern.matches(subject, &mut buffers);
        while let Some(found) = matches.find().map_err(failed)? {
            user.push_str(&subject[copied..found.range().start]);
            expand(replacement, &found, &mut user);
            copied = found.range().end;
        }
        user.push_str(&subject[copied..]);

        Ok(Some(match case {
            Some('L') => user.to_lowercase(),
            Some(_) => user.to_uppercase(),
            None => user,
        }))
    }
}

/// Splits at the first slash that is not escaped.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    text.split_once(|c| {
        let is_end = c == '/' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_end
    })
}

/// Java's replacement text: `$1`, `${name}` and escapes. A reference to a group that does not exist stays as it is.
fn expand(replacement: &str, found: &Match<'_>, user: &mut String) {
    let mut chars = replacement.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '\\' => user.extend(chars.next()),
            '$' if chars.next_if_eq(&'{').is_some() => {
                let name: String = chars.by_ref().take_while(|c| *c != '}').collect();
                user.extend(found.group_index(&name).map(|group| found.group(group)));
            }
            '$' => {
                let mut number = None;
                while let Some(digit) = chars.peek().and_then(|c| c.to_digit(10))
                    && let longer = number.unwrap_or(0) * 10 + digit as usize
                    && longer < found.group_count()
                {
                    number = Some(longer);
                    chars.next();
                }
                user.push_str(number.map_or("$", |number| found.group(number)));
            }
            c => user.push(c),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_counts() {
        let rules =
            r"RULE:^CN=(\w*),OU=Apps.*$/$1/L, RULE:CN=(?<name>.*?),O=(a\/b)/${name}@$2\$$3$20/U,,RULE:O=x/x/,DEFAULT";
        let rules = MappingRules::parse(rules).unwrap();
        for (subject, user) in [
            ("CN=Orders,OU=Apps,O=x", "orders"),
            ("CN=Örders,OU=Apps,O=x", "CN=Örders,OU=Apps,O=x"),
            ("CN=me,O=a/b", "ME@A/B$$3A/B0"),
        ] {
            assert_eq!(rules.user(subject).unwrap(), user);
        }
        assert_eq!(MappingRules::parse("RULE:.*/x/").unwrap().user("CN=a").unwrap(), "xx");
        assert!(MappingRules::parse("RULE:O=x/x/").unwrap().user("CN=a").unwrap_err().starts_with("No rules apply"));
    }

    #[test]
    fn patterns_of_java_and_of_other_dialects_are_read() {
        let rules = MappingRules::parse(r"RULE:\QO=a.b\E\h(.*)/$1/,RULE:(?i)CN=ö(?P<id>[[:digit:]]+)/${id}/").unwrap();
        assert_eq!(["O=a.b x", "CN=Ö12"].map(|subject| rules.user(subject).unwrap()), ["x", "12"]);
    }

    #[test]
    fn invalid_rules_are_refused() {
        for rules in ["default", "DEFAULT/L", "RULE:a/b", "RULE:a/b/LU", "RULE:(/b/", "RULE:a)(b/c/"] {
            assert!(MappingRules::parse(rules).unwrap_err().starts_with("Invalid rule"), "{rules}");
        }
    }
}
