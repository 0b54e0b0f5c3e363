//! Context-qualified subject names in Confluent's syntax: `:.context:subject`, or the bare subject in the default
//! context. The state and `_schemas` always use the `qualified` name.

use std::sync::Arc;

/// The context of unqualified subjects.
pub const DEFAULT_CONTEXT: &str = ".";

/// The context whose config and mode apply if no more specific ones are set.
pub const GLOBAL_CONTEXT: &str = ".__GLOBAL";

/// The prefix that matches subjects in every context.
pub const ANY_CONTEXT: &str = ":*:";

const RESERVED: [&str; 2] = ["__GLOBAL", "__EMPTY"];

/// A parsed subject name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subject<'a> {
    /// Includes the leading dot.
    pub context: &'a str,
    /// The name within the context; empty for the context itself.
    pub name: &'a str,
}

impl<'a> Subject<'a> {
    /// Parses a subject name. Every string is accepted.
    pub fn parse(text: &'a str) -> Subject<'a> {
        let Some(qualified) = text.strip_prefix(':').filter(|rest| rest.starts_with('.')) else {
            return Subject { context: DEFAULT_CONTEXT, name: text };
        };
        let (context, name) = qualified.split_once(':').unwrap_or((qualified, ""));
        Subject { context, name }
    }

    /// The prefix of qualified names in this context.
    pub fn prefix(&self) -> String {
        if self.context == DEFAULT_CONTEXT { String::new() } else { format!(":{}:", self.context) }
    }

    /// The canonical name of the subject.
    pub fn qualified(&self) -> Arc<str> {
        if self.context == DEFAULT_CONTEXT {
            self.name.into()
        } else {
            format!(":{}:{}", self.context, self.name).into()
        }
    }

    /// Whether this names a whole context, not a subject in it.
    pub fn is_context(&self) -> bool {
        self.name.is_empty()
    }

    /// Whether this names the default context, whose settings are the global ones.
    pub fn is_default_context(&self) -> bool {
        self.is_context() && self.context == DEFAULT_CONTEXT
    }

    /// Resolves the subject `other` of a reference or alias in the context of `self`.
    pub fn relative<'b>(&self, other: &'b str) -> Subject<'b>
    where
        'a: 'b,
    {
        let other = Subject::parse(other);
        if other.context == DEFAULT_CONTEXT { Subject { context: self.context, name: other.name } } else { other }
    }
}

/// Whether the name is valid. The global context may have settings (`allow_global`) but no schemas.
pub fn is_valid(subject: &str, allow_global: bool) -> bool {
    let parsed = Subject::parse(subject);
    !subject.chars().any(char::is_control)
        && !RESERVED.contains(&parsed.name)
        && (allow_global || parsed.context != GLOBAL_CONTEXT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subjects_are_parsed_into_context_and_name() {
        for (text, context, name, qualified) in [
            ("orders-value", ".", "orders-value", "orders-value"),
            (":.:orders", ".", "orders", "orders"),
            (":.lab:orders", ".lab", "orders", ":.lab:orders"),
            (":.lab:a:b", ".lab", "a:b", ":.lab:a:b"),
            (":.lab:", ".lab", "", ":.lab:"),
            (":.lab", ".lab", "", ":.lab:"),
            (":x:orders", ".", ":x:orders", ":x:orders"),
            ("", ".", "", ""),
        ] {
            let subject = Subject::parse(text);
            assert_eq!((subject.context, subject.name, &*subject.qualified()), (context, name, qualified), "{text}");
        }
    }

    #[test]
    fn references_resolve_in_the_context_of_their_schema() {
        let subject = Subject::parse(":.lab:orders");
        assert_eq!(&*subject.relative("money").qualified(), ":.lab:money");
        assert_eq!(&*subject.relative(":.other:money").qualified(), ":.other:money");
        assert_eq!(&*Subject::parse("orders").relative("money").qualified(), "money");
    }

    #[test]
    fn reserved_names_and_control_characters_are_invalid() {
        assert!(is_valid("a b/c", false) && is_valid("", false) && is_valid(":.__GLOBAL:", true));
        assert!(!is_valid("a\nb", false) && !is_valid("__GLOBAL", true) && !is_valid(":.__GLOBAL:a", false));
    }
}
