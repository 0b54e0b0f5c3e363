//! `--validate-regex`: the errors of RE2/J for the regular expression of a subscription.

use andiron_java::regex::Pattern;
use regex_syntax::ast::{ErrorKind, parse::Parser};

/// Look-around and atomic groups, which RE2 lacks, and its message for each.
const UNSUPPORTED_GROUPS: [(&str, &str); 5] = [
    ("(?=", "invalid or unsupported Perl syntax"),
    ("(?!", "invalid or unsupported Perl syntax"),
    ("(?<=", "invalid named capture"),
    ("(?<!", "invalid named capture"),
    ("(?>", "invalid or unsupported Perl syntax"),
];

/// Why an expression is invalid; `None` if it is valid.
pub(super) fn syntax_error(regex: &str) -> Option<String> {
    if let Some((group, reason)) = UNSUPPORTED_GROUPS.iter().find(|(group, _)| regex.contains(group)) {
        return Some(format!("{reason}: `{group}`"));
    }

    // `Pattern` accepts what RE2 has and `regex-syntax` lacks, such as `\Q` and a literal `{`.
    let refusal = Pattern::new(regex).err();
    let Err(error) = Parser::new().parse(regex) else { return refusal.map(|refusal| refusal.to_string()) };
    let token = regex.get(error.span().start.offset..error.span().end.offset).unwrap_or_default();
    Some(match error.kind() {
        ErrorKind::EscapeUnrecognized if token != r"\Q" => format!("invalid escape sequence: `{token}`"),
        _ if refusal.is_none() => return None,
        ErrorKind::GroupUnclosed => "missing closing )".to_owned(),
        ErrorKind::GroupUnopened => format!("unexpected ): `{regex}`"),
        ErrorKind::ClassUnclosed => "missing closing ]".to_owned(),
        ErrorKind::RepetitionMissing => {
            let operator = regex.get(error.span().start.offset..).and_then(|rest| rest.get(..1)).unwrap_or_default();
            format!("missing argument to repetition operator: `{operator}`")
        }
        ErrorKind::EscapeUnexpectedEof => "trailing backslash at end of expression".to_owned(),
        other => other.to_string(),
    })
}

#[cfg(test)]
mod tests {
    use super::syntax_error;

    #[test]
    fn errors_have_the_messages_of_re2() {
        for valid in ["orders.*", r"\Qa(\E", "a{", "(?P<n>[[:alpha:]])"] {
            assert_eq!(syntax_error(valid), None, "{valid}");
        }
        for (regex, message) in [
            ("(a", "missing closing )"),
            ("a)", "unexpected ): `a)`"),
            ("[a", "missing closing ]"),
            ("*a", "missing argument to repetition operator: `*`"),
            (r"a\", "trailing backslash at end of expression"),
            (r"a\R", r"invalid escape sequence: `\R`"),
            ("(?=a)", "invalid or unsupported Perl syntax: `(?=`"),
            ("(?<!a)", "invalid named capture: `(?<!`"),
        ] {
            assert_eq!(syntax_error(regex).as_deref(), Some(message), "{regex}");
        }
    }
}
